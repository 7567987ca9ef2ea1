//! Large and broken input of each stream protocol, and the form in which a broken node reaches the
//! clients that kubectl does not represent. `cli/tests/scripts/broken_streams.py` has the others.
use crate::streams::{POD, Spdy, UPGRADE, begin, server_with, websocket};
use api::status::Status;
use apiserver::http::request::Duplex;
use apiserver::interfaces::nodes::Nodes;
use apiserver::server::ApiServer;
use bytes::Bytes;
use futures::future::{BoxFuture, join};
use futures::{FutureExt as _, SinkExt as _, StreamExt as _};
use https::spdy;
use hyper::Method;
use messages::PodStream;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use tokio::io::{
    AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream, ReadBuf,
};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{CloseCode, Data, OpCode};

const EXEC: &str = "exec?command=cat&stdin=1&stdout=1";
const FORWARD: &str = "portforward?ports=80";
const BINARY: &str = "v4.channel.k8s.io";
const BASE64: &str = "v4.base64.channel.k8s.io";
const TUNNEL: &str = "SPDY/3.1+portforward.k8s.io";

/// One end of a stream that behaves like a node's: after the other end was dropped without a
/// shutdown, a read fails.
struct ResettingStream {
    stream: DuplexStream,
    is_finished: Arc<AtomicBool>,
}

impl AsyncRead for ResettingStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, into))?;
        if into.filled().len() == before && !self.is_finished.load(Relaxed) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ResettingStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.is_finished.store(true, Relaxed);
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

/// Passes the node's end of each stream to the test.
struct ManualNode(UnboundedSender<ResettingStream>);

impl Nodes for ManualNode {
    fn open(&self, _: &str, _: PodStream) -> BoxFuture<'static, Result<Box<dyn Duplex>, Status>> {
        let (near, far) = tokio::io::duplex(64 * 1024);
        let is_finished = Arc::new(AtomicBool::new(false));
        let far = ResettingStream { stream: far, is_finished: is_finished.clone() };
        self.0.send(far).expect("the test is running");
        let near: Box<dyn Duplex> = Box::new(ResettingStream { stream: near, is_finished });
        futures::future::ok(near).boxed()
    }

    fn metrics(&self, _: &str, _: &str) -> BoxFuture<'static, Result<Bytes, Status>> {
        futures::future::err(Status::unavailable("this node has no metrics")).boxed()
    }
}

struct Fixture {
    api: ApiServer,
    opened: UnboundedReceiver<ResettingStream>,
}

impl Fixture {
    async fn new() -> Self {
        let (sender, opened) = unbounded_channel();
        Self { api: server_with(Arc::new(ManualNode(sender))).await, opened }
    }

    /// Returns the client's and the node's end of a new stream.
    async fn open(
        &mut self,
        path: &str,
        protocol: &str,
    ) -> (WebSocketStream<DuplexStream>, ResettingStream) {
        let (_, mut client) = websocket(&self.api, &format!("{POD}/{path}"), protocol, &[]).await;
        if protocol == TUNNEL {
            let open = spdy::FrameWriter::default().open(1, &[("port", "80")]);
            client.send(Message::Binary(open)).await.expect("sent");
        }
        (client, self.opened.recv().await.expect("a stream"))
    }
}

/// More bytes than any buffer of the server holds, with a period that fits no piece.
fn large_input() -> Vec<u8> {
    (0..=250).collect::<Vec<u8>>().repeat(9_001)
}

/// Reads a command's input to its end, as a shim does.
async fn read_stdin(node: &mut ResettingStream) -> io::Result<Vec<u8>> {
    let mut input = Vec::new();
    let mut channel = [0];
    while node.read(&mut channel).await? == 1 && channel == [0] {
        let mut frame = vec![0; node.read_u32().await? as usize];
        assert!(frame.len() <= 1 << 20, "a shim refuses a frame of {} bytes", frame.len());
        node.read_exact(&mut frame).await?;
        input.append(&mut frame);
    }
    Ok(input)
}

async fn read_input(path: &str, node: &mut ResettingStream) -> io::Result<Vec<u8>> {
    if path == EXEC {
        return read_stdin(node).await;
    }
    let mut input = Vec::new();
    node.read_to_end(&mut input).await?;
    Ok(input)
}

/// Returns the text of the messages on `channel`, and the close code.
async fn read_channel(
    mut client: WebSocketStream<DuplexStream>,
    channel: u8,
) -> (String, CloseCode) {
    let mut text = String::new();
    loop {
        match client.next().await.expect("a close frame").expect("a message") {
            Message::Close(frame) => return (text, frame.expect("a code").code),
            Message::Binary(bytes) if bytes.first() == Some(&channel) => {
                text += &String::from_utf8_lossy(&bytes[1..]);
            }
            _ => {}
        }
    }
}

#[tokio::test]
async fn a_large_fragmented_websocket_message_reaches_the_node() {
    let mut fixture = Fixture::new().await;
    let input = large_input();
    for (path, protocol) in [(EXEC, BINARY), (EXEC, BASE64), (FORWARD, BINARY), (FORWARD, TUNNEL)] {
        let message: Bytes = match protocol {
            BINARY => [&[0], &input[..]].concat().into(),
            BASE64 => format!("0{}", api::format::base64::encode(&input)).into(),
            _ => spdy::data(1, &input, true),
        };
        let frames = [
            Frame::message(message.slice(..7), OpCode::Data(Data::Binary), false),
            Frame::ping("inside"),
            Frame::message(message.slice(7..), OpCode::Data(Data::Continue), true),
        ];
        let (mut client, mut node) = fixture.open(path, protocol).await;
        let sending = async {
            for frame in frames {
                client.send(Message::Frame(frame)).await.expect("sent");
            }
            while !client.next().await.expect("a pong").expect("a message").is_pong() {}
            client.close(None).await.expect("closed");
        };
        let ((), received) = join(sending, read_input(path, &mut node)).await;
        assert!(received.expect("an orderly end") == input, "{path} over {protocol}");
    }
}

#[tokio::test]
async fn a_large_spdy_frame_reaches_the_node_and_only_its_flag_ends_the_input() {
    let mut fixture = Fixture::new().await;
    let input = large_input();
    for ends in [true, false] {
        let (_, _, socket) =
            begin(&fixture.api, Method::POST, &format!("{POD}/{EXEC}"), &UPGRADE).await;
        let mut node = fixture.opened.recv().await.expect("a stream");
        let sending = async {
            let mut client = Spdy::new(socket.expect("a connection"));
            client.open("error").await;
            client.open("stdout").await;
            let stdin = client.open("stdin").await;
            client.say(stdin, &input, ends).await;
        };
        let ((), received) = join(sending, read_stdin(&mut node)).await;
        let expected = if ends { Ok(true) } else { Err(io::ErrorKind::ConnectionReset) };
        assert_eq!(received.map(|bytes| bytes == input).map_err(|error| error.kind()), expected);
    }
}

#[tokio::test]
async fn a_lost_client_resets_the_stream_to_the_node() {
    let mut fixture = Fixture::new().await;
    for (path, protocol) in [(EXEC, BINARY), (FORWARD, BINARY), (FORWARD, TUNNEL)] {
        let (mut client, mut node) = fixture.open(path, protocol).await;
        client.get_mut().shutdown().await.expect("closed without a close frame");
        assert!(read_input(path, &mut node).await.is_err(), "{path} over {protocol}");
    }
}

#[tokio::test]
async fn invalid_websocket_input_fails_at_both_ends() {
    let mut fixture = Fixture::new().await;
    let table: [(&[u8], &str); 5] = [
        (b"\x82\x01\0", "no mask"),
        (b"\xc2\x80mask", "extension"),
        (b"\x80\x80mask", "out of order"),
        (b"\x89\xfe\xff\xffmask", "too long"),
        (b"\x02\x81mask\0\x88\x80mask", "inside a message"),
    ];
    for (input, reason) in table {
        let (mut client, mut node) = fixture.open(EXEC, BINARY).await;
        client.get_mut().write_all(input).await.expect("written");
        assert!(read_stdin(&mut node).await.is_err(), "{reason}");
        let (status, _) = read_channel(client, 3).await;
        assert!(status.contains("Failure") && status.contains(reason), "{status}");
    }

    let (mut client, mut node) = fixture.open(FORWARD, BASE64).await;
    client.send(Message::text("0not base64")).await.expect("sent");
    assert!(read_input(FORWARD, &mut node).await.is_err());
    assert_eq!(read_channel(client, 1).await.1, CloseCode::Error);
}

#[tokio::test]
async fn websocket_clients_learn_of_a_broken_node_and_of_a_stopping_member() {
    for (member_stops, reason) in [(false, "from the node broke"), (true, "shutting down")] {
        let mut fixture = Fixture::new().await;
        let (log, log_at_node) = fixture.open("log", "binary.k8s.io").await;
        let (exec, exec_at_node) = fixture.open(EXEC, BINARY).await;
        let (forward, forward_at_node) = fixture.open(FORWARD, BINARY).await;
        if member_stops {
            fixture.api.end_streams();
        } else {
            drop([log_at_node, exec_at_node, forward_at_node]);
        }

        assert_eq!(read_channel(log, 0).await.1, CloseCode::Error);
        assert!(read_channel(exec, 3).await.0.contains(reason));
        assert!(read_channel(forward, 1).await.0.contains(reason));
    }
}
