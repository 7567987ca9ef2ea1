//! Finds the users of recorded changes in the audit log of their source. Pure.
//!
//! A watch does not name the user of a change, and an audit event of the level `Metadata` does not
//! name the version that its request has made. So a change and a request are paired by their
//! object, verb, field manager, time and order. A user is named only if no other can have made the
//! change: an unknown author is better than a wrong one.
mod event;
mod pairing;
#[cfg(test)]
mod tests;

pub use event::AuditError;

use crate::limits::{AUDIT_LINE_BYTES_MAX, REQUEST_AGE_MAX, REQUEST_LEAD_MAX};
use api::typed::AnyObject;
use api::unstructured::{items, text};
use event::{Effect, WriteRequest};
use model::command::{Command, CommandId, Outcome};
use model::note::{Note, RequestNote};
use model::object::Object;
use model::object::key::Key;
use model::recording::{SOMEBODY, UNKNOWN};
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use std::collections::BTreeMap;
use std::io::{BufRead, Read as _};
use std::time::Duration;
use store::log_replay::ReplayedEntry;

/// The `RequestNote::rule` of a change whose user was found.
const RULE: &str = "the audit log of the recorded cluster";
/// The usual time from the second in which the source has stamped a change to its time in the log.
const STAMP_AGE_MS: i64 = 800;

/// The changes of clients in a recording, and the requests that may have made them.
#[derive(Default)]
pub struct Attribution {
    /// Oldest first.
    changes: BTreeMap<Key, Vec<ClientChange>>,
    /// Those without a name, such as the creation of an object with a generated one, are under the
    /// empty name.
    requests: BTreeMap<Key, Vec<WriteRequest>>,
}

/// A change whose author is `somebody`.
struct ClientChange {
    command: CommandId,
    effect: Effect,
    /// The field manager, if the recorder has found it.
    manager: Option<Box<str>>,
    /// The second in which the source has made the change, by its own clock.
    stamp: Option<Millis>,
    /// Its time in the log, by the recorder's clock.
    recorded: Millis,
    changes_status: bool,
    /// Whether a request without a name can have made it.
    may_be_nameless: bool,
}

/// The request of each change whose user is known.
pub struct Authors {
    requests: BTreeMap<CommandId, WriteRequest>,
    /// The number of all changes by clients.
    pub changes: usize,
}

impl Attribution {
    /// Takes the next entry of the recording. All entries must come before the first audit log.
    pub fn add_entry(&mut self, entry: &ReplayedEntry) {
        for (command, outcome) in entry.commands.iter().zip(&entry.outcomes) {
            let Outcome::Done { first, .. } = outcome else { continue };
            let event = entry.events.iter().find(|event| event.revision == *first);
            if let Some(event) = event
                && &*command.actor == SOMEBODY
            {
                let changes = self.changes.entry(event.object.key.clone()).or_default();
                changes.push(ClientChange::new(command, event));
            }
        }
    }

    /// Reads one audit log, which has one event in JSON on each line. It keeps only the requests
    /// for changed objects. Returns whether it has skipped a last line that is cut off, as that of
    /// a file that is being written may be.
    ///
    /// # Errors
    /// If it cannot be read, has no event, or has a line that is no audit event.
    pub fn add_audit_log(&mut self, input: &mut dyn BufRead) -> Result<bool, AuditError> {
        let mut line = Vec::new();
        let mut has_events = false;
        for number in 1.. {
            line.clear();
            if input.take(AUDIT_LINE_BYTES_MAX).read_until(b'\n', &mut line)? == 0 {
                break;
            }
            if line.trim_ascii().is_empty() {
                continue;
            }
            match event::parse(&line) {
                Ok(Some((key, request)))
                    if key.name.is_empty() || self.changes.contains_key(&key) =>
                {
                    self.requests.entry(key).or_default().push(request);
                }
                Ok(_) => {}
                Err(_) if has_events && !line.ends_with(b"\n") && input.fill_buf()?.is_empty() => {
                    return Ok(true);
                }
                Err(reason) => return Err(AuditError::Malformed { line: number, reason }),
            }
            has_events = true;
        }
        if has_events { Ok(false) } else { Err(AuditError::Empty) }
    }

    /// Pairs the changes with the requests.
    #[must_use]
    pub fn finish(mut self) -> Authors {
        for requests in self.requests.values_mut() {
            // The same event may be in two files.
            requests.sort_by(|one, other| (one.ended, &one.id).cmp(&(other.ended, &other.id)));
            requests.dedup_by(|one, other| one.id == other.id);
        }
        let skew_ms = self.clock_skew_ms();

        let mut found = BTreeMap::new();
        for (key, changes) in &self.changes {
            let of = |key: &Key| self.requests.get(key).map_or(&[][..], Vec::as_slice);
            let named = of(key);
            let nameless = of(&Key::new(&key.resource, &key.namespace, ""));
            let candidates = changes.iter().map(|change| change.candidates(named, skew_ms));
            let possible = pairing::narrow(named, Vec::from_iter(candidates));

            for (change, possible) in changes.iter().zip(possible) {
                let Some(possible) = possible else { continue };
                let mut requests = Vec::from_iter(possible.into_iter().map(|index| &named[index]));
                if change.may_be_nameless {
                    let others = change.candidates(nameless, skew_ms).into_iter();
                    requests.extend(others.map(|index| &nameless[index]));
                }
                if let Some(request) = common_request(&requests) {
                    found.insert(change.command, request);
                }
            }
        }
        Authors { requests: found, changes: self.changes.values().map(Vec::len).sum() }
    }

    /// Returns by how much the recorder's clock was ahead of the source's. The median ignores the
    /// changes that were recorded late, after a gap.
    fn clock_skew_ms(&self) -> i64 {
        let age = |change: &ClientChange| change.recorded.0.checked_signed_diff(change.stamp?.0);
        let mut ages = Vec::from_iter(self.changes.values().flatten().filter_map(age));
        ages.sort_unstable();
        let skew_ms = ages.get(ages.len() / 2).map_or(0, |age| age - STAMP_AGE_MS);
        // Stamps have whole seconds, so a smaller difference cannot be measured.
        if skew_ms.abs() < 1_000 { 0 } else { skew_ms }
    }
}

/// Returns the last request if all are of one user. Its id is known only if it is the only one.
fn common_request(requests: &[&WriteRequest]) -> Option<WriteRequest> {
    let (last, others) = requests.split_last()?;
    let mut request = (*last).clone();
    if !others.is_empty() {
        request.id.clear();
    }
    others.iter().all(|other| other.has_user_of(last)).then_some(request)
}

impl ClientChange {
    fn new(command: &Command, event: &WatchEvent) -> Self {
        let object = &event.object;
        let effect = match &event.before {
            _ if event.event_type == EventType::Deleted => Effect::Deletion,
            None => Effect::Creation,
            Some(before) if before.facet.deleting != object.facet.deleting => Effect::Deletion,
            Some(_) => Effect::Update,
        };
        let manager = Some(command.agent.clone()).filter(|agent| &**agent != UNKNOWN);
        let status = |object: &Object| object.value_at(&["status"]);
        let is_generated = !AnyObject::FIELD.metadata().generate_name().decode(object).is_null();
        Self {
            command: command.id,
            stamp: manager.as_deref().and_then(|manager| stamp_of(object, manager)),
            manager,
            effect,
            recorded: event.time,
            changes_status: event.before.as_ref().is_some_and(|old| status(old) != status(object)),
            may_be_nameless: effect == Effect::Deletion || is_generated,
        }
    }

    /// Returns the indices of the `requests` that can have made this change. They are sorted by
    /// their ends.
    fn candidates(&self, requests: &[WriteRequest], skew_ms: i64) -> Vec<usize> {
        let recorded = Millis(self.recorded.0.saturating_add_signed(-skew_ms));
        let (from, to) = match self.stamp {
            Some(stamp) => (stamp, stamp + Duration::from_secs(1)),
            None => (recorded - REQUEST_AGE_MAX, recorded + REQUEST_LEAD_MAX),
        };
        // kube-apiserver ends a request after a minute.
        let first = requests.partition_point(|request| request.ended < from);
        let end = requests.partition_point(|request| request.ended < to + Duration::from_secs(60));
        (first..end)
            .filter(|index| requests[*index].began < to && self.fits(&requests[*index]))
            .collect()
    }

    fn fits(&self, request: &WriteRequest) -> bool {
        request.effect == self.effect
            && (self.changes_status || !request.is_of_status)
            && self.manager.as_deref().is_none_or(|manager| manager == request.manager)
    }
}

/// Returns the time of the newest entry that `manager` has in the object's managed fields.
fn stamp_of(object: &Object, manager: &str) -> Option<Millis> {
    let entries = AnyObject::FIELD.metadata().managed_fields().decode(object);
    let own = items(&entries, "").iter().filter(|entry| text(entry, "manager") == manager);
    own.filter_map(|entry| Millis::parse(text(entry, "time"))).max()
}

impl Authors {
    /// The number of changes whose user is known.
    #[must_use]
    pub fn named(&self) -> usize {
        self.requests.len()
    }

    /// Gives a command of the recording its user, if that is known.
    pub fn name(&self, command: &mut Command) {
        let Some(request) = self.requests.get(&command.id) else { return };
        command.actor = request.user.as_str().into();
        if &*command.agent == UNKNOWN && !request.program.is_empty() {
            command.agent = request.program.as_str().into();
        }
        let note = RequestNote {
            audit: Some(request.id.clone()).filter(|id| !id.is_empty()),
            by: request.impersonator.clone(),
            rule: RULE.into(),
            ..RequestNote::default()
        };
        command.note = Note::Request(note).encode().into();
    }
}
