//! Tells a start, a rollout or a deletion that is under way from one that is stuck.
use crate::limits::{WHY_REPORT_DELAY, WHY_SLOW_START};
use crate::why::gather::diagnosis::Diagnosis;
use crate::why::gather::failure::Failure;
use crate::why::gather::log_reader::WORKLOADS;
use crate::why::gather::output::ErrorLines;
use crate::why::gather::problem::Problem;

/// Whether the object only waits, and has not waited for longer than that usually takes.
pub(crate) fn is_under_way(diagnosis: &Diagnosis<'_>, errors: &ErrorLines) -> bool {
    let log = diagnosis.log;
    let now = log.past.now;
    let (true, Some(awaited)) = (diagnosis.is_waiting, diagnosis.path.last()) else { return false };
    if let Some(due) = awaited.facet.deleting() {
        // A namespace may have waited for long before its last object was deleted.
        let due =
            diagnosis.path.iter().filter_map(|object| object.facet.deleting()).fold(due, Ord::min);
        return diagnosis.evidence.is_empty() && now.since(due) < WHY_REPORT_DELAY;
    }

    // A workload that has no pod to wait for is between two steps of its controller.
    let mut began = awaited.created;
    if WORKLOADS.contains(&&*awaited.key.resource)
        && let Some(last) = log.versions(&awaited.key, log.revision, 1).next()
    {
        began = last.event.time;
    }
    let is_silent = diagnosis.evidence.trim().is_empty() && errors.lines.is_empty();
    if is_silent && now.since(began) < WHY_SLOW_START {
        return true;
    }
    // Probes fail during each start, so their messages mean nothing yet.
    diagnosis.problem == Some(Problem::Probe)
        && Failure::of(diagnosis, None).is_some_and(|failure| failure.may_be_starting(log))
}
