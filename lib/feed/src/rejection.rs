//! The reasons why a node's report does not become a write.
use crate::limits::{CSI_DRIVERS_MAX, CSI_TOPOLOGY_KEYS_MAX};
use api::admission::node_restriction::NodeViolation;
use api::status::Status;
use api::writes::WriteError;
use model::object::Uid;
use model::object::key::Key;
use model::revision::Revision;

/// Why a report is rejected. If the node waits for an answer, it receives the message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    // The node may not make the write.
    #[error(transparent)]
    Restricted(#[from] NodeViolation),
    #[error("node {node} may only register the Node {node}")]
    RegistersOtherObject { node: String },
    #[error("node {node} is not allowed to set {fields}")]
    ForbiddenFields { node: String, fields: String },
    #[error("node {node} may not write {key}")]
    ForeignObject { node: String, key: Key },
    #[error("{key} is not on node {node}")]
    ForeignPod { node: String, key: Key },
    #[error("node {node} was not asked to reclaim volume {volume}")]
    ForeignVolume { node: String, volume: String },
    #[error("no pod of node {node} uses {key}")]
    ForeignClaim { node: String, key: Key },
    #[error("cannot remove {0}: it has no deletionTimestamp")]
    NotTerminating(Key),

    // The report is about an object that is missing or has changed.
    #[error("{0} not found")]
    NotFound(Key),
    #[error("the Node does not exist")]
    NodeNotFound,
    #[error("{key} was recreated with uid {uid}")]
    Recreated { key: Key, uid: Uid },
    #[error("volume {volume} has changed since revision {revision}")]
    VolumeChanged { volume: String, revision: Revision },
    #[error("namespace {0} does not exist or is terminating")]
    InactiveNamespace(String),

    // The report, or the object that results from it, is invalid.
    #[error(transparent)]
    Invalid(#[from] Status),
    #[error("there is no resource {0}")]
    UnknownResource(String),
    #[error("the status of {0} is not a JSON object")]
    MalformedStatus(Key),
    #[error("the object from node {node} is not an Event with a namespace and a name")]
    MalformedEvent { node: String },
    #[error("a node may have {CSI_DRIVERS_MAX} CSI drivers with {CSI_TOPOLOGY_KEYS_MAX} keys each")]
    CsiLimitExceeded,
    #[error("{resource}: {source}")]
    UnstorableObject { resource: String, source: WriteError },
    #[error("{key}: {source}")]
    UnstorableUpdate { key: Key, source: WriteError },
}
