//! The usable endpoints of all Services, from their EndpointSlices. Pure.
use api::typed::discovery_v1::{Endpoint, EndpointPort, EndpointSlice};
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

fn qualified(slice: EndpointSlice<'_>, name: &str) -> String {
    format!("{}/{name}", slice.metadata().namespace())
}

impl EndpointIndex {
    /// Adds a slice that is not in the index, and returns its Service.
    pub(super) fn insert(&mut self, slice: EndpointSlice<'_>) -> String {
        let port =
            |port: EndpointPort<'_>| Some((port.name().to_owned(), port.port()?.try_into().ok()?));
        let address = |endpoint: Endpoint<'_>| {
            let conditions = endpoint.conditions();
            let ready = conditions.ready().unwrap_or(true);
            let draining =
                conditions.serving() == Some(true) && conditions.terminating() == Some(true);
            (ready || draining).then_some((endpoint.addresses().first()?.parse().ok()?, ready))
        };
        let ports = slice.ports().iter().filter_map(port).collect();
        let addresses = slice.endpoints().iter().filter_map(address).collect();

        let name = qualified(slice, slice.metadata().name());
        let service = slice.metadata().labels().get("kubernetes.io/service-name");
        let service = qualified(slice, service.unwrap_or_default());
        self.slices
            .entry(service.clone())
            .or_default()
            .insert(name.clone(), SliceEndpoints { ports, addresses });
        self.services.insert(name, service.clone());
        service
    }

    /// Removes the slice of this name, and returns the Service that it belonged to.
    pub(super) fn remove(&mut self, slice: EndpointSlice<'_>) -> Option<String> {
        let (name, service) =
            self.services.remove_entry(&qualified(slice, slice.metadata().name()))?;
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
    use serde_json::{Value, json};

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
        let terminating = json!({"ready": false, "serving": true, "terminating": true});
        index.insert(EndpointSlice::new(&ready));
        index.insert(EndpointSlice::new(&slice("10.0.0.2", terminating)));
        index.insert(EndpointSlice::new(&slice("10.0.0.3", json!({"ready": false}))));
        assert_eq!(index.endpoints("a/web", "http"), [SocketAddr::from(([10, 0, 0, 1], 80))]);
        assert_eq!(index.remove(EndpointSlice::new(&ready)).as_deref(), Some("a/web"));
        assert_eq!(index.endpoints("a/web", "http"), [SocketAddr::from(([10, 0, 0, 2], 80))]);
        assert!(index.endpoints("b/web", "http").is_empty());
    }
}
