//! Port-forward: SPDY/3.1 inside WebSocket messages (`SPDY/3.1+portforward.k8s.io`, KEP-4006) or
//! after a raw upgrade. Each connection is a pair of streams, error and data; each becomes one
//! stream to the pod's node.
use super::client_connection;
use super::pod_connection::{ForwardClient, Input, InputQueue, relay};
use super::pod_target::{open, pod};
use super::spdy_transport::{SpdyReader, SpdySender, over_connection, over_websocket};
use crate::http::request::{Content, Response, TEXT};
use crate::http::websocket::Handshake;
use crate::resource::ResourceRequest;
use api::status::Status;
use https::spdy::{self, Frame, VERSION};
use hyper::header::{CONNECTION, HeaderName, UPGRADE};
use messages::StreamKind;
use model::object::Object;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use tokio::sync::mpsc;

const PROTOCOL: &str = "portforward.k8s.io";
const TUNNELED: &str = "SPDY/3.1+portforward.k8s.io";
/// Concurrent connections in one port-forward session.
const CONNECTIONS_MAX: usize = 1_024;
/// The id that pairs an error stream with its data stream. Clients send a counter.
const REQUEST_ID_BYTES_MAX: usize = 64;

/// Serves a port-forward over SPDY.
///
/// # Errors
/// 400 for an unsupported upgrade or a pod that is not running.
pub(super) async fn upgrade(request: ResourceRequest) -> Result<Response, Status> {
    let upgrade = request.http.header(UPGRADE).unwrap_or_default().to_owned();
    let tunneled = upgrade.eq_ignore_ascii_case("websocket");
    if !tunneled && !upgrade.eq_ignore_ascii_case("SPDY/3.1") {
        return Err(Status::bad_request(
            "Upgrade request required: port-forward speaks SPDY/3.1, raw or in a WebSocket",
        ));
    }
    let handshake = Handshake::of(&request.http);
    if tunneled {
        let required = || Status::bad_request("Upgrade request required");
        handshake.as_ref().ok_or_else(required)?.choose(&[TUNNELED])?;
    }
    let (object, value) = pod(&request)?;
    if value["status"]["phase"] != "Running" {
        let phase = value["status"]["phase"].as_str().unwrap_or("unknown").to_owned();
        return Err(Status::bad_request(format!(
            "unable to forward port because pod is not running. Current status={phase}"
        )));
    }
    let session = Arc::new(Session { request, object, value });
    let state = session.request.state.clone();
    let run = client_connection::serve(state, move |incoming, outgoing| {
        Box::pin(async move {
            if tunneled {
                let (reader, sender) = over_websocket(incoming, outgoing.clone());
                let outcome = serve(session, reader, sender).await;
                outgoing.close_websocket(&outcome).await
            } else {
                let (reader, sender) = over_connection(incoming, outgoing);
                serve(session, reader, sender).await
            }
        })
    });
    if let Some(handshake) = handshake {
        return Ok(handshake.accept(TUNNELED, run));
    }
    let mut response = Response::new(101, TEXT, Content::Upgrade(run));
    response.headers.remove(hyper::header::CONTENT_TYPE);
    let response = response.with(UPGRADE, &upgrade).with(CONNECTION, "Upgrade");
    Ok(response.with(HeaderName::from_static(VERSION), PROTOCOL))
}

/// The request and pod that all connections of a session share.
struct Session {
    request: ResourceRequest,
    object: Arc<Object>,
    value: Value,
}

/// Reads the client's frames until the session ends. That resets each connection whose input the
/// client has not ended.
async fn serve(
    session: Arc<Session>,
    mut reader: SpdyReader<'_>,
    sender: SpdySender,
) -> io::Result<()> {
    let mut writer = spdy::FrameWriter::default();
    // Error streams by request id, and the input queue of each data stream.
    let mut errors = BTreeMap::<String, u32>::new();
    let mut connections = BTreeMap::<u32, InputQueue>::new();
    loop {
        match reader.next().await? {
            Frame::Open { stream, headers } => {
                sender.send(writer.reply(stream)).await?;
                let request_id = headers.get("requestid").cloned().unwrap_or_default();
                if headers.get("streamtype").is_some_and(|kind| kind == "error") {
                    if errors.len() >= CONNECTIONS_MAX || request_id.len() > REQUEST_ID_BYTES_MAX {
                        return Err(io::Error::other(
                            "too many error streams, or a long request id",
                        ));
                    }
                    errors.insert(request_id, stream);
                    continue;
                }

                connections.retain(|_, queue| !queue.is_closed());
                if connections.len() >= CONNECTIONS_MAX {
                    return Err(io::Error::other("the port-forward has too many connections"));
                }
                let (queue, input) = InputQueue::new();
                connections.insert(stream, queue);
                let connection = Connection {
                    session: session.clone(),
                    sender: sender.clone(),
                    data_stream: stream,
                    error_stream: errors.remove(&request_id),
                    // Nothing listens on port 0, so an invalid port gets an error from the node.
                    port: headers.get("port").and_then(|port| port.parse().ok()).unwrap_or(0),
                };
                rt::spawn("port-forward", connection.run(input));
            }
            Frame::Data { stream, bytes, end } => {
                if let Some(queue) = connections.get(&stream) {
                    queue.send(&bytes).await;
                }
                if end && let Some(queue) = connections.remove(&stream) {
                    queue.end().await;
                }
            }
            Frame::Reset { stream } => {
                connections.remove(&stream);
            }
            Frame::Ping { body } => sender.send(spdy::ping(&body)).await?,
            Frame::GoAway => return Ok(()),
            Frame::Other => {}
        }
    }
}

/// One connection to a port of the pod.
struct Connection {
    session: Arc<Session>,
    sender: SpdySender,
    data_stream: u32,
    error_stream: Option<u32>,
    port: u16,
}

impl Connection {
    async fn run(self, input: mpsc::Receiver<Input>) {
        let session = self.session.clone();
        let Session { request, object, value } = &*session;
        // kubectl ends all its connections after an error of one, and PostgreSQL resets a
        // connection at each logout.
        let what = StreamKind::Forward { port: self.port, reset_is_end: true };
        let node = open(request, object, value, what).await;
        relay(&request.state, node, input, self).await;
    }
}

impl ForwardClient for Connection {
    async fn send(&self, data: &[u8]) -> io::Result<()> {
        self.sender.send(spdy::data(self.data_stream, data, false)).await
    }

    async fn end(self, outcome: io::Result<()>) -> io::Result<()> {
        if let Some(stream) = self.error_stream {
            let pod = &self.session.request.target.name;
            let message = match outcome {
                Ok(()) => String::new(),
                Err(error) => format!("error forwarding port {} to pod {pod}: {error}", self.port),
            };
            self.sender.send(spdy::data(stream, message.as_bytes(), true)).await?;
        }
        self.sender.send(spdy::data(self.data_stream, &[], true)).await
    }
}
