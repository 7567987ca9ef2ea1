//! `nodeSelector` and required node affinity: the labels (and name) a node must have.
use crate::cluster::NodeInfo;
use crate::pod::PodInfo;
use serde_json::Value;

pub(super) fn refusal(pod: &PodInfo, node: &NodeInfo) -> Option<String> {
    (!matches(pod, node)).then(|| "node(s) didn't match Pod's node affinity/selector".into())
}

pub(crate) fn matches(pod: &PodInfo, node: &NodeInfo) -> bool {
    api::scheduling::matches_node_selector(pod.spec(), node.name(), node.labels())
}

/// All requirements of a term hold; an empty term matches nothing.
pub(crate) fn term_matches(term: &Value, node: &NodeInfo) -> bool {
    api::scheduling::term_matches(term, node.name(), node.labels())
}
