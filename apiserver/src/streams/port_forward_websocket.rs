//! Port-forward over WebSocket channels, as used by the Python, JavaScript and Rust clients. For
//! the i-th port, channel 2i carries data in both directions and channel 2i+1 carries errors.
use super::pod_connection::{enqueue, relay};
use super::pod_target::{open, pod};
use super::websocket_message::ChannelEncoding;
use crate::http::request::{Duplex, Response};
use crate::http::websocket::{Handshake, open_socket};
use crate::limits::{FORWARD_MESSAGE_BYTES_MAX, FORWARD_PORTS_MAX};
use crate::request::resource::ResourceRequest;
use api::status::Status;
use bytes::Bytes;
use futures::future::{BoxFuture, select};
use futures::{SinkExt as _, StreamExt as _};
use messages::StreamKind;
use std::sync::Arc;
use tokio::sync::mpsc;

const PROTOCOLS: [&str; 3] = ["v4.channel.k8s.io", "v4.base64.channel.k8s.io", ""];
/// Queue length towards the client, and towards each port.
const WAITING_MAX: usize = 64;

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
    let (object, value) = pod(&request).await?;
    if value["status"]["phase"] != "Running" {
        let phase = value["status"]["phase"].as_str().unwrap_or("unknown");
        return Err(Status::bad_request(format!(
            "unable to forward port because pod is not running. Current status={phase}"
        )));
    }
    let request = Arc::new(request);
    let state = request.state.clone();
    let run = Box::new(move |client: Box<dyn Duplex>| {
        let running = async move {
            let mut connections = Vec::new();
            for port in ports {
                connections.push((
                    port,
                    open(&request, &object, &value, StreamKind::Forward { port }).await,
                ));
            }
            let serving = std::pin::pin!(serve(client, connections, ChannelEncoding::of(protocol)));
            select(serving, std::pin::pin!(state.stopped())).await;
        };
        Box::pin(running) as BoxFuture<'static, ()>
    });
    Ok(handshake.accept(protocol, run))
}

/// The ports of `ports=80&ports=443` or `ports=80,443`.
fn ports(request: &ResourceRequest) -> Result<Vec<u16>, Status> {
    let texts = request.query.all("ports").flat_map(|text| text.split(','));
    let port = |text: &str| match text.trim().parse::<u16>() {
        Ok(port) if port > 0 => Ok(port),
        _ => Err(Status::bad_request(format!("unable to parse {text:?} as a port"))),
    };
    let ports = texts.map(port).collect::<Result<Vec<_>, _>>()?;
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
async fn serve(client: Box<dyn Duplex>, connections: Vec<PortStream>, encoding: ChannelEncoding) {
    let socket = open_socket(client, FORWARD_MESSAGE_BYTES_MAX).await;
    let (mut sink, mut stream) = socket.split();
    let (send, mut receive) = mpsc::channel::<Bytes>(WAITING_MAX);
    let mut inward = Vec::new();
    for (at, (port, connection)) in (0_u8..).zip(connections) {
        let (chunks, from_client) = mpsc::channel::<Bytes>(WAITING_MAX);
        inward.push(chunks);
        drop(rt::spawn(
            "port-forward",
            serve_port(at * 2, port, connection, from_client, send.clone()),
        ));
    }
    drop(send);
    let outward = async {
        while let Some(bytes) = receive.recv().await {
            let Some((channel, bytes)) = bytes.split_first() else { continue };
            if sink.send(encoding.message(*channel, bytes)).await.is_err() {
                return;
            }
        }
        // The client may have disconnected.
        let _ = sink.close().await;
    };
    let reading = async {
        while let Some(Ok(message)) = stream.next().await {
            if message.is_close() {
                return;
            }
            let Some((channel, bytes)) = encoding.read(message) else { continue };
            // Ignore client data on error channels and unknown channels.
            let connection = inward.get(usize::from(channel / 2)).filter(|_| channel % 2 == 0);
            if let Some(connection) = connection {
                enqueue(connection, &bytes).await;
            }
        }
    };
    select(std::pin::pin!(outward), std::pin::pin!(reading)).await;
}

/// Serves one port: sends its number on both channels, then relays data or reports the error.
async fn serve_port(
    channel: u8,
    port: u16,
    connection: Result<Box<dyn Duplex>, Status>,
    chunks: mpsc::Receiver<Bytes>,
    outgoing: mpsc::Sender<Bytes>,
) {
    let [low, high] = port.to_le_bytes();
    for channel in [channel, channel + 1] {
        if outgoing.send(vec![channel, low, high].into()).await.is_err() {
            return;
        }
    }
    let node = match connection {
        Ok(node) => node,
        Err(status) => {
            let message = [
                &[channel + 1],
                format!("error forwarding port {port}: {}", status.message).as_bytes(),
            ]
            .concat();
            // The client may have disconnected.
            let _ = outgoing.send(message.into()).await;
            return;
        }
    };
    relay(node, chunks, &outgoing, |bytes| [&[channel], bytes].concat().into()).await;
}
