//! Plug-ins that compare a pod with a node's labels, taints and cordon
//! (upstream: `NodeAffinity`, `TaintToleration`, `NodeUnschedulable`).
use crate::cluster::{Candidate, NodeInfo, fewer_is_better, more_is_better};
use crate::pod::{PodInfo, list};
use api::injected_bugs::{Bug, injected};
use api::scheduling::{Taint, UNSCHEDULABLE, tolerated};
use serde_json::Value;

/// Rejects a cordoned node, unless the pod tolerates the cordon.
pub(super) fn filter_unschedulable(pod: &PodInfo, node: &NodeInfo) -> Option<String> {
    let cordon = || Taint { key: UNSCHEDULABLE.into(), value: String::new(), effect: "NoSchedule".into() };
    let refused = node.unschedulable
        && !injected(Bug::SchedulesOnCordoned)
        && !tolerated(list(pod.spec(), "tolerations"), &cordon());
    refused.then(|| "node(s) were unschedulable".into())
}

/// Rejects a node with an untolerated `NoSchedule` or `NoExecute` taint.
pub(super) fn filter_taints(pod: &PodInfo, node: &NodeInfo) -> Option<String> {
    let tolerations = list(pod.spec(), "tolerations");
    let ignored = |key: &str| injected(Bug::SchedulesOnCordoned) && key == UNSCHEDULABLE;
    let hard = node.taints.iter().filter(|taint| matches!(&*taint.effect, "NoSchedule" | "NoExecute"));
    let mut hard = hard.filter(|taint| !ignored(&taint.key));
    let taint = hard.find(|taint| !tolerated(tolerations, taint))?;
    Some(format!("node(s) had untolerated taint {{{}: {}}}", taint.key, taint.value))
}

/// Rejects a node that does not match `nodeSelector` or the required node affinity.
pub(super) fn filter_affinity(pod: &PodInfo, node: &NodeInfo) -> Option<String> {
    (!matches(pod, node)).then(|| "node(s) didn't match Pod's node affinity/selector".into())
}

pub(super) fn matches(pod: &PodInfo, node: &NodeInfo) -> bool {
    api::scheduling::matches_node_selector(pod.spec(), node.name(), node.labels())
}

/// All requirements of a term hold; an empty term matches nothing.
fn term_matches(term: &Value, node: &NodeInfo) -> bool {
    api::scheduling::term_matches(term, node.name(), node.labels())
}

/// Prefers nodes by the weights of the preferred node affinity terms that they match.
pub(super) fn score_affinity(pod: &PodInfo, candidates: &[Candidate<'_>]) -> Vec<i64> {
    let affinity = &pod.spec()["affinity"]["nodeAffinity"];
    let terms = list(affinity, "preferredDuringSchedulingIgnoredDuringExecution");
    let sum = |candidate: &Candidate<'_>| {
        let matching = terms.iter().filter(|term| term_matches(&term["preference"], candidate.info));
        matching.map(|term| term["weight"].as_i64().unwrap_or(0).clamp(0, 100)).sum()
    };
    more_is_better(&candidates.iter().map(sum).collect::<Vec<i64>>())
}

/// Prefers nodes with the fewest untolerated `PreferNoSchedule` taints.
pub(super) fn score_taints(pod: &PodInfo, candidates: &[Candidate<'_>]) -> Vec<i64> {
    let tolerations = list(pod.spec(), "tolerations");
    let count = |candidate: &Candidate<'_>| {
        let soft = candidate.info.taints.iter().filter(|taint| taint.effect == "PreferNoSchedule");
        i64::try_from(soft.filter(|taint| !tolerated(tolerations, taint)).count()).unwrap_or(i64::MAX / OVERFLOW_MARGIN)
    };
    fewer_is_better(&candidates.iter().map(count).collect::<Vec<_>>())
}

/// Keeps a count times the best score within 64 bits.
const OVERFLOW_MARGIN: i64 = 1_000;
