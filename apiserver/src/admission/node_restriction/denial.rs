//! The ways in which a node's request over HTTPS can break the rules of NodeRestriction.
use api::admission::node_restriction::NodeViolation;
use api::admission::request::AdmissionRequest;
use api::kinds::core::pod::references::MIRROR;
use api::status::Status;

/// The namespace of the Leases with which nodes show that they are alive.
pub(super) const LEASES: &str = "kube-node-lease";

/// Why a node may not make a request. `node` is the name of that node.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Denial<'a> {
    /// The request breaks a rule that also applies to the reports of agents.
    #[error(transparent)]
    Shared(#[from] NodeViolation),
    #[error("node {node:?} is not allowed to add finalizers")]
    AddsFinalizer { node: &'a str },

    // These requests are allowed for a kubelet, but not for Rutter's agent.
    #[error(
        "a Rutter agent cannot create its Node through the API; it must register with a join \
         token"
    )]
    AgentCreatesNode,
    #[error("a Rutter agent creates no {plural}")]
    AgentCreatesObject { plural: &'a str },
    #[error("a Rutter agent renews its certificate over its session")]
    AgentRequestsCertificate,

    // These rules apply to a new pod.
    #[error("pod does not have {MIRROR:?} annotation, node {node:?} can only create mirror pods")]
    NoMirrorPod { node: &'a str },
    #[error("node {node:?} can only create pods with spec.nodeName set to itself")]
    CreatesForeignPod { node: &'a str },
    #[error("node {node:?} can not create pods that reference {objects}")]
    PodHasReferences { node: &'a str, objects: &'static str },
    #[error("node {node:?} can only create pods with an owner reference set to itself")]
    NotOwner { node: &'a str },
    #[error("node {node:?} can only create pods with a single owner reference set to itself")]
    SeveralOwners { node: &'a str },
    #[error("node {node:?} can only create pods with a controller owner reference set to itself")]
    NotController { node: &'a str },
    #[error("node {node:?} must not set blockOwnerDeletion on an owner reference")]
    BlocksOwnerDeletion { node: &'a str },
    #[error("the Node {node:?} does not exist")]
    OwnerNotFound { node: &'a str },
    #[error("node {node} UID mismatch: expected {named} got {stored}")]
    WrongOwnerUid { node: &'a str, named: String, stored: String },

    // These rules apply to an existing pod.
    #[error(
        "unexpected operation \"UPDATE\", node {node:?} can only create and delete mirror pods"
    )]
    UpdatesPod { node: &'a str },
    #[error("unexpected pod subresource {0:?}, only 'status' and 'eviction' are allowed")]
    PodSubresource(&'a str),
    #[error("node {node:?} can only update pod status for pods with spec.nodeName set to itself")]
    UpdatesForeignPod { node: &'a str },
    #[error("node {node:?} cannot update labels through pod status")]
    ChangesPodLabels { node: &'a str },
    #[error("node {node:?} cannot add or remove the {MIRROR:?} annotation")]
    ChangesMirrorAnnotation { node: &'a str },
    #[error("node {node:?} cannot update resource claim statues")]
    ChangesResourceClaims { node: &'a str },
    #[error("node {node:?} cannot update extended resource claim status")]
    ChangesExtendedResourceClaim { node: &'a str },
    #[error("node {node} can only evict pods with spec.nodeName set to itself")]
    EvictsForeignPod { node: &'a str },
    #[error("node {node:?} can only delete pods with spec.nodeName set to itself")]
    DeletesForeignPod { node: &'a str },

    // These rules apply to the other kinds.
    #[error("can only access leases in the {LEASES:?} system namespace")]
    LeaseNamespace,
    #[error("can only access node lease with the same name as the requesting node")]
    ForeignLease,
    #[error("can only access CSINode with the same name as the requesting node")]
    ForeignCsiNode,
    #[error("can only create ResourceSlice with the same NodeName as the requesting node")]
    CreatesForeignSlice,
    #[error("can only delete ResourceSlice with the same NodeName as the requesting node")]
    DeletesForeignSlice,
    #[error("may only update PVC status")]
    WritesVolumeClaim,
    #[error(
        "node {node:?} is not allowed to update fields other than status.quantity and \
         status.conditions"
    )]
    VolumeClaimStatus { node: &'a str },
    #[error("unable to parse csr: PEM block type must be CERTIFICATE REQUEST")]
    UnreadableCertificateRequest,
    #[error("can only create a node CSR with CN=system:node:{node}")]
    ForeignCertificate { node: &'a str },
}

impl Denial<'_> {
    /// Returns the error for the client: 404 for a missing Node, and otherwise 403.
    pub(super) fn into_status(self, request: &AdmissionRequest<'_>) -> Status {
        let kind = request.kind;
        match self {
            Self::OwnerNotFound { node } => Status::not_found("", "nodes", node),
            _ => Status::forbidden(&kind.group, &kind.plural, request.name, &self.to_string()),
        }
    }
}
