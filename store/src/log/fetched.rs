//! Entries that were fetched from another member: history from before this member's log began, or
//! a replacement for damaged entries. They are kept in read-only files beside the segments, in the
//! format of a segment with one batch. The hash chain proves that they belong to this log.
use crate::disk::compressing::CompressingDisk;
use crate::disk::{Disk as _, remove_if_present};
use crate::log::error::LogError;
use crate::log::frame::{self, ChainHash, Frame, FrameHeader, Kind};
use crate::log::index::{Damage, FetchedFile, Segment};
use crate::log::reader::Reader;
use crate::log::recovery::read_header;
use crate::log::segment::{SegmentHeader, close, scan};
use std::collections::VecDeque;
use std::ops::Range;

const UNFINISHED: &str = "fetched.new";

/// Consecutive committed entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Excerpt {
    /// The log's hash before the first entry.
    before: ChainHash,
    /// At least one entry, each with the log's hash up to it.
    entries: VecDeque<(Frame, ChainHash)>,
}

impl Excerpt {
    /// Decodes the result of `encode`. Returns `None` unless the entries end before `end`, and lead
    /// to the hash `chain` there.
    #[must_use]
    pub fn decode(bytes: &[u8], end: u64, chain: ChainHash) -> Option<Self> {
        // All errors mean that the bytes are not the wanted entries.
        let (header, start) = SegmentHeader::read("", bytes).ok()??;
        let mut entries = VecDeque::new();
        let mut last = header.chain;
        scan("", bytes, start, header.batch, &mut |head, offset| {
            let entry = head.frame(frame::payload(head, &bytes[offset..]));
            last = last.then(&entry);
            entries.push_back((entry, last));
            Ok(())
        })
        .ok()?;

        let first = end.checked_sub(entries.len() as u64).filter(|first| *first < end)?;
        let mut indexed = (first..).zip(&entries);
        let in_order = indexed.all(|(at, (entry, _))| entry.index == at && entry.kind.is_entry());
        (in_order && last == chain).then_some(Self { before: header.chain, entries })
    }

    /// Encodes the entries for a message or a file.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut batch = Vec::with_capacity(self.bytes());

        for (entry, chain) in &self.entries {
            frame::write(&mut batch, &frame_header(entry, *chain), &entry.payload);
        }
        let (first, chain) = &self.entries[0];
        let footer = FrameHeader { kind: Kind::Footer, ..frame_header(first, *chain) };
        let count = u32::try_from(self.entries.len()).expect("an excerpt's bytes are limited");
        close(&mut batch, &footer, count);
        [self.header().write(), batch].concat()
    }

    /// The indexes of the entries.
    #[must_use]
    pub fn indexes(&self) -> Range<u64> {
        let first = self.entries[0].0.index;
        first..first + self.entries.len() as u64
    }

    /// The log's hash before the first entry.
    #[must_use]
    pub fn chain_before(&self) -> ChainHash {
        self.before
    }

    /// Estimates the size of the encoding.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.entries.iter().map(|(entry, _)| frame::HEAD + entry.payload.len()).sum()
    }

    /// Appends the entries that follow directly.
    pub fn append(&mut self, mut later: Self) {
        assert_eq!(self.indexes().end, later.indexes().start, "excerpts are joined without a gap");
        self.entries.append(&mut later.entries);
    }

    fn header(&self) -> SegmentHeader {
        // Raft's own entries have no timestamp.
        let mut times = self.entries.iter().map(|(entry, _)| entry.time.0);
        let time = times.rfind(|time| *time > 0).unwrap_or(0);
        let next = self.indexes().start;
        SegmentHeader { batch: 1, next, time, chain: self.before, ..SegmentHeader::default() }
    }
}

impl Reader {
    /// Reads the last entries of `indexes`, which must be committed, until they have `bytes_max`.
    /// Stops at an entry that cannot be read. Returns `None` if that is the last one.
    #[must_use]
    pub fn excerpt(&self, indexes: Range<u64>, bytes_max: usize) -> Option<Excerpt> {
        let mut entries = VecDeque::new();
        let mut bytes = 0;
        for index in indexes.rev() {
            // The receiver asks another member for the rest.
            let Ok(Some(entry)) = self.entry_and_chain(index) else { break };
            bytes += frame::HEAD + entry.0.payload.len();
            entries.push_front(entry);
            if bytes >= bytes_max {
                break;
            }
        }

        // If the hash before the first entry is unknown, the excerpt begins after that entry.
        let before = self.chain_before(entries.front()?.0.index);
        let before = before.or_else(|| entries.pop_front().map(|(_, chain)| chain))?;
        (!entries.is_empty()).then_some(Excerpt { before, entries })
    }

    /// The log's hash before the entry at `index`, if it is known.
    #[must_use]
    pub fn chain_before(&self, index: u64) -> Option<ChainHash> {
        let Some(previous) = index.checked_sub(1) else { return Some(ChainHash::default()) };
        if let Ok(Some((_, chain))) = self.entry_and_chain(previous) {
            return Some(chain);
        }

        // The previous entry cannot be read, but a file that begins at `index` has the hash too.
        let log_index = self.log_index();
        let mut fetched = log_index.fetched.iter().map(|fetched| &fetched.file);
        let file = fetched.find(|file| file.header.next == index && file.has_header());
        let own = || log_index.segments.iter().rfind(|file| file.header.next <= index);
        let file = file.or_else(own).filter(|file| file.header.next == index && file.has_header());
        file.map(|file| file.header.chain)
    }

    /// Saves fetched entries durably, and makes them readable. The call blocks.
    ///
    /// # Errors
    /// If the disk fails. The entries are not added then.
    pub fn save_excerpt(&self, excerpt: &Excerpt) -> Result<(), LogError> {
        let entries = excerpt.indexes();
        let bytes = excerpt.encode();
        let name = format!("fetched-{:020}-{:020}.log", entries.start, entries.end);
        remove_if_present(&*self.disk, UNFINISHED)?;
        self.disk.create(UNFINISHED)?;
        if let Err(error) = self.disk.append(UNFINISHED, &bytes) {
            remove_if_present(&*self.disk, UNFINISHED)?;
            return Err(error.into());
        }
        self.disk.sync(UNFINISHED)?;
        self.disk.rename(UNFINISHED, &name)?;

        let file = Segment::new(name, excerpt.header(), bytes.len() as u64);
        let mut log_index = self.log_index();
        log_index.fetched.retain(|other| other.entries != entries);
        log_index.fetched.push(FetchedFile { entries, file });
        log_index.fetched.sort_by_key(|fetched| fetched.entries.end);
        Ok(())
    }
}

/// Reads the headers of all files of fetched entries, ordered by their ends.
pub(crate) fn list(disk: &CompressingDisk) -> Result<Vec<FetchedFile>, LogError> {
    let mut all = Vec::new();
    for name in disk.list()? {
        let Some(entries) = indexes_of(&name) else { continue };
        let file = match read_header(disk, &name) {
            Ok(file) => file,
            Err(error) if error.lost() => {
                let header = SegmentHeader { next: entries.start, ..SegmentHeader::default() };
                let damage = Some(Damage { from: entries.start, error });
                Segment { damage, ..Segment::new(name, header, 0) }
            }
            Err(error) => return Err(error),
        };
        all.push(FetchedFile { entries, file });
    }
    all.sort_by_key(|fetched| fetched.entries.end);
    Ok(all)
}

/// Returns the header of an entry in the only batch of an excerpt. `frame::write` sets the length.
fn frame_header(entry: &Frame, chain: ChainHash) -> FrameHeader {
    let Frame { index, term, leader, time, kind, flags, .. } = *entry;
    FrameHeader { length: 0, batch: 1, kind, flags, index, term, leader, time: time.0, chain }
}

fn indexes_of(name: &str) -> Option<Range<u64>> {
    let (first, end) = name.strip_prefix("fetched-")?.strip_suffix(".log")?.split_once('-')?;
    Some(first.parse().ok()?..end.parse().ok()?)
}
