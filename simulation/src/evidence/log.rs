//! Evidence about the replicated log: the clients' history, the members' logs, and a reference fold
//! of the committed log that the invariants compare them with.
use crate::evidence::log_calls::LogHistory;
use crate::world::Panicked;
use crate::world::clock::{Nanos, Timed};
use crate::world::trace::Node;
use model::command::{CommandId, Entry, Outcome};
use model::object::Object;
use model::revision::Revision;
use model::watch_event::{EventType, WatchEvent};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::apply::apply;
use store::state::State;
use store::view::{StateHash, View};

/// One record of a member's log.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    pub index: u64,
    pub term: u64,
    /// `None` for Raft's blank and membership entries.
    pub entry: Option<Entry>,
}

/// The committed part of one member's log at the end of the run.
#[derive(Clone, Debug)]
pub struct MemberLog {
    pub member: Node,
    pub records: Vec<Record>,
}

/// A member's state at the end of the run.
#[derive(Clone, Debug)]
pub struct FinalState {
    pub member: Node,
    pub index: u64,
    pub revision: u64,
    pub hash: StateHash,
    /// The reason why the member does not serve, or `None` if it is healthy.
    pub unhealthy_reason: Option<String>,
}

/// The state of the members after the recovery phase.
#[derive(Clone, Debug, Default)]
pub struct Recovery {
    pub leader: bool,
    pub wrote: bool,
    /// Since when every poll after the faults has found the cluster unavailable. If the last poll
    /// found it available, this is the time of that poll.
    pub failing_since: Nanos,
    pub members: Vec<FinalState>,
}

/// The input of the invariants.
#[derive(Clone, Debug, Default)]
pub struct LogEvidence {
    pub history: LogHistory,
    pub logs: Vec<MemberLog>,
    pub recovery: Recovery,
    pub panics: Vec<Panicked>,
    /// The last task that ran, if the run ended in a livelock.
    pub livelock: Option<Timed<String>>,
    /// Reports of members whose state hash differed from that of their peers.
    pub diverged: Vec<Timed<String>>,
    /// The revisions in the responses of real processes, whose states cannot be observed.
    pub returned_revisions: Vec<Timed<Revision>>,
    /// A watch cannot resume before this revision on any member, because of retention.
    pub oldest_retained: Revision,
    /// The state before the first record: empty, or that of a backup.
    pub begun: State,
    pub reference: Reference,
}

/// The fold of the committed log.
#[derive(Clone, Debug, Default)]
pub struct Reference {
    /// The view after each index that holds an entry.
    pub views: BTreeMap<u64, View>,
    pub events: Vec<Arc<WatchEvent>>,
    /// The index and outcome of each occurrence of a command. A retried command may occur more than
    /// once.
    pub commands: BTreeMap<CommandId, Vec<(u64, Outcome)>>,
    pub last: u64,
    /// The number of leading events that represent the initial state, and the revision of that
    /// state.
    pub begun: (usize, u64),
}

/// Returns an `Added` event for each object of the initial state.
fn initial_events(begun: &View) -> Vec<Arc<WatchEvent>> {
    let added = |object: &Arc<Object>| {
        let revision = object.revision;
        let time = begun.time();
        Arc::new(WatchEvent {
            event_type: EventType::Added,
            revision,
            time,
            object: object.clone(),
            before: None,
        })
    };
    let mut events: Vec<Arc<WatchEvent>> = begun.all().map(added).collect();
    events.sort_by_key(|event| event.revision);
    events
}

impl Reference {
    /// Applies `records` to the initial state.
    #[must_use]
    pub fn fold(begun: &State, records: &[Record]) -> Self {
        let mut state = begun.clone();
        let view = begun.view();
        let events = initial_events(&view);
        let begun = (events.len(), view.revision().0);
        let mut reference = Self { events, begun, last: view.index(), ..Self::default() };
        reference.views.insert(view.index(), view);
        for record in records {
            reference.last = record.index;
            let Some(entry) = &record.entry else { continue };
            let applied = apply(&mut state, record.index, entry);
            for (command, outcome) in entry.commands.iter().zip(applied.outcomes) {
                reference.commands.entry(command.id).or_default().push((record.index, outcome));
            }
            reference.events.extend(applied.events);
            reference.views.insert(record.index, state.view());
        }
        reference
    }

    /// The view that a member at `index` must show.
    #[must_use]
    pub fn at(&self, index: u64) -> View {
        self.views.range(..=index).next_back().map(|(_, view)| view.clone()).unwrap_or_default()
    }
}

impl LogEvidence {
    /// Returns the log that the cluster has in the end. That is the longest one, which is mostly
    /// that of all observed records. But if the members have lost an entry and committed another in
    /// its place, their own records count.
    #[must_use]
    pub fn final_log(&self) -> Cow<'_, [Record]> {
        let length = |log: &&MemberLog| log.records.len();
        let longest = self.logs.iter().max_by_key(length).map_or(&[][..], |log| &log.records);
        let members = self.logs.iter().filter(|log| log.member != Node::default());
        let kept = members.max_by_key(length).map_or(&[][..], |log| &log.records);

        let first_kept = kept.first().map_or(0, |record| record.index);
        let (deleted, rest) =
            longest.split_at(longest.partition_point(|record| record.index < first_kept));
        // Two records with the same index and term are equal, or `log_matching` reports them.
        if rest.iter().zip(kept).all(|(observed, kept)| observed.term == kept.term) {
            return Cow::Borrowed(longest);
        }
        Cow::Owned([deleted, kept].concat())
    }

    /// Computes `reference` from the final log.
    pub fn fold(&mut self) {
        self.reference = Reference::fold(&self.begun, &self.final_log());
    }
}
