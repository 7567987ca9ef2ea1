//! The errors of all versions of the record.
use crate::cluster::Format;

/// Why a record cannot be encoded or decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// Even the version byte is missing.
    #[error("the record is empty")]
    Empty,
    /// Written by a later Rutter.
    #[error(
        "the record needs a version of Rutter that reads format {0}, and this program reads only \
         earlier formats: run the version that the other members run"
    )]
    Version(u8),
    /// The entry holds something that the requested format cannot express.
    #[error("this needs the cluster's format {0}: run `rutter member upgrade`")]
    NeedsFormat(Format),
    /// The bytes are invalid or too many.
    #[error("the record is damaged: {0}")]
    Damaged(String),
}
