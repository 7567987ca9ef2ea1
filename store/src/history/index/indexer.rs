//! Keeps the history index current: it adds applied entries, follows retention, and rebuilds an
//! index that is missing, damaged or of another log.
//!
//! A running member goes on with the open files of a deleted index, and notices the loss when it
//! writes the next file, or at a restart. An index of another version is rebuilt too, and a
//! recovery to an earlier moment makes the log another one. While the disk is full, indexing
//! pauses. Otherwise the index is normally less than a second behind.
//!
//! Rows expire in batches, so the names of objects can outlast their history by an eighth. An index
//! that is built while old entries are damaged begins after them, and is built again a minute after
//! other members have sent the missing history.
use crate::base_snapshot::{self, BasePosition};
use crate::history::History;
use crate::history::index::queue::{AppliedEntry, Queue};
use crate::history::index::rows::{self, Extent, SUMMARY, Summary, first_index};
use crate::history::index::shared::{Coverage, Index};
use crate::history::index::storage::IndexError;
use crate::history::index::writer::RowWriter;
use crate::limits::{INDEX_BATCH_ITEMS, INDEX_EXPIRED_PARTS, INDEX_SETTLE_STEPS};
use crate::log_replay::{HistoryError, LogReplay};
use crate::view::View;
use std::sync::Arc;

/// Whether the indexer has more to do at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// More work is waiting, so call `step` again.
    Behind,
    /// No work is waiting, so call `step` after a pause.
    Idle,
}

/// The only writer of an index.
pub struct Indexer {
    history: History,
    index: Arc<Index>,
    /// The writer of the open index. It is `None` at the start, and after an error.
    writer: Option<RowWriter>,
    /// Whether the next `open` must delete the stored rows and begin again.
    must_clear: bool,
    /// The entries that are being indexed, and the view after them.
    taken: Queue,
    /// Supplies the entries that the queue lacks.
    replay: Option<LogReplay>,
    /// Where a new index would begin, and for how many steps that has been so.
    possible_start: (u64, u64),
    idle_steps: u64,
}

impl Indexer {
    pub(super) fn new(history: History, index: Arc<Index>) -> Self {
        Self {
            history,
            index,
            writer: None,
            must_clear: false,
            taken: Queue::default(),
            replay: None,
            possible_start: (0, 0),
            idle_steps: 0,
        }
    }

    /// Indexes a batch of entries that are applied and on disk. The call blocks.
    ///
    /// # Errors
    /// If the store fails, or the log cannot be read. Reads then fold the log, and the next step
    /// begins to repair the index.
    pub fn step(&mut self) -> Result<Progress, IndexError> {
        let stepped = self.try_step();
        if let Err(error) = &stepped {
            // The fold cannot pass damaged entries, so the index must begin after them.
            self.must_clear |= error.needs_rebuild()
                || matches!(error, IndexError::History(error) if error.damaged());
            self.close();
        }
        stepped
    }

    /// Opens the index if necessary, adds one batch of entries, and lets readers use them.
    fn try_step(&mut self) -> Result<Progress, IndexError> {
        // Entries that were taken earlier are finished first. While a replay runs, it can supply
        // them too, so they may be dropped for newer ones.
        if self.taken.entries.is_empty() || self.replay.is_some() {
            self.taken = self.index.queue().take();
        }
        let Some(target) = self.taken.view.clone() else { return Ok(Progress::Idle) };
        if let Some(damage) = self.index.shared().damage.take() {
            return Err(damage);
        }

        let mut writer = match self.writer.take() {
            Some(writer) => writer,
            None => self.open()?,
        };
        // An index grows only at its end. So it is rebuilt if retention has passed that end, or if
        // the history now begins earlier.
        if !self.follow_retention(&mut writer)? || self.has_earlier_history(&writer.summary) {
            self.must_clear = true;
            self.close();
            return Ok(Progress::Behind);
        }

        let progress = self.add_entries(&mut writer, &target)?;
        writer.write(&*self.index.store)?;
        self.publish(&writer.summary, target);
        self.writer = Some(writer);
        if progress == Progress::Idle {
            self.idle_steps += 1;
            if self.idle_steps.is_multiple_of(INDEX_SETTLE_STEPS) {
                // An old view keeps replaced objects in memory.
                self.index.shared().built.pop();
            }
        }
        Ok(progress)
    }

    /// Stops all reads of the index, until a later step has opened it again.
    fn close(&mut self) {
        self.writer = None;
        self.replay = None;
        let mut shared = self.index.shared();
        shared.coverage = None;
        shared.epoch += 1;
        shared.damage = None;
        shared.built.clear();
    }

    /// Continues the stored index if it belongs to this log, and otherwise begins a new one.
    fn open(&mut self) -> Result<RowWriter, IndexError> {
        if !self.must_clear
            && let Some(summary) = self.stored_summary()?
        {
            return Ok(RowWriter::new(summary));
        }

        let base = self.oldest_start().ok_or(HistoryError::NoBaseSnapshot)?;
        let next = first_index(base);
        tracing::info!(first_entry = next, "building the history index in the background");
        self.index.store.clear()?;
        self.must_clear = false;
        if let Some(base) = base {
            self.add_base(base)?;
        }
        Ok(RowWriter::new(Summary { base, next, unexpired: next, ..Summary::default() }))
    }

    fn stored_summary(&self) -> Result<Option<Summary>, IndexError> {
        self.index.store.open()?;
        let mut found = Ok(None);
        self.index.store.scan(SUMMARY, SUMMARY, &mut |_, value| {
            found = Summary::decode(value);
            false
        })?;
        // A recovery may have replaced the log. If the entry cannot be read, that is unknown.
        let is_of_this_log = |summary: &Summary| {
            let chain = summary.next.checked_sub(1).map(|last| self.history.reader.chain_at(last));
            matches!(chain, Some(Ok(Some(chain))) if chain == summary.chain)
        };
        Ok(found?.filter(is_of_this_log))
    }

    /// The states that the log continues, oldest first. `None` is the empty state.
    fn starts(&self) -> impl Iterator<Item = Option<BasePosition>> + use<> {
        let empty = (self.history.reader.start() == 0).then_some(None);
        empty.into_iter().chain(self.history.bases().into_iter().map(Some))
    }

    /// The oldest state after which no entry is known to be damaged.
    #[expect(clippy::option_option, reason = "the inner `None` is the empty state")]
    fn oldest_start(&self) -> Option<Option<BasePosition>> {
        let intact = self.history.reader.missing().last().map_or(0, |missing| missing.end);
        self.starts().find(|base| first_index(*base) >= intact)
    }

    /// Whether fetched entries have extended or repaired the history before the index. It waits
    /// until they have stopped arriving, and is true only once for each start.
    fn has_earlier_history(&mut self, summary: &Summary) -> bool {
        let start = self.oldest_start().map_or(u64::MAX, first_index);
        let (previous, steps) = self.possible_start;
        self.possible_start = (start, if start == previous { steps + 1 } else { 0 });
        self.possible_start.1 == INDEX_SETTLE_STEPS && start < first_index(summary.base)
    }

    /// Moves the index to the next base snapshot if its own is gone. Returns false if the index
    /// does not reach one.
    fn follow_retention(&mut self, writer: &mut RowWriter) -> Result<bool, IndexError> {
        let Summary { base: own, next, unexpired, .. } = writer.summary;
        let Some(base) = self.starts().find(|base| *base >= own) else { return Ok(false) };
        let Some(base) = base.filter(|base| Some(*base) != own) else { return Ok(true) };
        if base.index >= next {
            return Ok(false);
        }

        self.add_base(base)?;
        writer.summary.base = Some(base);
        writer.write(&*self.index.store)?;
        {
            let mut shared = self.index.shared();
            let covered = shared.coverage.take().filter(|covered| covered.view.index > base.index);
            shared.coverage = covered.map(|covered| Coverage { base: Some(base), ..covered });
        }
        // Expiring reads all rows, so it waits until it frees a part of them.
        if (base.index + 1 - unexpired) * INDEX_EXPIRED_PARTS >= next - unexpired {
            self.index.shared().epoch += 1;
            self.index.store.expire(base.revision)?;
            writer.summary.unexpired = base.index + 1;
        }
        Ok(true)
    }

    /// Writes where each object of a base snapshot is in its file.
    fn add_base(&self, base: BasePosition) -> Result<(), IndexError> {
        let mut batch = Vec::new();
        let mut written = Ok(());
        let disk = &self.history.reader.disk;
        let read = base_snapshot::locate_objects(disk, base, &mut |key, offset, bytes| {
            let mut value = Vec::new();
            Extent::of(offset, bytes).put(&mut value);
            batch.push((rows::base_key(base, key), value));
            if batch.len() >= INDEX_BATCH_ITEMS && written.is_ok() {
                written = self.index.store.write(std::mem::take(&mut batch));
            }
        });
        self.history.unless_damaged(base, read)?.ok_or(HistoryError::NoBaseSnapshot)?;
        written.and_then(|()| self.index.store.write(batch))
    }

    /// Adds one batch of the entries up to that of `target`.
    ///
    /// The effects of an entry usually come from the state machine's queue. After a restart, or if
    /// the queue has overflowed, a replay of the log computes them again. Returns `Behind` if the
    /// batch is full, and `Idle` if no further entry can be indexed now.
    fn add_entries(
        &mut self,
        writer: &mut RowWriter,
        target: &View,
    ) -> Result<Progress, IndexError> {
        let reader = self.history.reader.clone();
        let mut items = 0;
        while items < INDEX_BATCH_ITEMS {
            let next = writer.summary.next;
            let entries = &mut self.taken.entries;
            // Drop the queued entries that are indexed already.
            while entries.front().is_some_and(|entry| entry.index < next) {
                entries.pop_front();
            }
            if next > target.index {
                self.replay = None;
                return Ok(Progress::Idle);
            }

            // A row needs the entry's offset in its file, and the leader may apply an entry before
            // its own disk has it.
            let Some(offset) = reader.offset_of(next)? else { return Ok(Progress::Idle) };

            // The queue has the entry, so any replay has caught up and can free its state.
            if let Some(entry) = entries.front().filter(|entry| entry.index == next) {
                let (frame, chain) = reader.entry_and_chain(next)?.ok_or(IndexError::NotCovered)?;
                writer.add(entry, &frame, chain, offset);
                items += 1 + entry.changes.len();
                self.replay = None;
                continue;
            }

            // The queue lacks the entry. A replay starts at the nearest kept state, so it may first
            // fold entries that are indexed already. They count as work, but add no rows.
            let replay = match &mut self.replay {
                Some(replay) => replay,
                // The empty state has the index 0 too, so `max(1)` lets it serve for entry 0.
                empty => empty.insert(self.history.replay_from(&|view| view.index < next.max(1))?),
            };
            replay.extend(target.index);
            let Some(folded) = replay.step()? else { return Ok(Progress::Idle) };
            items += 1 + folded.events.len();
            if folded.frame.index == next {
                let view = &replay.state().view;
                let entry =
                    AppliedEntry::new(view, &folded.commands, &folded.outcomes, &folded.events);
                writer.add(&entry, &folded.frame, folded.chain, offset);
            }
        }
        Ok(Progress::Behind)
    }

    /// Lets readers use the index up to the newest view that it has reached.
    fn publish(&self, summary: &Summary, target: View) {
        let reached = Some(target).filter(|target| target.index < summary.next);
        let reached = reached.or_else(|| self.replay.as_ref().map(|replay| replay.state().view()));
        let Some(view) = reached.filter(|view| view.index >= first_index(summary.base)) else {
            return;
        };
        let mut shared = self.index.shared();
        if shared.coverage.as_ref().is_none_or(|covered| covered.view.index <= view.index) {
            let previous = shared.coverage.replace(Coverage { base: summary.base, view });
            // Freeing the previous view may take long.
            drop(shared);
            drop(previous);
        }
    }
}
