//! Turns an object of the source into what the log stores. No admission or validation runs.
//!
//! If the key of the hashes is lost, old and new hashes cannot be compared. A change of a Secret
//! during that gap then shows only if it has also changed the Secret's keys or field managers.
use crate::rules::{self, ConcealedField, Hasher};
use api::typed::AnyObject;
use api::typed::coordination_v1::Lease;
use api::typed::core_v1::{Node, NodeCondition, Secret};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::object::key::Key;
use model::object::{Body, Identity, Object};
use serde_json::Value;
use std::borrow::Cow;
use std::collections::BTreeSet;

/// The beginning of the hash that replaces the value of a Secret.
const SECRET_HASH: &str = "not-recorded-";

pub(crate) struct SourceObject {
    pub(crate) key: Key,
    /// The source's `resourceVersion`, or 0 if that is no number.
    pub(crate) version: u64,
    /// `None` if the object is too large or too deep for the log.
    pub(crate) body: Option<Body>,
    /// The rules that have concealed one of its fields.
    pub(crate) concealed_by: BTreeSet<String>,
}

impl SourceObject {
    /// Takes an object as it is.
    pub(crate) fn new(resource: &str, value: &Value) -> Self {
        let metadata = AnyObject::new(value).metadata();
        let is_readable = value.get(client::reflector::UNREADABLE).is_none();
        let body = if is_readable { api::kinds::body(resource, value).ok() } else { None };
        Self {
            key: Key::new(resource, metadata.namespace(), metadata.name()),
            version: metadata.resource_version().parse().unwrap_or(0),
            body: body.map(|body| Body { identity: Identity::read(value), ..body }),
            concealed_by: BTreeSet::new(),
        }
    }

    /// Takes an object of the source, without the values of `fields` or of a Secret.
    pub(crate) fn concealed(
        resource: &str,
        value: &Value,
        fields: &[ConcealedField],
        hasher: &Hasher,
    ) -> Self {
        let mut value = Cow::Borrowed(value);
        if resource == Secret::RESOURCE {
            value = Cow::Owned(conceal_secret(&value, hasher));
        }
        let mut concealed_by = BTreeSet::new();
        if !fields.is_empty() {
            concealed_by = rules::conceal(value.to_mut(), fields, hasher);
        }
        Self { concealed_by, ..Self::new(resource, &value) }
    }
}

/// Replaces each value with a hash. Annotations are dropped, because tools copy the values there.
fn conceal_secret(secret: &Value, hasher: &Hasher) -> Value {
    let metadata = Secret::new(secret).metadata();
    let key = Key::new(Secret::RESOURCE, metadata.namespace(), metadata.name());
    let mut concealed = secret.clone();
    Secret::FIELD.metadata().annotations().remove(&mut concealed);
    for (name, value) in Secret::new(secret).data().iter() {
        // Equal values in different places get different hashes, so nobody can test a guess.
        let hash = hasher.hash(&format!("{key}/{name}/{value}"));
        let text = STANDARD.encode(format!("{SECRET_HASH}{}-{}", hasher.key_id(), &hash[..16]));
        Secret::FIELD.data().insert(&mut concealed, name, text);
    }
    concealed
}

/// Whether this value of a Secret, in base64, is a hash that a recorder has made.
pub(crate) fn is_secret_hash(value: &str) -> bool {
    STANDARD.decode(value).is_ok_and(|text| text.starts_with(SECRET_HASH.as_bytes()))
}

/// Whether an object differs only in its hashes, and another key has made them.
pub(crate) fn is_rehashed(old: &Object, new: &Body) -> bool {
    if &*old.key.resource != Secret::RESOURCE {
        return rules::differ_only_by_key(&old.body().text, &new.text);
    }
    let [old, new] = [&old.body(), new].map(|body| {
        let secret = model::json::value(&body.text).unwrap_or_default();
        let mut rest = secret.clone();
        let mut key_id = None;
        for (name, value) in Secret::new(&secret).data().iter() {
            let text = STANDARD.decode(value).unwrap_or_default();
            key_id = text.rsplit(|byte| *byte == b'-').nth(1).map(<[u8]>::to_vec);
            Secret::FIELD.data().insert(&mut rest, name, String::new());
        }
        (key_id, rest)
    });
    old.0 != new.0 && old.1 == new.1
}

/// Whether the change only renews a Lease, or repeats the conditions of a Node.
pub(crate) fn is_heartbeat(old: &Object, new: &Body) -> bool {
    let without_times = |body: &Body| {
        let mut value = model::json::value(&body.text).unwrap_or_default();
        AnyObject::FIELD.metadata().managed_fields().remove(&mut value);
        Lease::FIELD.spec().renew_time().remove(&mut value);
        for condition in Node::FIELD.status().conditions().items_mut(&mut value) {
            NodeCondition::FIELD.last_heartbeat_time().remove(condition);
        }
        value
    };
    matches!(&*old.key.resource, Lease::RESOURCE | Node::RESOURCE)
        && without_times(&old.body()) == without_times(new)
}
