//! A stored object: its canonical JSON, encoded once, and its facet. The JSON is decoded only on
//! demand.
pub mod cursor;
pub mod edit;
pub mod facet;
pub mod fields;
pub mod key;
pub mod raw;
pub mod reader;
pub mod uid;

use crate::json::depth::LEVELS_MAX;
use crate::json::write;
use crate::limits::{OBJECT_BYTES_MAX, STORED_OBJECT_BYTES_MAX};
use crate::object::facet::Facet;
use crate::object::key::Key;
pub use crate::object::uid::{Identity, Uid};
use crate::revision::{Millis, Revision};
use bytes::Bytes;
use serde_json::Value;
use std::fmt::Write as _;
use std::sync::Arc;

/// An object as submitted: canonical JSON with a hole where the fold inserts `creationTimestamp`,
/// `resourceVersion` and `uid`.
///
/// `text` starts with `{"apiVersion":…,"kind":…,"metadata":{` and continues at offset `hole` with
/// `"name":…`, so at least one field follows the hole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Body {
    /// The JSON without the fields that the fold inserts.
    pub text: Bytes,
    /// The byte offset in `text` at which the fold inserts them.
    pub hole: u32,
    /// Computed from the same value as `text`.
    pub facet: Arc<Facet>,
    /// Counts only if the write creates the object. Without it, the fold uses the log position.
    pub identity: Option<Identity>,
}

/// An object at one revision. Its bytes are shared by every get, list and watcher.
#[derive(Clone, PartialEq, Eq)]
pub struct Object {
    /// Its namespace and name equal those in the metadata.
    pub key: Key,
    /// `metadata.uid`. It stays the same until the object is deleted.
    pub uid: Uid,
    /// The time of the entry that created the object, or [`Identity::created`]. The JSON has it in
    /// whole seconds.
    pub created: Millis,
    /// `metadata.resourceVersion`: the revision of the last change.
    pub revision: Revision,
    /// The whole object as JSON.
    pub bytes: Bytes,
    /// The range of `bytes` that the fold inserted. The rest is the submitted body.
    pub hole: (u32, u32),
    /// The parts that can be read without decoding `bytes`.
    pub facet: Arc<Facet>,
    /// The object's part of the state hash: [`hash`] of key and bytes. Cached, so that replacing
    /// the object does not hash it again.
    pub hash: u128,
}

/// BLAKE3 of an object's key and bytes (including revision, uid and time), truncated to 128 bits.
/// Existing logs depend on this function, so it must not change.
#[must_use]
pub fn hash(key: &Key, bytes: &[u8]) -> u128 {
    let mut hasher = blake3::Hasher::new();
    for part in [&*key.resource, &*key.namespace, &*key.name] {
        hasher.update(part.as_bytes());
        hasher.update(&[0]);
    }
    hasher.update(bytes);
    let mut half = [0; 16];
    half.copy_from_slice(&hasher.finalize().as_bytes()[..16]);
    u128::from_le_bytes(half)
}

/// Why a value cannot be an object.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    /// The value or its `metadata` is not a JSON object.
    #[error("an object must be a JSON object with metadata")]
    NotAnObject,
    /// `apiVersion` or `kind` is missing or not a string.
    #[error("an object needs apiVersion and kind")]
    NoKind,
    /// `metadata.name` is missing or not a string.
    #[error("an object needs metadata.name")]
    NoName,
    /// The JSON has this many bytes, which exceeds the limit.
    #[error("an object may have at most {OBJECT_BYTES_MAX} bytes, but has {0}")]
    TooLarge(usize),
    /// It nests more deeply than the JSON parser accepts.
    #[error("the object is nested deeper than {LEVELS_MAX} levels")]
    TooDeep,
}

impl Body {
    /// Builds the canonical JSON: apiVersion, kind and metadata first, then the other fields
    /// sorted. Fields that the fold sets are dropped.
    ///
    /// # Errors
    /// If `value` lacks apiVersion, kind or metadata.name, is too large, or nests too deeply.
    pub fn new(value: &Value, facet: Facet) -> Result<Self, BodyError> {
        let top = value.as_object().ok_or(BodyError::NotAnObject)?;
        let meta = top.get("metadata").and_then(Value::as_object).ok_or(BodyError::NotAnObject)?;
        let text_of = |name: &str| top.get(name).and_then(Value::as_str).ok_or(BodyError::NoKind);
        let name = meta.get("name").filter(|name| name.is_string()).ok_or(BodyError::NoName)?;
        if !crate::json::depth::readable(value) {
            return Err(BodyError::TooDeep);
        }
        let mut text = Vec::with_capacity(2_048);
        text.extend_from_slice(b"{\"apiVersion\":");
        write::string(&mut text, text_of("apiVersion")?);
        text.extend_from_slice(b",\"kind\":");
        write::string(&mut text, text_of("kind")?);
        text.extend_from_slice(b",\"metadata\":{");
        let hole = text.len();
        text.extend_from_slice(b"\"name\":");
        write::value(&mut text, name);
        for (field, value) in meta {
            if !matches!(
                field.as_str(),
                "name" | "creationTimestamp" | "resourceVersion" | "uid" | "selfLink"
            ) {
                push_field(&mut text, field, value);
            }
        }
        text.push(b'}');
        for (field, value) in top {
            if !matches!(field.as_str(), "apiVersion" | "kind" | "metadata") {
                push_field(&mut text, field, value);
            }
        }
        text.push(b'}');
        if text.len() > STORED_OBJECT_BYTES_MAX {
            return Err(BodyError::TooLarge(text.len()));
        }
        let hole = u32::try_from(hole).map_err(|_| BodyError::TooLarge(hole))?;
        Ok(Self { text: text.into(), hole, facet: facet.into(), identity: None })
    }

    /// Fills the hole and returns the object at `revision`. Used by the fold, and for responses
    /// that omit part of an object.
    #[must_use]
    pub fn join(&self, key: Key, uid: Uid, created: Millis, revision: Revision) -> Object {
        let hole = self.hole as usize;
        let (bytes, end) = fill(&self.text[..hole], &self.text[hole..], uid, created, revision);
        Object {
            hash: hash(&key, &bytes),
            key,
            uid,
            created,
            revision,
            bytes,
            hole: (self.hole, end),
            facet: self.facet.clone(),
        }
    }
}

impl Object {
    /// Returns the object with another revision, for the watch event of its deletion.
    #[must_use]
    pub fn at(&self, revision: Revision) -> Self {
        let start = self.hole.0 as usize;
        let end = self.hole.1 as usize;
        let (bytes, end) =
            fill(&self.bytes[..start], &self.bytes[end..], self.uid, self.created, revision);
        Self {
            hash: hash(&self.key, &bytes),
            revision,
            bytes,
            hole: (self.hole.0, end),
            ..self.clone()
        }
    }

    /// Decodes the object. Stored objects come from `Body::new` and are valid JSON; corrupt bytes
    /// give null.
    #[must_use]
    pub fn value(&self) -> Value {
        crate::json::value(&self.bytes).unwrap_or(Value::Null)
    }

    /// Decodes only the field at `path`, which is many times faster than `value`. A missing field
    /// gives null.
    #[must_use]
    pub fn value_at(&self, path: &[&str]) -> Value {
        raw::get(&self.bytes, path).and_then(crate::json::value).unwrap_or(Value::Null)
    }

    /// Whether `text` occurs in the JSON of the field at `path`. It tells quickly that decoding is
    /// not needed.
    #[must_use]
    pub fn mentions(&self, path: &[&str], text: &str) -> bool {
        raw::get(&self.bytes, path)
            .is_some_and(|json| str::from_utf8(json).is_ok_and(|json| json.contains(text)))
    }

    /// Whether `text` is the text of the object's body.
    #[must_use]
    pub fn has_text(&self, text: &[u8]) -> bool {
        let start = self.hole.0 as usize;
        let end = self.hole.1 as usize;
        text.strip_prefix(&self.bytes[..start]) == Some(&self.bytes[end..])
    }

    /// The body as it was submitted.
    #[must_use]
    pub fn body(&self) -> Body {
        let start = self.hole.0 as usize;
        let end = self.hole.1 as usize;
        let text = [&self.bytes[..start], &self.bytes[end..]].concat();
        Body { text: text.into(), hole: self.hole.0, facet: self.facet.clone(), identity: None }
    }
}

fn fill(head: &[u8], tail: &[u8], uid: Uid, created: Millis, revision: Revision) -> (Bytes, u32) {
    let mut middle = String::with_capacity(160);
    write!(
        middle,
        "\"creationTimestamp\":\"{}\",\"resourceVersion\":\"{revision}\",\"uid\":\"{uid}\",",
        created.rfc3339()
    )
    .expect("a String accepts every write");
    let end = head.len() + middle.len();
    let mut bytes = Vec::with_capacity(end + tail.len());
    bytes.extend_from_slice(head);
    bytes.extend_from_slice(middle.as_bytes());
    bytes.extend_from_slice(tail);
    (bytes.into(), u32::try_from(end).unwrap_or(u32::MAX))
}

fn push_field(text: &mut Vec<u8>, field: &str, value: &Value) {
    text.push(b',');
    write::string(text, field);
    text.push(b':');
    write::value(text, value);
}

impl std::fmt::Debug for Object {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}@{}", self.key, self.revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn joining_inserts_the_folds_fields_and_body_removes_them() {
        let value = json!({"kind": "ConfigMap", "apiVersion": "v1", "data": {"b": "2", "a": "1"},
            "metadata": {"namespace": "n", "name": "x", "uid": "no", "resourceVersion": "9"}});
        let body = Body::new(&value, Facet::default()).expect("a config map");
        let object =
            body.join(Key::new("configmaps", "n", "x"), Uid(7), Millis(1_000), Revision(12));
        let text = concat!(
            r#"{"apiVersion":"v1","kind":"ConfigMap","metadata":{"#,
            r#""creationTimestamp":"1970-01-01T00:00:01Z","resourceVersion":"12","#,
            r#""uid":"00000000-0000-0000-0000-000000000007","name":"x","namespace":"n"},"#,
            r#""data":{"a":"1","b":"2"}}"#,
        );
        assert_eq!(object.bytes, text);
        assert_eq!(object.body(), body);
        assert_eq!(object.at(Revision(13)).bytes, text.replace("\"12\"", "\"13\""));
        assert_eq!(Uid::parse(&object.uid.to_string()), Some(object.uid));
    }

    #[test]
    fn a_value_without_a_name_is_rejected() {
        let value = json!({"kind": "ConfigMap", "apiVersion": "v1", "metadata": {}});
        assert_eq!(Body::new(&value, Facet::default()), Err(BodyError::NoName));
    }

    #[test]
    fn a_value_that_nests_too_deeply_is_rejected() {
        const LEVELS: usize = LEVELS_MAX - 1;
        let nested = |levels| (0..levels).fold(json!(1), |value, _| json!([value]));
        let value = |levels| {
            json!({
                "kind": "Boat", "apiVersion": "rutter.dev/v1",
                "metadata": {"name": "x"},
                "spec": nested(levels),
            })
        };
        let body = Body::new(&value(LEVELS), Facet::default()).expect("the depth is at the limit");
        assert_eq!(
            body.join(Key::new("boats", "n", "x"), Uid(7), Millis(1), Revision(1)).value()["spec"],
            nested(LEVELS)
        );
        assert_eq!(Body::new(&value(LEVELS + 1), Facet::default()), Err(BodyError::TooDeep));
    }
}
