//! Requests and responses between members, other than Raft's. Each request has its own stream.
use link::message::NodeStream;
use model::usage::{TimedSample, UsageSubject};
use serde::{Deserialize, Serialize};

/// The first message of a stream between members.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum MemberRequest {
    /// Answered by `MemberResponse::Status`.
    Status,
    /// Adds the sender as a learner, then promotes it. Answered by `MemberResponse::Joined` when it
    /// is a voter.
    #[serde(rename = "enter", rename_all = "camelCase")]
    Join {
        id: u64,
        name: String,
        link: String,
        api: String,
        /// The ID of the member that the sender replaces.
        #[serde(default)]
        replaces: Option<u64>,
    },
    /// Relays this stream to a node that has a session with the receiver.
    NodeStream { node: String, stream: NodeStream },
    /// Lists the receiver's node sessions. Answered by `MemberResponse::Nodes`.
    Nodes,
    /// Requests the state hash after this log index. Answered by `MemberResponse::State`.
    State { index: u64 },
    /// Requests the newest usage samples from the leader. Answered by `MemberResponse::Usage`.
    Usage(Vec<UsageSubject>),
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum MemberResponse {
    Status(Box<MemberStatus>),
    Nodes(Vec<NodeSession>),
    /// `None` if the entry is not applied yet or is too old.
    State(Option<StateAt>),
    /// One item for each subject; `None` if the member is not the leader.
    Usage(Option<Vec<Option<TimedSample>>>),
    /// The sender is now a voter, and receives the CA certificate and key (PEM).
    #[serde(rename = "taken", rename_all = "camelCase")]
    Joined {
        authority: String,
        authority_key: String,
    },
    /// A permanent failure.
    Refused {
        why: String,
    },
    /// A temporary failure: retry.
    #[serde(rename = "later")]
    Retry {
        why: String,
    },
}

/// A member's role, progress and health.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberStatus {
    pub id: u64,
    pub name: String,
    pub role: String,
    pub term: u64,
    pub leader: Option<u64>,
    pub last_index: u64,
    pub applied_index: u64,
    pub revision: u64,
    /// `well`, or a description of the failure.
    pub health: String,
    pub version: String,
    pub pid: u32,
    /// How many nodes have a session with it.
    pub nodes: u64,
}

/// A member's state hash after one entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StateAt {
    pub hash_index: u64,
    pub hash_revision: u64,
    pub hash: String,
}

/// What `rutter status` prints.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterStatus {
    pub cluster: String,
    /// The member that served the request.
    pub asked: String,
    pub leader: Option<String>,
    pub term: u64,
    pub revision: u64,
    /// The newest entry's timestamp (RFC 3339).
    pub time: String,
    pub objects: u64,
    pub members: Vec<MemberLine>,
    pub nodes: Vec<NodeLine>,
    /// The implementation of each part: `builtin`, `off` or another name.
    #[serde(default)]
    pub parts: std::collections::BTreeMap<String, String>,
}

/// A member's own status (absent if it did not respond), and its state hash at the newest entry
/// that all responding members have applied.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberLine {
    pub id: u64,
    pub name: String,
    pub link: String,
    pub api: String,
    pub voter: bool,
    pub role: String,
    /// `well`, or why the member is unhealthy or unreachable.
    pub health: String,
    pub pid: Option<u32>,
    pub version: Option<String>,
    pub term: Option<u64>,
    pub last_index: Option<u64>,
    pub applied_index: Option<u64>,
    pub revision: Option<u64>,
    pub hash_index: Option<u64>,
    pub hash_revision: Option<u64>,
    pub hash: Option<String>,
}

/// A node that is registered, and its session if it has one.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeLine {
    pub name: String,
    pub session: Option<NodeSession>,
}

/// A node's session with a member.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeSession {
    pub node: String,
    /// RFC 3339.
    pub since: String,
    pub remote: String,
    pub version: String,
}
