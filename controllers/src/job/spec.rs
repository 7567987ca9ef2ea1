//! Reads a Job's spec, and generates its selector and pod labels.
use api::unstructured::{at, flag, number, set, text};
use model::object::Object;
use serde_json::{Value, json};

/// The pod labels for the Job's uid and name, each also in its form from before Kubernetes 1.27.
const UID: [&str; 2] = ["batch.kubernetes.io/controller-uid", "controller-uid"];
const NAME: [&str; 2] = ["batch.kubernetes.io/job-name", "job-name"];
/// The default of `spec.managedBy`.
const DEFAULT_MANAGER: &str = "kubernetes.io/job-controller";

/// The fields of a Job's spec that the controller uses.
#[derive(Clone, Copy, Debug)]
pub(super) struct JobSpec {
    pub(super) parallelism: usize,
    /// `None`: a work queue, which is done when one pod has succeeded and none is left.
    pub(super) completions: Option<usize>,
    pub(super) backoff_limit: i64,
    /// How often an index may fail; `None`: indexes have no limits of their own.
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
    pub(super) fn read(job: &Value) -> Self {
        let count =
            |pointer: &str| number(job, pointer).and_then(|count| usize::try_from(count).ok());
        let seconds =
            |pointer: &str| number(job, pointer).and_then(|count| u64::try_from(count).ok());
        let (parallelism, completions) = (count("/spec/parallelism"), count("/spec/completions"));
        let indexed = text(job, "/spec/completionMode") == "Indexed";
        let per_index = number(job, "/spec/backoffLimitPerIndex").filter(|_| indexed);
        // With a limit for each index, the overall limit defaults to unlimited.
        let limit = if per_index.is_some() { i64::from(i32::MAX) } else { 6 };
        Self {
            parallelism: parallelism.unwrap_or(1),
            completions: completions.or_else(|| parallelism.is_none().then_some(1)),
            backoff_limit: number(job, "/spec/backoffLimit").unwrap_or(limit),
            per_index,
            max_failed_indexes: count("/spec/maxFailedIndexes"),
            deadline_seconds: seconds("/spec/activeDeadlineSeconds"),
            ttl_seconds: seconds("/spec/ttlSecondsAfterFinished"),
            indexed,
            suspended: flag(job, "/spec/suspend"),
            // A pod failure policy needs the pod's final state, regardless of
            // `podReplacementPolicy`.
            only_failed: text(job, "/spec/podReplacementPolicy") == "Failed"
                || !at(job, "/spec/podFailurePolicy").is_null(),
            on_failure: text(job, "/spec/template/spec/restartPolicy") == "OnFailure",
        }
    }
}

/// Whether `spec.managedBy` names another controller.
pub(super) fn managed_elsewhere(job: &Value) -> bool {
    !matches!(text(job, "/spec/managedBy"), "" | DEFAULT_MANAGER)
}

/// Returns the Job with a generated selector and pod labels, or `None` if it needs none.
///
/// They contain the uid, which is assigned only when the create is applied. So this controller adds
/// them instead of the API server, even to Jobs that another controller manages.
pub(super) fn with_generated_selector(job: &Object) -> Option<Value> {
    let mut value = job.value();
    if flag(&value, "/spec/manualSelector") || !value["spec"]["selector"].is_null() {
        return None;
    }
    let uid = job.uid.to_string();
    set(&mut value, &["spec", "selector"], json!({"matchLabels": {UID[0]: uid}}));
    for label in UID {
        set(&mut value, &["spec", "template", "metadata", "labels", label], &*uid);
    }
    for label in NAME {
        set(&mut value, &["spec", "template", "metadata", "labels", label], &*job.key.name);
    }
    Some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_completions_it_is_a_work_queue_unless_nothing_is_said() {
        let spec = |spec: Value| JobSpec::read(&json!({"spec": spec}));
        assert_eq!(spec(json!({})).completions, Some(1));
        assert_eq!(spec(json!({"parallelism": 2})).completions, None);
        assert_eq!(spec(json!({"parallelism": 2, "completions": 5})).completions, Some(5));
        assert_eq!(
            (spec(json!({})).parallelism, spec(json!({"parallelism": -1})).parallelism),
            (1, 1)
        );
    }
}
