//! The inputs of the plug-ins for one pod (upstream: `CycleState`).
use super::volume_binding::Volumes;
use crate::class::{Class, Purpose};
use crate::cluster::node::{NodeInfo, NodeRef, Presence};
use crate::cluster::{Cluster, add_count};
use crate::id::Id;
use crate::pod::PodInfo;
use crate::pod::resources::Resources;
use crate::topology::{Counter, Query};
use model::object::key::Key;
use std::collections::BTreeMap;

/// All that the plug-ins may read while they judge the nodes for one pod.
#[derive(Clone, Copy)]
pub(crate) struct Cycle<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) class: &'a Class,
    /// The counter for each query of the class, in the same order.
    pub(crate) counters: &'a [&'a Counter],
    /// The pod's claims, or `None` if it has none.
    pub(crate) volumes: Option<&'a Volumes<'a>>,
}

/// One query of a class with its result.
#[derive(Clone, Copy)]
pub(crate) struct Count<'a> {
    pub(crate) position: usize,
    pub(crate) purpose: Purpose,
    pub(crate) query: &'a Query,
    pub(crate) counter: &'a Counter,
}

impl Count<'_> {
    /// Returns the pods in the node's domain, or `None` if the node lacks the topology key.
    pub(crate) fn at(&self, node: &NodeInfo) -> Option<i64> {
        self.query.domain(node).map(|domain| self.counter.pods_in(domain))
    }
}

impl<'a> Cycle<'a> {
    pub(crate) fn counts(self) -> impl Iterator<Item = Count<'a>> {
        let pairs = self.class.queries.iter().zip(self.counters).enumerate();
        pairs.map(|(position, ((purpose, query), counter))| Count {
            position,
            purpose: *purpose,
            query,
            counter,
        })
    }

    /// Returns the nodes that the class names, or else all nodes, starting at `seed`.
    pub(crate) fn nodes(self, seed: Id) -> Box<dyn Iterator<Item = NodeRef<'a>> + 'a> {
        let Some(named) = &self.class.named_nodes else {
            return Box::new(self.cluster.nodes_from(seed));
        };
        let (before, after) = named.split_at(named.partition_point(|id| *id < seed));
        Box::new(after.iter().chain(before).filter_map(move |id| self.cluster.node(*id)))
    }
}

/// The effect of supposing that one node has more or fewer pods: nominated pods are added, and
/// victims are removed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Overlay {
    pub(crate) requested: Resources,
    pub(crate) port_conflicts: i64,
    pub(crate) disk_conflicts: i64,
    pub(crate) claim_users: BTreeMap<Key, i64>,
    /// The required anti-affinity of an added pod of higher priority matches the class.
    pub(crate) repelled_by_higher: bool,
    counts: Vec<i64>,
}

impl Overlay {
    /// Adds a pod if `sign` is 1, and removes it if `sign` is -1.
    pub(crate) fn change(&mut self, cycle: Cycle<'_>, node: &NodeInfo, pod: &PodInfo, sign: i64) {
        self.requested.add(&pod.template.requests, sign);
        self.port_conflicts += sign * i64::from(cycle.class.template.shares_port(&pod.template));
        self.disk_conflicts += sign * i64::from(cycle.class.template.shares_disk(&pod.template));
        if cycle.volumes.is_some() {
            for claim in &pod.claims {
                add_count(&mut self.claim_users, claim.clone(), sign);
            }
        }
        for count in cycle.counts().filter(|count| count.purpose.is_filter()) {
            let weight =
                count.query.weight(pod, Presence::Bound, &cycle.cluster.summary.namespaces);
            if weight != 0 && count.query.counted_domain(node).is_some() {
                self.counts.resize(cycle.counters.len(), 0);
                self.counts[count.position] += sign * weight;
                self.repelled_by_higher |= count.purpose == Purpose::ExistingAntiAffinity
                    && pod.priority() > cycle.class.template.priority;
            }
        }
    }

    /// Returns the change of a count in the node's domain.
    pub(crate) fn of(&self, count: Count<'_>) -> i64 {
        self.counts.get(count.position).copied().unwrap_or(0)
    }
}

/// The raw scores that depend only on the Node object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NodeScores {
    pub(crate) soft_taints: i64,
    pub(crate) preference: i64,
}

/// A feasible node. It may represent several nodes that differ only in their resource scores.
#[derive(Clone, Copy)]
pub(crate) struct Candidate<'a> {
    pub(crate) node: NodeRef<'a>,
    pub(crate) represents: usize,
    pub(crate) raw: NodeScores,
}
