//! Exec and attach over WebSocket (KEP-4006 and the older channel protocols): translates between
//! channels and node frames.
use super::client_connection::{self, Outgoing};
use super::exec::ExecRequest;
use super::node_frames::{
    self, END, ERROR, NodeFrame, NodeFrameReader, NodeFrameWriter, RESIZE, STDERR, STDIN, STDOUT,
    Stdin, exit_payload,
};
use super::pod_target::open;
use super::websocket_message::{ChannelEncoding, ChannelReader};
use super::websocket_reader::WebSocketReader;
use crate::http::request::{Duplex, Response};
use crate::http::websocket::Handshake;
use crate::limits::CLIENT_GO_STREAMS_DELAY;
use crate::resource::ResourceRequest;
use crate::state::ServerState;
use api::status::Status;
use serde_json::Value;
use std::io;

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
    let run = client_connection::serve(state.clone(), move |incoming, outgoing| {
        let socket = WebSocketReader::new(incoming, outgoing.clone());
        let client = ChannelReader::new(socket, options.encoding);
        Box::pin(async move { serve(&state, client, &outgoing, node, &options).await })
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
    stdin: Stdin,
    stdout: bool,
    stderr: bool,
}

impl ChannelOptions {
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

/// Relays until the command has ended or the stream has broken, and then sends the Status.
async fn serve(
    state: &ServerState,
    client: ChannelReader<'_>,
    outgoing: &Outgoing,
    node: Result<Box<dyn Duplex>, Status>,
    options: &ChannelOptions,
) -> io::Result<()> {
    if options.can_close_stdin {
        rt::sleep(CLIENT_GO_STREAMS_DELAY).await;
    }
    let status = match node {
        Ok(node) => {
            let (from_node, mut to_node) = node_frames::split(node, options.stdin);
            let inward = async {
                let outcome = forward_input(client, &mut to_node, options).await;
                Ok(to_node.end(outcome).await)
            };
            rt::race(send_output(state, from_node, outgoing, options), inward).await?
        }
        Err(status) => status.to_value(),
    };

    let payload = exit_payload(&status, options.json);
    if !payload.is_empty() {
        outgoing.send_websocket(options.encoding.message(ERROR, &payload)).await?;
    }
    // After any other close code, client-go would show that code instead of the Status.
    outgoing.close_websocket(&Ok(())).await
}

/// Returns when the client closes the WebSocket. Before version 5, only that can end the input.
async fn forward_input(
    mut client: ChannelReader<'_>,
    node: &mut NodeFrameWriter,
    options: &ChannelOptions,
) -> io::Result<()> {
    while let Some((channel, bytes)) = client.next().await? {
        match channel {
            STDIN => node.write_stdin(&bytes).await,
            RESIZE => node.resize(&bytes).await,
            END if options.can_close_stdin && bytes == [STDIN] => node.close_stdin().await,
            // Kubernetes also ignores data on the other channels.
            _ => {}
        }
    }
    Ok(())
}

/// Sends the command's output to the client, and returns its Status.
async fn send_output(
    state: &ServerState,
    mut node: NodeFrameReader,
    outgoing: &Outgoing,
    options: &ChannelOptions,
) -> io::Result<Value> {
    outgoing.send_websocket(options.encoding.message(options.ready_channel(), &[])).await?;
    loop {
        match node.next(state).await {
            NodeFrame::Output { channel, bytes } if options.wants_output(channel) => {
                outgoing.send_websocket(options.encoding.message(channel, &bytes)).await?;
            }
            NodeFrame::Output { .. } => {}
            NodeFrame::End(status) => return Ok(status),
        }
    }
}
