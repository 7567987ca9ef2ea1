//! The fast way to select a node: counters and class indexes that are kept between pods and between
//! decisions.
//!
//! Each of them catches up with the cluster's journal when it is used. Keeping or dropping one
//! changes only the cost of a decision.
//!
//! The first pod of a class costs O(nodes), and each further pod O(groups + log nodes). These cases
//! cost more:
//!
//! - A pod with PersistentVolumeClaims looks at every node, unless none fitted before and its
//!   claims and volumes are unchanged. Each decision reads its claims.
//! - A class that spreading or pod affinity keeps pending needs its index. If it has claims, or the
//!   indexes exceed `INDEX_BYTES_MAX`, it looks at every node in each decision.
//! - Each distinct affinity term of other pods that matches a class needs a counter. Their total
//!   number is not limited.
//! - A search for victims looks at up to all nodes. It is repeated in each decision while spreading
//!   or anti-affinity keeps a pod off nodes that run pods of lower priority.
//! - `ScheduleAnyway` needs a group for each domain, unless its key is `kubernetes.io/hostname`.
//! - Each decision tries the first pod of every lane, and every gang that does not fit. The pending
//!   pods of a DaemonSet each have their own lane.
//! - A new leader reads all nodes and pods before its first decision, which looks at every node
//!   twice for each unschedulable class.
//!
//! Property tests check that this way and `schedule_one.rs` give the same decisions byte for byte,
//! that the cache equals its rebuild, and that decisions stop writing when nothing else changes.
//! `make test` runs 256 random cases, and `make scheduler-equality` runs 100,000.
mod index;
mod refusals;

use crate::class::Class;
use crate::cluster::Cluster;
use crate::cluster::node::NodeRef;
use crate::id::Id;
use crate::limits::{COUNTERS_MAX, INDEX_BYTES_MAX, SINGLE_CLASSES_MAX};
use crate::plugins::cycle::Cycle;
use crate::schedule_one::{self, Diagnosis};
use crate::topology::{Counter, Query};
use index::ClassIndex;
use refusals::RefusalRecords;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// All that the fast search reuses from one pod to the next.
#[derive(Clone, Debug, Default)]
pub(crate) struct Batch {
    pub(crate) counters: Counters,
    pub(crate) indexes: Indexes,
}

/// The counters of pods, by the id of their query.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counters(BTreeMap<Id, KeptCounter>);

#[derive(Clone, Debug)]
struct KeptCounter {
    query: Arc<Query>,
    counter: Counter,
    /// The position in the cluster's journal up to which the counter is current.
    position: usize,
}

/// What earlier searches have learned about the nodes, for each class of pods.
#[derive(Clone, Debug, Default)]
pub(crate) struct Indexes {
    by_class: BTreeMap<Id, (Arc<Class>, ClassIndex)>,
    /// The classes that have had one pod. An index pays only for those with more.
    seen_once: BTreeSet<Id>,
    refusals: RefusalRecords,
    /// How often the search for a feasible node has looked at a node.
    pub(crate) visits: usize,
}

impl Counters {
    /// Returns the current counter for each query of the class.
    pub(crate) fn of(&mut self, class: &Class, cluster: &Cluster) -> Vec<&Counter> {
        for (_, query) in &class.queries {
            let position = cluster.position();
            if let Some(kept) = self.0.get_mut(&query.id)
                && let Some(changes) = cluster.changes_since(kept.position)
            {
                for change in changes {
                    kept.counter.apply(query, change, &cluster.summary.namespaces);
                }
                kept.position = position;
            } else {
                self.0.insert(
                    query.id,
                    KeptCounter {
                        query: query.clone(),
                        counter: Counter::count(query, cluster),
                        position,
                    },
                );
            }
        }
        class.queries.iter().map(|(_, query)| &self.0[&query.id].counter).collect()
    }
}

impl Indexes {
    /// Selects the same node as `schedule_one::select`, or gives the same diagnosis, with less
    /// work.
    pub(crate) fn select<'a>(
        &mut self,
        class: &Arc<Class>,
        cycle: Cycle<'a>,
        seed: Id,
    ) -> Result<NodeRef<'a>, Diagnosis> {
        if let Some(diagnosis) = self.refusals.diagnose(cycle, &mut self.visits) {
            return Err(diagnosis);
        }
        self.search(class, cycle, seed).inspect_err(|diagnosis| {
            // A record covers all nodes, and only the filters that use no counters.
            if class.named_nodes.is_none() && !diagnosis.refusals.any_by_topology() {
                self.refusals.add(cycle, &mut self.visits);
            }
        })
    }

    /// Selects a node in the cheapest way that is right for the class.
    fn search<'a>(
        &mut self,
        class: &Arc<Class>,
        cycle: Cycle<'a>,
        seed: Id,
    ) -> Result<NodeRef<'a>, Diagnosis> {
        // Claims are not part of a class, so its index cannot judge them. And a pod that names its
        // nodes needs to look only at those.
        if cycle.volumes.is_some() || class.named_nodes.is_some() {
            self.visits += class.node_count(cycle.cluster);
            return schedule_one::select(cycle, seed);
        }
        if !self.by_class.contains_key(&class.id) {
            if self.seen_once.len() >= SINGLE_CLASSES_MAX {
                self.seen_once.clear();
            }
            if class.queries.is_empty() && self.seen_once.insert(class.id) {
                let index = ClassIndex::for_one_pod(cycle, seed, &mut self.visits);
                return index.select(cycle, seed, &mut self.visits);
            }
            self.shrink();
        }
        let visits = &mut self.visits;
        let (_, index) = self
            .by_class
            .entry(class.id)
            .or_insert_with(|| (class.clone(), ClassIndex::build(cycle, visits)));
        index.update(cycle, visits);
        index.select(cycle, seed, visits)
    }

    /// Drops the least recently used indexes until the rest fit `INDEX_BYTES_MAX`.
    fn shrink(&mut self) {
        let mut bytes: usize =
            self.by_class.values().map(|(_, index)| index.estimated_bytes()).sum();
        while bytes > INDEX_BYTES_MAX
            && let Some((&id, (_, oldest))) =
                self.by_class.iter().min_by_key(|(_, (_, index))| index.position)
        {
            bytes -= oldest.estimated_bytes();
            self.by_class.remove(&id);
        }
    }
}

impl Batch {
    /// Drops the counters and indexes that the journal can no longer bring up to date.
    pub(crate) fn drop_outdated(&mut self, cluster: &Cluster) {
        let few = self.counters.0.len() <= COUNTERS_MAX;
        self.counters.0.retain(|_, kept| few && cluster.changes_since(kept.position).is_some());
        self.indexes
            .by_class
            .retain(|_, (_, index)| cluster.changes_since(index.position).is_some());
        self.indexes.refusals.drop_outdated(cluster);
    }

    /// Drops all that depends on the labels of namespaces, whose changes are not in the journal.
    pub(crate) fn namespaces_changed(&mut self) {
        self.counters.0.retain(|_, kept| !kept.query.reads_namespace_labels());
        self.indexes.by_class.retain(|_, (class, _)| {
            !class.queries.iter().any(|(_, query)| query.reads_namespace_labels())
        });
    }

    /// Drops all that depends on the profiles. A class has the same id under a new configuration.
    pub(crate) fn profiles_changed(&mut self) {
        self.indexes.by_class.clear();
        self.indexes.refusals = RefusalRecords::default();
    }

    /// Whether each index and its counters equal their rebuild after they have caught up.
    pub(crate) fn equals_rebuild(&self, cluster: &Cluster) -> bool {
        let Self { mut counters, indexes } = self.clone();
        indexes.by_class.into_values().all(|(class, mut index)| {
            let cycle = Cycle {
                cluster,
                class: &class,
                counters: &counters.of(&class, cluster),
                volumes: None,
            };
            index.update(cycle, &mut 0);
            cycle
                .counts()
                .all(|count| *count.counter == Counter::count_plainly(count.query, cluster))
                && index == ClassIndex::build(cycle, &mut 0)
        })
    }
}
