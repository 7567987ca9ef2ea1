//! Faults of a node's machine: reboot, shutdown, reinstallation, failing volumes or pod network.
use super::fault::{Fault, draw_agent};
use crate::adapters::volumes::VolumeFault;

pub(super) const REBOOT: Fault = Fault {
    name: "reboot",
    description: "a node's machine loses power and restarts without running containers",
    rate: 400,
    lasts: (50, 25_000),
    amount_max: 0,
    sets_state: false,
    draw: draw_agent,
    begin: |cluster, step| {
        for node in step.nodes() {
            cluster.down(node, false);
            cluster.reboot(node);
        }
    },
    undo: |cluster, step| step.nodes().for_each(|node| cluster.up(node)),
};

pub(crate) const SHUTDOWN: Fault = Fault {
    name: "shutdown",
    description: "a node's agent stops its pods in order; at the end its machine reboots",
    rate: 150,
    lasts: (3_000, 25_000),
    begin: |cluster, step| step.nodes().for_each(|node| cluster.shut_down(node)),
    undo: |cluster, step| {
        (REBOOT.begin)(cluster, step);
        (REBOOT.undo)(cluster, step);
        step.nodes().for_each(|node| cluster.up(node));
    },
    ..REBOOT
};

pub(super) const REINSTALL: Fault = Fault {
    name: "reinstall",
    description: "a node's machine is replaced by an empty one with the same name",
    rate: 200,
    lasts: (500, 25_000),
    amount_max: 0,
    sets_state: false,
    draw: draw_agent,
    begin: |cluster, step| {
        for node in step.nodes() {
            cluster.down(node, true);
            cluster.reinstall(node);
        }
    },
    undo: |cluster, step| step.nodes().for_each(|node| cluster.up(node)),
};

pub(super) const FAILING_VOLUMES: Fault = Fault {
    name: "failing-volumes",
    description: "a node cannot set up or remove volumes",
    rate: 200,
    lasts: (500, 25_000),
    amount_max: 0,
    sets_state: true,
    draw: draw_agent,
    begin: |cluster, step| {
        step.nodes().for_each(|node| cluster.break_volumes(node, Some(VolumeFault::Broken)))
    },
    undo: |cluster, step| step.nodes().for_each(|node| cluster.break_volumes(node, None)),
};

pub(super) const FULL_VOLUMES: Fault = Fault {
    name: "full-volumes",
    description: "the disk of a node's volumes is full",
    rate: 100,
    begin: |cluster, step| {
        step.nodes().for_each(|node| cluster.break_volumes(node, Some(VolumeFault::Full)))
    },
    ..FAILING_VOLUMES
};

pub(super) const HUNG_VOLUMES: Fault = Fault {
    name: "hung-volumes",
    description: "a node's calls to mount, check or reclaim a volume hang",
    rate: 100,
    begin: |cluster, step| {
        step.nodes().for_each(|node| cluster.break_volumes(node, Some(VolumeFault::Hung)))
    },
    ..FAILING_VOLUMES
};

pub(super) const LOST_VOLUME_REPLIES: Fault = Fault {
    name: "lost-volume-replies",
    description: "the calls of a node's volume plug-in take effect, but report a failure",
    rate: 100,
    begin: |cluster, step| {
        step.nodes().for_each(|node| cluster.break_volumes(node, Some(VolumeFault::LostReplies)))
    },
    ..FAILING_VOLUMES
};

pub(super) const NO_POD_NETWORK: Fault = Fault {
    name: "no-pod-network",
    description: "a node cannot attach pods to the pod network",
    rate: 200,
    lasts: (500, 25_000),
    amount_max: 0,
    sets_state: true,
    draw: draw_agent,
    begin: |cluster, step| step.nodes().for_each(|node| cluster.break_network(node, true)),
    undo: |cluster, step| step.nodes().for_each(|node| cluster.break_network(node, false)),
};

pub(super) const FAILING_NETWORK_PLUGIN: Fault = Fault {
    name: "failing-network-plugin",
    description: "attaching a pod fails after it has taken an address, and detaching fails",
    rate: 100,
    begin: |cluster, step| step.nodes().for_each(|node| cluster.break_network_plugin(node, true)),
    undo: |cluster, step| step.nodes().for_each(|node| cluster.break_network_plugin(node, false)),
    ..NO_POD_NETWORK
};
