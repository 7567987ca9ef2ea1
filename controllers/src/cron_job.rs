//! The CronJob controller: creates a Job whenever the schedule is due in its time zone, and deletes
//! finished Jobs beyond the history limits.

use crate::framework::controller::Controller;
use crate::framework::events;
use crate::framework::objects::EncodeError;
use crate::framework::owner_references::{controlled, controller_key, controller_reference};
use crate::framework::writes::{begin_deletion, create, replace};
use api::event_recorder::KubernetesEvent;
use api::kind::Kind;
use api::kinds::batch::cron_job::schedule::{self, CronSchedule};
use api::kinds::builtin;
use api::kinds::conditions::is_true;
use api::unstructured::{at, flag, number, set, text};
use model::command::Write;
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use model::watch_event::WatchEvent;
use serde_json::{Value, json};
use std::sync::{Arc, LazyLock};
use store::context::Context;
use store::view::View;

const RESOURCE: &str = "cronjobs.batch";
const JOBS: &str = "jobs.batch";

/// Keys are CronJobs.
pub(crate) const CONTROLLER: Controller = Controller { name: "cron_job", keys, all, decide };

fn keys(event: &WatchEvent, _view: &View) -> Vec<Key> {
    let object = &event.object;
    match &*object.key.resource {
        RESOURCE => vec![object.key.clone()],
        JOBS => controller_key(object, "CronJob", RESOURCE).into_iter().collect(),
        _ => Vec::new(),
    }
}

fn all(view: &View) -> Vec<Key> {
    view.list(RESOURCE, None).map(|object| object.key.clone()).collect()
}

fn decide(Context { view, now, .. }: Context<'_>, key: &Key) -> Result<Decision, EncodeError> {
    let Some(object) = view.get_key(key).filter(|object| object.facet.deleting.is_none()) else {
        return Ok(Decision::idle());
    };
    let value = object.value();
    CronJobSync { view, object, next: value.clone(), value, now, writes: Vec::new(), wake_at: None }
        .decide()
}

/// One decision about one CronJob.
struct CronJobSync<'a> {
    view: &'a View,
    object: &'a Arc<Object>,
    value: Value,
    /// The CronJob with this decision's changes.
    next: Value,
    now: Millis,
    writes: Vec<Write>,
    wake_at: Option<Millis>,
}

impl CronJobSync<'_> {
    fn decide(mut self) -> Result<Decision, EncodeError> {
        let jobs: Vec<(Arc<Object>, Value)> = controlled(self.view, JOBS, self.object)
            .into_iter()
            .map(|job| (job.clone(), job.value()))
            .collect();
        let ended = |job: &Value, kind: &str| is_true(job, kind);
        let (done, active): (Vec<_>, Vec<_>) =
            jobs.into_iter().partition(|(_, job)| ended(job, "Complete") || ended(job, "Failed"));
        self.update_status(&done, &active);
        self.prune_history(
            "successfulJobsHistoryLimit",
            3,
            done.iter().filter(|(_, job)| ended(job, "Complete")),
        )?;
        self.prune_history(
            "failedJobsHistoryLimit",
            1,
            done.iter().filter(|(_, job)| ended(job, "Failed")),
        )?;
        if !flag(&self.value, "/spec/suspend") {
            self.schedule(&active)?;
        }
        self.writes.extend(replace(self.object, &self.next)?);
        Ok(Decision { wake_at: self.wake_at, ..Decision::one(self.writes, "") })
    }

    /// Updates `status.active` and `status.lastSuccessfulTime`, and records an Event for each Job
    /// that just finished.
    fn update_status(&mut self, done: &[(Arc<Object>, Value)], active: &[(Arc<Object>, Value)]) {
        for (job, value) in done {
            let was_active = at(&self.value, "/status/active").as_array().into_iter().flatten();
            if was_active.into_iter().any(|one| text(one, "/uid") == job.uid.to_string()) {
                let how = if is_true(value, "Complete") { "Complete" } else { "Failed" };
                self.record_event(
                    false,
                    "SawCompletedJob",
                    &format!("Saw completed job: {}, condition: {how}", job.key.name),
                );
            }
        }
        let refer = |(job, _): &(Arc<Object>, Value)| {
            json!({
                "apiVersion": "batch/v1", "kind": "Job", "name": &*job.key.name,
                "namespace": &*job.key.namespace, "uid": job.uid.to_string(),
            })
        };
        let mut status = at(&self.value, "/status").as_object().cloned().unwrap_or_default();
        if active.is_empty() {
            status.remove("active");
        } else {
            status.insert("active".into(), active.iter().map(refer).collect());
        }
        let last =
            done.iter().map(|(_, job)| text(job, "/status/completionTime")).max().unwrap_or("");
        if last > text(&self.value, "/status/lastSuccessfulTime") {
            status.insert("lastSuccessfulTime".into(), last.into());
        }
        self.next["status"] = status.into();
    }

    /// Deletes the oldest of `jobs` beyond the history limit in the spec field `member`.
    fn prune_history<'b>(
        &mut self,
        member: &str,
        default: i64,
        jobs: impl Iterator<Item = &'b (Arc<Object>, Value)>,
    ) -> Result<(), EncodeError> {
        let limit =
            usize::try_from(number(&self.value, &format!("/spec/{member}")).unwrap_or(default))
                .unwrap_or(0);
        let mut jobs: Vec<&Arc<Object>> = jobs.map(|(job, _)| job).collect();
        jobs.sort_by_key(|job| (job.created, job.key.clone()));
        let surplus = jobs.len().saturating_sub(limit);
        for job in &jobs[..surplus] {
            self.delete_job(job)?;
        }
        Ok(())
    }

    fn delete_job(&mut self, job: &Object) -> Result<(), EncodeError> {
        if let Some(write) = begin_deletion(job, "", self.now)? {
            self.writes.push(write);
            self.record_event(false, "SuccessfulDelete", &format!("Deleted job {}", job.key.name));
        }
        Ok(())
    }

    /// Creates the Job that is due, if any, and sets a timer for the next one.
    fn schedule(&mut self, active: &[(Arc<Object>, Value)]) -> Result<(), EncodeError> {
        let zone = text(&self.value, "/spec/timeZone").to_owned();
        let Some(zone) = schedule::zone(if zone.is_empty() { "UTC" } else { &zone }) else {
            self.warn_once(
                "UnknownTimeZone",
                &format!("invalid timezone: {zone:?}: unknown time zone {zone}"),
            );
            return Ok(());
        };
        let text_of = text(&self.value, "/spec/schedule").to_owned();
        let schedule = match CronSchedule::parse(&text_of) {
            Ok(schedule) => schedule.in_zone(zone),
            Err(error) => {
                self.warn_once(
                    "UnparseableSchedule",
                    &format!("unparseable schedule: {text_of:?} : {error}"),
                );
                return Ok(());
            }
        };
        let since = Millis::parse(text(&self.value, "/status/lastScheduleTime"))
            .unwrap_or(self.object.created);
        let late = number(&self.value, "/spec/startingDeadlineSeconds")
            .and_then(|late| u64::try_from(late).ok());
        let late = late.map_or(0, |late| self.now.0.saturating_sub(late.saturating_mul(1_000)));
        self.wake_at = schedule.next(since, self.now);
        let Some(due) = schedule.last(since, self.now).filter(|due| due.0 > late) else {
            return Ok(());
        };
        match text(&self.value, "/spec/concurrencyPolicy") {
            "Forbid" if !active.is_empty() => return Ok(()),
            "Replace" => {
                for (job, _) in active {
                    self.delete_job(job)?;
                }
            }
            _ => {}
        }
        self.create_job(due, &schedule.format_local(due))?;
        Ok(())
    }

    fn create_job(&mut self, due: Millis, shown: &str) -> Result<(), EncodeError> {
        let namespace = &*self.object.key.namespace;
        if self
            .view
            .get("namespaces", "", namespace)
            .is_some_and(|namespace| namespace.facet.deleting.is_some())
        {
            return Ok(());
        }
        let name = format!("{}-{}", self.object.key.name, due.0 / 60_000);
        if self.view.get(JOBS, namespace, &name).is_none() {
            let job = self.job(&name, shown);
            self.writes.push(create(JOBS, &job)?);
            self.record_event(false, "SuccessfulCreate", &format!("Created job {name}"));
        }
        set(&mut self.next, &["status", "lastScheduleTime"], due.rfc3339());
        Ok(())
    }

    /// Builds the Job for the time `due` from the template, with defaults.
    fn job(&self, name: &str, due: &str) -> Value {
        static KIND: LazyLock<Option<&'static Kind>> =
            LazyLock::new(|| builtin().iter().find(|kind| &*kind.resource == JOBS));
        let template = at(&self.value, "/spec/jobTemplate");
        let mut job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": name,
            "namespace": &*self.object.key.namespace, "generation": 1,
            "ownerReferences": [controller_reference("batch/v1", "CronJob", self.object)]},
            "spec": at(template, "/spec"), "status": {}});
        for member in ["labels", "annotations"] {
            let value = at(template, &format!("/metadata/{member}"));
            if !value.is_null() {
                set(&mut job, &["metadata", member], value.clone());
            }
        }
        set(
            &mut job,
            &["metadata", "annotations", "batch.kubernetes.io/cronjob-scheduled-timestamp"],
            due,
        );
        if let Some(kind) = *KIND {
            api::kinds::default(kind, &mut job);
        }
        job
    }

    fn record_event(&mut self, warning: bool, reason: &str, message: &str) {
        let report = KubernetesEvent { component: "cronjob-controller", warning, reason, message };
        self.writes.extend(events::write(self.view, &self.value, report, self.now));
    }

    /// Records a warning Event unless it already exists.
    fn warn_once(&mut self, reason: &str, message: &str) {
        let report =
            KubernetesEvent { component: "cronjob-controller", warning: true, reason, message };
        if self.view.get_key(&report.key(&self.value)).is_none() {
            self.record_event(true, reason, message);
        }
    }
}
