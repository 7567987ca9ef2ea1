//! Runs the hollow nodes of a fork, in the process of its first member.
//!
//! `rutter up` adds no real node to a fork. A hollow node keeps the labels, size and devices of its
//! original, and reports no usage. Pods that were running stay so. Logs, exec and port-forward are
//! refused.
use api::typed::core_v1::{Node, Pod};
use control::member::RunningMember;
use link::error::LinkError;
use link::quic::Endpoint;
use model::object::Object;
use std::sync::Arc;
use store::view::View;

/// Starts an agent for each node that was ready when the cluster was forked. They end with the
/// process. In any other cluster or member, this does nothing.
pub(crate) async fn start(member: &RunningMember, name: &str) {
    if name != control::recovery::fork::MEMBER {
        return;
    }
    let view = member.member().view();
    for node in control::recovery::fork::hollow_nodes(&view) {
        if let Err(error) = start_agent(member, &view, node).await {
            let node = &*node.key.name;
            tracing::warn!(node, %error, "cannot start a hollow node; it will become not ready");
        }
    }
}

async fn start_agent(member: &RunningMember, view: &View, node: &Object) -> Result<(), LinkError> {
    let endpoint =
        Endpoint::dial(&control::recovery::fork::node_identity(&member.authority(), node)?)?;
    let pods = view.list_by_field(Pod::RESOURCE, "spec.nodeName", &node.key.name);
    let pods: Vec<_> = pods.map(|pod| pod.value()).collect();
    let node = node.value();
    let members = vec![member.link().to_string()];
    let run_time = node::hollow::RunTime::default();
    let agent =
        node::hollow::agent(Node::new(&node), &pods, run_time, members, Arc::new(endpoint), None);
    rt::spawn("hollow node", agent.await.run());
    Ok(())
}
