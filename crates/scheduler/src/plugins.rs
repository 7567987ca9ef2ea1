//! Runs the scheduling plug-ins: the filters in Kubernetes' order, and the weighted scores.
//!
//! A filter returns Kubernetes' own message when it rejects a node. Scores are integers from 0 to 100, so that every
//! member and every replay selects the same node.
mod inter_pod_affinity;
mod node_affinity;
pub(crate) mod node_resources;
mod pod_topology_spread;

use crate::cluster::{Candidate, Cluster, Node, NodeInfo};
use crate::pod::PodInfo;
use crate::topology::TermCounts;
use inter_pod_affinity::AffinityState;
use pod_topology_spread::SpreadState;
use store::view::View;

/// The data that plug-ins compute once for a pod and then use for every node.
#[derive(Debug)]
pub(crate) struct CycleState {
    spread: Vec<SpreadState>,
    pub(crate) affinity: AffinityState,
}

pub(crate) fn pre_filter(view: &View, cluster: &Cluster, counts: &mut TermCounts, pod: &PodInfo) -> CycleState {
    CycleState {
        spread: pod_topology_spread::pre_filter(view, cluster, counts, pod),
        affinity: inter_pod_affinity::pre_filter(view, cluster, counts, pod),
    }
}

/// Runs the filters that depend only on the Node object. Pods of one template share the result.
pub(crate) fn filter_by_node(pod: &PodInfo, node: &NodeInfo) -> Option<String> {
    node_affinity::filter_unschedulable(pod, node)
        .or_else(|| node_affinity::filter_taints(pod, node))
        .or_else(|| node_affinity::filter_affinity(pod, node))
}

/// Runs the filters that depend on other pods. Returns the first failure, with one reason for each insufficient
/// resource.
pub(crate) fn filter_by_pods(pod: &PodInfo, state: &CycleState, node: &Node, info: &NodeInfo) -> Vec<String> {
    if let Some(text) = node_resources::filter_ports(pod, node) {
        return vec![text];
    }
    let lacking = node_resources::filter_fit(pod, node);
    if !lacking.is_empty() {
        return lacking;
    }
    pod_topology_spread::filter(&state.spread, info)
        .or_else(|| inter_pod_affinity::filter(&state.affinity, info))
        .into_iter()
        .collect()
}

/// Returns the weighted sum of all scores for each candidate, in order. The weights are Kubernetes' defaults. Spreading
/// by owner replaces its default spread constraints.
pub(crate) fn score(pod: &PodInfo, state: &CycleState, cluster: &Cluster, candidates: &[Candidate<'_>]) -> Vec<i64> {
    let scores = [
        (1, node_resources::score_least_allocated(pod, candidates)),
        (1, node_resources::score_balanced(pod, candidates)),
        (3, node_affinity::score_taints(pod, candidates)),
        (2, node_affinity::score_affinity(pod, candidates)),
        (2, pod_topology_spread::score_by_owner(pod, cluster, candidates)),
        (2, pod_topology_spread::score_by_constraint(&state.spread, candidates)),
        (2, inter_pod_affinity::score(&state.affinity, candidates)),
    ];
    let total = |at: usize| scores.iter().map(|(weight, list)| weight * list.get(at).copied().unwrap_or(0)).sum();
    (0..candidates.len()).map(total).collect()
}
