//! Reads entries from any thread while the writer appends: recent entries from memory, and older
//! ones from the segments. It verifies every checksum and never waits for a flush.
use crate::disk::{Disk, DiskError};
use crate::limits::{FRAME_BYTES_MAX, READ_BYTES};
use crate::log::error::LogError;
use crate::log::frame::{self, ChainHash, Frame, FrameError, Kind, Position};
use crate::log::index::{LogIndex, Offsets};
use crate::log::segment::{SegmentHeader, scan};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Bytes read for one entry before its length is known.
const GUESS_BYTES: usize = 4096;

/// A handle for reading the log.
#[derive(Clone)]
pub struct Reader {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) log_index: Arc<Mutex<LogIndex>>,
}

/// Where an entry is found.
enum EntryLocation {
    Memory(Box<(Frame, ChainHash)>),
    Disk { segment: String, offset: u64 },
}

impl Reader {
    pub(crate) fn log_index(&self) -> MutexGuard<'_, LogIndex> {
        self.log_index.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The first entry that can be read; equal to `next` if there is none.
    #[must_use]
    pub fn start(&self) -> u64 {
        self.log_index().start
    }

    /// The index that the next entry takes.
    #[must_use]
    pub fn next(&self) -> u64 {
        self.log_index().now.next
    }

    /// Returns the position of the last entry, or of a purge that was ahead of the log.
    #[must_use]
    pub fn last(&self) -> Option<Position> {
        self.log_index().now.last()
    }

    /// Returns the id of the log's cluster, or 0 if none was set.
    #[must_use]
    pub fn cluster(&self) -> u128 {
        self.log_index().now.cluster
    }

    /// Returns the entry at `index`, or `None` if the log is shorter.
    ///
    /// # Errors
    /// `NotRetained` if the entry is too old, `Damaged` if its bytes are corrupt.
    pub fn entry(&self, index: u64) -> Result<Option<Frame>, LogError> {
        Ok(self.entry_and_chain(index)?.map(|(frame, _)| frame))
    }

    /// The hash of the log up to and including the entry at `index`.
    ///
    /// # Errors
    /// As `entry`.
    pub fn chain_at(&self, index: u64) -> Result<Option<ChainHash>, LogError> {
        {
            let log_index = self.log_index();
            if log_index.now.next.checked_sub(1) == Some(index) {
                return Ok(Some(log_index.now.chain));
            }
            let floor = log_index
                .segments
                .iter()
                .rev()
                .find(|segment| segment.header.gap && segment.header.next == index + 1);
            if let Some(segment) = floor {
                return Ok(Some(segment.header.chain));
            }
        }
        Ok(self.entry_and_chain(index)?.map(|(_, chain)| chain))
    }

    /// The entry at `index` and the chain up to it.
    ///
    /// # Errors
    /// As `entry`.
    pub fn entry_and_chain(&self, index: u64) -> Result<Option<(Frame, ChainHash)>, LogError> {
        Ok(match self.locate(index)? {
            None => None,
            Some(EntryLocation::Memory(found)) => Some(*found),
            Some(EntryLocation::Disk { segment, offset }) => {
                Some(self.read(&segment, offset, index)?)
            }
        })
    }

    /// Returns the existing entries in `from..to`. Their payloads total at most `bytes_max`, unless
    /// the first alone is larger.
    ///
    /// # Errors
    /// The same as `entry`.
    pub fn entries(
        &self,
        from: u64,
        to: u64,
        bytes_max: usize,
    ) -> Result<Vec<(Frame, ChainHash)>, LogError> {
        let mut found: Vec<(Frame, ChainHash)> = Vec::new();
        let mut bytes = 0;
        let mut window = Window::default();
        for index in from..to.min(self.next()) {
            let entry = match self.locate(index)? {
                None => break,
                Some(EntryLocation::Memory(entry)) => *entry,
                Some(EntryLocation::Disk { segment, offset }) => {
                    match window.get(self, &segment, offset, index)? {
                        Some(entry) => entry,
                        None => self.read(&segment, offset, index)?,
                    }
                }
            };
            bytes += entry.0.payload.len();
            if bytes > bytes_max && !found.is_empty() {
                break;
            }
            found.push(entry);
        }
        Ok(found)
    }

    fn locate(&self, index: u64) -> Result<Option<EntryLocation>, LogError> {
        loop {
            let (sequence, name, bytes, header) = {
                let mut log_index = self.log_index();
                if let Some(recent) = log_index.recent.get(&index) {
                    return Ok(Some(EntryLocation::Memory(Box::new((
                        recent.frame.clone(),
                        recent.chain,
                    )))));
                }
                if index < log_index.start {
                    return Err(LogError::NotRetained { index });
                }
                let Some(segment_of) = log_index.segment_of(index) else { return Ok(None) };
                log_index.touch(segment_of);
                let segment = &log_index.segments[segment_of];
                match &segment.offsets {
                    Some(offsets) => {
                        let locate =
                            |offset| EntryLocation::Disk { segment: segment.name.clone(), offset };
                        return Ok(offsets.get(index).map(locate));
                    }
                    None => (
                        segment.header.sequence,
                        segment.name.clone(),
                        segment.bytes,
                        segment.header.clone(),
                    ),
                }
            };
            let offsets = self
                .index_segment(&name, bytes, &header)
                .map_err(|error| missing_as_not_retained(error, index))?;
            self.log_index().learn(sequence, offsets);
        }
    }

    /// Reads a whole sealed segment to learn where its entries are.
    fn index_segment(
        &self,
        name: &str,
        bytes: u64,
        header: &SegmentHeader,
    ) -> Result<Offsets, LogError> {
        let bytes = self.disk.read_at(name, 0, usize::try_from(bytes).unwrap_or(usize::MAX))?;
        let damaged = |offset, what: &str| LogError::Damaged {
            segment: name.to_owned(),
            offset,
            what: what.to_owned(),
        };
        let (found, start) = SegmentHeader::read(name, &bytes)?
            .ok_or_else(|| damaged(0, "the segment header is damaged"))?;
        if found != *header {
            return Err(damaged(0, "the segment header has changed"));
        }
        let mut offsets = Offsets { first: header.next, at: Vec::new() };
        let end = scan(name, &bytes, start, header.batch, &mut |head, offset| {
            if head.kind.is_entry() {
                offsets.push(offset as u64);
            } else if head.kind == Kind::Truncate {
                offsets.truncate(truncated_to(head.flags, head.index));
            }
            Ok(())
        })?;
        if end.torn {
            return Err(damaged(end.whole as u64, "a sealed segment ends within a batch"));
        }
        Ok(offsets)
    }

    fn read(&self, segment: &str, offset: u64, index: u64) -> Result<(Frame, ChainHash), LogError> {
        let mut length = GUESS_BYTES;
        loop {
            let bytes = self
                .disk
                .read_at(segment, offset, length)
                .map_err(|error| missing_as_not_retained(error.into(), index))?;
            match frame::read(&bytes) {
                Err(FrameError::Short(needed))
                    if needed > length && needed <= FRAME_BYTES_MAX + 2 * GUESS_BYTES =>
                {
                    length = needed
                }
                other => return checked(segment, offset, index, &bytes, other),
            }
        }
    }
}

/// Returns the next index after a `Truncate` frame.
pub(crate) fn truncated_to(flags: u8, index: u64) -> u64 {
    if flags & 1 == 0 { 0 } else { index + 1 }
}

/// A read-ahead buffer over one segment, for consecutive entries.
#[derive(Default)]
struct Window {
    segment: String,
    offset: u64,
    bytes: Vec<u8>,
}

impl Window {
    /// Returns the entry, or `None` if it is larger than the buffer.
    fn get(
        &mut self,
        reader: &Reader,
        segment: &str,
        offset: u64,
        index: u64,
    ) -> Result<Option<(Frame, ChainHash)>, LogError> {
        for fresh in [false, true] {
            if fresh {
                let bytes = reader
                    .disk
                    .read_at(segment, offset, READ_BYTES)
                    .map_err(|error| missing_as_not_retained(error.into(), index))?;
                *self = Self { segment: segment.to_owned(), offset, bytes };
            }
            let within = offset
                .checked_sub(self.offset)
                .and_then(|at| self.bytes.get(usize::try_from(at).ok()?..));
            let Some(bytes) = within.filter(|_| self.segment == segment) else { continue };
            match frame::read(bytes) {
                Err(FrameError::Short(_)) => {}
                other => return checked(segment, offset, index, bytes, other).map(Some),
            }
        }
        Ok(None)
    }
}

fn checked(
    segment: &str,
    offset: u64,
    index: u64,
    bytes: &[u8],
    read: Result<frame::FrameHeader, FrameError>,
) -> Result<(Frame, ChainHash), LogError> {
    let damaged = |what: &str| LogError::Damaged {
        segment: segment.to_owned(),
        offset,
        what: what.to_owned(),
    };
    match read {
        Ok(head) if head.kind.is_entry() && head.index == index => {
            Ok((head.frame(frame::payload(&head, bytes)), head.chain))
        }
        Ok(_) => Err(damaged("the frame is not the expected entry")),
        Err(FrameError::Damaged(what)) => Err(damaged(what)),
        Err(FrameError::Short(_)) => Err(damaged("the file ends within a frame")),
    }
}

fn missing_as_not_retained(error: LogError, index: u64) -> LogError {
    match error {
        // Retention deleted the segment after its offset was looked up.
        LogError::Disk(DiskError::Missing(_)) => LogError::NotRetained { index },
        other => other,
    }
}
