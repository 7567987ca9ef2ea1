//! Encodes objects and outcomes for snapshots and checkpoints. Numbers are little endian, and a
//! length precedes each part. The decoder checks every length. A change here requires a new version
//! of both formats.
use crate::state::StoredOutcome;
use bytes::Bytes;
use model::command::Refusal;
use model::object::key::Key;
use model::object::{Object, Uid};
use model::record;
use model::revision::{Millis, Revision};

/// The bytes cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Malformed;

/// Whether the 8 bytes after a file's magic number are a format version and its complement. No
/// checksum covers them, so each later format must write the complement where the present ones have
/// zeros. Otherwise its files count as damaged.
pub(crate) fn is_confirmed_version(bytes: &[u8]) -> bool {
    bytes.split_at_checked(4).is_some_and(|(version, complement)| {
        version.iter().map(|byte| !byte).eq(complement.iter().copied())
    })
}

/// Decodes parts from the front of a byte slice.
pub(crate) struct Decoder<'a>(pub(crate) &'a [u8]);

impl<'a> Decoder<'a> {
    pub(crate) fn take(&mut self, length: usize) -> Result<&'a [u8], Malformed> {
        let (part, rest) = self.0.split_at_checked(length).ok_or(Malformed)?;
        self.0 = rest;
        Ok(part)
    }

    pub(crate) fn u32(&mut self) -> Result<u32, Malformed> {
        Ok(u32::from_le_bytes(self.take(4)?.try_into().map_err(|_| Malformed)?))
    }

    pub(crate) fn u64(&mut self) -> Result<u64, Malformed> {
        Ok(u64::from_le_bytes(self.take(8)?.try_into().map_err(|_| Malformed)?))
    }

    pub(crate) fn u128(&mut self) -> Result<u128, Malformed> {
        Ok(u128::from_le_bytes(self.take(16)?.try_into().map_err(|_| Malformed)?))
    }

    pub(crate) fn part(&mut self) -> Result<&'a [u8], Malformed> {
        let length = self.u32()? as usize;
        self.take(length)
    }

    pub(crate) fn text(&mut self) -> Result<&'a str, Malformed> {
        std::str::from_utf8(self.part()?).map_err(|_| Malformed)
    }

    pub(crate) fn end(&self) -> Result<(), Malformed> {
        if self.0.is_empty() { Ok(()) } else { Err(Malformed) }
    }
}

pub(crate) fn put(out: &mut Vec<u8>, part: &[u8]) {
    let length = u32::try_from(part.len())
        .expect("parts are bounded by OBJECT_BYTES_MAX and the frame they came in");
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(part);
}

pub(crate) fn put_object(out: &mut Vec<u8>, object: &Object) {
    for part in [&object.key.resource, &object.key.namespace, &object.key.name] {
        put(out, part.as_bytes());
    }
    out.extend_from_slice(&object.uid.0.to_le_bytes());
    for number in [object.created.0, object.revision.0] {
        out.extend_from_slice(&number.to_le_bytes());
    }
    out.extend_from_slice(&object.hole.0.to_le_bytes());
    out.extend_from_slice(&object.hole.1.to_le_bytes());
    put(out, &object.bytes);
    let facet = record::encode_facet(&object.facet)
        .expect("a facet that was decoded from a record can be encoded");
    put(out, &facet);
}

pub(crate) fn object(parts: &mut Decoder<'_>) -> Result<Object, Malformed> {
    let key = Key::new(parts.text()?, parts.text()?, parts.text()?);
    let uid = Uid(parts.u128()?);
    let (created, revision) = (Millis(parts.u64()?), Revision(parts.u64()?));
    let hole = (parts.u32()?, parts.u32()?);
    let bytes = Bytes::copy_from_slice(parts.part()?);
    if hole.0 > hole.1 || hole.1 as usize > bytes.len() {
        return Err(Malformed);
    }
    let facet = record::decode_facet(parts.part()?).map_err(|_| Malformed)?.into();
    Ok(Object {
        hash: model::object::hash(&key, &bytes),
        key,
        uid,
        created,
        revision,
        bytes,
        hole,
        facet,
    })
}

pub(crate) fn put_outcome(out: &mut Vec<u8>, kept: &StoredOutcome) {
    let (tag, write, a, b, error) = match kept {
        StoredOutcome::Done { first, last } => (0_u8, 0, first.0, last.0, ""),
        StoredOutcome::Refused { write, refusal: Refusal::Exists } => (1, *write, 0, 0, ""),
        StoredOutcome::Refused { write, refusal: Refusal::NotFound } => (2, *write, 0, 0, ""),
        StoredOutcome::Refused { write, refusal: Refusal::Conflict { current } } => {
            (3, *write, current.0, 0, "")
        }
        StoredOutcome::Refused { write, refusal: Refusal::Malformed(error) } => {
            (4, *write, 0, 0, &**error)
        }
    };
    out.push(tag);
    out.extend_from_slice(&write.to_le_bytes());
    out.extend_from_slice(&a.to_le_bytes());
    out.extend_from_slice(&b.to_le_bytes());
    put(out, error.as_bytes());
}

pub(crate) fn outcome(parts: &mut Decoder<'_>) -> Result<StoredOutcome, Malformed> {
    let tag = parts.take(1)?[0];
    let write = parts.u32()?;
    let (a, b, error) = (parts.u64()?, parts.u64()?, parts.text()?);
    let refused = |refusal| Ok(StoredOutcome::Refused { write, refusal });
    match tag {
        0 => Ok(StoredOutcome::Done { first: Revision(a), last: Revision(b) }),
        1 => refused(Refusal::Exists),
        2 => refused(Refusal::NotFound),
        3 => refused(Refusal::Conflict { current: Revision(a) }),
        4 => refused(Refusal::Malformed(error.into())),
        _ => Err(Malformed),
    }
}
