//! Creates and deletes the pods of an unfinished Job, following parallelism, completions,
//! suspension and backoff (upstream: `manageJob`).
use super::backoff;
use super::backoff_limit_per_index::{self, IndexFailures};
use super::new_pod;
use super::pods::JobPod;
use super::reconcile::JobSync;
use crate::framework::admission::questions::pods_max;
use crate::framework::namespaces;
use crate::framework::objects::ObjectError;
use crate::framework::quota::Created;
use crate::framework::writes::{Writes, replace};
use crate::limits::BURST_PODS;
use api::kinds::conditions::{StatusCondition, is_true, put};
use api::typed::batch_v1::Job;
use model::revision::Millis;
use std::collections::BTreeSet;

const SUSPENDED: &str = "Suspended";

/// Sets `status.startTime` when the Job starts or resumes. Returns whether it resumes.
pub(super) fn start(sync: &mut JobSync<'_>) -> bool {
    if sync.spec.suspended {
        return false;
    }
    let resumes = is_true(&sync.next, SUSPENDED);
    if resumes {
        model::mark!("suspended-job-resumed");
        let wanted = StatusCondition {
            kind: SUSPENDED,
            status: "False",
            reason: "JobResumed",
            message: "Job resumed",
        };
        put(&mut sync.next, wanted, sync.now, false);
    }
    if resumes || sync.job().status().start_time().as_str().is_none_or(str::is_empty) {
        let now = sync.now.rfc3339();
        Job::FIELD.status().start_time().set(&mut sync.next, now);
    }
    resumes
}

/// Returns when `activeDeadlineSeconds` expires. A suspended Job has no deadline.
pub(super) fn deadline(sync: &JobSync<'_>) -> Option<Millis> {
    if sync.spec.suspended {
        return None;
    }
    let seconds = sync.spec.deadline_seconds?;
    let since = sync.view.timer_start(sync.job().status().start_time().millis()?);
    Some(Millis(since.0.saturating_add(seconds.saturating_mul(1_000))))
}

/// Creates or deletes pods to reach the desired number of active pods. Returns the command's note.
pub(super) fn manage_pods(sync: &mut JobSync<'_>) -> Result<String, ObjectError> {
    record_failure_times(sync)?;

    // A suspended Job runs no pods. Those that it deletes do not count as failures.
    if sync.spec.suspended {
        let wanted = StatusCondition {
            kind: SUSPENDED,
            status: "True",
            reason: "JobSuspended",
            message: "Job suspended",
        };
        let note = delete_surplus(sync, 0)?;
        if !is_true(&sync.next, SUSPENDED) {
            sync.record_event(false, "Suspended", "Job suspended");
        }
        put(&mut sync.next, wanted, sync.now, false);
        return Ok(note);
    }

    // No more pods run than completions are missing.
    let parallelism = sync.spec.parallelism;
    let wanted = match sync.spec.completions {
        Some(completions) => completions.saturating_sub(sync.succeeded).min(parallelism),
        // In a work queue, one success means that the queue is empty, so no more pods are needed.
        None if sync.succeeded > 0 => sync.active.len().min(parallelism),
        None => parallelism,
    };

    // A decision deletes or creates, but not both: the deletions queue the next one. If only failed
    // pods may be replaced, a terminating pod still takes its place.
    let note = delete_surplus(sync, wanted)?;
    let existing =
        sync.active.len() + if sync.spec.only_failed { sync.terminating.len() } else { 0 };
    let has_deleted = !note.is_empty();
    if has_deleted || existing >= wanted {
        return Ok(note);
    }

    // New pods wait for the Job's backoff. With `backoffLimitPerIndex`, each index has its own.
    if sync.spec.per_index.is_none()
        && let Some(due) = backoff::due(sync.view, sync.job())
        && due > sync.now
    {
        model::mark!("job-waits-for-backoff");
        sync.wake(due);
        return Ok(String::new());
    }
    let count = (wanted - existing).min(pods_max(sync.context, BURST_PODS));
    Ok(format!("create {} of {wanted}", create_pods(sync, count)))
}

/// Records the failure time on newly failed pods, which starts the backoff of their indexes.
fn record_failure_times(sync: &mut JobSync<'_>) -> Result<(), ObjectError> {
    let mut writes = Writes::default();
    for job_pod in sync.waiting.values() {
        if writes.list.len() == BURST_PODS || writes.is_full() {
            break;
        }
        if let Some(value) = backoff_limit_per_index::with_failure_time(job_pod, sync.now) {
            writes.put(replace(&job_pod.pod.object, &value)?);
        }
    }
    for write in writes.list {
        sync.put(Some(write));
    }
    Ok(())
}

/// Deletes the pods beyond `wanted`, and pods with a duplicate, finished or invalid index.
///
/// The pods with the most progress stay. Returns the command's note, which is empty if no pod is
/// deleted.
fn delete_surplus(sync: &mut JobSync<'_>, wanted: usize) -> Result<String, ObjectError> {
    let mut pods = std::mem::take(&mut sync.active);
    pods.sort_by_cached_key(|job_pod| std::cmp::Reverse(job_pod.deletion_rank()));
    let mut taken = BTreeSet::new();
    let mut names = Vec::new();
    for job_pod in pods {
        let useful =
            useful(sync, &job_pod) && job_pod.index.is_none_or(|index| taken.insert(index));
        if (useful && sync.active.len() < wanted) || sync.is_full() {
            sync.active.push(job_pod);
        } else {
            model::mark!("job-deleted-surplus-pod");
            sync.delete_pod(&job_pod, false)?;
            names.push(job_pod.pod.object.key.name.to_string());
        }
    }
    sync.record_pod_events("SuccessfulDelete", "Deleted pod", &names);
    Ok(if names.is_empty() {
        String::new()
    } else {
        format!("delete {}, keep {wanted}", names.len())
    })
}

/// Whether the Job needs the pod's work. In an Indexed Job, its index must be valid and unfinished.
fn useful(sync: &JobSync<'_>, job_pod: &JobPod) -> bool {
    let wants =
        |index| sync.spec.completions.is_some_and(|end| index < end) && !is_finished(sync, index);
    !sync.spec.indexed || job_pod.index.is_some_and(wants)
}

/// Whether the index has succeeded or finally failed.
fn is_finished(sync: &JobSync<'_>, index: usize) -> bool {
    sync.done.contains(index) || sync.failed_indexes.contains(index)
}

/// Creates up to `count` pods, limited by the size of a command. Returns the number created.
fn create_pods(sync: &mut JobSync<'_>, count: usize) -> usize {
    if namespaces::is_terminating(sync.view, &sync.object.key.namespace) {
        return 0;
    }

    // An Indexed Job may get fewer pods than `count`, because an index can be in its backoff.
    let mut indexes = free_indexes(sync, count).into_iter();
    let mut names: Vec<String> = Vec::new();
    let mut number: u64 = 0;
    let mut created = Created::default();
    let mut rejection = None;
    for _ in 0..count {
        let index = indexes.next();
        if sync.is_full() || created.is_exhausted() || (sync.spec.indexed && index.is_none()) {
            break;
        }

        // With `backoffLimitPerIndex`, the new pod takes over the failure count of the pod that it
        // replaces.
        let replaced = index.and_then(|index| sync.waiting.get(&index).cloned());
        let failures = replaced
            .as_ref()
            .map(|job_pod| IndexFailures::with(sync.job(), job_pod))
            .unwrap_or_default();
        let failures = sync.spec.per_index.map(|_| failures);
        let index = index.map(|index| (index, failures));

        // The first rejection ends the batch, because the other pods have the same template.
        let template = sync.job().spec().template();
        let pod = new_pod::write(sync.context, sync.object, template, index, &mut number)
            .and_then(|(name, write)| Ok((name, created.admit(sync.context, write)?)));
        let (name, write) = match pod {
            Ok(pod) => pod,
            Err(error) => {
                rejection = Some(error);
                break;
            }
        };

        // Two generated names can be equal, and a command may write a key only once. The replaced
        // pod loses its finalizer together with this create, so its failure count is never lost.
        if !names.contains(&name) {
            sync.put(Some(write));
            if let Some(replaced) = replaced {
                sync.count_replaced(&replaced);
            }
            names.push(name);
        }
    }

    sync.created = names.len();
    sync.record_pod_events("SuccessfulCreate", "Created pod", &names);
    if let Some(error) = rejection {
        sync.retry_later(&error);
    }
    names.len()
}

/// Takes the lowest `count` unfinished indexes without a pod, and returns those that are not in
/// backoff.
fn free_indexes(sync: &mut JobSync<'_>, count: usize) -> Vec<usize> {
    let end = if sync.spec.indexed { sync.spec.completions.unwrap_or(0) } else { 0 };
    // A terminating pod keeps its index if only failed pods may be replaced.
    let terminating = if sync.spec.only_failed { &sync.terminating[..] } else { &[] };
    let terminating = terminating.iter().copied();
    let taken: BTreeSet<usize> =
        sync.active.iter().map(|job_pod| job_pod.index).chain(terminating).flatten().collect();
    let finished = sync.done.clone().union(&sync.failed_indexes);
    let mut free: Vec<usize> =
        finished.missing(end).filter(|index| !taken.contains(index)).take(count).collect();
    free.retain(|index| {
        let due = sync
            .waiting
            .get(index)
            .map(|job_pod| backoff_limit_per_index::due(sync.view, sync.job(), job_pod, sync.now));
        let later = due.filter(|due| *due > sync.now);
        if let Some(due) = later {
            sync.wake(due);
        }
        later.is_none()
    });
    free
}
