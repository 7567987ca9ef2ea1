//! A change that may have caused a problem, and the route by which it may have done so.
use crate::describe::Author;
use crate::why::answer::HelmRelease;
use crate::why::gather::edit::Edit;
use crate::why::gather::inputs::ChangedInput;
use crate::why::gather::observation::{Strength, WeighedObservation};
use crate::why::gather::repair_step::{EditWay, RepairStep};
use api::rbac::rule::Rule;
use model::object::key::Key;
use model::revision::{Millis, Revision};

#[derive(Clone)]
pub(crate) struct Candidate {
    pub(crate) edit: Edit,
    pub(crate) route: Route,
    /// The inputs that it has changed, if a container has read it.
    pub(crate) inputs: Vec<ChangedInput>,
    /// When it took effect. A variable does so only at the next start of its container.
    pub(crate) arrived: Millis,
    /// The details of the route, unless the evidence has them.
    pub(crate) notes: Vec<RouteNote>,
    pub(crate) evidence: Vec<WeighedObservation>,
    /// Candidates with the same value count as one change, such as those of one Helm upgrade.
    pub(crate) group: Revision,
    /// The edits that replaced the last good values. Usually that is only `edit`.
    pub(crate) reversals: Vec<Edit>,
    /// The ways back from `reversals`, and the run of Helm. They are set when the search has ended.
    pub(crate) ways: Vec<EditWay>,
    pub(crate) release: Option<HelmRelease>,
    /// The step that makes the pods use the repair, unless that happens by itself.
    pub(crate) follow_up: Option<RepairStep>,
    pub(crate) rewriter: Option<Rewriter>,
    /// The failed run has read `edit`, but somebody has taken that back since.
    pub(crate) is_undone: bool,
}

/// How a change reaches the failing object. A route makes it a candidate, but is no evidence.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Route {
    /// It deletes this needed object, or asks for it.
    Missing(Key),
    /// The controllers, the scheduler or the network act on it, as a trial has shown.
    Tried(TrialResult),
    /// It changes a webhook, a policy or a server that the problem's message names.
    Named,
    /// It changes the failing object itself.
    Own,
    /// The container has read it at its start, and this earlier run had not.
    ReadAtStart(Baseline),
    /// It changes a file of the running container.
    ReadWhileRunning,
    /// It changes this Service or Ingress, or a workload behind it.
    Dependency(Key),
    /// A dependency has read it, but the container still has the old value.
    SharedValue,
    /// It starts another workload that uses the container's claim or database.
    SharedData,
    /// It takes the rights to these resources from the pod's service account.
    Right(Vec<String>),
    /// It creates a Service, which adds a variable with its address to each new container.
    ServiceLink { variable: String, address: String },
    /// It limits the pod's outgoing connections.
    Egress,
    /// It changes a custom object that selects the pod by its labels.
    Selector,
    /// It changes the settings of the built-in parts.
    Part,
}

#[derive(Clone, Debug)]
pub(crate) enum RouteNote {
    ReachedPods(Key),
    Redirects(Key),
    AddsBackends(Key),
    ChangesIngress,
    /// This client still runs with the old value.
    StaleClient(Key),
    AddsVariable(String),
    LimitsConnections,
    /// A claim or a Service.
    SharesData(Key),
    MaintainsEndpoints(Key),
    InvalidatesTokens(Key),
    TakesRights {
        account: Key,
        rules: Vec<Rule>,
    },
    PassedOn {
        author: Author,
        object: Key,
        revision: Revision,
    },
    Selects(Key),
    ChangesPart,
    RefusesRepair,
}

/// Why an undo would not help.
#[derive(Clone, Debug)]
pub(crate) enum Rewriter {
    /// This tool would write it again from a repository.
    GitOps(&'static str),
    /// Its author would write it again.
    Program,
    /// It has changed the data in this claim, or behind this Service.
    Data(Key),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TrialResult {
    /// The problem ends without this change, and it is the likeliest mistake of all such changes.
    Ends,
    /// The problem ends only without several changes.
    EndsTogether,
    /// The problem ends without this change too, as it does without the rollout that met a cordon.
    Avoids,
}

/// The run with which a failing one is compared.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Baseline {
    /// It has outlasted the failing run.
    Good,
    /// It was replaced too early to show whether it would have failed too.
    Short,
    /// It was good, but the runs after it first failed for another reason.
    BeforeOtherFailure,
}

impl Candidate {
    pub(crate) fn new(edit: Edit, route: Route) -> Self {
        Self {
            route,
            inputs: Vec::new(),
            arrived: edit.time(),
            notes: Vec::new(),
            ways: Vec::new(),
            release: None,
            evidence: Vec::new(),
            group: edit.change.command.first,
            reversals: vec![edit.clone()],
            follow_up: None,
            rewriter: None,
            is_undone: false,
            edit,
        }
    }

    pub(crate) fn because(mut self, note: RouteNote) -> Self {
        self.notes.push(note);
        self
    }

    pub(crate) fn strength(&self) -> Strength {
        Strength::of(&self.evidence)
    }

    /// Whether the failing container itself has read the change.
    pub(crate) fn is_own_input(&self) -> bool {
        matches!(self.route, Route::ReadAtStart(_) | Route::ReadWhileRunning)
    }
}
