//! Plug-ins for the resources that a pod needs: CPU and memory, host ports, and bound volume claims
//! (upstream: `NodeResourcesFit`, `NodeResourcesBalancedAllocation`, `NodePorts`, `VolumeBinding`).
use crate::cluster::{Candidate, Node, requests};
use crate::limits::{SCORE_MAX, SCORED_CPU, SCORED_MEMORY};
use crate::pod::{PodInfo, text};
use api::kinds::core::pod::references::{VolumeClaim, volume_claims};
use api::object::Object;
use store::view::View;

/// Returns a reason for each resource of which the node has too little left.
pub(super) fn filter_fit(pod: &PodInfo, node: &Node) -> Vec<String> {
    let lacks = requests(&pod.object).filter(|(resource, amount)| i128::from(*amount) > node.free(resource));
    let text = |resource: &str| match resource {
        "pods" => "Too many pods".to_owned(),
        _ => format!("Insufficient {resource}"),
    };
    lacks.map(|(resource, _)| text(resource)).collect()
}

/// Rejects a node on which one of the pod's host ports is in use.
pub(super) fn filter_ports(pod: &PodInfo, node: &Node) -> Option<String> {
    if pod.ports.is_empty() {
        return None;
    }
    let mut taken = node.pods.values().flat_map(|placed| &placed.ports);
    let clash = taken.any(|taken| pod.ports.iter().any(|port| port.clashes(taken)));
    clash.then(|| "node(s) didn't have free ports for the requested pod ports".into())
}

/// Prefers nodes whose CPU and memory would be used in equal proportions.
pub(super) fn score_balanced(pod: &PodInfo, candidates: &[Candidate<'_>]) -> Vec<i64> {
    let score = |candidate: &Candidate<'_>| {
        let [cpu, memory] = free_percent(pod, *candidate);
        SCORE_MAX - (cpu - memory).abs() / 2
    };
    candidates.iter().map(score).collect()
}

/// Prefers nodes with the largest share of free CPU and memory.
pub(super) fn score_least_allocated(pod: &PodInfo, candidates: &[Candidate<'_>]) -> Vec<i64> {
    let score = |candidate: &Candidate<'_>| free_percent(pod, *candidate).iter().sum::<i64>() / 2;
    candidates.iter().map(score).collect()
}

/// Returns the percentages of CPU and memory that remain free with the pod on the node.
fn free_percent(pod: &PodInfo, candidate: Candidate<'_>) -> [i64; 2] {
    [("cpu", SCORED_CPU), ("memory", SCORED_MEMORY)].map(|(resource, least)| {
        let whole = candidate.info.amounts.get(resource).copied().unwrap_or(0);
        let requested = Some(pod.object.facet.amount(resource)).filter(|amount| *amount > 0).unwrap_or(least);
        let left = (candidate.node.free(resource) - i128::from(requested)).max(0);
        // Memory in thousandths of a byte, times 100, could overflow 64 bits on a large machine.
        if whole <= 0 { 0 } else { (left * i128::from(SCORE_MAX) / i128::from(whole)) as i64 }
    })
}

/// Returns why the pod's claims prevent scheduling on any node. All claims must be bound (upstream: `VolumeBinding`).
pub(crate) fn check_claims(view: &View, pod: &PodInfo) -> Option<String> {
    volume_claims(&pod.value).find_map(|VolumeClaim { name, ephemeral }| {
        match view.get("persistentvolumeclaims", &pod.object.key.namespace, &name) {
            Some(claim) if claim.facet.deleting.is_some() => {
                Some(format!("persistentvolumeclaim \"{name}\" is being deleted"))
            }
            Some(claim) => unbound(view, claim),
            None if ephemeral => {
                Some(format!("waiting for ephemeral volume controller to create the persistentvolumeclaim \"{name}\""))
            }
            None => Some(format!("persistentvolumeclaim \"{name}\" not found")),
        }
    })
}

fn unbound(view: &View, claim: &Object) -> Option<String> {
    let claim = claim.value();
    let spec = &claim["spec"];
    if text(&claim["status"], "phase") == "Bound" && !text(spec, "volumeName").is_empty() {
        return None;
    }
    let class = view.get("storageclasses.storage.k8s.io", "", text(spec, "storageClassName"));
    let waits = class.is_some_and(|class| text(&class.value(), "volumeBindingMode") == "WaitForFirstConsumer");
    let words = if waits {
        "node(s) didn't find available persistent volumes to bind"
    } else {
        "pod has unbound immediate PersistentVolumeClaims"
    };
    Some(words.into())
}
