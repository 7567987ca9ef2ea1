//! A change that may have caused a problem, and the route by which it may have done so.
use crate::why::answer::{Evidence, Weight};
use crate::why::edit::Edit;
use crate::why::inputs::ChangedInput;
use model::object::key::Key;
use model::revision::{Millis, Revision};

#[derive(Clone)]
pub(super) struct Candidate {
    pub(super) edit: Edit,
    pub(super) route: Route,
    /// The inputs that it has changed, if a container has read it.
    pub(super) inputs: Vec<ChangedInput>,
    /// When it took effect. A variable does so only at the next start of its container.
    pub(super) arrived: Millis,
    /// The route as a sentence, unless the evidence describes it.
    pub(super) reason: Option<String>,
    pub(super) evidence: Vec<Evidence>,
    /// Candidates with the same value count as one change, such as those of one Helm upgrade.
    pub(super) group: Revision,
    /// The edits that replaced the last good values. Usually that is only `edit`.
    pub(super) reversals: Vec<Edit>,
    /// The command that makes the pods use the repair, unless that happens by itself.
    pub(super) follow_up: Option<String>,
    /// Why an undo would not help: for example, who would write it again.
    pub(super) rewriter: Option<String>,
    /// The failed run has read `edit`, but somebody has taken that back since.
    pub(super) is_undone: bool,
}

/// How a change reaches the failing object. A route makes it a candidate, but is no evidence.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Route {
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
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TrialResult {
    /// The problem ends without this change, and it is the likeliest mistake of all such changes.
    Ends,
    /// The problem ends only without several changes.
    EndsTogether,
    /// The problem ends without this change too, as it does without the rollout that met a cordon.
    Avoids,
}

/// The run with which a failing one is compared.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Baseline {
    /// It has outlasted the failing run.
    Good,
    /// It was replaced too early to show whether it would have failed too.
    Short,
    /// It was good, but the runs after it first failed for another reason.
    BeforeOtherFailure,
}

/// What the evidence about one candidate amounts to. An earlier variant is stronger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Standing {
    Proved,
    Supported,
    Doubted,
    Excluded,
}

impl Standing {
    /// Evidence is never added up, because many coincidences are no proof.
    pub(super) fn of(evidence: &[Evidence]) -> Self {
        let has = |weight| evidence.iter().any(|item| item.weight == weight);
        if has(Weight::RulesOut) {
            Self::Excluded
        } else if has(Weight::Proof) {
            Self::Proved
        } else if has(Weight::For) && !has(Weight::Against) {
            Self::Supported
        } else {
            Self::Doubted
        }
    }
}

impl Candidate {
    pub(super) fn new(edit: Edit, route: Route) -> Self {
        Self {
            route,
            inputs: Vec::new(),
            arrived: edit.time(),
            reason: None,
            evidence: Vec::new(),
            group: edit.change.command.first,
            reversals: vec![edit.clone()],
            follow_up: None,
            rewriter: None,
            is_undone: false,
            edit,
        }
    }

    /// Adds a sentence to the description of the route.
    pub(super) fn because(mut self, sentence: impl Into<String>) -> Self {
        let sentences = Vec::from_iter(self.reason.take().into_iter().chain([sentence.into()]));
        Self { reason: Some(sentences.join(" ")), ..self }
    }

    pub(super) fn standing(&self) -> Standing {
        Standing::of(&self.evidence)
    }

    /// Whether the failing container itself has read the change.
    pub(super) fn is_own_input(&self) -> bool {
        matches!(self.route, Route::ReadAtStart(_) | Route::ReadWhileRunning)
    }
}

/// Lets each proof count only as support, because it is behind a link that has no proof.
pub(super) fn weaken(evidence: &mut [Evidence]) {
    for item in evidence.iter_mut().filter(|item| item.weight == Weight::Proof) {
        item.weight = Weight::For;
    }
}
