//! Finds the changes that a failing container has read, by comparing its runs.
use crate::why::answer::LastGood;
use crate::why::gather::blame::Comparison;
use crate::why::gather::candidate::{Baseline, Candidate, Route};
use crate::why::gather::case::Case;
use crate::why::gather::failure::Failure;
use crate::why::gather::inputs::ChangedInput;
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::notes::Checked;
use crate::why::gather::problem::Problem;
use crate::why::gather::runs::{Reading, Run};
use crate::why::gather::{blame, inputs};
use reconciler::cluster_model::pods::node_of;

/// Returns the changes of files during the run that failed first, and the changes between the
/// starts of an earlier run and of the failing ones.
pub(crate) fn candidates(case: &mut Case<'_>, failure: &Failure) -> Vec<Candidate> {
    let log = case.log;
    case.last_good = failure.baseline().map(last_good);
    let mut found = Vec::new();
    if let Some(run) = failure.interrupted() {
        let readings = [&run.latest(), &run.until_failure()];
        let inputs = differences(log, failure, readings);
        found = blame(log, failure, readings, &inputs, &Route::ReadWhileRunning);
    }

    // If the last good run had the same inputs, a slow failure may stem from an earlier release.
    let good = failure.good.iter().map(|run| (run, Baseline::Good));
    for (run, baseline) in good.chain(failure.short.iter().map(|run| (run, Baseline::Short))) {
        let changed = since_run(case, failure, run, baseline);
        if !changed.is_empty() {
            case.last_good = Some(last_good(run));
            found.extend(changed);
            break;
        }
    }
    if found.is_empty() {
        case.checked.push(nothing_changed(failure));
    }
    found
}

/// An input counts if it differs in the first bad run, and still does in the newest.
fn since_run(case: &Case<'_>, failure: &Failure, run: &Run, baseline: Baseline) -> Vec<Candidate> {
    let log = case.log;
    let old = run.earliest(log);
    let first = first_bad_reading(case, failure, run);
    let mut at_first = differences(log, failure, [&old, &first]);
    if at_first.is_empty() {
        return Vec::new();
    }

    let newest = failure.reading(log);
    let still = differences(log, failure, [&old, &newest]);
    at_first.retain(|input| still.iter().any(|other| input.is_same_input(other)));
    if at_first.is_empty() {
        let route = Route::ReadAtStart(Baseline::BeforeOtherFailure);
        return blame(log, failure, [&old, &newest], &still, &route);
    }

    let route = Route::ReadAtStart(baseline);
    let mut found = blame(log, failure, [&old, &first], &at_first, &route);
    if found.iter().all(|candidate| candidate.edit.revision() > case.onset()) {
        for candidate in &mut found {
            candidate.route = Route::ReadAtStart(Baseline::BeforeOtherFailure);
        }
    }
    found
}

fn first_bad_reading(case: &Case<'_>, failure: &Failure, good: &Run) -> Reading {
    // The good run may have outlived an earlier failure, which has been repaired since.
    let healthy = case.episode.as_ref().and_then(|episode| Some(episode.before.as_ref()?.revision));
    let mut bad = failure.bad.iter().filter(|run| Some(run.until_failure().files) >= healthy);
    let first = bad.find(|run| run.pod.revision > good.pod.revision);
    if let Some(run) = first.or(failure.current.as_ref()) {
        return run.until_failure();
    }
    // A container that cannot start has no runs, so the first pod with the problem counts.
    let state = case.episode.as_ref().map(|episode| episode.first.log(case.log));
    let pod = state.and_then(|state| case.check.diagnose(state)?.failing_pod().cloned());
    Reading::at(pod.as_ref().unwrap_or(&failure.pod), case.onset())
}

/// The inputs of the pod's other containers count too: a sidecar can break its neighbour.
fn differences(
    log: LogReader<'_>,
    failure: &Failure,
    [old, new]: [&Reading; 2],
) -> Vec<ChangedInput> {
    let mut found = inputs::differences(log, old, new, failure.container.as_deref());
    if log.decode_at(&new.pod, &["spec", "containers"]).get(1).is_some() {
        let mut others = inputs::differences(log, old, new, None);
        let source = |input: &ChangedInput| input.object.clone().map(|(key, _)| key);
        others.retain(|other| {
            !found
                .iter()
                .any(|own| own.field.path == other.field.path && source(own) == source(other))
        });
        found.extend(others);
    }
    found.retain(|input| inputs::can_cause(input, failure.problem));
    found
}

fn blame(
    log: LogReader<'_>,
    failure: &Failure,
    [old, new]: [&Reading; 2],
    inputs: &[ChangedInput],
    route: &Route,
) -> Vec<Candidate> {
    let keeps_running = failure.problem == Problem::Probe;
    let comparison = Comparison { old, new, pod: &failure.pod, keeps_running };
    blame::candidates(log, &comparison, inputs, route)
}

fn nothing_changed(failure: &Failure) -> Checked {
    let Some(run) = failure.baseline() else { return Checked::NeverWorked };
    let node = node_of(&run.pod).filter(|node| Some(*node) != node_of(&failure.pod));
    Checked::SameInputs { good_pod: run.pod.key.clone(), node: node.map(String::from) }
}

fn last_good(run: &Run) -> LastGood {
    LastGood { pod: run.pod.key.name.to_string(), revision: run.pod.revision, time: run.time }
}
