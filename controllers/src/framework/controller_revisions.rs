//! Stores the template history of StatefulSets and DaemonSets as ControllerRevisions. Each holds
//! the patch that `kubectl rollout undo` applies.
use crate::framework::objects::EncodeError;
use crate::framework::owner_references::{controlled, controller_reference, orphans, with_owner};
use crate::framework::pods::hash_suffix;
use crate::framework::writes::{begin_deletion, create, replace};
use crate::limits::REVISION_HISTORY;
use api::selector::LabelSelector;
use api::unstructured::{at, number, set, text, unset};
use model::command::Write;
use model::object::Object;
use model::revision::Millis;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use store::view::View;

pub(crate) const RESOURCE: &str = "controllerrevisions.apps";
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
    fn name(&self) -> &str {
        text(&self.value, "/metadata/name")
    }

    fn number(&self) -> i64 {
        number(&self.value, "/revision").unwrap_or(0)
    }

    /// Returns the hash label, or the name if the label is missing.
    fn hash(&self, owner_kind: &RevisionOwner) -> &str {
        at(&self.value, "/metadata/labels")
            .get(owner_kind.hash)
            .and_then(Value::as_str)
            .unwrap_or_else(|| self.name())
    }
}

/// All revisions of one set, the oldest first.
pub(crate) struct History {
    owner_kind: &'static RevisionOwner,
    entries: Vec<HistoryEntry>,
    current: String,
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
        let own = |object: &Arc<Object>| HistoryEntry {
            object: Some(object.clone()),
            value: object.value(),
        };
        let mut entries: Vec<HistoryEntry> =
            controlled(view, RESOURCE, owner).into_iter().map(own).collect();
        if owner.facet.deleting.is_none() {
            for orphan in orphans(view, RESOURCE, &owner.key.namespace, selector) {
                let value =
                    with_owner(orphan, controller_reference("apps/v1", owner_kind.kind, owner));
                entries.push(HistoryEntry { object: Some(orphan.clone()), value });
            }
        }
        entries.sort_by_cached_key(|one| {
            let created = one.object.as_ref().map(|object| object.created);
            (one.number(), created, one.name().to_owned())
        });
        let status = owner.value();
        let said = |member: &str| text(at(&status, "/status"), member).to_owned();
        Self {
            owner_kind,
            entries,
            current: said("/currentRevision"),
            update: said("/updateRevision"),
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
        let data = data(value);
        let next =
            self.entries.iter().map(HistoryEntry::number).max().unwrap_or(0).saturating_add(1);
        // Among equal revisions, use the newest.
        match self.entries.iter_mut().rev().find(|one| *at(&one.value, "/data") == data) {
            Some(found) => {
                if found.number() + 1 != next {
                    set(&mut found.value, &["revision"], next);
                }
                self.update = found.name().to_owned();
            }
            None => {
                let made = new_revision(view, owner, value, data, next, self.owner_kind);
                self.update = text(&made, "/metadata/name").to_owned();
                self.entries.push(HistoryEntry { object: None, value: made });
            }
        }
        if !self.entries.iter().any(|one| one.name() == self.current) {
            self.current.clone_from(&self.update);
        }
    }

    /// The hash of the update revision.
    pub(crate) fn update_hash(&self) -> &str {
        self.find(&self.update).map_or("", |one| one.hash(self.owner_kind))
    }

    /// The name of the newest revision of this hash.
    pub(crate) fn named(&self, hash: &str) -> Option<&str> {
        self.entries
            .iter()
            .rev()
            .find(|one| one.hash(self.owner_kind) == hash)
            .map(HistoryEntry::name)
    }

    /// Returns the hashes of other revisions with the same template as the update revision.
    pub(crate) fn aliases(&self) -> BTreeSet<&str> {
        let Some(present) = self.find(&self.update) else { return BTreeSet::new() };
        let alike = |one: &&HistoryEntry| at(&one.value, "/data") == at(&present.value, "/data");
        let hashes = self.entries.iter().filter(alike).map(|one| one.hash(self.owner_kind));
        hashes.filter(|hash| *hash != present.hash(self.owner_kind)).collect()
    }

    fn find(&self, name: &str) -> Option<&HistoryEntry> {
        self.entries.iter().find(|one| one.name() == name)
    }

    /// The pod template of the revision of this name.
    pub(crate) fn template(&self, name: &str) -> Value {
        let mut template = self
            .find(name)
            .map(|one| at(&one.value, "/data/spec/template").clone())
            .unwrap_or_default();
        unset(&mut template, &[PATCH]);
        template
    }

    /// Writes new and changed revisions, and deletes the oldest unused ones beyond `limit`.
    pub(crate) fn writes(
        &self,
        live: &BTreeSet<String>,
        limit: Option<i64>,
        now: Millis,
    ) -> Result<Vec<Write>, EncodeError> {
        let mut writes = Vec::new();
        let mut old = Vec::new();
        let mut counted = 0;
        for one in &self.entries {
            let write = match &one.object {
                None => Some(create(RESOURCE, &one.value)?),
                Some(object) => replace(object, &one.value)?,
            };
            let name = one.name();
            let used = name == self.current || name == self.update || live.contains(name);
            let kept = one.object.is_some()
                && (!used || (self.owner_kind.counts_used && name != self.update));
            counted += usize::from(kept);
            // A command may write each key only once, so a later decision deletes a revision that
            // is written now.
            if let Some(object) = one.object.as_ref().filter(|_| !used) {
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
fn data(value: &Value) -> Value {
    let mut template = at(value, "/spec/template").clone();
    if at(&template, "/metadata/creationTimestamp").is_null() {
        unset(&mut template, &["metadata", "creationTimestamp"]);
    }
    set(&mut template, &[PATCH], "replace");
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
    let mut collisions = api::unstructured::number(value, "/status/collisionCount").unwrap_or(0);
    let (name, hash) = loop {
        let hash = hash_suffix(&[data.to_string().as_bytes(), &collisions.to_le_bytes()], 10);
        let name = format!("{}-{hash}", owner.key.name);
        if view.get(RESOURCE, &owner.key.namespace, &name).is_none() {
            break (name, hash);
        }
        collisions += 1;
    };
    if collisions > 0 {
        set(value, &["status", "collisionCount"], collisions);
    }
    let reference = controller_reference("apps/v1", owner_kind.kind, owner);
    let mut made = json!({
        "apiVersion": "apps/v1", "kind": "ControllerRevision",
        "metadata": {
            "name": name, "namespace": &*owner.key.namespace,
            "ownerReferences": [reference],
        },
        "data": data, "revision": number,
    });
    let labels =
        at(value, "/spec/template/metadata/labels").as_object().cloned().unwrap_or_default();
    set(&mut made, &["metadata", "labels"], labels);
    set(&mut made, &["metadata", "labels", owner_kind.hash], hash);
    let annotations = at(value, "/metadata/annotations");
    if !annotations.is_null() {
        set(&mut made, &["metadata", "annotations"], annotations.clone());
    }
    made
}
