//! Describes objects, authors and changed fields for people. All answers use these words.
use crate::limits::{PROGRAM_CHARS_MAX, SENTENCE_VALUE_CHARS_MAX, VALUE_CHARS_MAX};
use crate::past::Past;
use api::kinds::core::service::allocation::PORTS;
use api::kinds::networking::ingress::route_table::HOST_CLAIMS;
use api::kinds::registry::KindRegistry;
use api::server_side_apply::difference::{FieldChange, FieldPath, difference};
use api::server_side_apply::schema_path::SchemaPath;
use api::typed::coordination_v1::Lease;
use api::typed::core_v1::{ConfigMap, Event, Secret};
use model::note::Note;
use model::object::Object;
use model::object::key::Key;
use model::watch_event::EventType;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;
use std::sync::Arc;
use store::history::query::{CommandHeader, RecordedChange};

/// Stands for a value of a Secret.
pub const HIDDEN: &str = "(hidden)";
/// A file of `--manifests-dir` is applied as the user with this prefix and the file's name.
pub const MANIFEST_USER_PREFIX: &str = "system:manifest:";
/// The type of the Secret that says which version of such a file is in effect.
pub const MANIFEST_RECORD_TYPE: &str = "rutter.dev/manifest";
/// The resources whose changes are left out unless they are asked for.
pub const NOISE: &[&str] = &[
    Event::RESOURCE,
    Lease::RESOURCE,
    PORTS,
    HOST_CLAIMS,
    model::cluster::RESOURCE,
    api::container_logs::RESOURCE,
    api::controller_memory::RESOURCE,
    api::admission::bind_review::RESOURCE,
];
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Which fields are shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Detail {
    /// Not the status, and not the bookkeeping of the API server and kubectl.
    #[default]
    Usual,
    /// The status too.
    Status,
    /// Everything but the `resourceVersion`.
    All,
}

/// A changed field that is safe to show. Its `Display` is `data.MODE: good -> fast`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VisibleField {
    pub path: FieldPath,
    /// Missing if the field was added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old: Option<Value>,
    /// Missing if the field was removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub new: Option<Value>,
    /// The values are only texts for people: excerpts of long values, or `HIDDEN`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub abridged: bool,
}

/// The author of a command. Its `Display` is short: `bob`, `service account ops/cleaner`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Author {
    /// The user name.
    pub user: String,
    /// The product in the user agent, such as `helm`, or the controller's name.
    pub program: String,
    /// The user who acted as `user`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub impersonator: Option<String>,
}

/// Returns the fields that an update changed; none for a creation or a deletion, or if the caller
/// may not read the object.
#[must_use]
pub fn fields(past: Past<'_>, change: &RecordedChange, detail: Detail) -> Vec<VisibleField> {
    match (&change.event.before, change.event.event_type) {
        (Some(before), EventType::Modified) => {
            fields_between(past, before, &change.event.object, detail)
        }
        _ => Vec::new(),
    }
}

/// Returns the fields in which two stored versions differ; none unless the caller may read both.
#[must_use]
pub fn fields_between(
    past: Past<'_>,
    old: &Arc<Object>,
    new: &Arc<Object>,
    detail: Detail,
) -> Vec<VisibleField> {
    if !past.access.may_read(old) || !past.access.may_read(new) {
        return Vec::new();
    }
    // Without the key, ciphertexts are compared. A value keeps its ciphertext until a rotation.
    let opened = past.access.open(old).zip(past.access.open(new));
    let (old, new) = opened.unwrap_or_else(|| (old.clone(), new.clone()));
    let [before, after] = [&old, &new].map(|object| without_hidden(object.value(), detail));
    let changes = difference(schema(past.kinds, &new.key), &before, &after);
    changes.into_iter().map(|change| VisibleField::new(&new.key, change)).collect()
}

/// Removes the fields that `detail` does not show.
#[must_use]
pub fn without_hidden(mut object: Value, detail: Detail) -> Value {
    let mut remove = |path: &[&str]| api::unstructured::unset(&mut object, path);
    remove(&["metadata", "resourceVersion"]);
    if detail != Detail::All {
        remove(&["metadata", "managedFields"]);
        remove(&["metadata", "generation"]);
        remove(&["metadata", "uid"]);
        remove(&["metadata", "creationTimestamp"]);
        remove(&["metadata", "annotations", LAST_APPLIED]);
    }
    if detail == Detail::Usual {
        remove(&["status"]);
    }
    if object["metadata"]["annotations"].as_object().is_some_and(serde_json::Map::is_empty) {
        api::unstructured::unset(&mut object, &["metadata", "annotations"]);
    }
    object
}

/// Returns today's schema of an object, or none if its kind is no longer served.
#[must_use]
pub fn schema<'k>(kinds: &'k KindRegistry, key: &Key) -> SchemaPath<'k> {
    kinds.by_resource(&key.resource).map_or(SchemaPath::Untyped, |kind| SchemaPath::of(kind))
}

/// Returns a name such as `configmap/web`, which `reference::resolve` reads back.
#[must_use]
pub fn short_name(kinds: &KindRegistry, key: &Key) -> String {
    let singular = kinds.by_resource(&key.resource).map(|kind| &*kind.singular);
    let is_unique =
        |name: &&str| kinds.by_name(name).is_some_and(|kind| *kind.resource == *key.resource);
    format!("{}/{}", singular.filter(is_unique).unwrap_or(&key.resource), key.name)
}

/// Whether the field may hold a value of a Secret.
#[must_use]
pub fn is_secret(key: &Key, path: &FieldPath) -> bool {
    secret_maps(key).any(|map| path.overlaps(&map))
}

/// Replaces the values of a Secret with `HIDDEN`, and returns any other object as it is.
#[must_use]
pub fn masked(key: &Key, mut object: Value) -> Value {
    for path in secret_maps(key) {
        let Some(map) = path.get(&object).and_then(Value::as_object) else { continue };
        let hidden = map.keys().map(|name| (name.clone(), HIDDEN)).collect();
        assert!(path.set(&mut object, Some(hidden)), "a field that exists can be set");
    }
    object
}

/// Tools copy the values of a Secret into its annotations. Helm's record of a release has all its
/// manifests, also those of Secrets, and Helm can be set to keep it in a ConfigMap.
fn secret_maps(key: &Key) -> impl Iterator<Item = FieldPath> {
    const MAPS: &[&[&str]] = &[&["data"], &["stringData"], &["metadata", "annotations"]];
    let maps = match &*key.resource {
        Secret::RESOURCE => MAPS,
        ConfigMap::RESOURCE if key.name.starts_with("sh.helm.release.") => MAPS,
        _ => &[],
    };
    maps.iter().map(|names| FieldPath::of(names))
}

impl VisibleField {
    /// Hides the values if `key` is that of a Secret, and shortens long ones.
    #[must_use]
    pub fn new(key: &Key, change: FieldChange) -> Self {
        let FieldChange { path, old, new } = change;
        let texts = [&old, &new].map(|value| value.as_ref().map(text_of));
        let texts = if is_secret(key, &path) {
            texts.map(|text| text.map(|_| HIDDEN.to_owned()))
        } else if texts.iter().flatten().any(|text| text.chars().count() > VALUE_CHARS_MAX) {
            excerpts(texts, VALUE_CHARS_MAX)
        } else {
            return Self { path, old, new, abridged: false };
        };
        let [old, new] = texts.map(|text| text.map(Value::String));
        Self { path, old, new, abridged: true }
    }
}

impl fmt::Display for VisibleField {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let texts = [&self.old, &self.new].map(|value| value.as_ref().map(text_of));
        let quote = |text: String| {
            let needs_quotes = text.is_empty() || text.contains(char::is_control);
            if needs_quotes { Value::String(text).to_string() } else { text }
        };
        let path = &self.path;
        match excerpts(texts, SENTENCE_VALUE_CHARS_MAX).map(|text| text.map(quote)) {
            [Some(old), Some(new)] if old == new => write!(f, "{path}: changed"),
            [Some(old), Some(new)] => write!(f, "{path}: {old} -> {new}"),
            [None, Some(new)] => write!(f, "{path}: added {new}"),
            [Some(old), None] => write!(f, "{path}: removed {old}"),
            [None, None] => write!(f, "{path}: changed"),
        }
    }
}

fn text_of(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), Into::into)
}

/// If a text has more than `chars_max` characters, cuts both to the part in which they differ.
fn excerpts(texts: [Option<String>; 2], chars_max: usize) -> [Option<String>; 2] {
    if texts.iter().flatten().all(|text| text.chars().count() <= chars_max) {
        return texts;
    }
    let [old, new] = texts.each_ref().map(|text| text.as_deref().unwrap_or_default());
    let is_equal = |(old, new): &(char, char)| old == new;
    let same_start = old.chars().zip(new.chars()).take_while(is_equal).count();
    let same_end = old.chars().rev().zip(new.chars().rev()).take_while(is_equal).count();

    let context = chars_max / 3;
    let start = same_start.saturating_sub(context);
    let cut = |text: String| {
        let length = text.chars().count();
        let end = ((length - same_end).max(same_start) + context).min(start + chars_max);
        let part: String = text.chars().take(end).skip(start).collect();
        let dots = |is_cut| if is_cut { "..." } else { "" };
        format!("{}{part}{}", dots(start > 0), dots(end < length))
    };
    texts.map(|text| text.map(cut))
}

impl Author {
    #[must_use]
    pub fn of(command: &CommandHeader) -> Self {
        let impersonator = match Note::parse(&command.note) {
            Note::Request(note) => note.by,
            _ => None,
        };
        Self { user: command.actor.to_string(), program: program(command), impersonator }
    }
}

impl fmt::Display for Author {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(impersonator) = &self.impersonator {
            write!(f, "{} as ", short_user(impersonator))?;
        }
        f.write_str(&short_user(&self.user))
    }
}

/// Returns the product in the command's user agent: `helm` for `Helm/3.19.0`.
#[must_use]
pub fn program(command: &CommandHeader) -> String {
    let product = command.agent.split(['/', ' ']).next().unwrap_or_default();
    product.chars().take(PROGRAM_CHARS_MAX).flat_map(char::to_lowercase).collect()
}

/// Returns a user name as sentences have it.
#[must_use]
pub fn short_user(user: &str) -> String {
    if let Some(account) = user.strip_prefix("system:serviceaccount:") {
        format!("service account {}", account.replacen(':', "/", 1))
    } else if let Some(controller) = user.strip_prefix("system:controller:") {
        format!("{controller} controller")
    } else if let Some(node) = user.strip_prefix("system:node:") {
        format!("node {node}")
    } else if let Some(file) = user.strip_prefix(MANIFEST_USER_PREFIX) {
        format!("manifest {file}")
    } else if user == reconciler::SCHEDULER_ACTOR {
        "scheduler".into()
    } else {
        user.into()
    }
}
