//! Decides when the agent creates or updates its Node object, and sends it (kubelet:
//! `syncNodeStatus`).
use super::clock;
use super::context::NodeContext;
use super::health::{HealthUpdate, NodeHealth};
use super::network_sync::{NetworkPart, NetworkSync, service_ranges};
use super::node_object::{self, NodeFacts};
use super::node_settings::SettingsWriter;
use super::pressure::Availability;
use super::shutdown;
use crate::facts::{self, FactConditions};
use crate::limits::{NODE_STATUS_EVERY, REGISTER_AGAIN, REPORT_AGAIN_AFTER};
use crate::network::checks::PathState;
use api::facts::{FactKind, FactReading};
use api::kinds::storage::csi_node::NODE_IDS;
use api::pod_range::Cidrs;
use api::typed::core_v1::Node;
use messages::{CsiNodeDriver, FromNode};
use model::injected_bugs::{Bug, injected};
use model::revision::Millis;

const NO_POD_CIDR: &str = "the node has no podCIDR yet";

#[derive(Default)]
pub(super) struct Registration {
    health: NodeHealth,
    facts: FactConditions,
    settings: SettingsWriter,
    has_checked_settings: bool,
    /// The time of the next update.
    at: Option<Millis>,
    /// The CSI drivers that have registered; `None` until the agent has looked for them.
    csi_drivers: Option<Vec<CsiNodeDriver>>,
}

impl Registration {
    /// Returns the time of the next update, or `None` without a session.
    pub(super) fn next_update(&self, context: &NodeContext) -> Option<Millis> {
        if context.outbox.connected { self.at } else { None }
    }

    /// Starts the periodic updates, unless they have started.
    pub(super) fn start(&mut self) {
        self.at.get_or_insert(Millis::EPOCH);
    }

    pub(super) fn stop(&mut self) {
        self.at = None;
    }

    pub(super) fn update_now(&mut self) {
        self.at = Some(Millis::EPOCH);
    }

    pub(super) fn update_soon(&mut self) {
        self.at = self.at.map(|at| at.min(clock::now() + REGISTER_AGAIN));
    }

    pub(super) fn set_csi_drivers(&mut self, drivers: Vec<CsiNodeDriver>, context: &NodeContext) {
        self.csi_drivers = Some(drivers);
        if context.outbox.connected {
            self.send_csi_drivers(context);
        }
    }

    /// Sends the list of CSI drivers, unless the node has never had one and so needs no CSINode.
    /// Each update of the Node repeats the message, so a lost one does no harm.
    fn send_csi_drivers(&self, context: &NodeContext) {
        let listed = context.node().and_then(|node| node.metadata().annotations().get(NODE_IDS));
        if let Some(drivers) = &self.csi_drivers
            && (listed.is_some() || !drivers.is_empty())
        {
            context.outbox.send(FromNode::CsiDrivers { drivers: drivers.clone() });
        }
    }

    pub(super) fn handle_health(&mut self, update: HealthUpdate) {
        // Without the taint, the replacement of an evicted pod could be scheduled here again.
        // A new node waits for its paths and for its trial pod, and either may end last.
        let is_urgent = matches!(
            update,
            HealthUpdate::Resources(_) | HealthUpdate::Paths(_) | HealthUpdate::StartProblem(_)
        );
        if self.health.apply(update) {
            let due = if is_urgent { Millis::EPOCH } else { clock::now() + REGISTER_AGAIN };
            self.at = self.at.map(|at| at.min(due));
        }
    }

    /// Updates the Node if its table of connections has crossed a threshold.
    pub(super) fn handle_conntrack(&mut self, table: Option<Availability>, context: &NodeContext) {
        // Without the stored Node, the fact of an earlier agent would begin anew.
        let Some(node) = context.node() else { return };
        self.facts.adopt(node.status().conditions().json());
        let reading = table.map_or(FactReading::Low, |Availability { free, total }| {
            facts::read_conntrack(total.saturating_sub(free), total)
        });
        if self.facts.observe(FactKind::ConntrackNearLimit, reading, rt::wall()) {
            self.update_soon();
        }
    }

    /// Gives the Node's podCIDR to the pod network, and updates the Node if its status is outdated.
    pub(super) fn handle_node_change(&mut self, context: &NodeContext) {
        let Some(node) = context.node() else {
            return tracing::warn!(
                "the Node object was deleted; start the agent with a new token to register again"
            );
        };

        let mut outdated = node_object::has_new_resources(node.status());
        // The leader may have set Unknown just when this session began.
        outdated |= node_object::is_ready(node).is_none();
        if context.interfaces.network.is_some()
            && let Some(cidr) = context.pod_cidr()
        {
            let interfaces = context.interfaces.clone();
            rt::blocking("pod CIDR", move || interfaces.set_pod_cidr(&cidr));
            // Answering every change would never end: two updates with different timestamps would
            // trigger each other.
            outdated |= node_object::is_ready(node) != Some(self.not_ready(context).is_none());
            // The node may now wait for its paths, and must not go on naming the old reason.
            let mut conditions = node.status().conditions().iter();
            outdated |= conditions.any(|condition| condition.message() == NO_POD_CIDR);
            outdated |= injected(Bug::RegistrationRepeated);
        }
        if outdated {
            self.update_now();
        }
    }

    /// Sends the Node object if an update is due.
    pub(super) fn send_due(&mut self, network: &NetworkSync, context: &NodeContext, now: Millis) {
        if self.next_update(context).is_none_or(|at| now < at) {
            return;
        }
        let facts = NodeFacts {
            name: &context.interfaces.node,
            machine: &context.machine,
            runtime: &context.runtime,
            images: self.health.images.as_deref(),
            not_ready: self.not_ready(context),
            paths: &self.health.paths,
            closed_ports: self.health.closed_ports.as_deref(),
            pressures: &self.health.pressures,
            network: &NetworkPart::ALL.map(|part| (part, network.problem(part))),
        };
        let mut node = node_object::build(&facts, context.node(), rt::wall());
        let counts =
            context.interfaces.devices.iter().flat_map(|devices| devices.counts().borrow().clone());
        for (resource, count) in counts {
            Node::FIELD.status().capacity().insert(&mut node, &resource, count.all.to_string());
            Node::FIELD.status().allocatable().insert(
                &mut node,
                &resource,
                count.healthy.to_string(),
            );
        }
        self.facts.add_to(Node::FIELD.status().json_mut(&mut node).expect("a Node has a status"));
        context.volumes_in_use.add_to(&mut node);
        let ips = context.machine.ips().join(",");
        self.settings.add_to(&mut node, &context.machine.node, &ips, context.node());
        if !self.has_checked_settings
            && let (Some(stored), Some(ranges)) = (context.node(), context.pod_range())
        {
            warn_of_settings(context, stored, ranges);
            self.has_checked_settings = true;
        }

        let sent = serde_json::value::to_raw_value(&node)
            .is_ok_and(|object| context.outbox.send(FromNode::Register { object }));
        self.send_csi_drivers(context);
        let pause = match (sent, context.volumes_in_use.is_pending()) {
            (false, _) => REGISTER_AGAIN,
            (true, true) => REPORT_AGAIN_AFTER,
            (true, false) => NODE_STATUS_EVERY,
        };
        self.at = Some(now + pause);
    }

    /// Returns the reason why the node cannot run pods, if there is one.
    fn not_ready(&self, context: &NodeContext) -> Option<&str> {
        if context.shutting_down_since.is_some() {
            return Some(shutdown::NOT_READY);
        }
        let lacks_cidr = context.runtime.pod_network && context.pod_cidr().is_none();
        let problem = self.health.runtime_down.as_deref().or(self.health.start_problem.as_deref());
        let message = if context.node().is_none_or(|node| node.spec().pod_cidr().is_empty()) {
            NO_POD_CIDR
        } else {
            "spec.podCIDRs does not match the cluster's IP families; delete the Node and join again"
        };
        problem.or(lacks_cidr.then_some(message)).or_else(|| self.path_problem(context))
    }

    fn path_problem(&self, context: &NodeContext) -> Option<&str> {
        match &self.health.paths {
            PathState::Working => None,
            PathState::Broken(message) => Some(message),
            // A restart of the agent must not take the running pods out of their Services.
            PathState::Untried if context.node().and_then(node_object::is_ready) == Some(true) => {
                None
            }
            PathState::Untried => Some("the node has not tried its pod network yet"),
        }
    }
}

/// Logs the operator's settings that do not fit the Node or its cluster.
fn warn_of_settings(context: &NodeContext, stored: Node<'_>, pod_ranges: Cidrs) {
    let machine = &context.machine;
    let keys = machine.node.unapplied(stored).join(",");
    if !keys.is_empty() {
        tracing::warn!(
            keys,
            "only a new Node gets labels and taints from flags; set these with kubectl"
        );
    }

    // The first two addresses and the last one belong to no pod.
    let addresses = (1_u64 << pod_ranges.pool().host_bits()) - 3;
    if addresses < machine.resources.pods_max {
        tracing::warn!(
            addresses,
            "the node's range is too small for --max-pods; further pods will wait for an address"
        );
    }

    for ip in &machine.node.external_ips {
        if pod_ranges.holds(*ip) || service_ranges(&context.cache).any(|range| range.holds(*ip)) {
            tracing::error!(
                %ip,
                "--node-external-ip lies in a range of pods or Services; choose another address"
            );
        }
    }
}
