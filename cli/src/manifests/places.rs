//! Names the file and the line of an object that `apply` or `forecast apply` cannot send, or that
//! the server refuses.
use crate::failure::Failure;
use crate::flags::scope;
use api::codec::manifests::{Malformed, Manifest, Manifests};
use api::typed::AnyObject;
use serde_json::Value;
use std::collections::BTreeMap;

const NAME: &str = "metadata.name";

/// Where the objects of a request's `spec.apply` are written. The manifests have lost their values.
#[derive(Default)]
pub(crate) struct Places(Vec<Manifest>);

/// The index of the first object with each group, kind, namespace and name.
#[derive(Default)]
pub(super) struct Identities(BTreeMap<[String; 4], usize>);

impl Places {
    /// Separates the objects from their places.
    pub(super) fn split(mut manifests: Vec<Manifest>) -> (Vec<Value>, Self) {
        let objects = manifests.iter_mut().map(|manifest| manifest.value.take()).collect();
        (objects, Self(manifests))
    }

    /// Like [`scope::refusal`], but begins with the place of the object that the `Status` names.
    pub(crate) fn refusal(&self, code: u16, body: &[u8]) -> Failure {
        let failure = scope::refusal(code, body);
        match self.place(body) {
            Some(place) => Failure::new(format!("{place}: {}", failure.what), failure.next),
            None => failure,
        }
    }

    /// The last cause of a `Status` names the object, and any others name its invalid fields.
    fn place(&self, body: &[u8]) -> Option<String> {
        let status: Value = serde_json::from_slice(body).ok()?;
        let (object, fields) = status["details"]["causes"].as_array()?.split_last()?;
        let position = object["field"].as_str()?.strip_prefix("spec.apply[")?.strip_suffix(']')?;
        let manifest = self.0.get(position.parse::<usize>().ok()?)?;
        let field = fields.iter().find_map(|cause| cause["field"].as_str());
        Some(place_of(manifest, field.unwrap_or(NAME)))
    }
}

impl Identities {
    /// Reports each object from the index `first` on that has no name, or is an earlier one again.
    /// Only the server knows whether two namespaces mean the same, so it finds some more.
    pub(super) fn check(&mut self, manifests: &mut Manifests, first: usize) {
        for (index, manifest) in manifests.objects.iter().enumerate().skip(first) {
            let message = match identity_of(&manifest.value) {
                None => "this object has no name; set metadata.name to a text".to_owned(),
                Some(identity) => {
                    let earliest = *self.0.entry(identity).or_insert(index);
                    if earliest == index {
                        continue;
                    }
                    let other = place_of(&manifests.objects[earliest], NAME);
                    format!("this object is at {other} too; remove one of the two")
                }
            };
            let document = manifest.document.clone();
            manifests.malformed.push(Malformed { document, line: manifest.line(NAME), message });
        }
    }
}

/// Returns `None` for an object without a name.
fn identity_of(value: &Value) -> Option<[String; 4]> {
    let object = AnyObject::new(value);
    let group = object.api_version().split_once('/').map_or("", |(group, _)| group);
    let name = object.metadata().name();
    let identity = [group, object.kind(), object.metadata().namespace(), name];
    (!name.is_empty()).then(|| identity.map(str::to_owned))
}

fn place_of(manifest: &Manifest, field: &str) -> String {
    format!("{}:{}", manifest.document.file, manifest.line(field))
}
