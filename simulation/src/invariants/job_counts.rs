//! A Job counts each succeeded pod exactly once, at the latest when it removes the pod's finalizer.
//! It creates no pod beyond `parallelism` and `completions`, and its result never changes after it
//! has finished.
use crate::evidence::Evidence;
use crate::evidence::commands::AppliedCommand;
use crate::evidence::counterexample::{Counterexample, WithOnset as _, earliest};
use crate::workloads::FORGED_NAMESPACE;
use model::object::Object;
use model::revision::Revision;
use model::watch_event::{EventType, WatchEvent};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const JOBS: &str = "jobs.batch";
pub(super) const TRACKING: &str = "batch.kubernetes.io/job-tracking";
const INDEX: &str = "batch.kubernetes.io/job-completion-index";

/// The state of a Job that was created during the run.
#[derive(Default)]
struct JobState {
    job: Option<Arc<Object>>,
    /// The uids of the active pods.
    active: BTreeSet<u128>,
    /// Successes seen with the tracking finalizer, by pod uid or by index. The next field has those
    /// whose finalizer was then removed.
    won: BTreeSet<u128>,
    released: BTreeSet<u128>,
    index: BTreeMap<u128, u128>,
    /// The revision since which the Job has counted fewer successes than there were.
    behind_since: Option<Revision>,
}

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let mut all: BTreeMap<u128, JobState> = BTreeMap::new();
    for command in &evidence.commands {
        let changes = command.changes.iter();
        let changes = changes.filter(|event| &*event.object.key.namespace != FORGED_NAMESPACE);
        let touched: BTreeSet<u128> =
            changes.clone().filter_map(|event| fold(&mut all, event)).collect();
        // A command is atomic, so only its final state is checked.
        for event in changes {
            check_created_pod(&all, command, event).at_revision(event.revision)?;
            check_result_is_final(event).at_revision(event.revision)?;
        }
        let Some(revision) = command.changes.last().map(|last| last.revision) else { continue };
        for uid in &touched {
            let Some(known) = all.get_mut(uid) else { continue };
            known
                .counts(revision)
                .map_err(|reason| format!("{reason} at revision {revision}"))
                .at_revision(revision)?;
        }
    }
    if evidence.convergence_error.is_some() {
        return Ok(());
    }
    earliest(&evidence.members, all.values().map(JobState::forgets_none))
}

/// Applies one event and returns the uid of the affected Job.
fn fold(all: &mut BTreeMap<u128, JobState>, event: &WatchEvent) -> Option<u128> {
    let object = &event.object;
    let deleted = event.event_type == EventType::Deleted;
    if &*object.key.resource == JOBS {
        let uid = object.uid.0;
        if event.event_type == EventType::Added {
            all.insert(uid, JobState::default());
        }
        if deleted {
            all.remove(&uid);
        }
        all.get_mut(&uid)?.job = Some(object.clone());
        return Some(uid);
    }
    if &*object.key.resource != "pods" {
        return None;
    }
    let owner = |object: &Object| {
        object.facet.controller().filter(|owner| &*owner.kind == "Job").map(|owner| owner.uid)
    };
    let job = owner(object).or_else(|| owner(event.before.as_deref()?))?;
    all.get_mut(&job)?.pod(object, deleted);
    Some(job)
}

impl JobState {
    fn pod(&mut self, pod: &Object, deleted: bool) {
        let uid = pod.uid.0;
        let phase = pod.facet.field("status.phase");
        let has_finalizer = !deleted
            && pod.value()["metadata"]["finalizers"]
                .as_array()
                .is_some_and(|all| all.contains(&TRACKING.into()));
        self.active.remove(&uid);
        if !deleted
            && pod.facet.deleting.is_none()
            && !matches!(phase, Some("Succeeded" | "Failed"))
        {
            self.active.insert(uid);
        }
        let index = pod.facet.label(INDEX).and_then(|index| index.parse().ok());
        let success = if self.indexed() { index } else { Some(uid) };
        if has_finalizer && phase == Some("Succeeded") {
            if let Some(success) = success {
                self.won.insert(success);
                self.index.insert(uid, success);
            }
        } else if !has_finalizer && let Some(success) = self.index.get(&uid) {
            self.released.insert(*success);
        }
    }

    fn value(&self) -> Value {
        self.job.as_ref().map(|job| job.value()).unwrap_or_default()
    }

    fn indexed(&self) -> bool {
        self.value()["spec"]["completionMode"] == "Indexed"
    }

    /// Checks the count of successes after the command that ends with `revision`.
    fn counts(&mut self, revision: Revision) -> Result<(), String> {
        let Some(job) = &self.job else { return Ok(()) };
        let key = &job.key;
        let value = self.value();
        let counted = succeeded(&value);
        let won = self.won.len() as u64;
        let released = self.released.len() as u64;
        self.behind_since = (counted < won).then(|| self.behind_since.unwrap_or(revision));
        if counted > won {
            return Err(format!("{key} counts {counted} successes, there were {won}"));
        }
        if counted < released {
            return Err(format!(
                "{key} counts {counted} successes, {released} lost their finalizer"
            ));
        }
        match value["spec"]["completions"].as_u64().filter(|completions| counted > *completions) {
            Some(completions) => Err(format!("{key} counts {counted} successes of {completions}")),
            None => Ok(()),
        }
    }

    fn forgets_none(&self) -> Result<(), Counterexample> {
        let Some(job) = &self.job else { return Ok(()) };
        let counted = succeeded(&self.value());
        let won = self.won.len() as u64;
        let Some(since) = self.behind_since else { return Ok(()) };
        Err(format!("{} counts {counted} successes of {won} in the end", job.key))
            .at_revision(since)
    }
}

fn succeeded(job: &Value) -> u64 {
    job["status"]["succeeded"].as_u64().unwrap_or(0)
}

fn ended(job: &Value, kinds: &[&str]) -> bool {
    let mut conditions = job["status"]["conditions"].as_array().into_iter().flatten();
    conditions.any(|one| one["status"] == "True" && kinds.iter().any(|kind| one["type"] == **kind))
}

/// Returns the maximum number of active pods.
fn max_active_pods(job: &Object) -> u64 {
    let value = job.value();
    let spec = &value["spec"];
    if spec["suspend"] == true
        || ended(&value, &["SuccessCriteriaMet", "FailureTarget", "Complete", "Failed"])
    {
        return 0;
    }
    let parallelism = spec["parallelism"].as_u64().unwrap_or(1);
    spec["completions"]
        .as_u64()
        .map_or(parallelism, |all| all.saturating_sub(succeeded(&value)).min(parallelism))
}

/// Checks a created pod against its Job's limit, in the decision's view or in the current state.
fn check_created_pod(
    all: &BTreeMap<u128, JobState>,
    command: &AppliedCommand,
    event: &WatchEvent,
) -> Result<(), String> {
    let pod = &event.object;
    let key = &event.object.key;
    let owner = pod
        .facet
        .controller()
        .filter(|_| event.event_type == EventType::Added && &*key.resource == "pods");
    let Some((owner, known)) = owner.and_then(|owner| Some((owner, all.get(&owner.uid)?))) else {
        return Ok(());
    };
    let then =
        command.read.get(JOBS, &key.namespace, &owner.name).filter(|job| job.uid.0 == owner.uid);
    let most =
        then.into_iter().chain(&known.job).map(|job| max_active_pods(job)).max().unwrap_or(0);
    let have = known.active.len() as u64;
    if have <= most {
        return Ok(());
    }
    Err(format!(
        "{key} at revision {} is one of {have} active pods, the limit is {most}",
        event.revision
    ))
}

/// Checks that a finished Job keeps its result and its success count.
fn check_result_is_final(event: &WatchEvent) -> Result<(), String> {
    let before = event
        .before
        .as_ref()
        .filter(|_| &*event.object.key.resource == JOBS && event.event_type != EventType::Deleted);
    let Some((was, is)) = before.map(|before| (before.value(), event.object.value())) else {
        return Ok(());
    };
    let all = ["Complete", "Failed"];
    let same = all.iter().all(|kind| ended(&was, &[kind]) == ended(&is, &[kind]))
        && succeeded(&was) == succeeded(&is);
    if same || !ended(&was, &all) {
        return Ok(());
    }
    Err(format!(
        "{} had finished, but its status changes to {} at revision {}",
        event.object.key, is["status"], event.revision
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, owner, pod, uid};
    use serde_json::json;

    fn job(spec: Value, status: Value) -> Value {
        json!({
            "apiVersion": "batch/v1", "kind": "Job",
            "metadata": {"namespace": "d", "name": "w"},
            "spec": spec, "status": status,
        })
    }

    /// Returns a log with a Job of 3 completions and parallelism 2, and a builder for its pods.
    fn builder() -> (LogBuilder, impl Fn(&str, &str, bool) -> Value) {
        let builder = LogBuilder::default().put(
            "a",
            JOBS,
            job(json!({"completions": 3, "parallelism": 2}), json!({})),
        );
        let uid = uid(&builder.clone().build(), JOBS, "d", "w");
        let own = move |name: &str, phase: &str, has_finalizer: bool| {
            let mut pod = pod(name, "n1", 1);
            pod["metadata"]["ownerReferences"] = owner("Job", "w", &uid);
            pod["status"]["phase"] = phase.into();
            if has_finalizer {
                pod["metadata"]["finalizers"] = json!([TRACKING]);
            }
            pod
        };
        (builder, own)
    }

    fn counted(succeeded: u64) -> Value {
        job(json!({"completions": 3, "parallelism": 2}), json!({"succeeded": succeeded}))
    }

    #[test]
    fn wrong_counts_of_succeeded_pods_are_found() {
        let (builder, own) = builder();
        let won = builder.put("j", "pods", own("p", "Running", true)).put(
            "n",
            "pods",
            own("p", "Succeeded", true),
        );
        let once =
            won.clone().put("j", JOBS, counted(1)).put("j", "pods", own("p", "Succeeded", false));
        assert_eq!(check(&once.clone().build()), Ok(()));
        assert_eq!(check(&once.clone().delete("a", "pods", "d", "p").build()), Ok(()));
        let twice = once.put("j", JOBS, counted(2)).build();
        assert!(check(&twice).is_err_and(|found| {
            found.text_at_revision(6).contains("counts 2 successes, there were 1")
        }));
        let forgotten = won.clone().put("j", "pods", own("p", "Succeeded", false)).build();
        assert!(check(&forgotten).is_err_and(|found| {
            found.text_at_revision(4).contains("counts 0 successes, 1 lost their finalizer")
        }));
        let lost = won.clone().delete("a", "pods", "d", "p").build();
        assert!(
            check(&lost)
                .is_err_and(|found| found.text_at_revision(4).contains("1 lost their finalizer"))
        );
        assert!(
            check(&won.build()).is_err_and(|found| found
                .text_at_revision(3)
                .contains("0 successes of 1 in the end"))
        );
    }

    #[test]
    fn exceeded_parallelism_and_completions_are_found() {
        let (builder, own) = builder();
        let two = builder.put("j", "pods", own("p", "Running", true)).put(
            "j",
            "pods",
            own("q", "Pending", true),
        );
        assert_eq!(check(&two.clone().build()), Ok(()));
        let three = two.put("j", "pods", own("r", "Pending", true)).build();
        assert!(check(&three).is_err_and(|found| {
            found.text_at_revision(4).contains("one of 3 active pods, the limit is 2")
        }));
        let (builder, own) = self::builder();
        let suspended =
            builder.put("a", JOBS, job(json!({"parallelism": 2, "suspend": true}), json!({})));
        let suspended = suspended.put(
            "a",
            JOBS,
            job(json!({"parallelism": 2, "suspend": true}), json!({"ready": 0})),
        );
        let pods = suspended.put("j", "pods", own("p", "Pending", true)).build();
        assert!(check(&pods).is_err_and(|found| {
            found.text_at_revision(4).contains("one of 1 active pods, the limit is 0")
        }));
        let many = (0..4).fold(self::builder().0, |builder, number| {
            let name = format!("p{number}");
            let builder = builder.put("j", "pods", own(&name, "Succeeded", true)).put(
                "j",
                JOBS,
                counted(number + 1),
            );
            builder.put("j", "pods", own(&name, "Succeeded", false))
        });
        assert!(
            check(&many.build())
                .is_err_and(|found| found.text_at_revision(12).contains("counts 4 successes of 3"))
        );
    }

    #[test]
    fn an_index_is_counted_once_and_a_finished_job_stays_finished() {
        let spec = || json!({"completions": 2, "parallelism": 2, "completionMode": "Indexed"});
        let builder = LogBuilder::default().put("a", JOBS, job(spec(), json!({})));
        let uid = uid(&builder.clone().build(), JOBS, "d", "w");
        let own = |name: &str, has_finalizer: bool| {
            let mut pod = pod(name, "n1", 1);
            pod["metadata"]["labels"] = json!({INDEX: "0"});
            pod["metadata"]["ownerReferences"] = owner("Job", "w", &uid);
            pod["metadata"]["finalizers"] =
                if has_finalizer { json!([TRACKING]) } else { json!([]) };
            pod["status"]["phase"] = "Succeeded".into();
            pod
        };
        let both = ["p", "q"]
            .into_iter()
            .fold(builder, |builder, name| builder.put("j", "pods", own(name, true)));
        let one = both.put("j", JOBS, job(spec(), json!({"succeeded": 1}))).put(
            "j",
            "pods",
            own("p", false),
        );
        let one = one.put("j", "pods", own("q", false));
        assert_eq!(check(&one.clone().build()), Ok(()));
        let two = one.clone().put("j", JOBS, job(spec(), json!({"succeeded": 2}))).build();
        assert!(check(&two).is_err_and(|found| {
            found.text_at_revision(7).contains("counts 2 successes, there were 1")
        }));
        let failed = json!({"succeeded": 1, "conditions": [{"type": "Failed", "status": "True"}]});
        let again = one.put("j", JOBS, job(spec(), failed)).put(
            "j",
            JOBS,
            job(spec(), json!({"succeeded": 1})),
        );
        assert!(
            check(&again.build())
                .is_err_and(|found| found.text_at_revision(8).contains("had finished"))
        );
    }
}
