//! Opens streams to nodes for the API server: logs, exec, attach, port-forward and metrics. A
//! stream uses the node's session with this member, or another member relays it. It waits for a
//! node that changes its member.
use crate::limits::{
    MOVE_WAIT, POD_STREAM_START_MAX, POD_STREAMS_MAX, REQUEST_TIMEOUT, SESSION_GAP_MAX,
    SESSION_WAIT_MAX, SESSION_WAIT_POLL,
};
use crate::member_protocol::{MemberRequest, Reach};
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
use messages::{NodeStream, StreamKind, StreamReply};
use rt::fair::{Slot, Slots};
use std::sync::atomic::Ordering::Relaxed;

/// The code with which a member says that it has not passed a stream on (RFC 9110, 15.5.20).
const MISDIRECTED: u16 = 421;

/// The first step to a node.
#[derive(PartialEq, Eq)]
enum Route {
    Direct,
    Relay { link: String, reach: Reach },
}

enum OpenError {
    /// The node has not received the request.
    NotSent,
    /// The node may have received it.
    Lost(LinkError),
    Refused(Status),
}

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
    /// Relays another member's stream to a node.
    pub(crate) async fn relay(
        &self,
        node: &str,
        stream: NodeStream,
        reach: Reach,
        (sender, receiver): (Sender, Receiver),
    ) -> Result<(), LinkError> {
        let mut client = tokio::io::join(receiver, sender);
        let route = if reach == Reach::AnyMember { self.newest_session(node) } else { None };
        let (code, message) = match self.send(node, &stream, &route.unwrap_or(Route::Direct)).await
        {
            Ok((sender, receiver, slot)) => {
                let mut node = EvictableStream::new(sender, receiver, slot);
                // Each direction closes independently; an error closes both.
                let copied = tokio::io::copy_bidirectional(&mut client, &mut node).await;
                return copied.map(drop).map_err(|error| LinkError::Closed(error.to_string()));
            }
            Err(OpenError::Lost(error)) => return Err(error),
            Err(OpenError::NotSent) => (MISDIRECTED, "the node is not connected".into()),
            Err(OpenError::Refused(status)) => (status.code, status.message.clone()),
        };
        client.writer_mut().json(&StreamReply::Refused { code, message }).await
    }

    async fn open_ready(&self, node: &str, head: NodeStream) -> Result<OpenedStream, Status> {
        let began = rt::now();
        loop {
            let failure = match self.attempt(node, &head).await {
                Ok(opened) => return Ok(opened),
                Err(OpenError::Refused(status)) => return Err(status),
                Err(OpenError::Lost(error)) => unavailable(node, &error),
                Err(OpenError::NotSent) => self.no_session(node),
            };
            let heard = self.table.heard_until(node).max(self.presence.heard_until(node));
            // A member that has just started knows no sessions yet.
            let heard = heard.max(self.peers.as_ref().map(|_| self.started));
            if heard.is_none_or(|heard| rt::now().since(heard) >= SESSION_GAP_MAX)
                || rt::now().since(began) >= SESSION_WAIT_MAX
            {
                return Err(failure);
            }
            rt::sleep(SESSION_WAIT_POLL).await;
        }
    }

    /// Opens the stream on the present route. After any error but `Refused`, it can be repeated.
    async fn attempt(&self, node: &str, head: &NodeStream) -> Result<OpenedStream, OpenError> {
        let route = &self.route(node).ok_or(OpenError::NotSent)?;
        let rerouted = async {
            while self.route(node).as_ref() == Some(route) {
                rt::sleep(SESSION_WAIT_POLL).await;
            }
            Err(OpenError::Lost(LinkError::Closed("the node has left its member".into())))
        };
        let NodeStream::Pod(PodStream { namespace, what: StreamKind::Exec { .. }, .. }) = head
        else {
            return rt::race(self.request(node, head, route), rerouted).await;
        };

        // A command must not run twice, so it is sent only on a route that has just worked.
        let check = NodeStream::Check { namespace: Some(namespace.clone()) };
        drop(rt::race(self.request(node, &check, route), rerouted).await?);
        match self.request(node, head, route).await {
            Err(OpenError::Lost(error)) => Err(OpenError::Refused(unavailable(node, &error))),
            result => result,
        }
    }

    fn route(&self, node: &str) -> Option<Route> {
        // The leader may reach a member that this one does not.
        self.newest_session(node).or_else(|| {
            let leader = self.member.leadership().now().leader?;
            let leader = self.presence.heard_members().into_iter().find(|one| one.id == leader)?;
            Some(Route::Relay { link: leader.link, reach: Reach::AnyMember })
        })
    }

    /// A session that the node has left without notice stays until it times out.
    fn newest_session(&self, node: &str) -> Option<Route> {
        let own = self.table.get(node).map(|connected| connected.began);
        match self.presence.newest_session(node) {
            Some((began, link)) if Some(began) > own => {
                Some(Route::Relay { link, reach: Reach::OwnSessions })
            }
            _ => own.map(|_| Route::Direct),
        }
    }

    /// Sends `head`, and waits for the node's reply.
    async fn request(
        &self,
        node: &str,
        head: &NodeStream,
        route: &Route,
    ) -> Result<OpenedStream, OpenError> {
        let (sender, mut receiver, slot) = self.send(node, head, route).await?;
        let wait = match head {
            NodeStream::Pod(_) => POD_STREAM_START_MAX,
            NodeStream::Check { .. } => SESSION_WAIT_MAX,
            NodeStream::Metrics { .. } => REQUEST_TIMEOUT,
        };
        let Some(reply) = rt::timeout(wait, slot.run(receiver.json())).await else {
            let message = format!("node {node} did not answer in {} seconds", wait.as_secs());
            return Err(OpenError::Refused(Status::unavailable(message)));
        };
        let reply = reply.ok_or_else(|| OpenError::Refused(too_many_streams(node)))?;
        Err(match reply.map_err(OpenError::Lost)? {
            Some(StreamReply::Ready) => return Ok((sender, receiver, slot)),
            Some(StreamReply::Refused { code: MISDIRECTED, .. }) => OpenError::NotSent,
            Some(StreamReply::Refused { code, message }) => {
                OpenError::Refused(refused(code, message))
            }
            None => OpenError::Lost(LinkError::Closed("the stream ended without a reply".into())),
        })
    }

    async fn send(
        &self,
        node: &str,
        head: &NodeStream,
        route: &Route,
    ) -> Result<OpenedStream, OpenError> {
        if let (Route::Relay { link, reach }, Some(peers)) = (route, &self.peers) {
            let slot = acquire(&self.relayed, node, head).map_err(OpenError::Refused)?;
            let request = MemberRequest::NodeStream {
                node: node.into(),
                stream: head.clone(),
                reach: *reach,
            };
            let (sender, receiver) = peers.open(link, &request).await.map_err(OpenError::Lost)?;
            return Ok((sender, receiver, slot));
        }

        let connected = self.table.get(node).ok_or(OpenError::NotSent)?;
        let slot = acquire(&connected.streams, node, head).map_err(OpenError::Refused)?;
        if self.table.holds_streams.load(Relaxed) || connected.was_asked_within(MOVE_WAIT) {
            return Err(OpenError::NotSent);
        }
        let opening = async {
            let (mut sender, receiver) = connected.session.open().await?;
            sender.json(head).await?;
            Ok((sender, receiver, slot))
        };
        let late = || Err(LinkError::Closed("opening a stream timed out".into()));
        rt::timeout(REQUEST_TIMEOUT, opening).await.unwrap_or_else(late).map_err(OpenError::Lost)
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
        NodeStream::Check { namespace } => namespace.as_deref().unwrap_or_default(),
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
