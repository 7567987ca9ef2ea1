//! Remembers what a watcher has delivered, so that a list of the source can be compared with it.
use crate::backlog::Observation;
use crate::objects::SourceObject;
use model::object::key::Key;
use std::collections::{BTreeMap, BTreeSet};

/// The objects that a watcher has delivered, by their hashes.
#[derive(Default)]
pub(crate) struct Delivered {
    hashes: BTreeMap<Key, blake3::Hash>,
    /// The objects that have changed during the present check. `None` between two checks.
    changed: Option<BTreeSet<Key>>,
}

impl Delivered {
    pub(crate) fn observe(&mut self, observation: &Observation) {
        let key = match observation {
            Observation::Listed(objects, _) => {
                self.hashes = objects.iter().map(hashed).collect();
                return;
            }
            Observation::Written(object) => {
                self.hashes.extend([hashed(object)]);
                &object.key
            }
            Observation::Deleted(object) => {
                self.hashes.remove(&object.key);
                &object.key
            }
            _ => return,
        };
        if let Some(changed) = &mut self.changed {
            changed.insert(key.clone());
        }
    }

    /// Begins to note which objects change.
    pub(crate) fn begin_check(&mut self) {
        self.changed = Some(BTreeSet::new());
    }

    pub(crate) fn end_check(&mut self) {
        self.changed = None;
    }

    pub(crate) fn has_changed(&self, key: &Key) -> bool {
        self.changed.as_ref().is_some_and(|changed| changed.contains(key))
    }

    /// Returns the keys that only one side has, or whose objects differ.
    pub(crate) fn differences(&self, listed: &BTreeMap<Key, blake3::Hash>) -> Vec<Key> {
        let keys = self.hashes.keys().chain(listed.keys());
        keys.filter(|key| self.hashes.get(*key) != listed.get(*key)).cloned().collect()
    }
}

/// A version does not identify an object, because a restored source gives out its versions again.
pub(crate) fn hashed(object: &SourceObject) -> (Key, blake3::Hash) {
    let mut hasher = blake3::Hasher::new();
    if let Some(body) = &object.body {
        hasher.update(&body.text);
        if let Some(identity) = body.identity {
            hasher.update(identity.uid.to_string().as_bytes());
        }
    }
    (object.key.clone(), hasher.finalize())
}
