//! A splice stores an update as its difference from the previous body.
//!
//! `Splice::apply` is part of the fold, so it must never change. The search for a difference, in
//! `splice/difference.rs`, may change at any time.
mod difference;
mod piece;

use crate::limits::OBJECT_BYTES_MAX;
use crate::object::Body;
use crate::object::facet::{Facet, Owner};
use crate::object::fields::Fields;
use bytes::Bytes;
pub use piece::Piece;
use std::sync::Arc;

/// A new body, described by parts of the old one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Splice {
    /// The new text, in order.
    pub pieces: Vec<Piece>,
    /// The inserted bytes of all pieces, in order.
    pub inserted: Bytes,
    /// `Body::hole` of the new body.
    pub hole: u32,
    /// CRC-32C of the new text.
    pub checksum: u32,
    /// The new facet.
    pub facet: FacetChange,
}

/// The fields of a new `Facet`. A list that is `None` is unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are those of `Facet`")]
pub struct FacetChange {
    pub labels: Option<Arc<[(Box<str>, Box<str>)]>>,
    pub owners: Option<Arc<[Owner]>>,
    pub fields: Option<Fields>,
    pub amounts: Option<Arc<[(Box<str>, i64)]>>,
    pub deleting: Option<u64>,
    pub finalizers: bool,
    pub generation: u64,
}

/// Why a splice does not yield a body. Stored outcomes contain these texts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SpliceError {
    /// A piece or the hole lies outside its text, or inserted bytes are left over.
    #[error("a splice has a range that does not fit")]
    Range,
    /// The result would exceed the size of an object.
    #[error("a splice yields an object that is too large")]
    TooLarge,
    /// The splice was made for another text.
    #[error("a splice yields an object with the wrong checksum")]
    Checksum,
}

/// The largest text that a splice may yield. It belongs to the format, so it stays if the API's
/// limit changes.
pub const TEXT_BYTES_MAX: u64 = 1_536 * 1024;
const _: () = assert!(OBJECT_BYTES_MAX as u64 <= TEXT_BYTES_MAX);

impl Splice {
    /// Describes `new` by parts of `old`. The time is linear in their sizes.
    #[must_use]
    pub fn between(old: &Body, new: &Body) -> Self {
        let (pieces, inserted) = difference::pieces(&old.text, &new.text);
        Self {
            pieces,
            inserted: inserted.into(),
            hole: new.hole,
            checksum: crc32c::crc32c(&new.text),
            facet: FacetChange::between(&old.facet, &new.facet),
        }
    }

    /// Returns the bytes of the new text.
    #[must_use]
    pub fn text_bytes(&self) -> u64 {
        self.pieces.iter().map(|piece| u64::from(piece.keep) + u64::from(piece.insert)).sum()
    }

    /// Returns the new body.
    ///
    /// # Errors
    /// If the splice is malformed, or was made for another body.
    pub fn apply(&self, old: &Body) -> Result<Body, SpliceError> {
        let length = self.text_bytes();
        if length > TEXT_BYTES_MAX {
            return Err(SpliceError::TooLarge);
        }

        let mut text = Vec::with_capacity(usize::try_from(length).unwrap_or(0));
        let mut inserted = &self.inserted[..];
        for piece in &self.pieces {
            let rest = old.text.get(piece.from as usize..).ok_or(SpliceError::Range)?;
            text.extend_from_slice(rest.get(..piece.keep as usize).ok_or(SpliceError::Range)?);
            let new = inserted.split_off(..piece.insert as usize).ok_or(SpliceError::Range)?;
            text.extend_from_slice(new);
        }

        if !inserted.is_empty() || self.hole as usize > text.len() {
            return Err(SpliceError::Range);
        }
        if crc32c::crc32c(&text) != self.checksum {
            return Err(SpliceError::Checksum);
        }
        Ok(Body {
            text: text.into(),
            hole: self.hole,
            facet: self.facet.apply(&old.facet),
            identity: None,
        })
    }
}

impl FacetChange {
    fn between(old: &Facet, new: &Facet) -> Self {
        fn changed<T: Clone + PartialEq>(old: &T, new: &T) -> Option<T> {
            (old != new).then(|| new.clone())
        }
        Self {
            labels: changed(&old.labels, &new.labels),
            owners: changed(&old.owners, &new.owners),
            fields: changed(&old.fields, &new.fields),
            amounts: changed(&old.amounts, &new.amounts),
            deleting: new.deleting,
            finalizers: new.finalizers,
            generation: new.generation,
        }
    }

    /// Returns the new facet, which shares the memory of `old` if nothing changes.
    pub(crate) fn apply(&self, old: &Arc<Facet>) -> Arc<Facet> {
        let Facet { deleting, finalizers, generation, .. } = **old;
        if *self == (Self { deleting, finalizers, generation, ..Self::default() }) {
            return old.clone();
        }
        Arc::new(Facet {
            labels: self.labels.as_ref().unwrap_or(&old.labels).clone(),
            owners: self.owners.as_ref().unwrap_or(&old.owners).clone(),
            fields: self.fields.as_ref().unwrap_or(&old.fields).clone(),
            amounts: self.amounts.as_ref().unwrap_or(&old.amounts).clone(),
            deleting: self.deleting,
            finalizers: self.finalizers,
            generation: self.generation,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn body(spec: &Value) -> Body {
        let value =
            json!({"apiVersion": "v1", "kind": "Boat", "metadata": {"name": "b"}, "spec": spec});
        Body::new(&value, Facet::default()).expect("a body")
    }

    fn item(name: &str) -> Value {
        json!({"name": name, "text": name.repeat(200)})
    }

    #[test]
    fn only_the_changed_bytes_are_inserted() {
        let long = "x".repeat(500);
        let cases = [
            (json!({"a": 1, "m": long, "z": 1}), json!({"a": 2, "m": long, "z": 3}), 8),
            (json!({"m": long}), json!({"a": true, "m": long}), 10),
            (json!([item("a"), item("b")]), json!([item("b"), item("a")]), 8),
            (json!([item("a"), item("b"), item("c")]), json!([item("a"), item("c")]), 4),
            (json!(format!("{long}a{long}")), json!(format!("{long}bc{long}")), 2),
            (json!({"m": long}), json!({"m": long}), 0),
        ];
        for (old, new, inserted_max) in cases {
            let old = body(&old);
            let new = body(&new);
            let splice = Splice::between(&old, &new);
            assert!(splice.inserted.len() <= inserted_max, "{splice:?}");
            assert_eq!(splice.apply(&old), Ok(new));
        }
    }

    #[test]
    fn a_malformed_splice_is_an_error() {
        let old = body(&json!(1));
        let new = body(&json!(2));
        let good = Splice::between(&old, &new);
        let with = |piece| Splice { pieces: [&good.pieces[..], &[piece]].concat(), ..good.clone() };
        let cases = [
            (with(Piece { from: u32::MAX, keep: 1, insert: 0 }), SpliceError::Range),
            (with(Piece { from: 0, keep: 999, insert: 0 }), SpliceError::Range),
            (with(Piece { from: 0, keep: 0, insert: 1 }), SpliceError::Range),
            (with(Piece { from: 0, keep: u32::MAX, insert: 0 }), SpliceError::TooLarge),
            (with(Piece { from: 0, keep: 1, insert: 0 }), SpliceError::Checksum),
            (Splice { hole: 999, ..good.clone() }, SpliceError::Range),
            (Splice { inserted: vec![0; 99].into(), ..good.clone() }, SpliceError::Range),
        ];
        for (splice, error) in cases {
            assert_eq!(splice.apply(&old), Err(error), "{splice:?}");
        }
    }
}
