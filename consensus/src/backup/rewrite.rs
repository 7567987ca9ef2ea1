//! Writes a damaged segment of a backup anew. The entries that can still be read are kept, because
//! the members may have deleted theirs long ago. A member supplies the others.
//!
//! The new segment is built in memory, and replaces the damaged one atomically when it is complete.
//! So a repair that fails or is interrupted loses nothing, and one that succeeds leaves an ordinary
//! log, which earlier versions can read too.
use super::export::decode_entries;
use super::files::{BackupFile, Files};
use super::recovery::{RecoveryError, cover};
use crate::snapshot::{LogEnd, StateSnapshot};
use bytes::Bytes;
use std::sync::Arc;
use store::base_snapshot::BaseSnapshot;
use store::disk::memory::MemoryDisk;
use store::disk::{Disk, DiskError};
use store::history::History;
use store::log::frame::{ChainHash, Frame};
use store::log::{Log, Options, salvage};

const UNFINISHED: &str = "repaired.new";

/// The repair of one segment.
pub(super) struct SegmentRewrite {
    number: u64,
    /// A copy of the damaged segment, and the highest index that can be read in it.
    damaged: MemoryDisk,
    last_readable: Option<u64>,
    /// A log whose next flush writes the new segment to `scratch`.
    log: Log,
    scratch: MemoryDisk,
    /// The new segment ends before this index, or when it has used up `bytes_left`.
    until: u64,
    bytes_left: u64,
}

impl SegmentRewrite {
    /// Begins the repair of segment `number` with the entries before its damage. Fails if the file
    /// before the segment is damaged too.
    pub(super) fn begin(
        files: &Files<'_>,
        number: u64,
        options: Options,
    ) -> Result<Self, RecoveryError> {
        // A log that continues a copy of the previous file gives the new segment the right header.
        let scratch = files.isolate(number - 1)?;
        let log = Log::open(Arc::new(scratch.clone()), options)?;
        if number > 1 {
            log.seal()?;
        } else if let Some(beginning) = files.beginning()? {
            cover(&log, &History::open(log.reader().clone())?, &read_base(files, beginning)?)?;
        }

        let damaged = files.isolate(number)?;
        let start = LogEnd::of(&log)?;
        let salvaged = salvage::entries(&damaged, start.next, start.chain)?;
        let last_readable = Some(salvaged.last_index).filter(|last| *last > 0);
        let later = files.first_index_after(number)?;
        let (until, bytes_left) = match (files.first_index(number + 1)?, last_readable) {
            (Some(following), _) => (following, u64::MAX),
            // The rest is left to the repair of the next segment, or to the backup's next request.
            (None, Some(last)) => (later.unwrap_or(u64::MAX).min(last + 1), u64::MAX),
            // Several segments in a row are lost, and each one takes its share.
            (None, None) => (later.unwrap_or(start.next), options.segment_bytes),
        };

        let mut rewrite = Self { number, damaged, last_readable, log, scratch, until, bytes_left };
        rewrite.append(salvaged.entries)?;
        Ok(rewrite)
    }

    /// Where a member must continue, or `None` if the segment is complete.
    pub(super) fn wanted(&self) -> Result<Option<LogEnd>, RecoveryError> {
        let end = LogEnd::of(&self.log)?;
        Ok((end.next < self.until && self.bytes_left > 0).then_some(end))
    }

    /// Adds the result of `Member::export_entries`, and the readable entries that follow it.
    pub(super) fn receive(&mut self, bytes: Bytes) -> Result<(), RecoveryError> {
        let entries = decode_entries(bytes, LogEnd::of(&self.log)?)
            .map_err(|error| RecoveryError::Other(error.to_string()))?;
        if entries.is_empty() {
            return Err(RecoveryError::Other("the member lacks the damaged entries".into()));
        }
        self.append(entries)?;

        let end = LogEnd::of(&self.log)?;
        self.append(salvage::entries(&self.damaged, end.next, end.chain)?.entries)
    }

    fn append(&mut self, entries: Vec<(Frame, ChainHash)>) -> Result<(), RecoveryError> {
        for (frame, chain) in entries {
            let Some(end) = self.wanted()? else { break };
            // A cluster that was recovered at an earlier moment has other entries. The damaged file
            // may then be the only copy of the lost writes. One equal hash proves all before it.
            if Some(frame.index) == self.last_readable {
                let own = salvage::entries(&self.damaged, end.next, end.chain)?.entries;
                if own.first().map(|(_, own_chain)| *own_chain) != Some(chain) {
                    return Err(RecoveryError::Other("the member has another history".into()));
                }
            }
            self.bytes_left = self.bytes_left.saturating_sub(frame.payload.len() as u64);
            self.log.append(&[frame])?;
        }
        Ok(())
    }

    /// Replaces the damaged segment on `disk`.
    pub(super) fn finish(self, disk: &dyn Disk) -> Result<(), RecoveryError> {
        self.log.save_committed(self.log.reader().last())?;
        self.log.flush()?;
        install(&self.scratch, BackupFile::Segment(self.number), disk)
    }
}

/// Replaces the base snapshot `file` on `disk` with the result of `Member::export_base`. That works
/// only as long as the member's log begins at the same entry as the backup.
pub(super) fn restore_base(
    file: BackupFile,
    mut exported: &[u8],
    disk: &dyn Disk,
) -> Result<(), RecoveryError> {
    let scratch = MemoryDisk::default();
    if !exported.is_empty() {
        let log = Log::open(Arc::new(scratch.clone()), Options::default())?;
        cover(&log, &History::open(log.reader().clone())?, &StateSnapshot::read(&mut exported)?)?;
    }
    install(&scratch, file, disk)
}

fn read_base(files: &Files<'_>, file: BackupFile) -> Result<StateSnapshot, RecoveryError> {
    let bytes =
        files.read(file)?.ok_or_else(|| RecoveryError::Gap(format!("{file} is missing")))?;
    let base = BaseSnapshot::decode(&mut &*bytes)
        .map_err(|error| RecoveryError::Damaged(format!("{file} is damaged: {error}")))?;
    Ok(StateSnapshot::of(base.state, base.chain, &base.note)?)
}

/// Copies a file from `scratch` to `disk`, atomically and durably.
fn install(scratch: &MemoryDisk, file: BackupFile, disk: &dyn Disk) -> Result<(), RecoveryError> {
    let files = Files::list(scratch)?;
    let Some((name, bytes)) = files.names.get(&file).zip(files.read(file)?) else {
        return Err(RecoveryError::Other(format!("the member's log cannot rebuild {file}")));
    };
    match disk.remove(UNFINISHED) {
        Ok(()) | Err(DiskError::Missing(_)) => {}
        Err(error) => return Err(error.into()),
    }
    disk.create(UNFINISHED)?;
    disk.append(UNFINISHED, &bytes)?;
    disk.sync(UNFINISHED)?;
    Ok(disk.rename(UNFINISHED, name)?)
}
