//! Applies a log entry to the state (the fold), which yields outcomes and watch events. It only
//! checks conditions and writes objects, so that every later version replays an old log to the same
//! bytes. It reads no clock, random number or disk.
//!
//! Each command of an entry takes three steps. If the state still has an outcome for its id, the
//! command is a retry and gets that outcome. Otherwise all its conditions are checked. Only if all
//! hold are its writes carried out.
//!
//! What must stay true:
//! - Entries are applied in the order of the log.
//! - A command changes all of its objects or none.
//! - Each changed object gets the next revision, and each revision has exactly one event.
//! - A command is not applied again while its outcome is stored.
use crate::state::{State, StoredOutcome};
use crate::view::View;
use bytes::Bytes;
use model::command::{Change, Command, CommandId, Condition, Entry, Outcome, Refusal, Write};
use model::injected_bugs::{Bug, injected};
use model::object::{Body, Object, Uid};
use model::record::{self, RecordError};
use model::revision::{Millis, Revision};
use model::watch_event::{EventType, WatchEvent};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The results of one entry.
#[derive(Debug, Default)]
pub struct Applied {
    /// The outcome of each command, in the order of the entry.
    pub outcomes: Vec<Outcome>,
    /// The event of each new revision, in ascending order.
    pub events: Vec<Arc<WatchEvent>>,
}

/// Applies the log entry at `index`. The state machine, restarts, replays and reads of the past all
/// call this function.
///
/// `record` is the entry's payload, or `None` for Raft's blank and membership entries, which change
/// no object. Returns the entry's commands and their results.
///
/// # Errors
/// If the record cannot be decoded, or does not follow the applied entries. The state is then
/// unchanged.
pub fn apply_entry(
    state: &mut State,
    index: u64,
    record: Option<&Bytes>,
) -> Result<(Vec<Command>, Applied), RecordError> {
    let Some(record) = record else {
        state.view.index = state.view.index.max(index);
        return Ok((Vec::new(), Applied::default()));
    };
    if index <= state.view.index {
        // Index 0 is always Raft's own entry, so Rutter did not write a log that has commands
        // there.
        return Err(RecordError::Damaged("it does not follow the applied entries".into()));
    }
    let entry = record::decode(record)?;
    let applied = apply(state, index, &entry);
    Ok((entry.commands, applied))
}

/// Applies the commands of the decoded entry at log index `index`.
pub fn apply(state: &mut State, index: u64, entry: &Entry) -> Applied {
    assert!(
        index > state.view.index,
        "entries are applied in order, but got {index} after {}",
        state.view.index
    );
    state.view.index = index;
    if entry.sets_time {
        state.view.time = entry.time;
        // Outcomes expire by age. After a jump they would expire while their commands are retried.
        state.outcomes.renew(entry.time);
    }
    // A new leader's clock may be behind, and only a jump may set the time back.
    state.view.time = state.view.time.max(entry.time);
    // A recovery skips the revisions that clients may have seen for writes that are lost.
    state.view.revision = state.view.revision.max(entry.floor);
    let revision_before = state.view.revision;

    let mut applied = Applied::default();
    for (number, command) in entry.commands.iter().enumerate() {
        let outcome = command_once(state, index, number, command, &mut applied.events);
        applied.outcomes.push(outcome);
    }

    let revisions = state.view.revision.0 - revision_before.0;
    assert_eq!(revisions, applied.events.len() as u64, "each revision has exactly one event");
    applied
}

/// Returns the view as it would be after one command with these writes, in O(writes). It is
/// unchanged if a condition fails.
#[must_use]
pub fn preview(view: &View, writes: Vec<Write>) -> View {
    preview_above(view, Revision(0), writes).unwrap_or_else(|_| view.clone())
}

/// As `preview`, with revisions above `floor`.
///
/// # Errors
/// The index of the write that is refused, and the reason.
pub fn preview_above(
    view: &View,
    floor: Revision,
    writes: Vec<Write>,
) -> Result<View, (u32, Refusal)> {
    let mut state = State { view: view.clone(), ..State::default() };
    let command = Command { writes, ..Command::default() };
    let entry = Entry { floor, ..Entry::new(view.time, 0, vec![command]) };
    match apply(&mut state, view.index + 1, &entry).outcomes.pop() {
        Some(Outcome::Refused { write, refusal }) => Err((write, refusal)),
        _ => Ok(state.view),
    }
}

/// Returns the stored outcome of command `id`, without its objects.
#[must_use]
pub fn outcome(state: &State, id: CommandId) -> Option<Outcome> {
    Some(match state.outcomes.by_id.get(&id)? {
        StoredOutcome::Done { first, last } => {
            Outcome::Done { first: *first, last: *last, objects: Vec::new() }
        }
        StoredOutcome::Refused { write, refusal } => {
            Outcome::Refused { write: *write, refusal: refusal.clone() }
        }
    })
}

/// Applies the command at position `number` of the entry `index`, and stores its outcome. A command
/// whose outcome is already stored changes nothing, and gets that outcome again.
fn command_once(
    state: &mut State,
    index: u64,
    number: usize,
    command: &Command,
    events: &mut Vec<Arc<WatchEvent>>,
) -> Outcome {
    // A caller that got no answer submits the command again, so the log may have it twice.
    if let Some(first) = outcome(state, command.id) {
        model::mark!(
            "repeated-command-had-been-refused",
            if matches!(first, Outcome::Refused { .. })
        );
        model::mark!("repeated-command-had-succeeded", if matches!(first, Outcome::Done { .. }));
        return first;
    }
    // All conditions are checked before the first write, so a refusal has nothing to undo.
    let outcome = match check(state, command) {
        Err((write, refusal)) => Outcome::Refused { write, refusal },
        Ok(checked) => perform(state, (index, number), command, checked, events),
    };
    // Refusals are kept too: a late copy must not succeed after its caller was told that it failed.
    let kept = match &outcome {
        Outcome::Done { first, last, .. } => StoredOutcome::Done { first: *first, last: *last },
        Outcome::Refused { write, refusal } => {
            StoredOutcome::Refused { write: *write, refusal: refusal.clone() }
        }
    };
    state.outcomes.keep(command.id, kept, state.view.time);
    outcome
}

/// A write whose condition holds.
struct CheckedWrite {
    /// The current object.
    before: Option<Arc<Object>>,
    /// The body that the write's splice yields.
    spliced: Option<Body>,
}

/// Checks all conditions and applies the splices. Fails with the first write that is refused.
fn check(state: &State, command: &Command) -> Result<Vec<CheckedWrite>, (u32, Refusal)> {
    let mut seen = BTreeSet::new();
    let mut checked = Vec::with_capacity(command.writes.len());
    for (number, write) in (0..).zip(&command.writes) {
        // Each condition is checked against the state before the command, which the first write of
        // a key would change.
        if command.writes.len() > 1 && !seen.insert(&write.key) {
            return Err((number, Refusal::Malformed("one command writes one key twice".into())));
        }
        let current = state.view.get_key(&write.key);
        let refusal = match (write.condition, current) {
            (Condition::Absent, Some(_)) if !injected(Bug::CreateOverwrites) => {
                Some(Refusal::Exists)
            }
            (Condition::Exists | Condition::Revision(_), None) => Some(Refusal::NotFound),
            (Condition::Revision(wanted), Some(object))
                if object.revision != wanted && !injected(Bug::RevisionConditionIgnored) =>
            {
                Some(Refusal::Conflict { current: object.revision })
            }
            _ => None,
        };
        if let Some(refusal) = refusal {
            model::mark!("command-refused-at-later-write", if number > 0);
            return Err((number, refusal));
        }
        let spliced = spliced(write, current).map_err(|refusal| (number, refusal))?;
        checked.push(CheckedWrite { before: current.cloned(), spliced });
    }
    Ok(checked)
}

/// Returns the body that a splice yields, or `None` for any other change.
fn spliced(write: &Write, current: Option<&Arc<Object>>) -> Result<Option<Body>, Refusal> {
    let Change::Splice(splice) = &write.change else { return Ok(None) };
    // A splice has offsets into one version, so it fits no other.
    let (Condition::Revision(_), Some(current)) = (write.condition, current) else {
        return Err(Refusal::Malformed("a splice does not name a revision".into()));
    };
    let body = splice.apply(&current.body());
    body.map(Some).map_err(|error| Refusal::Malformed(error.to_string().into()))
}

/// Carries out the writes that `check` allowed. `checked` stays valid, because each write of a
/// command has another key.
///
/// Each write that changes an object gets the next revision, and adds one event to `events`.
/// `index` and `number` locate the command in the log, from which the uids of new objects are
/// derived. If nothing changes, `last` of the outcome is below its `first`.
fn perform(
    state: &mut State,
    (index, number): (u64, usize),
    command: &Command,
    checked: Vec<CheckedWrite>,
    events: &mut Vec<Arc<WatchEvent>>,
) -> Outcome {
    let first = state.view.revision.next();
    let mut objects = Vec::with_capacity(command.writes.len());
    for ((position, write), checked) in command.writes.iter().enumerate().zip(checked) {
        // `before` is the current object. If the log has only the difference from it, `spliced` is
        // the whole new body.
        let CheckedWrite { before, spliced } = checked;
        let body = spliced.as_ref().or(write.change.body());

        // A check, or an update to the same bytes, gets no revision and wakes no watcher. The
        // caller still receives the object.
        if let Some(before) = &before
            && (write.change == Change::Check || body.is_some_and(|body| unchanged(before, body)))
        {
            objects.push(before.clone());
            continue;
        }

        let revision = state.view.revision.next();
        let (event_type, object) = match body {
            Some(body) => {
                // An update keeps the object's uid and creation time. A create may bring its own,
                // which admission has seen. Otherwise they follow from the log, so that all members
                // and replays choose the same.
                let time = state.view.time;
                let new_identity = || match body.identity {
                    Some(chosen) => (chosen.uid, chosen.created(time)),
                    None => (uid(time, index, number, position), time),
                };
                let (uid, created) = before
                    .as_ref()
                    .map_or_else(new_identity, |before| (before.uid, before.created));
                let object = body.join(write.key.clone(), uid, created, revision);
                let object = state.shared(object, before.as_ref());
                state.insert(object.clone(), before.as_ref());
                (if before.is_some() { EventType::Modified } else { EventType::Added }, object)
            }
            None => {
                // A deletion or a check with the condition `Absent` has no object. It does nothing.
                let Some(before) = &before else { continue };
                state.remove(before);
                // A watcher resumes from the event's object, so it has the deletion's revision.
                (EventType::Deleted, Arc::new(before.at(revision)))
            }
        };

        // The revision is taken only now, so that a write without effect leaves no gap.
        state.view.revision = revision;
        objects.push(object.clone());
        events.push(Arc::new(WatchEvent {
            event_type,
            revision,
            time: state.view.time,
            object,
            before,
        }));
    }
    Outcome::Done { first, last: state.view.revision, objects }
}

/// Whether `body` equals the stored object. A write that changes nothing gets no new revision, as
/// in Kubernetes.
fn unchanged(before: &Object, body: &Body) -> bool {
    body.hole == before.hole.0 && before.has_text(&body.text)
}

/// Derives a UUID (RFC 9562, version 8) from the log position, so that it is the same on every
/// member and in every replay.
pub(crate) fn uid(time: Millis, index: u64, number: usize, position: usize) -> Uid {
    let index = if injected(Bug::UidNotUnique) { 0 } else { index };
    Uid::derive(
        [time.0, index, number as u64, position as u64].map(u64::to_le_bytes).as_flattened(),
    )
}
