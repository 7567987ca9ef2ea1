//! Reads entries from any thread while the writer appends: recent entries from memory, and older
//! ones from the segments. It verifies every checksum and never waits for a flush.
use crate::disk::compressing::CompressingDisk;
use crate::disk::{Disk as _, DiskError};
use crate::limits::{FIRST_READ_BYTES, READ_AHEAD_BYTES_MAX};
use crate::log::error::{LogError, damaged};
use crate::log::frame::{self, ChainHash, Frame, FrameError, Position};
use crate::log::index::{LogIndex, Recent};
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;

/// A handle for reading the log.
#[derive(Clone)]
pub struct Reader {
    pub(crate) disk: Arc<CompressingDisk>,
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
        self.next_entry(&mut Window::default(), index)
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
                let read = window.entry(self, &segment, offset, index);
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
        let read = |name: String| Window::default().entry(self, &name, offset, index).ok();
        match self.file_name(index).and_then(read) {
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

    /// Reads a part of the file that has the entry at `index`.
    fn read_at(
        &self,
        name: &str,
        offset: u64,
        length: usize,
        index: u64,
    ) -> Result<Vec<u8>, LogError> {
        match self.disk.read_at(name, offset, length) {
            Err(DiskError::Missing(_))
                if self.log_index().files().any(|file| file.name == name) =>
            {
                Err(damaged(name, 0, "the file is missing"))
            }
            // Retention deleted the file after the offset was looked up.
            Err(DiskError::Missing(_)) => Err(LogError::NotRetained { index }),
            read => Ok(read?),
        }
    }
}

/// Returns the next index after a `Truncate` frame.
pub(crate) fn truncated_to(flags: u8, index: u64) -> u64 {
    if flags & 1 == 0 { 0 } else { index + 1 }
}

/// A read-ahead buffer over one file. Bytes of a compressed file take time, so the buffer reads
/// none twice, and reads further ahead only as more entries are asked for.
#[derive(Default)]
struct Window {
    segment: String,
    /// Where `bytes` begin in the file.
    offset: u64,
    bytes: Vec<u8>,
    /// The least number of bytes that the last read has asked for.
    step: usize,
}

impl Window {
    /// Returns the entry `index`, which begins at `offset` of the file `segment`.
    fn entry(
        &mut self,
        reader: &Reader,
        segment: &str,
        offset: u64,
        index: u64,
    ) -> Result<(Frame, ChainHash), LogError> {
        let buffered = self.offset..=self.offset + self.bytes.len() as u64;
        if self.segment != segment || !buffered.contains(&offset) {
            segment.clone_into(&mut self.segment);
            self.offset = offset;
            self.bytes.clear();
        }

        loop {
            let start = usize::try_from(offset - self.offset).expect("it is within the buffer");
            let bytes = &self.bytes[start..];
            let lacking = match frame::read(bytes) {
                Ok(head) if head.kind.is_entry() && head.index == index => {
                    return Ok((head.frame(frame::payload(&head, bytes)), head.chain));
                }
                Ok(_) => {
                    return Err(damaged(segment, offset, "the frame is not the expected entry"));
                }
                Err(FrameError::Damaged(what)) => return Err(damaged(segment, offset, what)),
                Err(FrameError::Short(needed)) => needed - bytes.len(),
            };

            self.step = (2 * self.step).clamp(FIRST_READ_BYTES, READ_AHEAD_BYTES_MAX);
            let end = self.offset + self.bytes.len() as u64;
            let more = reader.read_at(segment, end, lacking.max(self.step), index)?;
            if more.len() < lacking {
                return Err(damaged(segment, offset, "the file ends within a frame"));
            }
            self.bytes.drain(..start);
            self.bytes.extend(more);
            self.offset = offset;
        }
    }
}
