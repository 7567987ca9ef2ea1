//! Errors of the log. The caller adds the advice for damage, because that depends on why it reads
//! the log.
use crate::disk::DiskError;

/// A failed operation on the log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LogError {
    /// A file operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The bytes are corrupt, and the cause is not a torn write.
    #[error("log segment {segment} is damaged at byte {offset}: {what}")]
    Damaged {
        /// The name of the segment's file.
        segment: String,
        /// Bytes from the start of the file to the damage.
        offset: u64,
        /// The check that failed.
        what: String,
    },
    /// Segments are missing between others.
    #[error("the log lacks the segment before {before}")]
    Hole {
        /// The name of the first file after the gap.
        before: String,
    },
    /// Written by a later Rutter.
    #[error(
        "log segment {segment} has format version {found}, this binary reads version 1: use a \
         later Rutter"
    )]
    /// A later version of Rutter wrote the segment.
    Version {
        /// The name of the segment's file.
        segment: String,
        /// The format version in its header.
        found: u32,
    },
    /// The directory belongs to another cluster.
    #[error(
        "the log belongs to cluster {found:032x}, not {wanted:032x}: give the member its own \
         directory, or an empty one"
    )]
    Cluster {
        /// The id of the member's cluster.
        wanted: u128,
        /// The id that the log stores.
        found: u128,
    },
    /// The caller's indexes have a gap, or go back without a truncation.
    #[error("the next index of the log is {wanted}, not {found}")]
    Order {
        /// The index after the log's last entry.
        wanted: u64,
        /// The index at which the caller tried to continue.
        found: u64,
    },
    /// An entry or a vote exceeds its size limit.
    #[error("{bytes} bytes exceed the size limit of a log entry: split the change")]
    TooLarge {
        /// The size of the rejected payload.
        bytes: usize,
    },
    /// The entry is no longer retained.
    #[error("entry {index} is no longer retained: ask for a later revision")]
    NotRetained {
        /// The log index that was requested.
        index: u64,
    },
    /// The disk is full and the reserve is used up. Nothing was written, so a flush may be retried.
    #[error("the disk is full and the log's reserve is used up: free space on the disk")]
    NoSpace,
    /// The log refuses writes after an earlier error, until it is opened again.
    #[error("the log refuses writes after an error ({0}): fix its cause and restart the member")]
    Failed(Box<LogError>),
}

impl LogError {
    /// Whether durable data is lost. A member must then not continue from this log, nor from an
    /// older copy of it.
    #[must_use]
    pub fn lost(&self) -> bool {
        match self {
            Self::Damaged { .. }
            | Self::Hole { .. }
            | Self::Disk(DiskError::Damaged(_) | DiskError::Missing(_)) => true,
            Self::Failed(error) => error.lost(),
            _ => false,
        }
    }

    /// Whether existing bytes are corrupt, or a segment between others is missing.
    #[must_use]
    pub fn damaged(&self) -> bool {
        match self {
            Self::Damaged { .. } | Self::Hole { .. } | Self::Disk(DiskError::Damaged(_)) => true,
            Self::Failed(error) => error.damaged(),
            _ => false,
        }
    }
}

pub(super) fn damaged(name: &str, offset: u64, what: &str) -> LogError {
    LogError::Damaged { segment: name.to_owned(), offset, what: what.to_owned() }
}
