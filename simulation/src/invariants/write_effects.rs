//! A write does what its answer says, and no more than its author may do.
//!
//! - A request with an audit id takes effect once if it succeeds, and never if it is refused. It
//!   changes only an object that meets its preconditions and its selector, and its answer has the
//!   version that it wrote.
//! - The answer to any creation has the object's first version.
//! - A client neither cancels nor postpones a deletion, and creates nothing in a namespace that its
//!   member knows to be terminating.
//! - A client's write reserves and releases addresses and node ports in the same command.
//! - An agent changes only its own pods, keeps a final phase, and removes only terminating pods.
//!   No pod gets the status of an earlier pod with its name.
use crate::evidence::Evidence;
use crate::evidence::api_calls::ApiCall;
use crate::evidence::commands::AppliedCommand;
use crate::evidence::counterexample::{Counterexample, WithOnset as _, earliest};
use crate::harness::api_client::DEFAULT_USER;
use crate::workloads::AUDIT_PARAMETER;
use api::unstructured::{elements, text};
use model::object::Object;
use model::watch_event::{EventType, WatchEvent};
use serde_json::Value;
use std::collections::BTreeMap;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    let mut results = Vec::new();
    let mut changes: BTreeMap<String, Vec<&WatchEvent>> = BTreeMap::new();
    for command in &evidence.commands {
        let Some(first) = command.changes.first() else { continue };
        if command.agent.starts_with("rutter-node/") && &*first.object.key.resource == "pods" {
            results.push(check_report(&command.actor, first).at_revision(first.revision));
            results.push(check_containers(evidence, &first.object).at_revision(first.revision));
        }
        // A transaction decides on its draft, which the log does not show.
        if &*command.actor == DEFAULT_USER
            && let Ok(note) = serde_json::from_str::<Value>(&command.note)
            && note["transaction"].is_null()
            && let Some(id) = note["audit"].as_str()
        {
            results.push(check_lifecycle(evidence, command, first).at_revision(first.revision));
            results.push(check_allocations(command, first).at_revision(first.revision));
            let events = command.changes.iter().map(|event| &**event);
            changes.entry(id.to_owned()).or_default().extend(events);
        }
    }

    for call in &evidence.api_calls {
        results.push(check_creation(evidence, call).at_time(call.end));
        let Some(id) = call.parameter(AUDIT_PARAMETER) else { continue };
        let events = changes.remove(id).unwrap_or_default();
        if let Err(reason) = check_call(evidence, call, id, &events) {
            let found = format!("{} {} returned {}: {reason}", call.method, call.path, call.code);
            results.push(Err(found).at_time(call.end));
        }
    }
    earliest(&evidence.members, results)
}

/// Checks that the answer to a creation does not show a change that came after it.
fn check_creation(evidence: &Evidence, call: &ApiCall) -> Result<(), String> {
    if call.method != "POST" || call.code != 201 {
        return Ok(());
    }
    // The answers of reviews, evictions and dry runs have no version.
    let Ok(shown) = text(&call.answer, "/metadata/resourceVersion").parse::<u64>() else {
        return Ok(());
    };
    let events = &evidence.members.reference.events;
    let Ok(position) = events.binary_search_by_key(&shown, |event| event.revision.0) else {
        return Ok(());
    };
    let event = &events[position];
    let is_created_object = event.object.uid.to_string() == text(&call.answer, "/metadata/uid");
    if is_created_object && event.event_type == EventType::Modified {
        let key = &event.object.key;
        return Err(format!(
            "the answer to the creation of {key} shows its later revision {shown}"
        ));
    }
    Ok(())
}

/// Compares a call of the workload `audited-writes` with the changes that have its audit id.
fn check_call(
    evidence: &Evidence,
    call: &ApiCall,
    id: &str,
    events: &[&WatchEvent],
) -> Result<(), String> {
    let label = call.parameter("labelSelector").and_then(|term| term.split_once("%3D"));
    if let Some((name, value)) = label {
        // An object may lose its label after the deletion of the collection has listed it.
        for event in events {
            let all = evidence.members.reference.events.iter();
            let mut versions = all.filter(|version| version.object.uid == event.object.uid);
            if !versions.any(|version| version.object.facet.label(name) == Some(value)) {
                return Err(format!("the deleted {} never had that label", event.object.key));
            }
        }
        return Ok(());
    }

    let event = match (call.code, events) {
        (300.., []) => return Ok(()),
        (404 | 409 | 422 | 503, [event]) => {
            return Err(format!("the refused request has written revision {}", event.revision));
        }
        (_, [event]) => event,
        _ => return Err(format!("the request has taken effect {} times", events.len())),
    };
    if event.before.as_deref().is_some_and(|before| !call.preconditions.hold_for(before)) {
        return Err(format!("revision {} ignores {:?}", event.revision, call.preconditions));
    }
    if call.method != "DELETE" && event.object.value_at(&["data", "stamp"]) != id {
        return Err(format!("revision {} lacks the request's data", event.revision));
    }
    let shown = text(&call.answer, "/metadata/resourceVersion");
    if call.method != "DELETE" && !shown.is_empty() && shown != event.revision.0.to_string() {
        return Err(format!("it wrote revision {}, but the answer shows {shown}", event.revision));
    }
    Ok(())
}

/// Checks that a client's write respects the deletion of its object and of its namespace.
fn check_lifecycle(
    evidence: &Evidence,
    command: &AppliedCommand,
    event: &WatchEvent,
) -> Result<(), String> {
    let key = &event.object.key;
    if let Some(before) = &event.before {
        let deadline = event.object.facet.deleting.unwrap_or(u64::MAX);
        if before.facet.deleting.is_some_and(|earlier| earlier < deadline) {
            return Err(format!("a client cancels or postpones the deletion of {key}"));
        }
        return Ok(());
    }

    let namespace = command.read.get("namespaces", "", &key.namespace);
    if namespace.is_none_or(|namespace| namespace.facet.deleting.is_none()) {
        return Ok(());
    }
    // After a conflict on a quota, the command names a newer view than admission has seen.
    let mut keys = evidence.members.reference.events.iter().map(|event| &event.object.key);
    if keys.any(|other| &*other.resource == "resourcequotas" && other.namespace == key.namespace) {
        return Ok(());
    }
    Err(format!("a client creates {key} in a terminating namespace"))
}

/// Checks that the command writes the record of each address or port that a Service gains or loses.
fn check_allocations(command: &AppliedCommand, event: &WatchEvent) -> Result<(), String> {
    let service = &event.object;
    if &*service.key.resource != "services" {
        return Ok(());
    }
    let keys_of = api::kinds::strategy_of("services").allocated_keys;
    let old = event.before.as_ref().map(|before| keys_of(&before.value())).unwrap_or_default();
    let is_removed = event.event_type == EventType::Deleted;
    let new = if is_removed { Vec::new() } else { keys_of(&service.value()) };

    let gained = new.iter().filter(|key| !old.contains(key));
    let lost = old.iter().filter(|key| !new.contains(key) && command.read.get_key(key).is_some());
    for key in gained.chain(lost) {
        if command.changes.iter().all(|change| change.object.key != *key) {
            return Err(format!("{} gains or loses {key}, which is not written", service.key));
        }
    }
    Ok(())
}

/// Checks the change of a pod that an agent has reported.
fn check_report(actor: &str, event: &WatchEvent) -> Result<(), String> {
    let Some(before) = &event.before else { return Ok(()) };
    let key = &before.key;
    if actor.strip_prefix("system:node:") != before.facet.field("spec.nodeName") {
        return Err(format!("{actor} changes {key}, which is not bound to that node"));
    }
    if event.event_type == EventType::Deleted && before.facet.deleting.is_none() {
        return Err(format!("{actor} removes {key}, which is not terminating"));
    }
    let phase = before.facet.field("status.phase");
    let has_ended = matches!(phase, Some("Succeeded" | "Failed"));
    if has_ended && event.object.facet.field("status.phase") != phase {
        return Err(format!("{actor} changes the final phase of {key}"));
    }
    Ok(())
}

/// Checks that the running containers in a pod's status are not those of another pod.
fn check_containers(evidence: &Evidence, pod: &Object) -> Result<(), String> {
    // The evidence lacks the containers of deleted machines, and those of lost changes.
    if evidence.cloud.is_some() || evidence.recovery.is_some() {
        return Ok(());
    }
    let name = format!("{}/{}", pod.key.namespace, pod.key.name);
    let uid = pod.uid.to_string();
    let statuses = pod.value_at(&["status", "containerStatuses"]);
    for status in elements(&statuses).iter().filter(|one| one["state"]["running"].is_object()) {
        // A container's id is that of its sandbox, a dot and a number.
        let id = text(status, "/containerID");
        let sandbox = id.rsplit('/').next().and_then(|rest| rest.split('.').next());
        let all = evidence.lives.iter();
        let mut runs =
            all.filter(|run| run.pod == name && Some(&*run.sandbox) == sandbox).peekable();
        if runs.peek().is_some() && runs.all(|run| run.uid != uid) {
            return Err(format!("{} reports {id}, which belongs to an earlier pod", pod.key));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::{LogBuilder, named};
    use serde_json::json;

    #[test]
    fn an_answer_must_agree_with_the_log() {
        let map = named("d", "m", json!({"data": {"stamp": "a"}}));
        let mut evidence = LogBuilder::default().put(DEFAULT_USER, "configmaps", map).build();
        evidence.commands[0].note = r#"{"audit":"a"}"#.into();
        let cases = [("a", 201, true), ("a", 504, true), ("a", 409, false), ("b", 201, false)];
        for (id, code, is_right) in cases {
            let path = format!("/?{AUDIT_PARAMETER}={id}");
            evidence.api_calls = vec![ApiCall { path, code, ..ApiCall::default() }];
            assert_eq!(check(&evidence).is_ok(), is_right, "{id} {code}");
        }
    }

    #[test]
    fn the_answer_to_a_creation_must_show_the_first_version() {
        let map = |stamp: &str| named("d", "m", json!({"data": {"stamp": stamp}}));
        let created = LogBuilder::default().put(DEFAULT_USER, "configmaps", map("a"));
        let mut evidence = created.put("somebody", "configmaps", map("b")).build();
        for (position, is_right) in [(0, true), (1, false)] {
            let event = &evidence.members.reference.events[position];
            let answer = json!({"metadata": {
                "uid": event.object.uid.to_string(),
                "resourceVersion": event.revision.0.to_string(),
            }});
            let method = "POST".into();
            evidence.api_calls = vec![ApiCall { method, code: 201, answer, ..ApiCall::default() }];
            assert_eq!(check(&evidence).is_ok(), is_right, "version {position}");
        }
    }
}
