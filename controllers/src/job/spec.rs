//! Reads a Job's spec.
use api::typed::batch_v1::Job;
use api::typed::{CompletionMode, RestartPolicy};
use model::object::Object;
use serde_json::Value;

/// The default of `spec.managedBy`.
const DEFAULT_MANAGER: &str = "kubernetes.io/job-controller";

/// The fields of a Job's spec that the controller uses.
#[derive(Clone, Copy, Debug)]
pub(super) struct JobSpec {
    pub(super) parallelism: usize,
    /// The number of pods that must succeed. It is `None` for a work queue, which is done when one
    /// pod has succeeded and none is left.
    pub(super) completions: Option<usize>,
    pub(super) backoff_limit: i64,
    /// How often an index is retried, or `None` if indexes have no limits of their own.
    pub(super) per_index: Option<i64>,
    /// The Job fails when more indexes than this have failed.
    pub(super) max_failed_indexes: Option<usize>,
    pub(super) deadline_seconds: Option<u64>,
    pub(super) ttl_seconds: Option<u64>,
    pub(super) indexed: bool,
    pub(super) suspended: bool,
    /// A pod is replaced and counted only in phase `Failed`, not while it is terminating.
    pub(super) only_failed: bool,
    /// The pods have `restartPolicy: OnFailure`.
    pub(super) on_failure: bool,
}

impl JobSpec {
    pub(super) fn read(job: Job<'_>) -> Self {
        let spec = job.spec();
        let count = |count: Option<i64>| usize::try_from(count?).ok();
        let seconds = |seconds: Option<i64>| u64::try_from(seconds?).ok();
        let parallelism = count(spec.parallelism());
        let completions = count(spec.completions());
        let indexed = spec.completion_mode() == CompletionMode::Indexed;
        let per_index = if indexed { spec.backoff_limit_per_index() } else { None };
        // With a limit for each index, the overall limit defaults to unlimited.
        let limit = if per_index.is_some() { i64::from(i32::MAX) } else { 6 };
        Self {
            parallelism: parallelism.unwrap_or(1),
            completions: completions.or_else(|| parallelism.is_none().then_some(1)),
            backoff_limit: spec.backoff_limit().unwrap_or(limit),
            per_index,
            max_failed_indexes: count(spec.max_failed_indexes()),
            deadline_seconds: seconds(spec.active_deadline_seconds()),
            ttl_seconds: seconds(spec.ttl_seconds_after_finished()),
            indexed,
            suspended: spec.suspend() == Some(true),
            // A pod failure policy needs the pod's final state, regardless of
            // `podReplacementPolicy`.
            only_failed: spec.pod_replacement_policy() == "Failed"
                || spec.pod_failure_policy().present().is_some(),
            on_failure: spec.template().spec().restart_policy() == RestartPolicy::OnFailure,
        }
    }
}

/// Whether `spec.managedBy` names another controller.
pub(super) fn managed_elsewhere(job: Job<'_>) -> bool {
    !matches!(job.spec().managed_by(), "" | DEFAULT_MANAGER)
}

/// Returns the Job with a generated selector and pod labels, or `None` if it needs none.
/// Only a Job of an old log can lack them.
pub(super) fn with_generated_selector(job: &Object) -> Option<Value> {
    let mut value = job.value();
    let spec = Job::new(&value).spec();
    if spec.manual_selector() == Some(true) || spec.selector().present().is_some() {
        return None;
    }
    api::kinds::batch::job::selector::generate(&mut value);
    Some(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn completions_default_to_one_only_without_parallelism() {
        let spec = |spec: Value| JobSpec::read(Job::new(&json!({"spec": spec})));
        assert_eq!(spec(json!({})).completions, Some(1));
        assert_eq!(spec(json!({"parallelism": 2})).completions, None);
        assert_eq!(spec(json!({"parallelism": 2, "completions": 5})).completions, Some(5));
        assert_eq!(
            (spec(json!({})).parallelism, spec(json!({"parallelism": -1})).parallelism),
            (1, 1)
        );
    }
}
