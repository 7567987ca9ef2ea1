//! Spreads pods over topology domains (upstream: `PodTopologySpread`).
use super::cycle::{Candidate, Cycle, Overlay};
use super::reason::Reason;
use crate::class::Purpose;
use crate::cluster::node::NodeInfo;
use crate::limits::SCORE_MAX;
use std::collections::BTreeSet;

/// Enforces `DoNotSchedule`: no domain may exceed the emptiest one by more than `maxSkew`.
///
/// Suppose that three zones have 2, 1 and 1 matching pods, and that `maxSkew` is 1. The first zone
/// is refused, because it would then exceed the others by 2.
pub(super) fn filter(cycle: Cycle<'_>, node: &NodeInfo, overlay: &Overlay) -> Result<(), Reason> {
    for count in cycle.counts() {
        let Purpose::RequiredSpread { max_skew, min_domains, matches_self } = count.purpose else {
            continue;
        };
        let before = count.at(node).ok_or(Reason::MissingTopologyKey)?;
        let pods = before + overlay.of(count);
        let too_few_domains = (count.counter.domain_count() as u64) < min_domains;
        let minimum = if too_few_domains { 0 } else { count.counter.minimum(before, pods) };
        if pods + i64::from(matches_self) - minimum > max_skew {
            return Err(Reason::Skew);
        }
    }
    Ok(())
}

/// Prefers domains with fewer pods that match the `ScheduleAnyway` constraints. A pod weighs more
/// in a topology with more domains.
///
/// It gives each candidate a cost, summed over the constraints, and then turns low costs into high
/// scores. The formula and its rounding must give the scores of kube-scheduler.
pub(super) fn score(cycle: Cycle<'_>, candidates: &[Candidate<'_>], scores: &mut Vec<i64>) {
    let preferred = || cycle.counts().filter(|count| count.query.is_preferred_spread());
    if preferred().next().is_none() {
        return;
    }

    // A node that lacks a topology key has no cost, and scores 0. Kubernetes' default constraints
    // are exempt, so that nodes without a zone are still spread by host.
    let takes_part = |node: &NodeInfo| {
        !cycle.class.spread_needs_all_keys
            || preferred().all(|count| count.query.domain(node).is_some())
    };
    let mut costs: Vec<Option<f64>> =
        candidates.iter().map(|candidate| takes_part(candidate.node.info).then_some(0.0)).collect();

    for count in cycle.counts() {
        let Purpose::PreferredSpread { max_skew } = count.purpose else { continue };
        let scored =
            candidates.iter().zip(&costs).filter_map(|(candidate, cost)| cost.map(|_| candidate));
        // Each host is a domain, and one candidate may stand for a whole group of nodes.
        let domains = if count.query.key.is_hostname {
            scored.map(|candidate| candidate.represents).sum()
        } else {
            scored
                .map(|candidate| count.query.domain(candidate.node.info))
                .collect::<BTreeSet<_>>()
                .len()
        };
        // The 2 keeps the weight above 1 even for one domain. `maxSkew` adds the same cost to each
        // node, so a larger one makes their differences count less.
        let pod_weight = natural_log(domains + 2);
        for (cost, candidate) in costs.iter_mut().zip(candidates) {
            if let (Some(cost), Some(pods)) = (cost, count.at(candidate.node.info)) {
                *cost += pods as f64 * pod_weight + (max_skew - 1) as f64;
            }
        }
    }

    // The lowest cost gets the best score. For example, the costs 2, 4 and 8 score 100, 75 and 25.
    let rounded = || costs.iter().map(|cost| cost.map(|cost| (cost + 0.5) as i64));
    let lowest = rounded().flatten().min().unwrap_or(0);
    let highest = rounded().flatten().fold(1, i64::max);
    scores.extend(
        rounded()
            .map(|cost| cost.map_or(0, |cost| (highest + lowest - cost) * SCORE_MAX / highest)),
    );
}

/// Computes ln from the series of artanh. The system's `ln` may round differently on different
/// machines.
fn natural_log(number: usize) -> f64 {
    const TERMS: u32 = 18;
    let exponent = number.ilog2();
    let power = 1_usize << exponent;
    let x = (number - power) as f64 / (number + power) as f64;
    let series =
        (0..TERMS).rev().fold(0.0, |sum, term| sum * (x * x) + 1.0 / f64::from(2 * term + 1));
    f64::from(exponent) * std::f64::consts::LN_2 + 2.0 * x * series
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_logarithm_is_accurate() {
        for number in 2..100_003 {
            assert!((super::natural_log(number) - (number as f64).ln()).abs() < 1e-14, "{number}");
        }
    }
}
