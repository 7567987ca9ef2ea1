//! Evaluates `spec.backoffLimitPerIndex` (KEP-3850).
//!
//! The failure count of an index is stored in annotations of its pods. A failed pod therefore keeps
//! its finalizer until a replacement takes over the count.
use super::backoff;
use super::failure_policy::{FailureAction, action_for};
use super::indexes::Indexes;
use super::pods::JobPod;
use super::spec::JobSpec;
use api::typed::batch_v1::Job;
use api::typed::core_v1::{Pod, PodTemplateSpec};
use api::unstructured::annotation;
use model::object::key::Key;
use model::revision::Millis;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use store::view::View;

/// The annotation of a pod with the counted earlier failures of its index.
const FAILURES: &str = "batch.kubernetes.io/job-index-failure-count";
/// The annotation of a pod with the earlier failures of its index that the failure policy ignored.
const IGNORED: &str = "batch.kubernetes.io/job-index-ignored-failure-count";
/// The pod annotation with the log time at which the failure was first seen. The backoff of the
/// index starts then.
const FAILED_AT: &str = "rutter.dev/job-index-failed-at";

/// How often an index has failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct IndexFailures {
    failures: u32,
    ignored: u32,
}

impl IndexFailures {
    /// Reads the failures before `pod` from its annotations.
    fn before(pod: &Value) -> Self {
        Self { failures: count_in(pod, FAILURES), ignored: count_in(pod, IGNORED) }
    }

    /// Returns the counts including the failure of this pod.
    pub(super) fn with(job: Job<'_>, job_pod: &JobPod) -> Self {
        let Self { failures, ignored } = Self::before(&job_pod.pod.object.value());
        match action_for(job, &job_pod.pod.object) {
            FailureAction::Ignore => Self { failures, ignored: ignored.saturating_add(1) },
            _ => Self { failures: failures.saturating_add(1), ignored },
        }
    }

    fn all(self) -> u32 {
        self.failures.saturating_add(self.ignored)
    }

    /// Writes the counts into the template of the replacement pod.
    pub(super) fn write(self, template: &mut Value) {
        PodTemplateSpec::FIELD.metadata().annotations().insert(
            template,
            FAILURES,
            self.failures.to_string(),
        );
        if self.ignored > 0 {
            PodTemplateSpec::FIELD.metadata().annotations().insert(
                template,
                IGNORED,
                self.ignored.to_string(),
            );
        }
    }
}

/// Reads a count from the pod's annotation `name`. A missing or invalid count is zero.
fn count_in(pod: &Value, name: &str) -> u32 {
    annotation(pod, name)
        .parse::<i32>()
        .ok()
        .and_then(|count| u32::try_from(count).ok())
        .unwrap_or(0)
}

/// The effect of the failed pods on their indexes.
#[derive(Debug, Default)]
pub(super) struct IndexResults {
    /// All indexes that will not be retried, including earlier ones.
    pub(super) failed: Indexes,
    /// Failed pods that keep their finalizer until they are replaced, one for each index.
    pub(super) kept: BTreeSet<Key>,
}

/// Finds the indexes that have failed for good, and the failed pods that must wait for their
/// replacement. `done` and `failed` are the indexes that had already succeeded or failed.
///
/// A pod is `tracked` while it has the Job's finalizer, and so is not counted yet. A terminating
/// pod counts as failed too, but with `only_failed` (`podReplacementPolicy: Failed`) only if it is
/// still pending.
pub(super) fn evaluate(
    job: Job<'_>,
    spec: &JobSpec,
    pods: &[JobPod],
    done: &Indexes,
    failed: Indexes,
) -> IndexResults {
    let mut results = IndexResults { failed, kept: BTreeSet::new() };
    let (Some(limit), Some(end)) = (spec.per_index, spec.completions) else { return results };

    let index = |job_pod: &JobPod| job_pod.index.filter(|index| *index < end);
    let succeeded =
        pods.iter().filter(|job_pod| job_pod.tracked && job_pod.succeeded()).filter_map(index);
    let succeeded: BTreeSet<usize> = succeeded.collect();
    let active: BTreeSet<usize> =
        pods.iter().filter(|job_pod| job_pod.pod.active()).filter_map(index).collect();

    // Collect the failures that are not counted yet. A success of the same index outweighs them.
    let ended = pods.iter().filter(|job_pod| job_pod.tracked && job_pod.failed(spec.only_failed));
    let ended: Vec<(usize, &JobPod, Value)> = ended
        .filter_map(|job_pod| {
            let index = index(job_pod)?;
            let has_succeeded = done.contains(index) || succeeded.contains(&index);
            (!has_succeeded).then(|| (index, job_pod, job_pod.pod.object.value()))
        })
        .collect();

    // Decide which indexes get no retry. A pod records the failures before it, so with a limit of 2
    // the third failure ends the index.
    for (index, job_pod, value) in &ended {
        let too_often = i64::from(IndexFailures::before(value).failures) >= limit;
        let index_failed = match action_for(job, &job_pod.pod.object) {
            FailureAction::FailIndex => true,
            FailureAction::Ignore => false,
            FailureAction::Count | FailureAction::FailJob(_) => too_often,
        };
        if index_failed {
            results.failed.insert(*index);
        }
    }

    // Each index that still needs a replacement keeps the pod with its highest count, because the
    // count is stored nowhere else. This needs the results of all pods, so it is a second pass.
    let mut last: BTreeMap<usize, (u32, Millis, &Key)> = BTreeMap::new();
    for (index, job_pod, value) in &ended {
        if results.failed.contains(*index) || active.contains(index) {
            continue;
        }
        let object = &job_pod.pod.object;
        let this = (IndexFailures::before(value).all(), object.created, &object.key);
        last.entry(*index).and_modify(|last| *last = (*last).max(this)).or_insert(this);
    }
    results.kept = last.into_values().map(|(_, _, key)| key.clone()).collect();
    results
}

/// Returns when the index of a failed pod may be retried. Without a recorded failure time, the
/// backoff starts at `now`.
pub(super) fn due(view: &View, job: Job<'_>, job_pod: &JobPod, now: Millis) -> Millis {
    let value = job_pod.pod.object.value();
    let since = Millis::parse(annotation(&value, FAILED_AT)).map_or(now, |at| view.timer_start(at));
    Millis(since.0.saturating_add(backoff::delay_millis(IndexFailures::with(job, job_pod).all())))
}

/// Returns the pod annotated with the failure time, or `None` if it already has one.
pub(super) fn with_failure_time(job_pod: &JobPod, now: Millis) -> Option<Value> {
    let mut value = job_pod.pod.object.value();
    if Millis::parse(annotation(&value, FAILED_AT)).is_some() {
        return None;
    }
    Pod::FIELD.metadata().annotations().insert(&mut value, FAILED_AT, now.rfc3339_micro());
    Some(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::object::Uid;
    use model::revision::Revision;
    use serde_json::json;
    use std::sync::Arc;

    /// Builds a pod whose index failed `failures` times before.
    fn job_pod(name: &str, index: usize, phase: &str, failures: u32, tracked: bool) -> JobPod {
        let finalizers =
            if tracked { json!(["batch.kubernetes.io/job-tracking"]) } else { json!([]) };
        let pod = json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {
                "name": name, "namespace": "n", "finalizers": finalizers,
                "labels": {"batch.kubernetes.io/job-completion-index": index.to_string()},
                "annotations": {FAILURES: failures.to_string()},
            },
            "status": {"phase": phase},
        });
        let body = api::kinds::body("pods", &pod).expect("a pod");
        JobPod::read(&Arc::new(body.join(
            Key::new("pods", "n", name),
            Uid(1),
            Millis(0),
            Revision(1),
        )))
    }

    #[test]
    fn one_failed_pod_is_kept_for_each_retried_index() {
        let job = json!({
            "spec": {"completionMode": "Indexed", "completions": 9, "backoffLimitPerIndex": 3}
        });
        let pods = [
            job_pod("succeeded-before", 0, "Failed", 0, true),
            job_pod("succeeded-too", 1, "Failed", 0, true),
            job_pod("succeeds", 1, "Succeeded", 0, true),
            job_pod("last-try", 2, "Failed", 3, true),
            job_pod("given-up-before", 3, "Failed", 0, true),
            job_pod("has-successor", 4, "Failed", 0, true),
            job_pod("successor", 4, "Running", 1, true),
            job_pod("counted", 5, "Failed", 9, false),
            job_pod("older", 6, "Failed", 1, true),
            job_pod("newer", 6, "Failed", 2, true),
            job_pod("outside", 9, "Failed", 9, true),
        ];
        let job = Job::new(&job);
        let results = evaluate(
            job,
            &JobSpec::read(job),
            &pods,
            &Indexes::read("0", 9),
            Indexes::read("3", 9),
        );
        assert_eq!(results.failed.to_string(), "2,3");
        assert_eq!(results.kept.iter().map(|key| &*key.name).collect::<Vec<_>>(), ["newer"]);
    }

    #[test]
    fn an_invalid_failure_count_reads_as_zero() {
        for (text, failures) in [
            ("2", 2),
            ("", 0),
            ("-1", 0),
            ("x", 0),
            ("2147483648", 0),
            ("2147483647", 2_147_483_647),
        ] {
            let pod = json!({"metadata": {"annotations": {FAILURES: text}}});
            assert_eq!(
                IndexFailures::before(&pod),
                IndexFailures { failures, ignored: 0 },
                "{text}"
            );
        }
    }
}
