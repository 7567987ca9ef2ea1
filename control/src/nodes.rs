//! The member's side of node sessions: sends each node the objects that it needs and receives its
//! reports. Nodes connect only to the leader. The session is the node's heartbeat, so liveness
//! causes no writes until it changes.
mod certificate;
mod delivery;
mod evictable_stream;
mod guard;
mod leases;
mod liveness;
mod members;
mod metrics_source;
mod outbox;
mod requests;
mod resume;
mod secrets;
mod sessions;
mod shared;
mod stream_relay;
mod tokens;
mod usage;
mod watches;
mod writes;

pub use guard::admit_machine;

use crate::authority::CurrentAuthority;
use crate::leader::while_leading;
use crate::limits::{
    HELLO_TIMEOUT, MACHINE_SESSIONS_MAX, NODE_QUEUE_BYTES_MAX, NODE_QUEUE_MAX, POD_STREAMS_MAX,
    SESSIONS_MAX, VERSION_BYTES_MAX,
};
use crate::peers::Peers;
use crate::stop::Stop;
use apiserver::authentication::agent::{NodeRefusal, token_of};
use apiserver::authentication::signer::Signer;
use apiserver::encryption::Keys;
use apiserver::node_access::NodeAccess;
use bytes::Bytes;
use consensus::{Leader, Member};
use delivery::Delivery;
use feed::frames;
use futures::FutureExt as _;
use guard::NodeGuard;
use link::error::LinkError;
use link::peer::Peer;
use link::session::{Receiver, Sender, Session};
use messages::frame::FrameError;
use messages::{Features, FromNode, ToNode};
use model::revision::{Millis, Revision};
use model::usage::UsageReport;
use requests::NodeRequests;
use rt::fair::Slots;
use rt::{race, when_woken};
use sessions::SessionTable;
use shared::SharedFeed;
use std::sync::{Arc, OnceLock};
use tokio::sync::{Semaphore, mpsc};
use usage::UsageTable;
use writes::ReportWriter;

/// The name of a node, and the id of the token with which it has joined.
type Machine = (String, Option<String>);

/// Serves the node sessions of one member. Clones share their state.
#[derive(Clone)]
pub struct Nodes {
    member: Member,
    /// This member's name.
    name: Arc<str>,
    /// Connections to the other members, if there are any.
    peers: Option<Peers>,
    table: Arc<SessionTable>,
    /// Each session holds a clone of its machine's value.
    machines: Arc<parking_lot::Mutex<std::collections::BTreeMap<Machine, Arc<()>>>>,
    /// The streams to pods that the leader relays for this member, by namespace.
    relayed: Slots<String>,
    shared: Arc<SharedFeed>,
    first_syncs: Arc<Semaphore>,
    usage: Arc<UsageTable>,
    /// Signs the service account tokens of pods if there is no `authority`.
    signer: Arc<Signer>,
    /// The CA that renews node certificates; `None` disables renewal.
    authority: Option<CurrentAuthority>,
    access: Arc<OnceLock<NodeAccess>>,
    keys: Keys,
}

impl Nodes {
    #[must_use]
    pub fn new(member: Member, name: &str, peers: Option<Peers>) -> Self {
        let signer = Arc::new(Signer::random());
        Self {
            member,
            name: name.into(),
            peers,
            table: Arc::default(),
            machines: Arc::default(),
            relayed: Slots::new(POD_STREAMS_MAX),
            shared: Arc::default(),
            first_syncs: Arc::new(Semaphore::new(1)),
            usage: Arc::default(),
            signer,
            authority: None,
            access: Arc::default(),
            keys: Keys::default(),
        }
    }

    /// Sets the CA for node certificates and pods' tokens.
    #[must_use]
    pub fn signing(self, authority: CurrentAuthority) -> Self {
        Self { authority: Some(authority), ..self }
    }

    /// Closes the sessions of all nodes, which then connect again.
    pub(crate) fn close_sessions(&self, reason: &str) {
        self.table.close_all(reason);
    }

    /// Sets the keys that open the Secrets which nodes receive.
    #[must_use]
    pub fn opening(self, keys: Keys) -> Self {
        Self { keys, ..self }
    }

    /// Starts to review the clients of the nodes' kubelet ports.
    pub fn review_with(&self, access: NodeAccess) {
        // Later calls pass equivalent values.
        let _ = self.access.set(access);
    }

    /// Monitors leadership and node liveness, and publishes the shared feed, until `stop`. Sessions
    /// get no objects unless it runs.
    pub async fn run(self, stop: Stop) {
        let publishing = self.shared.publish(&self.member, &self.table);
        let lead = |leader| liveness::lead(&self.member, &self.table, leader).boxed();
        stop.unless(race(while_leading(&self.member, "node monitor", &lead), publishing)).await;
        self.table.close_all("the member is shutting down");
    }

    /// Serves one node until its session ends.
    pub async fn serve(&self, session: Session) {
        let Peer::Node(node) = session.peer().clone() else {
            return session.close("the peer is not a node");
        };
        // A deleted node can still connect, and each session has buffers.
        let machine = (node.clone(), session.certificate().and_then(token_of));
        let counted = self.machines.lock().entry(machine.clone()).or_default().clone();
        if Arc::strong_count(&counted) > MACHINE_SESSIONS_MAX + 1 {
            return session.close("this machine has too many sessions");
        }
        let error = match self.run_session(&session, &node).await {
            Err(error) | Ok(error) => error,
        };
        tracing::info!(
            node, remote = session.remote(), reason = %error,
            "node session ended; the node becomes NotReady unless it reconnects"
        );
        session.close(&error.to_string());
        let mut machines = self.machines.lock();
        if Arc::strong_count(&counted) == 2 {
            machines.remove(&machine);
        }
        drop(counted);
    }

    /// How many nodes have a session here.
    #[must_use]
    pub fn count(&self) -> usize {
        self.table.count()
    }

    /// The start time, remote address and agent version of the node's session.
    #[must_use]
    pub fn session(&self, node: &str) -> Option<(Millis, String, String)> {
        let connected = self.table.get(node)?;
        Some((connected.since, connected.session.remote().to_owned(), connected.version))
    }

    async fn run_session(&self, session: &Session, node: &str) -> Result<LinkError, LinkError> {
        let closed = |error: &str| LinkError::Closed(error.into());
        let hello = async {
            let (sender, mut receiver) = session.accept().await?;
            let hello: Option<FromNode> = receiver.json().await?;
            Ok::<_, LinkError>((sender, receiver, hello))
        };
        let late = || closed("timed out waiting for the node's hello message");
        let (sender, receiver, hello) =
            rt::timeout(HELLO_TIMEOUT, hello).await.ok_or_else(late)??;
        let Some(FromNode::Hello {
            node: own,
            seen,
            version,
            features,
            seen_features,
            position,
            generation,
        }) = hello
        else {
            return Err(FrameError::Malformed("a node's first message must be hello".into()).into());
        };
        // The version is written to the log with each of the node's commands.
        if version.len() > VERSION_BYTES_MAX {
            return Err(FrameError::Malformed("the node's version is too long".into()).into());
        }
        if own != node {
            return Err(LinkError::ForeignCluster(format!(
                "its certificate is for node {node}, but it claims to be {own}"
            )));
        }
        // Here and below, a future is boxed if each session would otherwise keep its memory.
        let seen = Box::pin(resume::revision(&self.member, node, seen, position)).await;
        // A session that the node will refuse must not count as its heartbeat.
        let is_accepted = !self.table.is_suspended()
            && self.table.count() < SESSIONS_MAX
            && generation <= self.member.view().cluster().generation;
        let (true, Some(leader)) = (is_accepted, self.member.as_leader()) else {
            return self.redirect(session, sender).await;
        };
        let features = Features::supported().shared_with(&features);
        let guard = Arc::new(NodeGuard::new(&self.member, session, node)?);
        if let Some(refusal) = Box::pin(self.refusal(&guard)).await? {
            let welcome = delivery::welcome(&self.member, &self.name, true, &features);
            let refusing = guard::refuse(session, (sender, receiver), refusal, &welcome);
            return Ok(Box::pin(refusing).await);
        }
        let seen = if seen_features.contains_all(&features) { seen } else { 0 };
        if !leader.is_current() {
            return Ok(closed("leadership has changed"));
        }
        let generation = self.table.insert(node, session.clone(), &version);
        tracing::info!(
            node,
            remote = session.remote(),
            from_revision = seen,
            version,
            "node session started"
        );
        let (outbox, queue) = mpsc::channel(NODE_QUEUE_MAX);
        let author = self.begin_work(leader, session, node, &guard, version);
        let delivery = Delivery {
            member: &self.member,
            member_name: &self.name,
            keys: &self.keys,
            table: &self.table,
            shared: &self.shared,
            first_syncs: &self.first_syncs,
            node,
            seen: Revision(seen),
            number: generation,
            guard: &guard,
            features: &features,
            outbox: outbox.clone(),
        };
        let feeding = Box::pin(delivery.run());
        let error = self.exchange(node, (sender, receiver), (outbox, queue), author, feeding);
        let error = race(Box::pin(error), when_woken(session.closed())).await;
        self.table.remove(node, generation, rt::now());
        Ok(error)
    }

    async fn redirect(
        &self,
        session: &Session,
        mut sender: Sender,
    ) -> Result<LinkError, LinkError> {
        let generation = self.member.view().cluster().generation;
        sender.json(&ToNode::Elsewhere { leader: self.leader_address(), generation }).await?;
        sender.finish().await?;
        // The node disconnects when it has read the redirect.
        let end = rt::timeout(HELLO_TIMEOUT, session.closed()).await;
        let reason = "this member does not accept node sessions; connect to the leader";
        Ok(end.unwrap_or_else(|| LinkError::Closed(reason.into())))
    }

    /// Runs the parts of a session until one of them ends.
    async fn exchange(
        &self,
        node: &str,
        (sender, receiver): (Sender, Receiver),
        (outbox, queue): (mpsc::Sender<Bytes>, mpsc::Receiver<Bytes>),
        author: ReportWriter,
        feeding: impl Future<Output = LinkError>,
    ) -> LinkError {
        let (reports, work) = mpsc::channel(NODE_QUEUE_MAX);
        let record_usage = |report| self.usage.record(&self.member.view(), node, report);
        let receiving = std::pin::pin!(receive(receiver, reports, outbox.clone(), record_usage));
        let writing = std::pin::pin!(author.write_reports(work, outbox));
        let refusal = || author.guard.check(&self.member.view()).err().map(guard::refused);
        let sending = std::pin::pin!(outbox::send(sender, queue, refusal));
        let incoming = race(when_woken(feeding), when_woken(receiving));
        race(incoming, race(when_woken(writing), when_woken(sending))).await
    }

    /// Why the session's certificate does not count, if it does not.
    async fn refusal(&self, guard: &NodeGuard) -> Result<Option<NodeRefusal>, LinkError> {
        if guard.check(&self.member.view()).is_ok() {
            return Ok(None);
        }
        // The view of a new leader may lack the Node.
        let view = self.member.linearizable().await.map_err(|error| LinkError::Closed(error.0))?;
        Ok(guard.check(&view).err())
    }

    /// Starts to answer the node's requests, and returns the writer of its reports. Both keep the
    /// present CA, because a change of it closes the sessions in the table.
    fn begin_work(
        &self,
        leader: Leader,
        session: &Session,
        node: &str,
        guard: &Arc<NodeGuard>,
        version: String,
    ) -> ReportWriter {
        let access = self.access.clone();
        let mut signer = self.signer.clone();
        if let Some((authority, of_authority)) = self.authority.as_ref().map(|it| it.with_signer())
        {
            signer = of_authority;
            let requests = NodeRequests {
                session: session.clone(),
                node: node.to_owned(),
                guard: guard.clone(),
                leader: leader.clone(),
                authority,
                signer: signer.clone(),
                access: access.clone(),
            };
            // The task ends with the session.
            rt::spawn("node requests", requests.serve());
        }
        ReportWriter::new(leader, signer, access, session, node, guard.clone(), version)
    }

    /// The leader's link address, as far as this member knows.
    fn leader_address(&self) -> Option<String> {
        let leader = self.member.status().leader?;
        let standing =
            self.member.members().into_iter().find(|standing| standing.info.id == leader)?;
        Some(standing.info.link)
    }
}

/// Reads the node's messages: answers pings and records usage at once, and queues the other
/// reports.
async fn receive(
    mut receiver: Receiver,
    reports: mpsc::Sender<writes::QueuedReport>,
    outbox: mpsc::Sender<Bytes>,
    record_usage: impl Fn(UsageReport),
) -> LinkError {
    receiver.allow_large_frames();
    let space = Arc::new(Semaphore::new(NODE_QUEUE_BYTES_MAX));
    loop {
        let frame = match receiver.frame().await {
            Ok(Some(frame)) => frame,
            Ok(None) => return LinkError::Closed("the node closed its stream".into()),
            Err(error) => return error,
        };
        // A tenant's pod can make a message too large, and must not end the node's session so. A
        // status needs an answer, and is not decoded here.
        if frame.len() > NODE_QUEUE_BYTES_MAX && !frame.starts_with(br#"{"status":"#) {
            continue;
        }
        let bytes = frame.len().min(NODE_QUEUE_BYTES_MAX) as u32;
        let message = match serde_json::from_slice(&frame) {
            Ok(message) => message,
            Err(error) => return FrameError::Malformed(error.to_string()).into(),
        };
        let handled = match message {
            FromNode::Ping { sent } => {
                outbox::enqueue(&outbox, frames::json(&ToNode::Pong { sent })).await
            }
            FromNode::Resync => Err(LinkError::Closed("the node asks for all objects".into())),
            FromNode::Usage(report) => {
                record_usage(report);
                Ok(())
            }
            FromNode::Hello { .. } => {
                Err(FrameError::Malformed("duplicate hello message".into()).into())
            }
            report => {
                let share = space.clone().acquire_many_owned(bytes).await;
                let queued = (Box::new(report), share.expect("the semaphore is never closed"));
                reports
                    .send(queued)
                    .await
                    .map_err(|_| LinkError::Closed("the session is closing".into()))
            }
        };
        if let Err(error) = handled {
            return error;
        }
    }
}
