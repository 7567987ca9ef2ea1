//! Counts the pods that match a term, by node and by topology domain. Each term is counted once in a decision, and
//! updated as pods are assumed.
use crate::cluster::{Cluster, NodeInfo};
use crate::pod::AffinityTerm;
use api::object::Object;
use api::scheduling;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::view::View;

#[derive(Debug, Default)]
pub(crate) struct TermCounts {
    by_term: BTreeMap<String, TermCount>,
}

#[derive(Debug)]
struct TermCount {
    term: AffinityTerm,
    by_node: BTreeMap<Arc<str>, PodCount>,
}

/// The number of matching pods on a node or in a domain.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PodCount {
    /// Pods bound in the view. Only these satisfy required affinity, because an assumed pod's binding can still fail.
    pub(crate) bound: i64,
    /// Pods that this decision binds. Anti-affinity and spreading count these too.
    pub(crate) assumed: i64,
}

impl PodCount {
    pub(crate) fn all(self) -> i64 {
        self.bound + self.assumed
    }
}

/// Pod counts by topology domain, which is the value of the node label `topology`.
#[derive(Debug, Default)]
pub(crate) struct DomainCounts {
    pub(crate) topology: String,
    pub(crate) counts: BTreeMap<String, PodCount>,
}

impl DomainCounts {
    /// Returns the node's domain, or `None` if it lacks the label.
    pub(crate) fn value<'a>(&self, node: &'a NodeInfo) -> Option<&'a str> {
        scheduling::label(node.labels(), &self.topology)
    }

    pub(crate) fn at(&self, node: &NodeInfo) -> PodCount {
        self.value(node).and_then(|value| self.counts.get(value)).copied().unwrap_or_default()
    }

    pub(crate) fn total(&self) -> PodCount {
        let add = |a: PodCount, b: &PodCount| PodCount { bound: a.bound + b.bound, assumed: a.assumed + b.assumed };
        self.counts.values().fold(PodCount::default(), add)
    }
}

impl TermCounts {
    /// Returns the pods that match `term`, by its topology domains.
    pub(crate) fn by_domain(&mut self, view: &View, cluster: &Cluster, term: &AffinityTerm) -> DomainCounts {
        let mut by_domain = DomainCounts { topology: term.topology.clone(), counts: BTreeMap::new() };
        for (name, number) in self.by_node(view, cluster, term) {
            let node = cluster.nodes.get(name).and_then(|node| node.info.as_ref());
            if let Some(value) = node.and_then(|node| by_domain.value(node)) {
                let sum = by_domain.counts.entry(value.to_owned()).or_default();
                sum.bound += number.bound;
                sum.assumed += number.assumed;
            }
        }
        by_domain
    }

    /// The pods that match `term`, by node. Pods being deleted do not count, as in Kubernetes.
    fn by_node(&mut self, view: &View, cluster: &Cluster, term: &AffinityTerm) -> &BTreeMap<Arc<str>, PodCount> {
        let count = self.by_term.entry(term.signature()).or_insert_with(|| {
            let mut by_node = BTreeMap::new();
            for (name, node) in &cluster.nodes {
                let pods = node.pods.values().map(|pod| &pod.object);
                let mut number = PodCount::default();
                for pod in pods.filter(|pod| pod.facet.deleting.is_none() && term.matches(view, pod)) {
                    // A pod without a node name was assumed by this decision.
                    if pod.facet.field("spec.nodeName").is_some_and(|name| !name.is_empty()) {
                        number.bound += 1;
                    } else {
                        number.assumed += 1;
                    }
                }
                if number.all() > 0 {
                    by_node.insert(name.clone(), number);
                }
            }
            TermCount { term: term.clone(), by_node }
        });
        &count.by_node
    }

    /// Counts a pod that this decision binds to `node`.
    pub(crate) fn assume(&mut self, view: &View, node: &Arc<str>, pod: &Object) {
        for count in self.by_term.values_mut() {
            if count.term.matches(view, pod) {
                count.by_node.entry(node.clone()).or_default().assumed += 1;
            }
        }
    }
}
