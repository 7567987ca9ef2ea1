//! Filters and scores nodes by pod affinity and anti-affinity (upstream: `InterPodAffinity`).
use crate::cluster::{Candidate, Cluster, NodeInfo};
use crate::limits::SCORE_MAX;
use crate::pod::PodInfo;
use crate::topology::{DomainCounts, TermCounts};
use api::scheduling;
use std::collections::BTreeSet;
use store::view::View;

/// The pods that match each affinity term of one pod, by topology domain.
#[derive(Debug, Default)]
pub(crate) struct AffinityState {
    /// The flag of a required term is true if only the pod itself matches. Any domain then satisfies the term.
    affinity: Vec<(DomainCounts, bool)>,
    anti_affinity: Vec<DomainCounts>,
    preferred: Vec<(i64, DomainCounts)>,
    /// The domains, as label and value, from which the anti-affinity of existing pods excludes this pod.
    excluded: BTreeSet<(String, String)>,
    /// Only assumed pods match a required term, so the pod must wait for the next decision.
    pub(crate) wait: bool,
}

pub(super) fn pre_filter(view: &View, cluster: &Cluster, counts: &mut TermCounts, pod: &PodInfo) -> AffinityState {
    let mut state = AffinityState::default();
    for term in &pod.affinity {
        let by_domain = counts.by_domain(view, cluster, term);
        let total = by_domain.total();
        let own = term.matches(view, &pod.object);
        state.wait |= total.bound == 0 && total.assumed > 0;
        state.affinity.push((by_domain, own && total.all() == 0));
    }
    state.anti_affinity = pod.anti_affinity.iter().map(|term| counts.by_domain(view, cluster, term)).collect();
    state.preferred =
        pod.preferred.iter().map(|(weight, term)| (*weight, counts.by_domain(view, cluster, term))).collect();
    state.excluded = excluded(view, cluster, pod);
    state
}

/// Checks the required terms of the pod, and the required anti-affinity of existing pods.
pub(super) fn filter(state: &AffinityState, node: &NodeInfo) -> Option<String> {
    let wanted = state
        .affinity
        .iter()
        .all(|(by_domain, first)| by_domain.value(node).is_some() && (*first || by_domain.at(node).bound > 0));
    if !wanted {
        return Some("node(s) didn't match pod affinity rules".into());
    }
    if state.anti_affinity.iter().any(|by_domain| by_domain.at(node).all() > 0) {
        return Some("node(s) didn't match pod anti-affinity rules".into());
    }
    let mut excluded = state.excluded.iter();
    excluded
        .any(|(topology, value)| scheduling::label(node.labels(), topology) == Some(value))
        .then(|| "node(s) didn't satisfy existing pods anti-affinity rules".into())
}

/// Prefers nodes by the weight of each preferred term times its matching pods.
pub(super) fn score(state: &AffinityState, candidates: &[Candidate<'_>]) -> Vec<i64> {
    let sum = |candidate: &Candidate<'_>| -> i64 {
        state.preferred.iter().map(|(weight, by_domain)| weight * by_domain.at(candidate.info).all()).sum()
    };
    let raw: Vec<i64> = candidates.iter().map(sum).collect();
    let (least, most) = (raw.iter().min().copied().unwrap_or(0), raw.iter().max().copied().unwrap_or(0));
    let score = |sum: i64| if most > least { (sum - least) * SCORE_MAX / (most - least) } else { 0 };
    raw.into_iter().map(score).collect()
}

/// Returns the domains where the required anti-affinity of an existing pod excludes `pod`.
fn excluded(view: &View, cluster: &Cluster, pod: &PodInfo) -> BTreeSet<(String, String)> {
    let mut excluded = BTreeSet::new();
    for (key, name) in &cluster.with_anti_affinity {
        let Some(node) = cluster.nodes.get(name) else { continue };
        let (Some(info), Some(placed)) = (&node.info, node.pods.get(key)) else { continue };
        for term in placed.anti_affinity.iter().filter(|term| term.matches(view, &pod.object)) {
            if let Some(value) = scheduling::label(info.labels(), &term.topology) {
                excluded.insert((term.topology.clone(), value.to_owned()));
            }
        }
    }
    excluded
}
