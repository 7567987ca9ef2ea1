//! The member's side of node sessions: sends each node the objects that it needs and receives its
//! reports. Nodes connect only to the leader. The session is the node's heartbeat, so liveness
//! causes no writes until it changes.
mod certificate;
mod evictable_stream;
mod guard;
mod leases;
mod liveness;
mod members;
mod metrics_source;
mod outdated_agent;
mod policies;
mod report;
mod requests;
mod resume;
mod routes;
mod secrets;
mod sessions;
mod stream_relay;
mod tokens;
mod updates;
mod usage;
mod validation;
mod volumes;
mod writes;

pub use apiserver::admission::node_restriction::may_set_label;
pub(crate) use guard::admit_machine;
pub(crate) use report::uses_link;

use crate::authority::CurrentAuthority;
use crate::limits::{
    HELLO_TIMEOUT, NODE_QUEUE_MAX, NODE_WRITE_BYTES, POD_STREAMS_MAX, SESSIONS_MAX, THROUGH_EVERY,
    THROUGH_PAUSE_MIN, VERSION_BYTES_MAX,
};
use crate::peers::Peers;
use crate::stop::Stop;
use api::cluster_network::ClusterNetwork;
use apiserver::authentication::agent::NodeRefusal;
use apiserver::authentication::signer::Signer;
use apiserver::encryption::Keys;
use apiserver::node_access::NodeAccess;
use bytes::Bytes;
use consensus::{Member, Watch};
use guard::NodeGuard;
use link::error::LinkError;
use link::frame::FrameError;
use link::message::{Features, FromNode, ToNode};
use link::peer::Peer;
use link::session::{Receiver, Sender, Session};
use model::object::key::Key;
use model::revision::{Millis, Revision};
use model::usage::UsageReport;
use outdated_agent::OutdatedAgent;
use policies::PolicyFeed;
use requests::NodeRequests;
use routes::{ROUTES, RouteCache};
use rt::fair::Slots;
use rt::race;
use secrets::SecretFeed;
use sessions::SessionTable;
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use store::watch::{RevisionTooOld, WatchFilter};
use tokio::sync::{Notify, mpsc};
use updates::{ATTACHMENTS, Feed, NODES, NodeUpdate, PODS, REFERENCED, SHARED};
use usage::UsageTable;
use writes::ReportWriter;

/// Serves the node sessions of one member. Clones share their state.
#[derive(Clone)]
pub struct Nodes {
    member: Member,
    /// This member's name.
    name: Arc<str>,
    /// Connections to the other members, if there are any.
    peers: Option<Peers>,
    table: Arc<SessionTable>,
    /// The streams to pods that the leader relays for this member, by namespace.
    relayed: Slots<String>,
    routes: Arc<RouteCache>,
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
            relayed: Slots::new(POD_STREAMS_MAX),
            routes: Arc::default(),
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

    /// Monitors leadership and node liveness until `stop`.
    pub async fn run(self, stop: Stop) {
        stop.unless(liveness::run(&self.member, &self.table)).await;
        self.table.close_all("the member is shutting down");
    }

    /// Serves one node until its session ends.
    pub async fn serve(&self, session: Session) {
        let Peer::Node(node) = session.peer().clone() else {
            return session.close("the peer is not a node");
        };
        let error = match self.run_session(&session, &node).await {
            Err(error) | Ok(error) => error,
        };
        tracing::info!(
            node, remote = session.remote(), reason = %error,
            "node session ended; the node becomes NotReady unless it reconnects"
        );
        session.close(&error.to_string());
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
        let (mut sender, receiver, hello) =
            rt::timeout(HELLO_TIMEOUT, hello).await.ok_or_else(late)??;
        let Some(FromNode::Hello { node: own, seen, version, features, seen_features, position }) =
            hello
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
        let seen = resume::revision(&self.member, node, seen, position).await;
        if self.member.leading().is_none()
            || self.table.is_suspended()
            || self.table.count() >= SESSIONS_MAX
        {
            let generation = self.member.view().cluster().generation;
            sender.json(&ToNode::Elsewhere { leader: self.leader_address(), generation }).await?;
            sender.finish().await?;
            // The node disconnects when it has read the redirect.
            let end = rt::timeout(HELLO_TIMEOUT, session.closed()).await;
            return Ok(end.unwrap_or_else(|| {
                closed("this member does not accept node sessions; connect to the leader")
            }));
        }
        let features = Features::supported().shared_with(&features);
        let guard = Arc::new(NodeGuard::new(&self.member, session, node)?);
        if let Some(refusal) = self.refusal(&guard).await? {
            let welcome = self.welcome(true, &features);
            return Ok(guard::refuse(session, (sender, receiver), refusal, &welcome).await);
        }
        let seen = if seen_features.contains_all(&features) { seen } else { 0 };
        let generation = self.table.insert(node, session.clone(), &version, &features);
        tracing::info!(
            node,
            remote = session.remote(),
            from_revision = seen,
            version,
            "node session started"
        );
        let (outbox, queue) = mpsc::channel(NODE_QUEUE_MAX);
        let (reports, work) = mpsc::channel(NODE_QUEUE_MAX);
        let author = self.begin_work(session, node, &guard, version);
        let feeding =
            std::pin::pin!(self.feed(node, &guard, &features, Revision(seen), outbox.clone()));
        let record_usage = |report| self.usage.record(&self.member.view(), node, report);
        let receiving = std::pin::pin!(receive(receiver, reports, outbox.clone(), record_usage));
        let writing = std::pin::pin!(author.write_reports(work, outbox));
        let sending = std::pin::pin!(send(sender, queue));
        let closing = std::pin::pin!(session.closed());
        // Whichever ends first ends the session.
        let tasks = race(race(feeding, receiving), race(writing, sending));
        let error = race(tasks, closing).await;
        self.table.remove(node, generation, rt::now());
        Ok(error)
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
        session: &Session,
        node: &str,
        guard: &Arc<NodeGuard>,
        version: String,
    ) -> ReportWriter {
        let (member, access) = (self.member.clone(), self.access.clone());
        let mut signer = self.signer.clone();
        if let Some((authority, of_authority)) = self.authority.as_ref().map(|it| it.with_signer())
        {
            signer = of_authority;
            let requests = NodeRequests {
                session: session.clone(),
                node: node.to_owned(),
                guard: guard.clone(),
                member: member.clone(),
                authority,
                signer: signer.clone(),
                access: access.clone(),
            };
            // The task ends with the session.
            rt::spawn("node requests", requests.serve());
        }
        ReportWriter::new(member, signer, access, session, node, guard.clone(), version)
    }

    fn welcome(&self, full: bool, features: &Features) -> ToNode {
        ToNode::Welcome {
            member: self.name.to_string(),
            full,
            cluster_domain: ClusterNetwork::read(&*self.member.view()).domain.into(),
            features: features.clone(),
            generation: self.member.view().cluster().generation,
        }
    }

    /// The leader's link address, as far as this member knows.
    fn leader_address(&self) -> Option<String> {
        let leader = self.member.status().leader?;
        let standing =
            self.member.members().into_iter().find(|standing| standing.info.id == leader)?;
        Some(standing.info.link)
    }

    /// Sends the node's updates after revision `seen`, until the session fails. A node that falls
    /// behind the history in memory gets a full resync in the same session: if it were
    /// disconnected, it would try other members first and appear dead meanwhile.
    async fn feed(
        &self,
        node: &str,
        guard: &NodeGuard,
        features: &Features,
        seen: Revision,
        outbox: mpsc::Sender<Bytes>,
    ) -> LinkError {
        let (mut seen, welcomed) = (seen, Notify::new());
        let objects = async {
            loop {
                match self.feed_from(node, guard, features, seen, &outbox, &welcomed).await {
                    Ok(never) => match never {},
                    Err(FeedError::Behind) => seen = Revision(0),
                    Err(FeedError::Lost(error)) => return error,
                }
            }
        };
        race(objects, members::send(&self.member, features, &welcomed, &outbox)).await
    }

    async fn feed_from(
        &self,
        node: &str,
        guard: &NodeGuard,
        features: &Features,
        seen: Revision,
        outbox: &mpsc::Sender<Bytes>,
        welcomed: &Notify,
    ) -> Result<std::convert::Infallible, FeedError> {
        let view = self.member.linearizable().await.map_err(|error| LinkError::Closed(error.0))?;
        // A full resync is cheap, so history that has left memory is not read from the log.
        let known = (seen > Revision(0) && seen <= view.revision())
            .then(|| self.watch(node, seen).ok())
            .flatten();
        let known = known.filter(Watches::in_memory);
        let full = known.is_none();
        let mut watches = match known {
            Some(watches) => watches,
            None => self.watch(node, view.revision())?,
        };
        let since = if full { BTreeSet::new() } else { watches.until(view.revision()).await? };
        enqueue(outbox, json(&self.welcome(full, features))?).await?;
        welcomed.notify_one();
        let mut feed = Feed::new(node, &self.routes);
        // The newest view includes everything that the watches have delivered.
        let view = self.member.view();
        guard.check(&view).map_err(guard::refused)?;
        let mut updates = if full { feed.full(&view) } else { feed.resume(&view, since) };
        let mut policies = PolicyFeed::new(node);
        policies.extend(&view, &feed, &mut updates);
        watches.follow(&self.member, policies.resources(), view.revision())?;
        let position = resume::position(&self.member, view.index());
        drop(view);
        let mut secrets = SecretFeed::new(&self.keys);
        secrets.open(&mut updates).await;
        enqueue_updates(outbox, features, updates).await?;
        let (mut through, mut sent_at) = (watches.through(), rt::now());
        enqueue(outbox, json(&ToNode::Through { revision: secrets.resumable(through), position })?)
            .await?;
        let mut outdated = OutdatedAgent::detect(node, features);
        loop {
            if let Some(agent) = &mut outdated {
                agent.update(&self.member, policies.has_policies()).await;
            }
            let keys = match rt::timeout(THROUGH_EVERY, watches.next()).await {
                Some(keys) => keys?,
                None => BTreeSet::new(),
            };
            let view = self.member.view();
            guard.check(&view).map_err(guard::refused)?;
            let mut updates = feed.changed(&view, keys);
            policies.extend(&view, &feed, &mut updates);
            watches.follow(&self.member, policies.resources(), view.revision())?;
            let index = view.index();
            drop(view);
            if secrets.has_new_key() {
                return Err(FeedError::Behind);
            }
            let has_updates = !updates.is_empty();
            secrets.open(&mut updates).await;
            enqueue_updates(outbox, features, updates).await?;
            if has_updates
                || (watches.through() > through && rt::now().since(sent_at) >= THROUGH_PAUSE_MIN)
            {
                (through, sent_at) = (watches.through(), rt::now());
                let position = resume::position(&self.member, index);
                enqueue(
                    outbox,
                    json(&ToNode::Through { revision: secrets.resumable(through), position })?,
                )
                .await?;
            }
        }
    }

    fn watch(&self, node: &str, from: Revision) -> Result<Watches, RevisionTooOld> {
        let of = |resource: &str| WatchFilter {
            resource: Some(resource.into()),
            ..WatchFilter::default()
        };
        let mine = |resource: &str| WatchFilter {
            field: Some(("spec.nodeName".into(), node.into())),
            ..of(resource)
        };
        let rest = SHARED.iter().chain(&REFERENCED).map(|resource| of(resource));
        let interests = [mine(PODS), mine(ATTACHMENTS), of(NODES)].into_iter().chain(rest);
        Ok(Watches {
            list: interests
                .map(|interest| self.member.watch(interest, from))
                .collect::<Result<_, _>>()?,
            followed: &[],
        })
    }
}

/// Why a feed ends.
enum FeedError {
    /// The next events are no longer in memory.
    Behind,
    Lost(LinkError),
}

impl From<RevisionTooOld> for FeedError {
    fn from(_: RevisionTooOld) -> Self {
        Self::Behind
    }
}

impl From<LinkError> for FeedError {
    fn from(error: LinkError) -> Self {
        Self::Lost(error)
    }
}

/// The watches of one node's feed.
struct Watches {
    list: Vec<Watch>,
    /// The resources of the last watches in the list.
    followed: &'static [&'static str],
}

impl Watches {
    /// Also watches `resources`, in place of those of the last call.
    fn follow(
        &mut self,
        member: &Member,
        resources: &'static [&'static str],
        from: Revision,
    ) -> Result<(), RevisionTooOld> {
        if resources != self.followed {
            self.list.truncate(self.list.len() - self.followed.len());
            for resource in resources {
                let filter =
                    WatchFilter { resource: Some((*resource).into()), ..WatchFilter::default() };
                self.list.push(member.watch(filter, from)?);
            }
            self.followed = resources;
        }
        Ok(())
    }

    fn in_memory(&self) -> bool {
        self.list.iter().all(Watch::in_memory)
    }

    /// Keys that have changed; waits until there are some.
    async fn next(&mut self) -> Result<BTreeSet<Key>, RevisionTooOld> {
        self.keys(|keys, _| !keys.is_empty()).await
    }

    /// Keys that have changed up to `target`.
    async fn until(&mut self, target: Revision) -> Result<BTreeSet<Key>, RevisionTooOld> {
        self.keys(|_, through| through >= target).await
    }

    async fn keys(
        &mut self,
        enough: impl Fn(&BTreeSet<Key>, Revision) -> bool,
    ) -> Result<BTreeSet<Key>, RevisionTooOld> {
        let mut keys = BTreeSet::new();
        loop {
            // Poll each watch once, to collect its events or register the waker.
            let some = std::future::poll_fn(|context| {
                let mut some = false;
                for watch in &mut self.list {
                    let polled = std::pin::pin!(watch.next()).poll(context);
                    match polled {
                        Poll::Ready(Err(behind)) => return Poll::Ready(Err(behind)),
                        Poll::Ready(Ok(batch)) => {
                            keys.extend(batch.events.iter().map(|event| event.object.key.clone()));
                            some = true;
                        }
                        // The watch fell behind the history in memory. A full resync is cheaper
                        // than a replay.
                        Poll::Pending if !watch.in_memory() => {
                            return Poll::Ready(Err(RevisionTooOld { oldest: watch.cursor() }));
                        }
                        Poll::Pending => {}
                    }
                }
                let through = self.list.iter().map(Watch::cursor).min().unwrap_or_default();
                if some || enough(&keys, through) { Poll::Ready(Ok(some)) } else { Poll::Pending }
            })
            .await?;
            if !some || enough(&keys, self.through()) {
                return Ok(keys);
            }
        }
    }

    /// The revision that all watches have reached.
    fn through(&self) -> Revision {
        self.list.iter().map(Watch::cursor).min().unwrap_or_default()
    }
}

fn json(message: &ToNode) -> Result<Bytes, LinkError> {
    let text =
        serde_json::to_vec(message).map_err(|error| FrameError::Malformed(error.to_string()))?;
    Ok(text.into())
}

async fn enqueue(outbox: &mpsc::Sender<Bytes>, frame: Bytes) -> Result<(), LinkError> {
    outbox.send(frame).await.map_err(|_| LinkError::Closed("the node has disconnected".into()))
}

async fn enqueue_updates(
    outbox: &mpsc::Sender<Bytes>,
    features: &Features,
    updates: Vec<NodeUpdate>,
) -> Result<(), LinkError> {
    for one in updates.into_iter().filter(|update| features.allow_resource(update.resource())) {
        let frame = match one {
            NodeUpdate::Set(object) => set(&object.key.resource, &object.bytes),
            NodeUpdate::Route(route) => set(ROUTES, &route),
            NodeUpdate::Peer(resource, peer) => set(resource, &peer),
            NodeUpdate::Delete(key) => json(&ToNode::Gone {
                resource: key.resource.to_string(),
                namespace: key.namespace.to_string(),
                name: key.name.to_string(),
            })?,
        };
        enqueue(outbox, frame).await?;
    }
    Ok(())
}

/// Encodes `ToNode::Set` around the object's bytes without parsing them. Resource names need no
/// escaping.
fn set(resource: &str, object: &[u8]) -> Bytes {
    let mut frame = Vec::with_capacity(object.len() + resource.len() + 40);
    frame.extend_from_slice(b"{\"set\":{\"resource\":\"");
    frame.extend_from_slice(resource.as_bytes());
    frame.extend_from_slice(b"\",\"object\":");
    frame.extend_from_slice(object);
    frame.extend_from_slice(b"}}");
    frame.into()
}

async fn send(mut sender: Sender, mut queue: mpsc::Receiver<Bytes>) -> LinkError {
    while let Some(frame) = queue.recv().await {
        if let Err(error) = send_batch(&mut sender, frame, &mut queue).await {
            return error;
        }
    }
    LinkError::Closed("the send queue is closed".into())
}

/// Sends `first` and the frames that are queued behind it in one write. A node that joins gets a
/// small frame for each other node.
async fn send_batch(
    sender: &mut Sender,
    first: Bytes,
    queue: &mut mpsc::Receiver<Bytes>,
) -> Result<(), LinkError> {
    let (mut bytes, mut batch) = (first.len(), vec![first]);
    while bytes < NODE_WRITE_BYTES
        && let Ok(frame) = queue.try_recv()
    {
        bytes += frame.len();
        batch.push(frame);
    }
    sender.send_frames(&batch).await
}

/// Reads the node's messages: answers pings and records usage at once, and queues the other
/// reports.
async fn receive(
    mut receiver: Receiver,
    reports: mpsc::Sender<FromNode>,
    outbox: mpsc::Sender<Bytes>,
    record_usage: impl Fn(UsageReport),
) -> LinkError {
    loop {
        let message = match receiver.json::<FromNode>().await {
            Ok(Some(message)) => message,
            Ok(None) => return LinkError::Closed("the node closed its stream".into()),
            Err(error) => return error,
        };
        let handled = match message {
            FromNode::Ping { sent } => match json(&ToNode::Pong { sent }) {
                Ok(pong) => enqueue(&outbox, pong).await,
                Err(error) => Err(error),
            },
            FromNode::Usage(report) => {
                record_usage(report);
                Ok(())
            }
            FromNode::Hello { .. } => {
                Err(FrameError::Malformed("duplicate hello message".into()).into())
            }
            report => reports
                .send(report)
                .await
                .map_err(|_| LinkError::Closed("the session is closing".into())),
        };
        if let Err(error) = handled {
            return error;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::value::RawValue;

    #[test]
    fn a_set_frame_equals_the_serialized_message() {
        let object = RawValue::from_string(r#"{"a":[1,"x"]}"#.into()).expect("JSON");
        let written = set("pods", object.get().as_bytes());
        assert_eq!(written, json(&ToNode::Set { resource: "pods".into(), object }).expect("JSON"));
    }
}
