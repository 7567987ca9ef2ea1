//! Implements the API server's administrative operations: status, join tokens, membership and the
//! log. It queries other members over link.
mod health;
pub(crate) mod join_tokens;
pub(crate) mod load_generator;
pub(crate) mod member_changes;

use crate::authority::CurrentAuthority;
use crate::authority::admin_kubeconfig::renew_copy;
use crate::authority::rotation::{Rotation, Stragglers};
use crate::backup;
use crate::controller_manager::timings::SchedulerTimings;
use crate::limits::{LOG_LINES_MAX, MEMBER_TOKEN_MS, NODE_TOKEN_MS, REQUEST_TIMEOUT};
use crate::link_server::LinkServer;
use crate::member_protocol::{
    ClusterStatus, MemberHealth, MemberLine, MemberRequest, MemberResponse, MemberStatus, NodeLine,
    NodeSession, StateAt,
};
use crate::peers::Peers;
use crate::submit::Actor;
use api::parts::Part;
use api::status::Status;
use api::typed::core_v1::Node;
use apiserver::state::operator::{Operation, OperationOutput};
use bytes::Bytes;
use consensus::MembershipEntry;
use futures::future::{BoxFuture, join_all};
use futures::{FutureExt, StreamExt, stream};
use link::limits::TOKEN_MAX;
use link::token::Role;
use model::command::Refusal;
use model::revision::{Millis, Revision};
use serde_json::{Value, json};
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

impl apiserver::state::operator::Operator for Operator {
    fn call(&self, operation: Operation) -> BoxFuture<'static, Result<OperationOutput, Status>> {
        let operator = self.clone();
        async move { operator.answer(operation).await }.boxed()
    }
}

impl Operator {
    async fn answer(&self, operation: Operation) -> Result<OperationOutput, Status> {
        if let Some(part) = operation.verb.strip_prefix("backup/").filter(|_| !operation.change) {
            return self.backups.serve(part, &operation).await;
        }
        let text = |name: &str| {
            let asked = operation
                .query
                .iter()
                .find(|(known, _)| known == name)
                .map(|(_, value)| value.as_str());
            asked.or_else(|| operation.body[name].as_str()).unwrap_or_default().to_owned()
        };
        let number = |name: &str| operation.body[name].as_u64().or_else(|| text(name).parse().ok());
        let by = Actor { actor: &operation.actor, agent: &operation.agent };
        match (operation.verb.as_str(), operation.change) {
            ("status", false) => Ok(OperationOutput::Value(value(&self.status().await))),
            ("token", false) => Ok(OperationOutput::Value(
                json!({"tokens": join_tokens::list(&self.link_server.member.view())}),
            )),
            ("token", true) => self
                .token(by, &text("role"), number("validSeconds"), None)
                .await
                .map(OperationOutput::Value),
            ("member", false) => Ok(OperationOutput::Value(
                json!({"members": members(&self.link_server.member.members())}),
            )),
            ("member/remove", true) => {
                self.remove(by, &text("name")).await.map(OperationOutput::Value)
            }
            ("member/replace", true) => {
                let force = operation.body["force"].as_bool().unwrap_or(false);
                self.replace(by, &text("name"), force).await.map(OperationOutput::Value)
            }
            ("backup/completed" | "backup/certificate", true) => {
                self.for_backup(by, &operation).await.map(OperationOutput::Value)
            }
            ("member/upgrade", true) => self.upgrade(by).await.map(OperationOutput::Value),
            ("member/lead", true) => {
                self.transfer_leadership(by, &text("name")).await.map(OperationOutput::Value)
            }
            ("authority", false) | ("authority/rotate" | "authority/finish", true) => {
                self.rotation(by, &operation).await.map(OperationOutput::Value)
            }
            (verb, change) if verb.starts_with("secrets") => {
                self.link_server.encryption.call(by, verb, change).await.map(OperationOutput::Value)
            }
            ("log", false) => self.log(number("from"), number("to"), number("after")).await,
            ("decisions", false) => Ok(OperationOutput::Value(value(
                &self.timings.after(Revision(number("after").unwrap_or(0))),
            ))),
            ("load", true) if self.serves_load_generator => {
                let load = load_generator::Load {
                    clients: number("clients").unwrap_or(1),
                    size: number("size").unwrap_or(1_024),
                    seconds: number("seconds").unwrap_or(1),
                    objects: number("objects"),
                    keep: operation.body["keep"].as_bool().unwrap_or(false),
                };
                load_generator::run(&self.link_server.member, &load)
                    .await
                    .map(OperationOutput::Value)
            }
            (verb, _) => Err(Status::new(404, "NotFound", format!("there is no operation {verb}"))),
        }
    }

    /// The status of all members and nodes. An unreachable member is listed with the error.
    async fn status(&self) -> ClusterStatus {
        let own = self.link_server.member.status();
        let membership = self.link_server.member.members();
        let response = join_all(membership.iter().map(|entry| self.status_of(entry))).await;
        // Compare state hashes at the newest entry that all have applied.
        let index = response.iter().flatten().map(|status| status.applied_index).min().unwrap_or(0);
        let states =
            join_all(membership.iter().zip(&response).map(|(entry, response)| async move {
                if response.is_ok() { self.state_of(entry, index).await } else { None }
            }));
        let states = states.await;
        let answers: Vec<_> = membership.iter().zip(&response).collect();
        let leader = health::leader(&answers).map(|leader| leader.name.clone());
        let (problems, mut notices) = (health::problems(&answers), health::notices(&answers));
        notices.extend(crate::peers::format::notice(&self.link_server.member, &answers));
        let lines = membership.iter().zip(response).zip(states);
        let view = self.link_server.member.view();
        let sessions = self.sessions(&membership).await;
        let parts = view.get_key(&api::parts::key());
        ClusterStatus {
            cluster: self.link_server.cluster.to_string(),
            asked: own.name,
            backup: backup::record::BackupRecord::read(&view)
                .map(|last| Millis(last.time).rfc3339()),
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
                .map(|node| node_line(&node.key.name, &sessions))
                .collect(),
            parts: Part::ALL
                .map(|part| (part.name().to_owned(), part.choice(parts).to_string()))
                .into(),
        }
    }

    pub(crate) async fn status_of(&self, entry: &MembershipEntry) -> Result<MemberStatus, String> {
        if entry.info.id == self.own_id() {
            return Ok(self.link_server.status());
        }
        match self.peers.ask(&entry.info.link, &MemberRequest::Status, REQUEST_TIMEOUT).await {
            Ok(MemberResponse::Status(status)) if status.id == entry.info.id => Ok(*status),
            Ok(MemberResponse::Status(status)) => {
                Err(format!("a different member (id {}) runs at its address", status.id))
            }
            Ok(_) => Err("unexpected response type".to_owned()),
            Err(error) => Err(error.to_string()),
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

    /// The node sessions, from the leader.
    async fn sessions(&self, membership: &[MembershipEntry]) -> Vec<NodeSession> {
        let member = &self.link_server.member;
        let leader = if member.leading().is_some() { None } else { member.status().leader };
        let leader = membership.iter().find(|entry| Some(entry.info.id) == leader);
        let Some(leader) = leader else { return self.link_server.node_sessions() };
        match self.peers.ask(&leader.info.link, &MemberRequest::Nodes, REQUEST_TIMEOUT).await {
            Ok(MemberResponse::Nodes(sessions)) => sessions,
            Ok(_) | Err(_) => Vec::new(),
        }
    }

    fn authority(&self) -> Result<&CurrentAuthority, Status> {
        let services = self.link_server.node_services();
        Ok(&services.map_err(|error| Status::unavailable(error.to_string()))?.authority)
    }

    async fn for_backup(&self, by: Actor<'_>, operation: &Operation) -> Result<Value, Status> {
        let member = &self.link_server.member;
        if operation.verb == "backup/certificate" {
            let key = operation.body["publicKey"].as_str().unwrap_or_default();
            let certificate = renew_copy(member, &self.authority()?.get(), by, key).await?;
            return Ok(json!({"certificate": certificate}));
        }
        let completion = serde_json::from_value(operation.body.clone());
        let completion = completion.map_err(|error| Status::bad_request(error.to_string()))?;
        backup::record::write(member, by, &completion).await.map(|()| json!({}))
    }

    async fn rotation(&self, by: Actor<'_>, operation: &Operation) -> Result<Value, Status> {
        let rotation =
            Rotation { member: &self.link_server.member, authority: self.authority()?, by };
        match operation.verb.as_str() {
            "authority/rotate" => rotation.begin().await,
            "authority/finish" if operation.body["force"] == true => {
                rotation.finish(Stragglers::ShutOut).await
            }
            "authority/finish" => rotation.finish(Stragglers::WaitFor).await,
            _ => rotation.status().await,
        }
    }

    /// Creates a join token. `replaces` is the ID of the member that the new one replaces.
    pub(crate) async fn token(
        &self,
        by: Actor<'_>,
        role: &str,
        valid_seconds: Option<u64>,
        replaces: Option<u64>,
    ) -> Result<Value, Status> {
        let role =
            Role::parse(role).ok_or_else(|| Status::bad_request("role: must be node or member"))?;
        let default_ms = if role == Role::Member { MEMBER_TOKEN_MS } else { NODE_TOKEN_MS };
        let valid_ms = valid_seconds.map_or(default_ms, |seconds| seconds.saturating_mul(1_000));
        if u128::from(valid_ms) > TOKEN_MAX.as_millis() || valid_ms == 0 {
            let days = TOKEN_MAX.as_secs() / 86_400;
            return Err(Status::bad_request(format!(
                "validSeconds: must be between 1 second and {days} days"
            )));
        }
        let authority = match role {
            Role::Node => self.authority()?.get(),
            Role::Member => (self.authority()?.exportable())
                .map_err(|error| Status::new(409, "Conflict", error.to_string()))?,
        };
        let token =
            join_tokens::create(&self.link_server.member, by, &authority, role, valid_ms, replaces)
                .await?;
        let members: Vec<String> =
            self.link_server.member.members().into_iter().map(|entry| entry.info.link).collect();
        Ok(json!({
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
        let expired = || {
            let message = format!(
                "the log entry of revision {from} is no longer kept: the oldest available revision \
                 is {first}"
            );
            Status::new(410, "Expired", message)
        };
        let lines = lines
            .ok_or_else(expired)?
            .into_iter()
            .map(|line| Bytes::from(format!("{}\n", log_line(&line))));
        Ok(OperationOutput::Lines(stream::iter(lines).boxed()))
    }
}

fn value(shape: &impl serde::Serialize) -> Value {
    serde_json::to_value(shape).unwrap_or_default()
}

fn member_line(
    entry: &MembershipEntry,
    response: Result<MemberStatus, String>,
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

fn node_line(name: &str, sessions: &[NodeSession]) -> NodeLine {
    NodeLine {
        name: name.to_owned(),
        session: sessions.iter().find(|session| session.node == name).cloned(),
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
    let line = |entry: &MembershipEntry| {
        let info = &entry.info;
        json!({
            "id": info.id, "name": info.name, "link": info.link, "api": info.api,
            "voter": entry.voter,
        })
    };
    membership.iter().map(line).collect()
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
