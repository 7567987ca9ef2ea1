//! Compresses the files of the history that no longer change: sealed segments, fetched entries and
//! base snapshots. The caller decides when.
//!
//! A file of less than 128 KiB shrinks only to about half. A damaged byte in a compressed segment
//! costs the entries from there to its end, as in any other. If the file was cut off, or the damage
//! is in its header, its dictionary or its last eight bytes, the whole segment is lost. So are the
//! last entries of the segment before it, if they were not yet marked as committed. Errors give
//! offsets in the uncompressed content.
use crate::base_snapshot::BasePosition;
use crate::history::History;
use crate::log_replay::HistoryError;
use model::cluster::Format;

/// A file that may be compressed.
#[derive(Debug)]
pub struct UncompressedFile(Content);

#[derive(Debug)]
enum Content {
    Entries { name: String },
    Base(BasePosition),
}

impl History {
    /// Returns the next file to compress. There is none while the cluster's `format` still lets it
    /// return to a program that reads no compressed files. The call reads no file.
    #[must_use]
    pub fn next_uncompressed(&self, format: Format) -> Option<UncompressedFile> {
        if format < Format::V3 {
            return None;
        }
        if let Some(name) = self.reader.newest_uncompressed() {
            return Some(UncompressedFile(Content::Entries { name }));
        }
        let mut bases = self.bases().into_iter();
        let base = bases.find(|base| !self.reader.disk.is_known_compressed(&base.name()))?;
        Some(UncompressedFile(Content::Base(base)))
    }

    /// Compresses a file. One that cannot be read counts as damaged from then on. The call blocks.
    ///
    /// # Errors
    /// If the disk fails. Nothing is lost then, and the call may be repeated.
    pub fn compress(&self, file: UncompressedFile) -> Result<(), HistoryError> {
        match file.0 {
            Content::Entries { name } => Ok(self.reader.compress(&name)?),
            Content::Base(base) => {
                let Err(error) = self.reader.disk.compress(&base.name()) else { return Ok(()) };
                // The error may be that of the copy. Only the snapshot's own bytes decide.
                self.verify_base(base.index)?;
                if self.bases().contains(&base) { Err(error.into()) } else { Ok(()) }
            }
        }
    }
}
