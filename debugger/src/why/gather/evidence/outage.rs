//! Evidence that a broken dependency explains the problem of its client.
use super::kind::{AboutOutage, Kinds};
use crate::limits::{WHY_REPORT_DELAY, WHY_STABLE_RUN, WHY_WORKING_RUN};
use crate::why::gather::case::Case;
use crate::why::gather::observation::{Observation, Strength};

pub(super) const KINDS: Kinds<AboutOutage> = kinds![
    RulesOut: outage_began_later,
    Proof: error_names_service,
    For: outage_preceded_failure,
    Against: run_survived_outage,
    Against: error_names_other_server,
];

/// A cause comes before its effect. A client can notice an outage sooner than a status shows it,
/// so the change behind the outage counts if it is known.
fn outage_began_later(client: &Case<'_>, outage: &Case<'_>) -> Option<Observation> {
    let cause = outage.leading().iter().map(|candidate| candidate.edit.revision()).min();
    let is_later = match cause {
        Some(cause) => cause > client.onset(),
        None => outage.began().since(client.began()) >= WHY_REPORT_DELAY,
    };
    is_later.then_some(Observation::ClientFailedFirst)
}

/// A client may complain about an optional Service all day, and then fail for another reason. So
/// this is a proof only if its last error is about a server, no run has started and worked during
/// the outage, and no outside server fails too.
fn error_names_service(client: &Case<'_>, outage: &Case<'_>) -> Option<Observation> {
    if !client.servers.are_in_last_error {
        return None;
    }
    let failure = client.failure.iter();
    let mut runs = failure.flat_map(|failure| failure.good.iter().chain(&failure.current));
    if runs.any(|run| run.pod.revision > outage.onset() && run.ready_for() >= WHY_STABLE_RUN) {
        return None;
    }
    let Some(service) = outage.check.service() else {
        return client.errors.is_about_lookup().then_some(Observation::LookupFailed);
    };
    // A Service may be called `cache` or `database`, which are also words of a sentence.
    let call = client.servers.services.get(service)?;
    let is_meant = call.is_host || client.errors.is_about_connection();
    (is_meant && client.servers.outside.is_none())
        .then(|| Observation::ClientNames(service.clone()))
}

/// A name in a configuration that has never led anywhere is probably not used.
fn outage_preceded_failure(_: &Case<'_>, outage: &Case<'_>) -> Option<Observation> {
    let episode = outage.episode.as_ref()?;
    let has_worked =
        episode.before.is_some() || (episode.is_cut && outage.best() == Strength::Proved);
    has_worked.then(|| Observation::ReachableBefore(outage.check.service().cloned()))
}

/// A run that started during the outage shows that the container can do without the Service. One
/// that only lived on may have needed it just at its start, so it counts only if a changed input
/// explains the failure too.
fn run_survived_outage(client: &Case<'_>, outage: &Case<'_>) -> Option<Observation> {
    let run = client.failure.as_ref()?.baseline()?;
    let (from, until) = run.ready?;
    let survived = until.since(outage.began().max(from));
    let counts = if run.pod.revision > outage.onset() {
        survived >= WHY_WORKING_RUN
    } else {
        survived >= WHY_STABLE_RUN && client.best() <= Strength::Supported
    };
    counts.then_some(Observation::SurvivedOutage(survived))
}

/// The client says which server it misses, and that is another one.
fn error_names_other_server(client: &Case<'_>, outage: &Case<'_>) -> Option<Observation> {
    let service = outage.check.service()?;
    client.servers.are_other_than(service).then_some(Observation::OtherServerNamed)
}
