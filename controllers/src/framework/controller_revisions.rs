//! Stores the template history of StatefulSets and DaemonSets as ControllerRevisions. Each holds
//! the patch that `kubectl rollout undo` applies.
//!
//! Both kinds are read through the view `StatefulSet`. A DaemonSet has the same template and
//! collision count, and no revisions in its status.
use super::fields::saturated;
use crate::framework::fields;
use crate::framework::objects::ObjectError;
use crate::framework::owner_references::{controlled, controller_reference, orphans, with_owner};
use crate::framework::pods::{hash_suffix, hashed_name, without_null_timestamp};
use crate::framework::writes::{begin_deletion, create, replace};
use crate::limits::REVISION_HISTORY;
use api::selector::LabelSelector;
use api::typed::apps_v1::{ControllerRevision, StatefulSet, StatefulSetStatus};
use api::{schema, unstructured};
use model::command::Write;
use model::object::Object;
use model::revision::Millis;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use store::view::View;

/// The strategic merge patch directive that replaces an object instead of merging it.
const PATCH: &str = "$patch";

/// The differences between the kinds that own revisions.
#[derive(Debug)]
pub(crate) struct RevisionOwner {
    pub(crate) kind: &'static str,
    /// The label that holds a revision's hash.
    pub(crate) hash: &'static str,
    /// Whether old revisions that pods still use count towards the history limit.
    pub(crate) counts_used: bool,
}

/// A ControllerRevision: the stored object (`None` if it is new) and its next value.
struct HistoryEntry {
    object: Option<Arc<Object>>,
    value: Value,
}

impl HistoryEntry {
    fn revision(&self) -> ControllerRevision<'_> {
        ControllerRevision::new(&self.value)
    }

    fn name(&self) -> &str {
        self.revision().metadata().name()
    }

    fn number(&self) -> i64 {
        self.revision().revision().unwrap_or(0)
    }

    /// Returns the hash label, or the name if the label is missing.
    fn hash(&self, owner_kind: &RevisionOwner) -> &str {
        self.revision().metadata().labels().get(owner_kind.hash).unwrap_or_else(|| self.name())
    }
}

/// All revisions of one set, the oldest first.
pub(crate) struct History {
    owner_kind: &'static RevisionOwner,
    entries: Vec<HistoryEntry>,
    /// The name of the revision of the pods that are not updated yet.
    current: String,
    /// The name of the revision of the template in the set's spec.
    update: String,
}

impl History {
    /// Reads the set's revisions and adopts matching orphans.
    pub(crate) fn read(
        view: &View,
        owner: &Object,
        selector: &LabelSelector,
        owner_kind: &'static RevisionOwner,
    ) -> Self {
        let mut entries: Vec<HistoryEntry> = controlled(view, ControllerRevision::RESOURCE, owner)
            .into_iter()
            .map(|object| HistoryEntry { object: Some(object.clone()), value: object.value() })
            .collect();
        if owner.facet.deleting.is_none() {
            for orphan in
                orphans(view, ControllerRevision::RESOURCE, &owner.key.namespace, selector)
            {
                let value = with_owner(
                    orphan,
                    controller_reference(StatefulSet::API_VERSION, owner_kind.kind, owner),
                );
                entries.push(HistoryEntry { object: Some(orphan.clone()), value });
            }
        }
        entries.sort_by_cached_key(|entry| {
            let created = entry.object.as_ref().map(|object| object.created);
            (entry.number(), created, entry.name().to_owned())
        });

        let status = StatefulSet::FIELD.status().decode(owner);
        let status = StatefulSetStatus::new(&status);
        Self {
            owner_kind,
            entries,
            current: status.current_revision().to_owned(),
            update: status.update_revision().to_owned(),
        }
    }

    /// The revision of the pods that are not updated yet.
    pub(crate) fn current(&self) -> &str {
        &self.current
    }

    /// The revision of the template in the set's spec.
    pub(crate) fn update(&self) -> &str {
        &self.update
    }

    /// Finds or creates the update revision. The current revision is kept if it still exists.
    pub(crate) fn choose(&mut self, view: &View, owner: &Object, value: &mut Value) {
        let data = data(StatefulSet::new(value));
        let next =
            self.entries.iter().map(HistoryEntry::number).max().unwrap_or(0).saturating_add(1);
        // Among equal revisions, use the newest.
        match self.entries.iter_mut().rev().find(|entry| *entry.revision().data() == data) {
            Some(found) => {
                // After a rollback, an old revision becomes the newest again.
                if found.number() + 1 != next {
                    ControllerRevision::FIELD.revision().set(&mut found.value, next);
                }
                self.update = found.name().to_owned();
            }
            None => {
                let revision = new_revision(view, owner, value, data, next, self.owner_kind);
                self.update = ControllerRevision::new(&revision).metadata().name().to_owned();
                self.entries.push(HistoryEntry { object: None, value: revision });
            }
        }

        if !self.entries.iter().any(|entry| entry.name() == self.current) {
            self.current.clone_from(&self.update);
        }
    }

    /// The hash of the update revision.
    pub(crate) fn update_hash(&self) -> &str {
        self.find(&self.update).map_or("", |entry| entry.hash(self.owner_kind))
    }

    /// The name of the newest revision of this hash.
    pub(crate) fn named(&self, hash: &str) -> Option<&str> {
        self.entries
            .iter()
            .rev()
            .find(|entry| entry.hash(self.owner_kind) == hash)
            .map(HistoryEntry::name)
    }

    /// Returns the hashes of other revisions with the same template as the update revision.
    pub(crate) fn aliases(&self) -> BTreeSet<&str> {
        let Some(present) = self.find(&self.update) else { return BTreeSet::new() };
        let alike = |entry: &&HistoryEntry| entry.revision().data() == present.revision().data();
        let hashes = self.entries.iter().filter(alike).map(|entry| entry.hash(self.owner_kind));
        hashes.filter(|hash| *hash != present.hash(self.owner_kind)).collect()
    }

    fn find(&self, name: &str) -> Option<&HistoryEntry> {
        self.entries.iter().find(|entry| entry.name() == name)
    }

    /// Decodes the pod template of the revision of this name, as the API server decodes a client's.
    /// A client can write any JSON into a revision, because the API server does not read its data.
    ///
    /// # Errors
    /// If a field of the template has the wrong type.
    pub(crate) fn template(&self, name: &str) -> Result<Value, String> {
        let patch = self.find(name).map(|entry| StatefulSet::new(entry.revision().data()));
        let mut template =
            patch.map(|set| set.spec().template().json().clone()).unwrap_or_default();
        let message = schema::structure::message("api.core.v1.PodTemplateSpec");
        // This also removes the patch directive, which is an unknown field.
        match schema::fields::check(message.expect("the table has templates"), &mut template) {
            Ok(_) => Ok(template),
            Err(error) => Err(format!("the revision {name} has no valid template: {error}")),
        }
    }

    /// Writes new and changed revisions, and deletes the oldest unused ones beyond `limit`. `live`
    /// has the names of the revisions that pods use.
    pub(crate) fn writes(
        &self,
        live: &BTreeSet<String>,
        limit: Option<i64>,
        now: Millis,
    ) -> Result<Vec<Write>, ObjectError> {
        let mut writes = Vec::new();
        let mut old = Vec::new();
        let mut counted = 0;
        for entry in &self.entries {
            let write = match &entry.object {
                None => Some(create(ControllerRevision::RESOURCE, &entry.value)?),
                Some(object) => replace(object, &entry.value)?,
            };
            let name = entry.name();
            let used = name == self.current || name == self.update || live.contains(name);
            let counts_towards_limit = entry.object.is_some()
                && (!used || (self.owner_kind.counts_used && name != self.update));
            counted += usize::from(counts_towards_limit);
            // A command may write each key only once, so a later decision deletes a revision that
            // is written now.
            if let Some(object) = entry.object.as_ref()
                && !used
            {
                old.push((object, write.is_some()));
            }
            writes.extend(write);
        }

        let limit = limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(REVISION_HISTORY);
        let surplus = counted.saturating_sub(limit);
        let ended = old.into_iter().take(surplus).filter(|(_, written)| !written);
        for (object, _) in ended {
            writes.extend(begin_deletion(object, "", now)?);
        }
        Ok(writes)
    }
}

/// Returns the patch that restores the set's template.
fn data(set: StatefulSet<'_>) -> Value {
    let mut template = without_null_timestamp(set.spec().template());
    unstructured::set(&mut template, &[PATCH], "replace");
    json!({"spec": {"template": template}})
}

/// Builds a revision with an unused name. Each name collision increments the set's
/// `status.collisionCount`.
fn new_revision(
    view: &View,
    owner: &Object,
    value: &mut Value,
    data: Value,
    number: i64,
    owner_kind: &RevisionOwner,
) -> Value {
    let mut collisions = StatefulSet::new(value).status().collision_count().unwrap_or(0);
    let (name, hash) = loop {
        let hash = hash_suffix(&[data.to_string().as_bytes(), &collisions.to_le_bytes()], 10);
        let name = hashed_name(&owner.key.name, &hash);
        if view.get(ControllerRevision::RESOURCE, &owner.key.namespace, &name).is_none() {
            break (name, hash);
        }
        collisions += 1;
    };
    if collisions > 0 {
        StatefulSet::FIELD.status().collision_count().set(value, saturated(collisions));
    }

    let reference = controller_reference(StatefulSet::API_VERSION, owner_kind.kind, owner);
    let mut revision = json!({
        "apiVersion": "apps/v1", "kind": "ControllerRevision",
        "metadata": {
            "name": name, "namespace": &*owner.key.namespace,
            "ownerReferences": [reference],
        },
        "data": data, "revision": number,
    });
    let set = StatefulSet::new(value);
    let metadata = ControllerRevision::FIELD.metadata();
    metadata.labels().set(&mut revision, set.spec().template().metadata().labels().json().clone());
    metadata.labels().insert(&mut revision, owner_kind.hash, hash);
    fields::copy(metadata.annotations(), set.json(), &mut revision);
    revision
}
