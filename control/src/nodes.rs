//! The member's side of node sessions: sends each node the objects that it needs and receives its
//! reports. The session is the node's heartbeat, so liveness causes no writes until it changes.
//! `docs/internals/design.md` has the design.
//!
//! A node has one session, with any member. After its hello, four parts run until one of them ends:
//! `delivery` queues the node's objects, `outbox` sends the queue, `receive` reads the node's
//! messages, and `writes` turns its reports into commands.
//!
//! A node can change its member at any time, so these rules must stay true:
//!
//! - A node never gets an older view than it has had. A member makes a linearizable read before it
//!   welcomes a node, and sends its nodes away when it loses the majority (`majority`).
//! - A late report of an old session never overwrites one of a newer session (`fence`).
//! - A machine whose Node was deleted or replaced reads and writes nothing more (`guard`).
mod certificate;
mod delivery;
mod evictable_stream;
mod fence;
mod guard;
mod leases;
mod liveness;
pub(crate) mod log_rate;
mod majority;
mod members;
mod metrics_source;
mod moves;
mod outbox;
mod presence;
mod report_error;
mod requests;
mod resume;
mod secrets;
mod sessions;
mod shared;
mod stream_connections;
mod stream_relay;
mod stream_slots;
mod tokens;
mod usage;
mod watches;
mod writes;

pub use guard::admit_machine;

use crate::authority::CurrentAuthority;
use crate::authority::record::Record;
use crate::leader::while_leading;
use crate::limits::{
    BACKLOGGED_STREAMS_MAX, CONNECT_REQUESTS_MAX, FIRST_SYNCS_MAX, HELLO_TIMEOUT,
    MACHINE_SESSIONS_MAX, MAJORITY_GRACE, MAJORITY_GRACE_ELECTIONS, NODE_QUEUE_BYTES_MAX,
    NODE_QUEUE_MAX, RARE_END_AGE_MIN, SESSION_END_KEPT, SESSIONS_MAX, VERSION_BYTES_MAX,
    WELCOME_READ_MAX,
};
use crate::member_protocol::NodeSession;
use crate::peers::Peers;
use crate::stop::Stop;
use apiserver::authentication::agent::token_of;
use apiserver::authentication::signer::Signer;
use apiserver::encryption::Keys;
use apiserver::encryption::state::EncryptionState;
use apiserver::node_access::NodeAccess;
use bytes::Bytes;
use consensus::Member;
use delivery::Delivery;
use feed::frames;
use fence::ReportFence;
use futures::FutureExt as _;
use guard::NodeGuard;
use link::error::LinkError;
use link::peer::Peer;
use link::session::{Receiver, Sender, Session};
use messages::frame::FrameError;
use messages::{Features, FromNode, ToNode};
use model::injected_bugs::{Bug, injected};
use model::revision::Revision;
use model::usage::UsageReport;
use presence::Presence;
use requests::NodeRequests;
use rt::IgnoreError as _;
use rt::fair::Slots;
use rt::{race, when_woken};
use sessions::{ConnectedNode, SessionTable};
use shared::SharedFeed;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use stream_connections::StreamConnections;
use stream_slots::StreamSlots;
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
    presence: Arc<Presence>,
    started: rt::Instant,
    /// Counts the sessions of each machine: the map and each session hold one clone of the `Arc`.
    machines: Arc<parking_lot::Mutex<std::collections::BTreeMap<Machine, Arc<()>>>>,
    /// The streams to pods that other members relay for this one, by namespace.
    relayed: StreamSlots,
    /// The streams whose clients have fallen behind, by namespace.
    backlogged: Slots<String>,
    connect_requests: Arc<tokio::sync::Semaphore>,
    stream_connections: Arc<StreamConnections>,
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
            presence: Arc::new(Presence::new(MAJORITY_GRACE)),
            started: rt::now(),
            machines: Arc::default(),
            relayed: StreamSlots::few(),
            backlogged: Slots::new(BACKLOGGED_STREAMS_MAX),
            connect_requests: Arc::new(tokio::sync::Semaphore::new(CONNECT_REQUESTS_MAX)),
            stream_connections: Arc::default(),
            shared: Arc::default(),
            first_syncs: Arc::new(Semaphore::new(FIRST_SYNCS_MAX)),
            usage: Arc::default(),
            signer,
            authority: None,
            access: Arc::default(),
            keys: Keys::default(),
        }
    }

    /// Makes the sessions outlast an election with this timeout.
    #[must_use]
    pub fn with_election_timeout(self, timeout: Duration) -> Self {
        let grace = MAJORITY_GRACE.max(timeout * MAJORITY_GRACE_ELECTIONS);
        Self { presence: Arc::new(Presence::new(grace)), ..self }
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
        self.access.set(access).ignore_error("later calls pass equivalent values");
    }

    /// Does the work that all sessions share, until `stop`. They get no objects unless it runs.
    pub async fn run(self, stop: Stop) {
        let Self { member, table, presence, .. } = &self;
        let lead = |leader| liveness::lead(member, table, presence, leader).boxed();
        let forgetting = async {
            loop {
                rt::sleep(SESSION_END_KEPT).await;
                table.forget_old_ends();
                presence.forget_old_ends();
            }
        };
        let parts = [
            while_leading(member, "node monitor", &lead).boxed(),
            self.shared.publish(member, table).boxed(),
            presence.follow(member, self.peers.as_ref()).boxed(),
            majority::monitor(member, table, presence.majority_grace).boxed(),
            moves::balance(table, presence, || self.lacks_keys()).boxed(),
            forgetting.boxed(),
        ];
        stop.unless(futures::future::join_all(parts.map(when_woken))).await;
        self.table.suspend("the member is shutting down");
    }

    /// Whether the log names a key for Secrets, or a CA, that this member does not have yet.
    fn lacks_keys(&self) -> bool {
        let view = self.member.view();
        let is_old =
            |own: &CurrentAuthority| own.get().lineage().step < Record::read(&view).lineage.step;
        EncryptionState::of(&view).active().is_some_and(|key| self.keys.get(&key.id).is_none())
            || self.authority.as_ref().is_some_and(is_old)
    }

    /// Moves the nodes to other members, and accepts no more.
    pub(crate) async fn drain(&self) {
        moves::drain(&self.table, &self.presence).await;
    }

    /// Answers `MemberRequest::Presence`.
    pub(crate) async fn report_presence(
        &self,
        sender: Sender,
        receiver: Receiver,
    ) -> Result<(), LinkError> {
        presence::report(self.member.id(), &self.table, (sender, receiver)).await
    }

    /// Serves one connection of a node until it ends. Its first message says whether it is the
    /// node's session, or only carries streams such as logs and exec.
    pub async fn serve(&self, session: Session) {
        let Peer::Node(node) = session.peer().clone() else {
            return session.close("the peer is not a node");
        };

        // A deleted node can still connect, and each session has buffers, so they are limited.
        let machine = (node.clone(), session.certificate().and_then(token_of));
        let counted = self.machines.lock().entry(machine.clone()).or_default().clone();
        if Arc::strong_count(&counted) > MACHINE_SESSIONS_MAX + 1 {
            return session.close("this machine has too many sessions");
        }

        let error = match Box::pin(first_message(&session)).await {
            Ok(((sender, _), FromNode::ForStreams)) => {
                let serving = self.stream_connections.serve(&self.member, &session, &node, sender);
                let (Ok(error) | Err(error)) = Box::pin(serving).await;
                tracing::debug!(node, reason = %error, "a connection for streams ended");
                error
            }
            Ok((stream, hello)) => {
                let (Ok(error) | Err(error)) =
                    self.run_session(&session, &node, stream, hello).await;
                tracing::info!(
                    node, remote = session.remote(), reason = %error,
                    "node session ended; the node becomes NotReady unless it reconnects"
                );
                error
            }
            Err(error) => {
                tracing::info!(node, %error, "a node sent no hello; closing its connection");
                error
            }
        };
        session.close(&error.to_string());

        // The machine is forgotten if only the map and this session still hold its counter.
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

    /// The sessions of this member.
    #[must_use]
    pub fn sessions(&self) -> Vec<NodeSession> {
        let sessions = self.table.all().into_iter().map(|(node, connected)| NodeSession {
            node,
            member: self.name.to_string(),
            since: connected.since.rfc3339(),
            remote: connected.session.remote().to_owned(),
            version: connected.version.clone(),
        });
        sessions.collect()
    }

    /// Checks a node's hello, and then runs its session. Returns why the session has ended, or as
    /// `Err` why its hello has failed.
    ///
    /// A session in the table counts as the node's heartbeat, and closes the node's previous
    /// session. So it enters the table only after all checks.
    async fn run_session(
        &self,
        session: &Session,
        node: &str,
        (sender, receiver): (Sender, Receiver),
        hello: FromNode,
    ) -> Result<LinkError, LinkError> {
        // 1. Check the hello. `node` is the name in the certificate. `seen` is the revision up to
        //    which the node has its objects, and `position` identifies the log from which they
        //    came. `generation` is that of the newest recovery that the node has followed.
        let FromNode::Hello {
            node: own,
            seen,
            version,
            features,
            seen_features,
            position,
            generation,
        } = hello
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

        // 2. Catch up with the cluster, or send the node to another member. The node's revision and
        //    certificate can be judged only on a current view. Here and below, a future is boxed if
        //    each session would otherwise keep its memory.
        model::mark!("node-is-ahead-of-member", if seen > self.member.view().revision().0);
        if !Box::pin(self.can_welcome(generation)).await {
            model::mark!("node-redirected-to-other-member");
            return self.redirect(session, sender).await;
        }
        // `seen` becomes 0 if this member cannot continue from there, as after a recovery.
        let seen = Box::pin(resume::revision(&self.member, node, seen, position)).await;
        let features = Features::supported().with(Features::NAMESPACES).shared_with(&features);
        let guard = Arc::new(NodeGuard::new(&self.member, session, node)?);
        let refusal = guard.check(&self.member.view()).err();
        if let Some(refusal) = refusal {
            model::mark!("node-session-refused");
            // A machine whose Node was deleted or replaced still gets a welcome. `true` announces
            // all objects, and none follows, so the machine stops its pods.
            let welcome = delivery::welcome(&self.member, &self.name, true, &features);
            let refusing = guard::refuse(session, (sender, receiver), refusal, &welcome);
            return Ok(Box::pin(refusing).await);
        }

        // A new feature may need objects that the node never got. Revision 0 asks for all.
        let seen = if seen_features.contains_all(&features) { seen } else { 0 };

        // 3. Register the session.
        let (outbox, queue) = mpsc::channel(NODE_QUEUE_MAX);
        let connected = Arc::new(ConnectedNode::new(
            session.clone(),
            self.member.now(),
            version.clone(),
            outbox.clone(),
        ));
        let number = self.table.insert(node, connected.clone());
        tracing::info!(
            node,
            remote = session.remote(),
            from_revision = seen,
            version,
            "node session started"
        );

        // 4. Send objects and write reports until either side ends the session.
        let author = self.begin_work(session, node, &guard, version);
        let delivery = Delivery {
            member: &self.member,
            member_name: &self.name,
            keys: &self.keys,
            table: &self.table,
            shared: &self.shared,
            first_syncs: &self.first_syncs,
            node,
            seen: Revision(seen),
            number,
            guard: &guard,
            features: &features,
            outbox,
        };
        let feeding = Box::pin(delivery.run());
        let error = self.exchange(&connected, (sender, receiver), queue, author, feeding);
        let error = race(Box::pin(error), when_woken(session.closed())).await;
        self.table.remove(node, number);
        Ok(error)
    }

    /// Tells the node to try another member, and names the leader.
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
        let reason = "this member does not accept node sessions now; try another";
        Ok(end.unwrap_or_else(|| LinkError::Closed(reason.into())))
    }

    /// Runs the parts of a session until one of them ends.
    async fn exchange(
        &self,
        connected: &ConnectedNode,
        (sender, receiver): (Sender, Receiver),
        queue: mpsc::Receiver<Bytes>,
        author: ReportWriter,
        feeding: impl Future<Output = LinkError>,
    ) -> LinkError {
        let (reports, work) = mpsc::channel(NODE_QUEUE_MAX);
        let record_usage = |report| {
            self.usage.record(&self.member.view(), &author.node, report, self.member.now());
        };
        let fence = author.fence.as_ref();
        let receiving = std::pin::pin!(receive(receiver, reports, connected, fence, record_usage));
        let writing = std::pin::pin!(author.write_reports(work, connected.outbox.clone()));
        let refusal = || author.guard.check(&self.member.view()).err().map(guard::refused);
        let sending = std::pin::pin!(outbox::send(sender, queue, refusal));
        let incoming = race(when_woken(feeding), when_woken(receiving));
        race(incoming, race(when_woken(writing), when_woken(sending))).await
    }

    /// Whether the member takes a node of this generation. If so, its view now has all that the
    /// node can have received from another member.
    async fn can_welcome(&self, generation: u64) -> bool {
        // A session that the node will refuse must not count as its heartbeat.
        if self.table.count() >= SESSIONS_MAX
            || generation > self.member.view().cluster().generation
        {
            return false;
        }
        if injected(Bug::NodeServedFromOldView) {
            return true;
        }

        // A member that lacks a key takes nodes only if no other member does.
        let has_better = || !moves::accepting_members(&self.presence, Duration::ZERO).is_empty();
        if !self.table.accepts_sessions() || self.table.lacks_keys.load(Relaxed) && has_better() {
            return false;
        }
        let read = rt::timeout(WELCOME_READ_MAX, self.member.linearizable()).await;
        matches!(read, Some(Ok(_))) && self.table.accepts_sessions()
    }

    /// Starts to answer the node's requests, and returns the writer of its reports. Both keep the
    /// present CA, because a change of it closes the sessions in the table.
    fn begin_work(
        &self,
        session: &Session,
        node: &str,
        guard: &Arc<NodeGuard>,
        version: String,
    ) -> ReportWriter {
        let access = self.access.clone();
        let mut signer = self.signer.clone();
        if let Some((authority, of_authority)) =
            self.authority.as_ref().map(CurrentAuthority::with_signer)
        {
            signer = of_authority;
            let requests = NodeRequests {
                session: session.clone(),
                node: node.to_owned(),
                guard: guard.clone(),
                member: self.member.clone(),
                authority,
                signer: signer.clone(),
                access: access.clone(),
            };
            // The task ends with the session.
            rt::spawn("node requests", requests.serve());
        }
        ReportWriter::new(
            self.member.clone(),
            signer,
            access,
            session,
            node,
            guard.clone(),
            version,
        )
    }

    /// The leader's link address, as far as this member knows.
    fn leader_address(&self) -> Option<String> {
        let leader = self.member.status().leader?;
        let standing =
            self.member.members().into_iter().find(|standing| standing.info.id == leader)?;
        Some(standing.info.link)
    }
}

/// Accepts the first stream of a node's connection, and reads the message that says its purpose.
async fn first_message(session: &Session) -> Result<((Sender, Receiver), FromNode), LinkError> {
    let reading = async {
        let (sender, mut receiver) = session.accept().await?;
        match receiver.json().await? {
            Some(message) => Ok(((sender, receiver), message)),
            None => Err(LinkError::Closed("a node's first message must be hello".into())),
        }
    };
    let late = || LinkError::Closed("timed out waiting for the node's hello message".into());
    rt::timeout(HELLO_TIMEOUT, reading).await.ok_or_else(late)?
}

/// Reads the node's messages: answers pings and records usage at once, and queues the other
/// reports. Returns why the session has ended.
///
/// Reports wait for the log, so `writes` handles them apart from this loop. Their queue is limited
/// in number and in bytes. When it is full, this loop stops reading, which slows the node down.
///
/// `fence` keeps a late report of this session from overwriting one of a newer session. A
/// standalone member has none.
async fn receive(
    mut receiver: Receiver,
    reports: mpsc::Sender<writes::QueuedReport>,
    connected: &ConnectedNode,
    fence: Option<&ReportFence>,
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

        // A tenant's pod can make a message too large. That must not end the node's session, so the
        // message is dropped. A status is kept, because the node waits for its refusal.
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
                outbox::enqueue(&connected.outbox, frames::json(&ToNode::Pong { sent })).await
            }
            // This proves that the node still had this session after that revision.
            FromNode::Received { revision } => {
                if let Some(fence) = fence {
                    fence.confirm(Revision(revision));
                }
                Ok(())
            }
            // The node gets all objects in its next session.
            FromNode::Resync => Err(LinkError::Closed("the node asks for all objects".into())),
            FromNode::Usage(report) => {
                record_usage(report);
                Ok(())
            }
            FromNode::Hello { .. } | FromNode::ForStreams => {
                Err(FrameError::Malformed("duplicate hello message".into()).into())
            }
            report => {
                *connected.last_report.lock() = rt::now();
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
        // The age comes second, so that production does not read the clock for each message.
        if model::rare_branch!("node-session-ends-early")
            && rt::now().since(connected.began) > RARE_END_AGE_MIN
        {
            return LinkError::Closed("the simulator chose to end the session".into());
        }
    }
}
