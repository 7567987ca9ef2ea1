//! The requests and responses between members. rkyv encodes them.
//!
//! These types are the protocol. A new variant goes to the end of its enum and must not make the
//! enum larger; an older member then refuses only that message. Other changes need a new version.
mod frame;
mod raft_types;

use crate::rpc::transport::RequestClass;
use crate::state::disk_alarms::DiskLevel;
use crate::types::{Entry, LogId, MemberInfo, Vote};
use bytes::Bytes;
use frame::InFrame;
pub(crate) use frame::Malformed;
use raft_types::{Converted, ENTRY_BYTES};
pub(crate) use raft_types::{
    decode_payload, decode_vote, encode_payload, encode_vote, payload_size,
};
use rkyv::with::Map;
use rkyv::{Archive, Deserialize, Serialize};
use std::ops::Range;

/// Raft's AppendEntries request. A request without entries is a heartbeat.
#[derive(Debug, PartialEq, Archive, Serialize, Deserialize)]
pub(crate) struct AppendRequest {
    /// The append stream of this request, or 0 if the request needs no ordering.
    pub(crate) stream: u64,
    /// The position of this request in its stream, from 0.
    pub(crate) sequence: u64,
    #[rkyv(with = Converted)]
    pub(crate) vote: Vote,
    #[rkyv(with = Map<Converted>)]
    pub(crate) previous: Option<LogId>,
    #[rkyv(with = Map<Converted>)]
    pub(crate) committed: Option<LogId>,
    #[rkyv(with = Map<Converted>)]
    pub(crate) entries: Vec<Entry>,
}

/// Raft's RequestVote or PreVote request.
#[derive(Debug, PartialEq, Archive, Serialize, Deserialize)]
pub(crate) struct VoteRequest {
    #[rkyv(with = Converted)]
    pub(crate) vote: Vote,
    #[rkyv(with = Map<Converted>)]
    pub(crate) last: Option<LogId>,
    pub(crate) transfer: bool,
}

/// A change of membership, asked of the leader.
#[derive(Clone, Debug, PartialEq, Archive, Serialize, Deserialize)]
pub(crate) enum MembershipChange {
    Add(MemberInfo),
    Remove(u64),
    /// Records new addresses of a member.
    Update(MemberInfo),
    /// Adds and removes in one change, so that the quorum is never smaller in between.
    Replace {
        old: u64,
        new: MemberInfo,
    },
    /// Transfers leadership to the given member, or to any other voter.
    TransferLeader(Option<u64>),
}

/// A request from one member to another.
#[derive(Debug, PartialEq, Archive, Serialize, Deserialize)]
pub(crate) enum Request {
    Append(AppendRequest),
    Vote(VoteRequest),
    PreVote(VoteRequest),
    Transfer {
        #[rkyv(with = Converted)]
        from: Vote,
        to: u64,
        #[rkyv(with = Map<Converted>)]
        last: Option<LogId>,
    },
    /// A chunk of a snapshot. The first has `offset` 0, and the last ends at `total`.
    Snapshot {
        #[rkyv(with = Converted)]
        vote: Vote,
        offset: u64,
        total: u64,
        #[rkyv(with = InFrame)]
        part: Bytes,
    },
    /// Commands for the leader, encoded as one record whose time and epoch are 0.
    Forward {
        epoch: Option<u64>,
        #[rkyv(with = InFrame)]
        record: Bytes,
    },
    ReadIndex,
    /// Asks for the last of these old entries.
    Entries(Range<u64>),
    /// Asks for a part of the newest base snapshot at one of these indexes.
    Base {
        indexes: Range<u64>,
        offset: u64,
    },
    /// The sender's disk is full, and the cluster's writes must be limited to this level.
    DiskFull(DiskLevel),
    /// Tells the leader whether clients should be sent to the sender.
    Serving(bool),
    Change(MembershipChange),
    /// Asks for the member's state hash at this log index.
    Hash {
        index: u64,
    },
    /// A majority has this hash at this index.
    MajorityHash {
        index: u64,
        hash: u128,
    },
}

impl Request {
    /// Returns the class by which the transport chooses a stream for this request.
    pub(crate) fn class(&self) -> RequestClass {
        match self {
            Self::Append(append) if append.sequence == 0 && append.entries.is_empty() => {
                RequestClass::Heartbeat
            }
            Self::Append(_) => RequestClass::Append,
            Self::Forward { .. } => RequestClass::Forward,
            Self::ReadIndex => RequestClass::ReadIndex,
            _ => RequestClass::Rare,
        }
    }
}

/// The answer to a `Request`.
#[derive(Debug, PartialEq, Archive, Serialize, Deserialize)]
pub(crate) enum Response {
    Appended,
    /// The follower lacks the previous entry. Samples of its log shorten the leader's search.
    Conflict(#[rkyv(with = Map<Converted>)] Vec<LogId>),
    /// An encoded `Excerpt`, or nothing.
    Entries(#[rkyv(with = InFrame)] Bytes),
    /// A part of a base snapshot's file. It is empty after the file's end.
    Base {
        index: u64,
        #[rkyv(with = InFrame)]
        part: Bytes,
    },
    /// The level of the member's own disk.
    DiskLevel(DiskLevel),
    HigherVote(#[rkyv(with = Converted)] Vote),
    Voted {
        #[rkyv(with = Converted)]
        vote: Vote,
        granted: bool,
        #[rkyv(with = Map<Converted>)]
        last: Option<LogId>,
    },
    Transferred {
        #[rkyv(with = Map<Converted>)]
        vote: Option<Vote>,
    },
    SnapshotInstalled {
        #[rkyv(with = Converted)]
        vote: Vote,
    },
    /// The leader has applied the commands, at or before this log index.
    Forwarded {
        index: u64,
    },
    /// The request had no effect. The sender may retry it on any member.
    NotAccepted(String),
    /// The request may have had an effect, or may still have one.
    Unknown(String),
    ReadIndex {
        index: u64,
    },
    Changed {
        id: u64,
    },
    Hash {
        hash: Option<u128>,
    },
    Refused(String),
    Acknowledged,
    /// The sender was removed from the cluster.
    Removed,
    /// The caller is from before the recovery that began this generation.
    Superseded(u64),
}

pub(crate) fn encode_request(request: &Request) -> Bytes {
    let capacity = match request {
        Request::Append(append) => {
            append.entries.iter().map(|entry| ENTRY_BYTES + payload_size(&entry.payload)).sum()
        }
        Request::Snapshot { part: bytes, .. } | Request::Forward { record: bytes, .. } => {
            bytes.len()
        }
        _ => 0,
    };
    frame::encode(request, capacity)
}

pub(crate) fn decode_request(frame: Bytes) -> Result<Request, Malformed> {
    frame::decode(frame)
}

pub(crate) fn encode_response(response: &Response) -> Bytes {
    let capacity = match response {
        Response::Entries(bytes) | Response::Base { part: bytes, .. } => bytes.len(),
        _ => 0,
    };
    frame::encode(response, capacity)
}

pub(crate) fn decode_response(frame: Bytes) -> Result<Response, Malformed> {
    frame::decode(frame)
}

#[cfg(test)]
mod tests;
