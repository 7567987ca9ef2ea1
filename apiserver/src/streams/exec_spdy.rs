//! Exec and attach over SPDY/3.1, with one stream each for error, stdin, stdout, stderr and resize
//! (client-go's `remotecommand`).
use super::client_connection;
use super::exec::ExecRequest;
use super::node_frames::{
    self, NodeFrame, NodeFrameReader, NodeFrameWriter, STDERR, STDOUT, Stdin, exit_payload,
};
use super::pod_target::open;
use super::spdy_transport::{SpdyReader, SpdySender, over_connection};
use crate::http::request::{Content, Request, Response, TEXT};
use crate::limits::{RESIZE_BYTES_MAX, STREAMS_WAIT_MAX};
use crate::resource::ResourceRequest;
use crate::state::ServerState;
use api::status::Status;
use https::spdy::{self, Frame, FrameWriter, VERSION};
use hyper::header::{CONNECTION, HeaderName, UPGRADE};
use serde::de::IgnoredAny;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io;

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
        numbers: BTreeMap::new(),
        size: Vec::new(),
    };
    let json =
        version.is_some_and(|version| version.starts_with("v5.") || version.starts_with("v4."));
    let node = open(request, &exec.object, &exec.pod, exec.what).await?;
    let state = request.state.clone();
    let (from_node, to_node) = node_frames::split(node, exec.stdin);
    let run = client_connection::serve(state.clone(), move |incoming, outgoing| {
        let (reader, sender) = over_connection(incoming, outgoing);
        let client = SpdyClient { reader, sender, writer: FrameWriter::default(), streams };
        Box::pin(async move { serve(&state, client, from_node, to_node, json).await })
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
    // A value that is not ASCII names no version that this server knows.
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
        (StreamType::Stdin, exec.stdin != Stdin::Closed),
        (StreamType::Stdout, exec.stdout),
        (StreamType::Stderr, exec.stderr),
        (StreamType::Resize, resizes),
    ];
    all.into_iter().filter(|(_, expected)| *expected).map(|(role, _)| role).collect()
}

/// The streams of one session.
struct Streams {
    expected: Vec<StreamType>,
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
}

/// Extracts the complete resize messages (`{"Width": 80, "Height": 24}`). They have no delimiter.
fn take_resize_messages(waiting: &mut Vec<u8>, bytes: &[u8]) -> Vec<Vec<u8>> {
    waiting.extend_from_slice(bytes);
    let mut whole = Vec::new();
    let mut values = serde_json::Deserializer::from_slice(waiting).into_iter::<IgnoredAny>();
    let mut read = 0;
    // An error is an incomplete message, which waits for its rest, or an invalid one. That costs
    // only the size of the terminal, as in Kubernetes.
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
struct SpdyClient<'a> {
    reader: SpdyReader<'a>,
    sender: SpdySender,
    writer: FrameWriter,
    streams: Streams,
}

impl SpdyClient<'_> {
    async fn await_streams(&mut self, node: &mut NodeFrameWriter) -> io::Result<()> {
        while !self.streams.complete() {
            self.handle_frame(node).await?;
        }
        Ok(())
    }

    /// Returns only with an error, which says how the client has left.
    async fn forward_input(&mut self, node: &mut NodeFrameWriter) -> io::Result<()> {
        loop {
            self.handle_frame(node).await?;
        }
    }

    async fn handle_frame(&mut self, node: &mut NodeFrameWriter) -> io::Result<()> {
        match self.reader.next().await? {
            Frame::Open { stream, headers } => {
                if let Some(role) = headers.get("streamtype").and_then(|kind| StreamType::of(kind))
                {
                    self.streams.numbers.insert(role, stream);
                }
                self.sender.send(self.writer.reply(stream)).await?;
            }
            Frame::Data { stream, bytes, end } => match self.streams.role(stream) {
                Some(StreamType::Stdin) => {
                    node.write_stdin(&bytes).await;
                    if end {
                        node.close_stdin().await;
                    }
                }
                Some(StreamType::Resize) => {
                    for size in take_resize_messages(&mut self.streams.size, &bytes) {
                        node.resize(&size).await;
                    }
                }
                // The client sends no data on the other streams, and may half-close them.
                _ => {}
            },
            Frame::Reset { stream } if self.streams.role(stream) == Some(StreamType::Stdin) => {
                return Err(io::Error::other("the client has reset stdin"));
            }
            Frame::GoAway => return Err(io::Error::other("the client has ended the session")),
            Frame::Ping { body } => self.sender.send(spdy::ping(&body)).await?,
            Frame::Reset { .. } | Frame::Other => {}
        }
        Ok(())
    }
}

/// Relays until the command has ended or the stream has broken, and then sends the Status.
async fn serve(
    state: &ServerState,
    mut client: SpdyClient<'_>,
    from_node: NodeFrameReader,
    mut to_node: NodeFrameWriter,
    json: bool,
) -> io::Result<()> {
    let opened = rt::timeout(STREAMS_WAIT_MAX, client.await_streams(&mut to_node)).await;
    opened.ok_or_else(|| io::Error::other("the client did not open its streams"))??;
    let numbers = client.streams.numbers.clone();
    let error_stream = numbers[&StreamType::Error];
    let sender = client.sender.clone();

    // client-go reports success if the connection ends while the error stream is empty, as when
    // this member is killed. With the first byte of the Status, it reports invalid JSON instead.
    let early: &[u8] = if json { b"{" } else { b"" };
    if !early.is_empty() {
        sender.send(spdy::data(error_stream, early, false)).await?;
    }

    let inward = async {
        let outcome = client.forward_input(&mut to_node).await;
        Ok(to_node.end(outcome).await)
    };
    let status = rt::race(send_output(state, from_node, &numbers, &sender), inward).await?;

    // Send the status first: the oldest clients exit when their output streams close.
    let payload = exit_payload(&status, json);
    let rest = payload.strip_prefix(early).expect("a Status is a JSON object");
    sender.send(spdy::data(error_stream, rest, true)).await?;
    for role in [StreamType::Stdout, StreamType::Stderr, StreamType::Stdin] {
        if let Some(stream) = numbers.get(&role) {
            sender.send(spdy::data(*stream, &[], true)).await?;
        }
    }
    Ok(())
}

/// Sends the command's output to the client, and returns its Status.
async fn send_output(
    state: &ServerState,
    mut node: NodeFrameReader,
    numbers: &BTreeMap<StreamType, u32>,
    sender: &SpdySender,
) -> io::Result<Value> {
    loop {
        let (role, bytes) = match node.next(state).await {
            NodeFrame::Output { channel: STDOUT, bytes } => (StreamType::Stdout, bytes),
            NodeFrame::Output { channel: STDERR, bytes } => (StreamType::Stderr, bytes),
            NodeFrame::Output { .. } => continue,
            NodeFrame::End(status) => return Ok(status),
        };
        if let Some(stream) = numbers.get(&role) {
            sender.send(spdy::data(*stream, &bytes, false)).await?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
