//! Prints objects for a client that knows no YAML, and reads what its user has typed, with the
//! values that `kubectl create -f` gives to a file.
use crate::describe::{self, Detail};
use crate::limits::{EDIT_ERRORS_MAX, EDIT_INDENTATION_BYTES_MAX};
use api::codec::manifests::{Lists, Manifest, Manifests};
use api::codec::yaml;
use api::kinds::registry::KindRegistry;
use api::status::{Reason, Status};
use api::typed::AnyObject;
use model::object::key::Key;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Printing {
    pub object: Value,
    #[serde(default)]
    pub with_status: bool,
    /// Hide the values of a Secret.
    #[serde(default)]
    pub masked: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TypedText {
    pub text: String,
}

/// An object of a text, with what its client needs to create it.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct TypedObject {
    pub api_version: String,
    pub kind: String,
    pub namespace: Option<String>,
    /// The line of its kind.
    pub line: usize,
    /// The line of the first key that its map has already. The last value counts.
    pub duplicate_line: Option<usize>,
    /// A text, so that no client rounds its numbers.
    pub json: String,
}

impl Printing {
    /// Returns the object without the bookkeeping of the API server and kubectl.
    ///
    /// # Errors
    /// 413 if the text would be far larger than the object.
    pub fn print(self, kinds: &KindRegistry) -> Result<String, Status> {
        let key = key_of(kinds, &self.object);
        let detail = if self.with_status { Detail::Status } else { Detail::Usual };
        let object = describe::without_hidden(self.object, detail);
        print(&if self.masked { describe::masked(&key, object) } else { object })
    }
}

impl TypedText {
    /// Returns the objects of all documents.
    ///
    /// # Errors
    /// 400 with the line of each malformed document, or for a text without an object.
    pub fn read(&self) -> Result<Vec<TypedObject>, Status> {
        let manifests = Manifests::of_request(&self.text, Lists::Expand);
        let describe = |manifest: &Manifest| {
            let object = AnyObject::new(&manifest.value);
            let namespace = object.metadata().namespace();
            TypedObject {
                api_version: object.api_version().into(),
                kind: object.kind().into(),
                namespace: (!namespace.is_empty()).then(|| namespace.into()),
                line: manifest.line("kind"),
                duplicate_line: manifest.duplicates.first().map(|field| manifest.line(field)),
                json: manifest.value.to_string(),
            }
        };
        Ok(objects_of(manifests)?.iter().map(describe).collect())
    }
}

/// Returns the only object of an edited text.
pub(super) fn read_one(text: &str) -> Result<Manifest, Status> {
    // A custom object may have a field `items`.
    let mut objects = objects_of(Manifests::of_request(text, Lists::Keep))?;
    if let Some(second) = objects.get(1) {
        let problem = "this is a second object; remove it, and use Create for it";
        return Err(error_in(second.line("kind"), problem));
    }
    Ok(objects.swap_remove(0))
}

/// Gives each value that the user has left alone the form that it has in `opened`. kubectl's rules
/// change some values on their way through YAML: `2.0` becomes `2`, and an integer above 2^63 is
/// rounded.
pub(super) fn restore_untouched(opened: &Value, mut typed: Value) -> Result<Value, Status> {
    let reread = read_one(&print(opened)?)?.value;
    restore(opened, &reread, &mut typed);
    Ok(typed)
}

/// The resource is empty for a kind that the server does not know.
pub(super) fn key_of(kinds: &KindRegistry, object: &Value) -> Key {
    let object = AnyObject::new(object);
    let kind = kinds.by_api_version(object.api_version(), object.kind());
    let resource = kind.map_or("", |kind| &kind.resource);
    Key::new(resource, object.metadata().namespace(), object.metadata().name())
}

pub(super) fn error_in(line: usize, problem: &str) -> Status {
    Status::bad_request(in_line(line, problem))
}

fn in_line(line: usize, problem: &str) -> String {
    format!("Line {line}: {problem}")
}

/// Returns at least one object.
fn objects_of(manifests: Manifests) -> Result<Vec<Manifest>, Status> {
    let malformed = manifests.malformed.iter().take(EDIT_ERRORS_MAX);
    let problems: Vec<_> = malformed.map(|error| in_line(error.line, &error.message)).collect();
    if !problems.is_empty() {
        return Err(Status::bad_request(problems.join("\n")));
    }
    if manifests.objects.is_empty() {
        return Err(Status::bad_request("the text has no object; write one, or cancel"));
    }
    Ok(manifests.objects)
}

fn print(object: &Value) -> Result<String, Status> {
    if indentation_bytes(object, 0) > EDIT_INDENTATION_BYTES_MAX {
        let message = "the object has too many deep lines to be shown as YAML; use kubectl";
        return Err(Status::new(413, Reason::RequestEntityTooLarge, message));
    }
    yaml::print(object)
}

/// Estimates the spaces before the lines of a value whose own line has `indent` of them.
fn indentation_bytes(value: &Value, indent: usize) -> usize {
    let inner = |value| indentation_bytes(value, indent + 2);
    indent
        + match value {
            Value::Object(fields) => fields.values().map(inner).sum(),
            Value::Array(items) => items.iter().map(inner).sum(),
            Value::String(text) => indent * text.matches('\n').count(),
            _ => 0,
        }
}

/// `reread` is what the text of `opened` gives without any change.
fn restore(opened: &Value, reread: &Value, typed: &mut Value) {
    if reread == opened {
        return;
    }
    if typed == reread {
        return typed.clone_from(opened);
    }
    match (typed, reread) {
        (Value::Object(fields), Value::Object(_)) => {
            for (name, typed) in fields {
                if let Some((opened, reread)) = opened.get(name).zip(reread.get(name)) {
                    restore(opened, reread, typed);
                }
            }
        }
        (Value::Array(items), Value::Array(reread)) => {
            let positions: BTreeMap<_, _> = reread.iter().map(Value::to_string).zip(0..).collect();
            for (at, typed) in items.iter_mut().enumerate() {
                // An item moves if the user adds or removes one before it.
                let has_stayed = reread.get(at) == Some(&*typed);
                let moved_from = positions.get(&typed.to_string()).copied();
                let at = if has_stayed { at } else { moved_from.unwrap_or(at) };
                if let Some((opened, reread)) = opened.get(at).zip(reread.get(at)) {
                    restore(opened, reread, typed);
                }
            }
        }
        _ => {}
    }
}
