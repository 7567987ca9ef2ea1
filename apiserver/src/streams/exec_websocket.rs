//! Exec and attach over WebSocket (KEP-4006 and the older channel protocols): translates between
//! channels and node frames.
use super::exec::ExecRequest;
use super::node_frames::{
    END, ERROR, MESSAGE_BYTES_MAX, NodeFrame, NodeFrameReader, RESIZE, STDERR, STDIN, STDOUT,
    exit_payload, send_frame,
};
use super::pod_target::open;
use super::websocket_message::ChannelEncoding;
use crate::http::request::{Duplex, Response};
use crate::http::websocket::{Handshake, open_socket};
use crate::limits::CLIENT_GO_STREAMS_DELAY;
use crate::request::resource::ResourceRequest;
use api::status::Status;
use futures::future::{BoxFuture, Either, select};
use futures::stream::SplitSink;
use futures::{SinkExt as _, StreamExt as _};
use serde_json::Value;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::CloseFrame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;

/// Lets the client close stdin. Always chosen if offered.
const NEWEST: &str = "v5.channel.k8s.io";
/// Supported subprotocols, otherwise chosen in the client's order. Versions 2 and 3 exist only over
/// SPDY.
const PROTOCOLS: [&str; 6] = [
    NEWEST,
    "v4.channel.k8s.io",
    "v4.base64.channel.k8s.io",
    "channel.k8s.io",
    "base64.channel.k8s.io",
    "",
];

/// Serves an exec or attach over WebSocket.
///
/// # Errors
/// 403 if the client offers no supported subprotocol.
pub(super) async fn upgrade(
    request: &ResourceRequest,
    exec: ExecRequest,
    handshake: &Handshake,
) -> Result<Response, Status> {
    let protocol = if handshake.offers(NEWEST) { NEWEST } else { handshake.choose(&PROTOCOLS)? };
    let options = ChannelOptions {
        encoding: ChannelEncoding::of(protocol),
        json: protocol.starts_with('v'),
        can_close_stdin: protocol == NEWEST,
        stdin: exec.stdin,
        stdout: exec.stdout,
        stderr: exec.stderr,
    };
    // Report a node's error on the error channel. After a failed handshake the client would fall
    // back to another protocol and show that error instead.
    let node = open(request, &exec.object, &exec.pod, exec.what).await;
    let state = request.state.clone();
    let run = Box::new(move |client: Box<dyn Duplex>| {
        let pumping = async move {
            let served = std::pin::pin!(serve(client, node, &options));
            select(served, std::pin::pin!(state.stopped())).await;
        };
        Box::pin(pumping) as BoxFuture<'static, ()>
    });
    Ok(handshake.accept(protocol, run))
}

/// The features of the negotiated protocol, and the requested channels.
struct ChannelOptions {
    encoding: ChannelEncoding,
    /// The exit status is sent as a JSON Status.
    json: bool,
    /// The client can close stdin.
    can_close_stdin: bool,
    stdin: bool,
    stdout: bool,
    stderr: bool,
}

impl ChannelOptions {
    /// Whether client data on `channel` is forwarded to the node.
    fn accepts_input(&self, channel: u8) -> bool {
        match channel {
            STDIN => self.stdin,
            RESIZE => true,
            END => self.can_close_stdin,
            _ => false,
        }
    }

    /// Whether the client requested this output channel.
    fn wants_output(&self, channel: u8) -> bool {
        match channel {
            STDOUT => self.stdout,
            STDERR => self.stderr,
            _ => false,
        }
    }

    /// The channel for the initial empty message, which signals that the stream is ready.
    fn ready_channel(&self) -> u8 {
        match (self.stdout, self.stderr) {
            (true, _) => STDOUT,
            (false, true) => STDERR,
            (false, false) => ERROR,
        }
    }
}

type ClientSink = SplitSink<WebSocketStream<Box<dyn Duplex>>, Message>;

async fn serve(
    client: Box<dyn Duplex>,
    node: Result<Box<dyn Duplex>, Status>,
    options: &ChannelOptions,
) {
    let socket = open_socket(client, MESSAGE_BYTES_MAX).await;
    if options.can_close_stdin {
        rt::sleep(CLIENT_GO_STREAMS_DELAY).await;
    }
    match node {
        Ok(node) => relay(socket, node, options).await,
        Err(status) => close_with_status(&mut socket.split().0, options, &status.to_value()).await,
    }
}

/// Sends the exit status and closes the socket. Ignores errors, as the client may have
/// disconnected.
async fn close_with_status(client: &mut ClientSink, options: &ChannelOptions, status: &Value) {
    let payload = exit_payload(status, options.json);
    if !payload.is_empty() {
        let _ = client.send(options.encoding.message(ERROR, &payload)).await;
    }
    let frame = CloseFrame { code: CloseCode::Normal, reason: "".into() };
    let _ = client.send(Message::Close(Some(frame))).await;
    let _ = client.close().await;
}

async fn relay(
    socket: WebSocketStream<Box<dyn Duplex>>,
    node: Box<dyn Duplex>,
    options: &ChannelOptions,
) {
    let (mut to_client, mut from_client) = socket.split();
    let (from_node, mut to_node) = tokio::io::split(node);
    let inward = async {
        while let Some(Ok(message)) = from_client.next().await {
            if message.is_close() {
                break;
            }
            let Some((channel, bytes)) = options.encoding.read(message) else { continue };
            if options.accepts_input(channel)
                && send_frame(&mut to_node, channel, &bytes).await.is_err()
            {
                break;
            }
        }
        // This makes the node close the container's stdin.
        let _ = tokio::io::AsyncWriteExt::shutdown(&mut to_node).await;
    };
    let outward = async {
        if to_client.send(options.encoding.message(options.ready_channel(), &[])).await.is_err() {
            return;
        }
        let mut frames = NodeFrameReader::new(from_node);
        let status = loop {
            match frames.next().await {
                NodeFrame::Output { channel, bytes } if options.wants_output(channel) => {
                    if to_client.send(options.encoding.message(channel, &bytes)).await.is_err() {
                        return;
                    }
                }
                NodeFrame::Output { .. } => {}
                NodeFrame::End(status) => break status,
            }
        };
        close_with_status(&mut to_client, options, &status).await;
    };
    let inward = std::pin::pin!(inward);
    let outward = std::pin::pin!(outward);
    // The session ends when the command exits. If the client's input ends first, keep sending
    // output.
    match select(outward, inward).await {
        Either::Left(_) => {}
        Either::Right(((), outward)) => outward.await,
    }
}
