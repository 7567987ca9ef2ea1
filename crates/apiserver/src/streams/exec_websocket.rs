//! Exec and attach over WebSocket (KEP-4006 and the older channel protocols): translates between channels and node
//! frames.
use super::exec::Asked;
use super::node_frames::{
    END, ERROR, Frames, MESSAGE_BYTES_MAX, RESIZE, STDERR, STDIN, STDOUT, Said, last_words, tell,
};
use super::pod_target::open;
use super::websocket_message::Coding;
use crate::http::request::{Duplex, Response};
use crate::http::websocket::Handshake;
use crate::request::resource::ResourceRequest;
use api::status::Status;
use futures::future::{BoxFuture, Either, select};
use futures::stream::SplitSink;
use futures::{SinkExt as _, StreamExt as _};
use serde_json::Value;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig, frame::coding::CloseCode};

/// Lets the client close stdin. Always chosen if offered.
const NEWEST: &str = "v5.channel.k8s.io";
/// Supported subprotocols, otherwise chosen in the client's order. Versions 2 and 3 exist only over SPDY.
const PROTOCOLS: [&str; 6] =
    [NEWEST, "v4.channel.k8s.io", "v4.base64.channel.k8s.io", "channel.k8s.io", "base64.channel.k8s.io", ""];

/// # Errors
/// 403 if the client offers no supported subprotocol.
pub(super) async fn channels(call: &ResourceRequest, asked: Asked, handshake: &Handshake) -> Result<Response, Status> {
    let protocol = if handshake.offers(NEWEST) { NEWEST } else { handshake.choose(&PROTOCOLS)? };
    let speech = Speech {
        coding: Coding::of(protocol),
        json: protocol.starts_with('v'),
        ends: protocol == NEWEST,
        stdin: asked.stdin,
        stdout: asked.stdout,
        stderr: asked.stderr,
    };
    // Report a node's error on the error channel. After a failed handshake the client would fall back to another
    // protocol and show that error instead.
    let node = open(call, &asked.object, &asked.pod, asked.what).await;
    let room = call.room.clone();
    let run = Box::new(move |client: Box<dyn Duplex>| {
        let pumping = async move {
            let served = std::pin::pin!(serve(client, node, &speech));
            select(served, std::pin::pin!(room.stopped())).await;
        };
        Box::pin(pumping) as BoxFuture<'static, ()>
    });
    Ok(handshake.answer(protocol, run))
}

/// The features of the negotiated protocol, and the requested channels.
struct Speech {
    coding: Coding,
    /// The exit status is sent as a JSON Status.
    json: bool,
    /// The client can close stdin.
    ends: bool,
    stdin: bool,
    stdout: bool,
    stderr: bool,
}

impl Speech {
    /// Whether client data on `channel` is forwarded to the node.
    fn hears(&self, channel: u8) -> bool {
        match channel {
            STDIN => self.stdin,
            RESIZE => true,
            END => self.ends,
            _ => false,
        }
    }

    /// Whether the client requested this output channel.
    fn shows(&self, channel: u8) -> bool {
        match channel {
            STDOUT => self.stdout,
            STDERR => self.stderr,
            _ => false,
        }
    }

    /// The channel for the initial empty message, which signals that the stream is ready.
    fn greeting(&self) -> u8 {
        match (self.stdout, self.stderr) {
            (true, _) => STDOUT,
            (false, true) => STDERR,
            (false, false) => ERROR,
        }
    }
}

type Sink = SplitSink<WebSocketStream<Box<dyn Duplex>>, Message>;

async fn serve(client: Box<dyn Duplex>, node: Result<Box<dyn Duplex>, Status>, speech: &Speech) {
    let config =
        WebSocketConfig::default().max_message_size(Some(MESSAGE_BYTES_MAX)).max_frame_size(Some(MESSAGE_BYTES_MAX));
    let socket = WebSocketStream::from_raw_socket(client, Role::Server, Some(config)).await;
    match node {
        Ok(node) => pump(socket, node, speech).await,
        Err(status) => farewell(&mut socket.split().0, speech, &status.to_value()).await,
    }
}

/// Sends the exit status and closes the socket. Ignores errors, as the client may have disconnected.
async fn farewell(client: &mut Sink, speech: &Speech, status: &Value) {
    let words = last_words(status, speech.json);
    if !words.is_empty() {
        let _ = client.send(speech.coding.message(ERROR, &words)).await;
    }
    let frame = CloseFrame { code: CloseCode::Normal, reason: "".into() };
    let _ = client.send(Message::Close(Some(frame))).await;
    let _ = client.close().await;
}

async fn pump(socket: WebSocketStream<Box<dyn Duplex>>, node: Box<dyn Duplex>, speech: &Speech) {
    let (mut to_client, mut from_client) = socket.split();
    let (from_node, mut to_node) = tokio::io::split(node);
    let inward = async {
        while let Some(Ok(message)) = from_client.next().await {
            if message.is_close() {
                break;
            }
            let Some((channel, bytes)) = speech.coding.read(message) else { continue };
            if speech.hears(channel) && tell(&mut to_node, channel, &bytes).await.is_err() {
                break;
            }
        }
        // This makes the node close the container's stdin.
        let _ = tokio::io::AsyncWriteExt::shutdown(&mut to_node).await;
    };
    let outward = async {
        if to_client.send(speech.coding.message(speech.greeting(), &[])).await.is_err() {
            return;
        }
        let mut frames = Frames::new(from_node);
        let status = loop {
            match frames.next().await {
                Said::Output { channel, bytes } if speech.shows(channel) => {
                    if to_client.send(speech.coding.message(channel, &bytes)).await.is_err() {
                        return;
                    }
                }
                Said::Output { .. } => {}
                Said::End(status) => break status,
            }
        };
        farewell(&mut to_client, speech, &status).await;
    };
    let (inward, outward) = (std::pin::pin!(inward), std::pin::pin!(outward));
    // The session ends when the command exits. If the client's input ends first, keep sending output.
    match select(outward, inward).await {
        Either::Left(_) => {}
        Either::Right(((), outward)) => outward.await,
    }
}
