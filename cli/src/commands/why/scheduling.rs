//! Prints the scheduler's result for each node.
use crate::escape::escape;
use crate::output;
use debugger::why::answer::{NodeExplanation, Placement, Scheduling};
use std::collections::{BTreeMap, BTreeSet};

/// The text names this many nodes in each list. The JSON has all of them.
const NODES_SHOWN: usize = 5;

pub(super) fn sections(Scheduling { revision, placement }: &Scheduling) -> Vec<String> {
    let (feasible, refused): (Vec<_>, Vec<_>) =
        placement.nodes.iter().partition(|node| node.refused_by.is_none());
    let share = |some: usize| format!("{some} of {} at revision {revision}", placement.nodes.len());
    let mut sections = vec![preemption(placement).map(|line| escape(&line) + "\n").collect()];
    if !feasible.is_empty() {
        let share = share(feasible.len());
        let scores = scores(&feasible);
        sections.push(format!("Feasible nodes ({share}), best first:\n{scores}"));
    }
    if !refused.is_empty() {
        sections.push(format!("Refused nodes ({}):\n{}", share(refused.len()), refusals(&refused)));
    }
    if !placement.remedies.is_empty() {
        let remedies = placement.remedies.iter().map(|remedy| format!("- {}\n", escape(remedy)));
        sections.push(format!("What would have to change:\n{}", remedies.collect::<String>()));
    }
    sections
}

fn preemption(placement: &Placement) -> impl Iterator<Item = String> {
    let Placement { nominated_node, victims, .. } = placement;
    let lines = [
        nominated_node.as_ref().map(|node| format!("Nominated node: {node}")),
        (!victims.is_empty()).then(|| format!("Victims of preemption: {}", victims.join(", "))),
    ];
    lines.into_iter().flatten()
}

/// A table of the best nodes with the weighted score of each plugin.
fn scores(nodes: &[&NodeExplanation]) -> String {
    let best = &nodes[..nodes.len().min(NODES_SHOWN)];
    let plugins: BTreeSet<&str> =
        best.iter().flat_map(|node| node.scores.keys()).map(String::as_str).collect();
    let mut rows =
        vec![["NODE", "TOTAL"].iter().chain(&plugins).map(ToString::to_string).collect()];
    for node in best {
        let scores =
            plugins.iter().map(|plugin| node.scores.get(*plugin).unwrap_or(&0).to_string());
        rows.push([node.name.clone(), node.total.to_string()].into_iter().chain(scores).collect());
    }
    output::columns(&rows)
}

/// A table of the refused nodes, grouped by filter and reason.
fn refusals(nodes: &[&NodeExplanation]) -> String {
    let mut groups: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for node in nodes {
        groups
            .entry((node.refused_by.clone().unwrap_or_default(), node.reasons.join(", ")))
            .or_default()
            .push(&node.name);
    }
    let mut rows = vec![["FILTER", "REASON", "NODES"].map(String::from).to_vec()];
    for ((filter, reason), names) in groups {
        let (shown, rest) = names.split_at(names.len().min(NODES_SHOWN));
        let more =
            if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
        rows.push(vec![filter, reason, shown.join(", ") + &more]);
    }
    output::columns(&rows)
}
