//! The reserve: disk space that is allocated after the end of the active segment. No other program
//! can take it, so the log can still record deletions when the disk is full.
//!
//! A separate file would not do: it would have to be deleted before its space is used, and the
//! program that fills the disk would take that space first.
//!
//! After a snapshot from the leader, the reserve moves to a new segment. The member exits if
//! another program takes that space at this very moment.
use crate::disk::{Disk as _, DiskError, DiskSpace};
use crate::limits::{BATCH_OVERHEAD_BYTES_MAX, RESERVE_STEPS};
use crate::log::error::LogError;
use crate::log::index::LogIndex;
use crate::log::{Log, lock};

/// File systems allocate whole pages.
const PAGE_BYTES: u64 = 4_096;

/// The disk space that a log can use, as last measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogSpace {
    /// The space of the file system, or `None` if the disk does not report it.
    pub disk: Option<DiskSpace>,
    /// The size of a complete reserve.
    pub reserve_bytes: u64,
    /// The bytes that are left of the reserve, if the disk has no space to complete it.
    pub reserve_left: Option<u64>,
}

impl LogIndex {
    fn reserve_left(&self) -> u64 {
        self.reserve.until.saturating_sub(self.segments.last().map_or(0, |active| active.bytes))
    }

    /// Returns the bytes that the next batch needs if the reserve has fewer.
    pub(super) fn reserve_needed(&self) -> Option<u64> {
        let needed = self.pending.front()?.bytes.len() as u64 + BATCH_OVERHEAD_BYTES_MAX;
        (!self.segments.is_empty() && needed > self.reserve_left()).then_some(needed)
    }
}

impl Log {
    /// Returns the last measurement. The log measures while it grows.
    #[must_use]
    pub fn space(&self) -> LogSpace {
        let log_index = self.reader.log_index();
        LogSpace {
            disk: log_index.reserve.disk,
            reserve_bytes: self.options.reserve_bytes,
            reserve_left: log_index.reserve.is_short.then(|| log_index.reserve_left()),
        }
    }

    /// Measures the free space, and completes the reserve if that is possible now. The call blocks.
    pub fn measure_space(&self) {
        let _writing = lock(&self.writing);
        self.reader.log_index().reserve.is_short = false;
        self.measure_disk();
        self.complete_reserve();
    }

    fn measure_disk(&self) -> Option<DiskSpace> {
        let space = self.reader.disk.space();
        self.reader.log_index().reserve.disk = space;
        space
    }

    /// Whether the disk has space for a new segment with `bytes` and for its reserve.
    pub(super) fn fits_new_segment(&self, bytes: u64) -> bool {
        let needed = self.options.reserve_bytes + bytes;
        self.options.reserve_bytes == 0
            || self.measure_disk().is_none_or(|disk| disk.free_bytes >= needed)
    }

    /// Frees the reserve of the segment `name`, which will not grow any more.
    pub(super) fn release_reserve(&self, name: &str) -> Result<(), LogError> {
        if self.options.reserve_bytes > 0 {
            self.reader.disk.release(name)?;
        }
        let mut log_index = self.reader.log_index();
        log_index.reserve.until = 0;
        log_index.reserve.is_short = false;
        Ok(())
    }

    /// Extends the reserve if one step of it is used, unless the disk is known to be full.
    pub(super) fn complete_reserve(&self) {
        let wanted = self.options.reserve_bytes;
        let is_due = {
            let log_index = self.reader.log_index();
            !log_index.reserve.is_short
                && log_index.reserve_left() < wanted - wanted / RESERVE_STEPS
        };
        if is_due && !self.options.read_only {
            self.extend_reserve(wanted);
        }
    }

    /// Extends the reserve to `bytes`. Returns false if the disk is full.
    pub(super) fn extend_reserve(&self, bytes: u64) -> bool {
        let (name, length, mut until) = {
            let log_index = self.reader.log_index();
            let Some(active) = log_index.segments.last() else { return true };
            (active.name.clone(), active.bytes, log_index.reserve.until.max(active.bytes))
        };

        // A failed call may free its whole range, even parts that were allocated before a restart.
        // So each call covers only one step.
        let step = self.options.reserve_bytes / RESERVE_STEPS;
        let mut is_short = false;
        while until < length + bytes && !is_short {
            let next = (until + step).min(length + bytes).max(until + 1);
            let next = next.next_multiple_of(PAGE_BYTES);
            match self.reader.disk.reserve(&name, until..next) {
                Err(DiskError::Full) => is_short = true,
                // The next append reports any other failure of the disk.
                Ok(()) | Err(_) => until = next,
            }
        }

        self.measure_disk();
        let mut log_index = self.reader.log_index();
        log_index.reserve.until = until;
        log_index.reserve.is_short |= is_short;
        !is_short
    }
}
