//! Tells a pod where the API servers are if cluster IPs do not work on its node.
use api::unstructured::{list, text};
use serde_json::Value;
use std::sync::Arc;

/// Returns the value of `API_SERVERS_VARIABLE` from the EndpointSlices of the Service
/// `kubernetes`.
pub(crate) fn api_servers(slices: &[Arc<Value>]) -> String {
    let servers = slices.iter().flat_map(|slice| {
        let server =
            |endpoint| format!("{}:{}", text(endpoint, "/addresses/0"), slice["ports"][0]["port"]);
        list(slice, "/endpoints").iter().map(server)
    });
    servers.collect::<Vec<_>>().join(",")
}
