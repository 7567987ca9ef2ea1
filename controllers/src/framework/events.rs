//! Builds the writes for the Kubernetes Events that controllers record.

use crate::limits::{EVENTS_OF_A_MILLISECOND_MAX, POD_EVENTS_MAX};
use api::event_recorder::{EventName, KubernetesEvent};
use api::typed::core_v1::Event;
use model::command::{Change, Condition, Write};
use model::decision::Decision;
use model::object::edit::{self, Edit};
use model::revision::Millis;
use serde_json::Value;
use std::collections::BTreeMap;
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
    report.write(view, about, now)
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

/// Numbers the new Events of each object in their names. They all have the time of the decision,
/// and would otherwise be listed in the order of their digests.
pub(super) fn number_in_order(view: &View, decision: &mut Decision) {
    let mut counts = BTreeMap::new();
    for write in decision.commands.iter_mut().flat_map(|command| &mut command.writes) {
        if &*write.key.resource != Event::RESOURCE || write.condition != Condition::Absent {
            continue;
        }
        let Change::Put(body) = &mut write.change else { continue };
        let Some(name) = EventName::parse(&write.key.name) else { continue };
        let namespace = &write.key.namespace;
        let count = counts
            .entry((namespace.clone(), name.object.to_owned()))
            .or_insert_with(|| count_simultaneous(view, namespace, name));
        let numbered = EventName { nanos: name.nanos.saturating_add(*count), ..name }.to_string();
        *count += 1;

        let metadata = [("name", Edit::Text(&numbered))];
        let text = edit::apply(&body.text, &[("metadata", Edit::Within(&metadata))]);
        body.text = text.expect("a body is canonical JSON").into();
        write.key.name = numbered.into();
    }
}

/// Counts the Events that earlier decisions have given the object in the same millisecond.
fn count_simultaneous(view: &View, namespace: &str, name: EventName<'_>) -> u64 {
    let start = EventName { digest: "", ..name }.to_string();
    let nanos = name.nanos.saturating_add(EVENTS_OF_A_MILLISECOND_MAX as u64);
    let end = EventName { nanos, ..name }.to_string();
    let events = view.list_after(Event::RESOURCE, Some(namespace), Some((namespace, &start)));
    events.take(EVENTS_OF_A_MILLISECOND_MAX).take_while(|event| *event.key.name < *end).count()
        as u64
}

/// Returns the messages of the Events about pods: one for each pod, or one for all if there are
/// many. `action` is a phrase such as `Created pod`.
pub(crate) fn pod_messages(action: &str, names: &[String]) -> Vec<String> {
    if names.len() > POD_EVENTS_MAX {
        return vec![format!("{action}s: {} ({}, ...)", names.len(), names[0])];
    }
    names.iter().map(|name| format!("{action}: {name}")).collect()
}
