//! Counts pods by topology domain, for affinity, anti-affinity and spreading.
//!
//! A *domain* is the set of nodes with one value of a label, such as all nodes of one zone. A
//! `Query` says which pods count, and by which label. Its `Counter` has the result, such as "3 pods
//! of `app=web` in zone a, and 1 in zone b".
//!
//! A counter that follows the cluster's journal through `apply` must equal one that `count_plainly`
//! builds from all pods.
use crate::cluster::node::{NodeInfo, Presence};
use crate::cluster::{Cluster, JournalEntry, add_population};
use crate::id::Id;
use crate::pod::PodInfo;
use crate::pod::template::Template;
use crate::pod::terms::{Namespaces, NodeAffinity, PodSelector, SpreadConstraint, TopologyKey};
use api::scheduling::{Taint, UNSCHEDULABLE, tolerated};
use model::injected_bugs::{Bug, injected};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A pod's node selector, node affinity and tolerations.
#[derive(Debug)]
pub(crate) struct NodeRules {
    pub(crate) id: Id,
    pub(crate) template: Arc<Template>,
    pub(crate) affinity: NodeAffinity,
}

impl NodeRules {
    pub(crate) fn of(pod: &PodInfo) -> Self {
        let json = &*pod.pending.node_affinity;
        let affinity =
            (!json.is_empty()).then(|| model::json::value(json)).flatten().map(NodeAffinity::read);
        Self {
            id: Id::of([&pod.template.id.bytes(), json]),
            template: pod.template.clone(),
            affinity: affinity.unwrap_or_default(),
        }
    }

    /// Whether the node matches the pod's node selector and its required node affinity.
    pub(crate) fn selects(&self, node: &NodeInfo) -> bool {
        self.template
            .node_selector
            .as_ref()
            .is_none_or(|selector| selector.matches(&node.object.facet))
            && self.affinity.allows(&node.object)
    }

    /// Returns the first taint that keeps the pod off the node.
    pub(crate) fn blocking_taint<'a>(&self, node: &'a NodeInfo) -> Option<&'a Taint> {
        node.taints.iter().find(|taint| {
            matches!(&*taint.effect, "NoSchedule" | "NoExecute")
                && !(injected(Bug::CordonIgnored) && taint.key == UNSCHEDULABLE)
                && !tolerated(&self.template.tolerations, taint)
        })
    }
}

/// The pods that a counter counts.
#[derive(Debug)]
pub(crate) enum Counted {
    /// Pods that match all selectors, and have this presence if one is given.
    Matching(Vec<Arc<PodSelector>>, Option<Presence>),
    /// Pods that have this affinity term.
    Holding(Id),
    /// Matching pods that are not terminating, on nodes that have all `keys` and pass the
    /// constraint's policies.
    Spread {
        selector: Arc<PodSelector>,
        constraint: SpreadConstraint,
        keys: Vec<Id>,
        rules: Arc<NodeRules>,
    },
}

/// The definition of a counter. Classes with equal queries share the counter.
#[derive(Debug)]
pub(crate) struct Query {
    pub(crate) id: Id,
    pub(crate) key: TopologyKey,
    counted: Counted,
}

impl Query {
    /// Creates a query whose id covers all that decides which pods count.
    pub(crate) fn new(key: TopologyKey, counted: Counted) -> Self {
        let (variant, ids): (Vec<u8>, Vec<Id>) = match &counted {
            Counted::Matching(selectors, presence) => (
                vec![0, presence.map_or(u8::MAX, |presence| presence as u8)],
                selectors.iter().map(|selector| selector.id).collect(),
            ),
            Counted::Holding(term) => (vec![1], vec![*term]),
            Counted::Spread { selector, constraint, keys, rules } => (
                vec![
                    2,
                    constraint.required.into(),
                    constraint.honors_affinity.into(),
                    constraint.honors_taints.into(),
                ],
                [selector.id, rules.id].iter().chain(keys).copied().collect(),
            ),
        };
        let ids = ids.into_iter().chain([key.id]).flat_map(Id::bytes).collect();
        Self { id: Id::of([variant, ids]), key, counted }
    }

    /// Whether the query serves a `ScheduleAnyway` constraint.
    pub(crate) fn is_preferred_spread(&self) -> bool {
        matches!(&self.counted, Counted::Spread { constraint, .. } if !constraint.required)
    }

    fn is_required_spread(&self) -> bool {
        matches!(&self.counted, Counted::Spread { constraint, .. } if constraint.required)
    }

    /// Preferred spreading by host name counts each node alone, even if nodes share the label's
    /// value.
    fn is_by_node(&self) -> bool {
        self.key.is_hostname && self.is_preferred_spread()
    }

    pub(crate) fn reads_namespace_labels(&self) -> bool {
        matches!(
            &self.counted,
            Counted::Matching(all, _) if all.iter().any(
                |selector| selector.namespace_labels.is_some()
            )
        )
    }

    /// The namespace of all pods that count, if a selector allows only one.
    fn only_namespace(&self) -> Option<&str> {
        match &self.counted {
            Counted::Matching(all, _) => all.iter().find_map(|selector| selector.only_namespace()),
            Counted::Holding(_) => None,
            Counted::Spread { selector, .. } => selector.only_namespace(),
        }
    }

    /// Returns the node's domain, or `None` if the node lacks the label.
    pub(crate) fn domain(&self, node: &NodeInfo) -> Option<Id> {
        node.label(self.key.id).map(|value| if self.is_by_node() { node.id } else { value })
    }

    /// Returns the node's domain, if pods on this node count.
    pub(crate) fn counted_domain(&self, node: &NodeInfo) -> Option<Id> {
        let domain = self.domain(node)?;
        let is_counted = match &self.counted {
            Counted::Spread { constraint, keys, rules, .. } if !self.is_by_node() => {
                keys.iter().all(|key| node.label(*key).is_some())
                    && (!constraint.honors_affinity || rules.selects(node))
                    && (!constraint.honors_taints || rules.blocking_taint(node).is_none())
            }
            _ => true,
        };
        is_counted.then_some(domain)
    }

    /// Returns how often the pod counts.
    pub(crate) fn weight(&self, pod: &PodInfo, presence: Presence, namespaces: &Namespaces) -> i64 {
        let matches = |selector: &Arc<PodSelector>| selector.matches(&pod.object, namespaces);
        match &self.counted {
            _ if presence == Presence::Nominated => 0,
            Counted::Matching(selectors, only) => {
                (only.is_none_or(|only| only == presence) && selectors.iter().all(matches)).into()
            }
            Counted::Holding(id) => {
                pod.template.terms.iter().filter(|term| term.id == *id).count() as i64
            }
            Counted::Spread { selector, .. } => {
                (!selector.labels.is_empty() && !pod.is_terminating() && matches(selector)).into()
            }
        }
    }
}

/// The result of a query. Its maps have no zeros.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counter {
    pub(crate) total: i64,
    /// The number of counted pods in each domain.
    pods: BTreeMap<Id, i64>,
    /// For required spreading: the number of counted nodes in each domain.
    nodes: BTreeMap<Id, i64>,
    /// For required spreading: the number of domains for each positive number of pods.
    histogram: BTreeMap<i64, i64>,
}

impl Counter {
    /// Counts by looking at every pod. Tests compare the faster ways with this one.
    pub(crate) fn count_plainly(query: &Query, cluster: &Cluster) -> Self {
        let mut counter = Self::default();
        for node in cluster.nodes_from(Id::default()) {
            let pods = node
                .state
                .pods()
                .map(|(pod, presence)| query.weight(pod, presence, &cluster.summary.namespaces));
            counter.add_node(query, node.info, 1);
            counter.add_pods(query, node.info, pods.sum());
        }
        counter
    }

    /// Counts by looking at one pod of each cohort, because the others match the same selectors.
    pub(crate) fn count(query: &Query, cluster: &Cluster) -> Self {
        let mut counter = Self::default();
        if query.is_required_spread() {
            // The order of the rows is the order in memory.
            for node in (0..cluster.row_count()).filter_map(|row| cluster.at(row)) {
                counter.add_node(query, node.info, 1);
            }
        }
        let cohorts = &cluster.summary.cohorts;
        let searched: Vec<_> = match query.only_namespace() {
            Some(namespace) => cohorts.get(namespace).into_iter().collect(),
            None => cohorts.values().collect(),
        };
        for ((_, presence), cohort) in searched.into_iter().flatten() {
            let weight = query.weight(&cohort.sample, *presence, &cluster.summary.namespaces);
            if weight == 0 {
                continue;
            }
            for (node, pods) in
                cohort.by_node.iter().filter_map(|(id, pods)| Some((cluster.node(*id)?, pods)))
            {
                counter.add_pods(query, node.info, weight * pods);
            }
        }
        counter
    }

    /// Updates the counter for one change from the cluster's journal.
    pub(crate) fn apply(&mut self, query: &Query, change: &JournalEntry, namespaces: &Namespaces) {
        match &change.pod {
            Some((pod, presence)) => self.add_pods(
                query,
                &change.node,
                change.sign * query.weight(pod, *presence, namespaces),
            ),
            None => self.add_node(query, &change.node, change.sign),
        }
    }

    fn add_node(&mut self, query: &Query, node: &NodeInfo, sign: i64) {
        if query.is_required_spread()
            && let Some(domain) = query.counted_domain(node)
        {
            add_population(&mut self.nodes, domain, sign);
        }
    }

    fn add_pods(&mut self, query: &Query, node: &NodeInfo, pods: i64) {
        if pods != 0
            && let Some(domain) = query.counted_domain(node)
        {
            self.total += pods;
            let after = add_population(&mut self.pods, domain, pods);
            for (count, sign) in [(after - pods, -1), (after, 1)] {
                if count > 0 && query.is_required_spread() {
                    add_population(&mut self.histogram, count, sign);
                }
            }
        }
    }

    pub(crate) fn pods_in(&self, domain: Id) -> i64 {
        self.pods.get(&domain).copied().unwrap_or(0)
    }

    pub(crate) fn domain_count(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the pods of the emptiest domain, supposing that a domain with `before` pods has
    /// `after` pods.
    pub(crate) fn minimum(&self, before: i64, after: i64) -> i64 {
        let empty = (0, (self.nodes.len() - self.pods.len()) as i64);
        let mut counts = [empty]
            .into_iter()
            .chain(self.histogram.iter().map(|(pods, domains)| (*pods, *domains)));
        // Find the lowest count among the other domains: the changed one does not count at
        // `before`.
        counts
            .find(|(pods, domains)| *domains > i64::from(*pods == before))
            .map_or(after, |(pods, _)| pods.min(after))
    }
}
