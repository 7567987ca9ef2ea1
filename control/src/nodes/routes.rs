//! Extracts from each Node the route that other nodes need: its pod CIDR and address. Sending whole
//! Nodes to all nodes would be quadratic work.
use api::typed::NodeAddressType;
use api::typed::core_v1::Node;
use bytes::Bytes;
use model::object::Object;
use model::revision::Revision;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, PoisonError};

/// The resource name of routes in node updates. No API resource has this name.
pub(crate) const ROUTES: &str = "routes";

/// A cache for all sessions, so that each Node revision is parsed once.
#[derive(Debug, Default)]
pub(crate) struct RouteCache(Mutex<BTreeMap<Arc<str>, (Revision, Option<Bytes>)>>);

impl RouteCache {
    /// The route to `node` as JSON: `{"metadata": {"name": …}, "range": …, "address": …}`. `None`
    /// until it has a pod CIDR and an IPv4 address.
    pub(crate) fn to(&self, node: &Object) -> Option<Bytes> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((revision, route)) = known.get(&node.key.name)
            && *revision == node.revision
        {
            return route.clone();
        }
        let route = read(Node::new(&node.value())).map(|route| Bytes::from(route.to_string()));
        known.insert(node.key.name.clone(), (node.revision, route.clone()));
        route
    }

    /// Drops the route of a deleted node.
    pub(crate) fn forget(&self, node: &str) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(node);
    }
}

fn read(node: Node<'_>) -> Option<Value> {
    let range = Some(node.spec().pod_cidr()).filter(|range| !range.is_empty())?;
    let addresses = node.status().addresses().iter();
    let address: Ipv4Addr = addresses
        .filter(|address| address.r#type() == NodeAddressType::InternalIP)
        .find_map(|address| address.address().parse().ok())?;
    Some(json!({
        "metadata": {"name": node.metadata().name()},
        "range": range, "address": address.to_string(),
    }))
}
