//! Builds the writes for the Kubernetes Events that controllers record.

use crate::limits::POD_EVENTS_MAX;
use api::event_recorder::KubernetesEvent;
use api::typed::core_v1::Namespace;
use model::command::{Condition, Write};
use model::revision::Millis;
use serde_json::Value;
use store::view::View;

/// Creates or updates the Event about the object `about`. Returns `None` if the namespace is
/// missing or terminating.
#[must_use]
pub fn write(
    view: &View,
    about: &Value,
    report: KubernetesEvent<'_>,
    now: Millis,
) -> Option<Write> {
    let key = report.key(about);
    let namespace = view.get(Namespace::RESOURCE, "", &key.namespace)?;
    if namespace.facet.deleting.is_some() {
        return None;
    }
    report.write(about, view.get_key(&key).map(AsRef::as_ref), now)
}

/// Like [`write()`], for a state that lasts: it returns `None` if the Event exists.
#[must_use]
pub fn write_once(
    view: &View,
    about: &Value,
    report: KubernetesEvent<'_>,
    now: Millis,
) -> Option<Write> {
    write(view, about, report, now).filter(|write| write.condition == Condition::Absent)
}

/// Returns the messages of the Events about pods: one for each pod, or one for all if there are
/// many. `action` is a phrase such as `Created pod`.
pub(crate) fn pod_messages(action: &str, names: &[String]) -> Vec<String> {
    if names.len() > POD_EVENTS_MAX {
        return vec![format!("{action}s: {} ({}, ...)", names.len(), names[0])];
    }
    names.iter().map(|name| format!("{action}: {name}")).collect()
}
