//! Streams for a CRI runtime without its streaming server: `ExecSync` converted to channel frames,
//! and connections opened in the pod's network namespace. `RuntimeInfo` lists the limitations.
use super::client::CriClient;
use super::messages as cri;
use crate::context::{Context as _, IntoIoError as _};
use crate::limits::{CRI_EXEC_MAX, FORWARD_CONNECT_WAIT};
use crate::shim::protocol::frame;
use link::message::ExecExit;
use nix::sched::{CloneFlags, setns};
use node::limits::STREAM_FRAME_MAX;
use node::runtime::{BoxDuplex, RuntimeError};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, DuplexStream, ReadBuf};
use tokio::sync::oneshot;

/// A stream that cancels its producer when it is dropped.
struct CancelOnDrop {
    stream: DuplexStream,
    _guard: oneshot::Sender<()>,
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

/// Runs the command to completion, then sends its output. Dropping the stream cancels it.
pub(super) fn exec(client: Arc<CriClient>, container: String, cmd: Vec<String>) -> BoxDuplex {
    let (ours, theirs) = tokio::io::duplex(STREAM_FRAME_MAX);
    let (guard, dropped) = oneshot::channel::<()>();
    rt::spawn("cri-exec", async move {
        let result = run(&client, container, cmd, ours);
        tokio::pin!(result, dropped);
        futures::future::select(result, dropped).await;
    });
    Box::new(CancelOnDrop { stream: theirs, _guard: guard })
}

async fn run(
    client: &CriClient,
    container_id: String,
    cmd: Vec<String>,
    mut out: DuplexStream,
) -> io::Result<()> {
    let timeout = i64::try_from(CRI_EXEC_MAX.as_secs()).unwrap_or(i64::MAX);
    let request = cri::ExecSyncRequest { container_id, cmd, timeout };
    let wait = CRI_EXEC_MAX + crate::limits::CRI_WAIT;
    let result: Result<cri::ExecSyncResponse, _> =
        client.call_within(wait, "/runtime.v1.RuntimeService/ExecSync", request).await;
    let exit = match result {
        Ok(result) => {
            for (channel, bytes) in [(1, &result.stdout), (2, &result.stderr)] {
                for piece in bytes.chunks(STREAM_FRAME_MAX) {
                    out.write_all(&frame(channel, piece)).await?;
                }
            }
            ExecExit(Ok(result.exit_code))
        }
        Err(error) => ExecExit(Err(error.to_string())),
    };
    out.write_all(&frame(3, &serde_json::to_vec(&exit)?)).await
}

/// Connects from the network namespace of process `pid`, on a thread that is never reused.
pub(super) async fn forward(pid: Option<u64>, port: u16) -> Result<BoxDuplex, RuntimeError> {
    let (send, receive) = oneshot::channel();
    rt::spawn_thread("cri-forward", async move {
        // The caller may have been cancelled.
        let _ = send.send(connect(pid, port));
    });
    let connected = receive.await.unwrap_or_else(|_| {
        Err(io::Error::other("the thread in the pod's network namespace died"))
    });
    let stream = connected.and_then(tokio::net::TcpStream::from_std);
    Ok(Box::new(stream.cannot(format_args!("connect to port {port} in the pod"))?))
}

fn connect(pid: Option<u64>, port: u16) -> io::Result<TcpStream> {
    if let Some(pid) = pid {
        let file = std::fs::File::open(format!("/proc/{pid}/ns/net"))?;
        setns(file, CloneFlags::CLONE_NEWNET).map_err(|error| error.into_io())?;
    }
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let stream = TcpStream::connect_timeout(&address, FORWARD_CONNECT_WAIT)?;
    stream.set_nonblocking(true)?;
    Ok(stream)
}
