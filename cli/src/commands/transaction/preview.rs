//! Prints what a transaction would write, and what it has written.
use crate::escape::escape;
use crate::failure::Failure;
use crate::local_time::localize;
use api::format::shell;
use debugger::changes::selected::Selected;
use debugger::undo::messages::{ObjectAction, ObjectChange, Topic, TransactionStatus};

const ACTIONS: [(ObjectAction, &str); 3] = [
    (ObjectAction::Create, "create"),
    (ObjectAction::Delete, "delete"),
    (ObjectAction::Update, "update"),
];

/// Objects outside `namespace` are shown with their own. Losses come last, near the question.
pub(super) fn of(status: &TransactionStatus, namespace: &str) -> String {
    with_last_line(status, namespace, status.describe_result())
}

/// A reset may have files to put back, although it has no object to write.
pub(super) fn of_reset(status: &TransactionStatus, namespace: &str, has_work: bool) -> String {
    with_last_line(status, namespace, if has_work { None } else { status.describe_result() })
}

fn with_last_line(status: &TransactionStatus, namespace: &str, last: Option<String>) -> String {
    let mut lines: Vec<String> = Vec::new();
    for conflict in &status.conflicts {
        lines.push(labelled("conflict", &localize(&conflict.message)));
    }
    if !status.conflicts.is_empty() && !status.objects.is_empty() {
        lines.push("With --force, all of this would be written:".into());
    }
    lines.extend(object_lines(&status.objects, namespace));
    lines.extend(effect_lines(status, namespace));
    for data in &status.data {
        let text = match &*data.namespace {
            own if own.is_empty() || own == namespace => data.message.clone(),
            own => format!("in {own}, {}", data.message),
        };
        lines.push(labelled("data", &text));
    }
    for remark in &status.remarks {
        let label = match remark.topic {
            // The effects name these objects.
            Topic::MadeAnew if !status.effects.is_empty() => continue,
            Topic::MadeAnew => "made anew",
            Topic::Access => "access",
            Topic::Lost => "lost",
            Topic::Different => "different",
            Topic::Kept => "kept",
            Topic::Data => "data",
            Topic::Restart => "restart",
            Topic::Unknown => "not known",
            Topic::Untried => "not tried",
            Topic::Overwritten => "overwrite",
            Topic::Note => "note",
        };
        lines.push(labelled(label, &localize(&remark.message)));
    }
    lines.extend(last);

    let mut text = String::new();
    if !status.summary.is_empty() {
        text = escape(&localize(&status.summary)) + ":\n";
    }
    text.extend(lines.iter().map(|line| escape(line) + "\n"));
    text
}

/// Whether the plan for a recording has changes, and none of them can be printed.
pub(super) fn is_all_left_out(status: &TransactionStatus) -> bool {
    status.commands.as_ref().is_some_and(Vec::is_empty)
        && status.remarks.iter().any(|remark| remark.topic == Topic::Lost)
}

/// The last line for a plan that cannot take back everything.
pub(super) fn left_out(status: &TransactionStatus) -> Option<Failure> {
    if !status.partial {
        return None;
    }
    let accesses = status.selection.as_ref().and_then(Selected::describe_irreversible);
    let mut topics = status.remarks.iter().map(|remark| remark.topic);
    let lacks_changes =
        topics.any(|topic| matches!(topic, Topic::Lost | Topic::Kept | Topic::Unknown));
    let repair = "the plan names that part, which you must repair in another way";
    Some(match accesses {
        None => Failure::incomplete("a part of the change is left out", repair),
        Some(accesses) if lacks_changes => Failure::incomplete(
            format!("the author {accesses}; and a part of the change is left out"),
            repair,
        ),
        Some(accesses) => Failure::incomplete(
            format!("no change is left out, but the author {accesses}"),
            "check these accesses, and rotate what the author must not know",
        ),
    })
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
    let result = status.describe_result();
    result.unwrap_or_else(|| "Nothing was written: the objects are already like that.".into())
        + "\n"
}

fn object_lines(objects: &[ObjectChange], namespace: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for (action, label) in ACTIONS {
        for object in objects.iter().filter(|object| object.action == action) {
            let name = name(object, namespace);
            if action != ObjectAction::Update {
                lines.push(labelled(label, &name));
                continue;
            }
            let mut fields: Vec<String> = object.fields.iter().map(ToString::to_string).collect();
            if object.more_fields > 0 {
                fields.push(format!("and {} more fields", object.more_fields));
            } else if fields.is_empty() {
                fields.push("only its field managers".into());
            }
            lines.extend(fields.iter().map(|field| labelled(label, &format!("{name}  {field}"))));
        }
    }
    lines
}

/// New objects whose names have the same beginning share a line.
fn effect_lines(status: &TransactionStatus, namespace: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for (action, label) in ACTIONS {
        let effects = status.effects.iter().filter(|effect| effect.action == action);
        let names: Vec<String> = effects.map(|effect| name(effect, namespace)).collect();
        for same in names.chunk_by(|one, other| one == other) {
            let count = if same.len() > 1 { format!(" ({})", same.len()) } else { String::new() };
            lines.push(labelled("then", &format!("{label} {}{count}", same[0])));
        }
    }
    if status.more_effects > 0 {
        lines.push(labelled("then", &format!("{} more objects", status.more_effects)));
    }
    lines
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

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_last_line_tells_accesses_from_changes_that_are_left_out() {
        let read = json!({
            "time": "", "act": "SecretRead", "object": "secret/db", "who": "bot", "count": 1,
            "last": "", "summary": "",
        });
        let status = json!({"partial": true, "selection": {"accesses": {"items": [read]}}});
        let mut status: TransactionStatus = serde_json::from_value(status).expect("a status");
        let line = |status: &TransactionStatus| left_out(status).expect("it is partial").what;
        assert_eq!(
            line(&status),
            "no change is left out, but the author has seen the values of secret/db"
        );
        status.remark(Topic::Kept, "configmap/web".into());
        assert!(line(&status).ends_with("secret/db; and a part of the change is left out"));
        assert!(left_out(&TransactionStatus::default()).is_none());
    }
}
