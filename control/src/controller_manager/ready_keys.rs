//! Orders the keys that wait for a decision, so that a burst of work in some namespaces does not
//! delay the others (as FQ-CoDel serves sparse flows first, RFC 8290).
//!
//! Busy namespaces share one queue in order of arrival. Taking turns among them would decide their
//! keys earlier and more often, before the rest of the burst has arrived.
//!
//! The keys of namespaces with few waiting keys get every second decision.
use crate::limits::QUIET_KEYS_MAX;
use model::object::key::Key;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The index of a controller in the list, and one of its keys.
pub(crate) type ControllerKey = (usize, Key);

#[derive(Debug, Default)]
pub(super) struct ReadyKeys {
    /// The keys whose namespace had few others waiting when they arrived, and the rest.
    quiet: VecDeque<ControllerKey>,
    busy: VecDeque<ControllerKey>,
    is_busy_next: bool,
    /// The number of waiting keys of each namespace. None is zero.
    counts: BTreeMap<Arc<str>, usize>,
}

impl ReadyKeys {
    pub(super) fn push(&mut self, item: ControllerKey) {
        let is_quiet = self.count(&item) <= QUIET_KEYS_MAX;
        if is_quiet { &mut self.quiet } else { &mut self.busy }.push_back(item);
    }

    /// Makes `item` the next key.
    pub(super) fn push_first(&mut self, item: ControllerKey) {
        self.count(&item);
        self.quiet.push_front(item);
        self.is_busy_next = false;
    }

    /// Counts one more waiting key of the namespace, and returns their number.
    fn count(&mut self, (_, key): &ControllerKey) -> usize {
        let count = self.counts.entry(key.namespace.clone()).or_default();
        *count += 1;
        *count
    }

    /// Takes the next key. The two queues alternate.
    pub(super) fn pop(&mut self) -> Option<ControllerKey> {
        let is_busy = self.quiet.is_empty() || (self.is_busy_next && !self.busy.is_empty());
        self.is_busy_next = !is_busy;
        let item = if is_busy { &mut self.busy } else { &mut self.quiet }.pop_front()?;

        let count = self.counts.get_mut(&item.1.namespace).expect("a waiting key is counted");
        *count -= 1;
        if *count == 0 {
            self.counts.remove(&item.1.namespace);
        }
        Some(item)
    }

    pub(super) fn len(&self) -> usize {
        self.quiet.len() + self.busy.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn item(namespace: &str, number: usize) -> ControllerKey {
        (number, Key::new("services", namespace, "web"))
    }

    fn after_a_burst() -> ReadyKeys {
        let mut keys = ReadyKeys::default();
        (0..1_000).for_each(|number| keys.push(item("busy", number)));
        (0..2 * QUIET_KEYS_MAX).for_each(|_| drop(keys.pop()));
        keys
    }

    #[test]
    fn a_quiet_namespace_does_not_wait_for_a_burst() {
        let mut keys = after_a_burst();
        keys.push(item("busy", 1_000));
        keys.push(item("quiet", 0));
        assert_eq!(keys.pop(), Some(item("quiet", 0)));

        let rest = std::iter::from_fn(|| keys.pop()).map(|(number, _)| number);
        assert!(rest.eq(2 * QUIET_KEYS_MAX..=1_000) && keys.is_empty());
    }

    #[test]
    fn quiet_namespaces_get_at_most_half_of_the_decisions() {
        let mut keys = after_a_burst();
        (0..100).for_each(|number| keys.push(item(&format!("quiet-{number}"), 0)));
        let taken = std::iter::from_fn(|| keys.pop()).take(100);
        assert_eq!(taken.filter(|(_, key)| &*key.namespace == "busy").count(), 50);
    }
}
