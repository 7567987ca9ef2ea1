//! The log: Raft's entries, votes and markers as one ordered stream of frames in segment files. It
//! is also the cluster's history. One owner appends and flushes; this module starts no thread and
//! no timer.
//!
//! An append only adds frames to a batch in memory, where readers see them at once. `flush` writes
//! the batch to the last segment, which is called *active*, and syncs it. Earlier segments are
//! *sealed*. Complete batches are never overwritten: even a truncation is one more frame, which
//! says that earlier entries no longer count. A sealed segment may be compressed, which changes
//! neither its name nor the offsets of its frames.
//!
//! What must stay true:
//! - Each entry has the next index. Only a purge ahead of the log, for a snapshot, leaves a *gap*.
//! - A batch is synced before the next is written, so a crash can tear only the last one.
//! - A segment's header has the log's state at that point, so a start scans only the last segment.
//! - After a failed write or sync, the log refuses all writes, because the file's content is
//!   unknown.
use crate::disk::compressing::CompressingDisk;
use crate::disk::memory::MemoryDisk;
use crate::disk::{Disk, compressed_file};
use crate::limits::{FRAME_BYTES_MAX, LOG_CACHE_BYTES, SEGMENT_BYTES, VOTE_BYTES_MAX};
use crate::log::end_mark::EndMark;
use crate::log::error::LogError;
use crate::log::frame::{ChainHash, Frame, Position};
use crate::log::index::{LogIndex, Offsets, Segment, WriteBatch};
use crate::log::reader::Reader;
use model::injected_bugs::{Bug, injected};
use model::revision::Millis;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

mod compression;
mod damage;
mod end_mark;
pub mod error;
pub mod fetched;
pub mod frame;
mod index;
pub mod reader;
mod recovery;
pub mod reserve;
pub mod salvage;
mod segment;
mod torn_write;

/// Settings of a log.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The cluster's id. A new log stores it, and a log of another cluster is refused. `None`
    /// accepts any log.
    pub cluster: Option<u128>,
    /// Bytes after which a segment is closed.
    pub segment_bytes: u64,
    /// Bytes of recent payloads kept in memory.
    pub cache_bytes: usize,
    /// Bytes that are allocated after the end of the log, for the time when the disk is full.
    pub reserve_bytes: u64,
    /// Never write, not even to remove a torn write.
    pub read_only: bool,
    /// Records where the log ends, and refuses a log that has become shorter.
    pub guards_end: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            cluster: None,
            segment_bytes: SEGMENT_BYTES,
            cache_bytes: LOG_CACHE_BYTES,
            reserve_bytes: 0,
            read_only: false,
            guards_end: false,
        }
    }
}

/// Selects the segments to delete. Whole segments are deleted, oldest first, when either limit
/// requires it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Retention {
    /// Entries from this index on are kept regardless of the limits.
    pub needed_from: u64,
    /// Old segments are deleted while the log takes more than this on the disk.
    pub bytes_max: Option<u64>,
    /// A segment is deleted if all its entries are older than this.
    pub since: Option<Millis>,
}

/// A handle to the log. Other threads may append and read while one thread flushes.
///
/// # Examples
/// ```
/// use model::revision::Millis;
/// use std::sync::Arc;
/// use store::disk::memory::MemoryDisk;
/// use store::log::frame::{Frame, Kind};
/// use store::log::{Log, Options};
///
/// let disk = Arc::new(MemoryDisk::default());
/// let log = Log::open(disk.clone(), Options::default())?;
/// log.append(&[Frame {
///     index: 0,
///     term: 1,
///     leader: 0,
///     time: Millis(0),
///     kind: Kind::Blank,
///     flags: 0,
///     payload: bytes::Bytes::new(),
/// }])?;
///
/// // Only the flush makes the entry survive a restart.
/// log.flush()?;
/// drop(log);
/// let reopened = Log::open(disk, Options::default())?;
/// assert_eq!(reopened.reader().entry(0)?.map(|entry| entry.term), Some(1));
/// # Ok::<(), store::log::error::LogError>(())
/// ```
#[derive(Clone)]
pub struct Log {
    reader: Reader,
    options: Options,
    /// Locked during a flush, so that only one thread writes files.
    writing: Arc<Mutex<()>>,
    /// Locked while segments are deleted. That never affects the last segment, so it does not block
    /// a flush.
    retiring: Arc<Mutex<()>>,
}

impl Log {
    /// Opens the log on `disk`, or creates one. Removes a torn write at its end.
    ///
    /// # Errors
    /// If the last segment is damaged, or the log belongs to another cluster.
    pub fn open(disk: Arc<dyn Disk>, options: Options) -> Result<Self, LogError> {
        let disk = Arc::new(CompressingDisk::new(disk));
        let reached = if options.guards_end { EndMark::read(&*disk)? } else { EndMark::default() };
        let mut log_index = recovery::recover(&disk, options.cluster, reached, !options.read_only)?;
        log_index.fetched = fetched::list(&disk)?;
        let reader = Reader { disk, log_index: Arc::new(Mutex::new(log_index)) };
        let log = Self { reader, options, writing: Arc::default(), retiring: Arc::default() };
        log.mark_end();
        Ok(log)
    }

    /// Does the check of `Options::guards_end` on an open log. No process may write to it.
    ///
    /// # Errors
    /// If the log was once longer, or the disk fails.
    pub fn check_end(&self) -> Result<(), LogError> {
        EndMark::read(&*self.reader.disk)?.check(self.end().unwrap_or_default())
    }

    fn end(&self) -> Option<EndMark> {
        let end =
            |active: &Segment| EndMark { sequence: active.header.sequence, bytes: active.bytes };
        self.reader.log_index().segments.last().map(end)
    }

    /// Records how far the log is durable, so that a later start notices if it has become shorter.
    fn mark_end(&self) {
        if let Some(end) = self.end()
            && self.options.guards_end
            && !self.options.read_only
        {
            end.write(&*self.reader.disk);
        }
    }

    /// A handle for reading only.
    #[must_use]
    pub fn reader(&self) -> &Reader {
        &self.reader
    }

    /// The last vote saved; empty if none.
    #[must_use]
    pub fn vote(&self) -> Vec<u8> {
        self.reader.log_index().now.vote.clone()
    }

    /// Returns the commit index that was last saved. After a crash it may be an earlier one.
    #[must_use]
    pub fn committed(&self) -> Option<Position> {
        self.reader.log_index().now.committed
    }

    /// Returns the last entry that Raft no longer needs. It may still be readable as history.
    #[must_use]
    pub fn purged(&self) -> Option<Position> {
        self.reader.log_index().now.purged
    }

    /// Returns the timestamp of the newest entry.
    #[must_use]
    pub fn time(&self) -> Millis {
        self.reader.log_index().time()
    }

    /// Appends entries that follow the last one. They are readable at once, and durable after
    /// `flush`. If one is refused, none is appended.
    ///
    /// # Errors
    /// `Order` if they do not follow, `TooLarge`, or `Failed` after an earlier error.
    pub fn append(&self, entries: &[Frame]) -> Result<(), LogError> {
        let mut log_index = self.reader.log_index();
        log_index.healthy()?;
        for (wanted, entry) in (log_index.now.next..).zip(entries) {
            if entry.index != wanted || !entry.kind.is_entry() {
                return Err(LogError::Order { wanted, found: entry.index });
            }
            if entry.payload.len() > FRAME_BYTES_MAX {
                return Err(LogError::TooLarge { bytes: entry.payload.len() });
            }
        }
        for entry in entries {
            log_index.entry(entry);
        }
        Ok(())
    }

    /// Saves a vote, in order with the entries. Durable after `flush`.
    ///
    /// # Errors
    /// `TooLarge`, or `Failed` after an earlier error.
    pub fn save_vote(&self, vote: &[u8]) -> Result<(), LogError> {
        let mut log_index = self.reader.log_index();
        log_index.healthy()?;
        if vote.len() > VOTE_BYTES_MAX {
            return Err(LogError::TooLarge { bytes: vote.len() });
        }
        log_index.vote(vote);
        Ok(())
    }

    /// Saves the commit index. The next flush writes it.
    ///
    /// # Errors
    /// `Failed` after an earlier error.
    pub fn save_committed(&self, committed: Option<Position>) -> Result<(), LogError> {
        let mut log_index = self.reader.log_index();
        log_index.healthy()?;
        log_index.committed(committed);
        Ok(())
    }

    /// Discards all entries after `last`, or all entries for `None`. Durable after `flush`.
    ///
    /// # Errors
    /// `Order` if `last` does not exist, or if purged entries would be discarded.
    pub fn truncate_after(&self, last: Option<u64>) -> Result<(), LogError> {
        let next = last.map_or(0, |last| last + 1);
        let before = match last {
            // Read before the lock is taken; the one owner appends and truncates, so it cannot
            // change in between.
            Some(last) if next < self.reader.next() => self.before_cut(last)?,
            _ => None,
        };
        let mut log_index = self.reader.log_index();
        log_index.healthy()?;
        let floor = log_index.now.purged.map_or(0, |purged| purged.index + 1);
        if next > log_index.now.next || next < floor {
            return Err(LogError::Order { wanted: log_index.now.next, found: next });
        }
        if next < log_index.now.next {
            model::mark!("follower-log-truncated");
            let (last, time, chain) = before
                .map_or((None, 0, ChainHash::default()), |(last, time, chain)| {
                    (Some(last), time, chain)
                });
            log_index.truncate(last, time, chain);
        }
        Ok(())
    }

    /// Returns the position, timestamp and hash of the last entry that a truncation keeps.
    fn before_cut(&self, last: u64) -> Result<Option<(Position, u64, ChainHash)>, LogError> {
        {
            let log_index = self.reader.log_index();
            let floor =
                log_index.segments.iter().rev().find(|segment| segment.header.next == last + 1);
            if let Some(header) = floor.map(|segment| &segment.header)
                && last < log_index.start
            {
                return Ok(header.last().map(|last| (last, header.time, header.chain)));
            }
        }
        let found = self.reader.entry_and_chain(last)?;
        Ok(found.map(|(entry, chain)| (entry.position(), entry.time.0, chain)))
    }

    /// Records that Raft no longer needs the entries up to `upto`. They stay as history until
    /// `delete_old_segments`. After a snapshot was installed, `upto` may be ahead of the log. The
    /// log then continues after it, and `chain` is the hash at `upto`.
    ///
    /// # Errors
    /// `Failed` after an earlier error.
    pub fn purge(&self, upto: Position, chain: Option<ChainHash>) -> Result<(), LogError> {
        let mut log_index = self.reader.log_index();
        log_index.healthy()?;
        log_index.purge(upto, chain.unwrap_or_default());
        Ok(())
    }

    /// Whether the active segment has entries.
    #[must_use]
    pub fn has_unsealed_entries(&self) -> bool {
        let log_index = self.reader.log_index();
        log_index.segments.last().is_some_and(|active| active.header.next < log_index.now.next)
    }

    /// Makes the next flush start a segment, unless the disk is full. The log can then be opened
    /// whatever happens to the entries before.
    ///
    /// # Errors
    /// `Failed` after an earlier error.
    pub fn seal(&self) -> Result<(), LogError> {
        let mut log_index = self.reader.log_index();
        log_index.healthy()?;
        log_index.seal();
        Ok(())
    }

    /// The size after which a segment is closed.
    #[must_use]
    pub fn segment_bytes(&self) -> u64 {
        self.options.segment_bytes
    }

    /// Whether something waits for a flush.
    #[must_use]
    pub fn dirty(&self) -> bool {
        !self.reader.log_index().pending.is_empty()
    }

    /// Makes all earlier appends, votes, truncations and purges durable, with one write and one
    /// sync. A truncation needs another of each. Concurrent appends wait for the next flush.
    ///
    /// # Errors
    /// `NoSpace`, after which the call may be repeated. After any error of the disk, unflushed data
    /// may be lost, and the log refuses all further writes.
    pub fn flush(&self) -> Result<(), LogError> {
        let _writing = lock(&self.writing);
        // Only the batches that wait now are written, so that steady appends cannot prolong the
        // call.
        let mut left = self.reader.log_index().pending.len();
        while left > 0 {
            let batch = {
                let mut log_index = self.reader.log_index();
                log_index.healthy()?;
                // The space is allocated before the batch is taken. A full disk then loses nothing,
                // whereas a failed write would stop the log.
                if let Some(needed) = log_index.reserve_needed()
                    && self.options.reserve_bytes > 0
                {
                    drop(log_index);
                    if self.extend_reserve(needed) {
                        continue;
                    }
                    model::mark!("log-reserve-exhausted");
                    return Err(LogError::NoSpace);
                }
                log_index.take()
            };
            let Some(batch) = batch else { break };
            if let Err(error) = self.write(&batch) {
                model::mark!("log-write-failed");
                tracing::error!(
                    %error,
                    "writing to the log failed; it refuses all writes until the member is restarted"
                );
                self.reader.log_index().failed = Some(error.clone());
                return Err(error);
            }
            self.reader.log_index().reuse(batch.bytes);
            self.mark_end();
            self.complete_reserve();
            left -= 1;
        }
        Ok(())
    }

    /// Makes one batch durable, at the end of the active segment or in a new segment.
    ///
    /// The log's index is not locked during calls to the disk, so appends and reads go on. It
    /// learns the batch's offsets only after the sync. The caller holds `writing`.
    fn write(&self, batch: &WriteBatch) -> Result<(), LogError> {
        if self.options.read_only {
            return Err(LogError::Disk(crate::disk::DiskError::ReadOnly));
        }
        let active = {
            let log_index = self.reader.log_index();
            log_index
                .segments
                .last()
                .map(|segment| (segment.name.clone(), segment.bytes, segment.header.clone()))
        };

        if let Some((name, bytes, header)) = &active
            && self.continues_segment(batch, header, *bytes)
        {
            self.reader.disk.append(name, &batch.bytes)?;
            if !injected(Bug::SegmentNotSynced) {
                self.reader.disk.sync(name)?;
            }
            self.reader.log_index().flushed(batch, *bytes, self.options.cache_bytes);
            return Ok(());
        }

        // Begin a new segment. The old one will not grow any more, so its reserve is freed first.
        // The new header and the batch share one write and one sync.
        if let Some((name, ..)) = &active {
            self.release_reserve(name)?;
        }
        // Segments are numbered from 1.
        let sequence = active.map_or(1, |(_, _, header)| header.sequence + 1);
        let header = segment::SegmentHeader { sequence, ..batch.header.clone() };
        let name = segment::name(sequence);
        let mut bytes = header.write();
        let start = bytes.len() as u64;
        bytes.extend_from_slice(&batch.bytes);
        self.reader.disk.create(&name)?;
        self.reader.disk.append(&name, &bytes)?;
        self.reader.disk.sync(&name)?;

        // Only now may readers look for entries in the new file.
        let offsets = Some(Offsets { first: header.next, at: Vec::new() });
        let mut log_index = self.reader.log_index();
        log_index.now.sequence = sequence;
        log_index.is_active_damaged = false;
        log_index.segments.push(Segment { offsets, ..Segment::new(name, header, start) });
        log_index.flushed(batch, start, self.options.cache_bytes);
        Ok(())
    }

    /// Whether `batch` belongs into the active segment, which has this header and length.
    fn continues_segment(
        &self,
        batch: &WriteBatch,
        active: &segment::SegmentHeader,
        length: u64,
    ) -> bool {
        // A segment's entries are consecutive from the index in its header. So a gap needs a new
        // header, and so does a truncation to before that index.
        if batch.header.gap || batch.header.next < active.next {
            model::mark!("truncation-crossed-segment-start", if !batch.header.gap);
            return false;
        }
        let size = batch.bytes.len() as u64;
        let wants_new_segment = batch.seals || length + size > self.options.segment_bytes;
        // On a full disk the segment grows beyond its size, because it has the reserve.
        !wants_new_segment || !self.fits_new_segment(size)
    }

    /// See `Disk::simulated_latency`.
    #[must_use]
    pub fn simulated_latency(&self) -> Duration {
        self.reader.disk.simulated_latency()
    }

    /// The bytes that all segments and fetched entries take on the disk.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.reader.log_index().files().map(Segment::stored_bytes).sum()
    }

    /// The uncompressed bytes of the files that begin at the entry `index` or later. They measure
    /// the work of a replay.
    #[must_use]
    pub fn uncompressed_bytes_from(&self, index: u64) -> u64 {
        let log_index = self.reader.log_index();
        log_index.files().filter(|file| file.header.next >= index).map(|file| file.bytes).sum()
    }

    /// Deletes the oldest segments that `retention` selects and that Raft has purged. Returns their
    /// number.
    ///
    /// # Errors
    /// If the disk fails. Some segments may have been deleted.
    pub fn delete_old_segments(&self, retention: &Retention) -> Result<usize, LogError> {
        let _retiring = lock(&self.retiring);
        // The list stays valid without the lock: other threads only append, and the purged index
        // only grows.
        let expired = {
            let log_index = self.reader.log_index();
            let purged = log_index.now.purged.map_or(0, |purged| purged.index + 1);
            let needed_from = purged.min(retention.needed_from);
            Retention { needed_from, ..*retention }.expired(&log_index)
        };
        for Expired { name, .. } in &expired {
            {
                let mut log_index = self.reader.log_index();
                log_index.fetched.retain(|fetched| fetched.file.name != *name);
                log_index.segments.retain(|segment| segment.name != *name);
                assert!(!log_index.segments.is_empty(), "the active segment is never deleted");
                log_index.start =
                    LogIndex::first_readable(&log_index.segments).max(log_index.start);
            }
            crate::disk::remove_if_present(&*self.reader.disk, name)?;
        }
        Ok(expired.len())
    }

    /// Returns the new first index and the freed bytes if `retention` were applied, regardless of
    /// Raft's needs. Returns `None` if it selects no segment.
    #[must_use]
    pub fn surplus(&self, retention: &Retention) -> Option<(u64, u64)> {
        let expired = retention.expired(&self.reader.log_index());
        let end = expired.iter().map(|file| file.end).max()?;
        Some((end, expired.iter().map(|file| file.bytes).sum()))
    }
}

/// Returns the index of the first entry of the segment with these bytes, if its header is intact.
#[must_use]
pub fn first_index_of(segment: &[u8]) -> Option<u64> {
    if compressed_file::is_compressed(segment) {
        let disk = MemoryDisk::from(BTreeMap::from([(String::new(), segment.to_vec())]));
        let file = recovery::read_header(&CompressingDisk::new(Arc::new(disk)), "").ok()?;
        return Some(file.header.next);
    }
    segment::SegmentHeader::read("", segment).ok()?.map(|(header, _)| header.next)
}

/// A file that retention deletes.
struct Expired {
    name: String,
    /// The log's first index without this file, or 0 if no replay can use the file.
    end: u64,
    bytes: u64,
}

impl Retention {
    /// Lists the files that exceed the limits, oldest first and never the active segment.
    fn expired(&self, log_index: &LogIndex) -> Vec<Expired> {
        let first = log_index.first();
        let mut files = deletable_files(log_index);

        // A file from a time that was set back would keep all later files, so it ages with the
        // next. `since` is later than `now` while the entry that sets the time back is not applied.
        let now = log_index.time();
        if self.since.is_some_and(|since| since <= now) {
            let mut later = u64::MAX;
            for (_, time) in files.iter_mut().rev() {
                later = if *time > now.0 { later } else { *time };
                *time = later;
            }
        }

        // The list ends at the first file that must stay, because the log must have no hole.
        let mut left: u64 = log_index.files().map(Segment::stored_bytes).sum();
        let mut start = first;
        let expired = files.into_iter().map_while(|(file, time)| {
            let large = self.bytes_max.is_some_and(|max| left > max);
            let old = self.since.is_some_and(|since| time < since.0);
            // The deletions so far have moved the log's start past all entries of this file.
            let is_passed = start > first && file.end <= start;
            let is_useless = file.end == 0 || is_passed;
            left -= file.bytes;
            start = start.max(file.end);
            (file.end <= self.needed_from && (large || old || is_useless)).then_some(file)
        });
        expired.collect()
    }
}

/// Lists the sealed segments and the files of fetched entries in the order in which retention
/// deletes them. Each has the time of its newest entry.
fn deletable_files(log_index: &LogIndex) -> Vec<(Expired, u64)> {
    let last_gap = log_index.last_gap();
    let first = log_index.first();
    let file = |file: &Segment, end: u64, time: u64| {
        (Expired { name: file.name.clone(), end, bytes: file.stored_bytes() }, time)
    };
    let mut fetched = log_index.fetched.iter().peekable();
    let mut fetched_before = |start: u64| {
        let earlier = std::iter::from_fn(|| fetched.next_if(|next| next.entries.end <= start));
        let earlier = earlier.map(|fetched| {
            let end = if fetched.entries.end <= first { 0 } else { fetched.entries.end };
            file(&fetched.file, end, fetched.file.header.time)
        });
        earlier.collect::<Vec<_>>()
    };

    // No replay can use the segments before a gap, so they come first.
    let before_gap = log_index.segments[..last_gap].iter().map(|segment| file(segment, 0, 0));
    let mut files: Vec<_> = before_gap.chain(fetched_before(log_index.start)).collect();

    // The next segment's header says where and when a segment ends. Fetched entries that replace
    // damaged ones follow the segment that they repair.
    for pair in log_index.segments[last_gap..].windows(2) {
        let end = pair[1].header.next;
        let time = pair[1].header.time;
        files.push(file(&pair[0], end, time));
        files.extend(fetched_before(end));
    }
    files
}

fn lock(writing: &Mutex<()>) -> MutexGuard<'_, ()> {
    writing.lock()
}

#[cfg(test)]
mod tests;
