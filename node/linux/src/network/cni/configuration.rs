//! A CNI network configuration, the request for each of its plug-ins, and their result (CNI
//! specification 1.0, sections 1, 3 and 5). Pure.
use api::pod_range::Cidr;
use api::quantity::Quantity;
use node::network::cni::CniError;
use node::runtime::{HostPort, SandboxSpec};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::net::IpAddr;
use std::ops::RangeInclusive;

/// The name of a pod's interface.
pub(super) const INTERFACE: &str = "eth0";

/// The bandwidths that Kubernetes accepts, in bits a second.
const RATES: RangeInclusive<i64> = 1_000..=1_000_000_000_000_000;
/// A pod may send the bits of one second at once, within this range. It needs some whole packets,
/// and the plug-in `bandwidth` refuses much more.
const BURSTS: RangeInclusive<i64> = 128_000..=u32::MAX as i64;

/// The values that plug-ins get in `runtimeConfig` if they declare the capability of that name.
pub(super) type Capabilities = Map<String, Value>;

/// A list of plug-ins, in the order of `ADD`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Configuration {
    #[serde(rename = "cniVersion", default)]
    version: String,
    pub(super) name: String,
    pub(super) plugins: Vec<Plugin>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Plugin {
    /// The name of its program.
    #[serde(rename = "type")]
    pub(super) program: String,
    #[serde(flatten)]
    settings: Map<String, Value>,
}

impl Plugin {
    fn declares(&self, capability: &str) -> bool {
        self.settings.get("capabilities").is_some_and(|declared| declared[capability] == true)
    }
}

impl Configuration {
    /// Parses a list, or the configuration of a single plug-in.
    pub(super) fn parse(text: &[u8]) -> serde_json::Result<Self> {
        let mut fields: Map<String, Value> = serde_json::from_slice(text)?;
        if !fields.contains_key("plugins") {
            fields.insert("plugins".into(), json!([fields]));
        }
        let configuration: Self = serde_json::from_value(fields.into())?;
        if configuration.plugins.is_empty() {
            return Err(serde::de::Error::custom("it lists no plug-in"));
        }
        Ok(configuration)
    }

    pub(super) fn declares(&self, capability: &str) -> bool {
        self.plugins.iter().any(|plugin| plugin.declares(capability))
    }

    /// The values for a pod on a node with the pod CIDR `range`.
    pub(super) fn capabilities(
        &self,
        pod: &SandboxSpec,
        range: Cidr,
    ) -> Result<Capabilities, CniError> {
        let mut all = Capabilities::new();
        all.insert("ipRanges".into(), json!([[{"subnet": range.to_string()}]]));
        if !pod.ports.is_empty() {
            all.insert("portMappings".into(), pod.ports.iter().map(port_mapping).collect());
        }
        // Without such a plug-in, the agent starts no container of a pod with these annotations.
        if self.declares("bandwidth") {
            let limits = bandwidth(pod)?;
            if !limits.is_empty() {
                all.insert("bandwidth".into(), limits.into());
            }
        }
        Ok(all)
    }

    /// The standard input of one plug-in.
    pub(super) fn request(
        &self,
        plugin: &Plugin,
        capabilities: &Capabilities,
        previous: Option<&Value>,
    ) -> Value {
        let mut request = Value::Object(plugin.settings.clone());
        request["type"] = plugin.program.as_str().into();
        request["name"] = self.name.as_str().into();
        request["cniVersion"] = self.version.as_str().into();
        for (name, value) in capabilities.iter().filter(|(name, _)| plugin.declares(name)) {
            if !request["runtimeConfig"].is_object() {
                request["runtimeConfig"] = json!({});
            }
            request["runtimeConfig"][name] = value.clone();
        }
        if let Some(previous) = previous {
            request["prevResult"] = previous.clone();
        }
        request
    }
}

fn port_mapping(port: &HostPort) -> Value {
    json!({
        "hostPort": port.host, "containerPort": port.container, "hostIP": port.address,
        "protocol": if port.protocol.is_empty() { "tcp" } else { &port.protocol },
    })
}

fn bandwidth(pod: &SandboxSpec) -> Result<Map<String, Value>, CniError> {
    let mut limits = Map::new();
    for direction in ["ingress", "egress"] {
        let annotation = format!("kubernetes.io/{direction}-bandwidth");
        let Some(text) = pod.annotations.get(&annotation) else { continue };
        let rate = Quantity::parse(text).ok().map(|rate| rate.thousandths() / 1_000);
        let rate = rate.filter(|rate| RATES.contains(rate));
        let rate = rate.ok_or(CniError::Bandwidth { annotation })?;
        let burst = rate.clamp(*BURSTS.start(), *BURSTS.end());
        limits.insert(format!("{direction}Rate"), rate.into());
        limits.insert(format!("{direction}Burst"), burst.into());
    }
    Ok(limits)
}

/// The first IPv4 address that a result gives to the pod's interface.
pub(super) fn pod_address(result: &Value) -> Option<IpAddr> {
    let is_of_pod = |ip: &&Value| match ip["interface"].as_u64() {
        Some(index) => result["interfaces"][index as usize]["name"] == INTERFACE,
        None => true,
    };
    let listed = result["ips"].as_array().into_iter().flatten().filter(is_of_pod);
    // Versions before 0.3.0 have one field for each family.
    let all = listed.map(|ip| &ip["address"]).chain([&result["ip4"]["ip"]]);
    // The caller reports a result without a valid address.
    all.filter_map(|cidr| cidr.as_str()?.split('/').next()?.parse().ok()).find(IpAddr::is_ipv4)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(value: &Value) -> serde_json::Result<Configuration> {
        Configuration::parse(value.to_string().as_bytes())
    }

    #[test]
    fn a_plug_in_gets_only_the_capabilities_that_it_declares() {
        let declared = json!({"bandwidth": true, "ipRanges": false});
        let single =
            json!({"cniVersion": "1.0.0", "name": "n", "type": "t", "capabilities": declared});
        let configuration = parse(&single).expect("valid");
        let range = Cidr::parse("10.244.0.0/24").expect("a range");
        let capabilities = |rate: &str| {
            let annotations = [("kubernetes.io/egress-bandwidth".into(), rate.into())].into();
            configuration.capabilities(&SandboxSpec { annotations, ..Default::default() }, range)
        };

        let mut expected = single.clone();
        expected["runtimeConfig"] =
            json!({"bandwidth": {"egressRate": 2_000_000, "egressBurst": 2_000_000}});
        let valid = capabilities("2M").expect("valid");
        assert_eq!(configuration.request(&configuration.plugins[0], &valid, None), expected);
        for invalid in ["", "fast", "-1M", "999", "2P", "1E"] {
            assert!(capabilities(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn a_configuration_needs_a_name_and_a_plug_in() {
        for invalid in [json!([]), json!({"type": "t"}), json!({"name": "n", "plugins": []})] {
            assert!(parse(&invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn the_pod_address_is_the_first_ipv4_address_of_its_interface() {
        let ips = json!([
            {"address": "10.0.0.1/24", "interface": 0},
            {"address": "fd00::2/64", "interface": 1},
            {"address": "10.0.0.2/24", "interface": 1},
        ]);
        for (result, address) in [
            (json!({"interfaces": [{"name": "cni0"}, {"name": "eth0"}], "ips": ips}), "10.0.0.2"),
            (json!({"ips": [{"address": "10.0.0.3/32"}]}), "10.0.0.3"),
            (json!({"ip4": {"ip": "10.0.0.4/24"}}), "10.0.0.4"),
            (json!({"ips": [{"address": "10.0.0.5; drop"}, 7]}), "none"),
        ] {
            assert_eq!(pod_address(&result), address.parse().ok(), "{result}");
        }
    }
}
