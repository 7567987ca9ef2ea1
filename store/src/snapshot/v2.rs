//! Reads the items of versions 1 and 2, which base snapshots and backups may still have.
use super::items::{ArchivedStateSummary, ObjectItem, StateSummary};
use crate::encoding::{Decoder, Malformed};
use crate::state::StoredOutcome;
use model::command::Refusal;
use model::object::Object;
use model::revision::Revision;
use rkyv::rancor::Failure;

/// Reads the summary. Its numbers lie as in the archive of version 3, without a length before them.
pub(super) fn summary(parts: &mut Decoder<'_>) -> Result<StateSummary, Malformed> {
    rkyv::from_bytes(parts.take(size_of::<ArchivedStateSummary>())?).map_err(|Failure| Malformed)
}

pub(super) fn object(parts: &mut Decoder<'_>) -> Result<Object, Malformed> {
    let item = ObjectItem {
        resource: parts.text()?,
        namespace: parts.text()?,
        name: parts.text()?,
        uid: parts.u128()?,
        created: parts.u64()?,
        revision: parts.u64()?,
        hole: [parts.u32()?, parts.u32()?],
        bytes: parts.part()?,
        facet: parts.part()?,
    };
    item.to_object()
}

pub(super) fn outcome(parts: &mut Decoder<'_>) -> Result<StoredOutcome, Malformed> {
    let tag = parts.take(1)?[0];
    let write = parts.u32()?;
    let a = parts.u64()?;
    let b = parts.u64()?;
    let error = parts.text()?;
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
