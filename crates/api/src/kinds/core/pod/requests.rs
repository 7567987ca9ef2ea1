//! What a pod asks of a node: the rule of Kubernetes' scheduler. It never reads a node.
use crate::kinds::core::pod::resources::{self, add, amounts};
use serde_json::Value;

/// Effective requests in thousandths by resource name, with the pod's overhead, and `pods` = 1.
pub(crate) fn requests(pod: &Value) -> Vec<(Box<str>, i64)> {
    let spec = &pod["spec"];
    let mut total = resources::requests(spec);
    add(&mut total, &amounts(&spec["overhead"]));
    let mut total: Vec<(Box<str>, i64)> =
        total.into_iter().map(|(name, amount)| (name.into(), amount.thousandths())).collect();
    let place = total.partition_point(|(name, _)| **name < *"pods");
    total.insert(place, ("pods".into(), 1_000));
    total
}
