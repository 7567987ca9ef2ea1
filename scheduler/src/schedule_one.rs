//! The plain way to select a node: filter and score every node (upstream: `schedule_one.go`).
//!
//! It serves explanations, pods with claims and pods that name their nodes. `batch.rs` must give
//! the same results.
use crate::cluster::node::NodeRef;
use crate::id::Id;
use crate::plugins::cycle::{Candidate, Cycle, Overlay};
use crate::plugins::reason::{Reason, Refusals};
use crate::plugins::{self, node_affinity};
use crate::profile::Plugin;
use std::cmp::Reverse;

/// Why no node is feasible.
#[derive(Debug)]
pub(crate) struct Diagnosis {
    pub(crate) refusals: Refusals,
    /// Why preemption helps on no node, if that is already known.
    pub(crate) preemption: Option<Refusals>,
}

/// Selects the node with the highest total score. Of equal nodes it selects the first from `seed`
/// on.
pub(crate) fn select(cycle: Cycle<'_>, seed: Id) -> Result<NodeRef<'_>, Diagnosis> {
    let mut refusals = Refusals::default();
    let candidates = feasible(cycle, cycle.nodes(seed), |_, reason| refusals.add(reason, 1));
    let mut totals = vec![0; candidates.len()];
    score(cycle, &candidates, |position, _, score| totals[position] += score);
    match candidates.iter().zip(totals).min_by_key(|(_, total)| Reverse(*total)) {
        Some((best, _)) => Ok(best.node),
        None => Err(Diagnosis {
            refusals: refusals.with_rest(Reason::NotNamed, cycle.cluster.summary.node_count),
            preemption: None,
        }),
    }
}

/// Returns those of `nodes` that pass all filters, and calls `refuse` for each other one.
pub(crate) fn feasible<'a>(
    cycle: Cycle<'a>,
    nodes: impl Iterator<Item = NodeRef<'a>>,
    mut refuse: impl FnMut(NodeRef<'a>, Reason),
) -> Vec<Candidate<'a>> {
    let mut candidates = Vec::new();
    let unchanged = Overlay::default();
    for node in nodes {
        match plugins::filter(cycle, node, &unchanged) {
            Ok(()) => candidates.push(Candidate {
                node,
                represents: 1,
                raw: node_affinity::raw_scores(cycle.class, node.info),
            }),
            Err(reason) => refuse(node, reason),
        }
    }
    candidates
}

/// Reports every weighted score with the position of its candidate.
pub(crate) fn score(
    cycle: Cycle<'_>,
    candidates: &[Candidate<'_>],
    mut report: impl FnMut(usize, Plugin, i64),
) {
    for (position, candidate) in candidates.iter().enumerate() {
        plugins::score_resources(cycle.class, candidate.node, |plugin, score| {
            report(position, plugin, score)
        });
    }
    plugins::score_candidates(cycle, candidates, report);
}
