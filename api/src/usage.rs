//! The kinds of `metrics.k8s.io`, which show the CPU and memory usage of nodes and pods.
use crate::kind::Kind;
use crate::kinds::custom::from_crd;
use serde_json::{Value, json};

/// The API group of NodeMetrics and PodMetrics.
pub const GROUP: &str = "metrics.k8s.io";
/// The API group of metrics that describe an object. Only an aggregated API server has it.
pub const CUSTOM_GROUP: &str = "custom.metrics.k8s.io";
/// The same for metrics from outside the cluster.
pub const EXTERNAL_GROUP: &str = "external.metrics.k8s.io";

/// Returns NodeMetrics and PodMetrics. They are defined like custom kinds, because a cluster serves
/// them only while the part `metrics` is on.
#[must_use]
pub fn kinds() -> Vec<Kind> {
    let text = |description: &str| json!({"type": "string", "description": description});
    let usage = json!({
        "type": "object",
        "additionalProperties": {"type": "string"},
        "description": "The average CPU usage during the window, and the memory working set at its \
            end.",
    });
    let containers = json!({
        "type": "array", "description": "The pod's running containers.",
        "items": {
            "type": "object",
            "properties": {"name": text("The container's name."), "usage": usage},
        },
    });
    let columns = [("cpu", ".usage.cpu"), ("memory", ".usage.memory"), ("Window", ".window")]
        .map(|(name, path)| json!({"name": name, "type": "string", "jsonPath": path}));
    let define = |kind: &str, plural: &str, scope: &str, field: &str, schema: Value| {
        let properties = json!({
            "timestamp": text("The end of the window."),
            "window": text("The length of the window."), field: schema,
        });
        let version = json!({"name": "v1beta1", "served": true, "additionalPrinterColumns": columns,
            "schema": {"openAPIV3Schema": {"type": "object", "properties": properties}}});
        json!({
            "spec": {
                "group": GROUP, "scope": scope,
                "names": {"kind": kind, "plural": plural},
                "versions": [version],
            }
        })
    };
    let definitions = [
        define("NodeMetrics", "nodes", "Cluster", "usage", usage),
        define("PodMetrics", "pods", "Namespaced", "containers", containers),
    ];
    let kinds = definitions.iter().flat_map(from_crd);
    kinds.map(|kind| Kind { verbs: vec!["get".into(), "list".into()], ..kind }).collect()
}
