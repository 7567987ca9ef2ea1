//! An undo gives each ConfigMap that nobody has changed since exactly its earlier data, and deletes
//! it if it is new. The undone command may be an undo, so an undo of an undo changes nothing.
//! `repairs` judges the undos and restores of many changes.
mod repairs;

use crate::evidence::Evidence;
use crate::evidence::commands::AppliedCommand;
use crate::evidence::counterexample::{Counterexample, WithOnset as _, earliest};
use model::object::Object;
use model::watch_event::EventType;
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

pub(super) fn check(evidence: &Evidence) -> Result<(), Counterexample> {
    earliest(&evidence.members, [check_single_commands(evidence), repairs::check(evidence)])
}

fn check_single_commands(evidence: &Evidence) -> Result<(), Counterexample> {
    for (undo, undone) in undos(evidence) {
        // The undo of one object leaves the other changes of its command.
        let named = revisions(undo).expect("an undo names its revisions");
        if undone.changes.last().is_some_and(|last| last.revision.0 < *named.end()) {
            continue;
        }
        let changes = undone.changes.iter().filter(|event| named.contains(&event.revision.0));
        let maps = changes.filter(|event| &*event.object.key.resource == "configmaps");
        for event in maps.filter(|event| &*event.object.key.name != "kube-root-ca.crt") {
            let key = &event.object.key;
            let left = (event.event_type != EventType::Deleted).then_some(event.revision);
            let read = undo.read.get_key(key);
            if read.map(|object| object.revision) != left {
                continue;
            }
            let result = match undo.changes.iter().find(|change| change.object.key == *key) {
                Some(change) if change.event_type == EventType::Deleted => None,
                Some(change) => Some(&change.object),
                None => read,
            };
            let found = data(result);
            let wanted = data(event.before.as_ref());
            if found != wanted {
                let last = undo.changes.last().expect("an applied command has a change");
                return Err(format!(
                    "the undo of revision {} gives {key} the data {found:?}, but it had {wanted:?}",
                    event.revision
                ))
                .at_revision(last.revision);
            }
        }
    }
    Ok(())
}

/// Returns each undo with the first command that it takes back.
pub(crate) fn undos(evidence: &Evidence) -> Vec<(&AppliedCommand, &AppliedCommand)> {
    let mut by_first_revision = BTreeMap::new();
    let mut undos = Vec::new();
    for command in &evidence.commands {
        if let Some(named) = revisions(command) {
            let undone = by_first_revision.range(..=*named.start()).next_back();
            undos.extend(undone.map(|(_, undone)| (command, *undone)));
        }
        by_first_revision.extend(command.changes.first().map(|first| (first.revision.0, command)));
    }
    undos
}

/// Returns the revisions that a command takes back, if it is an undo.
fn revisions(command: &AppliedCommand) -> Option<RangeInclusive<u64>> {
    let name = transaction(command)?;
    let range = name.strip_prefix("undo ")?;
    let (first, last) = range.split_once("..").unwrap_or((range, range));
    Some(first.parse().ok()?..=last.parse().ok()?)
}

/// Returns what the command's note calls its transaction.
pub(crate) fn transaction(command: &AppliedCommand) -> Option<String> {
    let note: Value = serde_json::from_str(&command.note).ok()?;
    note["transaction"].as_str().map(Into::into)
}

fn data(object: Option<&Arc<Object>>) -> Option<Value> {
    object.map(|object| object.value_at(&["data"]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::api_example::LogBuilder;
    use serde_json::json;

    #[test]
    fn violations_are_found() {
        let checked = |values: &[&str]| {
            let put = |log: LogBuilder, value: &&str| {
                let map = json!({
                    "apiVersion": "v1", "kind": "ConfigMap",
                    "metadata": {"namespace": "d", "name": "m"}, "data": {"k": value},
                });
                log.put("a", "configmaps", map)
            };
            let mut evidence = values.iter().fold(LogBuilder::default(), put).build();
            evidence.commands[2].note = json!({"transaction": "undo 2"}).to_string().into();
            check(&evidence)
        };
        assert_eq!(checked(&["old", "new", "old"]), Ok(()));
        assert!(
            checked(&["old", "new", "other"])
                .is_err_and(|found| found.text_at_revision(3).contains("but it had"))
        );
    }
}
