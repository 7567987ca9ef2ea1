//! Chooses the nodes whose addresses a load balancer has.
//!
//! A node that cannot open a port stays in the status. Only its Event reports the failure.
use crate::limits::LOAD_BALANCER_NODES;
use api::kinds::core::node::EXTERNAL_IPS;
use api::kinds::core::service::families::served_families;
use api::typed::core_v1::{Node, NodeAddress, NodeCondition, Service};
use api::typed::discovery_v1::{Endpoint, EndpointSlice};
use api::typed::{FromJson, List, NodeAddressType, TrafficPolicy};
use core::net::IpAddr;
use model::ip_family::IpFamily;
use model::object::Object;

use std::collections::BTreeSet;
use std::sync::Arc;
use store::view::View;

pub(super) const SERVICE_LABEL: &str = "kubernetes.io/service-name";
pub(super) const EXCLUDE_LABEL: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

/// Returns the node's addresses, if it may receive the traffic of load balancers. Those of
/// `--node-external-ip` come before the internal ones.
pub(super) fn of_node(node: &Object) -> Option<Vec<IpAddr>> {
    if node.facet.deleting.is_some() || node.facet.label(EXCLUDE_LABEL).is_some() {
        return None;
    }
    // This runs for every change of a Node, so it decodes only single fields.
    let addresses = Node::FIELD.status().addresses().decode(node);
    let of_type = |wanted: NodeAddressType| {
        let all = List::<NodeAddress<'_>>::from_json(&addresses).iter();
        all.filter(move |entry| entry.r#type() == wanted).map(|entry| entry.address())
    };
    let external =
        of_type(NodeAddressType::ExternalIP).filter(|address| is_served_by_agent(node, address));
    let usable = external.chain(of_type(NodeAddressType::InternalIP));
    // A text that is no address cannot be that of a load balancer.
    let usable: Vec<IpAddr> = usable.filter_map(|address| address.parse().ok()).collect();
    if usable.is_empty() {
        return None;
    }

    let conditions = Node::FIELD.status().conditions().decode(node);
    List::<NodeCondition<'_>>::from_json(&conditions)
        .iter()
        .any(|condition| condition.r#type() == "Ready" && condition.status().is_true())
        .then_some(usable)
}

fn is_served_by_agent(node: &Object, external: &str) -> bool {
    let annotations = Node::FIELD.metadata().annotations().decode(node);
    let listed = annotations[EXTERNAL_IPS].as_str();
    listed.is_some_and(|list| list.split(',').any(|address| address == external))
}

/// Returns the Service's addresses, sorted. Under `externalTrafficPolicy: Local` they belong to the
/// nodes with a serving endpoint, because no other node answers.
pub(super) fn of_service(view: &View, service: Service<'_>) -> Vec<IpAddr> {
    let local = is_local(service).then(|| nodes_with_endpoints(view, service));
    let of_family = |family| match &local {
        Some(names) => {
            of_nodes(names.iter().filter_map(|name| view.get(Node::RESOURCE, "", name)), family)
        }
        None => of_nodes(view.list(Node::RESOURCE, None), family),
    };
    served_families(view, service).into_iter().flat_map(of_family).collect()
}

/// Whether the Service has no address only because its pods do not serve.
pub(super) fn lacks_endpoints(view: &View, service: Service<'_>) -> bool {
    is_local(service) && nodes_with_endpoints(view, service).is_empty()
}

fn is_local(service: Service<'_>) -> bool {
    service.spec().external_traffic_policy() == TrafficPolicy::Local
}

fn of_nodes<'a>(nodes: impl Iterator<Item = &'a Arc<Object>>, family: IpFamily) -> Vec<IpAddr> {
    let addresses = nodes.filter_map(|node| of_node(node)?.into_iter().find(|ip| family.has(*ip)));
    // The nodes of one machine have the same address.
    let distinct: BTreeSet<IpAddr> = addresses.take(LOAD_BALANCER_NODES).collect();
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
