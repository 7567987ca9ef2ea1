//! The runs of a failing container, divided into good and bad ones.
use crate::limits::{WHY_SLOW_START, WHY_SURVIVED_RUN};
use crate::why::gather::diagnosis::Diagnosis;
use crate::why::gather::log_reader::LogReader;
use crate::why::gather::problem::Problem;
use crate::why::gather::runs;
use crate::why::gather::runs::{Reading, Run};
use api::typed::core_v1::{Container, Pod};
use model::object::Object;
use model::revision::Revision;
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone)]
pub(crate) struct Failure {
    pub(crate) pod: Arc<Object>,
    pub(crate) problem: Problem,
    pub(crate) container: Option<String>,
    /// Its newest failed run. A container that cannot start has none.
    pub(crate) current: Option<Run>,
    /// The runs that did better than the current one, newest first.
    pub(crate) good: Vec<Run>,
    /// The runs that were replaced before they could show whether they would fail, newest first.
    pub(crate) short: Vec<Run>,
    /// The runs that failed as the current one did, oldest first.
    pub(crate) bad: Vec<Run>,
}

impl Failure {
    /// Returns `None` unless the problem is one of a container. `healthy` is the last revision
    /// before the problem at which the object had none.
    pub(crate) fn of(diagnosis: &Diagnosis<'_>, healthy: Option<Revision>) -> Option<Self> {
        let log = diagnosis.log;
        let problem = diagnosis.problem?;
        let pod = diagnosis.failing_pod()?.clone();
        // One eviction says nothing about a workload. Its rule leads here only after several.
        let is_repeated = problem == Problem::Eviction && diagnosis.path.len() > 1;
        if !problem.is_of_container() && !is_repeated {
            return None;
        }
        let container = diagnosis.container.as_ref().map(|container| container.name.clone());
        let current = newest_failed_run(log, &pod, container.as_deref(), problem);

        let failed_after = current.as_ref().map_or(Duration::ZERO, Run::ready_for);
        let is_good = |run: &Run| run.is_better(&pod, failed_after);
        let is_older = |run: &Run| run.pod.facet.owners != pod.facet.owners && is_good(run);
        let all = runs::of_workload(log, &pod, container.as_deref(), &is_older);
        let (good, others): (Vec<_>, Vec<_>) = all.into_iter().rev().partition(is_good);
        let (short, mut bad): (Vec<_>, Vec<_>) = others
            .into_iter()
            .partition(|run| run.failure.is_none() && run.pod.created < pod.created);

        let failure = Self { pod, problem, container, current, good, short, bad: Vec::new() };
        // A run from before the problem that never exited was only replaced during its start.
        bad.retain(|run| run.exit_code.is_some() || Some(run.pod.revision) >= healthy);
        bad.retain(|run| failure.is_repeated_by(run));
        bad.reverse();
        Some(Self { bad, ..failure })
    }

    /// For how long the newest failed run was ready.
    pub(crate) fn failed_after(&self) -> Duration {
        self.current.as_ref().map_or(Duration::ZERO, Run::ready_for)
    }

    /// The run that worked, and then failed in this way without a new start.
    pub(crate) fn interrupted(&self) -> Option<&Run> {
        let good = self.good.first().filter(|good| self.is_repeated_by(good));
        good.or(self.current.as_ref().filter(|run| run.ready.is_some()))
    }

    /// The newest run that shows that the container can work.
    pub(crate) fn baseline(&self) -> Option<&Run> {
        let worked = self.interrupted().filter(|run| run.exit_code.is_none());
        worked.or(self.good.first()).or(self.interrupted())
    }

    /// Whether the container has not had the time that good runs took, or that its probes grant.
    pub(crate) fn may_be_starting(&self, log: LogReader<'_>) -> bool {
        let Some(run) = &self.current else { return false };
        if run.ready.is_some() || self.bad.iter().any(|run| run.exit_code.is_some()) {
            return false;
        }
        let value = log.decode(&self.pod);
        let granted = Pod::new(&value).spec().containers().iter().map(time_granted_by_probes).max();
        let usual = self.good.iter().filter_map(Run::start_time).max();
        let expected = usual.map_or(WHY_SLOW_START, |usual| usual * 3 / 2);
        let allowed = expected.max(granted.unwrap_or_default()) + WHY_SURVIVED_RUN;
        log.past.now.since(run.time) < allowed
    }

    /// What the newest failed run has read.
    pub(crate) fn reading(&self, log: LogReader<'_>) -> Reading {
        self.current.as_ref().map_or(Reading::at(&self.pod, log.revision), Run::until_failure)
    }

    fn is_repeated_by(&self, run: &Run) -> bool {
        let (Some(current), Some(_)) = (&self.current, run.failure) else { return false };
        // A liveness probe has killed the earlier runs of a container that is now unready.
        let was_killed = self.problem == Problem::Probe
            && current.exit_code.is_none()
            && run.pod.uid == self.pod.uid
            && matches!(run.exit_code, Some(137 | 143));
        was_killed || current.exit_code == run.exit_code
    }
}

fn newest_failed_run(
    log: LogReader<'_>,
    pod: &Object,
    container: Option<&str>,
    problem: Problem,
) -> Option<Run> {
    if matches!(problem, Problem::Image | Problem::Start) {
        return None;
    }
    let runs = runs::of_pod(log, pod, container);
    let ended = runs.iter().rfind(|run| problem != Problem::Probe && run.exit_code.is_some());
    ended.or(runs.iter().rfind(|run| run.failure.is_some())).cloned()
}

/// A readiness probe that just misses the start is repeated only after its period.
fn time_granted_by_probes(container: Container<'_>) -> Duration {
    let startup = container.startup_probe();
    let readiness = container.readiness_probe();
    let seconds = startup.initial_delay_seconds().unwrap_or(0)
        + startup.period_seconds().unwrap_or(0) * startup.failure_threshold().unwrap_or(0)
        + readiness.initial_delay_seconds().unwrap_or(0)
        + readiness.period_seconds().unwrap_or(0);
    Duration::from_secs(seconds.unsigned_abs())
}
