//! The quality of service class of a pod.

use crate::kinds::core::pod::resources;
use crate::quantity::Quantity;
use serde_json::{Value, json};

/// A pod is Guaranteed if every CPU and memory limit is set and equals its request, and BestEffort
/// if it has neither requests nor limits. Pod-level resources take precedence over those of
/// containers (KEP-2837).
#[must_use]
pub fn qos_class(spec: &Value) -> &'static str {
    let whole = &spec["resources"];
    let mut any = false;
    let mut all = true;
    let containers =
        ["containers", "initContainers"].iter().flat_map(|field| spec[field].as_array()).flatten();
    let containers = containers.map(|container| &container["resources"]);
    let each: Vec<&Value> =
        if resources::has_pod_level(spec) { vec![whole] } else { containers.collect() };
    for resources in each {
        for resource in ["cpu", "memory"] {
            let request = parse_nonzero(&resources["requests"][resource]);
            let limit = parse_nonzero(&resources["limits"][resource]);
            any |= request.is_some() || limit.is_some();
            all &= limit.is_some() && (request.is_none() || are_equal(request, limit));
        }
    }
    match (any, all) {
        (false, _) => "BestEffort",
        (true, true) => "Guaranteed",
        (true, false) => "Burstable",
    }
}

/// The status of a new pod.
#[must_use]
pub fn initial_status(spec: &Value) -> Value {
    json!({"phase": "Pending", "qosClass": qos_class(spec)})
}

/// Parses a quantity. Zero counts as absent.
fn parse_nonzero(value: &Value) -> Option<Quantity> {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    Quantity::parse(&text).ok().filter(|amount| !amount.is_zero())
}

fn are_equal(a: Option<Quantity>, b: Option<Quantity>) -> bool {
    a.zip(b).is_some_and(|(a, b)| a.minus(b).is_zero())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_qos_class_follows_requests_and_limits() {
        let both = |cpu: &str| json!({"cpu": cpu, "memory": "1Gi"});
        for (resources, want) in [
            (json!({}), "BestEffort"),
            (json!({"requests": {"cpu": "0"}}), "BestEffort"),
            (json!({"requests": {"cpu": "1"}}), "Burstable"),
            (json!({"limits": both("1")}), "Guaranteed"),
            (json!({"limits": both("1"), "requests": {"cpu": "1000m"}}), "Guaranteed"),
            (json!({"limits": both("1"), "requests": {"cpu": "500m"}}), "Burstable"),
        ] {
            let spec = json!({"containers": [{"name": "a", "resources": resources}]});
            assert_eq!(qos_class(&spec), want, "{spec}");
        }
        let spec = json!({
            "resources": {"limits": both("1"), "requests": both("1")},
            "containers": [{"name": "a"}],
        });
        assert_eq!(qos_class(&spec), "Guaranteed");
    }
}
