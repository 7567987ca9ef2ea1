//! Exec and attach over SPDY/3.1, with one stream each for error, stdin, stdout, stderr and resize
//! (client-go's `remotecommand`).
use super::exec::ExecRequest;
use super::node_frames::{
    END, NodeFrame, NodeFrameReader, RESIZE, STDERR, STDIN, STDOUT, exit_payload, send_frame,
};
use super::pod_target::open;
use super::spdy_transport::{Outgoing, over_connection};
use crate::http::request::{Content, Duplex, Request, Response, TEXT};
use crate::limits::{RESIZE_BYTES_MAX, STREAMS_LINGER, STREAMS_WAIT_MAX};
use crate::request::resource::ResourceRequest;
use api::status::Status;
use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::{BoxFuture, Either, select};
use futures::stream::BoxStream;
use https::spdy::{self, Frame, FrameReader, VERSION};
use hyper::header::{CONNECTION, HeaderName, UPGRADE};
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};

const SPDY: &str = "SPDY/3.1";
/// The version of a client that names none.
const OLDEST: &str = "channel.k8s.io";
const VERSIONS: [&str; 5] =
    ["v5.channel.k8s.io", "v4.channel.k8s.io", "v3.channel.k8s.io", "v2.channel.k8s.io", OLDEST];
const ACCEPTED: &str = "x-accepted-stream-protocol-versions";

/// Responds with a plain-text 403 if no offered version is supported.
///
/// # Errors
/// 400 if the request is not an upgrade, or the node's error.
pub(super) async fn upgrade(
    request: &ResourceRequest,
    exec: ExecRequest,
) -> Result<Response, Status> {
    let http = &request.http;
    let names = |header: HeaderName, word: &str| {
        let text = http.header(header).unwrap_or_default().to_ascii_lowercase();
        text.split(',').any(|name| name.trim() == word)
    };
    if !names(CONNECTION, "upgrade") || !names(UPGRADE, &SPDY.to_ascii_lowercase()) {
        return Err(Status::bad_request("Upgrade request required"));
    }
    let Some(version) = version(http) else { return Ok(unsupported_version(http)) };
    let streams = Streams {
        expected: expected_streams(&exec, version.unwrap_or(OLDEST)),
        stdin: exec.stdin,
        numbers: BTreeMap::new(),
        size: Vec::new(),
    };
    let json =
        version.is_some_and(|version| version.starts_with("v5.") || version.starts_with("v4."));
    let node = open(request, &exec.object, &exec.pod, exec.what).await?;
    let state = request.state.clone();
    let run = Box::new(move |client: Box<dyn Duplex>| {
        let running = async move {
            let serving = std::pin::pin!(serve(client, node, streams, json));
            select(serving, std::pin::pin!(state.stopped())).await;
        };
        Box::pin(running) as BoxFuture<'static, ()>
    });
    let mut response = Response::new(101, TEXT, Content::Upgrade(run));
    response.headers.remove(hyper::header::CONTENT_TYPE);
    let response = response.with(UPGRADE, SPDY).with(CONNECTION, "Upgrade");
    Ok(match version {
        Some(version) => response.with(HeaderName::from_static(VERSION), version),
        None => response,
    })
}

fn offered(http: &Request) -> Vec<&str> {
    let values = http.headers.get_all(VERSION).iter().filter_map(|value| value.to_str().ok());
    values
        .flat_map(|value| value.split(','))
        .map(str::trim)
        .filter(|version| !version.is_empty())
        .collect()
}

/// The first offered version that is supported. `Some(None)` if the client offers none, `None` if
/// none is supported.
fn version(http: &Request) -> Option<Option<&'static str>> {
    let offered = offered(http);
    if offered.is_empty() {
        return Some(None);
    }
    offered
        .iter()
        .find_map(|version| VERSIONS.iter().find(|own| *own == version))
        .map(|version| Some(*version))
}

fn unsupported_version(http: &Request) -> Response {
    let text = format!(
        "unable to upgrade: unable to negotiate protocol: client supports {:?}, server accepts \
         {VERSIONS:?}\n",
        offered(http)
    );
    let response = Response::text(403, text);
    VERSIONS.iter().fold(response, |response, version| {
        response.with(HeaderName::from_static(ACCEPTED), version)
    })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum StreamType {
    Error,
    Stdin,
    Stdout,
    Stderr,
    Resize,
}

impl StreamType {
    fn of(kind: &str) -> Option<Self> {
        Some(match kind {
            "error" => Self::Error,
            "stdin" => Self::Stdin,
            "stdout" => Self::Stdout,
            "stderr" => Self::Stderr,
            "resize" => Self::Resize,
            _ => return None,
        })
    }
}

/// The streams that the client must open before it gets any output.
fn expected_streams(exec: &ExecRequest, version: &str) -> Vec<StreamType> {
    let resizes = exec.tty && ["v5.", "v4.", "v3."].iter().any(|new| version.starts_with(new));
    let all = [
        (StreamType::Error, true),
        (StreamType::Stdin, exec.stdin),
        (StreamType::Stdout, exec.stdout),
        (StreamType::Stderr, exec.stderr),
        (StreamType::Resize, resizes),
    ];
    all.into_iter().filter(|(_, expected)| *expected).map(|(role, _)| role).collect()
}

/// The streams of one session.
struct Streams {
    expected: Vec<StreamType>,
    stdin: bool,
    numbers: BTreeMap<StreamType, u32>,
    /// An incomplete resize message.
    size: Vec<u8>,
}

impl Streams {
    fn complete(&self) -> bool {
        self.expected.iter().all(|role| self.numbers.contains_key(role))
    }

    fn role(&self, stream: u32) -> Option<StreamType> {
        self.numbers.iter().find(|(_, number)| **number == stream).map(|(role, _)| *role)
    }

    async fn forward(
        &mut self,
        role: StreamType,
        bytes: &[u8],
        end: bool,
        node: &mut (impl AsyncWrite + Unpin),
    ) -> std::io::Result<()> {
        match role {
            StreamType::Stdin if self.stdin => {
                if !bytes.is_empty() {
                    send_frame(node, STDIN, bytes).await?;
                }
                if end {
                    send_frame(node, END, &[STDIN]).await?;
                }
            }
            StreamType::Resize => {
                for size in take_resize_messages(&mut self.size, bytes) {
                    send_frame(node, RESIZE, &size).await?;
                }
            }
            // The client sends no data on the other streams, and may half-close them.
            _ => {}
        }
        Ok(())
    }
}

/// Extracts the complete resize messages (`{"Width": 80, "Height": 24}`). They have no delimiter.
fn take_resize_messages(waiting: &mut Vec<u8>, bytes: &[u8]) -> Vec<Vec<u8>> {
    waiting.extend_from_slice(bytes);
    let mut whole = Vec::new();
    let mut values = serde_json::Deserializer::from_slice(waiting).into_iter::<IgnoredAny>();
    let mut read = 0;
    while let Some(Ok(_)) = values.next() {
        let end = values.byte_offset();
        whole.push(waiting[read..end].trim_ascii_start().to_vec());
        read = end;
    }
    waiting.drain(..read);
    if waiting.len() > RESIZE_BYTES_MAX {
        waiting.clear();
    }
    whole
}

/// The client's end of the connection.
struct SpdyClient {
    incoming: BoxStream<'static, Bytes>,
    outgoing: Outgoing,
    reader: FrameReader,
    writer: spdy::FrameWriter,
}

impl SpdyClient {
    /// The next frame; `None` if the client disconnected or sent invalid data.
    async fn frame(&mut self) -> Option<Frame> {
        loop {
            match self.reader.next_frame() {
                Ok(Some(frame)) => return Some(frame),
                Ok(None) => self.reader.push(&self.incoming.next().await?),
                Err(error) => {
                    tracing::debug!(
                        error = error.0,
                        "invalid SPDY frame; no longer reading from the exec client"
                    );
                    return None;
                }
            }
        }
    }

    /// Handles client frames until the client disconnects or, with `opening`, until its streams are
    /// open. Returns whether it is still connected.
    async fn receive(
        &mut self,
        streams: &mut Streams,
        node: &mut (impl AsyncWrite + Unpin),
        opening: bool,
    ) -> bool {
        while !(opening && streams.complete()) {
            let Some(frame) = self.frame().await else { return false };
            let connected = match frame {
                Frame::Open { stream, headers } => {
                    if let Some(role) =
                        headers.get("streamtype").and_then(|kind| StreamType::of(kind))
                    {
                        streams.numbers.insert(role, stream);
                    }
                    let reply = self.writer.reply(stream);
                    self.outgoing.send(reply).await.is_ok()
                }
                Frame::Data { stream, bytes, end } => match streams.role(stream) {
                    Some(role) => streams.forward(role, &bytes, end, node).await.is_ok(),
                    None => true,
                },
                Frame::Reset { stream } => match streams.role(stream) {
                    Some(role) => streams.forward(role, &[], true, node).await.is_ok(),
                    None => true,
                },
                Frame::Ping { body } => self.outgoing.send(spdy::ping(&body)).await.is_ok(),
                Frame::GoAway => false,
                Frame::Other => true,
            };
            if !connected {
                return false;
            }
        }
        true
    }
}

async fn serve(client: Box<dyn Duplex>, node: Box<dyn Duplex>, mut streams: Streams, json: bool) {
    let (incoming, outgoing) = over_connection(client);
    let output = outgoing.clone();
    let mut client = SpdyClient {
        incoming,
        outgoing,
        reader: FrameReader::default(),
        writer: spdy::FrameWriter::default(),
    };
    let (from_node, mut to_node) = tokio::io::split(node);
    let opened =
        rt::timeout(STREAMS_WAIT_MAX, client.receive(&mut streams, &mut to_node, true)).await;
    if opened != Some(true) {
        return tracing::debug!("the exec client did not open its streams; closing the session");
    }
    let numbers = streams.numbers.clone();
    let inward = async {
        client.receive(&mut streams, &mut to_node, false).await;
        // This makes the node close the container's stdin.
        let _ = to_node.shutdown().await;
    };
    let outward = send_output(NodeFrameReader::new(from_node), &numbers, &output, json);
    // The session ends when the command exits. If the client's input ends first, keep sending
    // output.
    match select(std::pin::pin!(outward), std::pin::pin!(inward)).await {
        Either::Left(_) => {}
        Either::Right(((), outward)) => outward.await,
    }
    // Drain the input before closing. Unread data would cause a reset, and the client could lose
    // the last output.
    let SpdyClient { mut incoming, outgoing, .. } = client;
    drop((outgoing, output));
    rt::timeout(STREAMS_LINGER, async move { while incoming.next().await.is_some() {} }).await;
}

/// Sends the node's output and the exit status to the client.
async fn send_output(
    mut frames: NodeFrameReader<impl tokio::io::AsyncRead + Unpin>,
    numbers: &BTreeMap<StreamType, u32>,
    output: &Outgoing,
    json: bool,
) {
    let status = loop {
        match frames.next().await {
            NodeFrame::Output { channel, bytes } => {
                let role = match channel {
                    STDOUT => StreamType::Stdout,
                    STDERR => StreamType::Stderr,
                    _ => continue,
                };
                if let Some(stream) = numbers.get(&role)
                    && output.send(spdy::data(*stream, &bytes, false)).await.is_err()
                {
                    return;
                }
            }
            NodeFrame::End(status) => break status,
        }
    };
    // Send the status first: the oldest clients exit when their output streams close.
    if let Some(error) = numbers.get(&StreamType::Error) {
        let _ = output.send(spdy::data(*error, &exit_payload(&status, json), true)).await;
    }
    for stream in [StreamType::Stdout, StreamType::Stderr, StreamType::Stdin]
        .iter()
        .filter_map(|role| numbers.get(role))
    {
        // The client may have disconnected.
        let _ = output.send(spdy::data(*stream, &[], true)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    #[test]
    fn terminal_sizes_are_read_for_any_chunking() {
        let text = b"{\"Width\":80,\"Height\":24}\n{\"Width\":81,\"Height\":25}\n{\"Wid";
        for size in [1, 5, text.len()] {
            let mut waiting = Vec::new();
            let read: Vec<Vec<u8>> = text
                .chunks(size)
                .flat_map(|chunk| take_resize_messages(&mut waiting, chunk))
                .collect();
            let read: Vec<Value> =
                read.iter().map(|size| serde_json::from_slice(size).expect("json")).collect();
            assert_eq!(
                (read.len(), &read[0]["Width"], &read[1]["Height"]),
                (2, &Value::from(80), &Value::from(25))
            );
        }
        let mut waiting = Vec::new();
        assert!(
            take_resize_messages(&mut waiting, &vec![b'{'; RESIZE_BYTES_MAX + 1]).is_empty()
                && waiting.is_empty()
        );
    }
}
