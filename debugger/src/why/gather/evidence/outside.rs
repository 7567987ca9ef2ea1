//! Evidence that the cause is no change in the log.
use super::errors::concerns_addresses;
use super::kind::{AboutOutside, Kinds};
use crate::limits::WHY_REPORT_DELAY;
use crate::why::gather::addresses::OutsideServer;
use crate::why::gather::candidate::{Candidate, Route};
use crate::why::gather::case::Case;
use crate::why::gather::facts::Fact;
use crate::why::gather::inputs;
use crate::why::gather::observation::{Observation, Strength};
use crate::why::gather::problem::Problem;
use api::facts::FactKind;
use symptoms::words::has_any;

pub(super) const KINDS: Kinds<AboutOutside> = kinds![
    Proof: outside_server_fails,
    Proof: registry_fails,
    Proof: image_tag_has_moved,
    Proof: node_is_lost,
    Proof: certificate_has_expired,
    Proof: writers_fight,
    For: threshold_is_crossed,
    For: memory_has_grown,
    For: connection_fails,
    For: ready_dependency_fails,
];

/// A wrong address and a new NetworkPolicy give the same error as a stopped server, so the error
/// is a proof only without such a change.
fn outside_server_fails(case: &Case<'_>) -> Option<Observation> {
    let server = case.servers.outside.as_ref()?;
    // The address may have been wrong from the beginning.
    let has_worked = case.failure.as_ref().is_none_or(|failure| failure.baseline().is_some());
    let is_of_program =
        matches!(case.diagnosis.problem?, Problem::Crash | Problem::Probe | Problem::Errors);
    (is_of_program
        && has_worked
        && case.servers.are_in_last_error
        && !case.candidates.iter().any(may_misdirect))
    .then(|| match server {
        OutsideServer::Address(address) => Observation::OutsideAddressFails(address.clone()),
        OutsideServer::Alias(service) => Observation::OutsideAliasFails(service.clone()),
    })
}

fn may_misdirect(candidate: &Candidate) -> bool {
    let concerns_path = match candidate.route {
        Route::Egress | Route::Dependency(_) | Route::Selector | Route::Part => true,
        _ => candidate.inputs.iter().any(concerns_addresses),
    };
    concerns_path && candidate.strength() <= Strength::Supported
}

/// A proved change has named another registry, whose failure is then no news.
fn registry_fails(case: &Case<'_>) -> Option<Observation> {
    let failure = case.failure.as_ref().filter(|failure| failure.problem == Problem::Image)?;
    let overload = "toomanyrequests|too many requests|rate limit|unavailable|bad gateway";
    let is_down = case.errors.is_about_connection() || has_any(&case.errors.text(), overload);
    (is_down && failure.baseline().is_some() && case.best() != Strength::Proved)
        .then_some(Observation::RegistryFails)
}

/// Somebody has pushed another image under the same name, and its first run fails.
fn image_tag_has_moved(case: &Case<'_>) -> Option<Observation> {
    let failure = case.failure.as_ref()?;
    let good = failure.good.first()?;
    let bad = failure.current.as_ref()?;
    if good.image.is_empty() || bad.image.is_empty() || good.image == bad.image {
        return None;
    }
    let changed = inputs::differences(case.log, &good.latest(), &bad.latest(), None);
    if changed.iter().any(|input| input.is_in_spec("].image")) {
        return None;
    }
    Some(Observation::TagMoved { good: good.image.clone(), bad: bad.image.clone() })
}

/// Only a machine and its agent decide whether a node is ready.
fn node_is_lost(case: &Case<'_>) -> Option<Observation> {
    if let Some(node) = &case.lost_node {
        return Some(Observation::FitsLostNode(node.clone()));
    }
    (case.diagnosis.problem == Some(Problem::Node)).then_some(Observation::NodeLost)
}

/// Time alone ends a certificate. It does not explain a failing pod behind the Ingress.
fn certificate_has_expired(case: &Case<'_>) -> Option<Observation> {
    let has_expired = case.facts.iter().any(|fact| fact.kind == FactKind::CertificateExpired);
    (has_expired && case.diagnosis.problem == Some(Problem::Errors))
        .then_some(Observation::CertificateExpired)
}

/// No single write is the cause: each writer follows a source of its own.
fn writers_fight(case: &Case<'_>) -> Option<Observation> {
    (case.diagnosis.problem == Some(Problem::Fight)).then_some(Observation::WritersFight)
}

/// Load or time can use up a resource, but so can a release.
fn threshold_is_crossed(case: &Case<'_>) -> Option<Observation> {
    let is_of_resource =
        |fact: &&Fact| !fact.kind.is_about_certificate() && !fact.kind.is_symptom();
    // A kill for memory says more than the warning before it.
    if case.diagnosis.problem == Some(Problem::Memory) {
        return None;
    }
    Some(Observation::AtLimit(case.facts.iter().find(is_of_resource)?.about.clone()))
}

/// A limit that is too low from the start ends a run at once.
fn memory_has_grown(case: &Case<'_>) -> Option<Observation> {
    let failure = case.failure.as_ref().filter(|failure| failure.problem == Problem::Memory)?;
    let lasted = failure.failed_after();
    (lasted >= WHY_REPORT_DELAY).then_some(Observation::MemoryGrew(lasted))
}

/// A server can hang on a lock, or be overloaded, and still pass its probes.
fn ready_dependency_fails(case: &Case<'_>) -> Option<Observation> {
    case.ready_dependency.clone().map(Observation::ReadyServiceFails)
}

/// The server may be outside, but the error does not prove that it has stopped.
fn connection_fails(case: &Case<'_>) -> Option<Observation> {
    let is_open = case.errors.is_about_connection()
        && case.diagnosis.problem != Some(Problem::Image)
        && case.servers.services.is_empty()
        && outside_server_fails(case).is_none();
    is_open.then_some(Observation::UnnamedServerFails)
}
