//! The type configuration for openraft, and short names for its generic types.
pub(crate) mod runtime;

use bytes::Bytes;
use model::revision::Millis;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The identity and addresses of a member. Its id is never reused.
#[derive(
    Clone,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    rkyv::Archive,
    rkyv::Serialize,
    rkyv::Deserialize,
)]
pub struct MemberInfo {
    /// Raft's node id, counted from 1.
    pub id: u64,
    /// The name that the operator chose. A replacement may take it over.
    pub name: String,
    /// Where other members and nodes reach it: `host:port` of its QUIC endpoint.
    pub link: String,
    /// Where clients reach it: `host:port` of its API.
    pub api: String,
}

/// The bytes of one record of the log, as `model::record` makes and reads them. Encoded once, by
/// the leader.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Record {
    /// The timestamp of the entry in `bytes`, which the log stores in the frame's header.
    pub(crate) time: Millis,
    pub(crate) bytes: Bytes,
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.bytes.len())
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

// openraft requires `Serialize`. `rpc::codec` copies records unchanged and never calls it.
impl Serialize for Record {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.time.0, &*self.bytes).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Record {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (time, bytes) = <(u64, Vec<u8>)>::deserialize(deserializer)?;
        Ok(Self { time: Millis(time), bytes: bytes.into() })
    }
}

openraft::declare_raft_types!(
    /// Each term has one leader, as in standard Raft. So a term serves as an epoch, and a log id is
    /// (term, index).
    pub(crate) Types:
        D = Record,
        R = (),
        NodeId = u64,
        Node = MemberInfo,
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = crate::types::runtime::Runtime,
);

pub(crate) type Entry = openraft::alias::EntryOf<Types>;
pub(crate) type Payload = openraft::EntryPayload<Record, Membership>;
pub(crate) type LogId = openraft::alias::LogIdOf<Types>;
pub(crate) type Vote = openraft::alias::VoteOf<Types>;
pub(crate) type Membership = openraft::Membership<u64, MemberInfo>;
pub(crate) type StoredMembership = openraft::alias::StoredMembershipOf<Types>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<Types>;
pub(crate) type Term = openraft::alias::CommittedLeaderIdOf<Types>;

pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(Term::new(term), index)
}

pub(crate) fn term_of(id: &LogId) -> u64 {
    id.leader_id.term
}

pub(crate) type Snapshot<D> = openraft::storage::Snapshot<Term, Membership, D>;
