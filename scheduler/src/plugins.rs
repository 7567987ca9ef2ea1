//! Runs the scheduling plug-ins: the filters in Kubernetes' order, and the weighted scores.
//!
//! Scores are integers from 0 to 100. Where Kubernetes computes them with floats, the plug-ins use
//! only operations whose results IEEE 754 defines exactly, so every member and every replay selects
//! the same node.
pub(crate) mod cycle;
mod image_locality;
pub(crate) mod inter_pod_affinity;
pub(crate) mod node_affinity;
pub(crate) mod node_resources;
mod pod_topology_spread;
pub(crate) mod reason;
pub(crate) mod volume_binding;

use crate::class::Class;
use crate::cluster::node::{NodeInfo, NodeRef};
use crate::profile::Plugin;
use cycle::{Candidate, Cycle, Overlay};
use reason::Reason;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::convert::Infallible;

/// Runs all filters. The pod must fit both with and without the nominated pods, which may never
/// arrive.
pub(crate) fn filter(cycle: Cycle<'_>, node: NodeRef<'_>, overlay: &Overlay) -> Result<(), Reason> {
    let with_nominated = add_nominated(cycle, node, overlay);
    filter_by_node(cycle, node, &with_nominated)?;
    filter_by_topology(cycle, node.info, &with_nominated)?;
    // Fewer pods cannot break the other filters, but a nominated pod may have satisfied an
    // affinity.
    match with_nominated {
        Cow::Owned(_) => filter_by_topology(cycle, node.info, overlay),
        Cow::Borrowed(_) => Ok(()),
    }
}

/// Returns the error of `filter`, followed by those of the later plug-ins.
pub(crate) fn obstacles(cycle: Cycle<'_>, node: NodeRef<'_>) -> BTreeSet<Reason> {
    let class = cycle.class;
    let unchanged = Overlay::default();
    let overlay = add_nominated(cycle, node, &unchanged);
    let results = [
        filter(cycle, node, &unchanged),
        node_resources::filter(class, node, &overlay),
        node_resources::filter_requests(class, node, &overlay),
        cycle
            .volumes
            .map_or(Ok(()), |volumes| volumes.filter(&class.profile, node, &overlay.claim_users)),
        pod_topology_spread::filter(cycle, node.info, &overlay),
        inter_pod_affinity::filter(cycle, node.info, &overlay),
    ];
    let mut reasons: BTreeSet<Reason> = results.into_iter().filter_map(Result::err).collect();
    let Ok(()) = node_affinity::filter::<Infallible>(class, node.info, |reason| {
        reasons.insert(reason);
        Ok(())
    });
    reasons
}

/// Adds to `overlay` the pods that wait for this node and have at least the class's priority. The
/// result is borrowed if there are none.
pub(crate) fn add_nominated<'a>(
    cycle: Cycle<'_>,
    node: NodeRef<'_>,
    overlay: &'a Overlay,
) -> Cow<'a, Overlay> {
    let mut overlay = Cow::Borrowed(overlay);
    for pod in node.state.nominated_from(cycle.class.template.priority) {
        overlay.to_mut().change(cycle, node.info, pod, 1);
    }
    overlay
}

/// Runs the filters that use no counters.
pub(crate) fn filter_by_node(
    cycle: Cycle<'_>,
    node: NodeRef<'_>,
    overlay: &Overlay,
) -> Result<(), Reason> {
    node_affinity::filter(cycle.class, node.info, Err)?;
    node_resources::filter(cycle.class, node, overlay)?;
    cycle
        .volumes
        .map_or(Ok(()), |volumes| volumes.filter(&cycle.class.profile, node, &overlay.claim_users))
}

/// Runs the filters that count pods in the node's domains.
fn filter_by_topology(cycle: Cycle<'_>, node: &NodeInfo, overlay: &Overlay) -> Result<(), Reason> {
    pod_topology_spread::filter(cycle, node, overlay)?;
    inter_pod_affinity::filter(cycle, node, overlay)
}

/// Reports the weighted scores of a node's resources. They do not depend on other nodes.
pub(crate) fn score_resources(
    class: &Class,
    node: NodeRef<'_>,
    mut report: impl FnMut(Plugin, i64),
) {
    let mut weigh = |plugin, score| match (class.profile.weight(plugin), score) {
        (0, _) | (_, None) => {}
        (weight, Some(score)) => report(plugin, i64::saturating_mul(weight, score)),
    };
    weigh(Plugin::NodeResourcesFit, Some(node_resources::score_fit(class, node)));
    weigh(Plugin::NodeResourcesBalancedAllocation, node_resources::score_balance(class, node));
}

/// Fills an empty list with one score for each candidate, unless the plug-in does not apply to the
/// pod.
type Scorer = fn(Cycle<'_>, &[Candidate<'_>], &mut Vec<i64>);

/// The plug-ins whose scores depend on other nodes too. `batch/index.rs` must put two nodes into
/// different groups if one of these can distinguish them.
const SCORERS: [(Plugin, Scorer); 5] = [
    (Plugin::TaintToleration, node_affinity::score_taints),
    (Plugin::NodeAffinity, node_affinity::score_affinity),
    (Plugin::PodTopologySpread, pod_topology_spread::score),
    (Plugin::InterPodAffinity, inter_pod_affinity::score),
    (Plugin::ImageLocality, image_locality::score),
];

/// Reports all other weighted scores, each with the position of its candidate.
pub(crate) fn score_candidates(
    cycle: Cycle<'_>,
    candidates: &[Candidate<'_>],
    mut report: impl FnMut(usize, Plugin, i64),
) {
    let mut scores = Vec::with_capacity(candidates.len());
    for (plugin, scorer) in SCORERS {
        let weight = cycle.class.profile.weight(plugin);
        if weight > 0 {
            scorer(cycle, candidates, &mut scores);
            for (position, score) in scores.drain(..).enumerate() {
                report(position, plugin, weight * score);
            }
        }
    }
}
