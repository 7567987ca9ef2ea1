//! The CronJob controller: creates a Job whenever the schedule is due in its time zone, and deletes
//! finished Jobs beyond the history limits.
//!
//! A decision looks for the latest scheduled time after `status.lastScheduleTime`, so several
//! missed times give one Job. The Job is named after the minute for which it was scheduled, and the
//! command that creates it also advances `lastScheduleTime`. So a retry or a new leader does not
//! start the same run again.

use crate::framework::controller::Controller;
use crate::framework::events;
use crate::framework::fields;
use crate::framework::namespaces;
use crate::framework::objects::ObjectError;
use crate::framework::owner_references::{controlled, controller_key, controller_reference};
use crate::framework::quota;
use crate::framework::writes::{begin_deletion, create, replace};
use crate::limits::QUOTA_RETRY_MILLIS;
use api::event_recorder::KubernetesEvent;
use api::kind::Kind;
use api::kinds::batch::cron_job::schedule::{self, CronSchedule};
use api::kinds::builtin;
use api::kinds::conditions::is_true;
use api::typed::ConcurrencyPolicy;
use api::typed::batch_v1::{CronJob, Job};
use api::unstructured::annotation;
use model::command::Write;
use model::decision::Decision;
use model::object::key::Key;
use model::object::{Identity, Object, Uid};
use model::revision::Millis;
use model::watch_event::WatchEvent;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};
use store::context::Context;
use store::view::View;

/// The annotation of a Job with the time for which it was scheduled.
const SCHEDULED_AT: &str = "batch.kubernetes.io/cronjob-scheduled-timestamp";

/// Keys are CronJobs.
pub(crate) const CONTROLLER: Controller = Controller { name: "cron_job", keys, all, decide };

fn keys(event: &WatchEvent, _view: &View) -> Vec<Key> {
    let object = &event.object;
    match &*object.key.resource {
        CronJob::RESOURCE => vec![object.key.clone()],
        Job::RESOURCE => {
            controller_key(object, CronJob::KIND, CronJob::RESOURCE).into_iter().collect()
        }
        _ => Vec::new(),
    }
}

fn all(view: &View) -> Vec<Key> {
    view.list(CronJob::RESOURCE, None).map(|object| object.key.clone()).collect()
}

fn decide(context: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let Context { view, now, .. } = context;
    let Some(object) = view.get_key(key).filter(|object| object.facet.deleting.is_none()) else {
        return Ok(Decision::idle());
    };
    let value = object.value();
    CronJobSync {
        context,
        view,
        object,
        cron_job: CronJob::new(&value),
        next: value.clone(),
        now,
        writes: Vec::new(),
        wake_at: None,
    }
    .decide()
}

/// One decision about one CronJob.
struct CronJobSync<'a> {
    context: Context<'a>,
    view: &'a View,
    object: &'a Arc<Object>,
    cron_job: CronJob<'a>,
    /// The CronJob with this decision's changes.
    next: Value,
    now: Millis,
    writes: Vec<Write>,
    wake_at: Option<Millis>,
}

impl CronJobSync<'_> {
    /// Reports the Jobs that have ended, prunes the history, starts the Job that is due, and writes
    /// the status. The status comes last, because starting a Job can replace active ones.
    fn decide(mut self) -> Result<Decision, ObjectError> {
        let jobs: Vec<(Arc<Object>, Value)> = controlled(self.view, Job::RESOURCE, self.object)
            .into_iter()
            .map(|job| (job.clone(), job.value()))
            .collect();

        let (done, active): (Vec<_>, Vec<_>) = jobs
            .into_iter()
            .partition(|(_, job)| is_true(job, "Complete") || is_true(job, "Failed"));
        let listed: BTreeSet<&str> =
            self.cron_job.status().active().iter().map(|job| job.uid()).collect();
        let mut active = self.without_unexpected(active, &listed);
        self.report_ended_jobs(&done, &listed);

        let spec = self.cron_job.spec();
        let others = self.writes.len();
        self.prune_history(
            spec.successful_jobs_history_limit().unwrap_or(3),
            done.iter().filter(|(_, job)| is_true(job, "Complete")),
        )?;
        self.prune_history(
            spec.failed_jobs_history_limit().unwrap_or(1),
            done.iter().filter(|(_, job)| is_true(job, "Failed")),
        )?;

        // The deletions get a command of their own, so that a refused deletion stops no new Job.
        let pruning = self.writes.split_off(others);

        if spec.suspend() != Some(true) {
            self.schedule(&mut active)?;
        }
        self.update_status(&done, &active);
        self.writes.extend(replace(self.object, &self.next)?);
        let mut decision = Decision { wake_at: self.wake_at, ..Decision::one(self.writes, "") };
        decision.push(pruning, "prune the history");
        Ok(decision)
    }

    /// Returns the unfinished Jobs that this controller created and has not replaced. Other Jobs,
    /// such as those of `kubectl create job --from`, do not count for the concurrency policy.
    fn without_unexpected(
        &mut self,
        mut unfinished: Vec<(Arc<Object>, Value)>,
        listed: &BTreeSet<&str>,
    ) -> Vec<(Arc<Object>, Value)> {
        unfinished.retain(|(job, value)| {
            if listed.contains(&*job.uid.to_string()) {
                return true;
            }
            let is_scheduled = !annotation(value, SCHEDULED_AT).is_empty();
            if !is_scheduled {
                let message = format!(
                    "Saw a job that the controller did not create or forgot: {}",
                    job.key.name
                );
                self.record_once(true, "UnexpectedJob", &message);
            }
            is_scheduled && job.facet.deleting.is_none()
        });
        unfinished
    }

    /// Records an Event for each Job of `status.active` that has finished or is deleted.
    fn report_ended_jobs(&mut self, done: &[(Arc<Object>, Value)], listed: &BTreeSet<&str>) {
        for (job, value) in done.iter().filter(|(job, _)| listed.contains(&*job.uid.to_string())) {
            let condition = if is_true(value, "Complete") { "Complete" } else { "Failed" };
            let message = format!("Saw completed job: {}, condition: {condition}", job.key.name);
            self.record_event(false, "SawCompletedJob", &message);
        }
        let names = self.cron_job.status().active().iter().map(|job| job.name());
        for name in names.collect::<BTreeSet<_>>() {
            if self.view.get(Job::RESOURCE, &self.object.key.namespace, name).is_none() {
                model::mark!("cron-job-lost-active-job");
                self.record_event(false, "MissingJob", &format!("Active job went missing: {name}"));
            }
        }
    }

    /// Updates `status.active` and `status.lastSuccessfulTime`.
    fn update_status(&mut self, done: &[(Arc<Object>, Value)], active: &[(Arc<Object>, Value)]) {
        let old = self.cron_job.status();
        let status = CronJob::FIELD.status();
        if CronJob::new(&self.next).status().present().is_none() {
            status.set(&mut self.next, json!({}));
        }
        let references = active.iter().map(|(job, _)| job_reference(job)).collect();
        status.active().set_items(&mut self.next, references);

        let completed =
            done.iter().filter_map(|(_, job)| Job::new(job).status().completion_time().millis());
        // A time that a wrong clock wrote would hide all later ones.
        let is_valid = |time: &Millis| self.view.timer_start(*time) == *time;
        let known = old.last_successful_time().millis().filter(is_valid);
        if let Some(last) = completed.filter(is_valid).max().filter(|last| Some(*last) > known) {
            status.last_successful_time().set(&mut self.next, last.rfc3339());
        }
    }

    /// Deletes the oldest of `jobs` beyond `limit`.
    fn prune_history<'b>(
        &mut self,
        limit: i64,
        jobs: impl Iterator<Item = &'b (Arc<Object>, Value)>,
    ) -> Result<(), ObjectError> {
        let limit = usize::try_from(limit).unwrap_or(0);
        let mut jobs: Vec<&Arc<Object>> = jobs.map(|(job, _)| job).collect();
        jobs.sort_by_key(|job| (self.view.timer_start(job.created), job.key.clone()));
        let surplus = jobs.len().saturating_sub(limit);
        for job in &jobs[..surplus] {
            self.delete_job(job)?;
        }
        Ok(())
    }

    fn delete_job(&mut self, job: &Object) -> Result<(), ObjectError> {
        if let Some(write) = begin_deletion(job, "", self.now)? {
            self.writes.push(write);
            self.record_event(false, "SuccessfulDelete", &format!("Deleted job {}", job.key.name));
        }
        Ok(())
    }

    /// Creates the Job that is due, if any, and sets a timer for the next one. `active` has the
    /// active Jobs. With the policy `Replace`, a due run deletes them, and empties that list.
    fn schedule(&mut self, active: &mut Vec<(Arc<Object>, Value)>) -> Result<(), ObjectError> {
        // An invalid zone or schedule gets one Event and no timer, because waiting cannot mend it.
        // The first argument of `record_once` says whether the Event is a Warning.
        let spec = self.cron_job.spec();
        let zone = spec.time_zone();
        let Some(zone) = schedule::zone(if zone.is_empty() { "UTC" } else { zone }) else {
            self.record_once(
                true,
                "UnknownTimeZone",
                &format!("invalid timezone: {zone:?}: unknown time zone {zone}"),
            );
            return Ok(());
        };
        let expression = spec.schedule();
        let schedule = match CronSchedule::parse(expression) {
            Ok(schedule) => schedule.in_zone(zone),
            Err(error) => {
                self.record_once(
                    true,
                    "UnparseableSchedule",
                    &format!("unparseable schedule: {expression:?} : {error}"),
                );
                return Ok(());
            }
        };

        // Only the latest time since the last run counts, and only if it is within
        // `startingDeadlineSeconds`. If an hourly CronJob has missed 9:00 and 10:00, it runs once.
        let since =
            self.cron_job.status().last_schedule_time().millis().unwrap_or(self.object.created);
        // The stored time may lie in the future if the time was set back, which this corrects.
        let since = self.view.timer_start(since);
        let deadline_seconds =
            spec.starting_deadline_seconds().and_then(|seconds| u64::try_from(seconds).ok());
        let too_old = deadline_seconds
            .map_or(0, |seconds| self.now.0.saturating_sub(seconds.saturating_mul(1_000)));
        self.wake_at = schedule.next(since, self.now);
        let Some(due) = schedule.last(since, self.now).filter(|due| due.0 > too_old) else {
            return Ok(());
        };

        match spec.concurrency_policy() {
            // The run stays due, and is tried again when the end of the active Job queues the key.
            ConcurrencyPolicy::Forbid if !active.is_empty() => {
                model::mark!("cron-job-held-back-by-active-job");
                let message = "Not starting job because prior execution is running and concurrency \
                    policy is Forbid";
                self.record_once(false, "JobAlreadyActive", message);
                return Ok(());
            }
            ConcurrencyPolicy::Replace => {
                for (job, _) in active.drain(..) {
                    model::mark!("cron-job-replaced-active-job");
                    self.delete_job(&job)?;
                }
            }
            _ => {}
        }
        self.create_job(due, &schedule.format_local(due))?;
        Ok(())
    }

    /// Creates the Job for the time `due`, unless it exists, and records that time as scheduled. A
    /// run that admission has refused stays due.
    fn create_job(&mut self, due: Millis, local_time: &str) -> Result<(), ObjectError> {
        let namespace = &*self.object.key.namespace;
        if namespaces::is_terminating(self.view, namespace) {
            return Ok(());
        }
        let name = format!("{}-{}", self.object.key.name, due.0 / 60_000);
        if self.view.get(Job::RESOURCE, namespace, &name).is_none() {
            if let Some(error) =
                quota::refusal_of_counted(self.context, Job::RESOURCE, namespace, &name)
            {
                self.record_once(true, "FailedCreate", &format!("Error creating job: {error}"));
                let retry = Millis(self.now.0.saturating_add(QUOTA_RETRY_MILLIS));
                self.wake_at = Some(self.wake_at.map_or(retry, |next| next.min(retry)));
                return Ok(());
            }
            // This command changes the CronJob, so no other Job gets its uid from this version.
            let identity = Identity::new(
                Uid::derive(&[&self.object.hash.to_le_bytes(), name.as_bytes()].concat()),
                self.now,
            );
            let mut job = self.job(&name, local_time);
            identity.write_to(&mut job);
            api::kinds::batch::job::selector::generate(&mut job);
            self.writes.push(create(Job::RESOURCE, &job)?.identified(identity));
            self.record_event(false, "SuccessfulCreate", &format!("Created job {name}"));
        }
        CronJob::FIELD.status().last_schedule_time().set(&mut self.next, due.rfc3339());
        Ok(())
    }

    /// Builds the Job for the time `due` from the template, with defaults.
    fn job(&self, name: &str, due: &str) -> Value {
        static KIND: LazyLock<Option<&'static Kind>> =
            LazyLock::new(|| builtin().iter().find(|kind| &*kind.resource == Job::RESOURCE));
        let template = self.cron_job.spec().job_template();
        let owner = controller_reference(CronJob::API_VERSION, CronJob::KIND, self.object);
        let mut job = json!({
            "apiVersion": Job::API_VERSION, "kind": Job::KIND,
            "metadata": {
                "name": name, "namespace": &*self.object.key.namespace, "generation": 1,
                "ownerReferences": [owner],
            },
            "spec": template.spec().json(), "status": {},
        });
        let metadata = Job::FIELD.metadata();
        fields::copy(metadata.labels(), template.json(), &mut job);
        fields::copy(metadata.annotations(), template.json(), &mut job);
        api::controller_memory::discard_user_values(Job::RESOURCE, None, &mut job);
        api::admission::approval::inherit(&mut job, self.cron_job.json());
        metadata.annotations().insert(&mut job, SCHEDULED_AT, due);
        if let Some(kind) = *KIND {
            api::kinds::default(kind, &mut job);
        }
        job
    }

    fn record_event(&mut self, warning: bool, reason: &str, message: &str) {
        let report = KubernetesEvent { component: "cronjob-controller", warning, reason, message };
        self.writes.extend(events::write(self.view, self.cron_job.json(), report, self.now));
    }

    /// Records an Event unless it already exists.
    fn record_once(&mut self, warning: bool, reason: &str, message: &str) {
        let report = KubernetesEvent { component: "cronjob-controller", warning, reason, message };
        self.writes.extend(events::write_once(self.view, self.cron_job.json(), report, self.now));
    }
}

/// Builds the entry of `status.active` for a Job.
fn job_reference(job: &Object) -> Value {
    json!({
        "apiVersion": "batch/v1", "kind": "Job", "name": &*job.key.name,
        "namespace": &*job.key.namespace, "uid": job.uid.to_string(),
    })
}
