//! Puts the changes of all watches into one order. Each resource keeps its own. Between resources
//! the source's versions decide, which are comparable if it has one etcd.
use crate::limits::HOLD;
use crate::objects::SourceObject;
use model::recording::Interruption;
use model::revision::Millis;
use std::collections::{BTreeMap, VecDeque};

/// What the recorder has learned about one resource.
pub(crate) enum Observation {
    /// All objects, and when the source was last heard before, if a watch could not resume.
    Listed(Vec<SourceObject>, Option<Millis>),
    Written(SourceObject),
    Deleted(SourceObject),
    /// An object that the recorder has made or fetched, without a watch.
    Added(SourceObject),
    Interrupted(Interruption),
    Resumed,
    /// The source no longer has the resource.
    Removed,
}

#[derive(Default)]
pub(crate) struct Backlog {
    /// With the times of arrival. No queue is empty.
    queues: BTreeMap<String, VecDeque<(rt::Instant, Observation)>>,
}

impl Backlog {
    pub(crate) fn push(&mut self, resource: &str, observation: Observation, now: rt::Instant) {
        self.queues.entry(resource.into()).or_default().push_back((now, observation));
    }

    pub(crate) fn len(&self) -> usize {
        self.queues.values().map(VecDeque::len).sum()
    }

    /// Returns the observation with the lowest version, if any has waited long enough.
    pub(crate) fn pop(&mut self, now: rt::Instant) -> Option<(String, Observation)> {
        if self.queues.values().all(|queue| now.since(queue[0].0) < HOLD) {
            return None;
        }
        let (resource, queue) =
            self.queues.iter_mut().min_by_key(|(_, queue)| match &queue[0] {
                (at, Observation::Written(object) | Observation::Deleted(object)) => {
                    (object.version, *at)
                }
                (at, _) => (0, *at),
            })?;
        let resource = resource.clone();
        let (_, observation) = queue.pop_front()?;
        if queue.is_empty() {
            self.queues.remove(&resource);
        }
        Some((resource, observation))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn late_changes_are_sorted_in_and_each_resource_keeps_its_order() {
        let mut backlog = Backlog::default();
        let first = rt::Instant(0);
        let later = first.after(HOLD / 2);
        for (resource, version, at) in
            [("a", 5, first), ("a", 2, first), ("b", 3, later), ("b", 9, later)]
        {
            let object = SourceObject { version, ..SourceObject::new(resource, &json!({})) };
            backlog.push(resource, Observation::Written(object), at);
        }
        let mut due = |now| {
            Vec::from_iter(std::iter::from_fn(|| match backlog.pop(now)?.1 {
                Observation::Written(object) => Some(object.version),
                _ => None,
            }))
        };
        assert!(due(later).is_empty());
        assert_eq!(due(first.after(HOLD)), [3, 5, 2]);
        assert_eq!(due(later.after(HOLD)), [9]);
    }
}
