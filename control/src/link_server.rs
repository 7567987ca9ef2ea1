//! Accepts link sessions and dispatches them by peer type: members, nodes, and machines that join
//! with a token.
//!
//! The peer's certificate decides what a session may do. A peer without one can only present a join
//! token, and a node is passed to `Nodes`. A member opens streams, whose first frame says whether
//! they carry Raft's messages or a `MemberRequest`.
//!
//! A new member therefore joins in two sessions. In the first, `admit` exchanges its token for a
//! certificate. In the second, `add_member` makes it a voter, and only then sends it the CA's key.
use crate::authority::CurrentAuthority;
use crate::authority::record::Record;
use crate::encryption::Encryption;
use crate::error::Cause;
use crate::format;
use crate::join_tokens;
use crate::limits::{
    HELLO_TIMEOUT, JOIN_TIMEOUT, JOINS_MAX, REPORT_RETRIES, STRANGER_LINES_A_MINUTE,
};
use crate::member_protocol::{
    MemberHealth, MemberRequest, MemberResponse, MemberStatus, NodeSession, ProblemLine, StateAt,
};
use crate::nodes::log_rate::LogRate;
use crate::nodes::{Nodes, admit_machine};
use crate::peers::addresses;
use crate::peers::{CONSENSUS, CONSENSUS_STANDING, Peers, standing_stream};
use crate::recovery::former_members::Succession;
use crate::stop::Stop;
use crate::submit::Actor;
use api::cluster_network::{ClusterNetwork, NetworkChoice};
use api::typed::core_v1::Node;
use apiserver::authentication::agent::{AgentCertificate, token_of};
use bytes::Bytes;
use consensus::{ChangeError, Health, Member, MemberInfo};
use link::error::LinkError;
use link::join::{JoinRequest, JoinResponse};
use link::peer::Peer;
use link::session::{Receiver, Sender, Session};
use link::sessions::Sessions;
use messages::frame::FrameError;
use model::cluster::Format;
use pki::authority::{Authority, CertificateSubject};
use pki::error::PkiError;
use pki::token::{Role, StoredToken, Token};
use rt::fair::{Slots, address_holder};
use rt::monitor::Problem;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use store::view::View;

/// Serves the link port. Clones share their state.
#[derive(Clone)]
pub struct LinkServer {
    pub member: Member,
    pub cluster: Arc<str>,
    pub encryption: Encryption,
    pub succession: Succession,
    /// The program sets this once the member has started.
    pub settings: Arc<OnceLock<crate::member_protocol::SharedSettings>>,
    peers: Peers,
    pid: u32,
    /// The runtime of all work but Raft's, wherever its session was accepted.
    general_tasks: rt::Spawner,
    node_services: Arc<OnceLock<NodeServices>>,
    /// The sessions of peers without a certificate, by address.
    joins: Slots<Option<IpAddr>>,
    strangers_log: LogRate,
}

/// The services for nodes and joining machines. They need the CA, so a new member serves only other
/// members until it has joined.
#[derive(Clone)]
pub struct NodeServices {
    pub nodes: Nodes,
    pub authority: CurrentAuthority,
}

fn describe(health: Health) -> MemberHealth {
    MemberHealth::Unhealthy(match health {
        Health::Healthy => return MemberHealth::Healthy,
        Health::Disk(error) => format!("its disk failed: {error}"),
        Health::Damaged(error) => format!("its log is damaged: {error}"),
        Health::Diverged { index, reason } => {
            format!("its state differs at log index {index}: {reason}")
        }
        Health::Disputed { index, reason } => {
            format!("the members differ at log index {index}: {reason}")
        }
        Health::Outdated(reason) => reason,
        Health::Ahead { index } => format!("the leader lacks its committed log entry {index}"),
        Health::Superseded { .. } => "the cluster was recovered without it".to_owned(),
        Health::Removed => "it was removed".to_owned(),
        Health::Stopped(reason) => format!("stopped: {reason}"),
    })
}

/// Whether a peer with a member's certificate may ask this before it is added, or after it was
/// removed.
fn is_open_to_all(request: &MemberRequest) -> bool {
    matches!(
        request,
        MemberRequest::Join { .. }
            | MemberRequest::Status
            | MemberRequest::Objection(_)
            | MemberRequest::Recovered(_)
            | MemberRequest::Clock
            | MemberRequest::Keys(_)
    )
}

/// Checks that a joining node may take `name`. A node may rejoin after losing its directory, but
/// not while a Ready node has its name: the two would close each other's sessions.
fn check_node_name(view: &View, name: &str) -> Result<(), LinkError> {
    let Some(node) = view.get(Node::RESOURCE, "", name) else { return Ok(()) };
    if node.facet.deleting.is_some() {
        return Err(LinkError::Refused(format!(
            "node {name} is being deleted: retry when it is gone, or choose another name"
        )));
    }
    let node = node.value();
    let mut conditions = Node::new(&node).status().conditions().iter();
    let ready =
        conditions.any(|condition| condition.r#type() == "Ready" && condition.status().is_true());
    if !ready {
        return Ok(());
    }
    Err(LinkError::Refused(format!(
        "node {name} already exists and is Ready: choose another name, or stop that node and retry \
         when `kubectl get nodes` shows it NotReady"
    )))
}

impl LinkServer {
    #[must_use]
    pub fn new(
        member: Member,
        cluster: &str,
        encryption: Encryption,
        succession: Succession,
        peers: Peers,
        pid: u32,
    ) -> Self {
        Self {
            member,
            encryption,
            succession,
            cluster: cluster.into(),
            pid,
            peers,
            general_tasks: rt::Spawner::current(),
            settings: Arc::default(),
            node_services: Arc::default(),
            joins: Slots::new(JOINS_MAX),
            strangers_log: LogRate::new(STRANGER_LINES_A_MINUTE),
        }
    }

    /// Starts serving nodes and joining machines. Later calls return the same services.
    pub fn open(&self, nodes: &Nodes, authority: &Arc<Authority>) -> &NodeServices {
        self.node_services.get_or_init(|| {
            let authority = CurrentAuthority::new(authority.clone());
            NodeServices { nodes: nodes.clone().signing(authority.clone()), authority }
        })
    }

    /// Returns the node sessions and the CA.
    ///
    /// # Errors
    /// If this member has not joined the cluster yet.
    pub fn node_services(&self) -> Result<&NodeServices, LinkError> {
        let closed =
            || LinkError::Refused("this member is not part of the cluster yet; try another".into());
        self.node_services.get().ok_or_else(closed)
    }

    /// Accepts sessions until `stop`. Raft's requests are served on the caller's runtime.
    pub async fn run(self, sessions: Arc<dyn Sessions>, stop: Stop) {
        while let Some(Some(incoming)) = stop.unless(sessions.accept()).await {
            let link_server = self.clone();
            rt::spawn("session", async move {
                match incoming.await {
                    Ok(session) if matches!(session.peer(), Peer::Member(_)) => {
                        Box::pin(link_server.serve(session)).await;
                    }
                    Ok(session) => {
                        let tasks = link_server.general_tasks.clone();
                        tasks.spawn("session", async move { link_server.serve(session).await });
                    }
                    Err(error) if link_server.strangers_log.allows(rt::now()) => {
                        tracing::info!(%error, "session handshake failed");
                    }
                    Err(error) => tracing::debug!(%error, "session handshake failed"),
                }
            });
        }
    }

    /// Serves a session until it ends, in the way that the peer's certificate allows.
    pub async fn serve(&self, session: Session) {
        match session.peer().clone() {
            Peer::Node(_) => match self.node_services() {
                Ok(node_services) => node_services.nodes.serve(session).await,
                Err(error) => session.close(&error.to_string()),
            },
            // Each stream gets its own task, so that a slow request does not delay Raft's messages.
            Peer::Member(name) => {
                let token = session.certificate().and_then(token_of);
                while let Some((sender, receiver)) =
                    self.accept_from_member(&name, token.as_deref(), &session).await
                {
                    let link_server = self.clone();
                    let name = name.clone();
                    let session = session.clone();
                    rt::spawn("member stream", async move {
                        if let Err(error) =
                            link_server.serve_member_stream(&name, &session, sender, receiver).await
                        {
                            tracing::debug!(
                                member = name, %error, "a stream from another member failed"
                            );
                        }
                    });
                }
            }
            // Anyone can open such a session. So it has a time limit, and needs one of the slots
            // that all addresses share fairly, which it can also lose to another address.
            Peer::Anonymous => {
                let remote: Option<SocketAddr> = session.remote().parse().ok();
                let holder = remote.map(|remote| address_holder(remote.ip()));
                // Boxed, because the session of each node would otherwise keep its memory.
                let joining = Box::pin(rt::timeout(HELLO_TIMEOUT, self.serve_join(&session)));
                let joined = match self.joins.acquire_busy(holder) {
                    Some(slot) => slot.run(joining).await,
                    None => None,
                };
                match joined {
                    Some(Some(())) => {}
                    Some(None) => session.close("timed out waiting for the join request"),
                    None => session.close("too many machines are joining; try again"),
                }
            }
        }
    }

    /// Returns the next stream. The certificate that came with a token counts only while that token
    /// is valid, or from the address of the member of its name. Later ones prove the CA's key.
    async fn accept_from_member(
        &self,
        name: &str,
        token: Option<&str>,
        session: &Session,
    ) -> Option<(Sender, Receiver)> {
        let Some(token) = token else {
            return session.accept().await.ok();
        };
        let host =
            |address: &str| address.parse().ok().map(|at: SocketAddr| at.ip().to_canonical());
        loop {
            // The timeout also ends the streams that are open already.
            let accepted = rt::timeout(HELLO_TIMEOUT, session.accept()).await;
            let is_member = self.member.members().iter().any(|entry| {
                entry.info.name == name && host(&entry.info.link) == host(session.remote())
            });
            let is_valid = |token: StoredToken| token.expires > self.member.now();
            if !is_member && !join_tokens::kept(&self.member.view(), token).is_some_and(is_valid) {
                session.close("the join token has expired or was deleted; join with a new one");
                return None;
            }
            if let Some(accepted) = accepted {
                return accepted.ok();
            }
        }
    }

    /// Serves one stream from the member `from`. Raft's messages stay on the caller's runtime.
    /// Other requests move to the general one, so that they cannot delay a heartbeat.
    async fn serve_member_stream(
        &self,
        from: &str,
        session: &Session,
        mut sender: Sender,
        mut receiver: Receiver,
    ) -> Result<(), LinkError> {
        let Some(first) = receiver.frame().await? else { return Ok(()) };
        let [kind @ (CONSENSUS | CONSENSUS_STANDING), ids @ ..] = &*first else {
            let server = self.clone();
            let from = from.to_owned();
            let session = session.clone();
            let serving = self.general_tasks.spawn("member request", async move {
                server.serve_member_request(&from, &session, &first, (sender, receiver)).await
            });
            return serving
                .await
                .map_err(|_| LinkError::Closed("the member is stopping".into()))?;
        };

        let ids: [u8; 16] = ids.try_into().map_err(|_| {
            FrameError::Malformed("the two member IDs must have 16 bytes together".into())
        })?;
        let ids = u128::from_be_bytes(ids);
        let answer = |request| self.answer_raft((ids >> 64) as u64, ids as u64, request);
        if *kind == CONSENSUS_STANDING {
            return standing_stream::serve(sender, receiver, answer).await;
        }
        let Some(request) = receiver.frame().await? else { return Ok(()) };
        sender.frame(&answer(request).await).await?;
        sender.finish().await
    }

    /// Answers a message of Raft, unless it is meant for another member that had this address.
    async fn answer_raft(&self, from: u64, to: u64, request: Bytes) -> Bytes {
        // A member learns here that it is removed, even if it has called one that is gone.
        if to != self.member.id() {
            let is_dismissed =
                self.member.was_removed(from) && self.succession.note_stray_message(from);
            if !is_dismissed {
                return consensus::wrong_member_response(to);
            }
        }
        self.member.serve(from, request).await
    }

    /// Serves a stream whose `first` frame is a `MemberRequest`. `from` is the name in the peer's
    /// certificate. Most requests get one response, which ends the stream.
    async fn serve_member_request(
        &self,
        from: &str,
        session: &Session,
        first: &[u8],
        (mut sender, receiver): (Sender, Receiver),
    ) -> Result<(), LinkError> {
        let request: MemberRequest =
            serde_json::from_slice(first).map_err(|why| FrameError::Malformed(why.to_string()))?;

        if let MemberRequest::Announce { id, link } = &request {
            self.succession.note_caller(*id, link);
        }

        // A certificate does not prove membership: its holder may be joining, or may be removed.
        // Such a peer may still join, ask for the status or the clock, report a recovery, and send
        // requests about keys.
        let is_member = self.member.members().iter().any(|entry| entry.info.name == from);
        let response = match request {
            _ if !is_member && !is_open_to_all(&request) => MemberResponse::Refused {
                why: format!("{from} is not a member of cluster {}", self.cluster),
            },
            // These two requests take over the stream, and keep it open.
            MemberRequest::NodeStream { node, stream, reach } => {
                let nodes = &self.node_services()?.nodes;
                return nodes.relay(&node, stream, reach, (sender, receiver)).await;
            }
            MemberRequest::Presence => {
                return self.node_services()?.nodes.report_presence(sender, receiver).await;
            }
            MemberRequest::Status => MemberResponse::Status(Box::new(self.status())),
            MemberRequest::Clock => MemberResponse::Clock(rt::wall()),
            MemberRequest::Objection(claim) => {
                MemberResponse::Objection(self.succession.objects_to(&claim).await)
            }
            MemberRequest::Recovered(claim) => {
                if self.succession.objects_to(&claim).await {
                    tracing::warn!(by = from, "a recovered copy of this cluster runs; ignoring it");
                    MemberResponse::Objection(true)
                } else {
                    self.succession.give_way(from, &claim);
                    MemberResponse::Status(Box::new(self.status()))
                }
            }
            MemberRequest::Keys(request) => self.encryption.serve(from, request).await,
            MemberRequest::Nodes => MemberResponse::Nodes(self.node_sessions()),
            MemberRequest::Usage(subjects) => {
                MemberResponse::Usage(self.node_services()?.nodes.own_samples(&subjects))
            }
            MemberRequest::State { index } => MemberResponse::State(self.state_at(index)),
            // The join token was checked only for the name in the certificate.
            MemberRequest::Join { name, .. } if name != from => MemberResponse::Refused {
                why: format!("member {from} cannot join under the name {name}"),
            },
            MemberRequest::Join { id, name, link, api, replaces, format_max, network } => {
                // `add_reader` adds the member only if it can read the cluster's format.
                // `format_max` is the newest format that it knows.
                let info = MemberInfo { id, name, link, api };
                match self.check_network(&NetworkChoice::from_json(&network)).await {
                    Ok(()) => self.add_reader(info, replaces, format_max).await,
                    Err(refusal) => refusal,
                }
            }
            MemberRequest::Announce { id, link } => {
                self.peers.accept_announcement(id, &link, session);
                MemberResponse::Announced { id: self.member.id() }
            }
            MemberRequest::Addresses => {
                let recorded = self.member.members().into_iter().map(|entry| entry.info.link);
                MemberResponse::Addresses(recorded.chain(self.peers.announced()).collect())
            }
        };
        sender.json(&response).await?;
        sender.finish().await
    }

    /// Adds a member if it reads the cluster's format, which may be raised while it catches up.
    async fn add_reader(
        &self,
        info: MemberInfo,
        replaces: Option<u64>,
        format_max: Format,
    ) -> MemberResponse {
        let refusal = || self.format_refusal(&info, format_max);
        if let Some(response) = refusal().await {
            return response;
        }
        let response = self.add_member(info.clone(), replaces).await;
        refusal().await.unwrap_or(response)
    }

    /// Returns the response for a joining member that is not known to read the cluster's format.
    async fn format_refusal(
        &self,
        info: &MemberInfo,
        format_max: Format,
    ) -> Option<MemberResponse> {
        match format::refusal(&self.member, info, format_max).await {
            Ok(refusal) => refusal.map(|why| MemberResponse::Refused { why }),
            Err(error) => Some(MemberResponse::Retry { why: error.to_string() }),
        }
    }

    /// Compares the flags of a joining member with the cluster's ranges and domain.
    async fn check_network(&self, choice: &NetworkChoice) -> Result<(), MemberResponse> {
        if *choice == NetworkChoice::default() {
            return Ok(());
        }
        let view = self.member.linearizable().await;
        let view = view.map_err(|error| MemberResponse::Retry { why: error.0 })?;
        let Some(network) = ClusterNetwork::read_if_founded(&*view) else {
            return Err(MemberResponse::Retry { why: "the cluster is being founded".into() });
        };
        let refused = |why| MemberResponse::Refused { why: format!("{why}: remove the flag") };
        choice.check_against(&network).map_err(refused)
    }

    /// Makes a joining member a voter, perhaps in place of the member `replaces`, and answers with
    /// the CA's key.
    ///
    /// The joining member repeats its request after `Retry` or a lost response, so each step must
    /// be safe to repeat. `Refused` is final.
    async fn add_member(&self, info: MemberInfo, replaces: Option<u64>) -> MemberResponse {
        // The membership refuses this id too, but only after the encryption keys were sent.
        if self.member.was_removed(info.id) {
            let free = self.member.free_id();
            let why = format!("id {} was used before; the next free one is {free}", info.id);
            return MemberResponse::Refused { why };
        }

        // 1. Choose the CA for the response. During a rotation no new member is added, because its
        //    request may come from a holder of the old key. `exportable` fails then, and shortly
        //    afterwards.
        let authority = match self.node_services() {
            Ok(node_services) => &node_services.authority,
            Err(why) => return MemberResponse::Retry { why: why.to_string() },
        };
        let is_added = self.member.members().iter().any(|entry| entry.info.id == info.id);
        let authority = match (authority.exportable(), authority.get().previous()) {
            (Ok(authority), _) => authority,
            // This member was added already, and repeats its request. It gets the old CA, and
            // changes to the new one if the log holds that key for it.
            (Err(_), Some(old)) if is_added => old.clone(),
            (Err(why), _) => return MemberResponse::Retry { why: why.to_string() },
        };
        tracing::info!(
            name = info.name,
            id = info.id,
            link = info.link,
            "received a request to add a member"
        );

        // 2. Refuse a copy of a member that still runs, because both could vote in one term.
        let membership = self.member.members();
        if let Some(old) = addresses::running_copy(&self.peers, &membership, &info).await {
            let why = format!("another member {} is running at {old}", info.name);
            return MemberResponse::Refused { why };
        }

        // 3. Record the join. If the membership has this id, an earlier request has done that.
        if !membership.iter().any(|entry| entry.info.id == info.id) {
            let named = |id| membership.iter().find(|entry| Some(entry.info.id) == id);
            let replacing = named(replaces)
                .map(|replaced| format!(" to replace id {}", replaced.info.id))
                .unwrap_or_default();
            let note = format!(
                "adding member {} (id {}, at {}){replacing}",
                info.name, info.id, info.link
            );
            if let Err(why) = self.record_join(&info, &authority, &note).await {
                return MemberResponse::Retry { why: why.to_string() };
            }
        }

        // 4. Send the keys of Secrets before the vote: the new member may replace the only one that
        //    has them.
        if let Err(why) = self.encryption.hand_over(&info).await {
            return MemberResponse::Retry {
                why: format!("cannot send the encryption keys: {why}"),
            };
        }

        // 5. Change the membership. The CA's key is sent only if that has succeeded.
        let change = async {
            match replaces {
                Some(replaced) => self.member.replace(replaced, info).await,
                None => self.member.add(info).await,
            }
        };
        match rt::timeout(JOIN_TIMEOUT, change).await {
            Some(Ok(())) => MemberResponse::Joined {
                authority: authority.certificate_pem().to_owned(),
                authority_key: authority.key_pem().to_owned(),
            },
            Some(Err(ChangeError::Refused(why))) => MemberResponse::Refused { why },
            Some(Err(why)) => MemberResponse::Retry { why: why.to_string() },
            None => MemberResponse::Retry { why: "the membership change timed out".into() },
        }
    }

    /// Writes who joins, because Raft's own entry has no author. The same write keeps a rotation
    /// from beginning, and fails if one has replaced `authority` meanwhile.
    async fn record_join(
        &self,
        info: &MemberInfo,
        authority: &Authority,
        note: &str,
    ) -> Result<(), Cause> {
        let actor = format!("system:rutter:member:{}", info.name);
        let by = Actor { actor: &actor, agent: "rutter control" };
        for _ in 0..REPORT_RETRIES {
            let view = self.member.linearizable().await?;
            let mut record = Record::read(&view);
            if record.lineage.step > authority.lineage().step {
                return Err("the log names a newer certificate authority than the asked member \
                    has; `rutter authority status` and `rutter status` say what to do"
                    .into());
            }
            if record.awaits_rotation(&self.member) {
                model::mark!("join-waits-for-refused-rotation");
                return Err(
                    "a rotation of the certificate authority is about to begin; try again \
                    after `rutter authority finish`"
                        .into(),
                );
            }
            record.joining.insert(info.id, self.member.now());
            if record.write(&self.member, &view, by, note).await? {
                return Ok(());
            }
        }
        Err("the members are writing their keys".into())
    }

    /// This member's role, progress and health.
    #[must_use]
    pub fn status(&self) -> MemberStatus {
        let status = self.member.status();
        let report = self.member.monitor().report();
        let line = |problem: Problem| ProblemLine::new(problem.name, problem.text, problem.remedy);

        MemberStatus {
            id: status.id,
            name: status.name,
            role: format!("{:?}", status.role).to_ascii_lowercase(),
            term: status.term,
            leader: status.leader,
            last_index: status.last,
            applied_index: status.applied,
            revision: status.revision.0,
            health: describe(status.health),
            version: env!("CARGO_PKG_VERSION").into(),
            format_max: self.member.format_max(),
            can_object: true,
            pid: self.pid,
            nodes: self.node_services().map_or(0, |node_services| node_services.nodes.count())
                as u64,
            problems: report.problems.into_iter().map(line).collect(),
            notices: report.notices,
            settings: self.settings.get().cloned(),
        }
    }

    /// This member's state hash after the entry at `index`, if that entry is recent.
    #[must_use]
    pub fn state_at(&self, index: u64) -> Option<StateAt> {
        let (revision, hash) = self.member.state_at(index)?;
        Some(StateAt { hash_index: index, hash_revision: revision.0, hash: hash.to_string() })
    }

    /// The nodes that have a session here.
    #[must_use]
    pub fn node_sessions(&self) -> Vec<NodeSession> {
        self.node_services().map(|services| services.nodes.sessions()).unwrap_or_default()
    }

    /// Serves the join request of a peer without a certificate.
    async fn serve_join(&self, session: &Session) {
        let Ok((mut sender, mut receiver)) = session.accept().await else { return };
        let Ok(Some(request)) = receiver.json::<JoinRequest>().await else {
            return session.close("invalid join request");
        };
        // A stranger must not fill the journal with long names.
        if request.name.len() > pki::limits::NAME_BYTES_MAX {
            return session.close("the name is too long");
        }
        let answer = match self.admit(&request).await {
            Ok(answer) => answer,
            Err(why) => {
                if self.strangers_log.allows(rt::now()) {
                    tracing::info!(
                        remote = session.remote(), name = request.name, error = %why,
                        "rejected a join request"
                    );
                }
                JoinResponse::Refused { why: why.to_string() }
            }
        };
        if sender.json(&answer).await.is_ok() && sender.finish().await.is_ok() {
            session.closed().await;
        }
    }

    /// Exchanges a join token for the certificate of a new node or member.
    ///
    /// A token admits one machine. So it is marked as used only after all checks and the signing
    /// have succeeded, and the certificate is returned only after that mark is committed.
    async fn admit(&self, request: &JoinRequest) -> Result<JoinResponse, LinkError> {
        // 1. Find the CA for which the token was made. A member's token leads to the CA's key, so
        //    it is refused during a rotation.
        let current = &self.node_services()?.authority;
        let token = Token::parse(&request.token)?;
        let authority = match token.role {
            Role::Node => current.get(),
            Role::Member => {
                current.exportable().map_err(|why| LinkError::Refused(why.to_string()))?
            }
        };
        let Some(issuer) = authority.trusted().find(|issuer| issuer.pin() == Ok(token.pin)) else {
            return Err(LinkError::Pki(PkiError::Token(match authority.knows(&token.pin) {
                true => "its authority was replaced; make a new one with `rutter token`".into(),
                false => format!("it is for another cluster, not for {}", self.cluster),
            })));
        };

        // 2. Check the token on a linearizable view, because it may just have been created or
        //    deleted at another member.
        let unavailable =
            |_| LinkError::Refused("the cluster has no leader at the moment; try again".into());
        let view = self.member.linearizable().await.map_err(unavailable)?;
        let now = self.member.now();
        // This is the cluster's stored record of the token, if it has one.
        let kept = join_tokens::kept(&view, &token.id);
        token.check(kept.as_ref(), &issuer.token_key(), token.role, now)?;
        let families = ClusterNetwork::read(&*view).families();

        // 3. Check that the machine may have the name that it asks for.
        let membership = self.member.members();
        let name = request.name.clone();
        let mut replaces = None;
        let (holder, reset_secret, member_id) = match token.role {
            Role::Node => {
                check_node_name(&view, &name)?;
                join_tokens::check_node(&view, &token.id, &name)?;
                (CertificateSubject::NewNode { name }, None, None)
            }
            Role::Member => {
                replaces = self.replaced_member(&name, kept.and_then(|kept| kept.replaces))?;
                // With this secret, the member resets the QUIC sessions from before a restart.
                let secret = authority.reset_secret(&name).text();
                (CertificateSubject::Member { name }, Some(secret), Some(self.member.free_id()))
            }
        };

        // 4. Sign, and use up the token. The certificate names this join. An existing Node is made
        //    to name it too, which shuts out the machine that had the Node before.
        let join = format!("{}@{}", token.id, now.0 / 1_000);
        let uris =
            AgentCertificate { join: Some(join.clone()), ..AgentCertificate::default() }.uris();
        let certificate = authority.sign_with(&holder, &uris, &request.public_key, now)?;
        join_tokens::redeem(&self.member, &view, &token, &request.name, &request.public_key)
            .await?;
        if token.role == Role::Node {
            admit_machine(&self.member, &request.name, &join).await?;
        }
        tracing::info!(
            name = request.name,
            role = token.role.text(),
            token = token.id,
            "accepted a join request"
        );
        Ok(JoinResponse::Welcome {
            member_id,
            cluster: self.cluster.to_string(),
            certificate,
            authority: authority.bundle_pem(),
            reset_secret,
            members: membership.into_iter().map(|entry| entry.info.link).collect(),
            replaces,
            families,
        })
    }

    /// Checks the new member's name against its token. Returns the ID of the member that it
    /// replaces, if any.
    fn replaced_member(&self, name: &str, replaces: Option<u64>) -> Result<Option<u64>, LinkError> {
        let membership = self.member.members();
        let replaced_name = replaces.map(|replaced| {
            membership
                .iter()
                .find(|entry| entry.info.id == replaced)
                .map(|replaced| &*replaced.info.name)
        });
        match replaced_name {
            Some(Some(replaced)) if replaced == name => Ok(replaces),
            Some(Some(replaced)) => Err(LinkError::Refused(format!(
                "the token is for a new member {replaced}, not for {name}: use that name"
            ))),
            Some(None) => Err(LinkError::Refused(
                "the member that this token replaces has already been replaced or removed: create \
                 a new token"
                    .into(),
            )),
            None if membership.iter().any(|entry| entry.info.name == name) => {
                Err(LinkError::Refused(format!(
                    "this cluster has a member {name}: replace it with `rutter member replace \
                     {name}`, \
                 or choose another name"
                )))
            }
            None => Ok(None),
        }
    }
}
