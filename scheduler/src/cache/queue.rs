//! The pending pods, ordered by priority, creation time and key (upstream: `PrioritySort`).
//!
//! Equal pods with the same condition form a lane. If a decision has nothing to write for a pod, it
//! skips the rest of the lane, so many equal unschedulable pods cost as much as one.
use crate::cluster::edit_entry;
use crate::id::Id;
use crate::pod::PodInfo;
use model::object::key::Key;
use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BTreeSet, btree_set};
use std::sync::Arc;

/// A pod that compares by its position in the queue.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Queued(Arc<PodInfo>);

impl Ord for Queued {
    fn cmp(&self, other: &Self) -> Ordering {
        let [own, other] = [&self.0, &other.0].map(|pod| {
            (
                Reverse(pod.priority()),
                pod.object.created,
                &pod.object.key.namespace,
                &pod.object.key.name,
            )
        });
        own.cmp(&other)
    }
}

impl PartialOrd for Queued {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Queue {
    lanes: BTreeMap<Id, BTreeSet<Queued>>,
    /// The first pod of each lane, by scheduler name.
    heads: BTreeMap<Arc<str>, BTreeSet<Queued>>,
    /// The pending pods of each PodGroup.
    groups: BTreeMap<Key, BTreeSet<Queued>>,
    pub(crate) pod_count: u64,
}

impl Queue {
    /// Adds a pod if `sign` is 1, and removes it if `sign` is -1.
    pub(crate) fn change(&mut self, pod: &Arc<PodInfo>, sign: i64) {
        let queued = Queued(pod.clone());
        let edit = |pods: &mut BTreeSet<Queued>| {
            if sign > 0 { pods.insert(queued.clone()) } else { pods.remove(&queued) }
        };
        let (old_head, changed, new_head) = edit_entry(&mut self.lanes, pod.pending.lane, |lane| {
            (lane.first().cloned(), edit(lane), lane.first().cloned())
        });
        assert!(changed, "the scheduler queued or dequeued {} twice", pod.object.key);
        if old_head != new_head {
            edit_entry(&mut self.heads, pod.template.scheduler_name.clone(), |heads| {
                if let Some(old_head) = old_head {
                    heads.remove(&old_head);
                }
                heads.extend(new_head);
            });
        }
        if let Some(group) = &pod.group {
            edit_entry(&mut self.groups, group.clone(), edit);
        }
        self.pod_count =
            self.pod_count.checked_add_signed(sign).expect("a dequeued pod was counted");
    }

    pub(crate) fn members(&self, group: &Key) -> impl Iterator<Item = &Arc<PodInfo>> + use<'_> {
        self.groups.get(group).into_iter().flatten().map(|queued| &queued.0)
    }

    /// Starts a pass over the pods of these schedulers.
    pub(crate) fn cursor<'a>(
        &'a self,
        scheduler_names: impl Iterator<Item = &'a Arc<str>>,
    ) -> Cursor<'a> {
        let mut cursor =
            Cursor { queue: self, heads: BTreeMap::new(), started: BTreeMap::new(), current: None };
        for heads in scheduler_names.filter_map(|name| self.heads.get(name)) {
            push(&mut cursor.heads, heads.iter());
        }
        cursor
    }
}

/// Sorted sequences of pods, each stored under its next pod.
type Merge<'a> = BTreeMap<&'a Queued, btree_set::Iter<'a, Queued>>;

fn push<'a>(merge: &mut Merge<'a>, mut pods: btree_set::Iter<'a, Queued>) {
    if let Some(next) = pods.next() {
        merge.insert(next, pods);
    }
}

/// Merges the lanes in the order of the queue.
pub(crate) struct Cursor<'a> {
    queue: &'a Queue,
    /// The first pods of the lanes that the pass has not begun.
    heads: Merge<'a>,
    /// The remaining pods of the lanes that it has begun.
    started: Merge<'a>,
    /// The pods behind the pod that was returned last.
    current: Option<btree_set::Iter<'a, Queued>>,
}

impl Cursor<'_> {
    /// Skips the rest of the last pod's lane.
    pub(crate) fn skip_lane(&mut self) {
        self.current = None;
    }

    /// Skips all lanes from which no pod was returned yet.
    pub(crate) fn skip_new_lanes(&mut self) {
        self.heads.clear();
    }
}

impl<'a> Iterator for Cursor<'a> {
    type Item = &'a Arc<PodInfo>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(rest) = self.current.take() {
            push(&mut self.started, rest);
        }
        // A lane is begun only when its first pod is the next in the queue.
        if let Some(head) = self.heads.first_entry()
            && self.started.keys().next().is_none_or(|next| head.key() < next)
        {
            let (head, other_heads) = head.remove_entry();
            push(&mut self.heads, other_heads);
            push(&mut self.started, self.queue.lanes[&head.0.pending.lane].iter());
        }
        let (pod, rest) = self.started.pop_first()?;
        self.current = Some(rest);
        Some(&pod.0)
    }
}
