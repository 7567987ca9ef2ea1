//! The rules of NodeRestriction that a node can break both over HTTPS and in a report.
use core::net::IpAddr;

/// The label of a Node whose pods get addresses regardless of pod CIDRs, as from some CNI plug-ins.
pub(super) const ANY_POD_ADDRESS: &str = "node-restriction.kubernetes.io/any-pod-address";
/// The label of a Node that may write any Event.
pub(super) const ANY_EVENT: &str = "node-restriction.kubernetes.io/any-event";

/// Why a node may not make a write. `node` is the name of the writer, and `labels` is a list with
/// commas.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NodeViolation {
    #[error("node {node:?} is not allowed to modify node {other:?}")]
    OtherNode { node: String, other: String },
    #[error("node {node:?} is not allowed to create pods with a non-nil configSource")]
    SetsConfigSource { node: String },
    #[error("node {node:?} is not allowed to update configSource to a new non-nil configSource")]
    ChangesConfigSource { node: String },
    #[error("node {node:?} is not allowed to set the following labels: {labels}")]
    SetsLabels { node: String, labels: String },
    #[error("is not allowed to modify labels: {labels}")]
    ChangesLabels { labels: String },
    #[error("node {node:?} is not allowed to modify the annotation {annotation}")]
    ChangesAnnotation { node: String, annotation: String },
    #[error("node {node:?} is not allowed to modify taints")]
    ChangesTaints { node: String },
    #[error("node {node:?} is not allowed to modify ownerReferences")]
    ChangesOwners { node: String },
    #[error(
        "node {node:?} is not allowed to set {field}: the cluster chooses the range of its pods"
    )]
    SetsPodCidr { node: String, field: &'static str },
    #[error("{address:?} is not a valid address for a node or a pod")]
    UnroutableAddress { address: String },
    #[error(
        "node {node:?} may not report the pod address {address}, which is in the podCIDR of node \
         {owner:?}; the label {ANY_POD_ADDRESS}=true on Node {node} allows it"
    )]
    ForeignPodAddress { node: String, address: IpAddr, owner: String },
    #[error(
        "node {node:?} may not change an Event that it has not reported; the label \
         {ANY_EVENT}=true on its Node allows it"
    )]
    ChangesForeignEvent { node: String },
    #[error(
        "node {node:?} may not report an Event from another host; the label {ANY_EVENT}=true on \
         its Node allows it"
    )]
    ReportsForeignEvent { node: String },
}
