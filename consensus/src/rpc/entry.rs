//! Converts a frame of the store's log into a Raft entry.
use crate::rpc::codec::decode_payload;
use crate::types::{Entry, log_id};
use std::io;
use store::log::frame::{Frame, Kind};

/// Decodes a frame of the log as a Raft entry.
///
/// # Errors
/// If the frame's payload is not a Raft payload.
pub(crate) fn entry_of(frame: Frame) -> io::Result<Entry> {
    let kind = match frame.kind {
        Kind::Normal => 1,
        Kind::Membership => 2,
        _ => 0,
    };
    let payload = decode_payload(kind, frame.time, frame.payload).map_err(io::Error::other)?;
    Ok(Entry { log_id: log_id(frame.term, frame.index), payload })
}
