//! One session with a member: sends `Hello`, awaits `Welcome`, then forwards messages in both
//! directions.
pub(crate) mod dial;
pub(crate) mod identity;
pub(crate) mod renewal;

use link::error::LinkError;
use link::frame::FrameError;
use link::message::{FromNode, ToNode};
use link::session::{Receiver, Sender, Session};
use std::time::Duration;
use tokio::sync::mpsc;

/// How long a member may take to answer a hello.
const WELCOME_MAX: Duration = Duration::from_secs(10);

/// How a session ended.
#[derive(Debug)]
pub(crate) enum SessionEnd {
    /// The member is not the leader. It names the leader if it knows one.
    Redirected(Option<String>),
    Failed(LinkError),
}

/// Runs a session until it ends. Passes the member's messages to `inbox`, and sends the messages of
/// `outbox`.
pub(crate) async fn run_session(
    session: &Session,
    node: &str,
    seen: u64,
    inbox: &mpsc::Sender<ToNode>,
    outbox: &mut mpsc::Receiver<FromNode>,
    on_welcome: impl FnOnce(),
) -> SessionEnd {
    match exchange_messages(session, node, seen, inbox, outbox, on_welcome).await {
        Ok(ended) => ended,
        Err(error) => SessionEnd::Failed(error),
    }
}

async fn exchange_messages(
    session: &Session,
    node: &str,
    seen: u64,
    inbox: &mpsc::Sender<ToNode>,
    outbox: &mut mpsc::Receiver<FromNode>,
    on_welcome: impl FnOnce(),
) -> Result<SessionEnd, LinkError> {
    let closed = |error: &str| LinkError::Closed(error.into());
    let (mut sender, mut receiver) = session.open().await?;
    let hello =
        FromNode::Hello { node: node.into(), seen, version: env!("CARGO_PKG_VERSION").into() };
    sender.json(&hello).await?;
    let first = rt::timeout(WELCOME_MAX, receiver.json::<ToNode>()).await;
    match first.ok_or_else(|| closed("the member did not answer in time"))?? {
        Some(ToNode::Elsewhere { leader }) => return Ok(SessionEnd::Redirected(leader)),
        Some(message @ ToNode::Welcome { .. }) => {
            // Drop messages that were queued for the previous session. The sync loop sends its
            // reports again.
            while outbox.try_recv().is_ok() {}
            on_welcome();
            inbox.send(message).await.map_err(|_| closed("the agent is stopping"))?;
        }
        Some(_) => {
            return Err(FrameError::Malformed(
                "the first message of a member must be Welcome".into(),
            )
            .into());
        }
        None => return Err(closed("the member gave no answer")),
    }
    let exchanging = rt::race(receive(receiver, inbox), send(sender, outbox));
    Ok(SessionEnd::Failed(rt::race(exchanging, session.closed()).await))
}

async fn receive(mut receiver: Receiver, inbox: &mpsc::Sender<ToNode>) -> LinkError {
    loop {
        match receiver.json::<ToNode>().await {
            Ok(Some(message)) => {
                if inbox.send(message).await.is_err() {
                    return LinkError::Closed("the agent is stopping".into());
                }
            }
            Ok(None) => return LinkError::Closed("the member closed the stream".into()),
            Err(error) => return error,
        }
    }
}

async fn send(mut sender: Sender, outbox: &mut mpsc::Receiver<FromNode>) -> LinkError {
    while let Some(message) = outbox.recv().await {
        if let Err(error) = sender.json(&message).await {
            return error;
        }
    }
    LinkError::Closed("the agent is stopping".into())
}
