//! Evidence about problems that the cluster itself decides, such as a pending or refused pod.
use super::kind::{AboutChange, Kinds};
use crate::why::gather::candidate::{Candidate, Route, TrialResult};
use crate::why::gather::case::Case;
use crate::why::gather::effect::Effect;
use crate::why::gather::observation::Observation;
use crate::why::gather::problem::Problem;

pub(super) const KINDS: Kinds<AboutChange> = kinds![
    Proof: trial_ends_problem,
    For: trial_avoids_problem,
    Proof: needed_object_is_missing,
    Proof: refusal_names_object,
    For: nothing_worked_since,
    RulesOut: only_asks_for_pods,
];

/// The real controllers and the scheduler have run on a copy of the cluster, with the change and
/// without it, and only the first copy has the problem.
fn trial_ends_problem(_: &Case<'_>, candidate: &Candidate) -> Option<Observation> {
    match candidate.route {
        Route::Tried(TrialResult::Ends) => Some(Observation::TrialEnds),
        Route::Tried(TrialResult::EndsTogether) => Some(Observation::TrialEndsTogether),
        _ => None,
    }
}

/// A scaling that meets a new quota passes the trial, as the quota does. It is a way out, but less
/// likely the mistake.
fn trial_avoids_problem(_: &Case<'_>, candidate: &Candidate) -> Option<Observation> {
    (candidate.route == Route::Tried(TrialResult::Avoids)).then_some(Observation::TrialAvoids)
}

/// The problem is that an object does not exist, and this change has removed it or asked for it.
fn needed_object_is_missing(_: &Case<'_>, candidate: &Candidate) -> Option<Observation> {
    let Route::Missing(key) = &candidate.route else { return None };
    Some(match candidate.edit.effect {
        Effect::Deletion => Observation::DeletesMissing(key.clone()),
        _ => Observation::AsksForMissing(key.clone()),
    })
}

/// A webhook that is new, or that denies since its rules were changed. A call that merely fails
/// after an update is no proof, because the webhook's server may have stopped.
fn refusal_names_object(case: &Case<'_>, candidate: &Candidate) -> Option<Observation> {
    let is_proof = candidate.edit.effect == Effect::Creation || is_denied(case);
    (candidate.route == Route::Named && is_proof).then_some(Observation::ErrorNamesObject)
}

/// No trial can run a webhook or an operator, so for their objects only the order is known.
fn nothing_worked_since(case: &Case<'_>, candidate: &Candidate) -> Option<Observation> {
    let diagnosis = &case.diagnosis;
    let has_bad_condition = diagnosis.problem == Some(Problem::Other) && !diagnosis.is_waiting;
    match candidate.route {
        Route::Named => Some(Observation::NothingPassedSince),
        Route::Own if has_bad_condition || is_denied(case) => Some(Observation::NotWorkedSince),
        _ => None,
    }
}

/// When nodes are lost, each scaling and each rollout passes the trial, because fewer pods would
/// still fit. But they would have worked on an ordinary day.
fn only_asks_for_pods(case: &Case<'_>, candidate: &Candidate) -> Option<Observation> {
    let node = case.lost_node.as_ref()?;
    candidate.edit.only_asks_for_pods().then(|| Observation::WouldFit(node.clone()))
}

/// Kubernetes fixes this word in the refusals of webhooks and of policies.
fn is_denied(case: &Case<'_>) -> bool {
    case.diagnosis.problem == Some(Problem::Admission)
        && case.diagnosis.evidence.contains(" denied ")
}
