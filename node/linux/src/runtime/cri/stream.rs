//! Exec and attach through a CRI runtime's streaming server: converts between Rutter's channel
//! frames and the protocol `v4.channel.k8s.io` over SPDY. Over WebSocket, that version cannot end
//! the input, and containerd 1.6 has no later one.
use crate::context::Context as _;
use crate::limits::CRI_WAIT;
use crate::shim::protocol::{frame, take_frame};
use bytes::Bytes;
use futures::future::select;
use http_body_util::Full;
use https::spdy::{self, Frame, FrameReader, FrameWriter};
use https::{Protocol, Tls};
use hyper::{StatusCode, Uri, header};
use hyper_util::rt::TokioIo;
use messages::ExecExit;
use node::limits::STREAM_FRAME_MAX;
use node::runtime::{BoxDuplex, RuntimeError};
use serde_json::Value;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use tokio::io::{
    AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream, ReadBuf,
};
use tokio::sync::oneshot;

/// The ids of the SPDY streams. Those of a client are odd and increase.
const ERROR: u32 = 1;
const STDIN: u32 = 3;
const STDOUT: u32 = 5;
const STDERR: u32 = 7;
const RESIZE: u32 = 9;

/// What the `Exec` or `Attach` call has asked for. The server waits for exactly these streams.
#[derive(Clone, Copy)]
pub(super) struct Streams {
    pub(super) stdin: bool,
    /// A terminal has a size, and no separate stderr.
    pub(super) tty: bool,
}

/// Connects to the URL that the runtime has returned. The result carries channel frames, and
/// dropping it closes the connection.
///
/// # Errors
/// If the server cannot be reached or refuses the request.
pub(super) async fn open(url: &str, streams: Streams) -> Result<BoxDuplex, RuntimeError> {
    let mut wanted = vec![(ERROR, "error")];
    wanted.extend(streams.stdin.then_some((STDIN, "stdin")));
    wanted.push((STDOUT, "stdout"));
    wanted.push(if streams.tty { (RESIZE, "resize") } else { (STDERR, "stderr") });
    let opening = async {
        let mut server = upgrade(url).await?;
        let mut writer = FrameWriter::default();
        // The server handles a stream's frames in order, so data need not wait for its reply.
        for (stream, kind) in wanted {
            send(&mut server, &writer.open(stream, &[("streamtype", kind)])).await?;
        }
        Ok::<_, io::Error>(server)
    };
    let opened = rt::timeout(CRI_WAIT, opening).await;
    let opened = opened.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into()));
    let server = opened.cannot("connect to the container runtime's streaming server")?;

    let (ours, theirs) = tokio::io::duplex(STREAM_FRAME_MAX);
    let (guard, dropped) = oneshot::channel::<()>();
    rt::spawn("cri-stream", async move {
        // `dropped` comes first, because the relay would read it as the end of the input.
        select(dropped, pin!(relay(ours, server, streams))).await;
    });
    Ok(Box::new(CancelOnDrop { stream: theirs, _guard: guard }))
}

async fn upgrade(url: &str) -> io::Result<BoxDuplex> {
    let url: Uri = url.parse().map_err(io::Error::other)?;
    let authority = url.authority().ok_or_else(|| io::Error::other("its URL has no host"))?;
    let host = authority.host().trim_matches(['[', ']']);
    let tls = url.scheme_str() == Some("https");
    let port = authority.port_u16().unwrap_or(if tls { 443 } else { 80 });
    // The runtime has named the address itself, and signs its own certificate.
    let socket = https::dial(host, port, tls.then(Tls::unverified).as_ref()).await?;

    let request = hyper::Request::post(url.path())
        .header(header::HOST, authority.as_str())
        .header(header::CONNECTION, "Upgrade")
        .header(header::UPGRADE, "SPDY/3.1")
        .header(spdy::VERSION, "v4.channel.k8s.io")
        .body(Full::<Bytes>::default())
        .map_err(io::Error::other)?;
    let mut sender = https::connect(socket, Protocol::Http1).await.map_err(io::Error::other)?;
    let response = sender.send(request).await.map_err(io::Error::other)?;
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Err(io::Error::other(format!("it answered {}", response.status())));
    }
    let upgraded = hyper::upgrade::on(response).await.map_err(io::Error::other)?;
    Ok(Box::new(TokioIo::new(upgraded)))
}

/// Relays until the server has ended the session.
async fn relay(client: DuplexStream, server: BoxDuplex, streams: Streams) {
    let (from_client, to_client) = tokio::io::split(client);
    let (from_server, to_server) = tokio::io::split(server);
    let input = async {
        if let Err(error) = send_input(from_client, to_server, streams).await {
            tracing::debug!(%error, "sending input to a container failed; its output continues");
        }
        std::future::pending().await
    };
    if let Err(error) = rt::race(receive_output(from_server, to_client), input).await {
        tracing::debug!(%error, "the client of an exec or attach has disconnected");
    }
}

async fn send_input(
    mut client: impl AsyncRead + Unpin,
    mut server: impl AsyncWrite + Unpin,
    streams: Streams,
) -> io::Result<()> {
    let mut stdin_open = streams.stdin;
    let mut buffer = Vec::with_capacity(STREAM_FRAME_MAX);
    while client.read_buf(&mut buffer).await? > 0 {
        while let Some((channel, bytes)) = take_frame(&mut buffer).map_err(io::Error::other)? {
            match channel {
                0 if stdin_open => send(&mut server, &spdy::data(STDIN, &bytes, false)).await?,
                4 if streams.tty => send(&mut server, &spdy::data(RESIZE, &bytes, false)).await?,
                255 if stdin_open && bytes == [0] => {
                    stdin_open = false;
                    send(&mut server, &spdy::data(STDIN, &[], true)).await?;
                }
                _ => {}
            }
        }
    }
    if stdin_open { send(&mut server, &spdy::data(STDIN, &[], true)).await } else { Ok(()) }
}

async fn send(to: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    to.write_all(bytes).await?;
    to.flush().await
}

async fn receive_output(
    mut server: impl AsyncRead + Unpin,
    mut client: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    let mut reader = FrameReader::default();
    let exit = loop {
        let (channel, bytes) = match read_data(&mut server, &mut reader).await {
            Ok((STDOUT, bytes)) => (1, bytes),
            Ok((STDERR, bytes)) => (2, bytes),
            // The server writes the Status last, and in one frame.
            Ok((ERROR, status)) if !status.is_empty() => break exit_of(&status),
            Ok(_) => continue,
            Err(error) => {
                break ExecExit(Err(format!(
                    "lost the connection to the container runtime: {error}"
                )));
            }
        };
        for piece in bytes.chunks(STREAM_FRAME_MAX) {
            client.write_all(&frame(channel, piece)).await?;
        }
    };
    client.write_all(&frame(3, &serde_json::to_vec(&exit)?)).await
}

/// Returns the stream and the bytes of the next data frame. The server has no flow control.
async fn read_data(
    server: &mut (impl AsyncRead + Unpin),
    reader: &mut FrameReader,
) -> io::Result<(u32, Bytes)> {
    loop {
        while let Some(frame) = reader.next_frame().map_err(io::Error::other)? {
            if let Frame::Data { stream, bytes, .. } = frame {
                return Ok((stream, bytes));
            }
        }
        let mut chunk = Vec::with_capacity(STREAM_FRAME_MAX);
        if server.read_buf(&mut chunk).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        reader.push(&chunk);
    }
}

/// Converts the `Status` that ends a session.
fn exit_of(text: &[u8]) -> ExecExit {
    let status: Value = serde_json::from_slice(text).unwrap_or_default();
    if status["status"] == "Success" {
        return ExecExit(Ok(0));
    }
    let mut causes = status["details"]["causes"].as_array().into_iter().flatten();
    let cause = causes.find(|cause| cause["reason"] == "ExitCode");
    let code = cause.and_then(|cause| cause["message"].as_str()?.parse().ok());
    let message =
        status["message"].as_str().map_or_else(|| String::from_utf8_lossy(text), Into::into);
    ExecExit(code.ok_or_else(|| message.into_owned()))
}

/// A stream that cancels its producer when it is dropped.
struct CancelOnDrop {
    /// It is the first field, so that the producer is cancelled before it can read an end.
    _guard: oneshot::Sender<()>,
    stream: DuplexStream,
}

impl AsyncRead for CancelOnDrop {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, into)
    }
}

impl AsyncWrite for CancelOnDrop {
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
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
