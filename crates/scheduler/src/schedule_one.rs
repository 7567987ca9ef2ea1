//! Schedules one pod: filters the nodes, scores the feasible ones, and selects the best (upstream: `schedule_one.go`).
use crate::cluster::{Candidate, Cluster};
use crate::limits::EXPLAINED_NODES;
use crate::plugins::{self, CycleState, node_resources};
use crate::pod::PodInfo;
use crate::topology::TermCounts;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use store::view::View;

#[derive(Clone, Debug)]
pub(crate) enum ScheduleResult {
    Scheduled {
        node: Arc<str>,
        scores: Vec<(i64, Arc<str>)>,
        failures: FilterFailures,
    },
    Unschedulable(FilterFailures),
    /// Only assumed pods satisfy the pod's required affinity. It waits for the next decision.
    Retry,
}

/// The rejected nodes, grouped by reason.
#[derive(Clone, Debug, Default)]
pub(crate) struct FilterFailures {
    nodes: usize,
    /// A reason that applies to all nodes.
    pub(crate) for_all_nodes: Option<String>,
    by_reason: BTreeMap<String, Vec<Arc<str>>>,
}

/// Filter results and pod counts that the pods of one decision share.
#[derive(Debug, Default)]
pub(crate) struct DecisionCache {
    pub(crate) counts: TermCounts,
    by_node: BTreeMap<String, BTreeMap<Arc<str>, String>>,
}

/// Selects a node for `pod`.
pub(crate) fn schedule_one(
    view: &View,
    cluster: &Cluster,
    shared: &mut DecisionCache,
    pod: &PodInfo,
) -> ScheduleResult {
    let nodes = || cluster.nodes.values().filter_map(|node| Some((node, node.info.as_ref()?)));
    if let Some(reason) = node_resources::check_claims(view, pod) {
        return ScheduleResult::Unschedulable(FilterFailures {
            nodes: nodes().count(),
            for_all_nodes: Some(reason),
            ..FilterFailures::default()
        });
    }
    let refused = shared.by_node.entry(pod.node_filter_key()).or_insert_with(|| {
        nodes().filter_map(|(_, info)| Some((info.name().clone(), plugins::filter_by_node(pod, info)?))).collect()
    });
    let state = plugins::pre_filter(view, cluster, &mut shared.counts, pod);
    if state.affinity.wait {
        return ScheduleResult::Retry;
    }
    let (mut failures, mut candidates) = (FilterFailures::default(), Vec::new());
    for (node, info) in nodes() {
        failures.nodes += 1;
        let texts = match refused.get(info.name()) {
            Some(text) => vec![text.clone()],
            None => plugins::filter_by_pods(pod, &state, node, info),
        };
        if texts.is_empty() {
            candidates.push(Candidate { node, info });
        }
        for text in texts {
            failures.by_reason.entry(text).or_default().push(info.name().clone());
        }
    }
    select_node(pod, &state, cluster, &candidates, failures)
}

fn select_node(
    pod: &PodInfo,
    state: &CycleState,
    cluster: &Cluster,
    candidates: &[Candidate<'_>],
    failures: FilterFailures,
) -> ScheduleResult {
    let totals = plugins::score(pod, state, cluster, candidates);
    let named = candidates.iter().map(|candidate| candidate.info.name().clone());
    let mut scores: Vec<(i64, Arc<str>)> = totals.into_iter().zip(named).collect();
    // A hash of pod and node breaks ties. It spreads equal pods, and a replay selects the same node.
    scores.sort_by_cached_key(|(score, name)| {
        (std::cmp::Reverse(*score), fnv1a(&[&pod.object.uid.0.to_le_bytes(), name.as_bytes()]), name.clone())
    });
    match scores.first() {
        Some((_, node)) => ScheduleResult::Scheduled { node: node.clone(), scores, failures },
        None => ScheduleResult::Unschedulable(failures),
    }
}

/// 64-bit FNV-1a. It only breaks ties and need not be strong.
fn fnv1a(parts: &[&[u8]]) -> u64 {
    let bytes = parts.iter().copied().flatten();
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

impl FilterFailures {
    /// Returns Kubernetes' message: `0/3 nodes are available: 1 Insufficient cpu, 2 node(s) were unschedulable.`
    pub(crate) fn message(&self) -> String {
        if self.nodes == 0 {
            return "no nodes available to schedule pods".into();
        }
        if let Some(reason) = &self.for_all_nodes {
            return format!("0/{} nodes are available: {reason}.", self.nodes);
        }
        let mut parts: Vec<String> =
            self.by_reason.iter().map(|(text, nodes)| format!("{} {text}", nodes.len())).collect();
        parts.sort();
        format!("0/{} nodes are available: {}.", self.nodes, parts.join(", "))
    }

    /// Returns JSON that maps each reason to its node count and the first node names.
    pub(crate) fn explain(&self) -> Value {
        let entry = |nodes: &Vec<Arc<str>>| {
            let some: Vec<&str> = nodes.iter().take(EXPLAINED_NODES).map(|name| &**name).collect();
            json!({"count": nodes.len(), "nodes": some})
        };
        let for_all_nodes = self.for_all_nodes.iter().map(|reason| (reason.clone(), json!({"count": self.nodes})));
        let each = self.by_reason.iter().map(|(text, nodes)| (text.clone(), entry(nodes)));
        for_all_nodes.chain(each).collect::<serde_json::Map<_, _>>().into()
    }
}

/// The best scores as JSON: pairs of node and score.
pub(crate) fn explain_scores(scores: &[(i64, Arc<str>)]) -> Value {
    scores.iter().take(EXPLAINED_NODES).map(|(score, name)| json!([&**name, score])).collect()
}
