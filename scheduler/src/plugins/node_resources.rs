//! Plug-ins for what a pod takes from its node: host ports, resources and inline disks
//! (upstream: `NodePorts`, `NodeResourcesFit`, `NodeResourcesBalancedAllocation`,
//! `VolumeRestrictions`).
use super::cycle::Overlay;
use super::reason::Reason;
use crate::class::Class;
use crate::cluster::node::NodeRef;
use crate::limits::SCORE_MAX;
use crate::pod::resources::Resource;
use crate::pod::template::Template;
use crate::profile::{Plugin, ScoringStrategy};

/// Checks host ports, requests and inline disks. That is Kubernetes' order, which decides the
/// reason in the pod's message.
pub(super) fn filter(class: &Class, node: NodeRef<'_>, overlay: &Overlay) -> Result<(), Reason> {
    let Class { profile, template, .. } = class;
    let conflicts = |shares: fn(&Template, &Template) -> bool| {
        node.state.pods().filter(|(pod, _)| shares(template, &pod.template)).count() as i64
    };
    let checks_ports = !template.ports.is_empty() && profile.runs(Plugin::NodePorts);
    if checks_ports && conflicts(Template::shares_port) + overlay.port_conflicts > 0 {
        return Err(Reason::Ports);
    }
    filter_requests(class, node, overlay)?;
    let checks_disks = !template.disks.is_empty() && profile.runs(Plugin::VolumeRestrictions);
    if checks_disks && conflicts(Template::shares_disk) + overlay.disk_conflicts > 0 {
        return Err(Reason::DiskInUse);
    }
    Ok(())
}

/// Checks that the node has enough of each requested resource. The error names all that it lacks,
/// and says whether even the empty node would be too small.
pub(super) fn filter_requests(
    class: &Class,
    node: NodeRef<'_>,
    overlay: &Overlay,
) -> Result<(), Reason> {
    let mut fits = true;
    let mut requests = 0;
    let mut exceeds_node = false;
    for (bit, (resource, amount)) in (0..).zip(&class.requests) {
        if *amount > free(node, overlay, resource) {
            fits = false;
            requests |= 1_u64.checked_shl(bit).unwrap_or(0);
            exceeds_node |=
                *resource != Resource::Pods && *amount > node.info.allocatable.get(resource);
        }
    }
    if fits { Ok(()) } else { Err(Reason::Insufficient { requests, exceeds_node }) }
}

#[inline]
pub(crate) fn free(node: NodeRef<'_>, overlay: &Overlay, resource: &Resource) -> i128 {
    node.info.allocatable.get(resource)
        - node.state.requested.get(resource)
        - overlay.requested.get(resource)
}

/// Returns the node's allocatable amount, if the scores consider the resource.
#[inline]
fn scored_capacity(class: &Class, node: NodeRef<'_>, resource: &Resource) -> Option<i64> {
    let considered = match resource {
        Resource::Pods => false,
        Resource::Cpu | Resource::Memory => true,
        Resource::Other(name) => {
            &**name == "ephemeral-storage" || class.template.requests.get(resource) > 0
        }
    };
    Some(node.info.allocatable.get(resource) as i64).filter(|capacity| considered && *capacity > 0)
}

fn at_most(sum: i128, capacity: i64) -> i64 {
    sum.min(capacity.into()) as i64
}

fn percent(part: i64, whole: i64) -> i64 {
    // A division of 128 bits is much slower, and only petabytes need it.
    part.checked_mul(100).map_or_else(
        || (i128::from(part) * 100 / i128::from(whole)) as i64,
        |scaled| scaled / whole,
    )
}

/// Scores the node's utilization with the pod on it, by the profile's strategy.
pub(super) fn score_fit(class: &Class, node: NodeRef<'_>) -> i64 {
    let shaped = matches!(class.profile.strategy, ScoringStrategy::RequestedToCapacityRatio(_));
    let mut sum = 0;
    let mut weights = 0;
    for (resource, weight) in &class.profile.scored_resources {
        let Some(capacity) = scored_capacity(class, node, resource) else { continue };
        let used = at_most(
            node.state.scored_requests.get(resource)
                + class.template.incoming_requests.get(resource),
            capacity,
        );
        let score = match &class.profile.strategy {
            ScoringStrategy::LeastAllocated => percent(capacity - used, capacity),
            ScoringStrategy::MostAllocated => percent(used, capacity),
            ScoringStrategy::RequestedToCapacityRatio(shape) => {
                interpolate(shape, percent(used, capacity))
            }
        };
        sum += weight * score;
        weights += if shaped && score == 0 { 0 } else { *weight };
    }
    // Only a shape's mean leaves out zeros and is rounded to the nearest integer.
    (sum + if shaped { weights / 2 } else { 0 }) / weights.max(1)
}

/// Returns the score on the line between the two nearest points of `shape`. Beyond the first or the
/// last point, that point's score applies.
fn interpolate(shape: &[(i64, i64)], utilization: i64) -> i64 {
    match shape.split_at(shape.partition_point(|(x, _)| *x < utilization)) {
        ([.., (x0, y0)], [(x1, y1), ..]) => y0 + (y1 - y0) * (utilization - x0) / (x1 - x0),
        ([.., (_, score)], []) | ([], [(_, score), ..]) => *score,
        ([], []) => 0,
    }
}

/// Scores how the pod changes the balance of the node's resources: 75 means no change. A pod that
/// requests none of them gets no score.
pub(super) fn score_balance(class: &Class, node: NodeRef<'_>) -> Option<i64> {
    let resources = &class.profile.balanced_resources;
    let requests = &class.template.requests;
    resources.iter().find(|(resource, _)| requests.get(resource) > 0)?;
    let before = balance(class, node, |_| 0);
    let after = balance(class, node, |resource| requests.get(resource));
    Some((3 * SCORE_MAX / 2 + after - before) / 2)
}

/// Scores how evenly the node's resources are used, if `added` is requested on top.
fn balance(class: &Class, node: NodeRef<'_>, added: impl Fn(&Resource) -> i128) -> i64 {
    let shares = class.profile.balanced_resources.iter().filter_map(|(resource, _)| {
        let capacity = scored_capacity(class, node, resource)?;
        let used = node.state.requested.get(resource) + added(resource);
        Some(at_most(used, capacity) as f64 / capacity as f64)
    });
    ((1.0 - standard_deviation(shares)) * SCORE_MAX as f64) as i64
}

#[inline]
fn standard_deviation(values: impl Iterator<Item = f64> + Clone) -> f64 {
    let mut first = values.clone();
    match (first.next(), first.next(), first.count()) {
        (Some(a), Some(b), 0) => (a - b).abs() / 2.0,
        (_, _, 0) => 0.0,
        (_, _, more) => {
            let count = (more + 2) as f64;
            let mean = values.clone().sum::<f64>() / count;
            (values.map(|value| (value - mean) * (value - mean)).sum::<f64>() / count).sqrt()
        }
    }
}
