//! Keeps a member's vote on disk, so that it never votes twice in one term (Raft, section 5.2).
//!
//! Two votes in one term could give two candidates a majority, and two leaders would overwrite each
//! other's entries. openraft refuses a second candidate while it knows the first vote. This module
//! makes it know that vote after a crash too: the vote is durable before the member responds, and
//! it is read again at each start.
use crate::raft::flush::{FlushQueue, until_durable};
use crate::rpc::codec::{decode_vote, encode_vote};
use crate::types::Vote;
use std::io;
use store::log::Log;

/// Appends the vote to the log and waits until it is durable.
pub(super) async fn save(log: &Log, queue: &FlushQueue, vote: &Vote) -> io::Result<()> {
    let before = load(log)?.map_or(0, |before| before.leader_id.term);
    assert!(before <= vote.leader_id.term, "a member's term never decreases");
    log.save_vote(&encode_vote(vote)).map_err(io::Error::other)?;
    until_durable(queue).await
}

/// Returns the last saved vote, or `None` if the member has never voted.
pub(super) fn load(log: &Log) -> io::Result<Option<Vote>> {
    let bytes = log.vote();
    if bytes.is_empty() {
        return Ok(None);
    }
    decode_vote(bytes.into()).map(Some).map_err(io::Error::other)
}
