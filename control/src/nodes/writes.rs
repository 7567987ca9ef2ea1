//! Submits a node's reports, and retries after conflicts. Those about one object stay in order, so
//! an older status never overwrites a newer one. `report` decides what each report may write.
use crate::join_tokens;
use crate::limits::{DROPPED_EVENT_LINES_A_MINUTE, RARE_DELAY, REPORT_RETRIES, REPORTS_AT_ONCE};
use crate::nodes::fence::ReportFence;
use crate::nodes::guard::NodeGuard;
use crate::nodes::log_rate::LogRate;
use crate::nodes::report_error::ReportError;
use crate::nodes::tokens::{self, TokenRequest};
use crate::submit::Actor;
use crate::submit::limit_events::Notice;
use api::admission::configuration::Configuration;
use api::admission::node_restriction::addresses;
use api::typed::core_v1::{Event, Node, PersistentVolumeClaim, Pod};
use apiserver::authentication::agent::JOIN_ANNOTATION;
use apiserver::authentication::signer::Signer;
use apiserver::node_access::NodeAccess;
use bytes::Bytes;
use consensus::{Member, SubmitError};
use feed::rejection::Rejection;
use feed::report;
use feed::volumes;
use futures::future::join_all;
use link::error::LinkError;
use link::session::Session;
use messages::{CsiNodeDriver, FromNode, IssuedToken, ToNode};
use model::command::{CommandId, Condition, Outcome, Write};
use model::limits::{OBJECT_BYTES_MAX, OWN_NODE_BYTES_MAX};
use model::object::key::Key;
use model::revision::Revision;
use serde_json::Value;
use serde_json::value::RawValue;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use store::view::View;
use tokio::sync::mpsc;

/// A report, with its share of `NODE_QUEUE_BYTES_MAX`.
pub(super) type QueuedReport = (Box<FromNode>, tokio::sync::OwnedSemaphorePermit);

/// Writes the reports of one session, with the node as the actor.
pub(crate) struct ReportWriter {
    pub(crate) member: Member,
    pub(crate) signer: Arc<Signer>,
    access: Arc<OnceLock<NodeAccess>>,
    pub(crate) node: String,
    pub(crate) version: String,
    pub(super) guard: Arc<NodeGuard>,
    /// Holds back late reports. It is `None` if the member has no peers.
    pub(super) fence: Option<ReportFence>,
    /// The node connects over loopback, so it may report loopback addresses.
    local: bool,
    dropped_events_log: LogRate,
}

impl ReportWriter {
    pub(super) fn new(
        member: Member,
        signer: Arc<Signer>,
        access: Arc<OnceLock<NodeAccess>>,
        session: &Session,
        node: &str,
        guard: Arc<NodeGuard>,
        version: String,
    ) -> Self {
        let remote: Option<SocketAddr> = session.remote().parse().ok();
        let local = remote.is_some_and(|remote| remote.ip().to_canonical().is_loopback());
        let fence = (!member.is_standalone()).then(|| ReportFence::new(session.clone()));
        let dropped_events_log = LogRate::new(DROPPED_EVENT_LINES_A_MINUTE);
        let node = node.to_owned();
        Self { member, signer, access, node, version, guard, fence, local, dropped_events_log }
    }

    /// Writes reports until the session ends, and returns the reason.
    pub(crate) async fn write_reports(
        &self,
        mut work: mpsc::Receiver<QueuedReport>,
        outbox: mpsc::Sender<Bytes>,
    ) -> LinkError {
        loop {
            let mut reports = Vec::new();
            if work.recv_many(&mut reports, REPORTS_AT_ONCE).await == 0 || outbox.is_closed() {
                return LinkError::Closed("the node closed its stream".into());
            }
            let outbox = &outbox;
            let write = |report| async move {
                let answer = self.handle(report).await;
                let frame = answer.and_then(|answer| serde_json::to_vec(&answer).ok());
                let Some(frame) = frame else { return true };
                outbox.send(frame.into()).await.is_ok()
            };
            // Boxed, because most sessions have no report at a given time.
            Box::pin(write_batch(reports, &write)).await;
        }
    }

    /// Carries out one report, and returns the answer if the node waits for one.
    ///
    /// The crate `feed` decides what each report may write. `write` gets that rule as a function of
    /// the view, because it computes the write again after a conflict.
    async fn handle(&self, report: FromNode) -> Option<ToNode> {
        let node = self.node.as_str();
        match report {
            // These reports have no answer, so their failures are only logged.
            FromNode::Register { object } => self.register(&object).await,
            FromNode::Event { object } => self.record_event(&object).await,
            FromNode::Reclaimed { name, revision, result } => {
                self.record_reclaim(&name, Revision(revision), &result).await;
            }
            FromNode::CsiDrivers { drivers } => self.record_csi_drivers(&drivers).await,
            FromNode::Expanded { namespace, name, uid, capacity } => {
                let key = Key::new(PersistentVolumeClaim::RESOURCE, &namespace, &name);
                let record =
                    |view: &View| Ok(volumes::expanded(view, node, &key, &uid, &capacity)?);
                if let Err(error) = self.write(record).await {
                    tracing::debug!(
                        node,
                        error = error.to_string(),
                        "cannot record an expansion; the node will retry"
                    );
                }
            }
            // These three have an `id`, under which the node learns the result.
            FromNode::Status { id, resource, namespace, name, uid, status } => {
                let key = Key::new(&resource, &namespace, &name);
                let update = |view: &View| {
                    let status = parsed(&status)?;
                    self.check_addresses(&status)?;
                    Ok(report::update_status(view, node, &key, &uid, status)?)
                };
                return Some(reported(id, self.write(update).await));
            }
            FromNode::Removed { id, namespace, name, uid } => {
                let key = Key::new(Pod::RESOURCE, &namespace, &name);
                let remove = |view: &View| Ok(report::remove_pod(view, node, &key, &uid)?);
                return Some(reported(id, self.write(remove).await));
            }
            FromNode::Token { id, ref namespace, ref pod, ref uid, ref audience, seconds } => {
                let request = TokenRequest { namespace, pod, uid, audience, seconds };
                let result = self.issue_token(&request).map_err(|error| error.to_string());
                return Some(ToNode::Token { id, result });
            }

            // `nodes::receive` handles these messages itself, and never queues them.
            FromNode::Hello { .. }
            | FromNode::ForStreams
            | FromNode::Ping { .. }
            | FromNode::Received { .. }
            | FromNode::Usage(_)
            | FromNode::Resync => {}
        }
        None
    }

    /// Creates or updates the Node, and marks it with the join through which its machine came.
    async fn register(&self, object: &RawValue) {
        let node = self.node.as_str();
        let object = parsed(object).and_then(|object| {
            self.check_addresses(Node::new(&object).status().json())?;
            Ok(object)
        });
        let register = |view: &View| {
            let mut object = object.clone()?;
            if let Some(join) = self.guard.join()
                && object.is_object()
            {
                Node::FIELD.metadata().annotations().insert(&mut object, JOIN_ANNOTATION, join);
            }
            Ok(report::register(view, node, object)?)
        };

        let mut written = self.write(register).await;
        // If the Node is deleted later, registering again needs a new token.
        if let (Ok(_), Some(token)) = (&written, self.guard.token()) {
            written = self.write(|view| Ok(join_tokens::mark_registered(view, token)?)).await;
        }
        if let Err(error) = written {
            tracing::warn!(
                node,
                error = error.to_string(),
                "cannot create or update the Node object from its agent's report"
            );
        }
    }

    async fn record_event(&self, event: &RawValue) {
        let node = self.node.as_str();
        let event = parsed(event);
        if let Ok(event) = &event {
            crate::metrics::count_event(self.member.monitor(), Event::new(event));
        }
        let record =
            |view: &View| Ok(report::event(view, node, event.as_ref().map_err(Clone::clone)?)?);
        match self.write(record).await {
            Ok(_) => {}
            // A limit or a full disk can drop all Events of this node for hours, and the node gets
            // no answer. Other failures concern one Event, such as one in a deleted namespace.
            Err(ReportError::LogRefused(error)) => {
                if self.dropped_events_log.allows(rt::now()) {
                    tracing::warn!(node, %error, "the Events of a node are being dropped");
                }
                if let (SubmitError::NoSpace(reason), Ok(event)) = (&error, &event) {
                    Box::pin(self.record_dropped_event(Event::new(event), reason)).await;
                }
            }
            Err(error) => tracing::debug!(
                node,
                error = error.to_string(),
                "cannot record an Event from a node; dropping it"
            ),
        }
    }

    /// Tells a pod's users why they do not get its Events. That of a Node names no pod.
    async fn record_dropped_event(&self, event: Event<'_>, reason: &str) {
        let about = event.involved_object();
        let notice = Notice {
            id: CommandId(rt::unique()),
            agent: "rutter",
            about: &Key::new(Pod::RESOURCE, about.namespace(), about.name()),
            message: &format!("Events of this pod are dropped: {reason}"),
        };
        let command = notice.command(&self.member.view());
        if let Some(command) = command
            && let Err(error) = self.member.submit(command).await
        {
            tracing::debug!(%error, "cannot record that Events are dropped, will retry");
        }
    }

    async fn record_reclaim(&self, volume: &str, revision: Revision, result: &Result<(), String>) {
        let node = self.node.as_str();
        let now = self.member.now();
        let record =
            |view: &View| Ok(report::reclaimed(view, node, volume, revision, result, now)?);
        if let Err(error) = self.write(record).await {
            tracing::debug!(
                node,
                error = error.to_string(),
                "cannot record that a node has reclaimed a volume; the node will retry"
            );
        }
    }

    /// Writes the Node first, because provisioners expect a label for each key of the CSINode.
    async fn record_csi_drivers(&self, drivers: &[CsiNodeDriver]) {
        let node = self.node.as_str();
        let labelled = self.write(|view| Ok(volumes::label_node(view, node, drivers)?)).await;
        let listed = self.write(|view| Ok(volumes::csi_node(view, node, drivers)?)).await;
        if let Err(error) = labelled.and(listed) {
            tracing::warn!(
                node,
                error = error.to_string(),
                "cannot record a node's CSI drivers; the node will retry"
            );
        }
    }

    fn issue_token(&self, request: &TokenRequest<'_>) -> Result<IssuedToken, ReportError> {
        let view = self.member.view();
        let now = self.member.now();
        self.guard.check(&view)?;
        let issued = tokens::for_pod(&view, &self.signer, &self.node, request, now, rt::unique())?;
        Ok(IssuedToken { token: issued.token, expires: issued.expires })
    }

    /// Checks the addresses in the status of a Node or a Pod.
    fn check_addresses(&self, status: &Value) -> Result<(), Rejection> {
        addresses::check_status(status, self.local).map_err(Rejection::Restricted)
    }

    /// Computes a write from the newest view and submits it, retrying after conflicts. Returns a
    /// revision that includes the write. `make` returns `None` if nothing needs to change.
    ///
    /// Each attempt repeats all checks, because the Node may have been deleted meanwhile, or the
    /// conflict may come from the node's next session.
    async fn write(
        &self,
        make: impl Fn(&View) -> Result<Option<Write>, ReportError>,
    ) -> Result<Revision, ReportError> {
        let mut failure = ReportError::Conflicts;
        for _ in 0..REPORT_RETRIES {
            let view = self.member.view();
            self.guard.check(&view)?;
            let Some(write) = make(&view)? else { return Ok(view.revision()) };
            let is_node = &*write.key.resource == Node::RESOURCE;
            if is_node
                && write.change.body().is_some_and(|body| body.text.len() > OWN_NODE_BYTES_MAX)
            {
                return Err(ReportError::NodeTooLarge);
            }

            // If the node has moved to another member, this report must not replace a newer one.
            // Events are exempt, because nothing depends on the order of their updates. If in
            // doubt, `allows` calls the node, whose answer proves that it still has this session.
            let is_event = &*write.key.resource == Event::RESOURCE;
            let fence = if is_event { None } else { self.fence.as_ref() };
            if let (Some(fence), Condition::Revision(version)) = (fence, &write.condition)
                && !fence.allows(*version, view.revision()).await
            {
                model::mark!("node-report-fenced");
                failure = ReportError::Fenced;
                continue;
            }

            // Only a new Node or CSINode passes webhooks and policies here.
            let mut writes = vec![self.admit(&view, write).await?];

            // A join token may create one Node. It is marked in the same command, because a node
            // could end its session between two commands, and keep the token usable.
            if is_node && let Some(token) = self.guard.token() {
                writes.extend(join_tokens::mark_registered(&view, token)?);
            }
            let agent = format!("rutter-node/{}", self.version);
            let actor = format!("system:node:{}", self.node);
            let by = Actor { actor: &actor, agent: &agent };
            let command = by.command(view.revision(), writes);
            // A view keeps replaced objects in memory.
            drop(view);
            if model::rare_branch!("node-report-delayed") {
                rt::sleep(RARE_DELAY).await;
            }
            match self.member.submit(command).await {
                // The session's next report may replace this version without asking the node.
                Ok(Outcome::Done { last, objects, .. }) => {
                    if let (Some(fence), Some(written)) = (fence, objects.first()) {
                        fence.record_write(written.revision);
                    }
                    return Ok(last);
                }
                Ok(Outcome::Refused { .. }) => model::mark!("node-report-conflicted"),
                // The session outlasts a change of leader, and not every report is repeated.
                Err(error @ (SubmitError::Unavailable(_) | SubmitError::Unknown(_))) => {
                    model::mark!("node-report-met-unavailable-log");
                    failure = ReportError::LogUnavailable(error);
                }
                Err(error) => return Err(ReportError::LogRefused(error)),
            }
        }
        model::mark!("node-report-retries-exhausted");
        Err(failure)
    }

    /// Passes a new Node or CSINode through webhooks and policies. A kubelet makes its other writes
    /// through the subresource `status`.
    async fn admit(&self, view: &View, write: Write) -> Result<Write, ReportError> {
        if write.condition != Condition::Absent || !write.key.namespace.is_empty() {
            return Ok(write);
        }
        let Some(access) = self.access.get() else {
            return match Configuration::read(view).is_empty() {
                true => Ok(write),
                false => Err(ReportError::AdmissionNotReady),
            };
        };
        let admitted = Box::pin(access.admit(view, &self.node, write)).await;
        admitted.map_err(ReportError::Admission)
    }
}

/// Writes reports concurrently where their order does not matter, so that they share commits. The
/// reports about one pod or Event stay in order. A report about the node itself waits for all
/// before it, and all later ones wait for it. `write` returns false when the session has ended.
async fn write_batch<F: Future<Output = bool>>(
    reports: Vec<QueuedReport>,
    write: &impl Fn(FromNode) -> F,
) {
    let write_subject = |(_, reports): (_, Vec<QueuedReport>)| write_in_order(reports, write);
    let mut subjects: Vec<(Option<String>, Vec<QueuedReport>)> = Vec::new();
    for report in reports {
        let subject = subject(&report.0);
        if subjects.last().is_some_and(|(last, _)| last.is_some() != subject.is_some()) {
            join_all(subjects.drain(..).map(write_subject)).await;
        }
        match subjects.iter_mut().find(|(known, _)| *known == subject) {
            Some((_, reports)) => reports.push(report),
            None => subjects.push((subject, vec![report])),
        }
    }
    join_all(subjects.into_iter().map(write_subject)).await;
}

/// Writes the reports about one subject, one after the other. Each keeps its share of the queue's
/// bytes until it is written.
async fn write_in_order<F: Future<Output = bool>>(
    reports: Vec<QueuedReport>,
    write: &impl Fn(FromNode) -> F,
) {
    for (report, _bytes) in reports {
        if !write(*report).await {
            break;
        }
    }
}

/// Returns what a report is about, or `None` if it is about the node. Reports with different
/// subjects do not depend on each other.
fn subject(report: &FromNode) -> Option<String> {
    match report {
        FromNode::Status { resource, .. } if resource != Pod::RESOURCE => None,
        FromNode::Status { namespace, name, .. } | FromNode::Removed { namespace, name, .. } => {
            Some(format!("{namespace}/{name}"))
        }
        FromNode::Event { object } => {
            let path = Event::FIELD.metadata().name();
            let name = model::object::raw::get(object.get().as_bytes(), &path)?;
            Some(String::from_utf8_lossy(name).into())
        }
        FromNode::Token { .. } => Some("tokens".into()),
        _ => None,
    }
}

fn parsed(raw: &RawValue) -> Result<Value, ReportError> {
    if raw.get().len() > OBJECT_BYTES_MAX {
        return Err(ReportError::ReportTooLarge);
    }
    serde_json::from_str(raw.get()).map_err(|error| ReportError::Malformed(error.into()))
}

fn reported(id: u64, done: Result<Revision, ReportError>) -> ToNode {
    let revision = done.as_ref().map_or(0, |revision| revision.0);
    ToNode::Reported { id, revision, result: done.map(drop).map_err(|error| error.to_string()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_report_waits_only_for_those_of_its_own_pod_and_of_the_node() {
        let pod = |name: &str| FromNode::Removed {
            id: 0,
            namespace: "a".into(),
            name: name.into(),
            uid: String::new(),
        };
        let event = |name: u32| {
            let event = serde_json::json!({"metadata": {"name": name.to_string()}});
            FromNode::Event { object: serde_json::value::to_raw_value(&event).expect("JSON") }
        };
        let node = FromNode::CsiDrivers { drivers: Vec::new() };
        let reports = (0..90).map(event).chain([pod("a"), pod("a"), pod("b"), node, pod("c")]);
        let bytes = Arc::new(tokio::sync::Semaphore::new(100));
        let queued = |report| (Box::new(report), bytes.clone().try_acquire_owned().expect("free"));

        let commits = &std::cell::Cell::new(0);
        let written = &std::cell::RefCell::new(Vec::new());
        let commit = |report| async move {
            let number = commits.get() + 1;
            tokio::task::yield_now().await;
            commits.set(commits.get().max(number));
            if let FromNode::Removed { name, .. } = report {
                written.borrow_mut().push(format!("{number}: {name}"));
            }
            true
        };
        write_batch(reports.map(queued).collect(), &commit).await;
        written.borrow_mut().sort();
        assert_eq!(written.take(), ["1: a", "1: b", "2: a", "4: c"]);
    }
}
