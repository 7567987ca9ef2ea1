//! Chooses the nodes whose addresses a load balancer has.
use crate::limits::LOAD_BALANCER_NODES;
use api::unstructured::{list, text};
use core::net::Ipv4Addr;
use model::object::Object;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use store::view::View;

pub(super) const SLICES: &str = "endpointslices.discovery.k8s.io";
pub(super) const SERVICE_LABEL: &str = "kubernetes.io/service-name";
pub(super) const EXCLUDE_LABEL: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

/// Returns the node's internal IPv4 address, if the node may receive the traffic of load balancers.
pub(super) fn of_node(node: &Object) -> Option<Ipv4Addr> {
    if node.facet.deleting.is_some() || node.facet.label(EXCLUDE_LABEL).is_some() {
        return None;
    }
    // This runs for every change of a Node, so it decodes only two fields.
    let addresses = node.value_at(&["status", "addresses"]);
    let mut internal =
        addresses.as_array()?.iter().filter(|address| address["type"] == "InternalIP");
    let address = internal.find_map(|address| text(address, "/address").parse().ok())?;
    let is_ready =
        |condition: &Value| condition["type"] == "Ready" && condition["status"] == "True";
    node.value_at(&["status", "conditions"]).as_array()?.iter().any(is_ready).then_some(address)
}

/// Returns the Service's addresses, sorted. Under `externalTrafficPolicy: Local` they belong to the
/// nodes with a serving endpoint. Until there is such a node any node qualifies, so that the
/// Service has an address before its pods start.
pub(super) fn of_service(view: &View, service: &Value) -> Vec<Ipv4Addr> {
    let local = service["spec"]["externalTrafficPolicy"] == "Local";
    let names = if local { nodes_with_endpoints(view, service) } else { BTreeSet::new() };
    let preferred = of_nodes(names.iter().filter_map(|name| view.get("nodes", "", name)));
    if preferred.is_empty() { of_nodes(view.list("nodes", None)) } else { preferred }
}

fn of_nodes<'a>(nodes: impl Iterator<Item = &'a Arc<Object>>) -> Vec<Ipv4Addr> {
    // The nodes of one machine have the same address.
    let distinct: BTreeSet<Ipv4Addr> =
        nodes.filter_map(|node| of_node(node)).take(LOAD_BALANCER_NODES).collect();
    distinct.into_iter().collect()
}

/// A terminating endpoint counts while it serves, so that its node answers until the pod stops.
fn nodes_with_endpoints(view: &View, service: &Value) -> BTreeSet<String> {
    let (namespace, name) = (text(service, "/metadata/namespace"), text(service, "/metadata/name"));
    let serves = |endpoint: &&Value| {
        endpoint["conditions"]["ready"] != false || endpoint["conditions"]["serving"] == true
    };
    let mut nodes = BTreeSet::new();
    for slice in view
        .list(SLICES, Some(namespace))
        .filter(|slice| slice.facet.label(SERVICE_LABEL) == Some(name))
    {
        let slice = slice.value();
        nodes.extend(
            list(&slice, "/endpoints")
                .iter()
                .filter(serves)
                .map(|one| text(one, "/nodeName").to_owned()),
        );
    }
    nodes
}
