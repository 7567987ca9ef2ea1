//! Starts the updates of the node's network, and passes their results to the other parts of the
//! sync loop.
use super::context::NodeContext;
use super::events::Event;
use super::loop_event::LoopEvent;
use super::network_sync::{NetworkPart, NetworkSync, dns_config_key};
use super::node_address::NodeAddress;
use super::object_cache::{ObjectKey, POLICY_RESOURCES, ROUTES};
use super::pod_manager::PodManager;
use super::pod_state::PodState;
use super::registration::Registration;
use super::{clock, pod_worker, policy_sync, restrictions};
use crate::pod::eviction::{Eviction, EvictionCause};
use crate::runtime::{RuntimeError, SandboxView};
use api::typed::core_v1::{ConfigMap, Node, Pod, Service};
use api::typed::discovery_v1::EndpointSlice;
use api::typed::networking_v1::ServiceCIDR;
use model::revision::Millis;

/// Schedules the updates that a changed object requires.
pub(super) fn handle_change(
    key: &ObjectKey,
    network: &mut NetworkSync,
    context: &NodeContext,
    now: Millis,
) {
    let parts: &[NetworkPart] = match key.resource.as_str() {
        Pod::RESOURCE => return network.schedule_for_pod(&context.cache, now),
        ROUTES => return network.schedule_routes(&key.name, &context.cache, now),
        Service::RESOURCE | EndpointSlice::RESOURCE => &[NetworkPart::Services, NetworkPart::Dns],
        ServiceCIDR::RESOURCE => &NetworkPart::ALL,
        Node::RESOURCE if key.name == context.interfaces.node => &NetworkPart::ALL,
        ConfigMap::RESOURCE if *key == dns_config_key() || *key == ObjectKey::parts() => {
            &NetworkPart::ALL
        }
        resource if POLICY_RESOURCES.contains(&resource) => &[NetworkPart::Policies],
        _ => return,
    };
    network.schedule(parts, now);
}

/// Runs each update that is due in its own task.
pub(super) fn start_updates(
    network: &mut NetworkSync,
    pods: &PodManager,
    context: &mut NodeContext,
    now: Millis,
) {
    while let Some(part) = network.begin_due(&mut context.cache, now) {
        let NodeContext { cache, defaults, tasks, .. } = &*context;
        let update =
            network.update(part, cache, context.pod_range(), &defaults.domain, pods.iter());
        tasks.spawn(part.name(), async move { LoopEvent::NetworkUpdated(part, update.await) });
    }
}

/// Calls [`pod_worker::finish_listing`], and updates the policies if the pod's address has changed.
pub(super) fn finish_listing(
    network: &mut NetworkSync,
    state: &mut PodState,
    listing: Result<Vec<SandboxView>, RuntimeError>,
    context: &NodeContext,
    now: Millis,
) -> bool {
    let family = context.machine.families.primary();
    let address = policy_sync::address(state, family);
    let is_listed = pod_worker::finish_listing(state, listing, context, now);
    if policy_sync::address(state, family) != address {
        network.schedule_for_pod(&context.cache, now);
    }
    is_listed
}

/// Applies the machine's new address to the network, and syncs the pods, whose statuses name it.
pub(super) fn follow(
    address: NodeAddress,
    network: &mut NetworkSync,
    pods: &mut PodManager,
    context: &mut NodeContext,
) {
    network.schedule(&NetworkPart::ALL, clock::now());
    context.machine.ip = address.ip;
    context.machine.kubelet_port = address.kubelet_port;
    context.machine.secondary_ip = address.secondary_ip;
    network.set_addresses(&context.machine);
    for state in pods.iter_mut() {
        pod_worker::request_sync(state, context);
    }
}

/// Reports that the problem of a part has changed.
pub(super) fn report(
    network: &NetworkSync,
    part: NetworkPart,
    registration: &mut Registration,
    context: &mut NodeContext,
) {
    if context.outbox.connected {
        if part.condition().is_some() {
            registration.update_now();
        }
        context.outbox.record_network_events(network, part, &context.cache);
    }
}

/// Syncs the pods that have waited for an update of the policies, and records its failure on them.
pub(super) fn sync_waiting_pods(
    network: &mut NetworkSync,
    pods: &mut PodManager,
    context: &mut NodeContext,
) {
    evict_unfiltered_pods(pods, context);
    for uid in network.policies.take_waiting() {
        let Some(state) = pods.get_mut(&uid) else { continue };
        if let Some(problem) =
            network.problem(NetworkPart::Policies).filter(|problem| problem.failed)
        {
            let event = Event::warning("NetworkPolicyNotApplied", "", problem.message.clone());
            context.outbox.record_pod_event(state, &event);
        }
        pod_worker::request_sync(state, context);
    }
}

/// Ends the running pods that a NetworkPolicy has begun to select, if the node cannot enforce it.
fn evict_unfiltered_pods(pods: &mut PodManager, context: &NodeContext) {
    if !restrictions::lacks_packet_filter(context) {
        return;
    }
    for state in pods.iter_mut().filter(|state| restrictions::may_run(state)) {
        let Some(message) = restrictions::unenforced_policy(state, context) else { continue };
        if state.evict(Eviction::immediate(EvictionCause::UnenforcedPolicy, message, clock::now()))
        {
            pod_worker::request_sync(state, context);
        }
    }
}
