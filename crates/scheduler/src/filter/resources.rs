//! What the pods on a node request together may not exceed what it can give.
use crate::cluster::{Node, requests};
use crate::pod::PodInfo;

pub(super) fn refusals(pod: &PodInfo, node: &Node) -> Vec<String> {
    let lacks = requests(&pod.object).filter(|(resource, amount)| i128::from(*amount) > node.free(resource));
    let text = |resource: &str| match resource {
        "pods" => "Too many pods".to_owned(),
        _ => format!("Insufficient {resource}"),
    };
    lacks.map(|(resource, _)| text(resource)).collect()
}
