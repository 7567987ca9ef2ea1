//! Says how a run has ended differently, with the writes that led there.
use super::end_state::{COUNT, Difference, Expectation, flatten, is_compared};
use super::fault::Fault;
use super::limits::{CHANGES_MAX, DIFFERENCES_MAX, VALUE_CHARS_MAX, WRITES_MAX};
use super::proxy::USER;
use super::trial::Trial;
use crate::escape::escape;
use api::format::shell;
use debugger::describe::{program, short_user};
use model::object::Object;
use model::watch_event::EventType;
use serde::Serialize;
use std::path::PathBuf;
use store::history::query::{ChangeQuery, RecordedChange, Scope};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct FaultFinding {
    pub(super) fault: String,
    pub(super) symptoms: Vec<Symptom>,
    /// The controller's writes before and after the fault.
    pub(super) around_fault: Vec<String>,
    pub(super) log: PathBuf,
    /// A shell command.
    pub(super) repeat: String,
}

#[derive(Serialize)]
pub(super) struct Symptom {
    /// Equal in two runs that are wrong in the same way.
    #[serde(skip)]
    pub(super) place: String,
    text: String,
    writes: Vec<String>,
}

impl Symptom {
    pub(super) fn plain(text: &str) -> Self {
        Self { place: text.into(), text: text.into(), writes: Vec::new() }
    }

    /// `changes` are those of the run, oldest first.
    pub(super) fn of(
        difference: &Difference,
        expectation: &Expectation,
        changes: &[RecordedChange],
    ) -> Self {
        let Difference { place: (group, path), found, expected } = difference;
        let mut text = match (found.len(), expected.len()) {
            _ if path != COUNT => {
                format!("{group}  {path}: {} instead of {}", shown(found), shown(expected))
            }
            (0, 1) if group.contains('/') => format!("{group} is missing"),
            (found, expected) => format!("{group}: {found} instead of {expected}"),
        };
        if expectation.unsteady.contains(&difference.place) {
            text += " (this also varies without faults)";
        }
        let write = |change: &RecordedChange| {
            let event = &change.event;
            if path == COUNT {
                return (event.event_type != EventType::Modified).then(|| summary(change));
            }
            let value = |object: Option<&Object>| {
                Vec::from_iter(object.and_then(|it| flatten(it).remove(path)))
            };
            let [old, new] = [event.before.as_deref(), Some(&event.object)].map(value);
            (old != new).then(|| line(change, &format!("{} -> {}", shown(&old), shown(&new))))
        };
        let own =
            changes.iter().rev().filter(|change| expectation.group(&change.event.object) == *group);
        let mut writes: Vec<_> = own.filter_map(write).take(WRITES_MAX).collect();
        writes.reverse();
        let place = if path == COUNT { group.clone() } else { format!("{group} {path} {found:?}") };
        Self { place, text, writes }
    }
}

/// The changes of the compared objects, oldest first.
pub(super) async fn changes(trial: &Trial) -> Vec<RecordedChange> {
    let after = trial.running.initial.revision();
    let query = ChangeQuery { after, ..ChangeQuery::newest(Scope::default(), CHANGES_MAX) };
    let read = trial.running.cluster.member.read_history(move |history| history.changes(&query));
    // A finding is also of use without its writes.
    let all = read.await.ok().and_then(Result::ok).unwrap_or_default();
    all.into_iter().rev().filter(|change| is_compared(&change.event.object.key)).collect()
}

pub(super) async fn around_fault(trial: &Trial) -> Vec<String> {
    let mut writes = changes(trial).await;
    writes.retain(|change| &*change.command.actor == USER);
    let injected = trial.proxy.state.lock().injected.map(|(revision, _)| revision);
    let (before, after) =
        writes.split_at(writes.partition_point(|change| Some(change.event.revision) <= injected));
    let before = before[before.len().saturating_sub(WRITES_MAX / 2)..].iter().map(summary);
    before
        .chain(["the fault begins".into()])
        .chain(after.iter().take(WRITES_MAX).map(summary))
        .collect()
}

/// This process's command line, for one fault.
pub(super) fn repeat_command(fault: &Fault) -> String {
    let mut words = vec!["rutter".to_owned()];
    let mut given = std::env::args().skip(1);
    while let Some(word) = given.next().filter(|word| word != "--") {
        match word.as_str() {
            "--fault" => {
                given.next();
            }
            _ if word == "--faults" || word.starts_with("--fault=") => {}
            _ => words.push(word),
        }
    }
    let mut words = Vec::from_iter(words.iter().map(|word| shell::quote(word)));
    words.extend(["--fault".into(), shell::word(&fault.to_string()), "--".into()]);
    words.extend(given.map(|word| shell::quote(&word)));
    words.join(" ")
}

impl FaultFinding {
    pub(super) fn text(&self) -> String {
        let indented = |write| format!("    {write}");
        let mut lines = vec![format!("{} changes the result each time:", self.fault)];
        for symptom in self.symptoms.iter().take(DIFFERENCES_MAX) {
            lines.push(format!("  {}", symptom.text));
            lines.extend(symptom.writes.iter().map(indented));
        }
        if let Some(more @ 1..) = self.symptoms.len().checked_sub(DIFFERENCES_MAX) {
            lines.push(format!("  and {more} more"));
        }
        lines.push("  The controller's writes:".into());
        lines.extend(self.around_fault.iter().map(indented));
        lines.push(format!(
            "  See all: {}",
            shell::Command::new("rutter log -A --dir").path(&self.log)
        ));
        let text: String = lines.iter().map(|line| escape(line) + "\n").collect();
        format!("{text}  Repeat it: {}\n\n", self.repeat)
    }
}

fn summary(change: &RecordedChange) -> String {
    let verb = match change.event.event_type {
        EventType::Added => "created",
        EventType::Modified => "changed",
        EventType::Deleted => "deleted",
    };
    let key = &change.event.object.key;
    line(
        change,
        &format!("{verb} {}/{}", key.resource.split('.').next().unwrap_or_default(), key.name),
    )
}

fn line(change: &RecordedChange, what: &str) -> String {
    let command = &change.command;
    let author = if command.is_of_client() { program(command) } else { short_user(&command.actor) };
    format!("{}  {author}  {what}", change.event.revision)
}

fn shown(values: &[String]) -> String {
    let text = values.join(", ");
    match text.char_indices().nth(VALUE_CHARS_MAX) {
        _ if values.is_empty() => "nothing".into(),
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}
