//! The log of a backup: a copy of a cluster's committed entries, in the files of a member's log.
//!
//! The copy applies each entry, which verifies it. From that state it writes checkpoints and base
//! snapshots, so that the time of a recovery depends on the state's size and not on the history's.
use super::export::{ExportError, decode_entries, unreadable};
use super::recovery::{RecoveryError, Source, cover};
use crate::limits::{BACKUP_BASE_BYTES_MIN, BACKUP_BASE_FACTOR, BACKUP_CHECKPOINT_REVISIONS};
use crate::snapshot::checkpoint::Checkpoints;
use crate::snapshot::rebuild::{io_error, save_base};
use crate::snapshot::{LogEnd, StateSnapshot};
use bytes::Bytes;
use model::revision::Revision;
use std::sync::Arc;
use store::disk::Disk;
use store::history::History;
use store::log::error::LogError;
use store::log::{Log, Options};
use store::view::View;

/// A backup's log, open for writing. Its calls block.
pub struct BackupLog {
    log: Log,
    history: History,
    checkpoints: Checkpoints,
    newest: StateSnapshot,
    /// The revision of the newest checkpoint or base snapshot.
    saved: Revision,
    /// The log's uncompressed size when the newest base snapshot was written. After `open` it may
    /// be up to one segment too high.
    based_bytes: u64,
}

/// The reason why received bytes were not stored.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// The bytes are invalid, or do not continue the copy.
    #[error(transparent)]
    Received(#[from] ExportError),
    /// The backup's disk failed.
    #[error("{0}")]
    Disk(String),
}

impl From<LogError> for AppendError {
    fn from(error: LogError) -> Self {
        Self::Disk(error.to_string())
    }
}

impl BackupLog {
    /// Opens the log on `disk`, or creates one, and rebuilds its newest state.
    ///
    /// # Errors
    /// If the log is damaged, has a gap, or belongs to another cluster.
    pub fn open(disk: Arc<dyn Disk>, options: Options) -> Result<Self, RecoveryError> {
        let checkpoints = Checkpoints::new(disk.clone(), None);
        let source = Source::of(Log::open(disk, options)?, checkpoints.newest()?)?;
        let (start, newest) = source.newest(source.log.reader().next())?;
        let Source { log, history, .. } = source;
        let saved = start.state.view().revision();
        let after_base = history.base_indexes().pop().map_or(0, |base| base + 1);
        let based_bytes = log.uncompressed_bytes_from(0) - log.uncompressed_bytes_from(after_base);
        Ok(Self { log, history, checkpoints, newest, saved, based_bytes })
    }

    /// Returns the index and the hash at which the copy continues.
    #[must_use]
    pub fn end(&self) -> LogEnd {
        self.newest.end()
    }

    /// The objects after the last entry.
    #[must_use]
    pub fn view(&self) -> View {
        self.newest.state.view()
    }

    /// The bytes that the log's segments take on the disk.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.log.bytes()
    }

    /// Starts an empty copy with the result of `Member::export_base`.
    ///
    /// # Errors
    /// If the bytes are no snapshot, or the disk fails.
    pub fn begin(&mut self, mut base: &[u8]) -> Result<(), AppendError> {
        assert_eq!(self.end().next, 0, "only an empty copy begins with a base snapshot");
        if base.is_empty() {
            return Ok(());
        }
        let snapshot = StateSnapshot::read(&mut base).map_err(unreadable)?;
        cover(&self.log, &self.history, &snapshot).map_err(disk_failed)?;
        self.log.flush()?;
        self.saved = snapshot.state.view().revision();
        self.newest = snapshot;
        Ok(())
    }

    /// Appends the result of `Member::export_entries`. It is durable after `flush` or `commit`.
    ///
    /// # Errors
    /// If an entry is invalid or does not continue the copy. The entries before it may be kept.
    pub fn append(&mut self, bytes: Bytes) -> Result<(), AppendError> {
        for (frame, chain) in decode_entries(bytes, self.end())? {
            // The entry is applied first, so that one that cannot be decoded is never stored.
            self.newest.apply(frame.clone(), chain).map_err(unreadable)?;
            self.log.append(&[frame])?;
        }
        Ok(())
    }

    /// Makes the appended entries durable.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn flush(&self) -> Result<(), AppendError> {
        Ok(self.log.flush()?)
    }

    /// Makes the appended entries durable, and marks them as those that a recovery uses.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn commit(&self) -> Result<(), AppendError> {
        let last = self.log.reader().last();
        if self.log.committed() != last {
            self.log.save_committed(last)?;
        }
        self.flush()
    }

    /// Begins a new segment, so that the log can be opened whatever happens to the earlier ones.
    pub(super) fn seal(&self) -> Result<(), LogError> {
        self.log.seal()?;
        self.log.flush()
    }

    /// Saves the newest state at once. The conditions of `snapshot_due` apply.
    pub(super) fn save_checkpoint(&mut self) -> std::io::Result<()> {
        self.saved = self.view().revision();
        self.checkpoints.write(&self.newest)
    }

    /// Returns the work of compressing one old file, if there is one to compress. Entries may be
    /// appended meanwhile.
    pub fn compression_due(&self) -> Option<impl FnOnce() -> std::io::Result<()> + Send + use<>> {
        let file = self.history.next_uncompressed(self.view().cluster().format)?;
        let history = self.history.clone();
        Some(move || history.compress(file).map_err(io_error))
    }

    /// Returns the work of saving the state, if that is due. Call it after `commit`, and only when
    /// the previous work has ended. Entries may be appended meanwhile.
    pub fn snapshot_due(&mut self) -> Option<impl FnOnce() -> std::io::Result<()> + Send + use<>> {
        let view = self.view();
        let objects: usize = view.resources().map(|resource| view.count(resource, None)).sum();
        let revisions = view.revision().0.saturating_sub(self.saved.0);
        if revisions < BACKUP_CHECKPOINT_REVISIONS.max(objects as u64 / 2) {
            return None;
        }
        self.saved = view.revision();

        // If the size is unknown, the minimum applies.
        let base_bytes = self.history.base_size().unwrap_or_default().content_bytes;
        let log_bytes = self.log.uncompressed_bytes_from(0);
        let grown = log_bytes.saturating_sub(self.based_bytes);
        let is_base = grown >= BACKUP_BASE_BYTES_MIN.max(BACKUP_BASE_FACTOR * base_bytes);
        if is_base {
            self.based_bytes = log_bytes;
        }
        let history = self.history.clone();
        let checkpoints = self.checkpoints.clone();
        let snapshot = self.newest.clone();
        Some(move || {
            if is_base {
                save_base(&history, &snapshot)?;
            }
            checkpoints.write(&snapshot)
        })
    }
}

fn disk_failed(error: std::io::Error) -> AppendError {
    AppendError::Disk(error.to_string())
}
