//! Formats a log entry as text for `rutter log --entries` and `rutter replay`.
use crate::escape::escape;
use crate::output::field;
use model::answers::AdmissionNote;
use model::note::{Note, RequestNote};
use serde_json::Value;

/// One line for the entry, one for each command, and one for each changed object.
pub(crate) fn format_entry(entry: &Value) -> String {
    let revisions = match (entry["first"].as_u64(), entry["last"].as_u64()) {
        (Some(first), Some(last)) if first == last => format!("revision {first}"),
        (Some(first), Some(last)) => format!("revisions {first} to {last}"),
        _ if entry["kind"] == "entry" => "no revision".into(),
        _ => field(entry, "kind"),
    };
    let mut lines = format!(
        "{revisions} (index {}, term {}) {}\n",
        field(entry, "index"),
        field(entry, "term"),
        field(entry, "time")
    );
    if let Some(members) = entry["members"].as_array() {
        let votes = |member: &Value| if member["voter"] == true { "" } else { ", not a voter" };
        let named = members.iter().map(|member| {
            format!("{} (id {}{})", field(member, "name"), member["id"], votes(member))
        });
        lines += &format!("  the members are {}\n", named.collect::<Vec<_>>().join(", "));
    }
    for command in entry["commands"].as_array().into_iter().flatten() {
        let cause = match command["cause"].as_u64() {
            Some(0) | None => String::new(),
            Some(revision) => format!(", because of revision {revision}"),
        };
        let actor = field(command, "actor");
        let agent = field(command, "agent");
        let read = field(command, "read");
        lines += &format!("  {actor} ({agent}), having read revision {read}{cause}\n");
        for change in command["changes"].as_array().into_iter().flatten() {
            let changed: Vec<&str> = change["changed"]
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(Value::as_str)
                .collect();
            let act = field(change, "act");
            let key = field(change, "key");
            let revision = field(change, "revision");
            lines +=
                format!("    {revision} {act} {key} {}", escape(&changed.join(" "))).trim_end();
            lines.push('\n');
        }
        match command["result"].as_str() {
            Some("refused") => lines += &format!("    refused: {}\n", field(command, "why")),
            Some("again") => lines += "    a retry of an earlier command\n",
            _ => {}
        }
        if let Some(note) = command["note"].as_str().filter(|note| !note.is_empty()) {
            lines += &match Note::parse(note) {
                Note::Request(request) => format_origin(&request),
                Note::Admission(admission) => format_admission(&admission),
                Note::Scheduling { .. } | Note::Text(_) => format!("    note: {}\n", escape(note)),
            };
        }
    }
    lines
}

/// Formats the API server's note: the authorizing rule, the source address, the impersonator,
/// the audit id and the webhooks that changed the object.
fn format_origin(note: &RequestNote) -> String {
    let mut line = format!("    allowed: {}", note.rule);
    for (text, label) in [
        (&note.from, ", from "),
        (&note.by, ", impersonated by "),
        (&note.audit, ", audit id "),
        (&note.admission, "; "),
    ] {
        if let Some(text) = text {
            line += label;
            line += text;
        }
    }
    escape(&line) + "\n"
}

/// Formats the note of a controller whose writes have passed webhooks or policies.
fn format_admission(note: &AdmissionNote) -> String {
    let mut lines = Vec::new();
    if !note.note.is_empty() {
        lines.push(format!("note: {}", note.note));
    }
    for admitted in note.admitted.iter().filter(|write| !write.changed_by.is_empty()) {
        lines.push(format!("{} changed by {}", admitted.key, admitted.changed_by.join(", ")));
    }
    for refused in &note.refused {
        let verb = refused.action.verb();
        let key = refused.key();
        lines.push(format!("not allowed to {verb} {key}: {}", refused.message));
    }
    lines.iter().map(|line| format!("    {}\n", escape(line))).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_text_of_an_entry_starts_a_line() {
        let text = "x\nrevision 9\u{1b}[2J";
        let command = |note: String| {
            let change = serde_json::json!({"key": text, "changed": [text]});
            serde_json::json!({"actor": text, "agent": text, "note": note, "changes": [change]})
        };
        let origin = serde_json::json!({"rule": text, "by": text, "audit": text}).to_string();
        let entry = serde_json::json!({"commands": [command(text.into()), command(origin)]});
        let printed = super::format_entry(&entry);
        assert!(printed.lines().count() == 7 && !printed.contains('\u{1b}'), "{printed}");
    }

    #[test]
    fn an_entry_shows_its_actor_cause_and_changes() {
        let entry = serde_json::json!({
            "index": 9, "term": 2, "time": "T", "kind": "entry", "first": 7, "last": 7,
            "commands": [
                {
                    "actor": "kube-scheduler", "agent": "m1", "read": 6, "cause": 6, "note": "fits",
                    "result": "done",
                    "changes": [{
                        "act": "modified", "key": "pods/default/a", "revision": 7,
                        "changed": ["/spec/nodeName"],
                    }],
                },
                {
                    "actor": "bob", "agent": "kubectl", "read": 5, "cause": 0,
                    "note": "{\"rule\":\"R\",\"from\":\"::1\",\"audit\":\"A\"}",
                    "result": "refused", "why": "write 0: W", "changes": [],
                },
            ],
        });
        let want = "revision 7 (index 9, term 2) T\n  kube-scheduler (m1), having read revision 6, \
            because of revision 6\n    \
            7 modified pods/default/a /spec/nodeName\n    note: fits\n  bob (kubectl), having read \
            revision 5\n    refused: write 0: W\n    allowed: R, from ::1, audit id A\n";
        assert_eq!(super::format_entry(&entry), want);
        let entry = serde_json::json!({
            "index": 3, "term": 2, "time": "T", "kind": "membership",
            "members": [
                {"id": 1, "name": "m1", "voter": true},
                {"id": 4, "name": "m4", "voter": false},
            ],
        });
        let want = "membership (index 3, term 2) T\n  the members are m1 (id 1), m4 (id 4, not \
            a voter)\n";
        assert_eq!(super::format_entry(&entry), want);
    }
}
