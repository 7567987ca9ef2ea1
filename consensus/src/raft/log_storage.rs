//! Implements openraft's log storage over the store's log. Appends return at once, and `flush`
//! makes them durable in the background.
//!
//! Raft's safety needs two things from this module: an append is reported as complete only after
//! its flush, and a vote is durable before `save_vote` returns. A purge deletes nothing. It only
//! hides entries from Raft, and they stay as history until retention deletes their segment.

use crate::config::Tuning;
use crate::limits::{
    APPEND_BYTES_MAX, COMMIT_FLUSH_DELAY, INLINE_READ_ENTRIES_MAX, READ_BYTES_MAX,
};
use crate::raft::flush;
use crate::raft::flush::{FlushQueue, FlushWaiter, wait};
use crate::raft::state_machine::SnapshotStore;
use crate::raft::vote;
use crate::rpc::entry::entry_of;
use crate::snapshot::rebuild::blocking;
use crate::state::MemberState;
use crate::types::{Entry, LogId, Payload, Types, Vote, log_id, term_of};
use futures::Stream;
use model::injected_bugs::Bug;
use openraft::OptionalSend;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use store::log::error::LogError;
use store::log::frame::{Frame, Kind, Position};

/// Raft's log and vote. openraft's core and its log readers share this handle.
#[derive(Clone)]
pub(crate) struct LogStorage {
    inner: store::log::Log,
    /// Supplies the log's hash when an installed snapshot is ahead of the log.
    snapshots: SnapshotStore,
    queue: Arc<FlushQueueGuard>,
    tuning: Tuning,
    /// Receives read errors, which make the member unhealthy.
    shared: Arc<MemberState>,
    /// When the last flush that was planned for a commit index is due.
    commit_flush_at: rt::Instant,
}

/// Closes the flush queue when the last handle is dropped, which ends the flush thread.
struct FlushQueueGuard(Arc<FlushQueue>);

impl Drop for FlushQueueGuard {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl LogStorage {
    /// Takes ownership of the log and starts its flush thread. A disk failure marks the member as
    /// unhealthy.
    pub(crate) fn new(
        inner: store::log::Log,
        snapshots: SnapshotStore,
        tuning: Tuning,
        shared: Arc<MemberState>,
    ) -> Self {
        let queue = snapshots.flush_queue.clone();
        let pauses = flush::Pauses::start();
        rt::spawn_thread("log", flush::run(queue.clone(), inner.clone(), shared.clone(), pauses));
        let queue = Arc::new(FlushQueueGuard(queue));
        Self { inner, snapshots, queue, tuning, shared, commit_flush_at: rt::now() }
    }

    /// Returns the id of the last entry, or of the snapshot that replaced it.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.inner.reader().last().and_then(id_of)
    }

    fn purged(&self) -> Option<LogId> {
        self.inner.purged().and_then(id_of)
    }

    pub(crate) fn store(&self) -> &store::log::Log {
        &self.inner
    }

    /// Reads unpurged entries from `start`: about `bytes_max` bytes at most, but at least one entry
    /// if any exists.
    pub(crate) fn read(&self, start: u64, end: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let start = start.max(self.inner.purged().map_or(0, |purged| purged.index + 1));
        let found = self.inner.reader().entries(start, end, bytes_max);
        // A start is repeated without the damaged entries if the checkpoint includes them.
        let found = found.inspect_err(|error| {
            if start > self.snapshots.index() {
                self.shared.check_damage(error);
            }
        });
        let found = found.map_err(io_error)?;
        found.into_iter().map(|(frame, _)| entry_of(frame)).collect()
    }

    /// Reads the entries of one append to a follower.
    ///
    /// It returns none for a damaged range, although openraft's contract for
    /// `limited_get_log_entries` forbids an empty result. The contract leaves no safe answer: an
    /// error stops Raft on a member whose state is intact, and a read that waits for the purge
    /// would block it, because openraft does not purge entries that a replication is reading.
    /// openraft 0.10.2 sends a heartbeat for an empty result, and sleeps for 10 ms. Check at each
    /// upgrade that it still does.
    fn read_for_append(&self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let start = start.max(self.inner.purged().map_or(0, |purged| purged.index + 1));
        match self.inner.reader().entries(start, end, APPEND_BYTES_MAX) {
            Ok(found) => found.into_iter().map(|(frame, _)| entry_of(frame)).collect(),
            // This member no longer needs these entries. The follower gets heartbeats until they
            // are purged, and then a snapshot.
            Err(error) if error.damaged() && start <= self.shared.applied.reached() => {
                model::mark!("replication-met-damaged-entries");
                Ok(Vec::new())
            }
            Err(error) => {
                self.shared.check_damage(&error);
                Err(io_error(error))
            }
        }
    }

    /// Calls `read`, on another thread unless the entry at `start` is one of the newest.
    async fn read_from(
        &self,
        start: u64,
        read: impl FnOnce(&Self) -> io::Result<Vec<Entry>> + Send + 'static,
    ) -> io::Result<Vec<Entry>> {
        if self.inner.reader().next().saturating_sub(start) <= INLINE_READ_ENTRIES_MAX {
            return read(self);
        }
        let log = self.clone();
        blocking("read entries", move || read(&log)).await
    }
}

fn io_error(error: LogError) -> io::Error {
    io::Error::other(error)
}

/// Marks the position before the first entry of a log that does not begin at index 0.
const NO_LEADER: u64 = u64::MAX;

fn id_of(position: Position) -> Option<LogId> {
    (position.leader != NO_LEADER).then(|| log_id(position.term, position.index))
}

fn position_of(id: LogId) -> Position {
    Position { index: id.index, term: term_of(&id), leader: 0 }
}

fn frame_of(entry: Entry) -> Frame {
    let (kind, time, payload) = match entry.payload {
        Payload::Normal(record) => (Kind::Normal, record.time, record.bytes),
        Payload::Blank => (Kind::Blank, model::revision::Millis(0), bytes::Bytes::new()),
        Payload::Membership(_) => {
            let (_, time, bytes) = crate::rpc::codec::encode_payload(&entry.payload);
            (Kind::Membership, time, bytes)
        }
    };
    let index = entry.log_id.index;
    let term = term_of(&entry.log_id);
    Frame { index, term, leader: 0, time, kind, flags: 0, payload }
}

/// Returns the first index of `range`, and the index after its last.
fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

impl RaftLogReader<Types> for LogStorage {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> Result<Vec<Entry>, io::Error> {
        let (mut start, end) = bounds(&range);
        let mut entries = Vec::new();
        loop {
            let more = self.read(start, end, READ_BYTES_MAX)?;
            let Some(last) = more.last() else { return Ok(entries) };
            start = last.log_id.index + 1;
            entries.extend(more);
        }
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        vote::load(&self.inner)
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        let end = if model::rare_branch!("append-of-one-entry") { end.min(start + 1) } else { end };
        self.read_from(start, move |log| log.read_for_append(start, end)).await
    }

    /// Reads in batches, because after a restart the range is the whole log since the checkpoint.
    async fn entries_stream<R>(
        &mut self,
        range: R,
    ) -> impl Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = bounds(&range);
        let part = Vec::new().into_iter();
        futures::stream::unfold(
            (self.clone(), start, part),
            move |(log, mut start, mut part)| async move {
                if part.len() == 0 && start < end {
                    let read = move |log: &Self| log.read(start, end, READ_BYTES_MAX);
                    match log.read_from(start, read).await {
                        Ok(entries) => part = entries.into_iter(),
                        Err(error) => return Some((Err(error), (log, end, part))),
                    }
                }
                let entry = part.next()?;
                start = start.max(entry.log_id.index + 1);
                Some((Ok(entry), (log, start, part)))
            },
        )
    }
}

impl RaftLogStorage<Types> for LogStorage {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let purged = self.purged();
        Ok(LogState { last_purged_log_id: purged, last_log_id: self.last().max(purged) })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        if self.tuning.injected(Bug::VoteNotSaved) {
            return Ok(());
        }
        vote::save(&self.inner, &self.queue.0, vote).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.inner.save_committed(committed.map(position_of)).map_err(io_error)?;
        // Raft can learn it again, but the debugger reads a crashed member's log only up to it. So
        // it must not wait for the next append of an idle cluster.
        let now = rt::now();
        if now >= self.commit_flush_at {
            self.commit_flush_at = now.after(COMMIT_FLUSH_DELAY);
            let queue = self.queue.0.clone();
            rt::spawn("flush commit index", async move {
                rt::sleep(COMMIT_FLUSH_DELAY).await;
                flush::wait(&queue, FlushWaiter::NoCaller);
            });
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.inner.committed().and_then(id_of))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let frames: Vec<_> = entries.into_iter().map(frame_of).collect();
        assert!(frames.is_sorted_by_key(|frame| frame.term), "terms never decrease along the log");
        if let Some(first) = frames.first()
            && first.index > 0
            && self.inner.reader().last().is_none()
        {
            // The store's log begins at index 0 unless a purge moves its start.
            let before = Position { index: first.index - 1, term: 0, leader: NO_LEADER };
            self.inner.purge(before, None).map_err(io_error)?;
        }
        self.inner.append(&frames).map_err(io_error)?;
        if self.tuning.injected(Bug::AcknowledgedBeforeFlush) {
            callback.io_completed(Ok(()));
            wait(&self.queue.0, FlushWaiter::NoCaller);
        } else {
            wait(&self.queue.0, FlushWaiter::Append(callback));
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        // There are no entries after `last`.
        if last.is_some_and(|last| last.index >= self.inner.reader().next()) {
            return Ok(());
        }
        // No flush is needed: the truncation reaches the disk before any append that follows it.
        self.inner.truncate_after(last.map(|last| last.index)).map_err(io_error)
    }

    async fn purge(&mut self, until: LogId) -> Result<(), io::Error> {
        self.inner
            .purge(position_of(until), self.snapshots.chain_at(until.index))
            .map_err(io_error)?;
        // The history before a snapshot is fetched only when the gap is on disk.
        if self.inner.reader().start() > until.index && !self.tuning.injected(Bug::LogGapNotFlushed)
        {
            wait(&self.queue.0, FlushWaiter::NoCaller);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
