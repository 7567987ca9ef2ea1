//! Evidence from the runs of a container: which of them had the change, and how they fared. None of
//! it is a proof, because something outside the log can fail at any moment.
use super::kind::{AboutChange, Kinds};
use crate::limits::{WHY_REPORT_DELAY, WHY_SLOW_START, WHY_STABLE_RUN, WHY_WORKING_RUN};
use crate::why::gather::candidate::{Baseline, Candidate, Route};
use crate::why::gather::case::Case;
use crate::why::gather::effect::content;
use crate::why::gather::failure::Failure;
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::observation::Observation;
use crate::why::gather::problem::Problem;
use crate::why::gather::runs::Run;
use std::time::Duration;

pub(super) const KINDS: Kinds<AboutChange> = kinds![
    For: first_reader_failed,
    For: failure_followed_soon,
    Against: run_worked_with_it,
    Against: run_failed_without_it,
    Against: problem_began_earlier,
];

/// The change divides the runs into earlier ones that worked and later ones that fail.
fn first_reader_failed(case: &Case<'_>, candidate: &Candidate) -> Option<Observation> {
    let Route::ReadAtStart(baseline) = candidate.route else { return None };
    let failure = case.failure.as_ref()?;
    if run_worked_with_it(case, candidate).or(run_failed_without_it(case, candidate)).is_some() {
        return None;
    }
    Some(match baseline {
        Baseline::Short => Observation::OnlyReaderFailed(failure.failed_after()),
        _ => Observation::FirstReaderFailed,
    })
}

/// The change has reached a running container, which failed soon afterwards.
fn failure_followed_soon(case: &Case<'_>, candidate: &Candidate) -> Option<Observation> {
    let interrupted = case.failure.as_ref().and_then(Failure::interrupted);
    let soon = match candidate.route {
        // A program may use its file rarely. The longer it had worked before the change, the less
        // likely is a coincidence.
        Route::ReadWhileRunning => {
            let worked = interrupted.map_or(Duration::MAX, |run| candidate.arrived.since(run.time));
            (worked / 4).clamp(WHY_REPORT_DELAY, WHY_STABLE_RUN)
        }
        // A ready container has no failed runs to compare.
        Route::ReadAtStart(_) if case.failure.is_none() => WHY_SLOW_START,
        Route::SharedData | Route::SharedValue => WHY_SLOW_START,
        Route::Dependency(_) | Route::Right(_) | Route::Egress | Route::Selector | Route::Part => {
            WHY_REPORT_DELAY
        }
        _ => return None,
    };
    let delay = case.began().since(candidate.arrived);
    let has_arrived = candidate.arrived <= case.began() + WHY_WORKING_RUN;
    (has_arrived && delay <= soon).then_some(Observation::FailedAfter(delay))
}

/// A slow failure, such as a leak, ends each run after about the same time. So a long run speaks
/// against the change only if it did clearly better than the later ones, or if there are none.
pub(super) fn run_worked_with_it(case: &Case<'_>, candidate: &Candidate) -> Option<Observation> {
    let (Route::ReadAtStart(_), Some(failure)) = (&candidate.route, &case.failure) else {
        return None;
    };
    // If the container cannot even start, any run has done better.
    let least = failure.current.as_ref().map(|run| 2 * run.ready_for() + WHY_WORKING_RUN);
    let better =
        failure.good.iter().filter(|run| run.has_completed() || Some(run.ready_for()) >= least);
    let is_single = failure.problem != Problem::Memory && failure.bad.len() <= 1;
    let single =
        failure.current.iter().filter(|run| is_single && run.ready_for() >= WHY_STABLE_RUN);

    let run = better.chain(single).find(|run| has_started_with(case.log, run, candidate))?;
    let pod = run.pod.key.clone();
    Some(if run.has_completed() {
        Observation::CompletedWith(pod)
    } else {
        Observation::WorkedWith(pod, run.ready_for())
    })
}

/// A crash of long ago does not count: a good run after it has ended that failure.
pub(super) fn run_failed_without_it(case: &Case<'_>, candidate: &Candidate) -> Option<Observation> {
    let failure = case.failure.as_ref()?;
    if !candidate.is_own_input()
        || candidate.route == Route::ReadAtStart(Baseline::BeforeOtherFailure)
    {
        return None;
    }
    let last_good = failure.good.first().map(|run| run.pod.revision);
    let bad = failure.bad.iter().filter(|run| Some(run.pod.revision) > last_good);
    let run = failure.interrupted().into_iter().chain(bad).find(|run| match candidate.route {
        Route::ReadWhileRunning => run.until_failure().files < candidate.edit.revision(),
        _ => {
            !has_started_with(case.log, run, candidate) && !had_same_value(case.log, run, candidate)
        }
    })?;
    Some(Observation::FailedWithout(run.pod.key.clone()))
}

/// This does not rule the change out, because a second mistake can follow the first.
fn problem_began_earlier(case: &Case<'_>, candidate: &Candidate) -> Option<Observation> {
    let is_compared =
        matches!(candidate.route, Route::ReadAtStart(Baseline::Good | Baseline::Short));
    (is_compared && candidate.edit.revision() > case.onset()).then_some(Observation::ProblemIsOlder)
}

/// Whether an earlier run had a value that the change has set again, as a rollback does.
fn had_same_value(log: LogReader<'_>, run: &Run, candidate: &Candidate) -> bool {
    candidate.inputs.iter().any(|input| {
        let object = match &input.object {
            Some((key, used)) => log.object_at(key, used.revision(&run.latest())),
            None => Some(run.pod.clone()),
        };
        let value = object.map(|object| content(log, &object)).unwrap_or_default();
        input.field.path.get(&value) == input.field.new.as_ref()
    })
}

fn has_started_with(log: LogReader<'_>, run: &Run, candidate: &Candidate) -> bool {
    let pod = log.decode(&run.pod);
    let is_later = run.pod.revision > candidate.edit.revision();
    is_later
        && candidate.inputs.iter().all(|input| match input.used() {
            Some(used) => used.revision(&run.latest()) > candidate.edit.revision(),
            // During a rollout, a new pod may still be made from the old template.
            None => input.field.path.get(&pod) != input.field.old.as_ref(),
        })
}
