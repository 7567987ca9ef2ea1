//! The log's state in memory: its segments, last entry, vote, recent entries and unwritten batches.
//! This module does no I/O.
//!
//! Each change updates `now` at once, and adds a frame to a pending batch. An entry stays in
//! `recent` at least until its batch is flushed, because until then no file has it.
use crate::disk::DiskSpace;
use crate::limits::{SEGMENT_INDEXES_MAX, SPARE_BYTES_MAX};
use crate::log::error::LogError;
use crate::log::frame::{self, ALIGN, ChainHash, Frame, FrameHeader, Kind, Position};
use crate::log::segment::{SegmentHeader, close};
use model::revision::Millis;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// A segment file.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    pub(crate) name: String,
    pub(crate) header: SegmentHeader,
    /// Bytes of whole batches.
    pub(crate) bytes: u64,
    /// The size of the file if it is compressed.
    pub(crate) compressed_bytes: Option<u64>,
    /// The offsets of its entries. `None` until the segment is first read.
    pub(crate) offsets: Option<Offsets>,
    /// The value of `LogIndex::clock` when the offsets were last used.
    pub(crate) used: u64,
    pub(crate) damage: Option<Damage>,
}

impl Segment {
    pub(crate) fn new(name: String, header: SegmentHeader, bytes: u64) -> Self {
        Self { name, header, bytes, compressed_bytes: None, offsets: None, used: 0, damage: None }
    }

    /// The bytes that the file takes on the disk.
    pub(crate) fn stored_bytes(&self) -> u64 {
        self.compressed_bytes.unwrap_or(self.bytes)
    }

    /// Whether the header was read from the file. If that failed, the file counts as empty, and its
    /// header has only a lower bound of its entries.
    pub(crate) fn has_header(&self) -> bool {
        self.bytes > 0
    }
}

/// The unreadable rest of a file.
#[derive(Clone, Debug)]
pub(crate) struct Damage {
    /// The first entry that cannot be read.
    pub(crate) from: u64,
    pub(crate) error: LogError,
}

impl Damage {
    /// Logs damage that was just found.
    pub(crate) fn warn(&self) {
        tracing::warn!(
            error = %self.error, first_entry = self.from,
            "old entries of the log cannot be read; reads of that history fail until another \
             member has sent them again"
        );
    }
}

/// A file of fetched entries.
#[derive(Clone, Debug)]
pub(crate) struct FetchedFile {
    pub(crate) entries: Range<u64>,
    /// The header's time is that of the newest entry.
    pub(crate) file: Segment,
}

/// The state of the space that is allocated after the active segment.
#[derive(Debug, Default)]
pub(crate) struct Reserve {
    /// The length up to which the active segment can grow without free space.
    pub(crate) until: u64,
    /// The last attempt to extend the reserve found the disk full.
    pub(crate) is_short: bool,
    pub(crate) disk: Option<DiskSpace>,
}

/// Where entries `first ..` of a segment begin, in units of `ALIGN` bytes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Offsets {
    pub(crate) first: u64,
    pub(crate) at: Vec<u32>,
}

impl Offsets {
    pub(crate) fn push(&mut self, offset: u64) {
        self.at.push(u32::try_from(offset / ALIGN as u64).expect("a segment is far below 64 GiB"));
    }

    /// Drops entries from `next` on.
    pub(crate) fn truncate(&mut self, next: u64) {
        self.at.truncate(usize::try_from(next.saturating_sub(self.first)).unwrap_or(usize::MAX));
    }

    pub(crate) fn get(&self, index: u64) -> Option<u64> {
        let at = self.at.get(usize::try_from(index.checked_sub(self.first)?).ok()?)?;
        Some(u64::from(*at) * ALIGN as u64)
    }
}

/// Frames that are written and flushed together.
#[derive(Debug)]
pub(crate) struct WriteBatch {
    /// The log's state before the batch. It becomes the header if the batch starts a segment.
    pub(crate) header: SegmentHeader,
    pub(crate) bytes: Vec<u8>,
    pub(crate) frames: u32,
    pub(crate) operations: Vec<Operation>,
    /// The batch starts a segment, if the disk has space for one.
    pub(crate) seals: bool,
}

/// A change that a batch makes to a segment's offsets.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Operation {
    /// An entry at this offset within the batch.
    Entry(usize),
    /// Discards the entries from this index on.
    Truncate(u64),
}

/// An entry in memory, with the log's hash up to it and the number of its batch.
#[derive(Clone, Debug)]
pub(crate) struct Recent {
    pub(crate) frame: Frame,
    pub(crate) chain: ChainHash,
    batch: u64,
}

/// All that the log knows without reading a file.
#[derive(Debug, Default)]
pub(crate) struct LogIndex {
    pub(crate) segments: Vec<Segment>,
    /// Files of entries from other members, ordered by their ends.
    pub(crate) fetched: Vec<FetchedFile>,
    /// First entry that can be read from `segments`.
    pub(crate) start: u64,
    pub(crate) is_active_damaged: bool,
    pub(crate) reserve: Reserve,
    /// The log's state after all appends, including unflushed ones. `batch` is the number of the
    /// next batch.
    pub(crate) now: SegmentHeader,
    /// The last batch on disk.
    pub(crate) flushed: u64,
    pub(crate) recent: BTreeMap<u64, Recent>,
    recent_bytes: usize,
    pub(crate) pending: VecDeque<WriteBatch>,
    /// The buffer of a written batch, kept for reuse.
    spare: Vec<u8>,
    /// The error after which the log refuses all writes.
    pub(crate) failed: Option<LogError>,
    /// A counter of uses, by which the least recently used offsets are found.
    clock: u64,
}

impl LogIndex {
    /// Checks that the log may still be written.
    ///
    /// # Errors
    /// `Failed` if an earlier write failed.
    pub(crate) fn healthy(&self) -> Result<(), LogError> {
        self.failed.as_ref().map_or(Ok(()), |error| Err(LogError::Failed(Box::new(error.clone()))))
    }

    /// Returns the open batch. Starts a new one if none is open, or if `apart` is set.
    fn batch(&mut self, apart: bool) -> &mut WriteBatch {
        if apart || self.pending.is_empty() {
            let header = SegmentHeader { gap: false, ..self.now.clone() };
            self.now.batch += 1;
            let bytes = std::mem::take(&mut self.spare);
            let operations = Vec::new();
            self.pending.push_back(WriteBatch {
                header,
                bytes,
                frames: 0,
                operations,
                seals: false,
            });
        }
        self.pending.back_mut().expect("a batch was just begun if there was none")
    }

    /// Adds a frame to the open batch.
    fn put(&mut self, head: FrameHeader, payload: &[u8]) {
        let batch = self.batch(false);
        let head = FrameHeader { batch: batch.header.batch, ..head };
        if head.kind.is_entry() {
            batch.operations.push(Operation::Entry(batch.bytes.len()));
        }
        frame::write(&mut batch.bytes, &head, payload);
        batch.frames += 1;
    }

    /// Returns the header of a frame that is no entry, such as a vote or a truncation.
    fn mark(&self, kind: Kind, flags: u8, at: Position) -> FrameHeader {
        let Position { index, term, leader } = at;
        FrameHeader {
            length: 0,
            batch: 0,
            kind,
            flags,
            index,
            term,
            leader,
            time: self.now.time,
            chain: self.now.chain,
        }
    }

    /// Appends an entry whose order and size were checked.
    pub(crate) fn entry(&mut self, entry: &Frame) {
        assert_eq!(entry.index, self.now.next, "entries are appended without a gap");

        let chain = self.now.chain.then(entry);
        let head = FrameHeader {
            length: 0,
            batch: 0,
            kind: entry.kind,
            flags: entry.flags,
            index: entry.index,
            term: entry.term,
            leader: entry.leader,
            time: entry.time.0,
            chain,
        };
        self.put(head, &entry.payload);
        self.now.next = entry.index + 1;
        self.now.term = entry.term;
        self.now.leader = entry.leader;
        self.now.chain = chain;
        // Raft's own entries have no timestamp.
        self.now.time = if entry.time.0 > 0 { entry.time.0 } else { self.now.time };
        self.recent_bytes += entry.payload.len();
        let batch = self.now.batch - 1;
        self.recent.insert(entry.index, Recent { frame: entry.clone(), chain, batch });
    }

    pub(crate) fn vote(&mut self, vote: &[u8]) {
        self.put(self.mark(Kind::Vote, 0, Position::default()), vote);
        self.now.vote = vote.to_vec();
    }

    pub(crate) fn committed(&mut self, committed: Option<Position>) {
        self.put(
            self.mark(
                Kind::Committed,
                u8::from(committed.is_some()),
                committed.unwrap_or_default(),
            ),
            &[],
        );
        self.now.committed = committed;
    }

    /// Makes the next flush start a segment.
    pub(crate) fn seal(&mut self) {
        self.batch(true).seals = true;
        // A batch needs at least one frame, and repeating the commit index changes nothing.
        self.committed(self.now.committed);
    }

    /// Discards the entries after `last`. `time` and `chain` belong to `last`.
    pub(crate) fn truncate(&mut self, last: Option<Position>, time: u64, chain: ChainHash) {
        let next = last.map_or(0, |last| last.index + 1);
        let Position { term, leader, .. } = last.unwrap_or_default();
        self.now = SegmentHeader { next, term, leader, time, chain, ..self.now.clone() };
        self.batch(true).operations.push(Operation::Truncate(next));
        self.put(
            self.mark(Kind::Truncate, u8::from(last.is_some()), last.unwrap_or_default()),
            &[],
        );
        self.forget(next..);
    }

    /// Records a purge. If `upto` is ahead of the log, the log continues after it with the hash
    /// `chain`.
    pub(crate) fn purge(&mut self, upto: Position, chain: ChainHash) {
        self.now.purged = self.now.purged.max(Some(upto));
        if upto.index >= self.now.next {
            let Position { index, term, leader } = upto;
            self.now = SegmentHeader { next: index + 1, term, leader, chain, ..self.now.clone() };
            self.start = index + 1;
            self.forget(..=index);
            self.batch(true).header.gap = true;
        }
        self.put(self.mark(Kind::Purge, 0, upto), &[]);
    }

    /// Closes and returns the next batch to write, or `None` if all are written.
    pub(crate) fn take(&mut self) -> Option<WriteBatch> {
        let mut batch = self.pending.pop_front()?;
        assert!(batch.frames > 0, "a batch is begun only for a frame");

        let mut head = self.mark(Kind::Footer, 0, Position::default());
        head.batch = batch.header.batch;
        close(&mut batch.bytes, &head, batch.frames);
        Some(batch)
    }

    /// Keeps the buffer of a written batch for reuse.
    pub(crate) fn reuse(&mut self, mut bytes: Vec<u8>) {
        if bytes.capacity() <= SPARE_BYTES_MAX {
            bytes.clear();
            self.spare = bytes;
        }
    }

    /// Notes that `batch` is durable at `offset` of the last segment.
    pub(crate) fn flushed(&mut self, batch: &WriteBatch, offset: u64, cache_bytes: usize) {
        assert!(batch.header.batch > self.flushed, "batches become durable in order");
        self.flushed = batch.header.batch;
        if let Some(Segment { offsets: Some(offsets), bytes, .. }) = self.segments.last_mut() {
            for operation in &batch.operations {
                match operation {
                    Operation::Entry(at) => offsets.push(offset + *at as u64),
                    Operation::Truncate(next) => offsets.truncate(*next),
                }
            }
            *bytes = offset + batch.bytes.len() as u64;
        }

        // Shrink the cache, but keep the entries that no file has yet.
        while self.recent_bytes > cache_bytes
            && let Some(oldest) = self.recent.first_entry()
            && oldest.get().batch <= self.flushed
        {
            self.recent_bytes -= oldest.remove().frame.payload.len();
        }
    }

    /// Whether the entry at `index` still waits for a flush.
    pub(crate) fn is_unflushed(&self, index: u64) -> bool {
        self.recent.get(&index).is_some_and(|recent| recent.batch > self.flushed)
    }

    /// Removes these entries from the cache.
    fn forget(&mut self, range: impl std::ops::RangeBounds<u64>) {
        let indexes: Vec<u64> = self.recent.range(range).map(|(index, _)| *index).collect();
        for index in indexes {
            self.recent_bytes -=
                self.recent.remove(&index).map_or(0, |recent| recent.frame.payload.len());
        }
        assert!(!self.recent.is_empty() || self.recent_bytes == 0, "an empty cache has no bytes");
    }

    /// Returns the file from which the entry at `index` is read, and marks it as used.
    ///
    /// An intact file of fetched entries is preferred, because it may replace a damaged segment.
    /// Among the segments the last one counts, because it may follow a truncation.
    pub(crate) fn file_of(&mut self, index: u64) -> Option<&Segment> {
        let is_own = (self.start..self.now.next).contains(&index);
        let fetched = self.fetched.iter_mut().filter(|fetched| fetched.entries.contains(&index));
        let fetched = fetched.map(|fetched| &mut fetched.file);
        let fetched = fetched.min_by_key(|file| file.damage.is_some());
        let file = match fetched {
            Some(file) if file.damage.is_none() || !is_own => file,
            _ if is_own => self.segments.iter_mut().rfind(|file| file.header.next <= index)?,
            _ => return None,
        };
        self.clock += 1;
        file.used = self.clock;
        Some(file)
    }

    /// Caches the offsets of a sealed file, and records its damage. If the cache is full, drops the
    /// least recently used offsets.
    pub(crate) fn learn(&mut self, name: &str, offsets: Offsets, damage: Option<Damage>) {
        self.clock += 1;
        let active = self.segments.len().saturating_sub(1);
        let fetched = self.fetched.iter_mut().map(|fetched| &mut fetched.file);
        let mut files: Vec<&mut Segment> = fetched.chain(&mut self.segments[..active]).collect();
        if let Some(file) = files.iter_mut().find(|file| file.name == name) {
            if let Some(damage) = &damage
                && file.damage.as_ref().is_none_or(|known| damage.from < known.from)
            {
                model::mark!("damaged-segment-damaged-again", if file.damage.is_some());
                damage.warn();
            }
            file.offsets = Some(offsets);
            file.used = self.clock;
            file.damage = damage;
        }

        files.retain(|file| file.offsets.is_some());
        if files.len() > SEGMENT_INDEXES_MAX {
            files.sort_by_key(|file| file.used);
            files[0].offsets = None;
        }
    }

    /// All files: those of fetched entries, and then the segments.
    pub(crate) fn files(&self) -> impl Iterator<Item = &Segment> {
        self.fetched.iter().map(|fetched| &fetched.file).chain(&self.segments)
    }

    /// The files that no longer change, without the segments that no replay can use.
    pub(crate) fn sealed(&self) -> impl DoubleEndedIterator<Item = &Segment> {
        let usable = &self.segments[self.last_gap()..];
        let sealed = usable.split_last().map_or(&[][..], |(_, sealed)| sealed);
        self.fetched.iter().map(|fetched| &fetched.file).chain(sealed)
    }

    /// The first retained entry: that of the segments, or of fetched entries that lead up to them.
    pub(crate) fn first(&self) -> u64 {
        let earlier = self.fetched.iter().rev().map(|fetched| &fetched.entries);
        earlier.fold(self.start, |first, entries| {
            if entries.end >= first { first.min(entries.start) } else { first }
        })
    }

    /// The position of the segment that follows the last snapshot from a leader, or 0. No replay
    /// can use the segments before it.
    pub(crate) fn last_gap(&self) -> usize {
        self.segments.iter().rposition(|segment| segment.header.gap).unwrap_or(0)
    }

    /// The first entry that can be read, given the segments there are.
    pub(crate) fn first_readable(segments: &[Segment]) -> u64 {
        let gap = segments.iter().rposition(|segment| segment.header.gap).unwrap_or(0);
        segments[gap..].iter().map(|segment| segment.header.next).min().unwrap_or(0)
    }

    pub(crate) fn time(&self) -> Millis {
        Millis(self.now.time)
    }
}
