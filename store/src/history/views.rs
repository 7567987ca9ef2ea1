//! Rebuilds the view at a revision, a log index or a time.
use crate::history::History;
use crate::history::index::IndexError;
use crate::history::index::reader::IndexReader;
use crate::history::query::{Point, Scope};
use crate::limits::{INDEX_RECENT_OBJECTS_MAX, REBUILT_STATES_MAX};
use crate::log::frame::{Frame, Kind};
use crate::log_replay::HistoryError;
use crate::state::State;
use crate::time_jumps::{TimeJumps, range_of};
use crate::view::View;
use model::injected_bugs::{Bug, injected};
use model::record;
use model::revision::{Millis, Revision};
use model::watch_event::WatchEvent;
use std::sync::Arc;

/// The view after an entry, and the entry's events.
type FoldedEntry = (View, Vec<Arc<WatchEvent>>);

impl History {
    /// Returns the view at exactly `revision`, or `None` for a future or skipped revision. Its
    /// index and time are those of the entry that created the revision, which may have made later
    /// ones too. If only a base snapshot has the revision, they are those of the snapshot.
    ///
    /// # Errors
    /// `NotRetained` if the revision is too old.
    pub fn view_at(&self, revision: Revision) -> Result<Option<View>, HistoryError> {
        self.scoped_view(Point::Revision(revision), &[Scope::default()])
    }

    /// Returns the view after the log entry `index`, or `None` if that is not applied yet.
    ///
    /// # Errors
    /// `NotRetained` if the entry is too old.
    pub fn view_at_index(&self, index: u64) -> Result<Option<View>, HistoryError> {
        self.scoped_view(Point::Index(index), &[Scope::default()])
    }

    /// Returns the view after the last entry whose timestamp is not after `time`. The time must be
    /// in the past, so that no future entry can change the result. If the log's time was set back
    /// and passed `time` twice, the later pass counts.
    ///
    /// # Errors
    /// `NotRetained` if the time is too old.
    pub fn view_at_time(&self, time: Millis) -> Result<View, HistoryError> {
        let view = self.scoped_view(Point::Time(time), &[Scope::default()])?;
        Ok(view.expect("each retained time has a view"))
    }

    /// Returns the revision of `view_at_time`.
    ///
    /// # Errors
    /// `NotRetained` if the time is too old.
    pub fn revision_at_time(&self, time: Millis) -> Result<Revision, HistoryError> {
        let view = self.scoped_view(Point::Time(time), &[])?;
        Ok(view.expect("each retained time has a view").revision)
    }

    /// Returns the view at `point`, which is exact only for the objects in `scopes`. Its other
    /// objects may be of any revision, also of a later one.
    ///
    /// # Errors
    /// `NotRetained` if the point is too old.
    pub fn scoped_view(
        &self,
        point: Point,
        scopes: &[Scope],
    ) -> Result<Option<View>, HistoryError> {
        if let Some(view) = self.read_index(|reader| self.indexed_view(reader, point, scopes)) {
            return Ok(view);
        }
        match point {
            Point::Revision(revision) => self.fold_to_revision(revision),
            Point::Index(index) => self.fold_to_index(index),
            Point::Time(time) => self.fold_to_time(self.range_at(time), time).map(Some),
        }
    }

    /// Answers `scoped_view` from the index, or fails with `NotCovered` if a fold is cheaper.
    fn indexed_view(
        &self,
        reader: &mut IndexReader<'_>,
        point: Point,
        scopes: &[Scope],
    ) -> Result<Option<View>, IndexError> {
        let position = match point {
            Point::Revision(revision) => reader.position_of_revision(revision)?,
            Point::Index(index) => Some(reader.position_of_index(index)?),
            Point::Time(time) => Some(reader.position_of_time(self.range_at(time), time)?),
        };
        let Some(position) = position else { return Ok(None) };

        // A few entries after a cached state cost less than reading many objects.
        let oldest_cached = self.cache().recent.front().map(|(state, _)| state.view.index);
        let is_cached = oldest_cached.is_some_and(|oldest| oldest < position.index);
        if is_cached && scopes.contains(&Scope::default()) {
            return Err(IndexError::NotCovered);
        }
        let objects_max = if is_cached { INDEX_RECENT_OBJECTS_MAX } else { usize::MAX };
        reader.view(position, scopes, objects_max).map(Some)
    }

    /// Rebuilds the view at `revision` from the log.
    ///
    /// Only whole entries can be applied. Suppose that one entry made the revisions 10 to 14, and
    /// 12 is wanted. The entry is applied, and then the events 14 and 13 are undone.
    fn fold_to_revision(&self, revision: Revision) -> Result<Option<View>, HistoryError> {
        let Some((view, events)) = self.entry_of(revision)? else { return Ok(None) };
        // A recovery has skipped this revision. The cluster before it may have used it.
        if events.first().is_some_and(|first| first.revision > revision) {
            return Ok(None);
        }
        let mut state = State { view, ..State::default() };
        for event in events.iter().rev().take_while(|event| event.revision > revision) {
            if injected(Bug::PastReadEndsLate) {
                break;
            }
            match &event.before {
                Some(before) => {
                    let current = state.view.get_key(&before.key).cloned();
                    state.insert(before.clone(), current.as_ref());
                }
                None => state.remove(&event.object),
            }
        }
        state.view.revision = revision;
        Ok(Some(state.view()))
    }

    /// Returns the entry that created `revision`.
    fn entry_of(&self, revision: Revision) -> Result<Option<FoldedEntry>, HistoryError> {
        let start = self.reader.start();
        let has_revision = |(view, events): &&FoldedEntry| {
            let first = events.first().map_or(view.revision, |event| event.revision);
            view.index + 1 >= start && (first..=view.revision).contains(&revision)
        };
        {
            let cache = self.cache();
            if revision > cache.revision {
                return Ok(None);
            }
            if let Some(found) = cache.last_entries.iter().find(has_revision) {
                return Ok(Some(found.clone()));
            }
        }

        // A kept state of this revision may be that of a later entry, which changed no object.
        let found = match self.fold_entry(revision, &|view| view.revision < revision) {
            Err(error) if error.damaged() || matches!(error, HistoryError::NotRetained { .. }) => {
                self.fold_entry(revision, &|view| view.revision <= revision)
            }
            found => found,
        }?;
        if let Some(found) = &found {
            let mut cache = self.cache();
            cache.last_entries.push_front(found.clone());
            cache.last_entries.truncate(REBUILT_STATES_MAX);
        }
        Ok(found)
    }

    /// Folds the log from a state that `fits`, through the entry that reaches `revision`.
    fn fold_entry(
        &self,
        revision: Revision,
        fits: &dyn Fn(&View) -> bool,
    ) -> Result<Option<FoldedEntry>, HistoryError> {
        let mut replay = self.replay_from(fits)?;
        let mut events = Vec::new();
        while replay.state().view.revision < revision {
            let Some(entry) = replay.step()? else { return Ok(None) };
            events = entry.events;
        }
        self.rebuilt(replay.state());
        Ok(Some((replay.state().view(), events)))
    }

    fn fold_to_index(&self, index: u64) -> Result<Option<View>, HistoryError> {
        if index > self.applied() {
            return Ok(None);
        }
        let mut replay = self.replay_from(&|view| view.index <= index)?;
        while replay.state().view.index < index {
            if replay.step()?.is_none() {
                return Ok(None);
            }
        }
        self.rebuilt(replay.state());
        Ok(Some(replay.state().view()))
    }

    /// Returns the range of the log's time in which a search for `time` looks.
    fn range_at(&self, time: Millis) -> u64 {
        TimeJumps::of(self.cache().jumps.as_deref()).range_at(time)
    }

    /// Folds the log up to `time`. Times are ordered only between two jumps, so it first advances
    /// to the start of `range`, and stops at the next jump at the latest.
    fn fold_to_time(&self, range: u64, time: Millis) -> Result<View, HistoryError> {
        let mut replay = self.replay_from(&|view| (range_of(view), view.time) <= (range, time))?;
        while range_of(&replay.state().view) < range && replay.step()?.is_some() {}
        let is_earlier = |frame: &Frame| frame.time <= time && !record::sets_time(&frame.payload);
        // Blank and membership entries change no object and may have no timestamp.
        while replay.peek()?.is_some_and(|frame| frame.kind != Kind::Normal || is_earlier(frame)) {
            replay.step()?;
        }
        self.rebuilt(replay.state());
        Ok(replay.state().view())
    }
}
