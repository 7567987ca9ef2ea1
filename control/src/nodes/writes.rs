//! Submits a node's reports in order, so that an older status never overwrites a newer one, and
//! retries after conflicts. `report` decides what each report may write.
use crate::limits::REPORT_RETRIES;
use crate::nodes::report::{self, Rejection};
use crate::nodes::tokens::{self, TokenRequest};
use crate::submit::{Actor, submit};
use apiserver::admission::node_restriction::addresses;
use apiserver::authentication::signer::Signer;
use bytes::Bytes;
use consensus::Member;
use link::error::LinkError;
use link::message::{FromNode, ToNode};
use link::session::Session;
use model::command::{Outcome, Write};
use model::object::key::Key;
use model::revision::{Millis, Revision};
use serde_json::Value;
use serde_json::value::RawValue;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use store::view::View;
use tokio::sync::mpsc;

/// Writes the reports of one session, with the node as the actor.
pub(crate) struct ReportWriter {
    pub(crate) member: Member,
    pub(crate) signer: Arc<Signer>,
    pub(crate) node: String,
    pub(crate) version: String,
    /// Whether the node may create its Node object.
    may_register: AtomicBool,
    /// The node connects over loopback, so it may report loopback addresses.
    local: bool,
}

impl ReportWriter {
    pub(crate) fn new(
        member: Member,
        signer: Arc<Signer>,
        session: &Session,
        node: &str,
        version: String,
    ) -> Self {
        let remote: Option<SocketAddr> = session.remote().parse().ok();
        let local = remote.is_some_and(|remote| remote.ip().to_canonical().is_loopback());
        let may_register = AtomicBool::new(session.may_register());
        Self { member, signer, node: node.to_owned(), version, may_register, local }
    }

    /// Writes reports until the session ends, and returns the reason.
    pub(crate) async fn write_reports(
        &self,
        mut work: mpsc::Receiver<FromNode>,
        outbox: mpsc::Sender<Bytes>,
    ) -> LinkError {
        while let Some(report) = work.recv().await {
            let Some(answer) = self.handle(report).await else { continue };
            let Ok(frame) = serde_json::to_vec(&answer) else { continue };
            if outbox.send(frame.into()).await.is_err() {
                break;
            }
        }
        LinkError::Closed("the node closed its stream".into())
    }

    async fn handle(&self, report: FromNode) -> Option<ToNode> {
        let node = self.node.as_str();
        match report {
            FromNode::Register { object } => {
                let given = parsed(&object).and_then(|given| self.check_addresses(given, "status"));
                let done = self.write(|view| self.register(view, given.clone()?)).await;
                match done {
                    // If the Node is deleted later, registering again needs a new token.
                    Ok(_) => self.may_register.store(false, Ordering::Relaxed),
                    Err(why) => tracing::warn!(
                        node,
                        error = why,
                        "cannot create or update the Node object from its agent's report"
                    ),
                }
                None
            }
            FromNode::Event { object } => {
                let given = parsed(&object);
                let done = self
                    .write(|view| report::event(view, node, given.as_ref().map_err(Clone::clone)?))
                    .await;
                if let Err(why) = done {
                    tracing::debug!(
                        node,
                        error = why,
                        "cannot record an Event from a node; dropping it"
                    );
                }
                None
            }
            FromNode::Status { id, resource, namespace, name, uid, status } => {
                let key = Key::new(&resource, &namespace, &name);
                let given = parsed(&status).and_then(|given| self.check_addresses(given, ""));
                Some(reported(
                    id,
                    self.write(|view| {
                        report::update_status(view, node, &key, &uid, given.clone()?)
                    })
                    .await,
                ))
            }
            FromNode::Removed { id, namespace, name, uid } => {
                let key = Key::new("pods", &namespace, &name);
                Some(reported(
                    id,
                    self.write(|view| report::remove_pod(view, node, &key, &uid)).await,
                ))
            }
            FromNode::Reclaimed { name, revision, error } => {
                let (revision, now) = (Revision(revision), Millis(rt::wall()));
                if let Err(error) = self
                    .write(|view| report::reclaimed(view, node, &name, revision, &error, now))
                    .await
                {
                    tracing::debug!(
                        node,
                        error,
                        "cannot record that a node has reclaimed a volume; the node will retry"
                    );
                }
                None
            }
            FromNode::Token { id, namespace, pod, uid, audience, seconds } => {
                let request = TokenRequest {
                    namespace: &namespace,
                    pod: &pod,
                    uid: &uid,
                    audience: &audience,
                    seconds,
                };
                let (view, now) = (self.member.view(), Millis(rt::wall()));
                Some(
                    match tokens::for_pod(&view, &self.signer, node, &request, now, rt::unique()) {
                        Ok(issued) => ToNode::Token {
                            id,
                            token: issued.token,
                            expires: issued.expires.0,
                            error: String::new(),
                        },
                        Err(error) => ToNode::Token { id, token: String::new(), expires: 0, error },
                    },
                )
            }
            FromNode::Hello { .. } | FromNode::Ping { .. } | FromNode::Usage(_) => None,
        }
    }

    fn register(&self, view: &View, given: Value) -> Result<Option<Write>, Rejection> {
        let node = self.node.as_str();
        if view.get("nodes", "", node).is_none() && !self.may_register.load(Ordering::Relaxed) {
            return Err(format!(
                "Node {node} was deleted: its machine must join again with a new token"
            ));
        }
        report::register(view, node, given)
    }

    /// Checks the addresses in the status at the field `member`, or in `given` itself if `member`
    /// is empty.
    fn check_addresses(&self, given: Value, member: &str) -> Result<Value, Rejection> {
        let status = if member.is_empty() { &given } else { &given[member] };
        match addresses::check_status(status, self.local) {
            Some(error) => Err(error),
            None => Ok(given),
        }
    }

    /// Computes a write from the newest view and submits it, retrying after conflicts.
    async fn write(
        &self,
        make: impl Fn(&View) -> Result<Option<Write>, Rejection>,
    ) -> Result<Revision, Rejection> {
        for _ in 0..REPORT_RETRIES {
            let view = self.member.view();
            let Some(write) = make(&view)? else { return Ok(view.revision()) };
            let agent = format!("rutter-node/{}", self.version);
            let actor = format!("system:node:{}", self.node);
            match submit(
                &self.member,
                Actor { actor: &actor, agent: &agent },
                view.revision(),
                vec![write],
            )
            .await
            {
                Ok(Outcome::Done { last, .. }) => return Ok(last),
                Ok(Outcome::Refused { .. }) => {}
                Err(error) => return Err(format!("cannot commit the report: {error:?}")),
            }
        }
        Err("too many write conflicts on this object; retry".into())
    }
}

fn parsed(raw: &RawValue) -> Result<Value, Rejection> {
    serde_json::from_str(raw.get())
        .map_err(|error| format!("the report is not valid JSON: {error}"))
}

fn reported(id: u64, done: Result<Revision, Rejection>) -> ToNode {
    match done {
        Ok(revision) => ToNode::Reported { id, revision: revision.0, error: String::new() },
        Err(error) => ToNode::Reported { id, revision: 0, error },
    }
}
