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
    /// Only objects with these labels are searched.
    pub selector: Option<String>,
    /// The last lines of `Explanation::container`. Their errors tell suspects apart.
    pub output: Option<String>,
    /// The moment to explain. Default: now.
    pub at: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Explanation {
    /// False if a finding is a problem.
    pub healthy: bool,
    pub verdict: Verdict,
    /// The present problem, or the last one of a healthy object.
    pub episode: Option<Episode>,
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
    /// The confirmed or tied ones first.
    pub suspects: Vec<Suspect>,
    /// What the search has examined.
    pub checked: Vec<String>,
    /// Undos that would not last, fights over a field, and inputs that are not read yet.
    pub warnings: Vec<String>,
    pub needs: Vec<Need>,
    /// Further unhealthy objects. This answer does not explain them.
    pub others: Vec<Finding>,
    /// What the answer lacks, and why.
    pub omissions: Vec<String>,
    pub repair: Option<Repair>,
}

impl Explanation {
    /// The shell commands of the repair and of the suspects.
    pub fn commands_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let repair = self.repair.iter_mut().flat_map(|repair| &mut repair.commands);
        repair.chain(self.suspects.iter_mut().map(|suspect| &mut suspect.command))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    Healthy,
    /// The evidence leaves one cause.
    Confirmed,
    /// No evidence tells the tied suspects apart.
    Tie,
    /// The source is outside the log, and an undo would not last.
    External,
    #[default]
    Unknown,
}

/// A period with a problem.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Episode {
    pub since: Moment,
    pub until: Option<Moment>,
    /// A revision at which the problem can be explained.
    pub example: Revision,
    /// The recent episodes of this kind.
    pub count: usize,
    pub ended_by: Option<ChangeSummary>,
    pub text: String,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Moment {
    pub revision: Revision,
    /// In milliseconds since the epoch.
    pub time: Millis,
}

/// An object that the examined workload needs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Need {
    /// Such as `deployments.apps`.
    pub resource: String,
    pub namespace: String,
    pub name: String,
    /// Such as `deployment/api`.
    pub object: String,
    pub role: NeedRole,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NeedRole {
    Configuration,
    /// It selects the workload's pods.
    Service,
    /// A Service that they call.
    Dependency,
    /// The workload behind a dependency.
    Backend,
    Policy,
    Storage,
    Access,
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
    /// A trial on a copy of the cluster shows it, or no other input differs.
    pub confirmed: bool,
    pub tied: bool,
    /// The evidence, in sentences.
    pub reason: String,
    /// The command that takes it back. Empty if that would not help.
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

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    /// Returns a value that has every field of `schema`.
    fn example(schema: &Value) -> Value {
        match schema["type"].as_str() {
            Some("object") => {
                let fields = schema["properties"].as_object().into_iter().flatten();
                fields.map(|(name, inner)| (name, example(inner))).collect()
            }
            Some("array") => json!([example(&schema["items"])]),
            Some("integer") => json!(1),
            Some("boolean") => json!(true),
            _ => schema["enum"].get(0).cloned().unwrap_or(json!("text")),
        }
    }

    #[test]
    fn kubectl_explain_has_exactly_the_fields_of_an_answer() {
        let kind = api::history::kinds().into_iter().find(|kind| &*kind.kind == "Explanation");
        let api::kind::Schema::Custom(schema) = kind.expect("the kind exists").schema else {
            panic!("the kind has no schema of its own");
        };
        let described = example(&schema.source()["properties"]["status"]);
        let answer: super::Explanation =
            serde_json::from_value(described.clone()).expect("the types agree");
        assert_eq!(json!(answer), described);
    }
}
