//! A hollow node that only speaks the protocol: keeps a session with a member, as an agent does.
use super::frames::{FrameReader, Received};
use super::limits::WELCOME_MAX;
use super::plan::PlannedNode;
use super::reporter::Reporter;
use super::tally::{Tally, print_first};
use bytes::Bytes;
use futures::{FutureExt as _, Stream, StreamExt as _};
use link::error::LinkError;
use link::quic::Endpoint;
use link::session::{Receiver, Sender, Session};
use messages::{FromNode, RenewalRequest, ToNode};
use node::agent::{Dialled, MemberSearch, SessionMonitor, shuffled};
use node::limits::{CERTIFICATE_ASK_EVERY, CERTIFICATE_ASK_FIRST};
use std::pin::pin;
use std::sync::Arc;
use tokio::sync::{mpsc, watch};

pub(super) struct ProtocolNode {
    name: String,
    reporter: Reporter,
    tally: Arc<Tally>,
    /// Only a node that can take the pod of the readiness probe has this.
    readiness: Option<watch::Receiver<bool>>,
}

enum SessionResult {
    Refused,
    Moved(Dialled),
    /// The member had welcomed the node.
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
        let members = || shuffled(members.to_vec());
        let mut search = MemberSearch::default();
        loop {
            search.add(members());
            let dialled = search.next(&endpoint).await;
            let Ok(current) = dialled.inspect_err(|error| self.print_error(error)) else {
                continue;
            };
            let result = self.run_session(&endpoint, &current, &members).await;
            current.session.close("the agent is reconnecting");
            self.reporter.end_session();
            match result {
                Ok(SessionResult::Refused) => {}
                Ok(SessionResult::Moved(next)) => search = MemberSearch::with(next),
                Ok(SessionResult::Lost(error)) => {
                    search = MemberSearch::default();
                    self.print_error(&error);
                }
                Err(error) => self.print_error(&error),
            }
            search.avoid(&current.address);
        }
    }

    fn print_error(&self, error: &LinkError) {
        let message = || format!("{} has no session and will reconnect: {error}", self.name);
        print_first(&self.tally.first_session_error, message);
    }

    async fn run_session(
        &mut self,
        endpoint: &Endpoint,
        current: &Dialled,
        members: &(dyn Fn() -> Vec<String> + Sync),
    ) -> Result<SessionResult, LinkError> {
        let session = &current.session;
        let (mut sender, receiver) = session.open().await?;
        sender.json(&self.reporter.hello()).await?;
        let mut frames = pin!(frames(receiver, self.tally.clone()));
        let first = rt::timeout(WELCOME_MAX, frames.next()).await.flatten();
        match first.ok_or_else(|| closed("the member did not answer in time"))?? {
            Received::Message(ToNode::Elsewhere { .. }) => return Ok(SessionResult::Refused),
            welcome @ Received::Message(ToNode::Welcome { .. }) => self.reporter.handle(welcome),
            _ => return Err(closed("the first message of a member must be Welcome")),
        }

        // The node must keep reading while a write waits, or it could block the member's answers.
        let (outbox, queue) = mpsc::unbounded_channel();
        let monitor = &SessionMonitor::default();
        let ping = |message| _ = outbox.send(vec![message]);
        let moving = monitor.successor(endpoint, current, members, &ping);
        let requests = rt::race(check_certificate(session), answer_checks(session));
        let others =
            rt::race(rt::when_woken(send(sender, queue, monitor)), rt::when_woken(requests));
        let working = rt::race(self.work(frames, outbox.clone(), monitor), others);
        let moved = rt::when_woken(moving).map(SessionResult::Moved);
        Ok(rt::race(working.map(SessionResult::Lost), moved).await)
    }

    async fn work(
        &mut self,
        mut frames: impl Stream<Item = Result<Received, LinkError>> + Unpin,
        outbox: mpsc::UnboundedSender<Vec<FromNode>>,
        monitor: &SessionMonitor,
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
                Wakeup::Frame(Ok(received)) => {
                    if let Received::Message(message) = &received {
                        monitor.note(message);
                    }
                    self.reporter.handle(received);
                }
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

async fn send(
    mut sender: Sender,
    mut queue: mpsc::UnboundedReceiver<Vec<FromNode>>,
    monitor: &SessionMonitor,
) -> LinkError {
    while let Some(messages) = queue.recv().await {
        let receipt = monitor.receipt();
        let encode = |message| serde_json::to_vec(message).expect("a report can be encoded").into();
        let frames: Vec<Bytes> = receipt.iter().chain(&messages).map(encode).collect();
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

/// Members open no other streams to a hollow node.
async fn answer_checks(session: &Session) -> LinkError {
    while let Ok((mut sender, mut receiver)) = session.accept().await {
        // The member repeats a failed check.
        let _ = receiver.frame().await;
        let _ = sender.json(&messages::StreamReply::Ready).await;
    }
    session.closed().await
}
