//! Plans a DaemonSet's rolling update within `maxUnavailable` and `maxSurge`. It runs only when no
//! node lacks a pod or has too many.
use super::nodes::{NodePods, Nodes};
use super::pods_per_node::PodChanges;
use super::strategy::UpdateStrategy;
use crate::framework::pods::Pod;

/// Returns a node's new and old pod, ignoring terminating pods. Returns `None` if there are several
/// of either; `pods_per_node` deletes those.
fn new_and_old<'a>(
    node: &'a NodePods,
    rules: &UpdateStrategy,
) -> Option<(Option<&'a Pod>, Option<&'a Pod>)> {
    let staying = node.pods.iter().filter(|pod| pod.object.facet.deleting.is_none());
    let (new, old): (Vec<&Pod>, Vec<&Pod>) = staying.partition(|pod| rules.updated(pod));
    (new.len() < 2 && old.len() < 2).then(|| (new.first().copied(), old.first().copied()))
}

/// Plans the next step of the update.
pub(super) fn plan(nodes: &Nodes, rules: &UpdateStrategy) -> PodChanges {
    let wanted =
        i64::try_from(nodes.values().filter(|node| node.runs()).count()).unwrap_or(i64::MAX);
    // Skip ineligible nodes without pods.
    let part = |node: &&NodePods| node.runs() || !node.pods.is_empty();
    match rules.surge(wanted) {
        0 => plan_without_surge(nodes.values().filter(part), rules, rules.unavailable(wanted)),
        surge => plan_with_surge(nodes.iter().filter(|(_, node)| part(node)), rules, surge, wanted),
    }
}

/// Updates without surge. Deletes unavailable old pods at once, and available ones while fewer than
/// `allowed` are unavailable.
fn plan_without_surge<'a>(
    nodes: impl Iterator<Item = &'a NodePods>,
    rules: &UpdateStrategy,
    allowed: i64,
) -> PodChanges {
    let mut plan = PodChanges::default();
    let mut missing = 0;
    let mut candidates = Vec::new();
    for node in nodes {
        match new_and_old(node, rules) {
            Some((None, Some(old))) if rules.available(old) => candidates.push(old.clone()),
            Some((None, Some(old))) => {
                plan.delete.push(old.clone());
                missing += 1;
            }
            Some((Some(new), None)) if rules.available(new) => {}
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
    rules: &UpdateStrategy,
    surge: i64,
    wanted: i64,
) -> PodChanges {
    let mut plan = PodChanges::default();
    let (mut surging, mut available) = (0, 0);
    let (mut candidates, mut leaving) = (Vec::new(), Vec::new());
    for (name, node) in nodes {
        let Some((new, old)) = new_and_old(node, rules) else {
            surging += 1;
            continue;
        };
        available += i64::from(old.or(new).is_some_and(|pod| rules.available(pod)));
        let Some(old) = old else { continue };
        match new {
            Some(new) if rules.available(new) => plan.delete.push(old.clone()),
            Some(_) => surging += 1,
            None => match (rules.available(old), node.runs()) {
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
