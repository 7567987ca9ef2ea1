//! Evidence that tells apart several changes that all fit. It never speaks against the only one.
use super::errors::{ADDRESS_WORDS, CONNECTION_WORDS, concerns_requests, has_words};
use super::kind::{AboutChange, Kinds};
use crate::limits::WHY_SURVIVED_RUN;
use crate::why::gather::candidate::Candidate;
use crate::why::gather::case::Case;
use crate::why::gather::inputs::ChangedInput;
use crate::why::gather::observation::{FailureClass, Observation, Strength, WeighedObservation};
use crate::why::gather::problem::Problem;
use std::time::Duration;
use symptoms::words::has_any;

pub(super) const KINDS: Kinds<AboutChange> = kinds![
    Against: other_change_was_closer,
    Against: other_change_fits_better,
];

/// Parts of the names and values of the settings that decide how much memory a program uses.
const MEMORY_WORDS: &str =
    "mem|cache|heap|size|buffer|batch|byte|max|limit|worker|thread|pool|opts";
/// The same for those with which it logs in.
const LOGIN_WORDS: &str = "pass|user|token|secret|auth|key|cred";

/// Under traffic, a harmful change shows at once. One with which the requests went on to succeed,
/// until another change arrived, is unlikely. That does not hold for one that the errors point to.
fn other_change_was_closer(case: &Case<'_>, candidate: &Candidate) -> Option<Observation> {
    let ([only], None) = (&candidate.evidence[..], &case.failure) else { return None };
    let own = delay(only)?;
    let closest = supported(case).flat_map(|other| &other.evidence).filter_map(delay).min()?;
    (own >= 2 * closest + WHY_SURVIVED_RUN).then(|| Observation::CloserChange(own - closest))
}

/// Another change sets what the failure is about, and this one does not. An image, a command or a
/// Secret may have any effect, whatever its name is.
fn other_change_fits_better(case: &Case<'_>, candidate: &Candidate) -> Option<Observation> {
    let class = class_of(case)?;
    // A change without inputs, such as that of an Ingress, decides where requests go.
    let fits = |candidate: &Candidate| {
        candidate.inputs.iter().any(|input| concerns(input, class))
            || (matches!(class, FailureClass::Refusal) && candidate.inputs.is_empty())
    };
    let is_plain = |input: &ChangedInput| !input.names.is_empty() && !input.is_secret();
    let is_other =
        !candidate.inputs.is_empty() && candidate.inputs.iter().all(is_plain) && !fits(candidate);
    (is_other && candidate.strength() == Strength::Supported && supported(case).any(fits))
        .then_some(Observation::Unconcerned(class))
}

fn class_of(case: &Case<'_>) -> Option<FailureClass> {
    let errors = case.errors.text();
    if case.diagnosis.problem == Some(Problem::Memory) {
        Some(FailureClass::Memory)
    } else if case.diagnosis.problem == Some(Problem::Refusals) {
        Some(FailureClass::Refusal)
    } else if case.errors.is_about_login() || has_any(&errors, "unauthorized") {
        Some(FailureClass::Login)
    } else if has_any(&errors, "pars|syntax") {
        Some(FailureClass::Syntax)
    } else {
        // The last lines count too, because a program may name its trouble without a known word.
        let all = errors + &case.quoted_output.join("\n");
        has_any(&all, "database|connection|upstream|broker").then_some(FailureClass::Connection)
    }
}

fn concerns(input: &ChangedInput, class: FailureClass) -> bool {
    match class {
        FailureClass::Memory => has_words(input, MEMORY_WORDS),
        FailureClass::Login => has_words(input, LOGIN_WORDS),
        FailureClass::Refusal => concerns_requests(input),
        // Only a file, or a value with a structure, has a syntax.
        FailureClass::Syntax => has_words(input, ".|{|[|,|="),
        _ => has_words(input, CONNECTION_WORDS) || has_words(input, ADDRESS_WORDS),
    }
}

fn supported<'c>(case: &'c Case<'_>) -> impl Iterator<Item = &'c Candidate> {
    case.candidates.iter().filter(|other| other.strength() == Strength::Supported)
}

fn delay(item: &WeighedObservation) -> Option<Duration> {
    let Observation::FailedAfter(delay) = item.observation else { return None };
    Some(delay)
}
