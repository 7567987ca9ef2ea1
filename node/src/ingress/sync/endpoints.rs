//! The usable endpoints of all Services, from their EndpointSlices. Pure.
use api::unstructured::{at, flag, list, number, text};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};

#[derive(Default)]
pub(super) struct EndpointIndex {
    /// The slices of each Service. All objects are named as `namespace/name`.
    slices: BTreeMap<String, BTreeMap<String, SliceEndpoints>>,
    /// The Service of each slice.
    services: BTreeMap<String, String>,
}

struct SliceEndpoints {
    ports: Vec<(String, u16)>,
    /// Each address, and whether it is ready. The others are terminating but still serve.
    addresses: Vec<(Ipv4Addr, bool)>,
}

fn qualified(slice: &Value, pointer: &str) -> String {
    format!("{}/{}", text(slice, "/metadata/namespace"), text(slice, pointer))
}

impl EndpointIndex {
    /// Adds a slice that is not in the index, and returns its Service.
    pub(super) fn insert(&mut self, slice: &Value) -> String {
        let port = |port: &Value| {
            Some((text(port, "/name").to_owned(), number(port, "/port")?.try_into().ok()?))
        };
        let address = |endpoint: &Value| {
            let ready = at(endpoint, "/conditions/ready").as_bool().unwrap_or(true);
            let draining =
                flag(endpoint, "/conditions/serving") && flag(endpoint, "/conditions/terminating");
            (ready || draining).then_some((text(endpoint, "/addresses/0").parse().ok()?, ready))
        };
        let ports = list(slice, "/ports").iter().filter_map(port).collect();
        let addresses = list(slice, "/endpoints").iter().filter_map(address).collect();
        let name = qualified(slice, "/metadata/name");
        let service = qualified(slice, "/metadata/labels/kubernetes.io~1service-name");
        self.slices
            .entry(service.clone())
            .or_default()
            .insert(name.clone(), SliceEndpoints { ports, addresses });
        self.services.insert(name, service.clone());
        service
    }

    /// Removes the slice of this name, and returns the Service that it belonged to.
    pub(super) fn remove(&mut self, slice: &Value) -> Option<String> {
        let (name, service) = self.services.remove_entry(&qualified(slice, "/metadata/name"))?;
        let slices = self.slices.get_mut(&service)?;
        slices.remove(&name);
        if slices.is_empty() {
            self.slices.remove(&service);
        }
        Some(service)
    }

    /// Returns the ready endpoints of a port in order, or the terminating ones if none is ready
    /// (KEP-1669).
    pub(super) fn endpoints(&self, service: &str, port: &str) -> Vec<SocketAddr> {
        let mut found = BTreeSet::new();
        for slice in self.slices.get(service).into_iter().flat_map(BTreeMap::values) {
            if let Some((_, number)) =
                slice.ports.iter().find(|(name, number)| name == port && *number != 0)
            {
                found.extend(
                    slice
                        .addresses
                        .iter()
                        .map(|(ip, ready)| (*ready, SocketAddr::from((*ip, *number)))),
                );
            }
        }
        let any_ready = found.iter().any(|(ready, _)| *ready);
        found
            .into_iter()
            .filter(|(ready, _)| *ready == any_ready)
            .map(|(_, address)| address)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn terminating_endpoints_are_used_only_if_none_is_ready() {
        let slice = |ip: &str, conditions: Value| {
            json!({
                "metadata": {
                    "namespace": "a", "name": ip,
                    "labels": {"kubernetes.io/service-name": "web"},
                },
                "ports": [{"name": "admin", "port": 81}, {"name": "http", "port": 80}],
                "endpoints": [{"addresses": [ip], "conditions": conditions}],
            })
        };
        let (mut index, ready) = (EndpointIndex::default(), slice("10.0.0.1", json!({})));
        index.insert(&ready);
        index.insert(&slice(
            "10.0.0.2",
            json!({"ready": false, "serving": true, "terminating": true}),
        ));
        index.insert(&slice("10.0.0.3", json!({"ready": false})));
        assert_eq!(index.endpoints("a/web", "http"), [SocketAddr::from(([10, 0, 0, 1], 80))]);
        assert_eq!(index.remove(&ready).as_deref(), Some("a/web"));
        assert_eq!(index.endpoints("a/web", "http"), [SocketAddr::from(([10, 0, 0, 2], 80))]);
        assert!(index.endpoints("b/web", "http").is_empty());
    }
}
