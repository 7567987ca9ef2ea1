//! Requests and responses between members, other than Raft's. Each request has its own stream.
pub mod standing;

use messages::NodeStream;
use model::cluster::Format;
use model::revision::Millis;
use model::usage::{TimedSample, UsageSubject};
use serde::{Deserialize, Serialize};
use standing::RecoveryClaim;
use std::fmt;

/// The first message of a stream between members.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum MemberRequest {
    /// Answered by `MemberResponse::Status`.
    Status,
    /// Adds the sender as a learner, then promotes it. Answered by `MemberResponse::Joined` when it
    /// is a voter.
    #[serde(rename_all = "camelCase")]
    Join {
        id: u64,
        name: String,
        link: String,
        api: String,
        /// The ID of the member that the sender replaces.
        replaces: Option<u64>,
        /// The highest format that the sender reads.
        format_max: Format,
        /// The sender's `NetworkChoice`, which must agree with the cluster.
        #[serde(default)]
        network: serde_json::Value,
    },
    /// Tells where the sender listens, for as long as this session lasts. Answered by
    /// `MemberResponse::Announced`.
    Announce { id: u64, link: String },
    /// Asks where the other members may be. Answered by `MemberResponse::Addresses`.
    Addresses,
    /// Relays this stream to a node.
    NodeStream { node: String, stream: NodeStream, reach: Reach },
    /// Answered by one `PresenceReport` after another, until the sender ends the stream.
    Presence,
    /// Answered by `MemberResponse::Clock`.
    Clock,
    /// Lists the receiver's node sessions. Answered by `MemberResponse::Nodes`.
    Nodes,
    /// Requests the state hash after this log index. Answered by `MemberResponse::State`.
    State { index: u64 },
    /// Requests the receiver's newest usage samples. Answered by `MemberResponse::Usage`.
    Usage(Vec<UsageSubject>),
    /// Asks whether the receiver would refuse `Recovered`. Answered by `MemberResponse::Objection`.
    Objection(RecoveryClaim),
    /// The cluster was recovered, so members of earlier generations are removed. Answered by
    /// `MemberResponse::Status`, or by `MemberResponse::Objection` if the receiver refuses.
    Recovered(RecoveryClaim),
    /// Exchanges encryption keys. Answered by `MemberResponse::Keys`.
    Keys(KeyRequest),
}

/// The answer to a `MemberRequest`.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum MemberResponse {
    Status(Box<MemberStatus>),
    Nodes(Vec<NodeSession>),
    /// The time that the member's own wall clock shows.
    Clock(Millis),
    Keys(KeyResponse),
    /// Whether the receiver's cluster runs, and does not give way to the recovered one.
    Objection(bool),
    /// The receiver's own ID.
    Announced {
        id: u64,
    },
    /// Link addresses, both recorded and announced ones.
    Addresses(Vec<String>),
    /// The state hash, or `None` if the entry is not applied yet or is too old.
    State(Option<StateAt>),
    /// One item for each subject.
    Usage(Vec<Option<TimedSample>>),
    /// The sender is now a voter, and receives the CA certificate and key (PEM).
    #[serde(rename_all = "camelCase")]
    Joined {
        authority: String,
        authority_key: String,
    },
    /// A permanent failure.
    Refused {
        why: String,
    },
    /// A temporary failure: retry.
    Retry {
        why: String,
    },
}

/// The sessions over which a member relays a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reach {
    OwnSessions,
    AnyMember,
}

/// The sessions of nodes that have begun or ended at a member since its last report.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PresenceReport {
    pub(crate) member: u64,
    pub(crate) accepts_sessions: bool,
    pub(crate) changes: Vec<PresenceChange>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PresenceChange {
    pub(crate) node: String,
    pub(crate) is_connected: bool,
    pub(crate) age_ms: u64,
}

/// Gives keys to another member, and asks for keys.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct KeyRequest {
    /// The keys that the receiver saves before it answers.
    pub(crate) add: Vec<String>,
    /// The ids of the keys that the sender lacks.
    pub(crate) want: Vec<String>,
}

impl fmt::Debug for KeyRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyRequest").field("want", &self.want).finish_non_exhaustive()
    }
}

/// The answer to a `KeyRequest`.
#[derive(Clone, Serialize, Deserialize)]
pub struct KeyResponse {
    /// The ids of the member's usable keys.
    pub(crate) held: Vec<String>,
    /// The id of the first key of its `--encryption-provider-config`.
    pub(crate) provided: Option<String>,
    /// The wanted keys that are in the member's own file. It never sends the operator's keys.
    pub(crate) wanted: Vec<String>,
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
    pub health: MemberHealth,
    pub version: String,
    /// The highest format that the member reads.
    pub format_max: Format,
    /// Whether the member knows `MemberRequest::Objection`.
    #[serde(default)]
    pub can_object: bool,
    pub pid: u32,
    /// The number of nodes that have a session with the member.
    pub nodes: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<ProblemLine>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<String>,
    /// `None` while the member starts, and from the previous version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings: Option<SharedSettings>,
}

/// The flags that all members should have alike, without their dashes. Each has its value, or a
/// digest of its file. A flag that is not set is missing.
pub type SharedSettings = std::collections::BTreeMap<String, String>;

/// A state in which an operator must act. See `rt::monitor::Problem`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProblemLine {
    pub name: String,
    pub text: String,
    pub remedy: String,
    /// The members that report it. Empty if it follows from the answers of all.
    pub members: Vec<String>,
}

impl ProblemLine {
    pub fn new(name: &str, text: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { name: name.into(), text: text.into(), remedy: remedy.into(), members: Vec::new() }
    }
}

/// Whether a member serves requests. In JSON it is `healthy`, or the reason why it is not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum MemberHealth {
    Healthy,
    /// The member has failed or does not answer, for this reason.
    #[serde(untagged)]
    Unhealthy(String),
}

impl fmt::Display for MemberHealth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Healthy => "healthy",
            Self::Unhealthy(reason) => reason,
        })
    }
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
    pub format: Format,
    pub members: Vec<MemberLine>,
    pub nodes: Vec<NodeLine>,
    /// The implementation of each part: `builtin`, `off` or another name.
    pub parts: std::collections::BTreeMap<String, String>,
    /// When a backup was last known to be complete (RFC 3339).
    pub backup: Option<String>,
    /// The states in which an operator must act. The cluster is degraded if there is one.
    pub problems: Vec<ProblemLine>,
    /// What an operator should know, but need not act on.
    pub notices: Vec<String>,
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
    pub health: MemberHealth,
    pub pid: Option<u32>,
    pub version: Option<String>,
    pub format_max: Option<Format>,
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
    pub member: String,
    /// When the session began (RFC 3339).
    pub since: String,
    pub remote: String,
    pub version: String,
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn health_is_the_word_healthy_or_a_reason() {
        let removed = MemberHealth::Unhealthy("it was removed".into());
        for (text, health) in [("healthy", MemberHealth::Healthy), ("it was removed", removed)] {
            assert_eq!(json!(health), text);
            assert_eq!(health.to_string(), text);
            assert_eq!(serde_json::from_value(json!(text)).ok(), Some(health));
        }
    }
}
