//! Conceals the private values of a history that is exported for other people. Pure.
//!
//! It reads the period twice. The first pass collects the private values, because a message may
//! quote one that only a later object has. The second replaces each with a *stand-in*: a hash with
//! a random key that is never stored, so that nobody can test a guess.
//!
//! What must stay true:
//! - Equal values of one variable or field in one namespace get equal stand-ins. So a pod still
//!   equals its template, and `why` still sees which value has changed.
//! - Two versions of an object never become equal, because the copy would then lack a revision.
mod fields;
mod names;
mod quotes;

use crate::rules::Hasher;
use api::container_logs::{self, RecordedLog};
use api::typed::AnyObject;
use api::typed::core_v1::Secret;
use consensus::CopiedUpdate;
use fields::FieldContent;
use model::command::Command;
use model::note::Note;
use model::object::key::Key;
use model::object::{Body, Object};
use model::reserved_names::SEALED_WITH;
use quotes::{KnownValues, Secrecy};
use serde_json::{Value, json};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// The annotation with the last revision that has changed only what the export leaves out.
const CONCEALED_CHANGE: &str = "rutter.dev/concealed-change";
/// The maps of a Secret that hold its values. Tools copy them into annotations.
const SECRET_MAPS: [&str; 2] = ["/data", "/metadata/annotations"];

/// What an export conceals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConcealedValues {
    /// All private values, and the output of containers.
    All,
    OnlySecrets,
}

/// Makes the objects and the notes of an export.
pub struct Concealer {
    values: ConcealedValues,
    hasher: Hasher,
    known: KnownValues,
}

impl Concealer {
    /// `hash_key` must be random, and used for nothing else.
    #[must_use]
    pub fn new(values: ConcealedValues, hash_key: &[u8]) -> Self {
        Self { values, hasher: Hasher::new(hash_key), known: KnownValues::default() }
    }

    /// Notes the private values and the names of a version that will be exported.
    pub fn collect(&mut self, object: &Object) {
        if !has_fields(&object.key) {
            return;
        }
        let mut value = object.value();
        take_secret_maps(&object.key, &mut value);
        fields::visit(&object.key, &mut value, &mut |content, name, value| {
            let text = value.as_str().map_or_else(|| value.to_string().into(), Cow::Borrowed);
            match content {
                FieldContent::Private(secrecy) => self.known.add(&text, secrecy),
                FieldContent::PrivateLabel => self.known.add(&text, Secrecy::Credential),
                FieldContent::Public => self.known.add_public(&text),
                FieldContent::Mutation => {
                    for variable in quotes::variable_values(&text) {
                        self.known.add(&text[variable], Secrecy::Setting);
                    }
                    return;
                }
                FieldContent::Message | FieldContent::OwnText | FieldContent::Word => return,
            }
            self.known.add_public(name);
        });
    }

    /// Notes the values of a version that was decrypted, if it is that of a Secret.
    pub fn collect_opened(&mut self, object: &Object) {
        if &*object.key.resource == Secret::RESOURCE {
            self.collect_secret(&object.value());
        }
    }

    /// Notes the values of a Secret that is not encrypted, in case that a message quotes them.
    pub fn collect_secret(&mut self, secret: &Value) {
        for (name, encoded) in Secret::new(secret).data().iter() {
            self.known.add_public(name);
            self.known.add(encoded, Secrecy::Text);
            let bytes = api::format::base64::decode(encoded).unwrap_or_default();
            // No message quotes a binary value.
            if let Ok(text) = str::from_utf8(&bytes) {
                self.known.add(text, Secrecy::Credential);
            }
        }
    }

    /// Returns a version as the export has it. If its stand-ins make it too large, it keeps only
    /// its identity, and its key is added to `emptied`.
    pub fn object(
        &self,
        object: &Object,
        update: Option<CopiedUpdate<'_>>,
        emptied: &mut BTreeSet<Key>,
    ) -> Body {
        let key = &object.key;
        let is_secret = &*key.resource == Secret::RESOURCE;
        let is_kept = self.values == ConcealedValues::OnlySecrets && !is_secret;
        if is_kept || &*key.resource == model::cluster::RESOURCE {
            return object.body();
        }

        let mut value = object.value();
        let secret_maps = take_secret_maps(key, &mut value);
        if &*key.resource == container_logs::RESOURCE {
            value = without_output(object);
        } else if self.values == ConcealedValues::All {
            fields::visit(key, &mut value, &mut |content, name, value| {
                self.replace(&key.namespace, content, name, value);
            });
        }
        if is_secret {
            self.add_secret_maps(key, &mut value, secret_maps, update);
        }

        encode(object, value, update).unwrap_or_else(|| {
            emptied.insert(key.clone());
            encode(object, identity(object), update).expect("an identity is small")
        })
    }

    /// Conceals the note of a command.
    pub fn note(&self, command: &mut Command) {
        if self.values == ConcealedValues::OnlySecrets {
            return;
        }
        let mut note = Note::parse(&command.note);
        match &mut note {
            // These have only names, rules and numbers.
            Note::Request(_) | Note::Scheduling { .. } => return,
            Note::Text(text) => *text = self.message("", text),
            Note::Admission(admission) => {
                admission.note = self.message("", &admission.note);
                for refused in &mut admission.refused {
                    refused.message = self.message(&refused.namespace, &refused.message);
                }
                // A reader could test a guess against the plain hash of an object.
                for admitted in &mut admission.admitted {
                    admitted.digest = self.hasher.stand_in(&admitted.digest);
                }
            }
        }
        command.note = note.encode().into();
    }

    fn replace(&self, namespace: &str, content: FieldContent, name: &str, value: &mut Value) {
        let text = value.as_str();
        let stand_in =
            |namespace: &str| self.hasher.stand_in(&format!("{namespace}/{name}/{value}"));
        let replacement = match (content, text) {
            (_, Some("")) | (FieldContent::PrivateLabel, Some("true" | "false")) => return,
            (FieldContent::Private(_), _) => stand_in(namespace),
            // The value of a label has no slashes.
            (FieldContent::PrivateLabel, _) => stand_in("").replace('/', "-"),
            (FieldContent::Word, Some(text)) if self.known.is_quoted_in(text) => {
                stand_in(namespace)
            }
            (FieldContent::Message, Some(text)) => self.message(namespace, text),
            (FieldContent::Mutation, Some(text)) => {
                let mut concealed = text.to_owned();
                for variable in quotes::variable_values(text).into_iter().rev() {
                    let value = &text[variable.clone()];
                    let stand_in = self.hasher.stand_in(&format!("{namespace}//{value}"));
                    concealed.replace_range(variable, &stand_in);
                }
                self.message(namespace, &concealed)
            }
            (FieldContent::OwnText, Some(text)) => {
                KnownValues::default().replace(text, &|part| self.hasher.stand_in(part))
            }
            _ => return,
        };
        *value = replacement.into();
    }

    fn message(&self, namespace: &str, text: &str) -> String {
        self.known.replace(text, &|part| self.hasher.stand_in(&format!("{namespace}//{part}")))
    }

    /// Gives `secret` a stand-in for each value of `maps`, which may be encrypted. A rotation of
    /// the key changes all ciphertexts but no value, so the earlier stand-ins then stay.
    fn add_secret_maps(
        &self,
        key: &Key,
        secret: &mut Value,
        maps: [Value; 2],
        update: Option<CopiedUpdate<'_>>,
    ) {
        let original = update.map(|update| update.original.value()).unwrap_or_default();
        let copy = update.and_then(|update| model::json::value(&update.copy.text));
        let sealed_with = secret.as_object_mut().and_then(|fields| fields.remove(SEALED_WITH));
        let is_request =
            update.is_some_and(|it| matches!(Note::parse(&it.command.note), Note::Request(_)));
        let is_rotation = !is_request && original.get(SEALED_WITH) != sealed_with.as_ref();

        for (path, mut map) in SECRET_MAPS.into_iter().zip(maps) {
            for (name, value) in map.as_object_mut().into_iter().flatten() {
                let entry = |object: &Value| object.pointer(path)?.get(name).cloned();
                let is_same = is_rotation || entry(&original).as_ref() == Some(value);
                if name == CONCEALED_CHANGE || is_plain_in_secret(path, name, value) {
                    continue;
                }
                *value = match copy.as_ref().and_then(entry) {
                    Some(earlier) if is_same => earlier,
                    _ => self.hasher.stand_in(&format!("{key}{path}/{name}/{value}")).into(),
                };
            }
            if let Some(place) = secret.pointer_mut(path) {
                *place = map;
            }
        }
    }
}

/// Whether the object is one of the API, and not Rutter's own state or a container's output.
fn has_fields(key: &Key) -> bool {
    ![model::cluster::RESOURCE, container_logs::RESOURCE].contains(&&*key.resource)
}

/// Replaces the maps of a Secret with null, and returns them. Any other object has none.
fn take_secret_maps(key: &Key, object: &mut Value) -> [Value; 2] {
    if &*key.resource != Secret::RESOURCE {
        return Default::default();
    }
    SECRET_MAPS.map(|path| object.pointer_mut(path).map(Value::take).unwrap_or_default())
}

/// Whether an entry names the account of a token, or is a hash of the recorder already.
fn is_plain_in_secret(path: &str, name: &str, value: &Value) -> bool {
    if path == SECRET_MAPS[0] {
        return value.as_str().is_some_and(crate::objects::is_secret_hash);
    }
    name.starts_with("kubernetes.io/service-account.")
}

fn without_output(log: &Object) -> Value {
    let time = serde_json::from_value(log.value_at(&["time"])).unwrap_or_default();
    let error = Some("the export was made without --keep-values".into());
    RecordedLog { time, lines: String::new(), error }.to_object(&log.key)
}

fn identity(object: &Object) -> Value {
    let mut value = json!({
        "apiVersion": object.value_at(&["apiVersion"]),
        "kind": object.value_at(&["kind"]),
        "metadata": {"name": &*object.key.name},
    });
    if !object.key.namespace.is_empty() {
        AnyObject::FIELD.metadata().namespace().set(&mut value, &*object.key.namespace);
    }
    value
}

/// Returns a body that differs from the earlier copy, or `None` if it is too large.
fn encode(object: &Object, mut value: Value, update: Option<CopiedUpdate<'_>>) -> Option<Body> {
    // The error can only be the size, because the value has the fields and depth of an object.
    let body =
        |value: &Value| Body::new(value, api::kinds::facet(&object.key.resource, value)).ok();
    let Some(earlier) = update.map(|update| update.copy) else { return body(&value) };
    let path = ["metadata", "annotations", CONCEALED_CHANGE];

    // The annotation stays, so that its removal is not taken for a part of the next change.
    if let Some(json) = model::object::raw::get(&earlier.text, &path) {
        api::unstructured::set(&mut value, &path, model::json::value(json)?);
    }
    let unmarked = body(&value)?;
    if unmarked.text != earlier.text {
        return Some(unmarked);
    }
    api::unstructured::set(&mut value, &path, object.revision.to_string());
    body(&value)
}

#[cfg(test)]
mod tests;
