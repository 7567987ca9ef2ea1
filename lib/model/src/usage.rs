//! The CPU and memory usage of nodes and pods. Samples are kept in memory and never enter the log.
use crate::object::Object;
use crate::revision::Millis;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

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
    /// The usage of the whole node or pod.
    pub total: Usage,
    /// A pod's running containers by name. A node has none.
    pub containers: Vec<(String, Usage)>,
}

/// A sample, and the end of its window.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimedSample {
    /// When the member received the sample, by the member's clock.
    pub time: Millis,
    /// The sample as the node reported it.
    pub sample: Sample,
}

/// The samples that a node has just taken. A report has no timestamp, so a node with a wrong clock
/// does no harm.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageReport {
    /// The usage of the whole machine, if it was measured.
    pub node: Option<Sample>,
    /// By uid.
    pub pods: BTreeMap<String, Sample>,
}

/// A node or a pod whose usage is requested.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum UsageSubject {
    /// A whole machine.
    Node {
        /// The name of the Node object.
        name: String,
    },
    /// A pod with its containers.
    Pod {
        /// The namespace of the Pod object.
        namespace: String,
        /// The name of the Pod object.
        name: String,
    },
}

impl UsageSubject {
    /// Names `object`, which must be a Node or a Pod.
    #[must_use]
    pub fn of(object: &Object) -> Self {
        let namespace = object.key.namespace.to_string();
        let name = object.key.name.to_string();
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
