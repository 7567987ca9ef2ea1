//! Opens streams to nodes for the API server: logs, exec, attach, port-forward and metrics. A
//! stream uses the node's session with this member. If another member has that session, the node is
//! asked through it to connect to this one, and only if that fails does the other member relay the
//! stream. A request waits for a node that changes its member.
//!
//! Opening a stream is retried, but an exec must never run twice. So `OpenError` tells whether the
//! node may have received a request, and an exec that may have arrived is not sent again.
//!
//! A node is reached through the member with its newest session, or through the leader if that
//! member cannot be reached. An exec first tests the way with an empty stream.
use crate::limits::{
    MOVE_WAIT, POD_STREAM_START_MAX, REQUEST_TIMEOUT, SESSION_GAP_MAX, SESSION_WAIT_MAX,
    SESSION_WAIT_POLL, STREAM_BACKLOG_AFTER, STREAM_CONNECTION_CHECK_MAX,
};
use crate::member_protocol::{MemberRequest, Reach};
use crate::nodes::Nodes;
use crate::nodes::evictable_stream::{Backlog, EvictableStream};
use crate::nodes::stream_connections::StreamConnection;
use api::status::{Reason, Status};
use api::typed::core_v1::Node;
use apiserver::http::request::Duplex;
use bytes::Bytes;
use feed::report::uses_link;
use futures::FutureExt;
use futures::future::{BoxFuture, try_join};
use link::copy::{CopyError, copy};
use link::error::LinkError;
use link::session::{Receiver, Sender, Session};
use messages::PodStream;
use messages::{NodeStream, StreamKind, StreamReply};
use rt::fair::Slot;
use std::sync::Arc;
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
    /// The node may have received the request.
    Lost(LinkError),
    /// The failure is final, and the client gets this status.
    Refused(Status),
}

impl apiserver::interfaces::nodes::Nodes for Nodes {
    fn open(
        &self,
        node: &str,
        stream: PodStream,
    ) -> BoxFuture<'static, Result<Box<dyn Duplex>, Status>> {
        let nodes = self.clone();
        let node = node.to_owned();
        async move {
            let backlog = Backlog {
                slots: nodes.backlogged.clone(),
                namespace: stream.namespace.clone(),
                grace: STREAM_BACKLOG_AFTER,
            };
            let (sender, receiver, slot) = nodes.open_ready(&node, NodeStream::Pod(stream)).await?;
            Ok(Box::new(EvictableStream::new(sender, receiver, slot, Some(backlog)))
                as Box<dyn Duplex>)
        }
        .boxed()
    }

    fn metrics(&self, node: &str, path: &str) -> BoxFuture<'static, Result<Bytes, Status>> {
        let nodes = self.clone();
        let node = node.to_owned();
        let head = NodeStream::Metrics { path: path.to_owned() };
        async move { nodes.page(&node, head, REQUEST_TIMEOUT).await }.boxed()
    }
}

impl Nodes {
    /// Returns the one frame with which the node answers `head`. `wait` is the time for its bytes.
    pub(crate) async fn page(
        &self,
        node: &str,
        head: NodeStream,
        wait: std::time::Duration,
    ) -> Result<Bytes, Status> {
        let (_sender, mut receiver, slot) = self.open_ready(node, head).await?;
        receiver.allow_large_frames();
        let page = rt::timeout(wait, slot.run(receiver.frame())).await.flatten();
        let page = page.transpose().map_err(|error| unavailable(node, &error))?;
        let missing = || Status::unavailable(format!("node {node} did not send its answer"));
        page.flatten().ok_or_else(missing)
    }

    /// Relays another member's stream to a node.
    pub(crate) async fn relay(
        &self,
        node: &str,
        stream: NodeStream,
        reach: Reach,
        (mut to_member, from_member): (Sender, Receiver),
    ) -> Result<(), LinkError> {
        let route = if reach == Reach::AnyMember { self.newest_session(node) } else { None };
        let (code, message) = match self.send(node, &stream, &route.unwrap_or(Route::Direct)).await
        {
            Ok((sender, receiver, slot)) => {
                // The client's member limits the backlog.
                let node = EvictableStream::new(sender, receiver, slot, None);
                let copied = copy_both_ways(to_member, from_member, node).await;
                return copied.map_err(|error| LinkError::Closed(error.to_string()));
            }
            Err(OpenError::Lost(error)) => return Err(error),
            Err(OpenError::NotSent) => (MISDIRECTED, "the node is not connected".into()),
            Err(OpenError::Refused(status)) => (status.code, status.message.clone()),
        };
        to_member.json(&StreamReply::Refused { code, message }).await
    }

    /// Opens a stream that the node has accepted. It retries while the node was heard so recently
    /// that it may be on its way to another member.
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
            let is_silent = heard.is_none_or(|heard| rt::now().since(heard) >= SESSION_GAP_MAX);
            if is_silent || rt::now().since(began) >= SESSION_WAIT_MAX {
                return Err(failure);
            }
            rt::sleep(SESSION_WAIT_POLL).await;
        }
    }

    /// Opens the stream on the present route. After any error but `Refused`, it can be repeated.
    async fn attempt(&self, node: &str, head: &NodeStream) -> Result<OpenedStream, OpenError> {
        let route = &self.route(node).ok_or(OpenError::NotSent)?;
        let rerouted = || self.fail_when_rerouted(node, route);
        let NodeStream::Pod(stream) = head else {
            return rt::race(self.request(node, head, route), rerouted()).await;
        };
        // A command must not run twice, so it is sent only on a route that has just worked.
        let is_exec = matches!(stream.what, StreamKind::Exec { .. });
        let check = NodeStream::Check { namespace: Some(stream.namespace.clone()) };

        let connecting = self.stream_connection(node, head, &check, route);
        let result = match rt::race(connecting, self.fail_when_rerouted(node, route)).await? {
            Some(connection) => request_on(&connection, node, head).await,
            None if is_exec => {
                drop(rt::race(self.request(node, &check, route), rerouted()).await?);
                self.request(node, head, route).await
            }
            None => rt::race(self.request(node, head, route), rerouted()).await,
        };
        match result {
            Err(OpenError::Lost(error)) if is_exec => {
                Err(OpenError::Refused(unavailable(node, &error)))
            }
            result => result,
        }
    }

    /// Fails as soon as the node has another route, so that no request waits on a dead one.
    async fn fail_when_rerouted<T>(&self, node: &str, route: &Route) -> Result<T, OpenError> {
        while self.route(node).as_ref() == Some(route) {
            rt::sleep(SESSION_WAIT_POLL).await;
        }
        Err(OpenError::Lost(LinkError::Closed("the node has left its member".into())))
    }

    /// Returns a connection from the node that has just worked. `None` if the stream must take
    /// `route`, because that is direct, or because the node cannot connect to this member.
    async fn stream_connection(
        &self,
        node: &str,
        head: &NodeStream,
        check: &NodeStream,
        route: &Route,
    ) -> Result<Option<Arc<StreamConnection>>, OpenError> {
        if *route == Route::Direct {
            return Ok(None);
        }
        let connections = &self.stream_connections;
        let newest = || connections.get(node, &self.member.view());
        if let Some(connection) = newest() {
            // The check takes the kind of slot that `head` will take. Otherwise a collector that
            // starts all its logs at once would use up the slots of execs.
            let slot = connection.streams.acquire(node, head).map_err(OpenError::Refused)?;
            let checking = async {
                await_reply(send_head(&connection.session, check, slot).await?, node, check).await
            };
            match rt::timeout(STREAM_CONNECTION_CHECK_MAX, checking).await {
                Some(Ok(_)) => return Ok(Some(connection)),
                Some(Err(refusal @ OpenError::Refused(_))) => return Err(refusal),
                // The connection of an agent that was restarted stays until it times out.
                None | Some(Err(_)) => connections.retire(node, &connection),
            }
        }

        let _request = connections.begin_request(node).await;
        if newest().is_none() && !connections.has_failed_recently(node) {
            self.ask_to_connect(node, route).await?;
        }
        Ok(newest())
    }

    /// Returns when the node has connected to this member, or has failed to.
    async fn ask_to_connect(&self, node: &str, route: &Route) -> Result<(), OpenError> {
        let own = self.member.members().into_iter().find(|entry| entry.info.id == self.member.id());
        let link = own.ok_or(OpenError::NotSent)?.info.link;
        let _turn = self.connect_requests.acquire().await.expect("the semaphore is never closed");
        match self.request(node, &NodeStream::Connect { link }, route).await {
            Ok(_) => {}
            Err(OpenError::NotSent) => return Err(OpenError::NotSent),
            Err(OpenError::Refused(status)) => {
                tracing::warn!(
                    node, error = %status.message,
                    "a node cannot connect to this member; another member relays its streams, \
                     which end if that one stops"
                );
                self.stream_connections.record_failure(node);
            }
            // The stream itself may still get through, if another member relays it.
            Err(OpenError::Lost(error)) => {
                tracing::debug!(node, %error, "a request to connect was lost; trying to relay");
            }
        }
        Ok(())
    }

    /// Returns the route to the node's newest session, or through the leader if none is known.
    fn route(&self, node: &str) -> Option<Route> {
        // The leader may reach a member that this one does not.
        self.newest_session(node).or_else(|| {
            let leader = self.member.leadership().now().leader?;
            let leader =
                self.presence.heard_members().into_iter().find(|peer| peer.id == leader)?;
            Some(Route::Relay { link: leader.link, reach: Reach::AnyMember })
        })
    }

    /// Returns the route to the session that began last. There may be several, because a session
    /// that the node has left without notice stays until it times out.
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
        await_reply(self.send(node, head, route).await?, node, head).await
    }

    /// Opens a stream on `route` and sends `head`, without waiting for the reply.
    async fn send(
        &self,
        node: &str,
        head: &NodeStream,
        route: &Route,
    ) -> Result<OpenedStream, OpenError> {
        if let (Route::Relay { link, reach }, Some(peers)) = (route, &self.peers) {
            let slot = self.relayed.acquire(node, head).map_err(OpenError::Refused)?;
            let request = MemberRequest::NodeStream {
                node: node.into(),
                stream: head.clone(),
                reach: *reach,
            };
            let (mut sender, receiver) =
                peers.open(link, &request).await.map_err(OpenError::Lost)?;
            sender.reset_unless_finished();
            return Ok((sender, receiver, slot));
        }

        let connected = self.table.get(node).ok_or(OpenError::NotSent)?;
        let slot = connected.streams.acquire(node, head).map_err(OpenError::Refused)?;

        // The node is about to move, which would end the stream, so the stream waits for that.
        if self.table.holds_streams.load(Relaxed) || connected.was_asked_within(MOVE_WAIT) {
            return Err(OpenError::NotSent);
        }
        send_head(&connected.session, head, slot).await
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

/// Sends `head` on a node's connection for streams, and waits for the node's reply.
async fn request_on(
    connection: &StreamConnection,
    node: &str,
    head: &NodeStream,
) -> Result<OpenedStream, OpenError> {
    let slot = connection.streams.acquire(node, head).map_err(OpenError::Refused)?;
    await_reply(send_head(&connection.session, head, slot).await?, node, head).await
}

async fn send_head(
    session: &Session,
    head: &NodeStream,
    slot: Slot<String>,
) -> Result<OpenedStream, OpenError> {
    let opening = async {
        let (mut sender, receiver) = session.open().await?;
        sender.reset_unless_finished();
        sender.json(head).await?;
        Ok((sender, receiver, slot))
    };
    let late = || Err(LinkError::Closed("opening a stream timed out".into()));
    rt::timeout(REQUEST_TIMEOUT, opening).await.unwrap_or_else(late).map_err(OpenError::Lost)
}

/// Waits until the node accepts or refuses the stream.
async fn await_reply(
    (sender, mut receiver, slot): OpenedStream,
    node: &str,
    head: &NodeStream,
) -> Result<OpenedStream, OpenError> {
    let wait = match head {
        NodeStream::Pod(_) | NodeStream::VolumeCopy(_) => POD_STREAM_START_MAX,
        NodeStream::Check { .. } | NodeStream::Connect { .. } => SESSION_WAIT_MAX,
        NodeStream::Metrics { .. } => REQUEST_TIMEOUT,
    };
    let Some(reply) = rt::timeout(wait, slot.run(receiver.json())).await else {
        let message = format!("node {node} did not answer in {} seconds", wait.as_secs());
        return Err(OpenError::Refused(Status::unavailable(message)));
    };
    let reply = reply.ok_or_else(|| OpenError::Refused(evicted(node)))?;
    Err(match reply.map_err(OpenError::Lost)? {
        Some(StreamReply::Ready) => return Ok((sender, receiver, slot)),
        Some(StreamReply::Refused { code: MISDIRECTED, .. }) => OpenError::NotSent,
        Some(StreamReply::Refused { code, message }) => OpenError::Refused(refused(code, message)),
        None => OpenError::Lost(LinkError::Closed("the stream ended without a reply".into())),
    })
}

/// Passes each direction on with its end. An error resets the directions that have not ended.
async fn copy_both_ways(
    mut to_member: Sender,
    from_member: Receiver,
    node: EvictableStream,
) -> Result<(), CopyError> {
    to_member.reset_unless_finished();
    let (from_node, to_node) = tokio::io::split(node);
    let inward = async {
        match copy(from_member, to_node, || ()).await {
            // A command may exit before it has read its input, and its output must still arrive.
            Err(CopyError::Write(_)) => Ok(()),
            result => result,
        }
    };
    try_join(copy(from_node, to_member, || ()), inward).await?;
    Ok(())
}

fn evicted(node: &str) -> Status {
    Status::unavailable(format!(
        "this namespace has more than its share of the streams towards node {node}; close some"
    ))
}

fn unavailable(node: &str, error: &LinkError) -> Status {
    Status::unavailable(format!("node {node}: {error}"))
}

fn refused(code: u16, message: String) -> Status {
    match code {
        400 => Status::bad_request(message),
        404 => Status::new(404, Reason::NotFound, message),
        503 => Status::unavailable(message),
        _ => Status::internal(message),
    }
}
