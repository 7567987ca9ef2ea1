//! Holds the keys that the loss of nodes has affected. A lost zone changes thousands of pods and
//! Services at once, and other changes must not wait behind them, here or in the log.
//!
//! These keys come before a new leader's first pass over all objects. A Service leaves this queue
//! as soon as another of its pods changes.
use super::ready_keys::ControllerKey;
use crate::limits::LOST_NODE_WRITES_MAX;
use model::revision::Revision;
use std::collections::{BTreeMap, VecDeque};

#[derive(Debug, Default)]
pub(super) struct LostNodeKeys {
    /// The waiting keys, oldest first. It may also have keys that were taken out of `causes`.
    order: VecDeque<ControllerKey>,
    /// The newest revision that has affected each waiting key.
    causes: BTreeMap<ControllerKey, Revision>,
    /// The writes of each decision in flight.
    writes: BTreeMap<ControllerKey, usize>,
}

impl LostNodeKeys {
    pub(super) fn push(&mut self, item: ControllerKey, cause: Revision) {
        let newest = self.causes.entry(item).or_insert_with_key(|item| {
            self.order.push_back(item.clone());
            cause
        });
        *newest = cause.max(*newest);
    }

    pub(super) fn len(&self) -> usize {
        self.causes.len()
    }

    pub(super) fn has_ready(&self) -> bool {
        !self.order.is_empty() && self.writes.values().sum::<usize>() < LOST_NODE_WRITES_MAX
    }

    /// Returns the oldest key, unless too many writes are in flight.
    pub(super) fn pop(&mut self) -> Option<(ControllerKey, Revision)> {
        if !self.has_ready() {
            return None;
        }
        std::iter::from_fn(|| self.order.pop_front())
            .find_map(|item| self.causes.remove_entry(&item))
    }

    /// Removes a key that is decided for another reason, and returns its cause.
    pub(super) fn take(&mut self, item: &ControllerKey) -> Option<Revision> {
        self.causes.remove(item)
    }

    pub(super) fn started(&mut self, item: ControllerKey) {
        self.writes.insert(item, 0);
    }

    /// Records how many writes a decision has in flight. Does nothing for a decision that did not
    /// start from here.
    pub(super) fn count_writes(&mut self, item: &ControllerKey, writes: usize) {
        if let Some(counted) = self.writes.get_mut(item) {
            *counted = writes;
        }
    }

    pub(super) fn finished(&mut self, item: &ControllerKey) {
        self.writes.remove(item);
    }
}
