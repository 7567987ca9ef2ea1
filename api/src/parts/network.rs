//! The keys of the ConfigMap `kube-system/parts` that lift restrictions of the network. Kubernetes
//! does not have these restrictions.
use crate::typed::core_v1::ConfigMap;
use crate::validation::names;
use ipnet::IpNet;
use serde_json::Value;

/// The ranges from which Services may take `spec.externalIPs`.
pub const EXTERNAL_IPS: &str = "external-ips";
/// The namespaces whose load balancers may take the ports of DNS and ingress, or `*`.
pub const LOAD_BALANCER_NAMESPACES: &str = "load-balancer-namespaces";
/// The ranges whose hosts may use a node as a router, for example to reach pods and cluster IPs.
pub const ROUTED_NETWORKS: &str = "routed-networks";
/// `off` lets pods send packets with any source address.
pub const POD_SOURCE_CHECKS: &str = "pod-source-checks";

/// The settings in a parsed ConfigMap. A missing ConfigMap lifts no restriction.
#[derive(Clone, Copy, Debug)]
pub struct NetworkSettings<'a>(pub Option<&'a Value>);

impl<'a> NetworkSettings<'a> {
    /// The value of [`EXTERNAL_IPS`].
    #[must_use]
    pub fn external_ips(self) -> Vec<IpNet> {
        self.ranges(EXTERNAL_IPS)
    }

    /// The value of [`ROUTED_NETWORKS`].
    #[must_use]
    pub fn routed_networks(self) -> Vec<IpNet> {
        self.ranges(ROUTED_NETWORKS)
    }

    /// Whether [`LOAD_BALANCER_NAMESPACES`] includes the namespace.
    #[must_use]
    pub fn is_load_balancer_namespace(self, namespace: &str) -> bool {
        split(self.text(LOAD_BALANCER_NAMESPACES)).any(|item| item == "*" || item == namespace)
    }

    /// The value of [`POD_SOURCE_CHECKS`].
    #[must_use]
    pub fn checks_pod_sources(self) -> bool {
        self.text(POD_SOURCE_CHECKS) != "off"
    }

    fn ranges(self, key: &str) -> Vec<IpNet> {
        // `check` refuses an invalid range, and a missing range lifts no restriction.
        split(self.text(key)).filter_map(|item| item.parse().ok()).collect()
    }

    fn text(self, key: &str) -> &'a str {
        self.0.and_then(|config_map| ConfigMap::new(config_map).data().get(key)).unwrap_or_default()
    }
}

/// Checks the value of a key. `None` if the key is not one of this module.
pub(super) fn check(key: &str, value: &str) -> Option<Result<(), &'static str>> {
    let (valid, expected) = match key {
        EXTERNAL_IPS | ROUTED_NETWORKS => (
            split(value).all(|item| item.parse::<IpNet>().is_ok()),
            "must be CIDRs, separated by commas, such as 192.0.2.0/24,198.51.100.7/32",
        ),
        LOAD_BALANCER_NAMESPACES => (
            split(value).all(|item| item == "*" || names::label(item).is_empty()),
            "must be names of namespaces, separated by commas, or *",
        ),
        POD_SOURCE_CHECKS => (matches!(value, "on" | "off"), r#"must be "on" or "off""#),
        _ => return None,
    };
    Some(if valid { Ok(()) } else { Err(expected) })
}

fn split(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}
