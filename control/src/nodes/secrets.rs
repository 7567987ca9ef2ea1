//! Opens the Secrets that a node receives. A Secret whose key is missing is left out, so that it
//! does not hold up the node's other objects.
use crate::limits::REQUEST_TIMEOUT;
use apiserver::encryption::{Keys, MissingKey};
use feed::updates::NodeUpdate;
use model::revision::Revision;
use std::collections::BTreeSet;

/// The state of one feed.
pub(super) struct SecretFeed<'a> {
    keys: &'a Keys,
    /// The ids of the keys for whose lack a Secret was left out.
    missing: BTreeSet<String>,
}

impl<'a> SecretFeed<'a> {
    pub(super) fn new(keys: &'a Keys) -> Self {
        Self { keys, missing: BTreeSet::new() }
    }

    /// Decrypts the Secrets among `updates`, and removes those whose key does not arrive.
    pub(super) async fn open(&mut self, updates: &mut Vec<NodeUpdate>) {
        let mut index = 0;
        while let Some(update) = updates.get_mut(index) {
            if let NodeUpdate::Set(object) = update {
                match self.keys.open(object) {
                    Ok(opened) => *object = opened,
                    Err(error) => {
                        if !self.wait_for(error).await {
                            updates.remove(index);
                        }
                        continue;
                    }
                }
            }
            index += 1;
        }
    }

    /// Returns whether the key has arrived. A new leader may still be fetching it.
    async fn wait_for(&mut self, error: MissingKey) -> bool {
        if self.missing.contains(&error.id) {
            return false;
        }
        if rt::timeout(REQUEST_TIMEOUT, self.keys.wait_for(&error.id)).await.is_some() {
            return true;
        }
        tracing::error!(%error, "a node does not get a Secret until its key is back");
        self.missing.insert(error.id);
        false
    }

    /// Whether a full resync would now bring a Secret that was left out.
    pub(super) fn has_new_key(&self) -> bool {
        self.missing.iter().any(|id| self.keys.get(id).is_some())
    }

    /// Returns the revision that the node is told. A node that lacks a Secret must not resume at
    /// `through`: revision 0 makes its next session begin with all objects.
    pub(super) fn resumable(&self, through: Revision) -> u64 {
        if self.missing.is_empty() { through.0 } else { 0 }
    }
}
