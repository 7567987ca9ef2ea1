//! Checks the addresses that a node reports for itself and its pods. Other nodes send traffic to
//! them, so a loopback address would lead each node to itself. Ownership of an address is not
//! checked.
use serde_json::Value;
use std::net::IpAddr;

/// The reason why a node may not report this Node or pod status. `local`: the node runs on the API
/// server's machine, where a cluster without a network uses loopback.
#[must_use]
pub fn check_status(status: &Value, local: bool) -> Option<String> {
    let bad = reported(status).into_iter().find(|address| !is_routable(address, local))?;
    Some(format!("{bad:?} is not a valid address for a node or a pod"))
}

/// All IP addresses in a Node or pod status.
fn reported(status: &Value) -> Vec<&str> {
    let items = |list: &str| status[list].as_array().into_iter().flatten();
    let ips = items("podIPs").chain(items("hostIPs")).map(|item| &item["ip"]);
    let own = items("addresses")
        .filter(|address| matches!(address["type"].as_str(), Some("InternalIP" | "ExternalIP")));
    let all = [&status["podIP"], &status["hostIP"]]
        .into_iter()
        .chain(ips)
        .chain(own.map(|address| &address["address"]));
    all.filter_map(Value::as_str).filter(|address| !address.is_empty()).collect()
}

fn is_routable(address: &str, local: bool) -> bool {
    let Ok(address) = address.parse::<IpAddr>() else { return false };
    let (address, link_local) = match address.to_canonical() {
        IpAddr::V4(four) => (IpAddr::V4(four), four.is_link_local() || four.is_broadcast()),
        IpAddr::V6(six) => (IpAddr::V6(six), six.is_unicast_link_local()),
    };
    !address.is_unspecified()
        && !address.is_multicast()
        && !link_local
        && (local || !address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn loopback_addresses_of_nodes_are_restricted() {
        for (status, local, good) in [
            (
                json!({"podIP": "10.0.0.7", "podIPs": [{"ip": "10.0.0.7"}, {"ip": "2001:db8::7"}]}),
                false,
                true,
            ),
            (json!({"podIP": "127.0.0.1"}), false, false),
            (json!({"podIP": "127.0.0.1"}), true, true),
            (json!({"podIPs": [{"ip": "10.0.0.7"}, {"ip": "::ffff:127.0.0.1"}]}), false, false),
            (json!({"hostIPs": [{"ip": "::1"}]}), false, false),
            (json!({"hostIP": "0.0.0.0"}), true, false),
            (json!({"podIP": "169.254.169.254"}), true, false),
            (json!({"podIP": "nonsense"}), true, false),
            (json!({"podIP": ""}), false, true),
            (json!({"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}]}), false, false),
            (json!({"addresses": [{"type": "Hostname", "address": "n1"}]}), false, true),
        ] {
            assert_eq!(check_status(&status, local).is_none(), good, "{status} {local}");
        }
    }
}
