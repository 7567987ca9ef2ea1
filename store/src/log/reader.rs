//! Reads entries from any thread while the writer appends: recent entries from memory, and older
//! ones from the segments. It verifies every checksum and never waits for a flush.
use crate::disk::{Disk, DiskError};
use crate::limits::{FRAME_BYTES_MAX, READ_BYTES};
use crate::log::error::LogError;
use crate::log::frame::{self, ChainHash, Frame, FrameError, Position};
use crate::log::index::{LogIndex, Recent};
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;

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
        self.log_index.lock()
    }

    /// The first retained entry; equal to `next` if there is none.
    #[must_use]
    pub fn start(&self) -> u64 {
        self.log_index().first()
    }

    /// The index at which the log continued after the last snapshot from a leader, unless retention
    /// has deleted that segment.
    #[must_use]
    pub fn gap_end(&self) -> Option<u64> {
        let log_index = self.log_index();
        let header = &log_index.segments.get(log_index.last_gap())?.header;
        header.gap.then_some(header.next)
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
                let read = self.read(&segment, offset, index);
                Some(read.inspect_err(|error| self.note_failed_read(&segment, error))?)
            }
        })
    }

    /// Returns the existing entries in `from..to`. Their payloads total at most `bytes_max`, unless
    /// the first alone is larger. They end before an entry that cannot be read.
    ///
    /// # Errors
    /// The same as `entry`, for the first entry.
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
            let entry = match self.next_entry(&mut window, index) {
                Ok(Some(entry)) => entry,
                Err(error) if found.is_empty() => return Err(error),
                // The call that starts at this entry gets the error.
                Ok(None) | Err(_) => break,
            };
            bytes += entry.0.payload.len();
            if bytes > bytes_max && !found.is_empty() {
                break;
            }
            found.push(entry);
        }
        Ok(found)
    }

    fn next_entry(
        &self,
        window: &mut Window,
        index: u64,
    ) -> Result<Option<(Frame, ChainHash)>, LogError> {
        match self.locate(index)? {
            None => Ok(None),
            Some(EntryLocation::Memory(entry)) => Ok(Some(*entry)),
            Some(EntryLocation::Disk { segment, offset }) => {
                let read = window.get(self, &segment, offset, index).transpose();
                let read = read.unwrap_or_else(|| self.read(&segment, offset, index));
                read.inspect_err(|error| self.note_failed_read(&segment, error)).map(Some)
            }
        }
    }

    /// Returns where the entry at `index` begins in its file, or `None` if it is not on disk yet.
    pub(crate) fn offset_of(&self, index: u64) -> Result<Option<u64>, LogError> {
        if self.log_index().is_unflushed(index) {
            return Ok(None);
        }
        Ok(match self.locate_in(index, |_| None)? {
            Some(EntryLocation::Disk { offset, .. }) => Some(offset),
            Some(EntryLocation::Memory(_)) | None => None,
        })
    }

    /// Like `entry`, but first looks at `offset`, which saves reading a whole file for its offsets.
    pub(crate) fn entry_near(&self, index: u64, offset: u64) -> Result<Option<Frame>, LogError> {
        // `entry` reports any error.
        match self.file_name(index).and_then(|name| self.read(&name, offset, index).ok()) {
            Some((frame, _)) => Ok(Some(frame)),
            None => self.entry(index),
        }
    }

    /// Reads unverified bytes of the file that has the entry at `index`. If there are none, `entry`
    /// gives the reason.
    pub(crate) fn bytes_at(&self, index: u64, offset: u64, length: usize) -> Option<Vec<u8>> {
        self.disk.read_at(&self.file_name(index)?, offset, length).ok()
    }

    fn file_name(&self, index: u64) -> Option<String> {
        self.log_index().file_of(index).map(|file| file.name.clone())
    }

    fn locate(&self, index: u64) -> Result<Option<EntryLocation>, LogError> {
        self.locate_in(index, |log_index| log_index.recent.get(&index))
    }

    /// Looks for the entry with `in_memory`, and then in the files.
    fn locate_in(
        &self,
        index: u64,
        in_memory: impl Fn(&LogIndex) -> Option<&Recent>,
    ) -> Result<Option<EntryLocation>, LogError> {
        loop {
            let name = {
                let mut log_index = self.log_index();
                if let Some(recent) = in_memory(&log_index) {
                    return Ok(Some(EntryLocation::Memory(Box::new((
                        recent.frame.clone(),
                        recent.chain,
                    )))));
                }
                if index < log_index.start && index < log_index.first() {
                    return Err(LogError::NotRetained { index });
                }
                let Some(file) = log_index.file_of(index) else { return Ok(None) };
                if let Some(damage) = file.damage.as_ref().filter(|damage| damage.from <= index) {
                    return Err(damage.error.clone());
                }
                if let Some(offsets) = &file.offsets {
                    let locate =
                        |offset| EntryLocation::Disk { segment: file.name.clone(), offset };
                    return Ok(offsets.get(index).map(locate));
                }
                file.name.clone()
            };
            // The file's offsets are not in memory. Read them without the lock, and look again.
            self.verify(&name)?;
        }
    }

    /// Reads the entry at `offset`. Its length is unknown, so a large entry needs a second read.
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
        // Try the buffered bytes first, and then a buffer that begins at the entry.
        for fresh in [false, true] {
            if fresh {
                let bytes = reader
                    .disk
                    .read_at(segment, offset, READ_BYTES)
                    .map_err(|error| missing_as_not_retained(error.into(), index))?;
                *self = Self { segment: segment.to_owned(), offset, bytes };
            }
            if self.segment != segment {
                continue;
            }
            let within = offset
                .checked_sub(self.offset)
                .and_then(|at| self.bytes.get(usize::try_from(at).ok()?..));
            let Some(bytes) = within else { continue };
            match frame::read(bytes) {
                Err(FrameError::Short(_)) => {}
                other => return checked(segment, offset, index, bytes, other).map(Some),
            }
        }
        Ok(None)
    }
}

/// Returns the entry that `read` has found in `bytes`, or reports damage if it is not entry
/// `index`.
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
