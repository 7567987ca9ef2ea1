//! The `spec` and the `status` of an Explanation.
use model::revision::{Millis, Revision};
pub use scheduler::explanation::{Explanation as Placement, NodeExplanation};
use serde::{Deserialize, Serialize};

/// What to explain. Without an object and a revision, it is whatever is unhealthy.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Question {
    /// Such as `pod/web-0`. It may be deleted.
    pub object: Option<String>,
    /// A change whose causes are wanted.
    pub revision: Option<Revision>,
    /// Whether all namespaces are searched for unhealthy objects.
    pub all_namespaces: bool,
    /// The last lines of `Explanation::container`. Suspects that they mention come first.
    pub output: Option<String>,
    /// The moment to explain. Default: now.
    pub at: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Explanation {
    /// False if a finding is a problem.
    pub healthy: bool,
    /// The state of the object, and then of the objects that it waits for.
    pub findings: Vec<Finding>,
    /// The container whose output may tell more.
    pub container: Option<Container>,
    /// The scheduler's result for each node. The caller must be allowed to read all nodes.
    pub scheduling: Option<Scheduling>,
    /// Each change is the reason for the one before it.
    pub causes: Vec<Cause>,
    /// When a pod of the same workload last started and stayed ready.
    pub last_good: Option<LastGood>,
    /// The most likely first.
    pub suspects: Vec<Suspect>,
    /// Further unhealthy objects. This answer does not explain them.
    pub others: Vec<Finding>,
    /// What the answer lacks, and why.
    pub omissions: Vec<String>,
    pub repair: Option<Repair>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Finding {
    /// Such as `deployment/web`.
    pub object: String,
    pub namespace: Option<String>,
    /// A sentence that starts with the object.
    pub text: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Container {
    pub namespace: String,
    pub pod: String,
    pub name: String,
    /// Whether the failed run is the one before the current one.
    pub previous: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Scheduling {
    /// The view on which the decision was made again.
    pub revision: Revision,
    #[serde(flatten)]
    pub placement: Placement,
}

/// One revision.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ChangeSummary {
    pub revision: Revision,
    /// In milliseconds since the epoch.
    pub time: Millis,
    pub user: String,
    /// Absent for Rutter's own components.
    pub program: Option<String>,
    pub object: String,
    pub namespace: Option<String>,
    /// Such as `bob changed configmap/web`.
    pub text: String,
    /// The first changed fields, such as `data.MODE: good -> fast`.
    pub fields: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Cause {
    #[serde(flatten)]
    pub change: ChangeSummary,
    pub certainty: Certainty,
}

/// How it is known that a change is the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Certainty {
    /// The log says so.
    Recorded,
    /// The controller makes the same decision again, and does not make it without this change.
    Proved,
    /// The change has only made the controller run.
    Probable,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LastGood {
    pub pod: String,
    pub revision: Revision,
    /// In milliseconds since the epoch.
    pub time: Millis,
}

/// A client's change that is still in effect, and may have caused the problem.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Suspect {
    #[serde(flatten)]
    pub change: ChangeSummary,
    /// The problem ends on a copy of the cluster in which this change is taken back.
    pub confirmed: bool,
    /// The command that takes it back.
    pub command: String,
}

/// What to do next.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Repair {
    /// Introduces the commands, such as `To repair it`.
    pub text: String,
    /// For a POSIX shell, in order.
    pub commands: Vec<String>,
}
