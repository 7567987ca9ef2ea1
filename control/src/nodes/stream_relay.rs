//! Opens streams to nodes for the API server: logs, exec, attach, port-forward and metrics. A
//! stream uses the node's session with this member, or is relayed by the leader.
use crate::limits::{POD_STREAM_START_MAX, POD_STREAMS_MAX, REQUEST_TIMEOUT};
use crate::member_protocol::MemberRequest;
use crate::nodes::Nodes;
use crate::nodes::evictable_stream::EvictableStream;
use api::status::Status;
use api::typed::core_v1::Node;
use apiserver::http::request::Duplex;
use bytes::Bytes;
use feed::report::uses_link;
use futures::FutureExt;
use futures::future::BoxFuture;
use link::error::LinkError;
use link::session::{Receiver, Sender};
use messages::PodStream;
use messages::{NodeStream, StreamReply};
use rt::fair::{Slot, Slots};
use std::time::Duration;

impl apiserver::state::nodes::Nodes for Nodes {
    fn open(
        &self,
        node: &str,
        stream: PodStream,
    ) -> BoxFuture<'static, Result<Box<dyn Duplex>, Status>> {
        let nodes = self.clone();
        let node = node.to_owned();
        async move {
            let (sender, receiver, slot) = nodes.open_ready(&node, NodeStream::Pod(stream)).await?;
            Ok(Box::new(EvictableStream::new(sender, receiver, slot)) as Box<dyn Duplex>)
        }
        .boxed()
    }

    fn metrics(&self, node: &str, path: &str) -> BoxFuture<'static, Result<Bytes, Status>> {
        let nodes = self.clone();
        let node = node.to_owned();
        let head = NodeStream::Metrics { path: path.to_owned() };
        async move {
            let (_sender, mut receiver, slot) = nodes.open_ready(&node, head).await?;
            receiver.allow_large_frames();
            let page = rt::timeout(REQUEST_TIMEOUT, slot.run(receiver.frame())).await.flatten();
            let page = page.transpose().map_err(|error| unavailable(&node, &error))?;
            let missing = || Status::unavailable(format!("node {node} did not send its metrics"));
            page.flatten().ok_or_else(missing)
        }
        .boxed()
    }
}

impl Nodes {
    /// Relays another member's stream to a node that is connected to this member.
    pub(crate) async fn relay(
        &self,
        node: &str,
        stream: NodeStream,
        sender: Sender,
        receiver: Receiver,
    ) -> Result<(), LinkError> {
        let mut client = tokio::io::join(receiver, sender);
        let mut node = match self.open_direct(node, &stream).await {
            Ok((sender, receiver, slot)) => EvictableStream::new(sender, receiver, slot),
            Err(status) => {
                let code = status.code;
                let message = status.message.clone();
                return client.writer_mut().json(&StreamReply::Refused { code, message }).await;
            }
        };
        // Each direction closes independently; an error closes both.
        let copied = tokio::io::copy_bidirectional(&mut client, &mut node).await;
        copied.map(|_| ()).map_err(|error| LinkError::Closed(error.to_string()))
    }

    async fn open_ready(&self, node: &str, head: NodeStream) -> Result<OpenedStream, Status> {
        let unavailable = |error| unavailable(node, &error);
        let late = |wait: Duration| {
            Status::unavailable(format!("node {node} did not answer in {} seconds", wait.as_secs()))
        };
        let wait =
            if matches!(head, NodeStream::Pod(_)) { POD_STREAM_START_MAX } else { REQUEST_TIMEOUT };
        let opened = rt::timeout(REQUEST_TIMEOUT, self.open_any(node, head)).await;
        let (sender, mut receiver, slot) = opened.ok_or_else(|| late(REQUEST_TIMEOUT))??;

        let reply = rt::timeout(wait, slot.run(receiver.json::<StreamReply>()))
            .await
            .ok_or_else(|| late(wait))?;
        match reply.ok_or_else(|| too_many_streams(node))?.map_err(unavailable)? {
            Some(StreamReply::Ready) => Ok((sender, receiver, slot)),
            Some(StreamReply::Refused { code, message }) => Err(refused(code, message)),
            None => Err(unavailable(LinkError::Closed("the stream ended without a reply".into()))),
        }
    }

    async fn open_any(&self, node: &str, head: NodeStream) -> Result<OpenedStream, Status> {
        let relayed = self.table.get(node).is_none() && self.member.leading().is_none();
        let (true, Some(peers), Some(leader)) = (relayed, &self.peers, self.leader_address())
        else {
            return self.open_direct(node, &head).await;
        };
        let slot = acquire(&self.relayed, node, &head)?;
        let request = MemberRequest::NodeStream { node: node.to_owned(), stream: head };
        let (sender, receiver) =
            peers.open(&leader, &request).await.map_err(|error| unavailable(node, &error))?;
        Ok((sender, receiver, slot))
    }

    /// Opens a stream on the node's session with this member.
    async fn open_direct(&self, node: &str, head: &NodeStream) -> Result<OpenedStream, Status> {
        let unavailable = |error| unavailable(node, &error);
        let connected = self.table.get(node).ok_or_else(|| self.no_session(node))?;
        let slot = acquire(&connected.streams, node, head)?;
        let (mut sender, receiver) = connected.session.open().await.map_err(unavailable)?;
        sender.json(head).await.map_err(unavailable)?;
        Ok((sender, receiver, slot))
    }

    fn no_session(&self, node: &str) -> Status {
        let view = self.member.view();
        if view.get(Node::RESOURCE, "", node).is_some_and(|object| !uses_link(object)) {
            return Status::unavailable(format!(
                "node {node} has no Rutter agent, and kubelets are not supported: logs, exec, \
                 port-forward, proxies and metrics need `rutter node` on that machine"
            ));
        }
        Status::unavailable(format!(
            "node {node} has no session with the cluster; check that its agent is running"
        ))
    }
}

type OpenedStream = (Sender, Receiver, Slot<String>);

/// Takes a slot for the namespace of the stream's pod. All requests for metrics have one share.
fn acquire(slots: &Slots<String>, node: &str, head: &NodeStream) -> Result<Slot<String>, Status> {
    let holder = match head {
        NodeStream::Pod(stream) => &stream.namespace,
        // No namespace has this name.
        NodeStream::Metrics { .. } => "/metrics",
    };
    slots.acquire_busy(holder.to_owned()).ok_or_else(|| too_many_streams(node))
}

fn too_many_streams(node: &str) -> Status {
    Status::unavailable(format!(
        "this namespace has its share of the {POD_STREAMS_MAX} logs, execs and port-forwards that \
         can be open towards node {node}; close some of them"
    ))
}

fn unavailable(node: &str, error: &LinkError) -> Status {
    Status::unavailable(format!("node {node}: {error}"))
}

fn refused(code: u16, message: String) -> Status {
    match code {
        400 => Status::bad_request(message),
        404 => Status::new(404, "NotFound", message),
        503 => Status::unavailable(message),
        _ => Status::internal(message),
    }
}
