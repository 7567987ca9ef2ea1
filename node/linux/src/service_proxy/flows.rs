//! Decides which UDP flows a change of the Service rules has made wrong. Pure.
//!
//! A starting agent checks all flows, also those of Services that were deleted meanwhile.
use crate::conntrack::Flow;
use api::pod_range::Cidr;
use node::service_proxy::table::{Endpoint, PortTable, Protocol, ServicePort};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

/// An address and a port of a Service. A node port has no address.
pub type Frontend = (Option<IpAddr>, u16);

/// The Service port behind each UDP frontend.
pub(super) type Frontends = BTreeMap<Frontend, Arc<ServicePort>>;

/// If two Services claim a frontend, the same one wins as in the rules.
pub(super) fn frontends(table: &PortTable) -> Frontends {
    let udp = table.values().flatten().filter(|port| port.protocol == Protocol::Udp);
    let udp: Vec<Arc<ServicePort>> = udp.cloned().map(Arc::new).collect();
    let mut frontends = Frontends::new();
    let mut add = |frontend, port: &Arc<ServicePort>| {
        frontends.entry(frontend).or_insert_with(|| port.clone());
    };
    let kinds: [fn(&ServicePort) -> &BTreeSet<IpAddr>; 3] = [
        |port| &port.cluster_addresses,
        |port| &port.balancer_addresses,
        |port| &port.external_addresses,
    ];
    for (addresses, port) in kinds.iter().flat_map(|kind| udp.iter().map(|port| (kind(port), port)))
    {
        for ip in addresses {
            add((Some(*ip), port.port), port);
        }
    }
    for port in &udp {
        if let Some(node_port) = port.node_port {
            add((None, node_port), port);
        }
    }
    frontends
}

/// The frontends whose rules differ.
pub(super) fn changed(before: &Frontends, after: &Frontends) -> BTreeSet<Frontend> {
    let all = before.keys().chain(after.keys());
    all.filter(|frontend| before.get(frontend) != after.get(frontend)).copied().collect()
}

/// Compares flows with the current rules.
pub(super) struct FlowCheck {
    pub(super) frontends: Arc<Frontends>,
    /// Only the flows of these frontends are checked. The others may follow the rules of another
    /// agent on this machine.
    pub(super) changed: BTreeSet<Frontend>,
    pub(super) local_addresses: BTreeSet<IpAddr>,
    pub(super) pod_ranges: Vec<Cidr>,
}

impl FlowCheck {
    pub(super) fn is_stale(&self, flow: &Flow) -> bool {
        let ip = flow.destination.ip();
        let number = flow.destination.port();
        let is_local = self.local_addresses.contains(&ip) && !ip.is_loopback();
        // In the order of the rules.
        let candidates = [Some((Some(ip), number)), is_local.then_some((None, number))];
        let mut candidates = candidates.iter().flatten();
        if !candidates.clone().any(|frontend| self.changed.contains(frontend)) {
            return false;
        }
        let Some(port) = candidates.find_map(|frontend| self.frontends.get(frontend)) else {
            return flow.is_translated();
        };

        let is_inside = self.local_addresses.contains(&flow.client)
            || self.pod_ranges.iter().any(|range| range.holds(flow.client));
        let is_balanced = port.balancer_addresses.contains(&ip) && number == port.port;
        let endpoints = if port.cluster_addresses.contains(&ip) {
            port.endpoints_for(port.internal_policy)
        } else if is_balanced && !port.admits(flow.client) {
            &[]
        } else if is_inside {
            &port.endpoints
        } else {
            port.endpoints_for(port.external_policy)
        };
        endpoints
            .binary_search(&Endpoint { ip: flow.target.ip(), port: flow.target.port() })
            .is_err()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use node::service_proxy::table::{port_table, service_ports};
    use serde_json::{Value, json};

    const LOCAL: &str = "10.1.0.1:5353";
    const REMOTE: &str = "10.2.0.1:5353";

    /// A load balancer with one endpoint on this node and one on another.
    fn table(extra: &Value) -> Frontends {
        let mut spec = json!({
            "type": "LoadBalancer", "clusterIP": "10.96.0.7",
            "ports": [{"port": 53, "nodePort": 30053, "protocol": "UDP"}],
        });
        for (field, value) in extra.as_object().into_iter().flatten() {
            spec[field] = value.clone();
        }
        let status = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.88"}]}});
        let service = json!({"metadata": {"name": "s"}, "spec": spec, "status": status});
        let slice = json!({
            "metadata": {"labels": {"kubernetes.io/service-name": "s"}},
            "ports": [{"port": 5353, "protocol": "UDP"}],
            "endpoints": [
                {"addresses": ["10.1.0.1"], "nodeName": "n"},
                {"addresses": ["10.2.0.1"]},
            ],
        });
        frontends(&port_table(&service_ports(&[service], &[slice], "n")))
    }

    #[test]
    fn a_flow_is_stale_if_the_changed_rules_would_not_lead_it_to_its_target() {
        let plain = table(&json!({}));
        let internal = table(&json!({"internalTrafficPolicy": "Local"}));
        let external = table(&json!({"externalTrafficPolicy": "Local"}));
        let closed = table(&json!({"loadBalancerSourceRanges": ["198.51.100.0/24"]}));
        let none = Frontends::new();
        let pod = "10.1.0.9";
        let outside = "192.0.2.2";
        for (before, after, client, destination, target, stale) in [
            (&none, &plain, pod, "10.96.0.7:53", REMOTE, false),
            (&none, &plain, pod, "10.96.0.7:53", "10.96.0.7:53", true),
            (&none, &plain, pod, "10.96.0.7:53", "10.1.0.1:5354", true),
            (&none, &plain, outside, "192.0.2.1:30053", "192.0.2.1:30053", true),
            (&none, &plain, pod, "192.0.2.2:30053", "192.0.2.2:30053", false),
            (&plain, &plain, pod, "10.96.0.7:53", "10.3.0.1:53", false),
            (&plain, &none, outside, "192.0.2.88:53", LOCAL, true),
            (&plain, &none, outside, "192.0.2.88:53", "192.0.2.88:53", false),
            (&plain, &internal, pod, "10.96.0.7:53", REMOTE, true),
            (&plain, &internal, pod, "10.96.0.7:53", LOCAL, false),
            (&plain, &external, outside, "192.0.2.1:30053", REMOTE, true),
            (&plain, &external, pod, "192.0.2.1:30053", REMOTE, false),
            (&plain, &closed, outside, "192.0.2.88:53", LOCAL, true),
            (&plain, &closed, outside, "192.0.2.1:30053", LOCAL, false),
        ] {
            let check = FlowCheck {
                changed: changed(before, after),
                frontends: Arc::new(after.clone()),
                local_addresses: [IpAddr::from([192, 0, 2, 1])].into(),
                pod_ranges: vec![Cidr::parse("10.1.0.0/24").expect("a range")],
            };
            let flow = Flow {
                client: client.parse().expect("an address"),
                destination: destination.parse().expect("an address"),
                target: target.parse().expect("an address"),
            };
            assert_eq!(check.is_stale(&flow), stale, "{flow:?}");
        }
    }
}
