//! Builds the scheduler's writes: bindings, conditions, deletions of victims and Events. Each write
//! is conditional on the revision that was read.
use crate::cluster::node::NodeInfo;
use crate::pod::template::DEFAULT_SCHEDULER;
use crate::pod::{PodInfo, obstacle};
use crate::preemption::PREEMPTED;
use crate::profile::configuration::Configuration;
use api::admission::bind_review;
use api::event_recorder::{KubernetesEvent, reference};
use api::kinds::conditions::{self, StatusCondition};
use api::kinds::core::pod::binding;
use api::kinds::core::pod::conditions::{POD_SCHEDULED, mark_disrupted};
use api::kinds::deletion::mark_deleted;
use api::kinds::scheduling::pod_group::POD_GROUP_SCHEDULED;
use api::typed::core_v1::{ConfigMap, Pod};
use api::typed::policy_v1::PodDisruptionBudget;
use model::command::{Change, Condition, Write};
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::record::write_size;
use serde_json::Value;
use store::context::Context;

/// Returns a command's note, which has one field beside the version of the rules.
pub(super) fn note(field: &str, value: Option<&str>) -> String {
    format!(r#"{{"{field}":{},"rules":{}}}"#, Value::from(value), crate::RULES_VERSION)
}

/// Returns the write that binds the pod to the node. Returns `None` if the pod would become too
/// large. `review` has the Binding that admission has allowed.
pub(super) fn bind(
    context: Context<'_>,
    pod: &PodInfo,
    node: &NodeInfo,
    review: Option<&Object>,
) -> Option<Write> {
    let write = match review.map(|review| review.value_at(&[bind_review::BINDING])) {
        // The review has tried this write. If the pod has changed, the next one reports the error.
        Some(admitted) => bind_review::bind(&pod.object, &node.object, &admitted, context.now).ok(),
        None => binding::bind(&pod.object, &node.object, context.now),
    };
    write.map(blind_if_injected)
}

/// Removes an object at once.
pub(super) fn remove(object: &Object) -> Write {
    let condition = Condition::Revision(object.revision);
    Write { key: object.key.clone(), condition, change: Change::Delete }
}

/// Drops the write's condition on the revision, if a test has injected that bug.
fn blind_if_injected(write: Write) -> Write {
    if injected(Bug::PodBoundTwice) {
        Write { condition: Condition::Exists, ..write }
    } else {
        write
    }
}

pub(super) fn scheduled_event(
    context: Context<'_>,
    pod: &PodInfo,
    node: &NodeInfo,
) -> Option<Write> {
    let key = &pod.object.key;
    let message =
        &format!("Successfully assigned {}/{} to {}", key.namespace, key.name, node.name());
    let event = KubernetesEvent {
        component: &pod.template.scheduler_name,
        warning: false,
        reason: "Scheduled",
        message,
    };
    record(context, &reference(Pod::API_VERSION, Pod::KIND, &pod.object), event)
}

/// Sets the pod's condition and its nominated node. Returns no writes if the pod would become too
/// large.
pub(super) fn unschedulable(
    context: Context<'_>,
    pod: &PodInfo,
    message: &str,
    nominated: Option<&str>,
) -> Vec<Write> {
    let mut value = with_nomination(pod, nominated);
    let since = pod.pending.unschedulable.as_ref().and_then(|old| old.since).unwrap_or(context.now);
    let condition =
        StatusCondition { kind: POD_SCHEDULED, status: "False", reason: "Unschedulable", message };
    conditions::replace(&mut value, condition, since, Some(context.now));
    let Some(write) = replace(&pod.object, &value) else { return Vec::new() };
    let event = KubernetesEvent {
        component: &pod.template.scheduler_name,
        warning: true,
        reason: "FailedScheduling",
        message,
    };
    [blind_if_injected(write)].into_iter().chain(record(context, &value, event)).collect()
}

/// Reports a pod that has no space for a condition, unless the Event exists.
pub(super) fn too_large_event(context: Context<'_>, pod: &PodInfo) -> Option<Write> {
    let component = &pod.template.scheduler_name;
    let event = KubernetesEvent {
        component,
        warning: true,
        reason: "FailedScheduling",
        message: obstacle::TOO_LARGE,
    };
    record(context, &reference(Pod::API_VERSION, Pod::KIND, &pod.object), event)
        .filter(|write| write.condition == Condition::Absent)
}

pub(super) fn clear_nomination(pod: &PodInfo) -> Option<Write> {
    replace(&pod.object, &with_nomination(pod, None))
}

fn with_nomination(pod: &PodInfo, node: Option<&str>) -> Value {
    let mut value = pod.object.value();
    Pod::FIELD.status().nominated_node_name().set_or_remove(&mut value, node);
    value
}

/// Deletes a victim with its grace period. Returns `None` if it would become too large.
pub(super) fn preempt(
    context: Context<'_>,
    victim: &Object,
    pod: &PodInfo,
    node: &NodeInfo,
) -> Option<Vec<Write>> {
    let mut value = victim.value();
    let component = &*pod.template.scheduler_name;
    let message = format!("{component}: preempting to accommodate a higher priority pod");
    mark_disrupted(&mut value, PREEMPTED, &message, context.now);
    let deletion = if mark_deleted(victim, &mut value, context.now) {
        replace(victim, &value)?
    } else {
        remove(victim)
    };
    let message = &format!("Preempted by pod {} on node {}", pod.object.uid, node.name());
    let event = KubernetesEvent { component, warning: false, reason: "Preempted", message };
    Some([deletion].into_iter().chain(record(context, &value, event)).collect())
}

/// Lowers `disruptionsAllowed`. Otherwise an eviction or the next preemption could use the same
/// allowance before the disruption controller has counted again.
pub(super) fn charge_budget(budget: &Object, disruptions: i64) -> Option<Write> {
    let mut value = budget.value();
    let field = PodDisruptionBudget::FIELD.status().disruptions_allowed();
    let allowed = field.get(&value).filter(|allowed| *allowed > 0)?;
    field.set(&mut value, (allowed - disruptions).max(0));
    replace(budget, &value)
}

/// Sets `PodGroupScheduled`, which becomes true for good if there is no `problem`. Returns `None`
/// if nothing changes.
pub(super) fn group_condition(
    context: Context<'_>,
    group: &Object,
    problem: Option<&str>,
) -> Option<Write> {
    let (status, reason) =
        if problem.is_some() { ("False", "Unschedulable") } else { ("True", "Scheduled") };
    let message = problem.unwrap_or("the group's pods are scheduled");
    let old = Some(group.value()).filter(|old| !conditions::is_true(old, POD_GROUP_SCHEDULED))?;
    let mut value = old.clone();
    conditions::put(
        &mut value,
        StatusCondition { kind: POD_GROUP_SCHEDULED, status, reason, message },
        context.now,
        false,
    );
    if value == old { None } else { replace(group, &value) }
}

/// Reports an invalid configuration, unless its Event exists.
pub(super) fn configuration_warning(
    context: Context<'_>,
    configuration: &Configuration,
) -> Option<Write> {
    let message = &format!(
        "{}; only the default profile runs until this is corrected",
        configuration.error.as_ref()?
    );
    let event = KubernetesEvent {
        component: DEFAULT_SCHEDULER,
        warning: true,
        reason: "InvalidConfiguration",
        message,
    };
    let about = reference(ConfigMap::API_VERSION, ConfigMap::KIND, configuration.source.as_ref()?);
    record(context, &about, event).filter(|write| write.condition == Condition::Absent)
}

/// Returns `None` if the object would become too large or invalid. The callers then leave it as it
/// is, so that one such object does not stop the scheduling of all other pods.
fn replace(old: &Object, value: &Value) -> Option<Write> {
    api::writes::update(old, value).ok()
}

/// Creates or updates the Event, unless the namespace is missing or terminating.
fn record(
    Context { view, now, .. }: Context<'_>,
    about: &Value,
    event: KubernetesEvent<'_>,
) -> Option<Write> {
    event.write(view, about, now)
}

/// Whether the number and the size of the writes are within the limits of one command.
pub(super) fn fit_one_command(writes: &[Write]) -> bool {
    let bytes = writes.iter().map(write_size);
    writes.len() <= model::limits::COMMAND_WRITES_MAX
        && bytes.sum::<usize>() <= crate::limits::COMMAND_BYTES_MAX
}

pub(super) fn changes_object(context: Context<'_>, write: &Write) -> bool {
    context.view.get_key(&write.key).is_none_or(|old| write.change != Change::Put(old.body()))
}
