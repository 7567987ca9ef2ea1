//! Port-forward: SPDY/3.1 inside WebSocket messages (`SPDY/3.1+portforward.k8s.io`, KEP-4006) or
//! after a raw upgrade. Each connection is a pair of streams, error and data; each becomes one
//! stream to the pod's node.
use super::pod_connection::{enqueue, relay};
use super::pod_target::{open, pod};
use super::spdy_transport::{Outgoing, WAITING_MAX, over_connection, over_websocket};
use crate::http::request::{Content, Duplex, Response, TEXT};
use crate::http::websocket::Handshake;
use crate::request::resource::ResourceRequest;
use api::status::Status;
use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::{BoxFuture, select};
use futures::stream::BoxStream;
use https::spdy::{self, Frame, FrameReader, VERSION};
use hyper::header::{CONNECTION, HeaderName, UPGRADE};
use messages::StreamKind;
use model::object::Object;
use serde_json::Value;
use std::collections::BTreeMap;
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
    let (object, value) = pod(&request).await?;
    if value["status"]["phase"] != "Running" {
        let phase = value["status"]["phase"].as_str().unwrap_or("unknown").to_owned();
        return Err(Status::bad_request(format!(
            "unable to forward port because pod is not running. Current status={phase}"
        )));
    }
    let session = Arc::new(Session { request, object, value });
    let state = session.request.state.clone();
    let run = Box::new(move |client: Box<dyn Duplex>| {
        let running = async move {
            let (incoming, outgoing) =
                if tunneled { over_websocket(client).await } else { over_connection(client) };
            let serving = std::pin::pin!(serve(session, incoming, outgoing));
            select(serving, std::pin::pin!(state.stopped())).await;
        };
        Box::pin(running) as BoxFuture<'static, ()>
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

/// Reads the client's frames until it is done.
async fn serve(session: Arc<Session>, mut incoming: BoxStream<'static, Bytes>, outgoing: Outgoing) {
    let mut reader = FrameReader::default();
    let mut writer = spdy::FrameWriter::default();
    // Error streams by request id, and the input queue of each data stream.
    let mut errors = BTreeMap::<String, u32>::new();
    let mut connections = BTreeMap::<u32, mpsc::Sender<Bytes>>::new();
    while let Some(bytes) = incoming.next().await {
        reader.push(&bytes);
        loop {
            let frame = match reader.next_frame() {
                Ok(Some(frame)) => frame,
                Ok(None) => break,
                Err(error) => {
                    return tracing::debug!(
                        error = error.0,
                        "invalid SPDY frame; closing the port-forward session"
                    );
                }
            };
            match frame {
                Frame::Open { stream, headers } => {
                    if outgoing.send(writer.reply(stream)).await.is_err() {
                        return;
                    }
                    let request_id = headers.get("requestid").cloned().unwrap_or_default();
                    let port = headers.get("port").and_then(|port| port.parse().ok()).unwrap_or(0);
                    if headers.get("streamtype").is_some_and(|kind| kind == "error") {
                        if errors.len() >= CONNECTIONS_MAX
                            || request_id.len() > REQUEST_ID_BYTES_MAX
                        {
                            return tracing::info!(
                                "too many error streams, or a long request id; closing the \
                                 port-forward session"
                            );
                        }
                        errors.insert(request_id, stream);
                        continue;
                    }
                    connections.retain(|_, chunks| !chunks.is_closed());
                    if connections.len() >= CONNECTIONS_MAX {
                        return tracing::info!(
                            "too many connections; closing the port-forward session"
                        );
                    }
                    let (send, receive) = mpsc::channel(WAITING_MAX);
                    connections.insert(stream, send);
                    let connection = Connection {
                        stream,
                        error: errors.remove(&request_id),
                        port,
                        chunks: receive,
                    };
                    drop(rt::spawn(
                        "port-forward",
                        connect(session.clone(), connection, outgoing.clone()),
                    ));
                }
                Frame::Data { stream, bytes, end } => {
                    if let Some(chunks) = connections.get(&stream) {
                        enqueue(chunks, &bytes).await;
                    }
                    if end {
                        connections.remove(&stream);
                    }
                }
                Frame::Reset { stream } => drop(connections.remove(&stream)),
                Frame::Ping { body } => drop(outgoing.send(spdy::ping(&body)).await),
                Frame::GoAway => return,
                Frame::Other => {}
            }
        }
    }
}

/// One connection to a port of the pod.
struct Connection {
    stream: u32,
    error: Option<u32>,
    port: u16,
    chunks: mpsc::Receiver<Bytes>,
}

async fn connect(session: Arc<Session>, connection: Connection, outgoing: Outgoing) {
    let Connection { stream, error, port, chunks } = connection;
    let opened =
        open(&session.request, &session.object, &session.value, StreamKind::Forward { port }).await;
    let mut message = Bytes::new();
    match opened {
        Ok(node) => relay(node, chunks, &outgoing, |bytes| spdy::data(stream, bytes, false)).await,
        Err(status) => {
            message = format!(
                "error forwarding port {port} to pod {}: {}",
                session.request.target.name, status.message
            )
            .into()
        }
    }
    // The client may have disconnected.
    let _ = outgoing.send(spdy::data(stream, &[], true)).await;
    if let Some(error) = error {
        let _ = outgoing.send(spdy::data(error, &message, true)).await;
    }
}
