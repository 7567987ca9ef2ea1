//! Opens streams to nodes for the API server: logs, exec, attach and port-forward. A stream uses
//! the node's session with this member, or is relayed by the leader.
use crate::limits::REQUEST_TIMEOUT;
use crate::member_protocol::MemberRequest;
use crate::nodes::Nodes;
use api::status::Status;
use apiserver::http::request::Duplex;
use apiserver::state::nodes::{PodStream, StreamKind};
use futures::FutureExt;
use futures::future::BoxFuture;
use link::error::LinkError;
use link::message::{NodeStream, StreamReply};
use link::session::{Receiver, Sender};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

impl apiserver::state::nodes::Nodes for Nodes {
    fn open(
        &self,
        node: &str,
        stream: PodStream,
    ) -> BoxFuture<'static, Result<Box<dyn Duplex>, Status>> {
        let (nodes, node) = (self.clone(), node.to_owned());
        async move {
            let (sender, receiver) = nodes.open_ready(&node, head(stream)).await?;
            Ok(Box::new(DuplexStream { sender, receiver }) as Box<dyn Duplex>)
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
        let mut client = DuplexStream { sender, receiver };
        let Some(connected) = self.table.get(node) else {
            let message = no_session(node).message.clone();
            return client.sender.json(&StreamReply::Refused { code: 503, message }).await;
        };
        let (mut sender, receiver) = connected.session.open().await?;
        sender.json(&stream).await?;
        let mut node = DuplexStream { sender, receiver };
        // Each direction closes independently; an error closes both.
        let copied = tokio::io::copy_bidirectional(&mut client, &mut node).await;
        copied.map(|_| ()).map_err(|error| LinkError::Closed(error.to_string()))
    }

    async fn open_ready(&self, node: &str, head: NodeStream) -> Result<(Sender, Receiver), Status> {
        let unavailable = |error: LinkError| Status::unavailable(format!("node {node}: {error}"));
        let opening = async {
            let (sender, mut receiver) = self.open_any(node, head).await?;
            let reply: Option<StreamReply> = receiver.json().await.map_err(unavailable)?;
            match reply {
                Some(StreamReply::Ready) => Ok((sender, receiver)),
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

    async fn open_any(&self, node: &str, head: NodeStream) -> Result<(Sender, Receiver), Status> {
        let unavailable = |error: LinkError| Status::unavailable(format!("node {node}: {error}"));
        if let Some(connected) = self.table.get(node) {
            let (mut sender, receiver) = connected.session.open().await.map_err(unavailable)?;
            sender.json(&head).await.map_err(unavailable)?;
            return Ok((sender, receiver));
        }
        let elsewhere = if self.member.leading().is_some() { None } else { self.leader_address() };
        let (Some(peers), Some(leader)) = (&self.peers, elsewhere) else {
            return Err(no_session(node));
        };
        peers
            .open(&leader, &MemberRequest::NodeStream { node: node.to_owned(), stream: head })
            .await
            .map_err(unavailable)
    }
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

/// Both halves of a stream as one.
struct DuplexStream {
    sender: Sender,
    receiver: Receiver,
}

impl AsyncRead for DuplexStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.receiver).poll_read(context, into)
    }
}

impl AsyncWrite for DuplexStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<std::io::Result<usize>> {
        Pin::new(&mut self.sender).poll_write(context, bytes)
    }

    fn poll_flush(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.sender).poll_flush(context)
    }

    fn poll_shutdown(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.sender).poll_shutdown(context)
    }
}
