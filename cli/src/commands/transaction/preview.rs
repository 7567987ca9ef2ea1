//! Prints what a transaction would write, and what it has written.
use crate::escape::escape;
use crate::local_time::localize;
use api::format::shell::{self, Command};
use debugger::undo::messages::{ObjectAction, ObjectChange, Topic, TransactionStatus};
use std::collections::BTreeMap;

/// More created or deleted objects than this are counted by kind.
const NAMED_OBJECTS_MAX: usize = 12;

/// Objects outside `namespace` are shown with their own.
pub(super) fn of(status: &TransactionStatus, namespace: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for conflict in &status.conflicts {
        lines.push(labelled("conflict", &localize(&conflict.message)));
    }
    if !status.conflicts.is_empty() && !status.objects.is_empty() {
        lines.push("With --force, all of this would be written:".into());
    }
    for (action, label) in [(ObjectAction::Create, "create"), (ObjectAction::Delete, "delete")] {
        let objects: Vec<_> = status.objects.iter().filter(|one| one.action == action).collect();
        if objects.len() > NAMED_OBJECTS_MAX {
            lines.push(labelled(label, &counts(&objects)));
        } else {
            lines.extend(objects.iter().map(|object| labelled(label, &name(object, namespace))));
        }
    }
    for object in status.objects.iter().filter(|object| object.action == ObjectAction::Update) {
        let mut fields: Vec<String> = object.fields.iter().map(ToString::to_string).collect();
        if object.more_fields > 0 {
            fields.push(format!("and {} more fields", object.more_fields));
        } else if fields.is_empty() {
            fields.push("only its field managers".into());
        }
        let name = name(object, namespace);
        lines.extend(fields.iter().map(|field| labelled("update", &format!("{name}  {field}"))));
    }
    for remark in &status.remarks {
        let label = match remark.topic {
            Topic::MadeAnew => "made anew",
            Topic::Access => "access",
            Topic::Lost => "lost",
            Topic::Different | Topic::Incomplete => "different",
            Topic::Overwritten => "overwrite",
            Topic::Note => "note",
        };
        lines.push(labelled(label, &localize(&remark.message)));
    }

    if !status.summary.is_empty() {
        lines.insert(0, format!("{}:", localize(&status.summary)));
    }
    if status.objects.is_empty() && status.conflicts.is_empty() {
        let reason =
            if is_all_left_out(status) { "" } else { ": the objects are already like that" };
        lines.push(format!("Nothing to write{reason}."));
    }
    lines.iter().map(|line| escape(line) + "\n").collect()
}

/// Whether the plan for a recording has changes, and none of them can be printed.
pub(super) fn is_all_left_out(status: &TransactionStatus) -> bool {
    status.commands.as_ref().is_some_and(Vec::is_empty)
        && status.remarks.iter().any(|remark| remark.topic == Topic::Lost)
}

/// The commands for the source of a recording, after `preview` as lines that do nothing.
pub(super) fn script(preview: &str, status: &TransactionStatus) -> String {
    let mut lines: Vec<String> = preview.lines().map(shell::note).collect();
    if let Some(commands) = &status.commands
        && status.conflicts.is_empty()
    {
        if commands.len() > 1 {
            lines.push(shell::note(
                "These commands are not one change: the first failure ends them.",
            ));
        }
        lines.push(commands.join(" &&\n"));
    }
    lines.join("\n") + "\n"
}

pub(super) fn question(status: &TransactionStatus) -> String {
    match (status.objects.len(), status.remaining) {
        (1, 0) => "Write this?".into(),
        (count, 0) => format!("Write these {count} objects as one change?"),
        (count, more) => format!("Write these {count} objects, and then {more} more in parts?"),
    }
}

pub(super) fn result(status: &TransactionStatus) -> String {
    let missing = status.remarks.iter().filter(|remark| remark.topic == Topic::Incomplete);
    let missing: String = missing.map(|remark| escape(&remark.message) + "\n").collect();
    match status.revisions {
        Some([first, _]) => {
            let undo = Command::new("rutter undo").word(first);
            format!("Written as revision {first}; `{undo}` takes it back.\n{missing}")
        }
        None => "Nothing was written: the objects are already like that.\n".into(),
    }
}

fn labelled(label: &str, text: &str) -> String {
    format!("  {label:<9}  {text}")
}

fn name(object: &ObjectChange, namespace: &str) -> String {
    match object.namespace.as_deref().filter(|own| *own != namespace) {
        Some(own) => format!("{} in {own}", object.object),
        None => object.object.clone(),
    }
}

fn counts(objects: &[&ObjectChange]) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for object in objects {
        *counts.entry(&object.plural).or_default() += 1;
    }
    let counts: Vec<_> =
        counts.iter().map(|(plural, count)| format!("{plural} ({count})")).collect();
    counts.join(", ")
}
