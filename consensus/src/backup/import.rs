//! Copies a cluster's log into a new cluster of one member, so that a simulation can start from a
//! backup. All entries keep their index, and the base snapshot is copied too. Old membership
//! entries become blank entries.
use crate::limits::READ_BYTES_MAX;
use crate::rpc::codec::{encode_payload, encode_vote};
use crate::snapshot::StateSnapshot;
use crate::snapshot::rebuild::{io_error, save_base};
use crate::types::{MemberInfo, Membership, Payload, StoredMembership, Vote, term_of};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use store::disk::Disk;
use store::history::History;
use store::log::frame::{Frame, Kind, Position};
use store::log::{Log, Options};

/// Copies the committed entries of `from` to an empty disk, as the log of a cluster whose only
/// member is `founder`.
///
/// # Errors
/// If a disk fails, or an entry or the base snapshot cannot be read.
pub fn import_log(from: &Log, founder: &MemberInfo, to: Arc<dyn Disk>) -> io::Result<()> {
    let standalone = Membership::new(
        vec![BTreeSet::from([founder.id])],
        BTreeMap::from([(founder.id, founder.clone())]),
    );
    let standalone = standalone.map_err(io::Error::other)?;
    let log = Log::open(to, Options::default()).map_err(io::Error::other)?;
    let end = from.committed().map_or(0, |position| position.index + 1);

    // Copy the base snapshot, if the log needs one, and then the committed entries. Old memberships
    // become blank entries, so that the former members vanish and all indexes stay the same.
    let (mut next, mut term) = begin(from, &log, &standalone, founder.id)?.unwrap_or((0, 1));
    while next < end {
        let part = from.reader().entries(next, end, READ_BYTES_MAX).map_err(io::Error::other)?;
        let frames: Vec<Frame> =
            part.into_iter().map(|(frame, _)| without_members(frame)).collect();
        let Some(last) = frames.last() else {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("the log has no entry {next}"),
            ));
        };
        next = last.index + 1;
        term = last.term.max(1);
        log.append(&frames).map_err(io::Error::other)?;
    }

    // End the log with the new membership, and a vote in the last entry's term. The founder is a
    // majority by itself, so all that it has is committed.
    let (_, time, payload) = encode_payload(&Payload::Membership(standalone));
    let membership =
        Frame { index: next, term, leader: 0, time, kind: Kind::Membership, flags: 0, payload };
    log.append(&[membership])
        .and_then(|()| log.save_vote(&encode_vote(&Vote::new(term, founder.id))))
        .and_then(|()| log.save_committed(Some(Position { index: next, term, leader: 0 })))
        .and_then(|()| log.flush())
        .map_err(io::Error::other)
}

/// Copies the base snapshot if `from` no longer has its first entries. Returns the next index and
/// the current term.
fn begin(
    from: &Log,
    to: &Log,
    standalone: &Membership,
    founder: u64,
) -> io::Result<Option<(u64, u64)>> {
    if from.reader().start() == 0 {
        return Ok(None);
    }
    let base = History::open(from.reader().clone())
        .and_then(|history| history.beginning())
        .map_err(io_error)?;
    let mut snapshot = StateSnapshot::of(base.state, base.chain, &base.note)?;
    let Some(last) = snapshot.meta.last_log_id else { return Ok(None) };
    snapshot.meta.last_membership = StoredMembership::new(Some(last), standalone.clone());
    snapshot.highest_member = founder;
    save_base(&History::open(to.reader().clone()).map_err(io_error)?, &snapshot)?;
    let at = Position { index: last.index, term: term_of(&last), leader: 0 };
    to.purge(at, Some(base.chain)).map_err(io::Error::other)?;
    Ok(Some((last.index + 1, at.term)))
}

fn without_members(frame: Frame) -> Frame {
    match frame.kind {
        Kind::Membership => Frame { kind: Kind::Blank, payload: Bytes::new(), ..frame },
        _ => frame,
    }
}
