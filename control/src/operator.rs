//! Implements the API server's administrative operations: status, join tokens, membership and the
//! log. It queries other members over link.
mod health;
#[cfg(feature = "load-generator")]
pub mod load_generator;
pub(crate) mod member_changes;
pub mod request;
mod rotation;

use crate::admin_kubeconfig::renew_copy;
use crate::authority::CurrentAuthority;
use crate::backup;
use crate::controller_manager::timings::SchedulerTimings;
use crate::error::Cause;
use crate::join_tokens;
use crate::join_tokens::Replaces;
use crate::limits::{
    LOG_LINES_MAX, MEMBER_TOKEN_MS, NODE_TOKEN_MS, POD_STREAM_START_MAX, REQUEST_TIMEOUT,
};
use crate::link_server::LinkServer;
use crate::member_protocol::{
    ClusterStatus, MemberHealth, MemberLine, MemberRequest, MemberResponse, MemberStatus, NodeLine,
    NodeSession, StateAt,
};
use crate::operator::rotation::{Rotation, Stragglers};
use crate::peers::Peers;
use crate::submit::Actor;
use api::parts::Part;
use api::status::{Reason, Status};
use api::typed::core_v1::Node;
use apiserver::interfaces::operator::{Operation, OperationOutput};
use bytes::Bytes;
use consensus::MembershipEntry;
use futures::future::{BoxFuture, join_all};
use futures::{FutureExt, StreamExt, stream};
use model::command::Refusal;
use model::revision::{Millis, Revision};
use pki::limits::TOKEN_MAX;
use pki::token::Role;
use request::OperatorRequest;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use store::log::frame::Kind;
use store::replay::{CommandLine, Line, LineResult};

/// Handles administrative operations. Clones share their state.
#[derive(Clone)]
pub struct Operator {
    pub link_server: LinkServer,
    pub peers: Peers,
    pub timings: SchedulerTimings,
    pub backups: backup::source::BackupSource,
    /// Whether the operation `load` exists.
    pub serves_load_generator: bool,
}

impl apiserver::interfaces::operator::Operator for Operator {
    fn call(&self, operation: Operation) -> BoxFuture<'static, Result<OperationOutput, Status>> {
        let operator = self.clone();
        async move { operator.answer(operation).await }.boxed()
    }
}

impl Operator {
    /// Parses a request below `/rutter/v1/`, and calls the code that carries it out.
    ///
    /// The API server has already authorized the request, so nothing here checks permissions.
    /// Operations that write get `by`, so that the log names the user and not this member.
    async fn answer(&self, operation: Operation) -> Result<OperationOutput, Status> {
        let by = Actor { actor: &operation.actor, agent: &operation.agent };
        let LinkServer { member, encryption, .. } = &self.link_server;
        let answer = match OperatorRequest::parse(&operation)? {
            OperatorRequest::Status => json!(self.status().await),
            OperatorRequest::ListTokens => json!({"tokens": join_tokens::list(&member.view())}),
            OperatorRequest::CreateToken { role, valid_seconds, node } => {
                let replaces = node.as_deref().map_or(Replaces::Nobody, Replaces::Node);
                self.token(by, role, valid_seconds, replaces).await?
            }
            OperatorRequest::ListMembers => json!({"members": members(&member.members())}),
            OperatorRequest::RemoveMember { name } => self.remove(by, &name).await?,
            OperatorRequest::ReplaceMember { name, force } => {
                self.replace(by, &name, force).await?
            }
            OperatorRequest::RaiseFormat => self.upgrade(by).await?,
            OperatorRequest::TransferLeadership { name } => {
                self.transfer_leadership(by, name.as_deref()).await?
            }
            OperatorRequest::AuthorityStatus => self.rotation(by)?.status().await?,
            OperatorRequest::BeginRotation => self.rotation(by)?.begin().await?,
            OperatorRequest::FinishRotation { force } => {
                let stragglers = if force { Stragglers::ShutOut } else { Stragglers::WaitFor };
                self.rotation(by)?.finish(stragglers).await?
            }
            OperatorRequest::EncryptionProgress => encryption.progress().await?,
            OperatorRequest::KeyHolders => encryption.holders().await?,
            OperatorRequest::RotateKey => encryption.rotate(by).await?,
            OperatorRequest::ForgetKeys => encryption.forget(by).await?,
            OperatorRequest::BackupKeys => {
                tracing::info!(user = by.actor, "sending the cluster's keys to a backup");
                json!(self.backups.keys().await?)
            }
            // These two, `CopyStep` and `Log` return early, because they answer with bytes or
            // lines, and not with one JSON value.
            OperatorRequest::BackupBase => return self.backups.base().await,
            OperatorRequest::BackupEntries { cluster, next, chain } => {
                return self.backups.entries(&cluster, next, &chain).await;
            }
            OperatorRequest::BackupCompleted(completion) => {
                backup::record::write(member, by, &completion).await?;
                json!({})
            }
            OperatorRequest::VolumesCopied(completion) => {
                backup::volumes::write(member, by, &completion).await?;
                json!({})
            }
            OperatorRequest::CopyStep { node, step } => {
                let services = self.link_server.node_services();
                let services = services.map_err(|error| Status::unavailable(error.to_string()))?;
                let head = messages::NodeStream::VolumeCopy(step);
                let answer = services.nodes.page(&node, head, POD_STREAM_START_MAX).await?;
                return Ok(OperationOutput::Bytes(answer));
            }
            OperatorRequest::BackupCertificate { public_key } => {
                let authority = self.authority()?.get();
                json!({"certificate": renew_copy(member, &authority, by, &public_key).await?})
            }
            OperatorRequest::Log { from, to, after } => return self.log(from, to, after).await,
            OperatorRequest::Decisions { after } => {
                json!(self.timings.after(Revision(after.unwrap_or(0))))
            }
            #[cfg(feature = "load-generator")]
            OperatorRequest::Load(load) if self.serves_load_generator => {
                load_generator::run(member, &load).await?
            }
            #[cfg(feature = "load-generator")]
            OperatorRequest::Load(_) => return Err(unknown(&operation)),
            OperatorRequest::Unknown => return Err(unknown(&operation)),
        };
        Ok(OperationOutput::Value(answer))
    }

    /// Collects what `rutter status` prints about all members and nodes.
    ///
    /// It is needed most in an outage, so it cannot fail and needs no quorum. It asks each member
    /// directly, and lists an unreachable one with the error.
    async fn status(&self) -> ClusterStatus {
        let own = self.link_server.member.status();
        let membership = self.link_server.member.members();
        let response = join_all(membership.iter().map(|entry| self.status_of(entry))).await;

        // State hashes can be compared only at the same entry. So a second round asks for the hash
        // at the newest entry that all have applied.
        let index = response.iter().flatten().map(|status| status.applied_index).min().unwrap_or(0);
        let states =
            join_all(membership.iter().zip(&response).map(|(entry, response)| async move {
                if response.is_ok() { self.state_of(entry, index).await } else { None }
            }));
        let states = states.await;

        // Leader and problems follow from all answers, because this member may be cut off.
        let answers: Vec<_> = membership.iter().zip(&response).collect();
        let leader = health::leader(&answers).map(|leader| leader.name.clone());
        let problems = health::problems(&answers);
        let mut notices = health::notices(&answers);
        notices.extend(crate::format::notice(&self.link_server.member, &answers));

        // The nodes' sessions are not in the log, so a third round asks for them. Members that have
        // not answered are left out, because each round would wait for their timeout.
        let answering = answers.iter().filter(|(_, answer)| answer.is_ok());
        let answering = answering.map(|(entry, _)| *entry).collect();
        let mut sessions = self.sessions(answering).await;

        let lines = membership.iter().zip(response).zip(states);
        let view = self.link_server.member.view();
        let parts = view.get_key(&api::parts::key());
        ClusterStatus {
            cluster: self.link_server.cluster.to_string(),
            asked: own.name,
            backup: backup::volumes::last_complete(&view).map(Millis::rfc3339),
            leader,
            problems,
            notices,
            term: own.term,
            revision: view.revision().0,
            time: view.time().rfc3339(),
            objects: view.resources().map(|resource| view.count(resource, None)).sum::<usize>()
                as u64,
            format: view.cluster().format,
            members: lines
                .map(|((entry, response), state)| member_line(entry, response, state))
                .collect(),
            nodes: view
                .list(Node::RESOURCE, None)
                .map(|node| NodeLine {
                    name: node.key.name.to_string(),
                    session: sessions.remove(&*node.key.name),
                })
                .collect(),
            parts: Part::ALL
                .map(|part| (part.name().to_owned(), part.choice(parts).to_string()))
                .into(),
        }
    }

    /// Asks a member for its status. It fails if another member answers at that address.
    pub(crate) async fn status_of(&self, entry: &MembershipEntry) -> Result<MemberStatus, Cause> {
        if entry.info.id == self.own_id() {
            return Ok(self.link_server.status());
        }
        match self.peers.ask(&entry.info.link, &MemberRequest::Status, REQUEST_TIMEOUT).await {
            Ok(MemberResponse::Status(status)) if status.id == entry.info.id => Ok(*status),
            Ok(MemberResponse::Status(status)) => {
                Err(format!("a different member (id {}) runs at its address", status.id).into())
            }
            Ok(_) => Err("unexpected response type".into()),
            Err(error) => Err(error.into()),
        }
    }

    async fn state_of(&self, entry: &MembershipEntry, index: u64) -> Option<StateAt> {
        if entry.info.id == self.own_id() {
            return self.link_server.state_at(index);
        }
        match self
            .peers
            .ask(&entry.info.link, &MemberRequest::State { index }, REQUEST_TIMEOUT)
            .await
        {
            Ok(MemberResponse::State(state)) => state,
            Ok(_) | Err(_) => None,
        }
    }

    fn own_id(&self) -> u64 {
        self.link_server.member.status().id
    }

    /// The newest session of each node with one of `members`.
    async fn sessions(&self, members: Vec<&MembershipEntry>) -> BTreeMap<String, NodeSession> {
        let lists = members.into_iter().map(|entry| self.sessions_of(entry));
        let mut sessions = join_all(lists).await.concat();
        sessions.sort_by(|left, right| left.since.cmp(&right.since));
        sessions.into_iter().map(|session| (session.node.clone(), session)).collect()
    }

    async fn sessions_of(&self, entry: &MembershipEntry) -> Vec<NodeSession> {
        if entry.info.id == self.own_id() {
            return self.link_server.node_sessions();
        }
        match self.peers.ask(&entry.info.link, &MemberRequest::Nodes, REQUEST_TIMEOUT).await {
            Ok(MemberResponse::Nodes(sessions)) => sessions,
            Ok(_) | Err(_) => Vec::new(),
        }
    }

    fn authority(&self) -> Result<&CurrentAuthority, Status> {
        let services = self.link_server.node_services();
        Ok(&services.map_err(|error| Status::unavailable(error.to_string()))?.authority)
    }

    fn rotation<'a>(&'a self, by: Actor<'a>) -> Result<Rotation<'a>, Status> {
        Ok(Rotation { member: &self.link_server.member, authority: self.authority()?, by })
    }

    /// Creates a join token. `replaces` names the member or node whose place the machine may take.
    pub(crate) async fn token(
        &self,
        by: Actor<'_>,
        role: Role,
        valid_seconds: Option<u64>,
        replaces: Replaces<'_>,
    ) -> Result<Value, Status> {
        if let Replaces::Node(name) = replaces {
            pki::subject::check_name(name)
                .map_err(|error| Status::bad_request(error.to_string()))?;
            if role != Role::Node {
                return Err(Status::bad_request("node: only a node's token can name a node"));
            }
        }
        let default_ms = if role == Role::Member { MEMBER_TOKEN_MS } else { NODE_TOKEN_MS };
        let valid_ms = valid_seconds.map_or(default_ms, |seconds| seconds.saturating_mul(1_000));
        if u128::from(valid_ms) > TOKEN_MAX.as_millis() || valid_ms == 0 {
            let days = TOKEN_MAX.as_secs() / 86_400;
            return Err(Status::bad_request(format!(
                "validSeconds: must be between 1 second and {days} days"
            )));
        }

        // A member's token leads to the CA's key, so none is made during a rotation.
        let authority = match role {
            Role::Node => self.authority()?.get(),
            Role::Member => (self.authority()?.exportable())
                .map_err(|error| Status::new(409, Reason::Conflict, error.to_string()))?,
        };
        let token =
            join_tokens::create(&self.link_server.member, by, &authority, role, valid_ms, replaces)
                .await?;
        let members: Vec<String> =
            self.link_server.member.members().into_iter().map(|entry| entry.info.link).collect();
        Ok(json!({
            "settings": self.link_server.settings.get().filter(|_| role == Role::Member),
            "token": token.to_string(), "id": token.id, "role": role.text(),
            "expires": token.expires.rfc3339(), "members": members,
        }))
    }

    /// One page of entries as JSON lines, for the revisions `from` to `to` inclusive, after log
    /// index `after` if it is given. Without bounds it returns the newest entries.
    async fn log(
        &self,
        from: Option<u64>,
        to: Option<u64>,
        after: Option<u64>,
    ) -> Result<OperationOutput, Status> {
        let now = self.link_server.member.view().revision().0;
        let to = to.unwrap_or(u64::MAX);
        // The entry that produced the oldest retained revision is already deleted.
        let first = self.link_server.member.oldest().next();
        let from =
            from.unwrap_or_else(|| to.min(now).saturating_sub(LOG_LINES_MAX - 1).max(first.0));
        let most = usize::try_from(LOG_LINES_MAX).unwrap_or(usize::MAX);
        let lines =
            self.link_server.member.lines((Revision(from), Revision(to)), after, most).await;
        let lines = lines.map_err(|error| Status::unavailable(error.0))?;
        let Some(lines) = lines else {
            let message = format!(
                "the log entry of revision {from} is no longer kept: the oldest available revision \
                 is {first}"
            );
            return Err(Status::new(410, Reason::Expired, message));
        };
        let lines = lines.into_iter().map(|line| Bytes::from(format!("{}\n", log_line(&line))));
        Ok(OperationOutput::Lines(stream::iter(lines).boxed()))
    }
}

fn unknown(operation: &Operation) -> Status {
    Status::new(404, Reason::NotFound, format!("there is no operation {}", operation.verb))
}

/// Combines what the membership records about a member with what the member has answered.
fn member_line(
    entry: &MembershipEntry,
    response: Result<MemberStatus, Cause>,
    state: Option<StateAt>,
) -> MemberLine {
    let info = entry.info.clone();
    let health = match &response {
        Ok(status) => status.health.clone(),
        Err(error) => MemberHealth::Unhealthy(format!("no answer: {error}")),
    };
    let status = response.ok();
    let number = |of: fn(&MemberStatus) -> u64| status.as_ref().map(of);
    MemberLine {
        id: info.id,
        name: info.name,
        link: info.link,
        api: info.api,
        voter: entry.voter,
        role: status.as_ref().map_or_else(|| "unknown".into(), |status| status.role.clone()),
        health,
        pid: status.as_ref().map(|status| status.pid),
        version: status.as_ref().map(|status| status.version.clone()),
        format_max: status.as_ref().map(|status| status.format_max),
        term: number(|status| status.term),
        last_index: number(|status| status.last_index),
        applied_index: number(|status| status.applied_index),
        revision: number(|status| status.revision),
        hash_index: state.as_ref().map(|state| state.hash_index),
        hash_revision: state.as_ref().map(|state| state.hash_revision),
        hash: state.map(|state| state.hash),
    }
}

/// An entry as JSON with actors, notes and changed keys, but without object bodies.
#[must_use]
pub fn log_line(line: &Line) -> Value {
    let mut json = json!({
        "index": line.index, "term": line.term,
        "time": (line.time > Millis::default()).then(|| line.time.rfc3339_micro()),
        "kind": if line.kind == Kind::Normal { "entry".into() } else {
            format!("{:?}", line.kind).to_lowercase()
        },
        "chain": line.chain.to_string(), "first": line.revisions.map(|(first, _)| first.0),
        "last": line.revisions.map(|(_, last)| last.0),
        "members": consensus::decode_members(&line.membership).map(
            |membership| members(&membership)
        ),
        "commands": line.commands.iter().map(command).collect::<Vec<_>>(),
    });
    if line.damaged_before > 0 {
        json["damagedBefore"] = line.damaged_before.into();
    }
    json
}

/// The membership as JSON.
pub(crate) fn members(membership: &[MembershipEntry]) -> Vec<Value> {
    membership.iter().map(member_json).collect()
}

/// Describes one member as the membership records it.
fn member_json(entry: &MembershipEntry) -> Value {
    let info = &entry.info;
    json!({
        "id": info.id, "name": info.name, "link": info.link, "api": info.api,
        "voter": entry.voter,
    })
}

fn command(command: &CommandLine) -> Value {
    let changes = command.changes.iter().map(|change| {
        let act = format!("{:?}", change.event_type).to_lowercase();
        json!({
            "act": act, "key": change.key.to_string(), "revision": change.revision.0,
            "changed": change.changed,
        })
    });
    let (result, error) = match &command.result {
        LineResult::Done => ("done", None),
        LineResult::Again => ("again", None),
        LineResult::Refused { write, refusal } => {
            ("refused", Some(format!("write {write}: {}", refused(refusal))))
        }
    };
    json!({
        "id": format!("{:032x}", command.id.0), "actor": &*command.actor, "agent": &*command.agent,
        "cause": command.cause.0, "read": command.read.0, "note": &*command.note,
        "result": result, "why": error, "changes": changes.collect::<Vec<_>>(),
    })
}

fn refused(refusal: &Refusal) -> String {
    match refusal {
        Refusal::Exists => "the object already existed".into(),
        Refusal::NotFound => "the object did not exist".into(),
        Refusal::Conflict { current } => format!("the object had revision {}", current.0),
        Refusal::Malformed(error) => error.to_string(),
    }
}
