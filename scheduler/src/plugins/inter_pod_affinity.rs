//! Filters and scores nodes by pod affinity and anti-affinity (upstream: `InterPodAffinity`).
use super::cycle::{Candidate, Count, Cycle, Overlay};
use super::reason::Reason;
use crate::class::Purpose;
use crate::cluster::node::NodeInfo;
use crate::limits::SCORE_MAX;
use model::injected_bugs::{Bug, injected};

/// Checks the required terms of the pod, and the required anti-affinity of existing pods.
pub(super) fn filter(cycle: Cycle<'_>, node: &NodeInfo, overlay: &Overlay) -> Result<(), Reason> {
    let occupied =
        |count: Count<'_>| count.at(node).is_some_and(|pods| pods + overlay.of(count) > 0);
    let affinity =
        || cycle.counts().filter(|count| matches!(count.purpose, Purpose::Affinity { .. }));
    // The first of a set of pods that require each other may start in any domain.
    let is_first = |count: Count<'_>| {
        count.purpose == Purpose::Affinity { matches_self: true }
            && count.counter.total + overlay.of(count) == 0
            && count.at(node).is_some()
    };
    let violates = |purpose| cycle.counts().filter(|count| count.purpose == purpose).any(occupied);
    // If this decision already binds such a pod, this one is not the first, and must join it.
    let may_start = || affinity().all(is_first) && !matches_assumed_pods(cycle);
    if !affinity().all(occupied) && !may_start() {
        Err(Reason::PodAffinity)
    } else if violates(Purpose::AntiAffinity) {
        Err(Reason::PodAntiAffinity)
    } else if violates(Purpose::ExistingAntiAffinity)
        && (overlay.repelled_by_higher || has_required_terms(cycle))
        && !injected(Bug::ExistingAntiAffinityIgnored)
    {
        Err(Reason::ExistingAntiAffinity)
    } else {
        Ok(())
    }
}

/// Whether the pod has a required term, or a placed pod's term matches it. Otherwise kube-scheduler
/// skips this filter, and so ignores the terms of nominated pods. Rutter still applies those of a
/// higher priority, because that pod would preempt one replacement of its victim after another.
fn has_required_terms(cycle: Cycle<'_>) -> bool {
    cycle.counts().any(|count| match count.purpose {
        Purpose::Affinity { .. } | Purpose::AntiAffinity => true,
        Purpose::ExistingAntiAffinity => count.counter.total > 0,
        _ => false,
    })
}

/// Whether earlier pods of this decision match the required affinity. They satisfy it only in the
/// next decision.
pub(crate) fn matches_assumed_pods(cycle: Cycle<'_>) -> bool {
    cycle.counts().any(|count| count.purpose == Purpose::AssumedAffinity && count.counter.total > 0)
}

/// Prefers nodes by the weight of each term times its pods in the node's domain.
pub(super) fn score(cycle: Cycle<'_>, candidates: &[Candidate<'_>], scores: &mut Vec<i64>) {
    for count in cycle.counts().filter(|count| count.counter.total > 0) {
        let Purpose::Preference { weight } = count.purpose else { continue };
        scores.resize(candidates.len(), 0);
        for (score, candidate) in scores.iter_mut().zip(candidates) {
            *score += weight * count.at(candidate.node.info).unwrap_or(0);
        }
    }

    // Scale the sums, which may be negative, to the range from 0 to 100.
    let (Some(&lowest), Some(&highest)) = (scores.iter().min(), scores.iter().max()) else {
        return;
    };
    for score in scores {
        *score =
            ((*score - lowest) as f64 / (highest - lowest).max(1) as f64 * SCORE_MAX as f64) as i64;
    }
}
