//! A hollow node that only speaks the protocol: keeps a session with the leader, with the agent's
//! redirects and back-off.
use super::frames::{FrameReader, Received};
use super::limits::WELCOME_MAX;
use super::plan::PlannedNode;
use super::reporter::Reporter;
use super::tally::{Tally, print_first};
use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use link::error::LinkError;
use link::quic::Endpoint;
use link::session::{Receiver, Sender, Session};
use messages::{FromNode, RenewalRequest, ToNode};
use model::backoff::doubling;
use node::agent::{dial, jitter};
use node::limits::{
    CERTIFICATE_ASK_EVERY, CERTIFICATE_ASK_FIRST, RECONNECT_WAIT_FIRST, RECONNECT_WAIT_MAX,
    REDIRECT_WAIT_FIRST, REDIRECT_WAIT_MAX,
};
use std::pin::pin;
use std::sync::Arc;
use tokio::sync::{mpsc, watch};

pub(super) struct ProtocolNode {
    name: String,
    reporter: Reporter,
    tally: Arc<Tally>,
    /// Only the node with the pod of the readiness probe has this.
    readiness: Option<watch::Receiver<bool>>,
}

enum SessionResult {
    Redirected(Option<String>),
    /// The leader had welcomed the node.
    Lost(LinkError),
}

enum Wakeup {
    Frame(Result<Received, LinkError>),
    Readiness,
    Repeat,
    Timer,
}

impl ProtocolNode {
    pub(super) fn new(
        node: PlannedNode,
        tally: Arc<Tally>,
        readiness: Option<watch::Receiver<bool>>,
    ) -> Self {
        let name = node.name.clone();
        Self { name, reporter: Reporter::new(node, tally.clone()), tally, readiness }
    }

    /// Runs forever. `members` are the link addresses of all members.
    pub(super) async fn run(mut self, endpoint: Endpoint, members: Arc<[String]>) {
        let mut next = 0;
        let mut rounds = 0;
        let mut redirects = 0;
        let mut is_redirected = false;
        loop {
            let (index, dialled) = dial(&endpoint, &members, next, is_redirected).await;
            is_redirected = false;
            let result = match dialled {
                Ok(session) => {
                    let result = self.run_session(&session).await;
                    session.close("the agent is reconnecting");
                    self.reporter.end_session();
                    result
                }
                Err(error) => Err(error),
            };
            match result {
                Ok(SessionResult::Redirected(leader)) => {
                    let leader = members.iter().position(|link| Some(link) == leader.as_ref());
                    if let Some(leader) = leader.filter(|leader| *leader != index) {
                        next = leader;
                        rt::sleep(doubling(REDIRECT_WAIT_FIRST, redirects, REDIRECT_WAIT_MAX))
                            .await;
                        redirects += 1;
                        is_redirected = true;
                        continue;
                    }
                }
                Ok(SessionResult::Lost(error)) => {
                    rounds = 0;
                    redirects = 0;
                    self.print_error(&error);
                }
                Err(error) => self.print_error(&error),
            }
            next = index + 1;
            rt::sleep(jitter(doubling(RECONNECT_WAIT_FIRST, rounds, RECONNECT_WAIT_MAX))).await;
            if next == members.len() {
                rounds += 1;
            }
        }
    }

    fn print_error(&self, error: &LinkError) {
        let message = || format!("{} has no session and will reconnect: {error}", self.name);
        print_first(&self.tally.first_session_error, message);
    }

    async fn run_session(&mut self, session: &Session) -> Result<SessionResult, LinkError> {
        let (mut sender, receiver) = session.open().await?;
        sender.json(&self.reporter.hello()).await?;
        let mut frames = pin!(frames(receiver, self.tally.clone()));
        let first = rt::timeout(WELCOME_MAX, frames.next()).await.flatten();
        match first.ok_or_else(|| closed("the member did not answer in time"))?? {
            Received::Message(ToNode::Elsewhere { leader, .. }) => {
                return Ok(SessionResult::Redirected(leader));
            }
            welcome @ Received::Message(ToNode::Welcome { .. }) => self.reporter.handle(welcome),
            _ => return Err(closed("the first message of a member must be Welcome")),
        }

        // The node must keep reading while a write waits, or it could block the leader's answers.
        let (outbox, queue) = mpsc::unbounded_channel();
        let others = rt::when_woken(rt::race(send(sender, queue), check_certificate(session)));
        Ok(SessionResult::Lost(rt::race(self.work(frames, outbox), others).await))
    }

    async fn work(
        &mut self,
        mut frames: impl Stream<Item = Result<Received, LinkError>> + Unpin,
        outbox: mpsc::UnboundedSender<Vec<FromNode>>,
    ) -> LinkError {
        let mut is_repeating = self.tally.is_repeating.subscribe();
        let mut timer_at = rt::now();
        let mut timer = rt::sleep_until(timer_at);
        loop {
            let due = self.reporter.send_due(rt::now());
            if std::mem::replace(&mut timer_at, due) != due {
                timer.reset(due);
            }
            if !self.reporter.outbox.is_empty() {
                // The queue is open for as long as this future runs.
                let _ = outbox.send(std::mem::take(&mut self.reporter.outbox));
            }

            let frame = async {
                Wakeup::Frame(frames.next().await.unwrap_or_else(|| Err(closed("no more frames"))))
            };
            let timeout = async {
                (&mut timer).await;
                Wakeup::Timer
            };
            let repeat = async {
                is_repeating.changed().await.expect("the node keeps the tally with the sender");
                Wakeup::Repeat
            };
            let order = rt::race(readiness_change(&mut self.readiness), repeat);
            match rt::race(order, rt::race(frame, timeout)).await {
                Wakeup::Frame(Ok(received)) => self.reporter.handle(received),
                Wakeup::Frame(Err(error)) => return error,
                Wakeup::Readiness => self.reporter.follow_readiness_probe(),
                Wakeup::Repeat => self.reporter.repeat_report(),
                Wakeup::Timer => {}
            }
        }
    }
}

fn closed(why: &str) -> LinkError {
    LinkError::Closed(why.into())
}

/// A stream keeps a partly read frame when the wait for it is cancelled.
fn frames(
    receiver: Receiver,
    tally: Arc<Tally>,
) -> impl Stream<Item = Result<Received, LinkError>> {
    futures::stream::unfold((FrameReader::new(receiver), tally), |(mut reader, tally)| async move {
        let frame = reader.next().await.map(|(received, bytes)| {
            tally.bytes.add(bytes as u64);
            received
        });
        Some((frame.map_err(|error| closed(&error.to_string())), (reader, tally)))
    })
}

async fn readiness_change(readiness: &mut Option<watch::Receiver<bool>>) -> Wakeup {
    if let Some(readiness) = readiness
        && readiness.changed().await.is_ok()
    {
        return Wakeup::Readiness;
    }
    std::future::pending().await
}

async fn send(mut sender: Sender, mut queue: mpsc::UnboundedReceiver<Vec<FromNode>>) -> LinkError {
    while let Some(messages) = queue.recv().await {
        let encode = |message| serde_json::to_vec(message).expect("a report can be encoded").into();
        let frames: Vec<Bytes> = messages.iter().map(encode).collect();
        if let Err(error) = sender.send_frames(&frames).await {
            return error;
        }
    }
    closed("the node is stopping")
}

/// Asks whether the certificate is still accepted, as often as an agent does.
async fn check_certificate(session: &Session) -> LinkError {
    let request = RenewalRequest { public_key: None, trust: Default::default() };
    let request = serde_json::to_vec(&request).expect("a request can be encoded");
    rt::sleep(CERTIFICATE_ASK_FIRST).await;
    loop {
        // An agent also keeps its session if this fails.
        let _ = session.call(&request).await;
        rt::sleep(CERTIFICATE_ASK_EVERY).await;
    }
}
