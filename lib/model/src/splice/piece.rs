//! One part of the text that a splice yields.

/// `keep` bytes of the old text at the offset `from`, and then the next `insert` inserted bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the struct's comment explains the fields together")]
pub struct Piece {
    pub from: u32,
    pub keep: u32,
    pub insert: u32,
}
