//! The Services, EndpointSlices and Nodes as the nodes know them, ordered by their last change.
mod texts;

use crate::frames;
use crate::limits::SHARED_DELETIONS_MAX;
use api::typed::core_v1::{Node, Service};
use api::typed::discovery_v1::EndpointSlice;
use bytes::Bytes;
use controllers::cluster_dns::is_slice_of_one_node;
use messages::{TextDifference, ToNode};
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use model::watch_event::{EventType, WatchEvent};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use store::view::View;

const RESOURCES: [&str; 3] = [Service::RESOURCE, EndpointSlice::RESOURCE, Node::RESOURCE];

/// One version of an object.
#[derive(Debug)]
pub struct SharedVersion {
    pub key: Key,
    revision: Revision,
    /// `None` after its deletion.
    object: Option<Arc<Object>>,
    /// Computed when a node first needs it, so a follower computes none.
    text: OnceLock<Option<Arc<str>>>,
}

impl SharedVersion {
    fn new(key: &Key, revision: Revision, object: Option<&Arc<Object>>) -> Arc<Self> {
        let object = object.cloned();
        Arc::new(Self { key: key.clone(), revision, object, text: OnceLock::new() })
    }

    fn text(&self) -> Option<&str> {
        self.text.get_or_init(|| texts::text(self.object.as_ref()?)).as_deref()
    }

    /// The message for a node that has any version or none.
    pub fn message(&self) -> Bytes {
        let resource = texts::resource(&self.key);
        match self.text() {
            Some(text) => frames::set(resource, text.as_bytes()),
            None => frames::gone(resource, &self.key),
        }
    }

    /// The shortest message for a node that has the version `before`; `None` if it needs none.
    pub fn message_after(&self, before: Option<&Self>) -> Option<Bytes> {
        let old = before.and_then(Self::text);
        if old == self.text() {
            return None;
        }

        let whole = self.message();
        // A node keeps its routes parsed, without their texts.
        let both = if &*self.key.resource == Node::RESOURCE { None } else { old.zip(self.text()) };
        let Some(difference) = both.and_then(|(old, new)| TextDifference::between(old, new)) else {
            return Some(whole);
        };
        let edit = frames::json(&ToNode::Edit {
            resource: texts::resource(&self.key).into(),
            namespace: self.key.namespace.to_string(),
            name: self.key.name.to_string(),
            difference,
        });
        Some(if edit.len() < whole.len() { edit } else { whole })
    }
}

/// The earlier version of an object, if it had one, and the new one.
pub type SharedChange = (Option<Arc<SharedVersion>>, Arc<SharedVersion>);

#[derive(Debug, Default)]
pub struct SharedObjects {
    by_key: BTreeMap<Key, Arc<SharedVersion>>,
    by_revision: BTreeMap<(Revision, Key), Arc<SharedVersion>>,
    deletions: BTreeSet<(Revision, Key)>,
    /// All deletions after this revision are known.
    complete_after: Revision,
}

impl SharedObjects {
    /// Applies the last of the `events` of each object.
    pub fn apply(&mut self, events: &[Arc<WatchEvent>]) -> Vec<SharedChange> {
        let shared = events.iter().filter(|event| RESOURCES.contains(&&*event.object.key.resource));
        let last: BTreeMap<_, _> = shared.map(|event| (&event.object.key, event)).collect();
        let versions = last.into_iter().map(|(key, event)| {
            let object = (event.event_type != EventType::Deleted).then_some(&event.object);
            (SharedVersion::new(key, event.revision, object), is_slice_of_one_node(&event.object))
        });

        let mut changes = Vec::new();
        for (version, is_of_one_node) in versions {
            // One node's slice is not shared, but nodes must drop an earlier version that was.
            if !is_of_one_node || self.by_key.contains_key(&version.key) {
                changes.push(self.insert(version));
            }
        }
        changes
    }

    /// Takes the objects of `view`, after events were missed.
    pub fn reset(&mut self, view: &View) -> Vec<SharedChange> {
        let known = self.by_key.values().filter(|known| known.object.is_some());
        let deleted = known.filter(|known| view.get_key(&known.key).is_none());
        let deleted = deleted.map(|known| SharedVersion::new(&known.key, view.revision(), None));
        let all = RESOURCES.iter().flat_map(|resource| view.list(resource, None));
        let changed = all.filter(|object| match self.by_key.get(&object.key) {
            Some(known) => known.object.as_ref().is_none_or(|known| known.hash != object.hash),
            None => !is_slice_of_one_node(object),
        });
        let changed = changed.map(|one| SharedVersion::new(&one.key, one.revision, Some(one)));

        let versions: Vec<_> = deleted.chain(changed).collect();
        // An object may have come and gone during the missed events, and another member may have
        // sent it.
        self.complete_after = view.revision();
        versions.into_iter().map(|version| self.insert(version)).collect()
    }

    fn insert(&mut self, version: Arc<SharedVersion>) -> SharedChange {
        let before = self.remove(&version.key);
        let position = (version.revision, version.key.clone());
        if version.object.is_none() {
            self.deletions.insert(position.clone());
        }
        self.by_revision.insert(position, version.clone());
        self.by_key.insert(version.key.clone(), version.clone());

        // Memory stays bounded. A node that is older than a forgotten deletion gets all objects.
        if self.deletions.len() > SHARED_DELETIONS_MAX
            && let Some((revision, key)) = self.deletions.pop_first()
        {
            self.complete_after = self.complete_after.max(revision);
            self.remove(&key);
        }
        (before, version)
    }

    fn remove(&mut self, key: &Key) -> Option<Arc<SharedVersion>> {
        let version = self.by_key.remove(key)?;
        let position = (version.revision, key.clone());
        self.by_revision.remove(&position);
        self.deletions.remove(&position);
        Some(version)
    }

    /// How many objects have changed after `revision`; `None` if that is not known.
    pub fn count_after(&self, revision: Revision) -> Option<usize> {
        let start = (revision.next(), Key::new("", "", ""));
        (revision >= self.complete_after).then(|| self.by_revision.range(start..).count())
    }

    /// The `count` objects that have changed or were deleted last, in the order of their keys.
    pub fn newest(&self, count: usize) -> Vec<Arc<SharedVersion>> {
        let mut newest: Vec<_> = self.by_revision.values().rev().take(count).cloned().collect();
        // Neighbouring keys have similar texts, which compress better.
        newest.sort_by(|left, right| left.key.cmp(&right.key));
        newest
    }

    pub fn all(&self) -> Vec<Arc<SharedVersion>> {
        self.by_key.values().cloned().collect()
    }
}
