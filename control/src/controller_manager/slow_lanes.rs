//! Keeps the work of expensive namespaces out of the loop that all controllers share.
//!
//! A namespace whose decisions and events took long is slow for a while. Its work then waits in its
//! own lane and runs on another thread. The lanes take turns. Simulated time stands still during a
//! decision, so a simulation has no slow namespaces.
//!
//! Other namespaces wait only for the work that has shown the cost. The measured time chooses the
//! thread of a decision, and never its result.
use crate::limits::{
    COUNTED_WORK_MIN, DECISIONS_BURST, SLOW_BACKLOG_MAX, SLOW_FOR, SLOW_THREADS_MAX, SLOW_WINDOW,
    SLOW_WORK,
};
use model::object::key::Key;
use model::revision::Millis;
use model::watch_event::WatchEvent;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

#[derive(Debug)]
pub(super) enum Work {
    /// Decide the key of the controller with this index.
    Decide((usize, Key)),
    /// Find the keys that the event affects.
    FindKeys(Arc<WatchEvent>),
}

#[derive(Debug, Default)]
pub(super) struct SlowLanes {
    /// When each slow namespace returns to the shared loop.
    slow_until: BTreeMap<Arc<str>, Millis>,
    /// The work of each namespace in the window that began at `counting_since`.
    counted: BTreeMap<Arc<str>, Duration>,
    counting_since: Millis,
    /// The waiting work of each lane. No lane is empty.
    waiting: BTreeMap<Arc<str>, VecDeque<Work>>,
    running: BTreeSet<Arc<str>>,
    /// The lane that had the last turn.
    last: Option<Arc<str>>,
}

/// Returns the key's namespace. A cluster-scoped object has a lane of its own name, so a Namespace
/// shares the lane of its content.
fn lane(key: &Key) -> &Arc<str> {
    if key.namespace.is_empty() { &key.name } else { &key.namespace }
}

impl SlowLanes {
    /// Records how long some work for `key` took.
    pub(super) fn record(&mut self, key: &Key, took: Duration, now: Millis) {
        if took < COUNTED_WORK_MIN {
            return;
        }
        if now.0.abs_diff(self.counting_since.0) >= SLOW_WINDOW.as_millis() as u64 {
            self.counting_since = now;
            self.counted.clear();
        }
        let total = self.counted.entry(lane(key).clone()).or_default();
        *total += took;
        if *total < SLOW_WORK {
            return;
        }

        self.slow_until.retain(|_, until| *until > now);
        let until = Millis(now.0.saturating_add(SLOW_FOR.as_millis() as u64));
        if self.slow_until.insert(lane(key).clone(), until).is_none() {
            tracing::info!(
                %key, ?took,
                "the controllers needed long for an object; its namespace continues on another \
                 thread"
            );
        }
    }

    pub(super) fn is_slow(&self, key: &Key, now: Millis) -> bool {
        self.slow_until.get(lane(key)).is_some_and(|until| *until > now)
    }

    /// Whether an event about `key` goes to its lane. If the lane is full, the shared loop must
    /// take the event, because waiting events keep old objects in memory.
    pub(super) fn takes_event(&self, key: &Key, now: Millis) -> bool {
        self.is_slow(key, now)
            && self.waiting.get(lane(key)).map_or(0, VecDeque::len) < SLOW_BACKLOG_MAX
    }

    pub(super) fn push(&mut self, work: Work) {
        self.waiting.entry(lane(work.key()).clone()).or_default().push_back(work);
    }

    /// Returns the work for the next turn of a lane. The lane is busy until `finished`.
    pub(super) fn next(&mut self) -> Option<Vec<Work>> {
        if self.running.len() >= SLOW_THREADS_MAX {
            return None;
        }

        // The turn goes to the next name after `last`, or else to the first name.
        let idle = self.waiting.keys().filter(|name| !self.running.contains(*name));
        let name = idle.min_by_key(|name| Some(*name) <= self.last.as_ref())?.clone();
        let lane = self.waiting.get_mut(&name)?;
        let work = lane.drain(..lane.len().min(DECISIONS_BURST)).collect();
        if lane.is_empty() {
            self.waiting.remove(&name);
        }
        self.running.insert(name.clone());
        self.last = Some(name);
        Some(work)
    }

    /// Frees the lane of work that `next` returned.
    pub(super) fn finished(&mut self, key: &Key, took: Duration, now: Millis) {
        self.running.remove(lane(key));
        self.record(key, took, now);
    }
}

impl Work {
    pub(super) fn key(&self) -> &Key {
        match self {
            Self::Decide((_, key)) => key,
            Self::FindKeys(event) => &event.object.key,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(namespace: &str) -> Key {
        Key::new("services", namespace, "web")
    }

    #[test]
    fn a_namespace_is_slow_for_a_while_after_long_work() {
        let mut lanes = SlowLanes::default();
        lanes.record(&key("a"), SLOW_WORK, Millis(0));
        lanes.record(&key("b"), SLOW_WORK / 2, Millis(0));
        assert!(lanes.is_slow(&key("a"), Millis(1)) && !lanes.is_slow(&key("b"), Millis(1)));
        assert!(lanes.is_slow(&Key::new("namespaces", "", "a"), Millis(1)));
        assert!(!lanes.is_slow(&key("a"), Millis(SLOW_FOR.as_millis() as u64)));
    }

    #[test]
    fn shorter_work_adds_up_within_a_window() {
        let mut lanes = SlowLanes::default();
        let next_window = Millis(SLOW_WINDOW.as_millis() as u64);
        lanes.record(&key("b"), SLOW_WORK / 2, Millis(0));
        for namespace in ["a", "b", "a"] {
            lanes.record(&key(namespace), SLOW_WORK / 2, next_window);
        }
        assert!(lanes.is_slow(&key("a"), next_window) && !lanes.is_slow(&key("b"), next_window));
    }

    #[test]
    fn lanes_take_turns_and_each_has_one_thread() {
        let mut lanes = SlowLanes::default();
        for namespace in ["a", "a", "a", "b", "b", "c"].repeat(DECISIONS_BURST) {
            lanes.push(Work::Decide((0, key(namespace))));
        }
        let mut order = Vec::new();
        let mut running: VecDeque<Vec<Work>> = std::iter::from_fn(|| lanes.next()).collect();
        assert_eq!(running.len(), SLOW_THREADS_MAX);
        while let Some(work) = running.pop_front() {
            order.push(work[0].key().namespace.to_string());
            lanes.finished(work[0].key(), Duration::ZERO, Millis(0));
            running.extend(std::iter::from_fn(|| lanes.next()));
        }
        assert_eq!(order, ["a", "b", "c", "a", "b", "a"]);
    }
}
