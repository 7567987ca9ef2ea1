//! Spreads pods over topology domains, by `topologySpreadConstraints` or by the pods' controller
//! (upstream: `PodTopologySpread`).
use super::node_affinity;
use crate::cluster::{Candidate, Cluster, Node, NodeInfo, fewer_is_better};
use crate::pod::PodInfo;
use crate::topology::{DomainCounts, PodCount, TermCounts};
use api::scheduling;
use std::collections::BTreeMap;
use store::view::View;

/// One spread constraint with its current pod counts.
#[derive(Debug)]
pub(super) struct SpreadState {
    by_domain: DomainCounts,
    /// The count of the emptiest domain, or 0 if there are fewer domains than `minDomains`.
    least: i64,
    max_skew: i64,
    hard: bool,
    /// 1 if the selector matches the pod itself, otherwise 0.
    own: i64,
}

/// Counts the pods for each constraint. A domain takes part only if a node in it matches the pod's node affinity.
pub(super) fn pre_filter(view: &View, cluster: &Cluster, counts: &mut TermCounts, pod: &PodInfo) -> Vec<SpreadState> {
    let mut constraints = Vec::new();
    for spread in &pod.spread {
        let mut by_domain = counts.by_domain(view, cluster, &spread.term);
        let mut domains: BTreeMap<String, PodCount> = BTreeMap::new();
        for node in cluster.nodes.values().filter_map(|node| node.info.as_ref()) {
            if let Some(value) = by_domain.value(node)
                && node_affinity::matches(pod, node)
            {
                let number = by_domain.counts.get(value).copied().unwrap_or_default();
                domains.insert(value.to_owned(), number);
            }
        }
        let few = i64::try_from(domains.len()).unwrap_or(i64::MAX) < spread.domains;
        let least = if few { 0 } else { domains.values().map(|number| number.all()).min().unwrap_or(0) };
        by_domain.counts = domains;
        let own = i64::from(spread.own);
        constraints.push(SpreadState { by_domain, least, max_skew: spread.max_skew, hard: spread.hard, own });
    }
    constraints
}

/// Enforces `DoNotSchedule`: no domain may exceed the emptiest one by more than `maxSkew`.
pub(super) fn filter(constraints: &[SpreadState], node: &NodeInfo) -> Option<String> {
    for spread in constraints.iter().filter(|spread| spread.hard) {
        if spread.by_domain.value(node).is_none() {
            return Some("node(s) didn't match pod topology spread constraints (missing required label)".into());
        }
        if spread.by_domain.at(node).all() + spread.own - spread.least > spread.max_skew {
            return Some("node(s) didn't match pod topology spread constraints".into());
        }
    }
    None
}

fn zone(node: &NodeInfo) -> Option<&str> {
    scheduling::label(node.labels(), "topology.kubernetes.io/zone")
}

/// Prefers nodes and zones with fewer pods of the same controller, weighted equally. Without zones only the node
/// counts. Pods with their own spread constraints score 0 everywhere.
pub(super) fn score_by_owner(pod: &PodInfo, cluster: &Cluster, candidates: &[Candidate<'_>]) -> Vec<i64> {
    let owner = pod.object.facet.controller().map(|owner| owner.uid);
    let Some(owner) = owner.filter(|_| pod.spread.is_empty()) else { return vec![0; candidates.len()] };
    let on = |node: &Node| node.owners.get(&owner).copied().unwrap_or(0);
    let mut zones: BTreeMap<&str, i64> = BTreeMap::new();
    for node in cluster.nodes.values() {
        if let Some(zone) = node.info.as_ref().and_then(zone) {
            *zones.entry(zone).or_insert(0) += on(node);
        }
    }
    let by_node = fewer_is_better(&candidates.iter().map(|candidate| on(candidate.node)).collect::<Vec<_>>());
    let in_zone =
        |candidate: &Candidate<'_>| zone(candidate.info).and_then(|zone| zones.get(zone)).copied().unwrap_or(0);
    let by_zone = fewer_is_better(&candidates.iter().map(in_zone).collect::<Vec<_>>());
    by_node.iter().zip(by_zone).map(|(node, zone)| if zones.is_empty() { *node } else { (node + zone) / 2 }).collect()
}

/// Prefers domains with fewer pods that match the `ScheduleAnyway` constraints.
pub(super) fn score_by_constraint(constraints: &[SpreadState], candidates: &[Candidate<'_>]) -> Vec<i64> {
    let soft = || constraints.iter().filter(|spread| !spread.hard);
    let count = |candidate: &Candidate<'_>| soft().map(|spread| spread.by_domain.at(candidate.info).all()).sum();
    fewer_is_better(&candidates.iter().map(count).collect::<Vec<i64>>())
}
