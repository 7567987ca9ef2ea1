//! The status of a Forecast, which the CLI and other clients read.
use super::data::VolumeData;
use super::external::External;
use model::revision::Revision;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The consequences of a change, as far as the caller may read them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Forecast {
    /// The revision from which the forecast starts.
    pub revision: Revision,
    /// False if the copy had not come to rest when a limit was reached.
    pub complete: bool,
    /// The workloads whose pods would change. Those with a problem come first.
    pub workloads: Vec<Workload>,
    /// The number of further workloads that would change.
    pub omitted: usize,
    /// The volumes whose claims would be deleted, or whose nodes would be lost. Each loss of data
    /// is in `new_problems` too.
    pub data: Vec<VolumeData>,
    /// The Warning Events that controllers would record, each after the name of its object.
    pub warnings: Vec<String>,
    /// What `rutter why` would find afterwards or at the next start of a pod, and not now; and the
    /// reverse.
    pub new_problems: Vec<String>,
    pub ended_problems: Vec<String>,
    /// What the copy cannot show, because it runs no containers.
    pub unknown: Vec<String>,
    /// The servers and policies that were not asked.
    pub skipped: Vec<External>,
    pub sentences: Vec<String>,
}

/// What would happen to the pods of one controller, or to a pod that has none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Workload {
    pub namespace: String,
    /// Such as `deployment/web`.
    pub name: String,
    pub ready: ReadyPods,
    /// The number of pods that would be deleted, by node. Here and in `started`, the nodes that
    /// the caller may not read share one key, such as `2 nodes`. Pods that the copy has
    /// started without a node are under `some node`.
    pub stopped: BTreeMap<String, usize>,
    /// How many of them would be preempted by pods of a higher priority.
    pub preempted: usize,
    /// The number of pods that would start, by node.
    pub started: BTreeMap<String, usize>,
    /// The new pods that would get no node, or that lack a ConfigMap, a Secret or a key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pending: Option<WaitingPods>,
    /// The pods that a drain could not evict.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked: Option<WaitingPods>,
    /// The PodDisruptionBudget that has allowed its evictions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub budget: Option<String>,
    /// The time until the last of these changes, without the time that pods need to start and stop.
    pub seconds: u64,
}

/// The number of a workload's pods that are ready and not terminating.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadyPods {
    pub now: usize,
    pub lowest: usize,
    pub afterwards: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingPods {
    pub count: usize,
    /// The name of the first one, and why it waits.
    pub pod: String,
    pub reason: String,
}
