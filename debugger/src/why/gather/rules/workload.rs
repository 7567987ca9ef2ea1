//! The rules for the kinds that own pods, and for their autoscalers.
use crate::limits::{WHY_HUNG_JOB_FACTOR, WHY_STABLE_RUN};
use crate::why::gather::diagnosis::{Diagnosis, Relation};
use crate::why::gather::finding::{Advice, ObjectState, RolloutHold};
use crate::why::gather::log_reader::{LogReader, pod_template};
use crate::why::gather::problem::Problem;
use crate::why::gather::rules::{conditions, pod};
use crate::why::gather::text::mentions;
use api::admission::configuration::RESOURCES as ADMISSION;
use api::kinds::batch::cron_job::schedule::{self, CronSchedule};
use api::kinds::conditions::{find, is_true};
use api::typed::ConcurrencyPolicy;
use api::typed::admissionregistration_v1::ValidatingWebhookConfiguration;
use api::typed::apps_v1::{DaemonSet, Deployment};
use api::typed::autoscaling_v2::HorizontalPodAutoscaler;
use api::typed::batch_v1::{CronJob, Job};
use api::typed::core_v1::{Namespace, Pod, Service};
use api::typed::meta_v1::Condition;
use model::object::Object;
use model::object::key::Key;
use serde_json::Value;
use std::cmp::Reverse;
use std::sync::Arc;

const FAILED_CREATE: &str = "FailedCreate";

/// The pods of a workload, by its status.
struct Counts {
    wanted: i64,
    ready: i64,
    /// Those of the newest template.
    updated: i64,
}

pub(super) fn examine(diagnosis: &mut Diagnosis<'_>, object: &Arc<Object>) -> Vec<Arc<Object>> {
    let key = &object.key;
    let value = diagnosis.log.decode(object);
    let pods = pods_to_examine(diagnosis, object, &value);
    let Counts { wanted, ready, updated } = counts(key, &value);

    if wanted == 0 && &*key.resource == DaemonSet::RESOURCE {
        diagnosis.report(key, Problem::Scheduling, ObjectState::NoTolerableNode);
        return Vec::new();
    }
    if wanted == 0 {
        diagnosis.report(key, Problem::Stopped, ObjectState::ScaledToZero);
        diagnosis.advise(Advice::StartPod(key.clone()));
        return Vec::new();
    }
    let rollout = rollout(diagnosis.log, &pods);
    let state = |hold| {
        let (ready, old) = rollout.map_or((ready, None), |[new, old]| (new as i64, Some(old)));
        ObjectState::Replicas { ready, wanted, old, hold }
    };
    if ready >= wanted && updated >= wanted {
        diagnosis.state(key, state(None));
        return pods;
    }

    if Deployment::new(&value).spec().paused() && updated < wanted {
        diagnosis.report(key, Problem::Stopped, state(Some(RolloutHold::Paused)));
        diagnosis.advise(Advice::ResumeRollout(key.clone()));
        return Vec::new();
    }
    let hold = (ready >= wanted && rollout.is_none()).then_some(RolloutHold::NotBegun);
    diagnosis.report_wait(key, Problem::Other, state(hold));
    if let Some(services) = report_refusal(diagnosis, object, &value, &pods) {
        return services;
    }
    let lacks_pods = i64::try_from(pods.len()).is_ok_and(|existing| existing < wanted);
    let failed = lacks_pods.then(|| unreplaced_pod(diagnosis.log, object)).flatten();
    failed.into_iter().chain(pods).collect()
}

/// The numbers of the ready new pods and of the ready old ones, if there are old ones.
fn rollout(log: LogReader<'_>, pods: &[Arc<Object>]) -> Option<[usize; 2]> {
    let newest = pods.iter().max_by_key(|pod| pod.created)?;
    let (new, old): (Vec<_>, Vec<_>) =
        pods.iter().partition(|pod| pod.facet.owners == newest.facet.owners);
    let ready = |all: Vec<&Arc<Object>>| all.iter().filter(|pod| log.is_ready(pod)).count();
    (!old.is_empty()).then(|| [new, old].map(ready))
}

/// Returns the workload's newest pod if that has failed. After repeated failures, a controller
/// waits for minutes before it creates the next one.
fn unreplaced_pod(log: LogReader<'_>, workload: &Arc<Object>) -> Option<Arc<Object>> {
    let has_failed = |pod: &Arc<Object>| pod.facet.field("status.phase") == Some("Failed");
    let pods = log.pods_of(workload).into_iter();
    pods.max_by_key(|pod| (pod.created, has_failed(pod))).filter(has_failed)
}

pub(super) fn examine_job(diagnosis: &mut Diagnosis<'_>, object: &Arc<Object>) -> Vec<Arc<Object>> {
    let key = &object.key;
    let value = diagnosis.log.decode(object);
    let pods = pods_to_examine(diagnosis, object, &value);
    let job = Job::new(&value);

    if is_true(&value, "Complete") {
        diagnosis.state(key, ObjectState::JobComplete);
        return Vec::new();
    }
    if is_true(&value, "Suspended") {
        return report_suspended(diagnosis, key);
    }
    if is_true(&value, "Failed") {
        let message = find(&value, "Failed").map_or("", |found| Condition::new(found).message());
        let message = diagnosis.quote(message);
        diagnosis.report(key, Problem::Other, ObjectState::JobFailed(message));
        return pods;
    }

    let active = job.status().active().unwrap_or(0);
    let failed = job.status().failed().unwrap_or(0);
    diagnosis.state(key, ObjectState::JobRuns { active, failed });
    let refusal = (active == 0).then(|| report_refusal(diagnosis, object, &value, &pods));
    refusal.flatten().unwrap_or(pods)
}

pub(super) fn examine_cron_job(
    diagnosis: &mut Diagnosis<'_>,
    object: &Arc<Object>,
) -> Vec<Arc<Object>> {
    let log = diagnosis.log;
    let key = &object.key;
    let value = log.decode(object);
    relate_template(diagnosis, key, &value);
    let spec = CronJob::new(&value).spec();
    if spec.suspend() == Some(true) {
        return report_suspended(diagnosis, key);
    }

    let newest = log.owned_by(object).max_by_key(|job| job.created);
    let last_job = newest.map(|job| log.age(job.created));
    diagnosis.state(key, ObjectState::Schedule { schedule: spec.schedule().into(), last_job });
    let refusal = newest.is_none().then(|| report_refusal(diagnosis, object, &value, &[]));
    // A Job that still runs does not end the failure of the one before it.
    let has_ended = |job: &&Arc<Object>| {
        ["Complete", "Failed"].iter().any(|end| is_true(&log.decode(job), end))
    };
    let ended = log.owned_by(object).filter(has_ended).max_by_key(|job| job.created);
    if let Some(job) = newest.filter(|job| !has_ended(job))
        && blocks_schedule(log, object, job) == Some(true)
    {
        let state = ObjectState::SkipsRuns { job: job.key.clone(), age: log.age(job.created) };
        diagnosis.report(key, Problem::Other, state);
        diagnosis.advise(Advice::DeleteHungJob(job.key.clone()));
    }
    refusal.flatten().unwrap_or_else(|| ended.into_iter().chain(newest).cloned().collect())
}

/// Whether a running Job keeps its CronJob from starting the next one, and takes far longer than
/// the earlier ones did. `None` if the schedule is invalid.
fn blocks_schedule(log: LogReader<'_>, cron_job: &Object, job: &Object) -> Option<bool> {
    let value = log.decode(cron_job);
    let spec = CronJob::new(&value).spec();
    if spec.concurrency_policy() != ConcurrencyPolicy::Forbid {
        return Some(false);
    }
    let zone = schedule::zone(if spec.time_zone().is_empty() { "UTC" } else { spec.time_zone() })?;
    let schedule = CronSchedule::parse(spec.schedule()).ok()?.in_zone(zone);
    let period = schedule.next(job.created, job.created)?.since(job.created);
    let durations = log.owned_by(cron_job).filter_map(|earlier| {
        let completed = Job::new(&log.decode(earlier)).status().completion_time().millis()?;
        Some(completed.since(earlier.created))
    });
    let usual = durations.max().unwrap_or(period);
    Some(log.past.now.since(job.created) > period.max(usual * WHY_HUNG_JOB_FACTOR))
}

pub(super) fn examine_autoscaler(
    diagnosis: &mut Diagnosis<'_>,
    object: &Arc<Object>,
) -> Vec<Arc<Object>> {
    conditions::examine(diagnosis, object);
    let target = scale_target(diagnosis.log, object);
    target.and_then(|target| diagnosis.require(target, Problem::Other)).into_iter().collect()
}

pub(super) fn relate_autoscalers(diagnosis: &mut Diagnosis<'_>, key: &Key) {
    let log = diagnosis.log;
    for autoscaler in log.list(HorizontalPodAutoscaler::RESOURCE, Some(&key.namespace)) {
        let field = HorizontalPodAutoscaler::FIELD.spec().scale_target_ref();
        if autoscaler.mentions(&field, &key.name)
            && scale_target(log, autoscaler).as_ref() == Some(key)
        {
            diagnosis.relate(autoscaler.key.clone(), Relation::Used);
        }
    }
}

fn scale_target(log: LogReader<'_>, autoscaler: &Object) -> Option<Key> {
    let value = log.decode(autoscaler);
    let target = HorizontalPodAutoscaler::new(&value).spec().scale_target_ref();
    let kind = log.past.kinds.by_api_version(target.api_version(), target.kind())?;
    Some(Key::new(&kind.resource, &autoscaler.key.namespace, target.name()))
}

fn counts(key: &Key, value: &Value) -> Counts {
    if &*key.resource == DaemonSet::RESOURCE {
        let status = DaemonSet::new(value).status();
        return Counts {
            wanted: status.desired_number_scheduled().unwrap_or(0),
            ready: status.number_ready().unwrap_or(0),
            updated: status.updated_number_scheduled().unwrap_or(0),
        };
    }
    // The other kinds have these fields too. Only a Deployment must update all its pods.
    let spec = Deployment::new(value).spec();
    let status = Deployment::new(value).status();
    let wanted = spec.replicas().unwrap_or(1);
    let is_deployment = &*key.resource == Deployment::RESOURCE;
    let updated = if is_deployment { status.updated_replicas().unwrap_or(0) } else { wanted };
    Counts { wanted, ready: status.ready_replicas().unwrap_or(0), updated }
}

fn relate_template(diagnosis: &mut Diagnosis<'_>, key: &Key, value: &Value) {
    let template = pod_template(diagnosis.log.past.kinds, key, value);
    pod::relate_references(diagnosis, &key.namespace, template);
}

/// Returns the workload's pods: those that fail first, then those that wait, and the newest first.
fn pods_to_examine(
    diagnosis: &mut Diagnosis<'_>,
    object: &Arc<Object>,
    value: &Value,
) -> Vec<Arc<Object>> {
    let log = diagnosis.log;
    relate_template(diagnosis, &object.key, value);
    let is_job = &*object.key.resource == Job::RESOURCE;
    let mut pods = log.pods_of(object);
    let evicted = repeated_eviction(log, &pods);
    // The controllers keep evicted pods, but have replaced them.
    pods.retain(|pod| is_job || pod.facet.field("status.phase") != Some("Failed"));
    // A terminating pod matters only if its name is needed.
    if pods.iter().any(|pod| pod.facet.deleting.is_none() && log.is_ready(pod)) {
        pods.retain(|pod| pod.facet.deleting.is_none_or(|_| is_overdue(log, pod)));
    }
    pods.sort_by_cached_key(|pod| {
        let has_failed = pod.mentions(&Pod::FIELD.status(), "\"terminated\"")
            || pod.mentions(&Pod::FIELD.status(), "BackOff");
        let is_terminating = pod.facet.deleting.is_some();
        (is_terminating, log.is_ready(pod), !has_failed, Reverse(pod.created))
    });
    evicted.filter(|_| !is_job).into_iter().chain(pods).collect()
}

/// Returns the newest evicted pod, if nodes keep evicting the new pods of one template.
fn repeated_eviction(log: LogReader<'_>, pods: &[Arc<Object>]) -> Option<Arc<Object>> {
    let owner = |pod: &Object| pod.facet.controller().map(|owner| owner.uid);
    let current = owner(pods.iter().max_by_key(|pod| pod.created)?);
    let evicted = pods.iter().filter(|pod| {
        pod.facet.field("status.phase") == Some("Failed")
            && log.past.now.since(pod.created) < WHY_STABLE_RUN
            && owner(pod) == current
            && pod.mentions(&Pod::FIELD.status().reason(), "Evicted")
    });
    // Pods of the same age may have met a single shortage.
    let first = evicted.clone().min_by_key(|pod| pod.created)?;
    let last = evicted.max_by_key(|pod| pod.created)?;
    (first.created < last.created).then(|| last.clone())
}

fn is_overdue(log: LogReader<'_>, pod: &Object) -> bool {
    pod.facet.deleting().is_some_and(|due| due < log.past.now)
}

fn report_suspended(diagnosis: &mut Diagnosis<'_>, key: &Key) -> Vec<Arc<Object>> {
    diagnosis.report(key, Problem::Stopped, ObjectState::Suspended);
    diagnosis.advise(Advice::Resume(key.clone()));
    Vec::new()
}

/// Reports why the controller cannot create pods, if that is so. Returns the Service of a webhook
/// that has refused them.
fn report_refusal(
    diagnosis: &mut Diagnosis<'_>,
    object: &Arc<Object>,
    value: &Value,
    pods: &[Arc<Object>],
) -> Option<Vec<Arc<Object>>> {
    let log = diagnosis.log;
    let condition = find(value, "ReplicaFailure").map(|found| Condition::new(found).message());
    // An Event stays after its problem has ended, so a failing pod is the better evidence.
    let are_ready = pods.iter().all(|pod| pod.facet.deleting.is_some() || log.is_ready(pod));
    let message = condition.map(String::from).or_else(|| {
        let owned = log.owned_by(object).filter(|one| &*one.key.resource != Pod::RESOURCE);
        let creators = [object].into_iter().chain(owned);
        let reasons = [FAILED_CREATE, "ReplicaSetCreateError"];
        let mut messages = creators.filter_map(|one| log.newest_warning(one, &reasons));
        if are_ready { messages.next() } else { None }
    })?;

    let state = ObjectState::CannotCreatePod(diagnosis.quote(&message));
    diagnosis.report(&object.key, Problem::Creation, state);
    // Its labels select the level of pod security.
    diagnosis.relate(Key::new(Namespace::RESOURCE, "", &object.key.namespace), Relation::Used);
    let is_named = |key: &&Key| mentions(&message, &key.name) && log.is_missing(key);
    if let Some(missing) = diagnosis.related.keys().find(is_named).cloned() {
        diagnosis.require(missing, Problem::Creation);
    }
    Some(relate_admission(diagnosis, &message))
}

/// Relates the webhooks and policies that `message` names, and returns the Services of webhooks.
fn relate_admission(diagnosis: &mut Diagnosis<'_>, message: &str) -> Vec<Arc<Object>> {
    let log = diagnosis.log;
    let mut services = Vec::new();
    // A tenant can write the message, and must not find hidden configurations by guessing names.
    if message.contains("webhook \"") || message.contains("' with binding '") {
        diagnosis.problem = Some(Problem::Admission);
    }
    for object in ADMISSION.iter().flat_map(|resource| log.list(resource, None)) {
        let value = log.decode(object);
        // A MutatingWebhookConfiguration has these fields too.
        let mut webhooks = ValidatingWebhookConfiguration::new(&value).webhooks().iter();
        let webhook = webhooks.find(|webhook| mentions(message, webhook.name()));
        if webhook.is_none() && !message.contains(&format!("'{}'", object.key.name)) {
            continue;
        }
        diagnosis.problem = Some(Problem::Admission);
        diagnosis.relate(object.key.clone(), Relation::Named);
        let service = webhook.and_then(|webhook| webhook.client_config().service().present());
        services.extend(service.map(|to| Key::new(Service::RESOURCE, to.namespace(), to.name())));
    }
    services.into_iter().filter_map(|key| diagnosis.require(key, Problem::Admission)).collect()
}
