//! The framing of exec and attach streams to a node (channel, length, data), and the exit Status
//! for the client.
use super::pod_target::read_from_node;
use crate::http::request::Duplex;
use crate::limits::{CHUNK_BYTES, INPUT_PIECE_BYTES};
use crate::state::ServerState;
use bytes::Bytes;
use serde_json::{Value, json};
use std::io;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf};

pub(super) const STDIN: u8 = 0;
pub(super) const STDOUT: u8 = 1;
pub(super) const STDERR: u8 = 2;
pub(super) const ERROR: u8 = 3;
pub(super) const RESIZE: u8 = 4;
/// Closes the channel named by the one-byte payload.
pub(super) const END: u8 = 255;
/// Size limit of a node's exit message.
const EXIT_BYTES_MAX: usize = 1 << 20;

pub(super) enum NodeFrame {
    Output {
        channel: u8,
        bytes: Bytes,
    },
    /// The Status that ends the stream.
    End(Value),
}

/// What a command reads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stdin {
    /// The command would take the end of its pipe for the end of the client's input.
    Pipe,
    /// A terminal has no end.
    Terminal,
    /// A terminal whose command ends when the client leaves, as the parameter `hangUp` asks.
    TerminalWithHangUp,
    /// The client sends no input, or has ended it.
    Closed,
}

/// Splits the stream of an exec or attach into its directions. Dropping both kills an exec's
/// command, unless `NodeFrameWriter::end` has ended the input in order.
pub(super) fn split(node: Box<dyn Duplex>, stdin: Stdin) -> (NodeFrameReader, NodeFrameWriter) {
    let (from_node, to_node) = tokio::io::split(node);
    let reader = NodeFrameReader { node: from_node, channel: 0, left: 0 };
    (reader, NodeFrameWriter { node: Some(to_node), stdin })
}

/// Reads a node's frames, splitting long ones into chunks.
pub(super) struct NodeFrameReader {
    node: ReadHalf<Box<dyn Duplex>>,
    channel: u8,
    left: usize,
}

impl NodeFrameReader {
    /// Returns the next frame. A stream without an exit message ends with a failure.
    pub(super) async fn next(&mut self, state: &ServerState) -> NodeFrame {
        let frame = read_from_node(state, self.read()).await;
        frame.unwrap_or_else(|error| NodeFrame::End(failure(&error.to_string())))
    }

    async fn read(&mut self) -> io::Result<NodeFrame> {
        while self.left == 0 {
            self.channel = self.node.read_u8().await?;
            self.left = self.node.read_u32().await? as usize;
            if self.channel == ERROR && self.left <= EXIT_BYTES_MAX {
                let mut text = vec![0; self.left];
                self.node.read_exact(&mut text).await?;
                return Ok(NodeFrame::End(exit_status(&text)));
            }
        }
        let mut bytes = vec![0; self.left.min(CHUNK_BYTES)];
        self.node.read_exact(&mut bytes).await?;
        self.left -= bytes.len();
        Ok(NodeFrame::Output { channel: self.channel, bytes: bytes.into() })
    }
}

/// Sends a client's input to the node.
///
/// A write fails if the command has exited or the stream has broken. `NodeFrameReader` tells the
/// client which of the two has happened, so the writer only discards the rest of the input.
pub(super) struct NodeFrameWriter {
    /// `None` after a write has failed.
    node: Option<WriteHalf<Box<dyn Duplex>>>,
    stdin: Stdin,
}

impl NodeFrameWriter {
    pub(super) async fn write_stdin(&mut self, bytes: &[u8]) {
        if self.stdin != Stdin::Closed {
            self.send(STDIN, bytes).await;
        }
    }

    pub(super) async fn close_stdin(&mut self) {
        if self.stdin != Stdin::Closed {
            self.stdin = Stdin::Closed;
            self.send(END, &[STDIN]).await;
        }
    }

    pub(super) async fn resize(&mut self, size: &[u8]) {
        self.send(RESIZE, size).await;
    }

    /// Takes the outcome of reading from the client. If the input is invalid or incomplete, returns
    /// the Status with which the session must end at once. Otherwise it never returns, because the
    /// command continues, as it does in Kubernetes after its client has left, unless that client
    /// has asked for a hang-up.
    pub(super) async fn end(self, outcome: io::Result<()>) -> Value {
        if self.stdin == Stdin::TerminalWithHangUp {
            return failure("the client has left its terminal");
        }
        if let Err(error) = outcome
            && (self.stdin == Stdin::Pipe || error.kind() == io::ErrorKind::InvalidData)
        {
            return failure(&format!("the input of the command broke: {error}"));
        }
        if let Some(mut node) = self.node
            && let Err(error) = node.shutdown().await
        {
            tracing::debug!(%error, "cannot end the input of a command; awaiting its status");
        }
        std::future::pending().await
    }

    async fn send(&mut self, channel: u8, bytes: &[u8]) {
        let Some(node) = &mut self.node else { return };
        let sending = async {
            for piece in bytes.chunks(INPUT_PIECE_BYTES) {
                let length = (piece.len() as u32).to_be_bytes();
                node.write_all(&[&[channel][..], &length, piece].concat()).await?;
            }
            node.flush().await
        };
        if let Err(error) = sending.await {
            tracing::debug!(%error, "a command takes no more input; awaiting its status");
            self.node = None;
        }
    }
}

fn failure(message: &str) -> Value {
    json!({
        "metadata": {}, "status": "Failure", "reason": "InternalError", "message": message,
        "code": 500,
    })
}

/// Converts the node's exit message to the Status that kubectl expects, with the exit code as a
/// cause.
fn exit_status(text: &[u8]) -> Value {
    let exit: Value = match model::json::memory::parse(text) {
        Ok(exit) => exit,
        Err(error) => return failure(&format!("the node's exit message is invalid: {error}")),
    };
    let code = exit["code"].as_i64().unwrap_or(-1);
    let error = exit["error"].as_str().unwrap_or_default();
    if !error.is_empty() {
        return failure(error);
    }
    if code == 0 {
        return json!({"metadata": {}, "status": "Success"});
    }
    json!({"metadata": {}, "status": "Failure", "reason": "NonZeroExitCode",
        "message": format!("command terminated with non-zero exit code: exit status {code}"),
        "details": {"causes": [{"reason": "ExitCode", "message": code.to_string()}]}})
}

/// The payload for the error channel. Protocols before version 4 report only failures, as plain
/// text.
pub(super) fn exit_payload(status: &Value, json: bool) -> Bytes {
    if json {
        return api::status::ordered_json(status).into();
    }
    if status["status"] == "Success" {
        return Bytes::new();
    }
    status["message"].as_str().unwrap_or_default().to_owned().into()
}
