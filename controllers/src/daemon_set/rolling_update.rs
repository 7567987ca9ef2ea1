//! Plans a DaemonSet's rolling update within `maxUnavailable` and `maxSurge`. It runs only when no
//! node lacks a pod or has too many.
use super::nodes::{NodePods, Nodes};
use super::pods_per_node::PodChanges;
use super::strategy::UpdateStrategy;
use crate::framework::pods::PodSummary;

/// Returns a node's new and old pod, ignoring terminating pods. Returns `None` if there are several
/// of either; `pods_per_node` deletes those.
fn new_and_old<'a>(
    node: &'a NodePods,
    strategy: &UpdateStrategy,
) -> Option<(Option<&'a PodSummary>, Option<&'a PodSummary>)> {
    let staying = node.pods.iter().filter(|pod| pod.object.facet.deleting.is_none());
    let (new, old): (Vec<&PodSummary>, Vec<&PodSummary>) =
        staying.partition(|pod| strategy.updated(pod));
    (new.len() < 2 && old.len() < 2).then(|| (new.first().copied(), old.first().copied()))
}

/// Plans the next step of the update.
pub(super) fn plan(nodes: &Nodes, strategy: &UpdateStrategy) -> PodChanges {
    let wanted =
        i64::try_from(nodes.values().filter(|node| node.runs()).count()).unwrap_or(i64::MAX);
    // Skip ineligible nodes without pods.
    let takes_part = |node: &&NodePods| node.runs() || !node.pods.is_empty();
    match strategy.surge(wanted) {
        0 => plan_without_surge(
            nodes.values().filter(takes_part),
            strategy,
            strategy.unavailable(wanted),
        ),
        surge => plan_with_surge(
            nodes.iter().filter(|(_, node)| takes_part(node)),
            strategy,
            surge,
            wanted,
        ),
    }
}

/// Updates without surge. Deletes unavailable old pods at once, and available ones while fewer than
/// `allowed` are unavailable.
fn plan_without_surge<'a>(
    nodes: impl Iterator<Item = &'a NodePods>,
    strategy: &UpdateStrategy,
    allowed: i64,
) -> PodChanges {
    let mut plan = PodChanges::default();
    let mut missing = 0;
    let mut candidates = Vec::new();
    for node in nodes {
        match new_and_old(node, strategy) {
            Some((None, Some(old))) if strategy.available(old) => candidates.push(old.clone()),
            Some((None, Some(old))) => {
                plan.delete.push(old.clone());
                missing += 1;
            }
            Some((Some(new), None)) if strategy.available(new) => {}
            // Any other node is not known to have one available pod, and uses up the budget.
            _ => missing += 1,
        }
    }
    let budget = usize::try_from(allowed - missing).unwrap_or(0);
    plan.delete.extend(candidates.into_iter().take(budget));
    plan
}

/// Updates with surge: creates the new pod before deleting the old one, on `surge` nodes at a time.
/// Nodes whose old pod is unavailable do not wait.
fn plan_with_surge<'a>(
    nodes: impl Iterator<Item = (&'a String, &'a NodePods)>,
    strategy: &UpdateStrategy,
    surge: i64,
    wanted: i64,
) -> PodChanges {
    let mut plan = PodChanges::default();
    let mut surging = 0;
    let mut available = 0;
    let mut candidates = Vec::new();
    let mut leaving = Vec::new();
    for (name, node) in nodes {
        let Some((new, old)) = new_and_old(node, strategy) else {
            surging += 1;
            continue;
        };
        available += i64::from(old.or(new).is_some_and(|pod| strategy.available(pod)));
        let Some(old) = old else { continue };
        match new {
            Some(new) if strategy.available(new) => plan.delete.push(old.clone()),
            Some(_) => surging += 1,
            None => match (strategy.available(old), node.runs()) {
                (false, true) => plan.create.push((name.clone(), 0)),
                (false, false) => plan.delete.push(old.clone()),
                (true, true) => candidates.push((name.clone(), 0)),
                (true, false) => leaving.push(old.clone()),
            },
        }
    }
    // A node that is no longer eligible keeps its pod until a pod on another node is available.
    plan.delete.extend(leaving.into_iter().take(usize::try_from(available - wanted).unwrap_or(0)));
    plan.create.extend(candidates.into_iter().take(usize::try_from(surge - surging).unwrap_or(0)));
    plan
}
