//! The messages between a node and a member, and the headers of streams. Each message is one frame
//! of JSON, except for a compressed batch; objects are embedded unchanged.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
mod batch;
mod features;
pub mod frame;
mod kubelet_port;
pub mod limits;
mod text_difference;
pub mod volume_copy;

pub use batch::pack;
pub use features::Features;
pub use kubelet_port::{Access, Credential, PortRequest, PortResponse, Subresource};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
pub use text_difference::TextDifference;

use crate::frame::FrameError;

/// Node to member, on the session's first stream.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum FromNode {
    /// Opens the session. `seen` is the last revision that the node has applied; 0 on a first
    /// start.
    Hello {
        node: String,
        seen: u64,
        version: String,
        features: Features,
        /// The features whose objects the node has, as of `seen`. If the session has another one,
        /// the member sends all objects.
        seen_features: Features,
        /// The position of the `Through` that named `seen`, or of a later one. If the member's log
        /// does not have it, the member sends all objects.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        position: Option<LogPosition>,
        /// The newest generation that the node has followed. It refuses members of an earlier one.
        generation: u64,
    },
    /// Replaces `Hello` on a connection that the member has requested with `NodeStream::Connect`.
    /// Answered by a `StreamReply`. The connection then carries only the member's streams.
    ForStreams,
    /// Creates or updates the Node object: metadata, status, and the spec of a new Node.
    Register { object: Box<RawValue> },
    /// The status of an object as the node observes it: `status` replaces the status of the live
    /// object if its uid matches. Answered by `Reported` with the same `id`.
    Status {
        id: u64,
        resource: String,
        namespace: String,
        name: String,
        uid: String,
        status: Box<RawValue>,
    },
    /// The pod's containers were removed, so the terminating pod can be deleted.
    Removed { id: u64, namespace: String, name: String, uid: String },
    /// The node has applied the reclaim policy of a released PersistentVolume as it was at
    /// `revision`. There is no answer: the node repeats the work while
    /// the volume asks for it.
    Reclaimed { name: String, revision: u64, result: Result<(), String> },
    /// All CSI drivers that have registered with the node, for its CSINode. It is not answered.
    CsiDrivers { drivers: Vec<CsiNodeDriver> },
    /// The node has grown the volume of the claim `uid` to `capacity`. There is no answer: the node
    /// repeats the work while the claim is smaller than its volume.
    Expanded { namespace: String, name: String, uid: String, capacity: String },
    /// A Kubernetes Event to be recorded.
    Event { object: Box<RawValue> },
    /// Requests a service account token bound to a pod on this node, for a volume. An empty
    /// audience means the API server. Answered by `Token` with the same `id`.
    Token { id: u64, namespace: String, pod: String, uid: String, audience: String, seconds: u64 },
    /// The CPU and memory usage of the node and its pods. It is not answered.
    Usage(model::usage::UsageReport),
    /// The node has read a `Through` whose position has this revision. It is not answered.
    Received { revision: u64 },
    /// Tests whether the member is reachable.
    Ping { sent: u64 },
    /// An `Edit` did not fit the node's copy of the object. The member ends the session, and the
    /// node asks for all objects in its next one.
    Resync,
}

/// A service account token for a pod's volume.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuedToken {
    pub token: String,
    pub expires: model::revision::Millis,
}

/// An entry of the log, and the hash of the log up to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPosition {
    pub index: u64,
    pub chain: String,
    /// The revision after the entry.
    pub revision: u64,
}

/// A pod and its `resourceVersion`.
#[derive(Debug, Serialize, Deserialize)]
pub struct PodVersion {
    pub namespace: String,
    pub name: String,
    pub revision: u64,
}

/// What a CSI driver says about its node (CSI: `NodeGetInfo`).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CsiNodeDriver {
    pub name: String,
    pub node_id: String,
    /// The number of volumes that can be attached, if there is a limit.
    pub volumes_max: Option<u32>,
    /// Labels for the Node.
    pub topology: BTreeMap<String, String>,
}

/// A node's request to check or renew its certificate, on a separate stream.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RenewalRequest {
    /// A new public key (PEM), to request renewal.
    pub public_key: Option<String>,
    pub trust: NodeTrust,
}

/// Which CA a node uses.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeTrust {
    /// The fingerprint of the CA of the node's saved certificate.
    pub authority: String,
    /// The header of the key for which the node has renewed its pods' tokens.
    pub token_header: Option<String>,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum RenewalResponse {
    /// The renewed certificate if one was requested, the trusted CAs (both PEM), and the text with
    /// which new service account tokens begin.
    #[serde(rename_all = "camelCase")]
    Checked { certificate: Option<String>, authority: String, token_header: String },
    /// The cluster has no Node object of this name yet: ask again.
    NotRegistered,
    /// The Node object was deleted: the machine needs a new token to come back.
    Deleted,
}

/// Member to node, on the session's first stream.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ToNode {
    /// The session is established, and the changes after `seen` follow. With `full`, all objects
    /// follow, and the node drops any others. This is always so for the
    /// objects other than Services, EndpointSlices and routes.
    Welcome {
        member: String,
        full: bool,
        cluster_domain: String,
        /// The features that both the member and the node have.
        features: Features,
        /// The cluster's generation, which grows with each recovery.
        generation: u64,
    },
    /// This member takes no session now. `leader` is a link address, which the node may not know.
    Elsewhere {
        leader: Option<String>,
        generation: u64,
    },
    /// The link addresses of all members, after `Welcome` and after each change.
    Members {
        links: Vec<String>,
        /// How often the node checks that it hears this member. `None` if there is no other.
        check_ms: Option<u64>,
    },
    /// The node should continue with the member at this link address, if it can connect to it
    /// within `limits::MOVE_MAX`.
    Move {
        to: String,
    },
    /// The full state of an object that this node needs.
    Set {
        resource: String,
        object: Box<RawValue>,
    },
    /// The new state of an object, as its difference from the text that the node has.
    Edit {
        resource: String,
        namespace: String,
        name: String,
        difference: TextDifference,
    },
    /// The messages of a frame that [`pack`] has compressed.
    #[serde(skip)]
    Batch(Vec<ToNode>),
    /// These pods are as the node has them, so a session that resumes does not send them again.
    Unchanged {
        pods: Vec<PodVersion>,
    },
    /// The object was deleted, or this node no longer needs it.
    Gone {
        resource: String,
        namespace: String,
        name: String,
    },
    /// All changes up to `revision` have been sent.
    Through {
        revision: u64,
        /// No object that was sent is newer than this.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        position: Option<LogPosition>,
    },
    /// The result of a `Status` or `Removed`. `revision` is 0 after an error.
    Reported {
        id: u64,
        revision: u64,
        result: Result<(), String>,
    },
    /// The requested token, or why it was refused.
    Token {
        id: u64,
        result: Result<IssuedToken, String>,
    },
    Pong {
        sent: u64,
    },
}

impl ToNode {
    /// Reads one frame.
    ///
    /// # Errors
    /// If the frame is neither a message nor a batch of messages.
    pub fn decode(frame: &[u8]) -> Result<Self, FrameError> {
        let parse = |text: &[u8]| {
            serde_json::from_slice(text).map_err(|error| FrameError::Malformed(error.to_string()))
        };
        let Some(lines) = batch::unpack(frame)? else { return parse(frame) };
        let lines = std::str::from_utf8(&lines)
            .map_err(|error| FrameError::Malformed(error.to_string()))?;
        lines.lines().map(|line| parse(line.as_bytes())).collect::<Result<_, _>>().map(Self::Batch)
    }
}

/// The first frame of a stream that a member opens to a node. It selects the protocol of the
/// stream.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum NodeStream {
    Pod(PodStream),
    /// Answered like `Metrics`, with an empty page. That shows that the node still has the session.
    Check {
        /// The namespace against whose share of streams it counts.
        namespace: Option<String>,
    },
    /// Answered by a `StreamReply`, then one frame with the page that the node's kubelet port has
    /// at `path`.
    Metrics {
        path: String,
    },
    /// A step of `volume_copy`, which members pass on unread. Answered like `Metrics`.
    VolumeCopy(serde_json::Value),
    /// Asks the node for a further connection, to the member at this link address. Answered by a
    /// `StreamReply` when that member has accepted it.
    ///
    /// This needs no feature: a node or a relaying member that does not know it fails only this
    /// stream, and the member then has its streams relayed.
    Connect {
        link: String,
    },
}

/// A stream request for a pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodStream {
    pub namespace: String,
    pub pod: String,
    pub uid: String,
    pub what: StreamKind,
}

/// What follows the `StreamReply`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamKind {
    /// The text of a container's log.
    Logs {
        container: String,
        follow: bool,
        previous: bool,
        timestamps: bool,
        tail_lines: Option<u64>,
        since_seconds: Option<u64>,
        /// Milliseconds since the epoch.
        since_time: Option<u64>,
        limit_bytes: Option<u64>,
    },
    /// Channel frames both ways: channel (u8: 0 stdin, 1 stdout, 2 stderr, 3 exit, 4 resize, 255
    /// end of a channel), length (u32, big endian), bytes. Channel 3 carries
    /// `ExecExit` once, at the end.
    Exec { container: String, command: Vec<String>, stdin: bool, tty: bool },
    /// As `Exec`, but connected to the container's main process.
    Attach { container: String, stdin: bool, tty: bool },
    /// The bytes of one TCP connection to the pod's port, both ways.
    Forward {
        port: u16,
        /// A reset by the pod ends the stream in order. Otherwise it breaks the stream.
        #[serde(default)]
        reset_is_end: bool,
    },
    /// As `Forward`, but to the pod's address and never to its loopback address.
    Proxy { port: u16 },
}

/// The first frame back on a node stream.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum StreamReply {
    Ready,
    /// `code` is an HTTP status: 404 no such container, 400 not running, 500 the runtime failed.
    Refused {
        code: u16,
        message: String,
    },
}

/// How an exec ended: the command's exit code, or why it could not run at all.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "ExitFields", into = "ExitFields")]
pub struct ExecExit(pub Result<i32, String>);

/// A pod's shim writes this form, and keeps running through upgrades. The API server reads it.
#[derive(Serialize, Deserialize)]
struct ExitFields {
    code: i32,
    error: String,
}

impl From<ExitFields> for ExecExit {
    fn from(ExitFields { code, error }: ExitFields) -> Self {
        Self(if error.is_empty() { Ok(code) } else { Err(error) })
    }
}

impl From<ExecExit> for ExitFields {
    fn from(ExecExit(result): ExecExit) -> Self {
        Self { code: *result.as_ref().unwrap_or(&0), error: result.err().unwrap_or_default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exit_keeps_the_form_that_running_shims_write() {
        for (result, json) in
            [(Ok(7), r#"{"code":7,"error":""}"#), (Err("no".into()), r#"{"code":0,"error":"no"}"#)]
        {
            let exit = ExecExit(result);
            assert_eq!(serde_json::to_string(&exit).expect("encodes"), json);
            assert_eq!(serde_json::from_str(json).ok(), Some(exit));
        }
    }
}
