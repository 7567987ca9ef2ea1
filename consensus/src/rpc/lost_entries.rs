//! Detects a leader that lacks committed entries. Raft excludes that, unless a member has started
//! from an older copy of its directory and has voted again. This member may then have the only copy
//! of acknowledged writes, so it stops before Raft would overwrite them.
use crate::rpc::codec::{AppendRequest, decode_vote};
use crate::types::{Payload, term_of};
use store::log::Log;

/// Returns the index of a committed entry that a leader of the current or a later term contradicts.
pub(crate) fn contradicted(log: &Log, append: &AppendRequest) -> Option<u64> {
    // Only one entry is compared: the last that the leader sends although it is committed here, or
    // else the one that the append continues.
    let committed = log.committed()?;
    let repeated = append.entries.iter().take_while(|entry| entry.log_id.index <= committed.index);
    let repeated = repeated.last();
    let last = repeated.map(|entry| entry.log_id).or(append.previous)?;
    // Raft may replace an uncommitted entry. And an append that continues exactly at the committed
    // entry agrees with it, so the log need not be read.
    let continues_committed =
        repeated.is_none() && (last.index, term_of(&last)) == (committed.index, committed.term);
    if last.index > committed.index || continues_committed {
        return None;
    }

    // An entry that is no longer retained cannot be compared.
    let own = log.reader().entry(last.index).ok()??;
    // A restored member may also use a term a second time.
    let record = repeated.map(|entry| match &entry.payload {
        Payload::Normal(record) => Some(&record.bytes),
        Payload::Blank | Payload::Membership(_) => None,
    });
    if own.term == term_of(&last) && record.is_none_or(|record| record == own.record()) {
        return None;
    }
    // Raft rejects a deposed leader, whose entries may differ.
    let voted = decode_vote(log.vote().into()).ok()?;
    (append.vote.leader_id.term >= voted.leader_id.term).then_some(last.index)
}
