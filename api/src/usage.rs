//! The CPU and memory usage of nodes and pods, and the kinds of `metrics.k8s.io` that show it. Samples are kept in memory and never
//! enter the log.
use crate::kind::Kind;
use crate::kinds::custom::from_crd;
use crate::object::Object;
use crate::revision::Millis;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The API group of NodeMetrics and PodMetrics.
pub const GROUP: &str = "metrics.k8s.io";

/// The usage of a node, a pod or a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Nanocores: nanoseconds of CPU time in each second, averaged over a window.
    pub cpu: u64,
    /// Bytes of the working set at the end of the window.
    pub memory: u64,
}

/// The usage of a node or a pod during one window.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    /// The length of the window in milliseconds.
    pub window: u64,
    pub total: Usage,
    /// A pod's running containers by name. A node has none.
    pub containers: Vec<(String, Usage)>,
}

/// A sample, and the end of its window.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimedSample {
    pub time: Millis,
    pub sample: Sample,
}

/// The samples that a node has just taken. A report has no timestamp, so a node with a wrong clock does no harm.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageReport {
    pub node: Option<Sample>,
    /// By uid.
    pub pods: BTreeMap<String, Sample>,
}

/// A node or a pod whose usage is requested.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum UsageSubject {
    Node { name: String },
    Pod { namespace: String, name: String },
}

impl UsageSubject {
    /// Names `object`, which must be a Node or a Pod.
    #[must_use]
    pub fn of(object: &Object) -> Self {
        let (namespace, name) = (object.key.namespace.to_string(), object.key.name.to_string());
        if namespace.is_empty() { Self::Node { name } } else { Self::Pod { namespace, name } }
    }
}

impl Usage {
    /// Returns a `ResourceList` in the units of metrics-server.
    #[must_use]
    pub fn quantities(self) -> Value {
        json!({"cpu": format!("{}n", self.cpu), "memory": format!("{}Ki", self.memory / 1_024)})
    }
}

/// Returns NodeMetrics and PodMetrics. They are defined like custom kinds, because a cluster serves them only while the part `metrics`
/// is on.
#[must_use]
pub fn kinds() -> Vec<Kind> {
    let text = |description: &str| json!({"type": "string", "description": description});
    let usage = json!({"type": "object", "additionalProperties": {"type": "string"},
        "description": "The average CPU usage during the window, and the memory working set at its end."});
    let containers = json!({"type": "array", "description": "The pod's running containers.",
        "items": {"type": "object", "properties": {"name": text("The container's name."), "usage": usage}}});
    let columns = [("cpu", ".usage.cpu"), ("memory", ".usage.memory"), ("Window", ".window")]
        .map(|(name, path)| json!({"name": name, "type": "string", "jsonPath": path}));
    let define = |kind: &str, plural: &str, scope: &str, field: &str, schema: Value| {
        let properties = json!({"timestamp": text("The end of the window."), "window": text("The length of the window."), field: schema});
        let version = json!({"name": "v1beta1", "served": true, "additionalPrinterColumns": columns,
            "schema": {"openAPIV3Schema": {"type": "object", "properties": properties}}});
        json!({"spec": {"group": GROUP, "scope": scope, "names": {"kind": kind, "plural": plural}, "versions": [version]}})
    };
    let definitions = [
        define("NodeMetrics", "nodes", "Cluster", "usage", usage),
        define("PodMetrics", "pods", "Namespaced", "containers", containers),
    ];
    let kinds = definitions.iter().flat_map(|definition| from_crd(definition).unwrap_or_default());
    kinds.map(|kind| Kind { verbs: vec!["get".into(), "list".into()], ..kind }).collect()
}
