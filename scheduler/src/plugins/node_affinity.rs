//! Plug-ins that compare a pod with a node's cordon, taints and labels
//! (upstream: `NodeUnschedulable`, `TaintToleration`, `NodeAffinity`).
use super::cycle::{Candidate, Cycle, NodeScores};
use super::reason::Reason;
use crate::class::Class;
use crate::cluster::node::NodeInfo;
use crate::limits::SCORE_MAX;
use crate::profile::Plugin;
use api::scheduling::{Taint, UNSCHEDULABLE, tolerated};
use model::injected_bugs::{Bug, injected};

/// Passes each reason against the node to `refuse`, and stops at its first error.
pub(super) fn filter<E>(
    class: &Class,
    node: &NodeInfo,
    mut refuse: impl FnMut(Reason) -> Result<(), E>,
) -> Result<(), E> {
    let Class { profile, rules, .. } = class;
    if class.named_nodes.as_ref().is_some_and(|named| named.binary_search(&node.id).is_err()) {
        refuse(Reason::NotNamed)?;
    }
    if node.unschedulable && profile.runs(Plugin::NodeUnschedulable) && !tolerates_cordon(class) {
        refuse(Reason::Cordoned)?;
    }
    if profile.runs(Plugin::TaintToleration) && rules.blocking_taint(node).is_some() {
        refuse(Reason::Taint)?;
    }
    if profile.runs(Plugin::NodeAffinity) && !profile.added_affinity.allows(&node.object) {
        refuse(Reason::EnforcedAffinity)?;
    }
    if profile.runs(Plugin::NodeAffinity) && !rules.selects(node) {
        refuse(Reason::NodeAffinity)?;
    }
    Ok(())
}

fn tolerates_cordon(class: &Class) -> bool {
    let cordon =
        Taint { key: UNSCHEDULABLE.into(), value: String::new(), effect: "NoSchedule".into() };
    injected(Bug::CordonIgnored) || tolerated(&class.template.tolerations, &cordon)
}

/// Counts the node's untolerated `PreferNoSchedule` taints, and sums the weights of the preferred
/// terms that it matches.
pub(crate) fn raw_scores(class: &Class, node: &NodeInfo) -> NodeScores {
    let repels = |taint: &&Taint| {
        taint.effect == "PreferNoSchedule" && !tolerated(&class.template.tolerations, taint)
    };
    NodeScores {
        soft_taints: node.taints.iter().filter(repels).count() as i64,
        preference: class.rules.affinity.preference(&node.object)
            + class.profile.added_affinity.preference(&node.object),
    }
}

/// Prefers nodes with the fewest untolerated `PreferNoSchedule` taints.
pub(super) fn score_taints(_: Cycle<'_>, candidates: &[Candidate<'_>], scores: &mut Vec<i64>) {
    let raw = candidates.iter().map(|candidate| candidate.raw.soft_taints);
    scores.extend(percent_of_highest(raw).map(|percent| SCORE_MAX - percent));
}

/// Prefers nodes by the weights of the preferred node affinity terms that they match.
pub(super) fn score_affinity(
    Cycle { class, .. }: Cycle<'_>,
    candidates: &[Candidate<'_>],
    scores: &mut Vec<i64>,
) {
    if class.rules.affinity.has_preferences() || class.profile.added_affinity.has_preferences() {
        scores.extend(percent_of_highest(
            candidates.iter().map(|candidate| candidate.raw.preference),
        ));
    }
}

fn percent_of_highest(raw: impl Iterator<Item = i64> + Clone) -> impl Iterator<Item = i64> {
    let highest = raw.clone().fold(1, i64::max);
    raw.map(move |value| value * SCORE_MAX / highest)
}
