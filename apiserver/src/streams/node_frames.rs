//! The framing of exec and attach streams to a node (channel, length, data), and the exit Status
//! for the client.
use crate::limits::CHUNK_BYTES;
use bytes::Bytes;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

pub(super) const STDIN: u8 = 0;
pub(super) const STDOUT: u8 = 1;
pub(super) const STDERR: u8 = 2;
pub(super) const ERROR: u8 = 3;
pub(super) const RESIZE: u8 = 4;
/// Closes the channel named by the one-byte payload.
pub(super) const END: u8 = 255;
/// Size limit of a client message and of a node's exit message.
pub(super) const MESSAGE_BYTES_MAX: usize = 1 << 20;

pub(super) enum NodeFrame {
    Output {
        channel: u8,
        bytes: Bytes,
    },
    /// The Status that ends the stream.
    End(Value),
}

/// Reads a node's frames, splitting long ones into chunks.
pub(super) struct NodeFrameReader<R> {
    node: R,
    channel: u8,
    left: usize,
}

impl<R: AsyncRead + Unpin> NodeFrameReader<R> {
    pub(super) fn new(node: R) -> Self {
        Self { node, channel: 0, left: 0 }
    }

    pub(super) async fn next(&mut self) -> NodeFrame {
        while self.left == 0 {
            let Ok(channel) = self.node.read_u8().await else {
                return connection_lost("the node closed the stream before the command ended");
            };
            let Ok(length) = self.node.read_u32().await else {
                return connection_lost("lost the connection to the node");
            };
            self.channel = channel;
            self.left = usize::try_from(length).unwrap_or(usize::MAX);
            if channel == ERROR && self.left <= MESSAGE_BYTES_MAX {
                let mut text = vec![0; self.left];
                return match self.node.read_exact(&mut text).await {
                    Ok(_) => NodeFrame::End(exit_status(&text)),
                    Err(_) => connection_lost("lost the connection to the node"),
                };
            }
        }
        let mut bytes = vec![0; self.left.min(CHUNK_BYTES)];
        if self.node.read_exact(&mut bytes).await.is_err() {
            return connection_lost("lost the connection to the node");
        }
        self.left -= bytes.len();
        NodeFrame::Output { channel: self.channel, bytes: bytes.into() }
    }
}

/// Sends one frame to the node.
pub(super) async fn send_frame(
    node: &mut (impl AsyncWrite + Unpin),
    channel: u8,
    bytes: &[u8],
) -> std::io::Result<()> {
    let length = u32::try_from(bytes.len()).map_err(std::io::Error::other)?;
    let mut frame = Vec::with_capacity(bytes.len() + 5);
    frame.push(channel);
    frame.extend_from_slice(&length.to_be_bytes());
    frame.extend_from_slice(bytes);
    node.write_all(&frame).await?;
    node.flush().await
}

fn connection_lost(reason: &str) -> NodeFrame {
    NodeFrame::End(json!({
        "metadata": {}, "status": "Failure", "reason": "InternalError", "message": reason,
        "code": 500,
    }))
}

/// Converts the node's exit message to the Status that kubectl expects, with the exit code as a
/// cause.
fn exit_status(text: &[u8]) -> Value {
    let exit: Value = model::json::memory::parse(text).unwrap_or_default();
    let code = exit["code"].as_i64().unwrap_or(-1);
    let error = exit["error"].as_str().unwrap_or_default();
    if !error.is_empty() {
        return json!({
            "metadata": {}, "status": "Failure", "reason": "InternalError", "message": error,
            "code": 500,
        });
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
        return status.to_string().into();
    }
    if status["status"] == "Success" {
        return Bytes::new();
    }
    status["message"].as_str().unwrap_or_default().to_owned().into()
}
