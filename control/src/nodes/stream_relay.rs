//! Opens streams to nodes for the API server: logs, exec, attach and port-forward. A stream uses
//! the node's session with this member, or is relayed by the leader.
use crate::limits::{POD_STREAMS_MAX, REQUEST_TIMEOUT};
use crate::member_protocol::MemberRequest;
use crate::nodes::Nodes;
use crate::nodes::evictable_stream::EvictableStream;
use api::status::Status;
use apiserver::http::request::Duplex;
use apiserver::state::nodes::{PodStream, StreamKind};
use futures::FutureExt;
use futures::future::BoxFuture;
use link::error::LinkError;
use link::message::{NodeStream, StreamReply};
use link::session::{Receiver, Sender};
use rt::fair::{Slot, Slots};

impl apiserver::state::nodes::Nodes for Nodes {
    fn open(
        &self,
        node: &str,
        stream: PodStream,
    ) -> BoxFuture<'static, Result<Box<dyn Duplex>, Status>> {
        let (nodes, node) = (self.clone(), node.to_owned());
        async move { Ok(Box::new(nodes.open_ready(&node, head(stream)).await?) as Box<dyn Duplex>) }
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
                let (code, message) = (status.code, status.message.clone());
                return client.writer_mut().json(&StreamReply::Refused { code, message }).await;
            }
        };
        // Each direction closes independently; an error closes both.
        let copied = tokio::io::copy_bidirectional(&mut client, &mut node).await;
        copied.map(|_| ()).map_err(|error| LinkError::Closed(error.to_string()))
    }

    async fn open_ready(&self, node: &str, head: NodeStream) -> Result<EvictableStream, Status> {
        let unavailable = |error| unavailable(node, &error);
        let opening = async {
            let (sender, mut receiver, slot) = self.open_any(node, head).await?;
            let reply = slot.run(receiver.json::<StreamReply>()).await;
            match reply.ok_or_else(|| too_many_streams(node))?.map_err(unavailable)? {
                Some(StreamReply::Ready) => Ok(EvictableStream::new(sender, receiver, slot)),
                Some(StreamReply::Refused { code, message }) => Err(refused(code, message)),
                None => {
                    Err(unavailable(LinkError::Closed("the stream ended without a reply".into())))
                }
            }
        };
        let late = || {
            Status::unavailable(format!(
                "node {node} did not answer in {} seconds",
                REQUEST_TIMEOUT.as_secs()
            ))
        };
        rt::timeout(REQUEST_TIMEOUT, opening).await.ok_or_else(late)?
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
        let connected = self.table.get(node).ok_or_else(|| no_session(node))?;
        let slot = acquire(&connected.streams, node, head)?;
        let (mut sender, receiver) = connected.session.open().await.map_err(unavailable)?;
        sender.json(head).await.map_err(unavailable)?;
        Ok((sender, receiver, slot))
    }
}

type OpenedStream = (Sender, Receiver, Slot<String>);

/// Takes a slot for the namespace of the stream's pod.
fn acquire(slots: &Slots<String>, node: &str, head: &NodeStream) -> Result<Slot<String>, Status> {
    let (NodeStream::Logs { namespace, .. }
    | NodeStream::Exec { namespace, .. }
    | NodeStream::Attach { namespace, .. }
    | NodeStream::Forward { namespace, .. }) = head;
    slots.acquire_busy(namespace.clone()).ok_or_else(|| too_many_streams(node))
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

fn no_session(node: &str) -> Status {
    Status::unavailable(format!(
        "node {node} has no session with the cluster; check that its agent is running"
    ))
}

fn refused(code: u16, message: String) -> Status {
    match code {
        400 => Status::bad_request(message),
        404 => Status::new(404, "NotFound", message),
        503 => Status::unavailable(message),
        _ => Status::internal(message),
    }
}

fn head(stream: PodStream) -> NodeStream {
    let PodStream { namespace, pod, uid, what } = stream;
    match what {
        StreamKind::Logs {
            container,
            follow,
            previous,
            timestamps,
            tail_lines,
            since_seconds,
            since_time,
            limit_bytes,
        } => NodeStream::Logs {
            namespace,
            pod,
            uid,
            container,
            follow,
            previous,
            timestamps,
            tail_lines,
            since_seconds,
            since_time,
            limit_bytes,
        },
        StreamKind::Exec { container, command, stdin, tty } => {
            NodeStream::Exec { namespace, pod, uid, container, command, stdin, tty }
        }
        StreamKind::Attach { container, stdin, tty } => {
            NodeStream::Attach { namespace, pod, uid, container, stdin, tty }
        }
        StreamKind::Forward { port } => {
            NodeStream::Forward { namespace, pod, uid, port, pod_address: false }
        }
        StreamKind::Proxy { port } => {
            NodeStream::Forward { namespace, pod, uid, port, pod_address: true }
        }
    }
}
