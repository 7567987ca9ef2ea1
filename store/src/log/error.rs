//! Errors of the log. The caller adds the advice for damage, because that depends on why it reads
//! the log.
use crate::disk::DiskError;

/// A failed operation on the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogError {
    Disk(DiskError),
    /// The bytes are corrupt, and the cause is not a torn write.
    Damaged {
        segment: String,
        offset: u64,
        what: String,
    },
    /// Segments are missing between others.
    Hole {
        before: String,
    },
    /// Written by a later Rutter.
    Version {
        segment: String,
        found: u32,
    },
    /// The directory belongs to another cluster.
    Cluster {
        wanted: u128,
        found: u128,
    },
    /// The caller's indexes have a gap, or go back without a truncation.
    Order {
        wanted: u64,
        given: u64,
    },
    /// An entry or a vote exceeds its size limit.
    TooLarge {
        bytes: usize,
    },
    /// The entry is no longer retained.
    NotRetained {
        index: u64,
    },
    /// The log refuses writes after an earlier error, until it is opened again.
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
}

impl LogError {
    /// Whether existing bytes are corrupt.
    #[must_use]
    pub fn damaged(&self) -> bool {
        match self {
            Self::Damaged { .. } | Self::Disk(DiskError::Damaged(_)) => true,
            Self::Failed(error) => error.damaged(),
            _ => false,
        }
    }
}

impl From<DiskError> for LogError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

impl std::fmt::Display for LogError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Disk(error) => error.fmt(f),
            Self::Damaged { segment, offset, what } => {
                write!(f, "log segment {segment} is damaged at byte {offset}: {what}")
            }
            Self::Hole { before } => write!(f, "the log lacks the segment before {before}"),
            Self::Version { segment, found } => {
                write!(
                    f,
                    "log segment {segment} has format version {found}, this binary reads version \
                     1: use a later Rutter"
                )
            }
            Self::Cluster { wanted, found } => write!(
                f,
                "the log belongs to cluster {found:032x}, not {wanted:032x}: give the member its \
                 own directory, or an empty one"
            ),
            Self::Order { wanted, given } => {
                write!(f, "the next index of the log is {wanted}, not {given}")
            }
            Self::TooLarge { bytes } => {
                write!(f, "{bytes} bytes exceed the size limit of a log entry: split the change")
            }
            Self::NotRetained { index } => {
                write!(f, "entry {index} is no longer retained: ask for a later revision")
            }
            Self::Failed(error) => {
                write!(
                    f,
                    "the log refuses writes after an error ({error}): fix its cause and restart \
                     the member"
                )
            }
        }
    }
}

impl std::error::Error for LogError {}
