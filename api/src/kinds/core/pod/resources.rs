//! The resource requests and limits of a pod: aggregated over its containers (KEP-753 for
//! sidecars), or set at pod level (KEP-2837).
use crate::quantity::{Amounts, Quantity};
use serde_json::Value;

/// Parses a ResourceList. Invalid quantities are left out.
#[must_use]
pub fn amounts(list: &Value) -> Amounts {
    let amount = |value: &Value| match value {
        Value::String(text) => Quantity::parse(text).ok(),
        Value::Number(number) => Quantity::parse(&number.to_string()).ok(),
        _ => None,
    };
    let fields = list.as_object().into_iter().flatten();
    fields.filter_map(|(name, value)| Some((name.clone(), amount(value)?))).collect()
}

/// Returns a container's requests. A missing request defaults to the limit.
#[must_use]
pub fn container_requests(container: &Value) -> Amounts {
    let mut of_container = container_limits(container);
    of_container.extend(amounts(&container["resources"]["requests"]));
    of_container
}

#[must_use]
pub fn container_limits(container: &Value) -> Amounts {
    amounts(&container["resources"]["limits"])
}

/// Returns a pod's requests, without its overhead.
#[must_use]
pub fn requests(spec: &Value) -> Amounts {
    with_pod_level(spec, "requests", aggregate_containers(spec, container_requests))
}

/// Returns a pod's limits, without its overhead.
#[must_use]
pub fn limits(spec: &Value) -> Amounts {
    with_pod_level(spec, "limits", aggregate_containers(spec, container_limits))
}

/// Whether the pod has pod-level requests or limits.
#[must_use]
pub fn has_pod_level(spec: &Value) -> bool {
    ["requests", "limits"]
        .iter()
        .any(|part| spec["resources"][part].as_object().is_some_and(|list| !list.is_empty()))
}

#[must_use]
pub fn is_supported_at_pod_level(name: &str) -> bool {
    matches!(name, "cpu" | "memory") || name.starts_with("hugepages-")
}

/// Pod-level amounts replace the total of the containers.
fn with_pod_level(spec: &Value, part: &str, mut total: Amounts) -> Amounts {
    total.extend(
        amounts(&spec["resources"][part])
            .into_iter()
            .filter(|(name, _)| is_supported_at_pod_level(name)),
    );
    total
}

/// Returns the sum over containers and sidecars, or the peak during initialization if that is
/// larger.
#[must_use]
pub fn aggregate_containers(spec: &Value, side: fn(&Value) -> Amounts) -> Amounts {
    let mut total = Amounts::new();
    let mut sidecars = Amounts::new();
    let mut peak = Amounts::new();
    for container in spec["containers"].as_array().into_iter().flatten() {
        add(&mut total, &side(container));
    }
    for container in spec["initContainers"].as_array().into_iter().flatten() {
        let mut of_container = side(container);
        if container["restartPolicy"] == "Always" {
            add(&mut sidecars, &of_container);
            add(&mut total, &of_container);
            raise_to(&mut peak, &sidecars);
        } else {
            add(&mut of_container, &sidecars);
            raise_to(&mut peak, &of_container);
        }
    }
    raise_to(&mut total, &peak);
    total
}

pub fn add(sum: &mut Amounts, more: &Amounts) {
    for (name, amount) in more {
        let entry = sum.entry(name.clone()).or_insert(Quantity::ZERO);
        *entry = entry.plus(*amount);
    }
}

fn raise_to(total: &mut Amounts, min: &Amounts) {
    for (name, amount) in min {
        let entry = total.entry(name.clone()).or_insert(*amount);
        if amount.exceeds(entry) {
            *entry = *amount;
        }
    }
}

/// Effective requests in thousandths by resource name, with the pod's overhead, and `pods` = 1.
pub(crate) fn scheduling_requests(pod: &Value) -> Vec<(Box<str>, i64)> {
    let spec = &pod["spec"];
    let mut total = requests(spec);
    add(&mut total, &amounts(&spec["overhead"]));
    let mut total: Vec<(Box<str>, i64)> =
        total.into_iter().map(|(name, amount)| (name.into(), amount.thousandths())).collect();
    let index = total.partition_point(|(name, _)| **name < *"pods");
    total.insert(index, ("pods".into(), 1_000));
    total
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn pod_level_resources_override_those_of_the_containers() {
        let container = json!({
            "resources": {"requests": {"cpu": "1", "memory": "1Gi", "example.com/gpu": "1"}}
        });
        let mut spec = json!({"containers": [container, container]});
        let cpu = |spec: &Value| requests(spec)["cpu"].canonical();
        assert_eq!((cpu(&spec).as_str(), has_pod_level(&spec)), ("2", false));
        spec["resources"] =
            json!({"requests": {"cpu": "3"}, "limits": {"cpu": "4", "example.com/gpu": "9"}});
        assert_eq!((cpu(&spec).as_str(), has_pod_level(&spec)), ("3", true));
        assert_eq!(
            (requests(&spec)["memory"].canonical().as_str(), limits(&spec).len()),
            ("2Gi", 1)
        );
    }
}
