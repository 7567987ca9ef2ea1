//! Relays one port-forward connection between a pod and a multiplexed client stream.
use super::pod_target::read_from_node;
use crate::http::request::Duplex;
use crate::limits::{CHUNK_BYTES, FORWARD_QUEUE_MAX, INPUT_PIECE_BYTES, STREAMS_LINGER};
use crate::state::ServerState;
use api::status::Status;
use futures::future::{Either, select};
use std::io;
use std::pin::pin;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::mpsc;

/// The client's side of one connection, in the client's protocol. Each call fails if the client has
/// disconnected.
pub(super) trait ForwardClient {
    /// Sends data of the pod.
    fn send(&self, data: &[u8]) -> impl Future<Output = io::Result<()>> + Send;
    /// Reports that the pod has sent all its data, or why the connection has broken.
    fn end(self, outcome: io::Result<()>) -> impl Future<Output = io::Result<()>> + Send;
}

/// Takes the client's data for one connection. Dropping it without `end` resets the connection.
pub(super) struct InputQueue(mpsc::Sender<Input>);

pub(super) enum Input {
    Data(Vec<u8>),
    End,
}

impl InputQueue {
    pub(super) fn new() -> (Self, mpsc::Receiver<Input>) {
        let (sender, receiver) = mpsc::channel(FORWARD_QUEUE_MAX);
        (Self(sender), receiver)
    }

    /// Waits until all of `data` is in the queue. The queue limits only the number of its pieces,
    /// so each is a copy of bounded size that does not keep a larger message alive.
    pub(super) async fn send(&self, data: &[u8]) {
        for piece in data.chunks(INPUT_PIECE_BYTES) {
            self.enqueue(Input::Data(piece.to_vec())).await;
        }
    }

    /// Tells the pod that the client has sent all its data.
    pub(super) async fn end(self) {
        self.enqueue(Input::End).await;
    }

    pub(super) fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    async fn enqueue(&self, input: Input) {
        // `relay` tells the client how the connection has ended.
        if self.0.send(input).await.is_err() {
            tracing::trace!("a forwarded connection has ended; discarding its input");
        }
    }
}

/// Copies data in both directions until the pod closes, and tells the client how the connection has
/// ended. If the client closes first, the pod can still finish sending.
pub(super) async fn relay(
    state: &ServerState,
    node: Result<Box<dyn Duplex>, Status>,
    input: mpsc::Receiver<Input>,
    client: impl ForwardClient,
) {
    let reported = match node {
        Ok(node) => copy(state, node, input, client).await,
        Err(status) => client.end(Err(io::Error::other(status.message.clone()))).await,
    };
    if let Err(error) = reported {
        tracing::debug!(%error, "cannot report the end of a forwarded connection");
    }
}

async fn copy(
    state: &ServerState,
    node: Box<dyn Duplex>,
    input: mpsc::Receiver<Input>,
    client: impl ForwardClient,
) -> io::Result<()> {
    let (from_node, to_node) = tokio::io::split(node);
    let mut inward = pin!(forward_input(input, to_node));
    let mut has_input = false;
    let outcome = match select(pin!(send_output(state, from_node, &client)), &mut inward).await {
        Either::Left((outcome, _)) => {
            has_input = true;
            outcome
        }
        // The client knows of its own reset, and kubectl ends all its connections after an error.
        Either::Right((InputEnd::Reset, _)) => Ok(()),
        Either::Right((InputEnd::Closed, outward)) => outward.await,
    };
    let reported = client.end(outcome).await;
    if has_input {
        // A pod that has closed its own side can still read.
        rt::timeout(STREAMS_LINGER, inward).await;
    }
    reported
}

enum InputEnd {
    /// The client has sent all its data, or the node takes no more.
    Closed,
    /// The client has given up the connection.
    Reset,
}

async fn forward_input(
    mut input: mpsc::Receiver<Input>,
    mut node: impl AsyncWrite + Unpin,
) -> InputEnd {
    let forwarding = async {
        loop {
            match input.recv().await {
                Some(Input::Data(data)) => node.write_all(&data).await?,
                Some(Input::End) => return node.shutdown().await.map(|()| InputEnd::Closed),
                None => return Ok(InputEnd::Reset),
            }
            node.flush().await?;
        }
    };
    forwarding.await.unwrap_or_else(|error| {
        // The other direction shows whether the pod has closed or the stream has broken.
        tracing::debug!(%error, "a forwarded connection takes no more input; awaiting its end");
        InputEnd::Closed
    })
}

async fn send_output(
    state: &ServerState,
    mut node: impl AsyncRead + Unpin,
    client: &impl ForwardClient,
) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES / 4];
    loop {
        match read_from_node(state, node.read(&mut buffer)).await? {
            0 => return Ok(()),
            count => client.send(&buffer[..count]).await?,
        }
    }
}
