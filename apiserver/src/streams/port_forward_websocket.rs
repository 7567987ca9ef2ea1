//! Port-forward over WebSocket channels, as used by the Python, JavaScript and Rust clients. For
//! the i-th port, channel 2i carries data in both directions and channel 2i+1 carries errors.
use super::client_connection::{self, Incoming, Outgoing};
use super::pod_connection::{ForwardClient, InputQueue, relay};
use super::pod_target::{open, pod};
use super::websocket_message::{ChannelEncoding, ChannelReader};
use super::websocket_reader::WebSocketReader;
use crate::http::request::{Duplex, Response};
use crate::http::websocket::Handshake;
use crate::limits::FORWARD_PORTS_MAX;
use crate::request::options::Parameters;
use crate::resource::ResourceRequest;
use crate::state::ServerState;
use api::status::Status;
use messages::StreamKind;
use std::io;
use std::sync::Arc;
use tokio::sync::mpsc;

const PROTOCOLS: [&str; 3] = ["v4.channel.k8s.io", "v4.base64.channel.k8s.io", ""];

/// Whether the client offers a channel subprotocol, rather than only tunneled SPDY.
pub(super) fn is_requested(request: &ResourceRequest) -> bool {
    Handshake::of(&request.http).is_some_and(|handshake| handshake.choose(&PROTOCOLS).is_ok())
}

/// Serves a port-forward over WebSocket.
///
/// # Errors
/// 400 without ports or for a pod that does not run.
pub(super) async fn upgrade(request: ResourceRequest) -> Result<Response, Status> {
    let required = || Status::bad_request("Upgrade request required");
    let handshake = Handshake::of(&request.http).ok_or_else(required)?;
    let protocol = handshake.choose(&PROTOCOLS)?;
    let ports = ports(&request)?;
    let (object, value) = pod(&request)?;
    if value["status"]["phase"] != "Running" {
        let phase = value["status"]["phase"].as_str().unwrap_or("unknown");
        return Err(Status::bad_request(format!(
            "unable to forward port because pod is not running. Current status={phase}"
        )));
    }
    let run = client_connection::serve(request.state.clone(), move |incoming, outgoing| {
        Box::pin(async move {
            let mut connections = Vec::new();
            for port in ports {
                let what = StreamKind::Forward { port, reset_is_end: false };
                let node = open(&request, &object, &value, what).await;
                connections.push((port, node));
            }
            let encoding = ChannelEncoding::of(protocol);
            serve(&request.state, incoming, outgoing, connections, encoding).await
        })
    });
    Ok(handshake.accept(protocol, run))
}

/// The ports of `ports=80&ports=443` or `ports=80,443`. Admission sees the same list.
pub(super) fn requested_ports(query: &Parameters) -> Result<Vec<u16>, Status> {
    let texts = query.all("ports").flat_map(|text| text.split(','));
    let port = |text: &str| match text.trim().parse::<u16>() {
        Ok(port) if port > 0 => Ok(port),
        _ => Err(Status::bad_request(format!("unable to parse {text:?} as a port"))),
    };
    texts.map(port).collect()
}

fn ports(request: &ResourceRequest) -> Result<Vec<u16>, Status> {
    let ports = requested_ports(&request.query)?;
    match ports.len() {
        0 => Err(Status::bad_request("query parameter \"ports\" is required")),
        1..=FORWARD_PORTS_MAX => Ok(ports),
        _ => Err(Status::bad_request(format!(
            "at most {FORWARD_PORTS_MAX} ports are forwarded at once"
        ))),
    }
}

type PortStream = (u16, Result<Box<dyn Duplex>, Status>);

/// Relays data until the client or all ports have closed.
async fn serve(
    state: &Arc<ServerState>,
    incoming: &mut Incoming,
    outgoing: Outgoing,
    connections: Vec<PortStream>,
    encoding: ChannelEncoding,
) -> io::Result<()> {
    let (open, mut all_ended) = mpsc::channel::<()>(1);
    let mut queues = Vec::new();
    for (index, (port, node)) in (0_u8..).zip(connections) {
        let data_channel = index * 2;
        // Both channels of a port begin with its number.
        for channel in [data_channel, data_channel + 1] {
            outgoing.send_websocket(encoding.message(channel, &port.to_le_bytes())).await?;
        }
        let (queue, input) = InputQueue::new();
        queues.push(queue);
        let outgoing = outgoing.clone();
        let client = PortChannels { outgoing, encoding, port, data_channel, _open: open.clone() };
        let state = state.clone();
        rt::spawn("port-forward", async move { relay(&state, node, input, client).await });
    }
    drop(open);

    let client = ChannelReader::new(WebSocketReader::new(incoming, outgoing.clone()), encoding);
    let ports_ended = async {
        all_ended.recv().await;
        Ok(())
    };
    let outcome = rt::race(ports_ended, forward_input(client, queues)).await;
    outgoing.close_websocket(&outcome).await
}

/// Passes the client's data to the ports. Only an orderly close of the WebSocket ends their input.
async fn forward_input(mut client: ChannelReader<'_>, queues: Vec<InputQueue>) -> io::Result<()> {
    while let Some((channel, bytes)) = client.next().await? {
        // Kubernetes also ignores data on error channels and unknown channels.
        if channel % 2 == 0
            && let Some(queue) = queues.get(usize::from(channel / 2))
        {
            queue.send(&bytes).await;
        }
    }
    for queue in queues {
        queue.end().await;
    }
    Ok(())
}

/// The data channel of one port, and the error channel that follows it.
struct PortChannels {
    outgoing: Outgoing,
    encoding: ChannelEncoding,
    port: u16,
    data_channel: u8,
    /// The WebSocket closes when all ports have dropped theirs.
    _open: mpsc::Sender<()>,
}

impl ForwardClient for PortChannels {
    async fn send(&self, data: &[u8]) -> io::Result<()> {
        self.outgoing.send_websocket(self.encoding.message(self.data_channel, data)).await
    }

    async fn end(self, outcome: io::Result<()>) -> io::Result<()> {
        let Err(error) = outcome else { return Ok(()) };
        let text = format!("error forwarding port {}: {error}", self.port);
        let message = self.encoding.message(self.data_channel + 1, text.as_bytes());
        self.outgoing.send_websocket(message).await
    }
}
