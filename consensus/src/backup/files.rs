//! Reads one file of a backup's log again, to find out whether it is still intact. It writes
//! nothing, so it also works while another process continues the backup.
//!
//! A backup never truncates its log and never deletes a segment. So its segments are numbered from
//! 1 without a gap, and each one ends where the next one begins.
use super::recovery::RecoveryError;
use crate::snapshot::{StateSnapshot, checkpoint};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use store::base_snapshot::BaseSnapshot;
use store::disk::compressed_file::read_content;
use store::disk::memory::MemoryDisk;
use store::disk::{Disk, DiskError};
use store::log::{Log, Options, first_index_of};

/// The bytes at the start of a segment that contain its header.
const HEADER_BYTES_MAX: usize = 4096;

/// One file of a backup's log. Files are repaired in this order, because a segment continues the
/// file before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum BackupFile {
    /// The base snapshot after the entry with this index.
    Base(u64),
    /// The segment with this number.
    Segment(u64),
    /// The checkpoint after the entry with this index.
    Checkpoint(u64),
}

impl BackupFile {
    fn parse(name: &str) -> Option<Self> {
        // A name without a valid number belongs to some other file.
        if let Some(rest) = name.strip_prefix("segment-") {
            return rest.strip_suffix(".log")?.parse().ok().map(Self::Segment);
        }
        if let Some(rest) = name.strip_prefix("base-") {
            let (index, _revision) = rest.strip_suffix(".snap")?.split_once('-')?;
            return index.parse().ok().map(Self::Base);
        }
        checkpoint::index_of(name).map(Self::Checkpoint)
    }
}

impl fmt::Display for BackupFile {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Base(index) => write!(formatter, "the base snapshot at entry {index}"),
            Self::Segment(number) => write!(formatter, "segment {number}"),
            Self::Checkpoint(index) => write!(formatter, "the checkpoint at entry {index}"),
        }
    }
}

/// Describes each damaged file of a backup's log. It leaves out the last segment, which may be
/// growing, and which every recovery reads anyway. The call blocks.
///
/// # Errors
/// If the disk fails in another way than by losing data.
pub fn find_backup_damage(disk: &dyn Disk) -> Result<Vec<String>, RecoveryError> {
    let files = Files::list(disk)?;
    let last = BackupFile::Segment(files.last_segment());
    let mut found = Vec::new();
    for file in files.expected()?.into_iter().filter(|file| *file != last) {
        found.extend(files.damage(file, 0)?);
    }
    Ok(found)
}

/// The files that a directory had when it was listed.
pub(super) struct Files<'a> {
    disk: &'a dyn Disk,
    pub(super) names: BTreeMap<BackupFile, String>,
}

impl<'a> Files<'a> {
    pub(super) fn list(disk: &'a dyn Disk) -> Result<Self, DiskError> {
        let names = disk.list()?.into_iter();
        let names = names.filter_map(|name| Some((BackupFile::parse(&name)?, name))).collect();
        Ok(Self { disk, names })
    }

    /// The existing files, and the missing ones that the log needs.
    pub(super) fn expected(&self) -> Result<BTreeSet<BackupFile>, DiskError> {
        let mut files: BTreeSet<_> = self.names.keys().copied().collect();
        files.extend((1..=self.last_segment()).map(BackupFile::Segment));
        files.extend(self.beginning()?);
        Ok(files)
    }

    pub(super) fn last_segment(&self) -> u64 {
        match self.names.range(..=BackupFile::Segment(u64::MAX)).next_back() {
            Some((BackupFile::Segment(number), _)) => *number,
            _ => 1,
        }
    }

    /// The base snapshot that the first segment continues, or `None` if it begins at entry 0.
    pub(super) fn beginning(&self) -> Result<Option<BackupFile>, DiskError> {
        if let Some(first) = self.first_index(1)? {
            return Ok(first.checked_sub(1).map(BackupFile::Base));
        }
        // A backup writes base snapshots of its own only after several segments.
        let end = self.first_index_after(1)?.unwrap_or(u64::MAX);
        Ok(self.names.keys().next().copied().filter(|oldest| *oldest < BackupFile::Base(end)))
    }

    /// The index at which a segment begins, or `None` if it is missing or its header is damaged.
    pub(super) fn first_index(&self, segment: u64) -> Result<Option<u64>, DiskError> {
        let header = self.read_start(BackupFile::Segment(segment), HEADER_BYTES_MAX)?;
        Ok(header.as_deref().and_then(first_index_of))
    }

    /// The index at which the nearest later segment with an intact header begins.
    pub(super) fn first_index_after(&self, segment: u64) -> Result<Option<u64>, DiskError> {
        let mut later = segment + 1..=self.last_segment();
        later.find_map(|number| self.first_index(number).transpose()).transpose()
    }

    /// Returns the uncompressed content, or `None` if the file is missing or unreadable.
    pub(super) fn read(&self, file: BackupFile) -> Result<Option<Vec<u8>>, DiskError> {
        self.read_start(file, usize::MAX)
    }

    fn read_start(&self, file: BackupFile, length: usize) -> Result<Option<Vec<u8>>, DiskError> {
        let Some(name) = self.names.get(&file) else { return Ok(None) };
        match read_content(self.disk, name, 0, length) {
            Err(DiskError::Missing(_) | DiskError::Damaged(_)) => Ok(None),
            read => read.map(Some),
        }
    }

    /// Copies one segment to a disk of its own, which is empty if the segment cannot be read. A log
    /// can be opened from it, because a segment's header has the log's state.
    pub(super) fn isolate(&self, segment: u64) -> Result<MemoryDisk, DiskError> {
        let file = BackupFile::Segment(segment);
        let copy = self.names.get(&file).cloned().zip(self.read(file)?);
        Ok(MemoryDisk::from(BTreeMap::from_iter(copy)))
    }

    /// Describes the file's damage, or returns `None` if it is intact. The log is known to have had
    /// all entries before the index `reached`.
    pub(super) fn damage(
        &self,
        file: BackupFile,
        reached: u64,
    ) -> Result<Option<String>, RecoveryError> {
        let reason = match file {
            BackupFile::Segment(number) => self.segment_damage(number, reached)?,
            BackupFile::Base(_) => match self.read(file)? {
                Some(bytes) => {
                    BaseSnapshot::decode(&mut &*bytes).err().map(|error| error.to_string())
                }
                None => Some("it is missing or unreadable".to_owned()),
            },
            BackupFile::Checkpoint(_) => match self.read(file)? {
                Some(bytes) => {
                    StateSnapshot::read(&mut &*bytes).err().map(|error| error.to_string())
                }
                // A running backup deletes its old checkpoints, and the log can rebuild each one.
                None => None,
            },
        };
        Ok(reason.map(|reason| format!("{file} is damaged: {reason}")))
    }

    /// Returns why a segment is damaged, or `None` if its checksums match and it has all its
    /// entries.
    fn segment_damage(&self, number: u64, reached: u64) -> Result<Option<String>, RecoveryError> {
        if self.first_index(number)?.is_none() {
            return Ok(Some("it is missing, or its header is unreadable".to_owned()));
        }
        // Opening a log verifies every checksum of its last segment.
        let options = Options { read_only: true, ..Options::default() };
        let end = match Log::open(Arc::new(self.isolate(number)?), options) {
            Ok(log) => log.reader().next(),
            Err(error) if error.lost() => return Ok(Some(error.to_string())),
            Err(error) => return Err(error.into()),
        };

        // If the next header is damaged, the repair of that segment begins wherever this one ends.
        let is_last = number == self.last_segment();
        let expected = if is_last { reached } else { self.first_index(number + 1)?.unwrap_or(end) };
        Ok((end < expected).then(|| format!("it lacks the entries {end} to {}", expected - 1)))
    }
}
