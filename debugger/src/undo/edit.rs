//! Turns the text of an editor into the object that its client then writes.
//!
//! The client sends the version that its user opened, the typed text and the present version. It
//! writes the result with an ordinary update, on the condition of the present `resourceVersion`.
//! So an edit needs no other right than `get` and `update`, and works for the objects of aggregated
//! API servers too. Only `name_authors` reads an object that the client has not sent.
mod merge;
pub mod text;

use super::conflicts;
use crate::describe::{self, Detail, VisibleField};
use crate::limits::CONFLICTS_MAX;
use crate::past::Past;
use api::codec::manifests::Manifest;
use api::format::base64;
use api::kind::Kind;
use api::kinds::registry::KindRegistry;
use api::server_side_apply::difference::FieldChange;
use api::server_side_apply::schema_path::SchemaPath;
use api::status::{Reason, Status};
use api::typed::AnyObject;
use api::typed::core_v1::Secret;
use api::unstructured::{at, set, unset};
use merge::{Collision, Sides};
use model::object::hash;
use model::object::key::Key;
use model::revision::Revision;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The fields that say which object is written.
const IDENTITY: [&str; 4] = ["/apiVersion", "/kind", "/metadata/name", "/metadata/namespace"];

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EditRequest {
    /// The object whose `text::print` the user has changed.
    pub opened: Value,
    pub text: String,
    pub present: Value,
    /// The digest of the conflicts that the user has seen, and wants to overwrite.
    pub overwrite: Option<String>,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase", tag = "result")]
pub enum Merged {
    /// The JSON of the object to write. It is a text, so that no client rounds its numbers.
    Object {
        json: String,
    },
    Conflicts(EditConflicts),
}

/// The fields that the user and somebody else have given different values.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct EditConflicts {
    pub conflicts: Vec<EditConflict>,
    /// The number of those that are not listed.
    pub more_conflicts: usize,
    /// For `EditRequest::overwrite`. It changes with the present value of any of the fields.
    pub digest: String,
    /// `None` if the log does not have the object's kind.
    #[serde(skip)]
    key: Option<Key>,
    /// The revision of the opened version.
    #[serde(skip)]
    opened: Option<Revision>,
}

#[derive(Clone, Debug, Serialize)]
pub struct EditConflict {
    /// From the opened value to the present one.
    pub theirs: VisibleField,
    /// From the opened value to the typed one.
    pub yours: VisibleField,
    /// `None` if the caller may not read the history, or if that lacks the change.
    pub origin: Option<ConflictOrigin>,
}

/// The change that gave a field its present value.
#[derive(Clone, Debug, Serialize)]
pub struct ConflictOrigin {
    pub who: String,
    pub time: Option<String>,
    pub revision: Option<u64>,
}

impl EditRequest {
    /// Gives the present object the changes that the user has typed.
    ///
    /// # Errors
    /// 400 with a line if the text is not that of this object, and 410 if another object has taken
    /// its name.
    pub fn merge(&self, kinds: &KindRegistry) -> Result<Merged, Status> {
        let object = AnyObject::new(&self.opened);
        let kind = kinds.by_api_version(object.api_version(), object.kind());
        let kind = kind.map(|kind| &**kind).filter(|kind| kind.stored());
        let key = text::key_of(kinds, &self.opened);
        if AnyObject::new(&self.present).metadata().uid() != object.metadata().uid() {
            let message = "the object was deleted meanwhile, and another one has its name now; \
                           copy your changes, and edit the new object";
            return Err(Status::new(410, Reason::Expired, message));
        }

        let manifest = text::read_one(&self.text)?;
        self.check(kind, &manifest)?;
        let has_status = manifest.value.get("status").is_some() && !has_own_status(kind);
        let detail = if has_status { Detail::Status } else { Detail::Usual };
        let opened = describe::without_hidden(self.opened.clone(), detail);
        let typed = describe::without_hidden(manifest.value, detail);
        let mut typed = text::restore_untouched(&opened, typed)?;
        if &*key.resource == Secret::RESOURCE {
            encode_string_data(&mut typed);
        }

        // The fields that the editor hides are in neither of the first two, so they stay.
        let sides =
            Sides { opened: Some(&opened), typed: Some(&typed), present: Some(&self.present) };
        let schema = kind.map_or(SchemaPath::Untyped, SchemaPath::of);
        let (mut merged, collisions) = merge::merge(schema, sides);
        let digest = digest(&key, &collisions);
        if collisions.is_empty() || self.overwrite.as_ref() == Some(&digest) {
            for name in ["uid", "resourceVersion"] {
                set(&mut merged, &["metadata", name], self.present["metadata"][name].clone());
            }
            return Ok(Merged::Object { json: merged.to_string() });
        }

        let more_conflicts = collisions.len().saturating_sub(CONFLICTS_MAX);
        let shown = collisions.into_iter().take(CONFLICTS_MAX);
        let conflicts = shown.map(|collision| EditConflict::new(&key, collision));
        let revision = object.metadata().resource_version().parse();
        Ok(Merged::Conflicts(EditConflicts {
            conflicts: conflicts.collect(),
            more_conflicts,
            digest,
            key: kind.map(|_| key.clone()),
            opened: revision.ok().map(Revision),
        }))
    }

    /// Refuses a text of which a part would have no effect, or that is another object's.
    fn check(&self, kind: Option<&Kind>, typed: &Manifest) -> Result<(), Status> {
        let refuse = |field: &str, problem: &str| Err(text::error_in(typed.line(field), problem));
        if let Some(field) = typed.duplicates.first() {
            return refuse(field, "an earlier line has the same key; remove one of them");
        }
        for path in IDENTITY {
            let value = at(&typed.value, path);
            if !value.is_null() && value != at(&self.opened, path) {
                let field = path[1..].replace('/', ".");
                let problem = format!("an edit cannot change {field}; use Create for that");
                return refuse(&field, &problem);
            }
        }
        let status = typed.value.get("status");
        if has_own_status(kind) && status.is_some_and(|status| *status != self.opened["status"]) {
            return refuse("status", "an edit cannot change the status; remove it from the text");
        }
        Ok(())
    }
}

impl EditConflicts {
    /// The namespace whose history `name_authors` reads; `None` if no history has the object.
    #[must_use]
    pub fn namespace(&self) -> Option<&str> {
        self.key.as_ref().map(|key| &*key.namespace)
    }

    /// Finds the change behind each conflict, if the caller may read the object.
    ///
    /// # Errors
    /// 503 if the log cannot be read.
    pub fn name_authors(&mut self, past: Past<'_>) -> Result<(), Status> {
        let (Some(key), Some(opened)) = (&self.key, self.opened) else { return Ok(()) };
        // The caller has chosen the key, and need not have read that object.
        if !past.present.get_key(key).is_some_and(|object| past.access.may_read(object)) {
            return Ok(());
        }

        let paths: Vec<_> = self.conflicts.iter().map(|one| one.theirs.path.clone()).collect();
        let changes = conflicts::of_fields(past, key, opened, &paths)?;
        for conflict in &mut self.conflicts {
            let field = Some(conflict.theirs.path.to_string());
            let Some(change) = changes.iter().find(|change| change.field == field) else {
                continue;
            };
            conflict.origin = change.author.as_ref().map(|author| ConflictOrigin {
                who: author.to_string(),
                time: change.time.clone(),
                revision: change.revision,
            });
        }
        Ok(())
    }
}

impl EditConflict {
    fn new(key: &Key, Collision { path, opened, typed, present }: Collision) -> Self {
        let theirs = FieldChange { path: path.clone(), old: opened.clone(), new: present };
        let yours = FieldChange { path, old: opened, new: typed };
        Self {
            theirs: VisibleField::new(key, theirs),
            yours: VisibleField::new(key, yours),
            origin: None,
        }
    }
}

/// Hashes the fields that are in conflict, with the values that the edit would overwrite.
fn digest(key: &Key, collisions: &[Collision]) -> String {
    let mut digest = String::new();
    for Collision { path, present, .. } in collisions {
        let text = json!([digest, path, present.as_slice()]).to_string();
        digest = format!("{:032x}", hash(key, text.as_bytes()));
    }
    digest
}

/// Whether an update ignores the status, because a subresource writes it.
fn has_own_status(kind: Option<&Kind>) -> bool {
    kind.is_some_and(|kind| kind.subresource("status").is_some())
}

/// Moves `stringData` into `data`. The update would do so after the merge, and so overwrite a
/// changed value without a conflict. It also refuses the wrong types that are left here.
fn encode_string_data(secret: &mut Value) {
    let Some(texts) = secret["stringData"].as_object().cloned() else { return };
    let has_data_map = secret["data"].is_object() || secret["data"].is_null();
    for (name, text) in &texts {
        if has_data_map && let Some(text) = text.as_str() {
            set(secret, &["data", name], base64::encode(text.as_bytes()));
            unset(secret, &["stringData", name]);
        }
    }
}

#[cfg(test)]
mod tests;
