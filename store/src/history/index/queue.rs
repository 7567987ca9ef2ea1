//! Carries the effects of each applied entry from the state machine to the indexer, so that the
//! indexer need not fold the entry again.
use crate::history::index::rows::Origin;
use crate::history::query::ChangeFlags;
use crate::limits::INDEX_QUEUE_ITEMS_MAX;
use crate::time_jumps::range_of;
use crate::view::View;
use model::command::{Change, Command, Outcome};
use model::object::Uid;
use model::object::key::Key;
use model::revision::{Millis, Revision};
use model::watch_event::{EventType, WatchEvent};
use std::collections::VecDeque;
use std::sync::Arc;

/// The effects of one entry. It keeps no object in memory.
pub(super) struct AppliedEntry {
    pub(super) index: u64,
    /// Revision, time and range are those after the entry.
    pub(super) revision: Revision,
    pub(super) time: Millis,
    pub(super) range: u64,
    pub(super) changes: Vec<AppliedChange>,
}

/// What the index records about one revision.
pub(super) struct AppliedChange {
    pub(super) key: Key,
    pub(super) uid: Uid,
    pub(super) flags: ChangeFlags,
    pub(super) origin: Origin,
    /// The write that made the change, counted over all commands of the entry.
    pub(super) write: usize,
    /// The author, if that is a client.
    pub(super) client: Option<Box<str>>,
}

impl AppliedEntry {
    /// Describes an applied entry for the index. `view` is the view after it.
    ///
    /// The index must know which write made each revision, and an event does not say that. Writes
    /// and events have the same order, so one pass pairs them.
    pub(super) fn new(
        view: &View,
        commands: &[Command],
        outcomes: &[Outcome],
        events: &[Arc<WatchEvent>],
    ) -> Self {
        let mut changes = Vec::with_capacity(events.len());
        let mut events = events.iter().peekable();
        let mut earlier_writes = 0;
        for (number, (command, outcome)) in commands.iter().zip(outcomes).enumerate() {
            for (position, write) in command.writes.iter().enumerate() {
                let Outcome::Done { first, last, .. } = outcome else { break };
                // A check, an update without effect and a retried command have no event. The next
                // event then belongs to a later write, which may have the same key.
                let is_own = |event: &&Arc<WatchEvent>| {
                    (*first..=*last).contains(&event.revision) && event.object.key == write.key
                };
                let Some(event) = events.next_if(is_own) else { continue };

                // The origin has what a reader needs beside the write to rebuild the object. For a
                // splice, the previous version supplies the uid and the creation time.
                let uid = event.object.uid;
                let created = event.object.created;
                let origin = match (event.event_type, &write.change) {
                    (EventType::Deleted, _) => Origin::Deleted,
                    (EventType::Added, _) => {
                        Origin::Created { time: created, command: number, write: position }
                    }
                    (EventType::Modified, Change::Splice(_)) => Origin::Spliced,
                    (EventType::Modified, _) => Origin::Replaced { uid, created },
                };
                let flags = ChangeFlags::of(event, &command.actor);
                let client = flags.is_of_client.then(|| command.actor.clone());
                let key = event.object.key.clone();
                let write = earlier_writes + position;
                changes.push(AppliedChange { key, uid, flags, origin, write, client });
            }
            earlier_writes += command.writes.len();
        }
        assert!(events.next().is_none(), "each event has its write");

        let index = view.index;
        let revision = view.revision;
        let time = view.time;
        Self { index, revision, time, range: range_of(view), changes }
    }
}

/// The newest applied entries that the indexer has not taken yet.
#[derive(Default)]
pub(super) struct Queue {
    pub(super) entries: VecDeque<AppliedEntry>,
    /// The number of entries plus that of their changes.
    items: usize,
    /// The view after the last applied entry.
    pub(super) view: Option<View>,
}

impl Queue {
    /// Adds an entry, and the view after it. A full queue is emptied, because the state machine
    /// must not wait. The indexer folds the missing entries itself.
    pub(super) fn push(&mut self, view: &View, entry: Option<AppliedEntry>) {
        if self.items > INDEX_QUEUE_ITEMS_MAX {
            self.take();
        }
        if let Some(entry) = entry {
            self.items += 1 + entry.changes.len();
            self.entries.push_back(entry);
        }
        self.view = Some(view.clone());
    }

    pub(super) fn take(&mut self) -> Self {
        let entries = std::mem::take(&mut self.entries);
        let items = std::mem::take(&mut self.items);
        Self { entries, items, view: self.view.clone() }
    }
}
