//! Scheduling constraints that several crates check: `nodeSelector`, required node affinity, taints
//! and host ports. Resource fit and scoring are in the scheduler.
//!
//! The pods of a DaemonSet go through the scheduler, so its controller and the scheduler both
//! decide here which nodes may run a pod.
use crate::unstructured::{items, text};
use model::object::facet::label;
use serde_json::Value;

/// The labels of a facet.
pub type Labels = [(Box<str>, Box<str>)];

/// The taint of a node that takes no more pods (`kubectl cordon`).
pub const UNSCHEDULABLE: &str = "node.kubernetes.io/unschedulable";

/// A node's taint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Taint {
    pub key: String,
    pub value: String,
    /// `NoSchedule`, `PreferNoSchedule` or `NoExecute`.
    pub effect: String,
}

/// Evaluates one `{key, operator, values}` requirement of a label or node selector. A malformed one
/// matches nothing.
#[must_use]
pub fn requirement_matches(requirement: &Value, labels: &Labels) -> bool {
    let label = label(labels, text(requirement, "key"));
    let values = items(requirement, "values");
    let named = || label.is_some_and(|label| values.iter().any(|value| value == label));
    let number = |text: &str| text.parse::<i64>().ok();
    let compared = |wanted: std::cmp::Ordering| {
        let bound = values.first().and_then(Value::as_str).and_then(number);
        label.and_then(number).zip(bound).is_some_and(|(have, bound)| have.cmp(&bound) == wanted)
    };
    match text(requirement, "operator") {
        "In" => named(),
        "NotIn" => !named(),
        "Exists" => label.is_some(),
        "DoesNotExist" => label.is_none(),
        "Gt" => compared(std::cmp::Ordering::Greater),
        "Lt" => compared(std::cmp::Ordering::Less),
        _ => false,
    }
}

/// Whether all requirements of a node selector term hold for the node `name`; an empty term matches
/// nothing.
#[must_use]
pub fn term_matches(term: &Value, name: &str, labels: &Labels) -> bool {
    let expressions = items(term, "matchExpressions");
    let fields = items(term, "matchFields");
    let known = |field: &Value| {
        text(field, "key") == NAME && requirement_matches(field, &[(NAME.into(), name.into())])
    };
    (!expressions.is_empty() || !fields.is_empty())
        && expressions.iter().all(|requirement| requirement_matches(requirement, labels))
        && fields.iter().all(known)
}

/// The one field that a node selector term may name.
pub const NAME: &str = "metadata.name";

/// Whether the node `name` matches the `nodeSelector` and required node affinity of a pod's `spec`.
#[must_use]
pub fn matches_node_selector(spec: &Value, name: &str, labels: &Labels) -> bool {
    let selector = spec["nodeSelector"].as_object().into_iter().flatten();
    let mut selector = selector.map(|(key, value)| label(labels, key) == value.as_str());
    let required =
        &spec["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    let mut terms = items(required, "nodeSelectorTerms").iter();
    selector.all(|holds| holds)
        && (required.is_null() || terms.any(|term| term_matches(term, name, labels)))
}

/// The taints of a decoded node.
#[must_use]
pub fn taints(node: &Value) -> Vec<Taint> {
    let taint = |taint: &Value| Taint {
        key: text(taint, "key").into(),
        value: text(taint, "value").into(),
        effect: text(taint, "effect").into(),
    };
    items(&node["spec"], "taints").iter().map(taint).collect()
}

/// Whether any toleration matches the taint.
#[must_use]
pub fn tolerated(tolerations: &[Value], taint: &Taint) -> bool {
    tolerations.iter().any(|toleration| {
        let key = text(toleration, "key");
        let effect = text(toleration, "effect");
        let operator = text(toleration, "operator");
        (effect.is_empty() || effect == taint.effect)
            && (key == taint.key || (key.is_empty() && operator == "Exists"))
            && tolerates_value(operator, text(toleration, "value"), &taint.value)
    })
}

/// Whether the operator and the value of a toleration match the value of a taint.
#[must_use]
pub fn tolerates_value(operator: &str, value: &str, taint_value: &str) -> bool {
    match operator {
        "" | "Equal" => value == taint_value,
        "Exists" => true,
        // A stored `Gt` or `Lt` matches nothing in Kubernetes while its feature gate is off.
        _ => false,
    }
}

/// A port that a pod takes on its node's own address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostPort {
    pub port: i64,
    pub protocol: String,
    pub address: String,
}

impl HostPort {
    /// Whether both have the same port and protocol, and overlapping addresses.
    #[must_use]
    pub fn clashes(&self, other: &Self) -> bool {
        let all = |port: &Self| port.address.is_empty() || port.address == "0.0.0.0";
        self.port == other.port
            && self.protocol == other.protocol
            && (all(self) || all(other) || self.address == other.address)
    }

    /// Like `clashes` for each of the `sorted` ports, in logarithmic time.
    #[must_use]
    pub fn clashes_with_any(&self, sorted: &[Self]) -> bool {
        ["", "0.0.0.0", &self.address].into_iter().any(|address| {
            let wanted = (self.port, &*self.protocol, address);
            let first = sorted
                .partition_point(|other| (other.port, &*other.protocol, &*other.address) < wanted);
            sorted.get(first).is_some_and(|other| self.clashes(other))
        })
    }
}

/// Returns the host ports of a pod's containers and restartable init containers.
#[must_use]
pub fn host_ports(pod: &Value) -> Vec<HostPort> {
    let sidecar = |container: &&Value| text(container, "restartPolicy") == "Always";
    let containers = items(&pod["spec"], "containers").iter();
    let containers = containers.chain(items(&pod["spec"], "initContainers").iter().filter(sidecar));
    let port = |port: &Value| {
        let number = port.get("hostPort").and_then(Value::as_i64).filter(|number| *number > 0)?;
        let protocol =
            Some(text(port, "protocol")).filter(|name| !name.is_empty()).unwrap_or("TCP");
        Some(HostPort {
            protocol: protocol.into(),
            address: text(port, "hostIP").into(),
            port: number,
        })
    };
    containers.flat_map(|container| items(container, "ports").iter().filter_map(port)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn node_selector_requirements_match_as_in_kubernetes() {
        let labels: Vec<(Box<str>, Box<str>)> =
            vec![("cores".into(), "8".into()), ("zone".into(), "a".into())];
        for (requirement, want) in [
            (json!({"key": "zone", "operator": "In", "values": ["a", "b"]}), true),
            (json!({"key": "zone", "operator": "NotIn", "values": ["a"]}), false),
            (json!({"key": "rack", "operator": "NotIn", "values": ["a"]}), true),
            (json!({"key": "rack", "operator": "DoesNotExist"}), true),
            (json!({"key": "cores", "operator": "Gt", "values": ["4"]}), true),
            (json!({"key": "cores", "operator": "Lt", "values": ["8"]}), false),
            (json!({"key": "zone", "operator": "Gt", "values": ["4"]}), false),
            (json!({"key": "zone", "operator": "Like"}), false),
        ] {
            assert_eq!(requirement_matches(&requirement, &labels), want, "{requirement}");
        }
    }

    #[test]
    fn a_node_is_selected_by_labels_and_by_name() {
        let labels: Vec<(Box<str>, Box<str>)> = vec![("zone".into(), "a".into())];
        let terms = |terms: Value| {
            let required = json!({"nodeSelectorTerms": terms});
            json!({
                "affinity": {
                    "nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": required}
                }
            })
        };
        let named = |key: &str, operator: &str, name: &str| {
            terms(json!([{"matchFields": [{"key": key, "operator": operator, "values": [name]}]}]))
        };
        let zone = |zone: &str| json!({"key": "zone", "operator": "In", "values": [zone]});
        for (spec, want) in [
            (json!({}), true),
            (json!({"nodeSelector": {"zone": "a"}}), true),
            (json!({"nodeSelector": {"zone": "b"}}), false),
            (named("metadata.name", "In", "n1"), true),
            (named("metadata.name", "In", "n2"), false),
            (named("metadata.name", "NotIn", "n2"), true),
            (named("metadata.uid", "NotIn", "n2"), false),
            (terms(json!([])), false),
            (terms(json!([{}])), false),
            (
                terms(
                    json!([{"matchExpressions": [zone("b")]}, {"matchExpressions": [zone("a")]}]),
                ),
                true,
            ),
            (terms(json!([{"matchExpressions": [zone("a"), zone("b")]}])), false),
        ] {
            assert_eq!(matches_node_selector(&spec, "n1", &labels), want, "{spec}");
        }
    }

    #[test]
    fn tolerations_match_taints_as_in_kubernetes() {
        let taint = Taint { key: "k".into(), value: "v".into(), effect: "NoSchedule".into() };
        for (toleration, want) in [
            (json!({"key": "k", "operator": "Equal", "value": "v", "effect": "NoSchedule"}), true),
            (json!({"key": "k", "value": "v"}), true),
            (json!({"key": "k", "operator": "Gt", "value": "v"}), false),
            (json!({"key": "k", "value": "w"}), false),
            (json!({"key": "k", "operator": "Exists"}), true),
            (json!({"operator": "Exists"}), true),
            (json!({"key": "k", "operator": "Exists", "effect": "NoExecute"}), false),
            (json!({}), false),
        ] {
            assert_eq!(tolerated(std::slice::from_ref(&toleration), &taint), want, "{toleration}");
        }
    }

    #[test]
    fn host_ports_conflict_on_the_same_or_the_wildcard_address() {
        let port = |address: &str, port| HostPort {
            protocol: "TCP".into(),
            address: address.into(),
            port,
        };
        assert!(port("", 80).clashes(&port("10.0.0.1", 80)));
        assert!(!port("10.0.0.2", 80).clashes(&port("10.0.0.1", 80)));
        assert!(!port("", 80).clashes(&port("", 81)));

        let addresses = ["", "0.0.0.0", "0.0.0.1", "10.0.0.1"];
        let all = [80, 81].map(|number| addresses.map(|address| port(address, number))).concat();
        for subset in 0..1 << all.len() {
            let chosen = (0..all.len()).filter(|at| subset >> at & 1 == 1);
            let taken: Vec<HostPort> = chosen.map(|at| all[at].clone()).collect();
            for one in &all {
                assert_eq!(
                    one.clashes_with_any(&taken),
                    taken.iter().any(|other| one.clashes(other))
                );
            }
        }
    }
}
