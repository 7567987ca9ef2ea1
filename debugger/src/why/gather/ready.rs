//! Examines an object whose pods are all ready. A person who asks about it has a reason, and probes
//! miss many failures. So this reads the recorded facts, the output and the recent changes.
use crate::limits::{
    WHY_BRANCHES_MAX, WHY_CLOCK_ERROR, WHY_CONTAINERS_MAX, WHY_RECENT_CHANGE, WHY_SLOW_START,
    WHY_STABLE_RUN,
};
use crate::why::answer::Container;
use crate::why::gather::case::Case;
use crate::why::gather::episodes::Period;
use crate::why::gather::finding::{Advice, ObjectFinding, ObjectState};
use crate::why::gather::notes::{Caution, Unseen};
use crate::why::gather::observation::Strength;
use crate::why::gather::output::{ContainerOutput, OutputChange, ReadyErrors};
use crate::why::gather::problem::Problem;
use crate::why::gather::rules::{Check, backends};
use crate::why::gather::runs::Reading;
use crate::why::gather::{evidence, facts, indirect, needs, predecessors, thresholds};
use api::facts::FactKind;
use api::kinds::core::pod::conditions::POD_READY;
use api::typed::core_v1::Pod;
use model::object::Object;
use model::object::key::Key;
use model::revision::{Millis, Revision};
use std::sync::Arc;

/// The errors of one container.
struct ContainerErrors {
    pod: Arc<Object>,
    container: String,
    errors: ReadyErrors,
}

/// Reports a problem if the facts or the output show one, and adds the recent changes in any case.
/// Returns whether an output was read, and none has an error.
pub(crate) fn examine(case: &mut Case<'_>) -> bool {
    let log = case.log;
    let measured = thresholds::state(&mut case.diagnosis, &case.facts).cloned();
    let pod = measured.as_ref().and_then(|fact| log.get(&fact.about));
    let pod = pod.filter(|pod| &*pod.key.resource == Pod::RESOURCE);
    let pod = pod.or_else(|| case.diagnosis.newest_pod());
    let measured = measured.map(|fact| fact.since);

    let wanted = pod.as_ref().map(|pod| containers_to_read(case, pod)).unwrap_or_default();
    let (read, worst) = read_outputs(case, wanted, measured);
    let is_silent = read > 0 && worst.is_none();
    if pod.is_none() {
        case.unseen.push(Unseen::Users);
    }

    // The changes before the end of the last failure belong to that failure.
    let ended = case.episode.as_ref().and_then(|episode| episode.after.as_ref());
    let recent = log.revision_at(log.past.now - WHY_RECENT_CHANGE);
    let after = recent.max(ended.map(|state| state.revision).unwrap_or_default());

    let refused = worst.as_ref().filter(|worst| worst.errors.change == OutputChange::Refusals);
    let refused =
        refused.map(|worst| (worst.pod.key.clone(), worst.container.clone(), worst.errors.since));
    let has_risen = worst.as_ref().is_some_and(|it| it.errors.change == OutputChange::Rise);
    let printed = worst.and_then(|worst| state_errors(case, worst));
    // A node has seen all of the output, so its onset is better than that of the last lines.
    let from_start = case.facts.iter().find(|fact| fact.kind == FactKind::OutputFailsFromStart);
    let from_start = from_start.filter(|_| !has_risen).map(|fact| fact.since);
    let printed = printed.map(|since| from_start.map_or(since, |start| start.min(since)));
    if let Some(began) = measured.or(printed) {
        add_causes(case, pod.as_ref(), after, began);
    } else if !blames_refusals(case, pod.as_ref(), after, refused) {
        case.candidates = indirect::all_reaching(case, pod.as_ref(), after);
        pod.inspect(|pod| note_facts_of_dependencies(case, pod));
    }
    is_silent
}

/// Begins the episode of a symptom, and weighs the changes before it.
fn add_causes(case: &mut Case<'_>, pod: Option<&Arc<Object>>, after: Revision, began: Millis) {
    let log = case.log;
    let onset = log.revision_at(began + WHY_CLOCK_ERROR);
    case.episode = Some(Period::since(log, onset, began));
    // A person may ask long after the onset.
    let after = if after > onset { log.revision_at(began - WHY_RECENT_CHANGE) } else { after };
    let mut own = indirect::own_changes(case, pod, after, case.arrivals_until());
    own.retain(|candidate| candidate.edit.revision() <= onset);
    evidence::add(case, own);
    if let Some(pod) = pod.filter(|_| case.best() != Strength::Proved) {
        let mut calls = case.servers.services.clone();
        calls.extend(needs::calls_of(log, &Reading::at(pod, log.revision)));
        let after = after.max(log.revision_at(began - WHY_STABLE_RUN));
        let others = indirect::candidates(case, pod, &calls, after);
        evidence::add(case, others);
    }
    evidence::compare(case);
}

/// A scanner gets the status 404 too. So a rise of such statuses is a problem only if a change
/// fits it. `printed` is the pod, the container and the onset of one that the last lines show.
fn blames_refusals(
    case: &mut Case<'_>,
    pod: Option<&Arc<Object>>,
    after: Revision,
    printed: Option<(Key, String, Millis)>,
) -> bool {
    let fact = case.facts.iter().find(|fact| fact.kind == FactKind::RequestsRefused);
    let measured = fact.map(|fact| {
        (fact.about.clone(), ObjectState::Measured(fact.predicate.clone()), fact.since)
    });
    let printed = printed.map(|(key, container, since)| {
        (key, ObjectState::RefusesRequests { container, age: case.log.age(since) }, since)
    });
    let is_stated = measured.is_some();
    let Some((key, state, began)) = measured.or(printed) else { return false };
    if !is_stated {
        case.diagnosis.state(&key, state.clone());
    }

    let episode = case.episode.take();
    case.diagnosis.problem = Some(Problem::Refusals);
    add_causes(case, pod, after, began);
    let fits = case.best() <= Strength::Supported;
    if fits {
        case.diagnosis.symptom = Some(ObjectFinding { key, state });
    } else {
        case.episode = episode;
        case.diagnosis.problem = None;
    }
    fits
}

/// The containers of `first`, and of the workload's other ready pods up to a limit.
fn containers_to_read(case: &Case<'_>, first: &Arc<Object>) -> Vec<(Arc<Object>, String)> {
    let log = case.log;
    let mut pods = vec![first.clone()];
    if case.diagnosis.path.first() != Some(first) {
        let others = log.pods_of(&log.workload_of(first)).into_iter();
        let others = others.filter(|pod| pod.uid != first.uid && log.is_ready(pod));
        pods.extend(others.take(WHY_CONTAINERS_MAX));
    }
    let mut wanted = Vec::new();
    for pod in pods {
        let value = log.decode(&pod);
        let containers = Pod::new(&value).spec().containers().iter();
        wanted.extend(containers.map(|container| (pod.clone(), container.name().to_owned())));
    }
    wanted.truncate(WHY_CONTAINERS_MAX.saturating_sub(case.containers.len()));
    wanted
}

/// Returns the number of pods whose output is known, and the worst errors in it. `measured` is the
/// onset of a fact.
fn read_outputs(
    case: &mut Case<'_>,
    wanted: Vec<(Arc<Object>, String)>,
    measured: Option<Millis>,
) -> (usize, Option<ContainerErrors>) {
    let log = case.log;
    let Some(first) = wanted.first().map(|(pod, _)| pod.key.clone()) else { return (0, None) };
    let mut read = Vec::new();
    let mut found = Vec::new();
    for (pod, container) in wanted {
        let Some(text) = case.output_of(Container::of(&pod.key, &container, false)) else {
            continue;
        };
        read.push(pod.key.clone());
        let ready = ready_since(Pod::new(&log.decode(&pod))).unwrap_or(pod.created);
        let output = ContainerOutput::parse(&text);
        match output.errors_while_ready(ready, measured, log.past.now) {
            Some(errors) => found.push(ContainerErrors { pod, container, errors }),
            None if case.quoted_output.is_empty() => case.quoted_output = output.quote_new(ready),
            None => {}
        }
    }

    read.dedup();
    let pods = read.len();
    case.unseen.extend([
        Unseen::WrongAnswers,
        if log.is_recording() { Unseen::AllMeasurements } else { Unseen::UnloggedRequests },
        if read.is_empty() { Unseen::OutputOf(first) } else { Unseen::OutputBeyond(read) },
    ]);
    // Of equal ones, the first pod's count.
    (pods, found.into_iter().rev().max_by_key(|found| found.errors.change))
}

fn ready_since(pod: Pod<'_>) -> Option<Millis> {
    let mut conditions = pod.status().conditions().iter();
    conditions.find(|condition| condition.r#type() == POD_READY)?.last_transition_time().millis()
}

/// Keeps the errors as evidence. Returns their onset if they are a problem.
fn state_errors(case: &mut Case<'_>, found: ContainerErrors) -> Option<Millis> {
    let log = case.log;
    let ContainerErrors { pod, container, errors } = found;
    let ReadyErrors { lines, count, since, change } = errors;
    case.quoted_output = lines.quote();
    if change == OutputChange::Refusals {
        return None;
    }
    case.set_errors(&pod, lines);

    let is_failure = match change {
        OutputChange::None | OutputChange::Refusals => false,
        // A recording has neither facts nor the output of earlier pods.
        OutputChange::AllTheTime => log.is_recording(),
        OutputChange::FromStart => log.is_recording() || predecessors::was_quiet_before(log, &pod),
        // A program may be silent during its start, and then go on as its predecessor did.
        OutputChange::Rise if since.since(pod.created) < WHY_SLOW_START => {
            !predecessors::was_failing_before(log, &pod)
        }
        OutputChange::ServerErrors | OutputChange::Rise => true,
    };
    let are_new = change == OutputChange::Rise;
    let state = ObjectState::PrintsErrors { container, count, are_new, age: log.age(since) };
    if is_failure && case.diagnosis.problem.is_none() {
        case.diagnosis.report(&pod.key, Problem::Errors, state);
    } else {
        case.diagnosis.state(&pod.key, state);
    }
    if is_failure {
        case.diagnosis.advice = Some(Advice::ReadAllOutput(pod.key.clone()));
    }
    is_failure.then_some(since)
}

/// A dependency at a limit answers slowly, which the output of its client may not show.
fn note_facts_of_dependencies(case: &mut Case<'_>, pod: &Arc<Object>) {
    let log = case.log;
    let checks = needs::certain_checks(log, pod);
    for service in checks.iter().filter_map(Check::service).take(WHY_BRANCHES_MAX) {
        let pods = backends(log, service).into_iter().take(WHY_BRANCHES_MAX);
        let mut found = pods.flat_map(|pod| facts::of(log, &pod));
        let fact = found.find(|fact| fact.holds && fact.kind != FactKind::OutputFailsFromStart);
        case.cautions.extend(fact.map(|fact| Caution::DependencyFact(fact.about, fact.predicate)));
    }
}
