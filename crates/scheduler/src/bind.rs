//! Builds the writes for a scheduling result: the binding or the `Unschedulable` condition, and the Kubernetes Event.
use crate::cluster::SCHEDULER_NAME;
use crate::limits::MESSAGE_MILLIS;
use crate::pod::{PodInfo, text};
use api::admission::pod_topology_labels;
use api::command::{Change, Condition, Write};
use api::event_recorder::KubernetesEvent;
use api::injected_bugs::{Bug, injected};
use api::kinds::conditions::{self, StatusCondition};
use api::kinds::core::pod::conditions::{POD_SCHEDULED, mark_scheduled};
use api::revision::Millis;
use serde_json::Value;
use store::view::View;

/// Binds `pod` to `node`, on the condition that the pod has not changed.
pub(crate) fn bind(view: &View, pod: &PodInfo, node: &str, now: Millis) -> Vec<Write> {
    let mut value = pod.value.clone();
    value["spec"]["nodeName"] = node.into();
    if let Some(node) = view.get("nodes", "", node) {
        pod_topology_labels::copy_from_node(&mut value, node);
    }
    if let Some(status) = value["status"].as_object_mut() {
        status.remove("nominatedNodeName");
    }
    mark_scheduled(&mut value, now);
    let message = format!("Successfully assigned {}/{} to {node}", pod.object.key.namespace, pod.object.key.name);
    let report = KubernetesEvent { component: SCHEDULER_NAME, warning: false, reason: "Scheduled", message: &message };
    let Some(bound) = write(pod, &value) else { return Vec::new() };
    [bound].into_iter().chain(report_write(view, &value, report, now)).collect()
}

/// Marks `pod` as unschedulable. If only the numbers in the message changed, the write is delayed, and the second
/// result is the time to retry.
pub(crate) fn mark_unschedulable(
    view: &View,
    pod: &PodInfo,
    message: &str,
    now: Millis,
) -> (Vec<Write>, Option<Millis>) {
    let old = conditions::find(&pod.value, POD_SCHEDULED);
    let standing = old.filter(|old| text(old, "status") == "False" && text(old, "reason") == "Unschedulable");
    let mut since = now;
    if let Some(standing) = standing {
        if text(standing, "message") == message {
            return (Vec::new(), None);
        }
        let probed = Millis::parse(text(standing, "lastProbeTime")).unwrap_or(Millis(0));
        let due = Millis(probed.0.saturating_add(MESSAGE_MILLIS));
        if without_digits(text(standing, "message")) == without_digits(message) && due > now {
            return (Vec::new(), Some(due));
        }
        since = Millis::parse(text(standing, "lastTransitionTime")).unwrap_or(now);
    }
    let mut value = pod.value.clone();
    let condition = StatusCondition { kind: POD_SCHEDULED, status: "False", reason: "Unschedulable", message };
    conditions::replace(&mut value, condition, since, Some(now));
    let report = KubernetesEvent { component: SCHEDULER_NAME, warning: true, reason: "FailedScheduling", message };
    let Some(said) = write(pod, &value) else { return (Vec::new(), None) };
    ([said].into_iter().chain(report_write(view, &value, report, now)).collect(), None)
}

fn without_digits(message: &str) -> String {
    message.chars().filter(|letter| !letter.is_ascii_digit()).collect()
}

fn write(pod: &PodInfo, value: &Value) -> Option<Write> {
    let change = Change::Put(api::kinds::body("pods", value).ok()?);
    let blind = injected(Bug::BindsBlindly);
    let condition = if blind { Condition::Exists } else { Condition::Revision(pod.object.revision) };
    Some(Write { key: pod.object.key.clone(), condition, change })
}

/// Creates or updates the Event, unless the namespace is missing or terminating.
fn report_write(view: &View, about: &Value, report: KubernetesEvent<'_>, now: Millis) -> Option<Write> {
    let key = report.key(about);
    view.get("namespaces", "", &key.namespace).filter(|namespace| namespace.facet.deleting.is_none())?;
    let old = view.get_key(&key);
    let condition = old.map_or(Condition::Absent, |old| Condition::Revision(old.revision));
    let value = report.value(about, old.map(AsRef::as_ref), now);
    Some(Write { key, condition, change: Change::Put(api::kinds::body("events", &value).ok()?) })
}
