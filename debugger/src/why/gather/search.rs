//! Gathers the candidates for a problem, and has them weighed. It follows a container to the
//! Services that it needs, and examines a broken one as a case of its own.
use crate::limits::WHY_NEEDS_DEPTH_MAX;
use crate::why::gather::candidate::Candidate;
use crate::why::gather::case::Case;
use crate::why::gather::failure::Failure;
use crate::why::gather::finding::{Advice, ObjectFinding, ObjectState};
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::notes::{Caution, Checked};
use crate::why::gather::observation::{Strength, WeighedObservation, weaken};
use crate::why::gather::output::{ContainerOutput, ErrorLines};
use crate::why::gather::problem::Problem;
use crate::why::gather::rules::{Check, Connection, backends};
use crate::why::gather::{
    cluster_causes, comparison, evidence, finalizers, indirect, needs, progress, ready, thresholds,
    ways_back,
};
use model::object::key::Key;

/// A dependency that does not work, and the evidence that it explains the problem of its client.
struct Outage<'a> {
    case: Case<'a>,
    link: Vec<WeighedObservation>,
}

/// Fills a new case with its observations, candidates and evidence.
pub(crate) fn investigate(mut case: Case<'_>) -> Case<'_> {
    finalizers::trace(&mut case.diagnosis);
    case.facts = thresholds::around(&case.diagnosis);
    let outage = match case.diagnosis.problem {
        Some(problem) => {
            let outage = of_problem(&mut case, problem);
            evidence::compare(&mut case);
            outage
        }
        None => of_ready(&mut case),
    };
    if case.diagnosis.problem.is_some() && !case.is_progressing {
        case.outside = evidence::of_outside(&case);
    }
    match outage {
        Some(outage) if explains(&case, &outage) => continue_with(&mut case, outage),
        _ => note_undone_changes(&mut case),
    }
    case
}

fn of_problem<'a>(case: &mut Case<'a>, problem: Problem) -> Option<Outage<'a>> {
    let before = case.episode.as_ref().and_then(|episode| episode.before.as_ref());
    case.failure = Failure::of(&case.diagnosis, before.map(|state| state.revision));
    read_errors(case);
    thresholds::state(&mut case.diagnosis, &case.facts);
    case.is_progressing = progress::is_under_way(&case.diagnosis, &case.errors);
    if case.is_progressing {
        return None;
    }

    cluster_causes::add_candidates(case, problem);
    let failure = case.failure.clone()?;
    if problem == Problem::Eviction {
        let workload = &case.log.workload_of(&failure.pod).key;
        case.diagnosis.state(workload, ObjectState::LostSeveralPods);
        case.diagnosis.advise(Advice::RaiseRequests(workload.clone()));
    }
    if case.best() != Strength::Proved {
        let own = comparison::candidates(case, &failure);
        evidence::add(case, own);
    }
    // Only a program that runs can miss a server or a right.
    if case.best() == Strength::Proved || !matches!(problem, Problem::Crash | Problem::Probe) {
        return None;
    }

    let mut calls = case.servers.services.clone();
    calls.extend(needs::calls_of(case.log, &failure.reading(case.log)));
    let outage = best_outage(case, needs::checks(case.log, &failure.pod, &calls));
    let started = failure.baseline().map_or(case.onset(), |run| run.pod.revision);
    let others = indirect::candidates(case, &failure.pod, &calls, started);
    evidence::add(case, others);
    outage
}

/// All pods are ready, but they may fail requests or lack something.
fn of_ready<'a>(case: &mut Case<'a>) -> Option<Outage<'a>> {
    let is_silent = ready::examine(case);
    let pod = case.diagnosis.newest_pod()?;
    let checks = match case.diagnosis.problem {
        Some(_) => needs::possible_checks(case.log, &pod),
        None => needs::certain_checks(case.log, &pod),
    };
    let outage = best_outage(case, checks)?;

    // People remove a Service that is no longer used, and forget its name in a configuration.
    if let Some(missing) = outage.case.check.service().filter(|key| case.log.is_missing(key))
        && is_silent
        && case.diagnosis.problem.is_none()
    {
        case.cautions.push(Caution::NamesDeleted(missing.clone()));
        return None;
    }
    Some(outage)
}

/// Reads the errors of the failing container, and those that its node reports.
fn read_errors(case: &mut Case<'_>) {
    let Some(failure) = case.failure.clone() else { return };
    let mut errors = ErrorLines::default();
    if let Some(container) = case.diagnosis.container.clone() {
        if let Some(text) = case.output_of(container) {
            let output = ContainerOutput::parse(&text);
            let failed = failure.current.as_ref().and_then(|run| run.failure);
            errors = output.errors(failed.map_or(case.began(), |(_, time)| time));
            let has_errors = !errors.lines.is_empty();
            case.quoted_output = if has_errors { errors.quote() } else { output.quote_end() };
        } else {
            case.checked.push(Checked::NoOutput);
        }
    }
    // The output comes last, because the last error counts most.
    errors.lines.splice(..0, reported_by_node(case, &failure));
    case.set_errors(&failure.pod, errors);
}

fn reported_by_node(case: &Case<'_>, failure: &Failure) -> Vec<String> {
    let message = case.diagnosis.evidence.trim();
    let address = failure.pod.facet.field("status.podIP").unwrap_or_default();
    match failure.problem {
        _ if message.is_empty() => Vec::new(),
        // A termination message is the program's own text, and may be the end of its output.
        Problem::Crash => ContainerOutput::parse(message).errors(case.began()).lines,
        // A probe's own connection fails whenever the program does not listen, whatever the cause.
        Problem::Probe if message.contains(address) || message.contains("timed out") => Vec::new(),
        _ => vec![message.into()],
    }
}

/// Examines each dependency, and returns the broken one with the best evidence, if it has any.
fn best_outage<'a>(case: &mut Case<'a>, checks: Vec<Check>) -> Option<Outage<'a>> {
    let log = case.log;
    let above = [&case.above[..], std::slice::from_ref(&case.check)].concat();
    let mut reached = Vec::new();
    let mut outages = Vec::new();
    for check in checks {
        let server = check.service().cloned();
        let Some(found) = check.diagnose(log) else { continue };
        if found.problem.is_none() {
            reached.push(server);
            if let Some(service) = check.service() {
                note_if_named(case, service);
            }
        } else if above.len() < WHY_NEEDS_DEPTH_MAX && !above.contains(&check) {
            case.checked.push(Checked::Unreachable(server));
            let broken = Case { above: above.clone(), ..Case::new(case.question, check, found) };
            let broken = investigate(broken);
            outages.push(Outage { link: evidence::of_outage(case, &broken), case: broken });
        }
    }
    if !reached.is_empty() {
        case.checked.push(Checked::Reachable(reached));
    }
    outages.retain(|outage| Strength::of(&outage.link) <= Strength::Supported);
    outages
        .into_iter()
        .min_by_key(|outage| (Strength::of(&outage.link), std::cmp::Reverse(outage.case.onset())))
}

/// If the errors name a Service that seems to work, the next step is to look at that.
fn note_if_named(case: &mut Case<'_>, service: &Key) {
    let is_named = case.servers.services.get(service).is_some_and(|call| call.is_host);
    if !is_named || case.ready_dependency.is_some() || backends(case.log, service).is_empty() {
        return;
    }
    case.ready_dependency = Some(service.clone());
    case.diagnosis.advise(Advice::ExamineServer(service.clone()));
}

/// A broken dependency is a fault in any case, so only a proof of something else outranks it.
fn explains(case: &Case<'_>, outage: &Outage<'_>) -> bool {
    let is_proved = |evidence| Strength::of(evidence) == Strength::Proved;
    case.best() != Strength::Proved && (is_proved(&outage.link) || !is_proved(&case.outside))
}

/// Makes the cause of the outage that of the client.
fn continue_with<'a>(case: &mut Case<'a>, outage: Outage<'a>) {
    let Outage { case: mut need, mut link } = outage;
    if Strength::of(&link) != Strength::Proved {
        let own = case.candidates.iter().filter(|own| own.strength() == Strength::Supported);
        let known: Vec<_> = need.candidates.iter().map(|known| known.edit.revision()).collect();
        let own = own.filter(|own| !known.contains(&own.edit.revision()));
        need.alternatives.extend(own.cloned());
        let best = need.best();
        need.candidates.retain(|candidate| candidate.strength() == best);
        for candidate in &mut need.candidates {
            weaken(&mut candidate.evidence);
        }
        weaken(&mut need.outside);
    }
    // The link says nothing about which change has broken the dependency, so it must neither prove
    // nor support one that lacks that strength.
    link.truncate(1);
    weaken(&mut link);
    for candidate in &mut need.candidates {
        if candidate.strength() <= Strength::Supported {
            candidate.evidence.extend(link.clone());
        }
    }

    case.outage = Some(need.diagnosis.clone());
    let diagnosis = &mut case.diagnosis;
    if diagnosis.problem.is_none() {
        diagnosis.problem = Some(Problem::Connection);
        case.episode = need.episode;
        case.is_progressing = need.is_progressing;
    }
    if let Check::Connection(Connection { client, service: Some(service), .. }) = &need.check {
        diagnosis.state(client, ObjectState::Needs(service.clone()));
    }
    // The facts of the client are around both cases, and it has stated them already.
    let is_repeated = |finding: &ObjectFinding| {
        matches!(finding.state, ObjectState::Measured(_))
            && case.facts.iter().any(|fact| fact.about == finding.key)
    };
    diagnosis.findings.extend(need.diagnosis.findings.into_iter().filter(|it| !is_repeated(it)));
    diagnosis.advice = need.diagnosis.advice.or(diagnosis.advice.take());
    case.containers.extend(need.containers);
    case.unread.extend(need.unread);
    case.quoted_output.extend(need.quoted_output);
    case.candidates = need.candidates;
    case.outside = need.outside;
    case.alternatives = need.alternatives;
    case.checked = need.checked;
    case.last_good = need.last_good;
}

/// Adapts the case to the repairs that were made since the problem began.
fn note_undone_changes(case: &mut Case<'_>) {
    let log = case.log;
    for candidate in &mut case.candidates {
        // The last good value may be back, or only the one before the last change.
        let is_reversible = !candidate.reversals.is_empty() && candidate.rewriter.is_none();
        candidate.is_undone =
            is_taken_back(log, candidate) || (is_reversible && !candidate.edit.is_in_effect(log));
    }

    let leading = case.leading();
    if let Some(reverted) = leading.iter().find(|candidate| is_taken_back(log, candidate)) {
        case.diagnosis.advice = await_next_run(case, reverted);
        for candidate in &mut case.candidates {
            candidate.reversals.clear();
            candidate.follow_up = None;
        }
        return;
    }
    // If each cause is later than the problem, an earlier cause has ended meanwhile.
    let first = leading.iter().map(|cause| (cause.edit.revision(), cause.edit.time())).min();
    if let Some((revision, time)) = first
        && revision > case.onset()
        && let Some(episode) = &mut case.episode
    {
        episode.first.revision = revision;
        episode.first.time = time;
    }
}

fn is_taken_back(log: LogReader<'_>, candidate: &Candidate) -> bool {
    let is_in_effect = candidate.reversals.iter().any(|edit| edit.is_in_effect(log));
    !is_in_effect && !candidate.reversals.is_empty() && candidate.rewriter.is_none()
}

/// Only a new run can show whether an undo has helped, so nothing more is taken back before it.
fn await_next_run(case: &Case<'_>, reverted: &Candidate) -> Option<Advice> {
    let log = case.log;
    let pod = case.diagnosis.failing_pod()?;
    Some(Advice::AwaitNextRun {
        undone: reverted.edit.key().clone(),
        revision: reverted.edit.revision(),
        is_ready: log.is_ready(pod),
        step: ways_back::replace_pods(log, pod),
    })
}
