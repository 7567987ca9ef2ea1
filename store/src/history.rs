//! Reads the past: the view at any retained revision or time, and the events after it. It uses the
//! history index if there is one, and otherwise replays the log from the nearest cached state or
//! base snapshot. The cache is bounded.
//!
//! What must stay true:
//! - An answer does not depend on its source. The index and the cache only make it faster.
//! - No read passes the last applied entry, because Raft may still truncate later ones.
//! - A replay starts only from a state whose next entry is still in the log. The code writes this
//!   as `index + 1 >= start`.
mod bases;
mod changes;
pub mod compression;
mod counts;
pub mod index;
pub mod query;
mod views;
mod walk;

use crate::base_snapshot::{self, BasePosition, BaseSize, BaseSnapshot};
use crate::history::index::shared::Index;
use crate::limits::{
    CACHED_STATE_INTERVAL, CACHED_STATES_BYTES_MAX, CACHED_STATES_MAX, DENSE_STATES,
    REBUILT_STATES_MAX, SPARSE_STATE_INTERVAL,
};
use crate::log::reader::Reader;
use crate::log::{Log, Retention};
use crate::log_replay::{HistoryError, LogReplay};
use crate::state::State;
use crate::time_jumps;
use crate::timeline::Timeline;
use crate::view::View;
use model::object::Object;
use model::revision::{Millis, Revision};
use model::watch_event::WatchEvent;
use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

/// The past of one log. Cloning it clones the handle.
#[derive(Clone)]
pub struct History {
    reader: Reader,
    cache: Arc<Mutex<StateCache>>,
    index: Option<Arc<Index>>,
}

/// The states from which a replay can start, and the position of the newest state.
#[derive(Default)]
struct StateCache {
    /// States of the recent past, oldest first, with the bytes that were replaced since the one
    /// before.
    recent: VecDeque<(State, usize)>,
    /// The bytes of the objects that were replaced since the newest state of `recent`.
    replaced: usize,
    /// The index of the last applied entry. Later entries may be uncommitted.
    applied: u64,
    /// The revision after that entry.
    revision: Revision,
    /// States that were rebuilt for a read, most recently used first.
    rebuilt: VecDeque<State>,
    /// The views after the entries in which the last reads ended, with the entries' events.
    last_entries: VecDeque<(View, Vec<Arc<WatchEvent>>)>,
    /// The base snapshots on disk, oldest first.
    bases: Vec<BasePosition>,
    /// Base snapshots that were found to be damaged, and are not deleted yet.
    damaged_bases: Vec<BasePosition>,
    timeline: Timeline,
    /// The object that lists the jumps of the log's time, after the last applied entry.
    jumps: Option<Arc<Object>>,
}

impl StateCache {
    /// Adds the newest state, and drops older ones that exceed a limit.
    fn push(&mut self, state: State) {
        let recent = &mut self.recent;
        recent.push_back((state, std::mem::take(&mut self.replaced)));

        // Older states are kept at longer intervals. The state that now leaves the newest
        // `DENSE_STATES` is dropped if it is too near to its predecessor.
        let at = recent.len().saturating_sub(DENSE_STATES + 1);
        if at > 0 && recent[at].0.view.index < recent[at - 1].0.view.index + SPARSE_STATE_INTERVAL {
            recent[at + 1].1 += recent[at].1;
            recent.remove(at);
        }

        // A cached state keeps the objects in memory that were replaced after it.
        let mut alive: usize = recent.iter().skip(1).map(|(_, replaced)| replaced).sum();
        while recent.len() > CACHED_STATES_MAX || alive > CACHED_STATES_BYTES_MAX {
            recent.pop_front();
            alive -= recent.front().map_or(0, |(_, replaced)| *replaced);
        }
    }
}

impl History {
    /// Opens the history of the log that `reader` reads.
    ///
    /// # Errors
    /// If the directory cannot be read.
    pub fn open(reader: Reader) -> Result<Self, HistoryError> {
        let bases = base_snapshot::list(&*reader.disk)?;
        Ok(Self {
            reader,
            cache: Arc::new(Mutex::new(StateCache { bases, ..StateCache::default() })),
            index: None,
        })
    }

    fn cache(&self) -> MutexGuard<'_, StateCache> {
        self.cache.lock()
    }

    /// Records the state and the events after each applied entry. Only the single writer calls it,
    /// and it is cheap.
    pub fn note(&self, state: &State, events: &[Arc<WatchEvent>]) {
        let mut cache = self.cache();
        cache.applied = state.view.index;
        cache.revision = state.view.revision;
        cache.timeline.note(state);
        let jumps = state.view.get(model::cluster::RESOURCE, "", time_jumps::NAME);
        cache.jumps = jumps.cloned();
        cache.replaced += events
            .iter()
            .filter_map(|event| event.before.as_ref())
            .map(|before| before.bytes.len())
            .sum::<usize>();
        let due = cache.recent.back().is_none_or(|(newest, _)| {
            newest.view.index + CACHED_STATE_INTERVAL <= state.view.index
        });
        if due {
            cache.push(state.clone());
        }
    }

    /// Drops the cached states, after a snapshot replaced the state.
    pub fn forget(&self) {
        let mut cache = self.cache();
        cache.recent.clear();
        cache.rebuilt.clear();
        cache.last_entries.clear();
        cache.timeline = Timeline::default();
    }

    /// Chooses the state from which a replay starts. It satisfies `fits`, such as "not after
    /// revision 500", and its next entry is still in the log.
    ///
    /// The newest such state in memory is preferred, unless a base snapshot saves more work than it
    /// costs. If there is neither, a log that still has its beginning starts from the empty state.
    fn nearest(&self, fits: &dyn Fn(&View) -> bool) -> Result<State, HistoryError> {
        let start = self.reader.start();

        // The lock ends before the disk is read, because the state machine takes it for each entry.
        let (bases, best) = {
            let cache = self.cache();
            let kept_states = cache.recent.iter().map(|(state, _)| state).chain(&cache.rebuilt);
            let fitting =
                kept_states.filter(|state| fits(&state.view) && state.view.index + 1 >= start);
            (cache.bases.clone(), fitting.max_by_key(|state| state.view.index).cloned())
        };

        // Try the base snapshots, newest first, as long as they are better than that state.
        let missing = self.reader.missing();
        let is_nearer = |base: &BasePosition| {
            best.as_ref().is_none_or(|best| is_better_start(*base, &best.view, &missing))
        };
        let bases = bases.into_iter().rev().filter(|base| base.index + 1 >= start);
        for position in bases.take_while(is_nearer) {
            // The summary has no objects, so it can only rule a snapshot out.
            let summary = base_snapshot::read_position(&self.reader.disk, position);
            if self.unless_damaged(position, summary)?.is_some_and(|summary| fits(&summary))
                && let Some(base) = self.read_base(position)?
                && fits(&base.state.view)
            {
                return Ok(base.state);
            }
        }

        if let Some(best) = best {
            return Ok(best);
        }
        if start == 0 {
            Ok(State::default())
        } else {
            Err(HistoryError::NotRetained { oldest: self.oldest() })
        }
    }

    /// Returns the first revision whose view can still be read.
    #[must_use]
    pub fn oldest(&self) -> Revision {
        let start = self.reader.start();
        if start == 0 {
            return Revision(0);
        }
        let cache = self.cache();
        let base = cache
            .bases
            .iter()
            .find(|position| position.index + 1 >= start)
            .map(|position| position.revision);
        let root = cache.recent.front().map(|(state, _)| state.view.revision);
        base.or(root).unwrap_or_default()
    }

    /// Returns the first revision from which a replay starts with a state in memory. That state
    /// shares most objects with the newest, while one from a base snapshot is a second copy.
    #[must_use]
    pub fn oldest_in_memory(&self) -> Revision {
        let cache = self.cache();
        cache.recent.front().map_or(cache.revision, |(state, _)| state.view.revision)
    }

    /// Returns the revision that was newest at `time` or up to a minute earlier. Only the last hour
    /// is known; for an unknown time the result is a later revision.
    #[must_use]
    pub fn revision_at(&self, time: Millis) -> Revision {
        self.cache().timeline.revision_at(time)
    }

    /// Returns the start of a full replay: the empty state, or the oldest base snapshot that the
    /// log continues.
    ///
    /// # Errors
    /// `NoBaseSnapshot` if the log lacks its beginning and has no such snapshot.
    pub fn beginning(&self) -> Result<BaseSnapshot, HistoryError> {
        let start = self.reader.start();
        if start == 0 {
            return Ok(BaseSnapshot::default());
        }
        self.base_after(0)?.ok_or(HistoryError::NoBaseSnapshot)
    }

    /// Returns the newest base snapshot at or before `index` that the log continues.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn base_before(&self, index: u64) -> Result<Option<BaseSnapshot>, HistoryError> {
        self.first_readable(self.bases().into_iter().rev().filter(|base| base.index <= index))
    }

    /// Returns a replay of all events after `revision`, up to the last applied entry.
    ///
    /// # Errors
    /// `NotRetained` if the revision is too old.
    pub fn replay_after(&self, revision: Revision) -> Result<LogReplay, HistoryError> {
        let mut replay = self.replay_from(&|view| view.revision <= revision)?;
        replay.seek(revision)?;
        Ok(replay)
    }

    /// Returns a replay that starts at the nearest kept state before the entry that created
    /// `revision`.
    ///
    /// # Errors
    /// `NotRetained` if the revision is too old.
    pub fn replay_before(&self, revision: Revision) -> Result<LogReplay, HistoryError> {
        self.replay_from(&|view| view.revision < revision.max(Revision(1)))
    }

    /// The log whose past this is.
    #[must_use]
    pub fn reader(&self) -> &Reader {
        &self.reader
    }

    /// Returns the index of the last applied entry. A replay may be extended up to it.
    #[must_use]
    pub fn applied(&self) -> u64 {
        self.cache().applied
    }

    fn replay_from(&self, fits: &dyn Fn(&View) -> bool) -> Result<LogReplay, HistoryError> {
        let state = self.nearest(fits)?;
        Ok(LogReplay::new(self.reader.clone(), state, self.applied()))
    }

    /// Caches a state that a read has rebuilt, as a start for the next read near it.
    fn rebuilt(&self, state: &State) {
        let mut cache = self.cache();
        cache.rebuilt.retain(|other| other.view.index != state.view.index);
        cache.rebuilt.push_front(state.clone());
        cache.rebuilt.truncate(REBUILT_STATES_MAX);
    }

    /// Writes a base snapshot, so that the log before it can be deleted. The call blocks.
    ///
    /// # Errors
    /// If the disk fails. No snapshot is added then.
    pub fn save_base(&self, base: &BaseSnapshot) -> Result<(), HistoryError> {
        let position = base_snapshot::save(&self.reader.disk, base)?;
        let mut cache = self.cache();
        cache.bases.retain(|other| *other != position);
        cache.bases.push(position);
        cache.bases.sort_unstable();
        Ok(())
    }

    /// Returns the size of the newest base snapshot, which is 0 if there is none.
    ///
    /// # Errors
    /// If the disk fails in another way than by losing data.
    pub fn base_size(&self) -> Result<BaseSize, HistoryError> {
        let bases = self.cache().bases.clone();
        for base in bases.into_iter().rev() {
            let size = base_snapshot::size(&self.reader.disk, base);
            if let Some(size) = self.unless_damaged(base, size)? {
                return Ok(size);
            }
        }
        Ok(BaseSize::default())
    }

    /// Calls `Log::delete_old_segments`, but keeps all entries after the newest base snapshot. Then
    /// deletes the base snapshots that the log no longer continues.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn delete_old_segments(
        &self,
        log: &Log,
        retention: &Retention,
    ) -> Result<usize, HistoryError> {
        let newest = self.cache().bases.last().map_or(0, |position| position.index + 1);
        let gone = log.delete_old_segments(&Retention {
            needed_from: retention.needed_from.min(newest),
            ..*retention
        })?;
        let start = self.reader.start();
        let mut useless = self.cache().bases.clone();
        useless.retain(|position| position.index + 1 < start);
        for position in useless {
            base_snapshot::remove(&*self.reader.disk, position)?;
            self.cache().bases.retain(|base| *base != position);
        }
        Ok(gone)
    }
}

/// Whether a replay should start from `base` instead of the view `cached`, which is in memory.
/// `missing` lists the entries that cannot be read.
fn is_better_start(base: BasePosition, cached: &View, missing: &[Range<u64>]) -> bool {
    // Reading a base snapshot costs about as much as folding one entry for each object.
    let objects: usize = cached.kinds.values().map(|kind| kind.objects.len()).sum();
    if base.index > cached.index + objects as u64 {
        return true;
    }
    // A replay from the cached view could not pass damaged entries between the two.
    base.index > cached.index
        && missing.iter().any(|lost| cached.index + 1 < lost.end && lost.start <= base.index)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the ages of the cached states in entries, newest first, after a long run in which
    /// `replaced` bytes were replaced between two states.
    fn ages(replaced: usize) -> Vec<u64> {
        let mut cache = StateCache::default();
        let mut state = State::default();
        for _ in 0..5_000 {
            state.view.index += CACHED_STATE_INTERVAL;
            cache.replaced = replaced;
            cache.push(state.clone());
        }
        cache.recent.iter().rev().map(|(kept, _)| state.view.index - kept.view.index).collect()
    }

    #[test]
    fn older_states_are_cached_at_longer_intervals() {
        let ages = ages(0);
        let gaps: Vec<u64> = ages.windows(2).map(|pair| pair[1] - pair[0]).collect();
        assert_eq!(gaps[..63], [16; 63]);
        assert!(gaps[63] <= 64);
        assert_eq!(gaps[64..], [64; 239]);
    }

    #[test]
    fn the_bytes_of_a_dropped_state_still_count() {
        let oldest = ages(CACHED_STATES_BYTES_MAX / 200).pop().expect("a state");
        assert!((197..=200).contains(&(oldest / CACHED_STATE_INTERVAL)), "{oldest}");
        assert_eq!(ages(CACHED_STATES_BYTES_MAX + 1), [0]);
    }
}
