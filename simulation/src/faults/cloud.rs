//! Faults of the cloud provider. They are drawn only for a scenario with the workload `cloud`.
use super::fault::{AGENTS, Fault, FaultTarget, PlannedFault, draw_agent};
use crate::adapters::cloud::{CloudFault, ZONES};

pub(super) const THROTTLED: Fault = Fault {
    name: "cloud-throttled",
    description: "the cloud provider refuses most calls, because there are too many",
    rate: 400,
    lasts: (2_000, 25_000),
    amount_max: 0,
    sets_state: true,
    draw: |_, size| (size.nodes > 0).then(|| (Vec::new(), 0)),
    begin: |cluster, _| set(cluster, CloudFault::Throttled, true),
    undo: |cluster, _| set(cluster, CloudFault::Throttled, false),
};

pub(super) const LOST_REPLIES: Fault = Fault {
    name: "cloud-lost-replies",
    description: "calls take effect in the cloud, but fail or never return",
    begin: |cluster, _| set(cluster, CloudFault::LostReplies, true),
    undo: |cluster, _| set(cluster, CloudFault::LostReplies, false),
    ..THROTTLED
};

pub(super) const LATE_CALLS: Fault = Fault {
    name: "cloud-late-calls",
    description: "calls fail, and reach the cloud up to 15 s later, also when their leader is gone",
    begin: |cluster, _| set(cluster, CloudFault::LateCalls, true),
    undo: |cluster, _| set(cluster, CloudFault::LateCalls, false),
    ..THROTTLED
};

pub(super) const STALE_LISTS: Fault = Fault {
    name: "cloud-stale-lists",
    description: "the cloud's lists do not show new machines and load balancers, or deletions",
    begin: |cluster, _| set(cluster, CloudFault::StaleLists, true),
    undo: |cluster, _| set(cluster, CloudFault::StaleLists, false),
    ..THROTTLED
};

pub(super) const UNLISTED_MACHINE: Fault = Fault {
    name: "unlisted-machine",
    description: "a node's agent stops, and the cloud's lists lack its machine, which still runs",
    lasts: (20_000, 29_000),
    sets_state: false,
    draw: draw_agent,
    begin: |cluster, step| {
        for node in step.nodes() {
            cluster.down(node, false);
            set(cluster, CloudFault::Unlisted(node.0 - AGENTS), true);
        }
    },
    undo: |cluster, step| {
        for node in step.nodes() {
            set(cluster, CloudFault::Unlisted(node.0 - AGENTS), false);
            cluster.up(node);
        }
    },
    ..THROTTLED
};

pub(super) const REPLACED_MACHINE: Fault = Fault {
    name: "replaced-machine",
    description: "the cloud replaces a node's machine under its name, by one in the other zone",
    sets_state: false,
    draw: draw_agent,
    begin: |cluster, step| {
        for node in step.nodes() {
            cluster.down(node, true);
            cluster.reinstall(node);
            cluster.cloud().inspect(|cloud| cloud.replace(node.0 - AGENTS));
        }
    },
    undo: |cluster, step| step.nodes().for_each(|node| cluster.up(node)),
    ..THROTTLED
};

pub(super) const LOST_MACHINE: Fault = Fault {
    name: "lost-machine",
    description: "the cloud destroys a machine that Rutter has added, unless volumes are in use",
    rate: 200,
    sets_state: false,
    begin: |cluster, _| cluster.destroy_added_machine(),
    undo: |_, _| {},
    ..THROTTLED
};

pub(super) const LOST_LOAD_BALANCERS: Fault = Fault {
    name: "lost-load-balancers",
    description: "somebody deletes all load balancers in the cloud",
    begin: |cluster, _| cluster.cloud().iter().for_each(|cloud| cloud.destroy_load_balancers()),
    ..LOST_MACHINE
};

pub(super) const ZONE_DOWN: Fault = Fault {
    name: "zone-down",
    description: "all machines of a zone (1 or 2) are off, and the cloud creates none there",
    rate: 300,
    amount_max: ZONES.len() as u64,
    draw: |random, size| (size.nodes > 0).then(|| (Vec::new(), random.between(1, 2))),
    begin: |cluster, step| set(cluster, zone(step), true),
    undo: |cluster, step| set(cluster, zone(step), false),
    ..THROTTLED
};

/// All kinds of this module.
pub(super) const ALL: [&Fault; 9] = [
    &THROTTLED,
    &LOST_REPLIES,
    &LATE_CALLS,
    &STALE_LISTS,
    &UNLISTED_MACHINE,
    &REPLACED_MACHINE,
    &LOST_MACHINE,
    &LOST_LOAD_BALANCERS,
    &ZONE_DOWN,
];

fn set(cluster: &dyn FaultTarget, fault: CloudFault, is_active: bool) {
    cluster.cloud().inspect(|cloud| cloud.set_fault(fault, is_active));
}

fn zone(step: &PlannedFault) -> CloudFault {
    CloudFault::ZoneDown(usize::from(step.amount == 2))
}
