//! The `spec` and the `status` of an Explanation. docs/guides/debugger/why.md has their JSON.
use model::object::key::Key;
use model::revision::{Millis, Revision};
pub use scheduler::explanation::{Explanation as Placement, NodeExplanation};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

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
    /// The last lines of `Explanation::container`, for a client that reads only that one.
    pub output: Option<String>,
    /// The last lines of each of `Explanation::containers`, by `Container::id`, as
    /// `kubectl logs --timestamps` prints them. An output that could not be read has no entry.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub outputs: BTreeMap<String, String>,
    /// The directory of a recording, which the answer's commands then name with `--dir`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dir: Option<String>,
    /// The moment to explain. Default: now.
    pub at: Option<String>,
    /// The message with which admission has refused a dry run of the repair. The server sets it.
    #[serde(skip)]
    pub refusal: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Explanation {
    /// What is wrong and why, in one line without revisions.
    pub headline: String,
    /// False if a finding is a problem. It is true for the verdicts `Healthy` and `Progressing`.
    pub healthy: bool,
    pub verdict: Verdict,
    /// Whether only an output or a measurement shows the problem, while the pods are ready.
    pub measured: bool,
    /// The present problem, or the last one of a healthy object.
    pub episode: Option<Episode>,
    /// The state of the object, and then of the objects that it waits for.
    pub findings: Vec<Finding>,
    /// The first of `containers`, for a client that reads only one output.
    pub container: Option<Container>,
    /// The containers whose output may tell more. Output is not in the log, so the client reads it
    /// with its own rights, and asks again. The next answer may name further containers.
    pub containers: Vec<Container>,
    /// The scheduler's result for each node. The caller must be allowed to read all nodes.
    pub scheduling: Option<Scheduling>,
    /// Each change is the reason for the one before it.
    pub causes: Vec<Cause>,
    /// When a pod of the same workload last started and stayed ready.
    pub last_good: Option<LastGood>,
    /// The best supported ones first. For a healthy object, the changes that reached it lately.
    pub suspects: Vec<Suspect>,
    /// The evidence about the candidate "something outside the log".
    pub outside: Vec<Evidence>,
    /// What else the cause may be, each with the commands that find out.
    pub alternatives: Vec<Repair>,
    /// The lines of the container's output on which the answer rests. For a ready container, these
    /// are the errors that are new.
    pub quoted_output: Vec<String>,
    /// What the examination of a ready object cannot see.
    pub unseen: Vec<String>,
    /// What the search has examined.
    pub checked: Vec<String>,
    /// Undos that would not last, fights over a field, and inputs that are not read yet. For a
    /// healthy namespace, also its stopped workloads and its crossed thresholds.
    pub warnings: Vec<String>,
    pub needs: Vec<Need>,
    /// Further problems, which this answer does not explain. Those with one cause are one item.
    pub others: Vec<Finding>,
    /// The objects that are starting or terminating, if the answer explains something else.
    pub under_way: Vec<Finding>,
    /// What the answer lacks, and why.
    pub omissions: Vec<String>,
    pub repair: Option<Repair>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// Nothing that Rutter can see is wrong.
    Healthy,
    /// A start, a rollout or a deletion is under way, and has neither failed nor taken too long.
    Progressing,
    /// A change has a proof.
    Confirmed,
    /// One change fits, but has no proof. `alternatives` says what else it may be.
    Likely,
    /// No evidence tells the tied suspects apart.
    Tie,
    /// The cause is no change in the log, or a program would write the change again.
    External,
    #[default]
    Unknown,
}

impl Verdict {
    #[must_use]
    pub fn is_healthy(self) -> bool {
        matches!(self, Self::Healthy | Self::Progressing)
    }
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
    /// The number of further objects with the same problem. `text` states it too.
    #[serde(default)]
    pub similar: usize,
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

impl Container {
    pub(super) fn of(pod: &Key, name: &str, previous: bool) -> Self {
        Self {
            namespace: pod.namespace.to_string(),
            pod: pod.name.to_string(),
            name: name.into(),
            previous,
        }
    }

    /// The key of its output in `Question::outputs`: `NAMESPACE/POD/NAME`.
    #[must_use]
    pub fn id(&self) -> String {
        format!("{}/{}/{}", self.namespace, self.pod, self.name)
    }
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
    /// Whether it has a proof.
    pub confirmed: bool,
    /// Whether it is a part of the verdict `Tie`. Under `Likely`, the likely one comes first.
    pub tied: bool,
    /// How the change reaches the object, unless its evidence says that.
    pub reason: String,
    /// The command that brings back the last good values, which may undo an earlier change of the
    /// same field. Empty if that would not help.
    pub command: String,
    /// The request that `command` makes, for a client that makes it itself.
    pub request: Option<TakeBack>,
    /// The run of Helm that made the change.
    pub release: Option<HelmRelease>,
    #[serde(default)]
    pub evidence: Vec<Evidence>,
}

/// An observation that speaks for or against a candidate. docs/internals/why.md lists all kinds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    /// The name of its kind, such as `error_names_input`.
    pub name: String,
    pub weight: Weight,
    /// The observation as a sentence.
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Weight {
    /// It connects this candidate with this failure.
    Proof,
    /// It fits the candidate, but would also be seen after a coincidence.
    For,
    /// It makes the candidate unlikely. Only a proof outweighs it.
    Against,
    /// The candidate cannot be the cause.
    RulesOut,
}

/// The request that a `rutter undo` or a `rutter restore` of the answer makes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TakeBack {
    pub command: String,
    /// A client creates an object of this kind in `namespace`, with exactly this `spec`.
    pub kind: RequestKind,
    /// `None` if any namespace will do.
    pub namespace: Option<String>,
    pub spec: Value,
    /// The revision to undo. `None` for a restore.
    pub undo: Option<Revision>,
    /// Whether the undo covers the whole operation around that revision.
    pub operation: bool,
    /// Whether the undo also takes back later changes of the same fields.
    pub force: bool,
    /// The revision to restore. `None` for the moment before the object's deletion.
    pub restore_at: Option<Revision>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestKind {
    #[default]
    Transaction,
    Restore,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HelmRelease {
    pub namespace: String,
    pub name: String,
    /// The version before the run, as `helm history` counts. An installation has none.
    pub from: Option<u64>,
    /// The version that the run has made.
    pub to: u64,
}

/// What to do next.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Repair {
    /// Introduces the commands, such as `To repair it`.
    pub text: String,
    /// For a POSIX shell, in order.
    pub commands: Vec<String>,
    /// The request of each undo or restore among them, unless another program must run before it.
    #[serde(default)]
    pub requests: Vec<TakeBack>,
}

impl Repair {
    /// A step without requests.
    pub(super) fn advice(text: impl Into<String>, commands: Vec<String>) -> Self {
        Self { text: text.into(), commands, requests: Vec::new() }
    }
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
    fn kubectl_explain_and_the_reference_have_the_fields_of_an_answer() {
        let kind = api::history::kinds().into_iter().find(|kind| &*kind.kind == "Explanation");
        let api::kind::Schema::Custom(schema) = kind.expect("the kind exists").schema else {
            panic!("the kind has no schema of its own");
        };
        let described = example(&schema.source()["properties"]["status"]);
        let answer: super::Explanation =
            serde_json::from_value(described.clone()).expect("the types agree");
        assert_eq!(json!(answer), described);

        let reference = include_str!("../../../docs/guides/debugger/why.md");
        let objects = [&described, &described["suspects"][0]].map(Value::as_object);
        for (name, _) in objects.into_iter().flatten().flatten() {
            assert!(reference.contains(&format!("`{name}`")), "the reference lacks {name}");
        }
    }
}
