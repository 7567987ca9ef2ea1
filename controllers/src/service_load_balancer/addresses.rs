//! Chooses the nodes whose addresses a load balancer has.
use crate::limits::LOAD_BALANCER_NODES;
use api::typed::core_v1::{Node, NodeAddress, NodeCondition, Service};
use api::typed::discovery_v1::{Endpoint, EndpointSlice};
use api::typed::{FromJson, List, NodeAddressType, TrafficPolicy};
use core::net::Ipv4Addr;
use model::object::Object;

use std::collections::BTreeSet;
use std::sync::Arc;
use store::view::View;

pub(super) const SERVICE_LABEL: &str = "kubernetes.io/service-name";
pub(super) const EXCLUDE_LABEL: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

/// Returns the node's internal IPv4 address, if the node may receive the traffic of load balancers.
pub(super) fn of_node(node: &Object) -> Option<Ipv4Addr> {
    if node.facet.deleting.is_some() || node.facet.label(EXCLUDE_LABEL).is_some() {
        return None;
    }
    // This runs for every change of a Node, so it decodes only two fields.
    let addresses = Node::FIELD.status().addresses().decode(node);
    let address = List::<NodeAddress<'_>>::from_json(&addresses)
        .iter()
        .filter(|address| address.r#type() == NodeAddressType::InternalIP)
        .find_map(|address| address.address().parse().ok())?;
    let conditions = Node::FIELD.status().conditions().decode(node);
    List::<NodeCondition<'_>>::from_json(&conditions)
        .iter()
        .any(|condition| condition.r#type() == "Ready" && condition.status().is_true())
        .then_some(address)
}

/// Returns the Service's addresses, sorted. Under `externalTrafficPolicy: Local` they belong to the
/// nodes with a serving endpoint. Until there is such a node any node qualifies, so that the
/// Service has an address before its pods start.
pub(super) fn of_service(view: &View, service: Service<'_>) -> Vec<Ipv4Addr> {
    let local = service.spec().external_traffic_policy() == TrafficPolicy::Local;
    let names = if local { nodes_with_endpoints(view, service) } else { BTreeSet::new() };
    let preferred = of_nodes(names.iter().filter_map(|name| view.get(Node::RESOURCE, "", name)));
    if preferred.is_empty() { of_nodes(view.list(Node::RESOURCE, None)) } else { preferred }
}

fn of_nodes<'a>(nodes: impl Iterator<Item = &'a Arc<Object>>) -> Vec<Ipv4Addr> {
    // The nodes of one machine have the same address.
    let distinct: BTreeSet<Ipv4Addr> =
        nodes.filter_map(|node| of_node(node)).take(LOAD_BALANCER_NODES).collect();
    distinct.into_iter().collect()
}

/// Returns the names of the nodes that have a serving endpoint of the Service.
fn nodes_with_endpoints(view: &View, service: Service<'_>) -> BTreeSet<String> {
    let namespace = service.metadata().namespace();
    let name = service.metadata().name();
    let mut nodes = BTreeSet::new();
    for slice in view
        .list(EndpointSlice::RESOURCE, Some(namespace))
        .filter(|slice| slice.facet.label(SERVICE_LABEL) == Some(name))
    {
        let slice = slice.value();
        let serving = EndpointSlice::new(&slice).endpoints().iter().filter(serves);
        nodes.extend(serving.map(|endpoint| endpoint.node_name().to_owned()));
    }
    nodes
}

/// Whether the endpoint answers. A terminating one counts while it serves, so that its node keeps
/// its place among the addresses until the pod stops.
fn serves(endpoint: &Endpoint<'_>) -> bool {
    endpoint.conditions().ready() != Some(false) || endpoint.conditions().serving() == Some(true)
}
