//! Says how a run has ended differently, with the writes that led there.
use super::end_state::{COUNT, Difference, Expectation, flatten, is_compared, is_secret_value};
use super::ignore::plural;
use super::proxy::USER;
use super::trial::Trial;
use crate::error::TestError;
use crate::limits::{CHANGES_MAX, VALUE_CHARS_MAX, WRITES_MAX};
use control::single::test_cluster::TestCluster;
use debugger::describe::{program, short_user};
use model::object::Object;
use model::watch_event::EventType;
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use store::history::query::{ChangeQuery, RecordedChange, Scope};

/// A fault that has changed the result in each of its runs.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct FaultFinding {
    pub fault: String,
    pub symptoms: Vec<Symptom>,
    /// The controller's writes before and after the fault.
    pub around_fault: Vec<String>,
    pub log: PathBuf,
    /// A shell command.
    pub repeat: String,
}

/// One way in which a run has ended differently.
#[derive(Serialize)]
pub struct Symptom {
    /// Equal in two runs that are wrong in the same way.
    #[serde(skip)]
    pub(super) place: String,
    pub text: String,
    /// The last writes to the object or field, oldest first.
    pub writes: Vec<String>,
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
        cluster: &TestCluster,
    ) -> Self {
        let Difference { place: (group, path), found, expected } = difference;
        // A finding goes into the log of a CI job, and `--from` can bring real Secrets.
        let is_secret = is_secret_value(&difference.place);
        let shown = |one: &[String], other: &[String]| match [one.is_empty(), other.is_empty()] {
            _ if !is_secret => shown(one, other),
            [false, false] => ["one value".into(), "another".into()],
            empty => empty.map(|is_empty| if is_empty { "nothing" } else { "a value" }.into()),
        };
        let mut text = match (found.len(), expected.len()) {
            _ if path != COUNT => {
                let [found, expected] = shown(found, expected);
                format!("{group}  {path}: {found} instead of {expected}")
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
            let value = |object: Option<&Arc<Object>>| {
                Vec::from_iter(
                    object.and_then(|stored| flatten(&cluster.open(stored)).remove(path)),
                )
            };
            let [old, new] = [event.before.as_ref(), Some(&event.object)].map(value);
            (old != new).then(|| line(change, &shown(&old, &new).join(" -> ")))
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
pub(super) async fn changes(trial: &Trial) -> Result<Vec<RecordedChange>, TestError> {
    let mut changes = all_changes(trial).await?;
    changes.retain(|change| is_compared(&trial.running, &change.event.object));
    Ok(changes)
}

/// Names what the controller has written, but what no run compares.
pub(super) async fn uncompared_writes(trial: &Trial) -> Result<BTreeSet<String>, TestError> {
    let mut names = BTreeSet::new();
    let changes = all_changes(trial).await?;
    // The first change of a request is the client's. The server adds the others, such as the
    // IPAddress of a Service.
    for request in changes.chunk_by(|one, next| one.command.first == next.command.first) {
        let change = &request[0];
        let object = &change.event.object;
        let key = &object.key;
        if &*change.command.actor != USER || is_compared(&trial.running, object) {
            continue;
        }
        names.insert(match trial.running.initial.get_key(key) {
            Some(_) => format!("{}/{}", plural(key), key.name),
            None => plural(key).to_owned(),
        });
    }
    Ok(names)
}

async fn all_changes(trial: &Trial) -> Result<Vec<RecordedChange>, TestError> {
    let after = trial.running.initial.revision();
    let query = ChangeQuery { after, ..ChangeQuery::newest(Scope::default(), CHANGES_MAX) };
    let read = trial.running.cluster.member.read_history(move |history| history.changes(&query));
    let mut changes = read.await.map_err(unreadable)?.map_err(unreadable)?;
    changes.reverse();
    Ok(changes)
}

fn unreadable(error: impl std::fmt::Display) -> TestError {
    TestError::failed(format!("cannot read the log of a run: {error}"), "try a shorter scenario")
}

pub(super) async fn around_fault(trial: &Trial) -> Result<Vec<String>, TestError> {
    let mut writes = changes(trial).await?;
    writes.retain(|change| &*change.command.actor == USER);
    let injected = trial.proxy.state.lock().injected.map(|(revision, _)| revision);
    let (before, after) =
        writes.split_at(writes.partition_point(|change| Some(change.event.revision) <= injected));
    let before = before[before.len().saturating_sub(WRITES_MAX / 2)..].iter().map(summary);
    let rest = (after.len() > WRITES_MAX).then(|| format!("and {} more", after.len() - WRITES_MAX));
    let after = after.iter().take(WRITES_MAX).map(summary);
    Ok(before.chain(["the fault begins".into()]).chain(after).chain(rest).collect())
}

fn summary(change: &RecordedChange) -> String {
    let verb = match change.event.event_type {
        EventType::Added => "created",
        EventType::Modified => "changed",
        EventType::Deleted => "deleted",
    };
    let key = &change.event.object.key;
    line(change, &format!("{verb} {}/{}", plural(key), key.name))
}

fn line(change: &RecordedChange, what: &str) -> String {
    let command = &change.command;
    let author = if command.is_of_client() { program(command) } else { short_user(&command.actor) };
    format!("{}  {author}  {what}", change.event.revision)
}

/// Returns two values as short texts. Long ones begin shortly before their first difference.
fn shown(one: &[String], other: &[String]) -> [String; 2] {
    let texts = [one, other].map(|values| values.join(", "));
    let common = texts[0].chars().zip(texts[1].chars()).take_while(|(one, other)| one == other);
    let skipped = match common.count() {
        count if count < VALUE_CHARS_MAX * 3 / 4 => 0,
        count => count - VALUE_CHARS_MAX / 3,
    };
    [(one, &texts[0]), (other, &texts[1])].map(|(values, text)| {
        if values.is_empty() {
            return "nothing".into();
        }
        let part: String = text.chars().skip(skipped).take(VALUE_CHARS_MAX).collect();
        let start = if skipped > 0 { "..." } else { "" };
        let end = if text.chars().count() > skipped + VALUE_CHARS_MAX { "..." } else { "" };
        format!("{start}{part}{end}")
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn two_long_values_are_shown_where_they_differ() {
        let long = |middle: &str| [format!("{0}{middle}{0}", "é".repeat(100))];
        let [one, other] = super::shown(&long("one"), &long("other"));
        assert!(one.contains("éone") && other.contains("éother"), "{one} {other}");
        assert_eq!(super::shown(&["a".into()], &[]), ["a", "nothing"]);
    }
}
