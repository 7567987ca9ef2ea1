//! The difference between two texts of an object: a splice of the log, in JSON.
use bytes::Bytes;
use model::object::Body;
use model::splice::{FacetChange, Piece, Splice};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Describes a new text by parts of the old one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TextDifference {
    /// Each piece copies bytes of the old text (offset, length), then takes bytes of `inserted`.
    pieces: Vec<[u32; 3]>,
    inserted: String,
    /// CRC-32C of the new text.
    checksum: u32,
}

impl TextDifference {
    /// `None` if the difference would split a character.
    #[must_use]
    pub fn between(old: &str, new: &str) -> Option<Self> {
        let Splice { pieces, inserted, checksum, .. } = Splice::between(&body(old), &body(new));
        Some(Self {
            pieces: pieces.iter().map(|piece| [piece.from, piece.keep, piece.insert]).collect(),
            inserted: String::from_utf8(inserted.into()).ok()?,
            checksum,
        })
    }

    /// The new text; `None` if the difference was made for another text than `old`.
    #[must_use]
    pub fn apply(self, old: &str) -> Option<String> {
        let pieces = self.pieces.iter().map(|&[from, keep, insert]| Piece { from, keep, insert });
        let splice = Splice {
            pieces: pieces.collect(),
            inserted: self.inserted.into(),
            hole: 0,
            checksum: self.checksum,
            facet: FacetChange::default(),
        };
        String::from_utf8(splice.apply(&body(old)).ok()?.text.into()).ok()
    }
}

fn body(text: &str) -> Body {
    Body {
        text: Bytes::copy_from_slice(text.as_bytes()),
        hole: 0,
        facet: Arc::default(),
        identity: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_fits_only_its_old_text() {
        let text = |name: &str, ready| format!("{}\"ready\":{ready}", name.repeat(100));
        let difference = TextDifference::between(&text("é", true), &text("é", false));
        let difference = difference.expect("no character is split");
        assert!(difference.inserted.len() < 20, "{difference:?}");
        assert_eq!(difference.clone().apply(&text("é", true)), Some(text("é", false)));
        assert_eq!(difference.clone().apply(&text("è", true)), None);
        assert_eq!(difference.apply(""), None);
    }
}
