//! The errors of all versions of the record.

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
    /// The bytes are invalid or too many.
    #[error("the record is damaged: {0}")]
    Damaged(String),
}
