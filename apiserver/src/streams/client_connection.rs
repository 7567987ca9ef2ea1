//! The upgraded connection of an exec, an attach or a port-forward. Several parts of a stream write
//! to it, so whole frames pass through one queue.
use crate::http::request::{Duplex, Upgrade};
use crate::http::websocket::close_frame;
use crate::limits::{CLIENT_QUEUE_MAX, STREAMS_LINGER};
use crate::state::ServerState;
use bytes::Bytes;
use futures::future::{BoxFuture, Either, join, select};
use std::io;
use std::pin::pin;
use std::sync::Arc;
use tokio::io::{AsyncWriteExt as _, ReadHalf, WriteHalf};
use tokio::sync::mpsc;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;

/// The bytes from the client.
pub(super) type Incoming = ReadHalf<Box<dyn Duplex>>;

/// The queue of frames for the client. Sending fails when the client has disconnected.
#[derive(Clone)]
pub(super) struct Outgoing(mpsc::Sender<QueuedOutput>);

enum QueuedOutput {
    Frame(Bytes),
    /// The connection closes after these bytes.
    Last(Bytes),
}

impl Outgoing {
    pub(super) async fn send(&self, frame: Bytes) -> io::Result<()> {
        self.enqueue(QueuedOutput::Frame(frame)).await
    }

    pub(super) async fn send_websocket(&self, frame: Frame) -> io::Result<()> {
        self.send(encode(frame)).await
    }

    /// Ends a WebSocket with a close frame that reports `outcome`.
    pub(super) async fn close_websocket(&self, outcome: &io::Result<()>) -> io::Result<()> {
        let frame = Frame::close(Some(close_frame(outcome)));
        self.enqueue(QueuedOutput::Last(encode(frame))).await
    }

    async fn enqueue(&self, queued: QueuedOutput) -> io::Result<()> {
        self.0.send(queued).await.map_err(|_| io::Error::other("the client has disconnected"))
    }
}

/// Runs `protocol` on the connection once it is upgraded, and then closes the connection.
pub(super) fn serve<P>(state: Arc<ServerState>, protocol: P) -> Upgrade
where
    P: FnOnce(&mut Incoming, Outgoing) -> BoxFuture<'_, io::Result<()>> + Send + 'static,
{
    Box::new(move |client| {
        Box::pin(async move {
            let (mut incoming, writer) = tokio::io::split(client);
            let (sender, queue) = mpsc::channel(CLIENT_QUEUE_MAX);
            let outgoing = Outgoing(sender);
            let speaking = async {
                let spoken = protocol(&mut incoming, outgoing.clone()).await;
                close(&mut incoming, &outgoing).await;
                spoken
            };
            let serving = async {
                let (spoken, written) = join(speaking, write(queue, writer)).await;
                if let Err(error) = written.and(spoken) {
                    tracing::debug!(%error, "the connection of an exec or port-forward broke");
                }
            };
            // The protocol needs a moment to tell the client that the member stops.
            let stopped = async {
                state.stopped().await;
                rt::sleep(STREAMS_LINGER).await;
            };
            rt::race(serving, stopped).await;
        })
    })
}

async fn write(
    mut queue: mpsc::Receiver<QueuedOutput>,
    mut writer: WriteHalf<Box<dyn Duplex>>,
) -> io::Result<()> {
    while let Some(queued) = queue.recv().await {
        let (QueuedOutput::Frame(bytes) | QueuedOutput::Last(bytes)) = &queued;
        writer.write_all(bytes).await?;
        writer.flush().await?;
        if matches!(queued, QueuedOutput::Last(_)) {
            break;
        }
    }
    writer.shutdown().await
}

/// Waits until the queue is sent, and discards input meanwhile and afterwards. Closing a socket
/// with unread input would reset it, and the client could lose the last output.
async fn close(incoming: &mut Incoming, outgoing: &Outgoing) {
    let sending = async {
        // An error means that the writer has ended already.
        if outgoing.enqueue(QueuedOutput::Last(Bytes::new())).await.is_ok() {
            outgoing.0.closed().await;
        }
    };
    let discarding = async {
        if let Err(error) = tokio::io::copy(incoming, &mut tokio::io::sink()).await {
            tracing::trace!(%error, "a client disconnected abruptly after its stream had ended");
        }
    };
    match select(pin!(sending), pin!(discarding)).await {
        Either::Left(((), discarding)) => {
            rt::timeout(STREAMS_LINGER, discarding).await;
        }
        Either::Right(((), sending)) => sending.await,
    }
}

fn encode(frame: Frame) -> Bytes {
    let mut bytes = Vec::with_capacity(frame.len());
    frame.format(&mut bytes).expect("writing to memory succeeds");
    bytes.into()
}
