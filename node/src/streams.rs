//! Serves the streams that a member opens to this node: logs, exec, attach, port-forward,
//! metrics and the steps of a backup. Containers are looked up in the runtime.
mod copy;
mod log_files;
mod log_follow;
pub(crate) mod log_text;
mod log_watch;
mod member_dialer;
mod pod_socket;
mod target;

pub use member_dialer::MemberDialer;
pub use pod_socket::PodSocket;

use crate::kubelet_port::{KubeletPort, PageError};
use crate::limits::{FORWARD_CONNECT_WAIT, STREAM_HEAD_WAIT, STREAMS_MAX};
use crate::runtime::{BoxDuplex, ExecSpec, Runtime, RuntimeError, SandboxView};
use crate::volume::driver::VolumeDriver;
use copy::Payload;
use futures::future::{BoxFuture, Either, select};
use link::error::LinkError;
use link::session::{Receiver, Sender, Session};
use log_watch::LogWatches;
use messages::{NodeStream, PodStream, StreamKind, StreamReply};
use model::revision::Millis;
use std::sync::Arc;
use std::time::Duration;
use target::{Target, refuse};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;

/// The answer of a hollow node to each request for a stream.
pub(crate) const HOLLOW: &str = "the node is hollow: its containers run no programs";

/// What the streams of a session need from the agent.
pub struct StreamServices {
    pub runtime: Arc<dyn Runtime>,
    /// The address of the pods that have none of their own.
    pub host_ip: String,
    /// `None`: the node serves no metrics.
    pub port: Option<Arc<dyn KubeletPort>>,
    /// `None`: the node connects to no further member.
    pub dialer: Option<MemberDialer>,
    /// The driver of local volumes, for backups.
    pub volumes: Option<Arc<dyn VolumeDriver>>,
}

/// Serves each stream in its own task until the session ends. A followed log ends when the member
/// closes its side of the stream.
pub fn serve(session: Session, services: Arc<StreamServices>) -> BoxFuture<'static, ()> {
    // A stream can ask for a connection that is served here too, and that recursion needs a box.
    Box::pin(accept_streams(session, services))
}

async fn accept_streams(session: Session, services: Arc<StreamServices>) {
    let permits = Arc::new(Semaphore::new(STREAMS_MAX));
    let watches = LogWatches::new(services.runtime.clone());
    // An error is the end of the session, which its owner reports.
    while let Ok((mut sender, receiver)) = session.accept().await {
        let permit = permits.clone().try_acquire_owned();
        let services = services.clone();
        let session = session.clone();
        let watches = watches.clone();
        rt::spawn("stream", async move {
            let Ok(_permit) = permit else {
                let message = format!(
                    "too many streams: a connection has at most {STREAMS_MAX}; retry later"
                );
                return send_last_reply(&mut sender, &StreamReply::Refused { code: 503, message })
                    .await;
            };
            let answer = std::pin::pin!(serve_stream(sender, receiver, services, watches));
            // Release the stream's resources when its session closes.
            if let Either::Right(_) = select(answer, std::pin::pin!(session.closed())).await {
                tracing::debug!("stream cancelled because its session closed");
            }
        });
    }
}

/// Serves one stream: reads its header, opens what it asks for, replies, and then sends the data.
/// The reply waits for the opening, so that the member can still give its client a proper error.
async fn serve_stream(
    mut sender: Sender,
    mut receiver: Receiver,
    services: Arc<StreamServices>,
    watches: LogWatches,
) {
    // The wait is limited, because the stream already takes one of the node's `STREAMS_MAX`.
    let head = rt::timeout(STREAM_HEAD_WAIT, receiver.json::<NodeStream>()).await;
    let head = match head {
        Some(Ok(Some(head))) => head,
        Some(Ok(None) | Err(LinkError::Closed(_))) => return,
        Some(Err(error)) => {
            let message = format!("invalid stream header: {error}");
            return send_last_reply(&mut sender, &StreamReply::Refused { code: 400, message })
                .await;
        }
        None => {
            let message = "timed out waiting for the stream header".into();
            return send_last_reply(&mut sender, &StreamReply::Refused { code: 400, message })
                .await;
        }
    };

    // This request has no data. It asks the node to connect to another member, and to serve that
    // member's streams in the same way.
    if let NodeStream::Connect { link } = head {
        let dialer = services.dialer.clone();
        let reply =
            member_dialer::connect(dialer, link, move |session| serve(session, services)).await;
        return send_last_reply(&mut sender, &reply).await;
    }

    // Opening calls the runtime, which may block its thread, so it gets a task of its own.
    let shared = services.clone();
    let opened =
        rt::spawn_may_block("stream opening", async move { open(head, &shared).await }).await;
    // A reply cannot be sent only if the member has given up the stream, or the session has ended.
    match opened.unwrap_or_else(|_| Err(refuse(500, "opening the stream was aborted"))) {
        Err(refused) => send_last_reply(&mut sender, &refused).await,
        Ok(OpenedStream::Log(log)) => {
            if sender.json(&StreamReply::Ready).await.is_ok() {
                log_follow::send(*log, sender, receiver, &watches).await;
            }
        }
        Ok(OpenedStream::Page(page)) => {
            let sending = async {
                sender.json(&StreamReply::Ready).await?;
                sender.frame(&page).await?;
                sender.finish().await
            };
            if let Err(error) = sending.await {
                tracing::debug!(%error, "cannot send the answer of a stream");
            }
        }
        Ok(OpenedStream::Bytes(pod, payload)) => {
            if sender.json(&StreamReply::Ready).await.is_ok() {
                copy::bidirectional(sender, receiver, pod, payload).await;
            }
        }
    }
}

async fn send_last_reply(sender: &mut Sender, reply: &StreamReply) {
    let sending = async {
        sender.json(reply).await?;
        sender.finish().await
    };
    if let Some(Err(error)) = rt::timeout(STREAM_HEAD_WAIT, sending).await {
        tracing::debug!(%error, "cannot send the reply of a stream");
    }
}

enum OpenedStream {
    Log(Box<log_follow::LogStream>),
    Bytes(BoxDuplex, Payload),
    Page(Vec<u8>),
}

/// Opens the log, command, connection or page that a header asks for, and sends nothing yet. An
/// error is the refusal for the member, with an HTTP status.
async fn open(head: NodeStream, services: &StreamServices) -> Result<OpenedStream, StreamReply> {
    let StreamServices { runtime, host_ip, port: kubelet_port, .. } = services;
    // The address of a hollow pod may be that of a real pod in another cluster.
    if runtime.info().hollow {
        return Err(refuse(400, HOLLOW));
    }

    // Requests about the node itself need no pod. A check only tests the way to the node.
    let PodStream { namespace, pod, uid, what } = match head {
        NodeStream::Pod(stream) => stream,
        NodeStream::Connect { .. } => unreachable!("`serve_stream` answers this request itself"),
        NodeStream::Check { .. } => return Ok(OpenedStream::Page(Vec::new())),
        NodeStream::Metrics { path } => {
            let page = match kubelet_port {
                Some(port) => port.page(&path).await,
                None => Err(PageError::NotFound(path)),
            };
            let page = page.map_err(|error| refuse(error.code(), &error.to_string()))?;
            return Ok(OpenedStream::Page(page.into()));
        }
        NodeStream::VolumeCopy(step) => {
            let step = serde_json::from_value(step)
                .map_err(|error| refuse(400, &format!("invalid step of a backup: {error}")))?;
            let copying = services.volumes.as_ref().and_then(|driver| driver.copy(step));
            let answer = copying.ok_or_else(|| refuse(400, "the node has no local volumes"))?.await;
            return answer.map(OpenedStream::Page).map_err(|error| refuse(500, &error.to_string()));
        }
    };

    // The pod is looked up in the runtime, so a stream does not depend on the sync loop. A log
    // needs a container that has started, exec and attach need one that still runs, and a
    // connection needs only the sandbox.
    let target = Target { namespace, pod, uid };
    let sandboxes = target.sandboxes(runtime.as_ref()).await?;
    match what {
        StreamKind::Logs {
            container,
            follow,
            previous,
            timestamps,
            tail_lines,
            since_seconds,
            since_time,
            limit_bytes,
        } => {
            let view = target::log_source(&sandboxes, &target, &container, previous)?;
            let uid = sandboxes.last().map(|sandbox| sandbox.uid.clone()).unwrap_or_default();
            let since = since_seconds.map(|seconds| rt::wall() - Duration::from_secs(seconds));
            let options = log_text::LogOptions {
                since: since.max(since_time.map(Millis)),
                timestamps,
                limit: limit_bytes,
                ..Default::default()
            };
            let log = log_follow::LogStream::open(uid, &view, options, tail_lines, follow).await?;
            Ok(OpenedStream::Log(Box::new(log)))
        }
        StreamKind::Exec { container, command, stdin, tty } => {
            let view = target::running(&sandboxes, &target, &container)?;
            if command.is_empty() {
                return Err(refuse(400, "you must specify at least one command for the container"));
            }
            // `awaits_output` is set because the client must get all output, and not only the exit
            // code.
            let opened =
                runtime.exec(&view.id, ExecSpec { command, stdin, tty, awaits_output: true }).await;
            Ok(OpenedStream::Bytes(opened.map_err(refused)?, Payload::Frames))
        }
        StreamKind::Attach { container, stdin, tty: _ } => {
            let view = target::running(&sandboxes, &target, &container)?;
            let opened = runtime.attach(&view.id, stdin).await;
            Ok(OpenedStream::Bytes(opened.map_err(refused)?, Payload::Frames))
        }
        StreamKind::Proxy { port } => {
            let stream = connect(target::ready(&sandboxes, &target)?, host_ip, port).await?;
            Ok(OpenedStream::Bytes(stream, Payload::Connection { reset_is_end: false }))
        }
        StreamKind::Forward { port, reset_is_end } => {
            let sandbox = target::ready(&sandboxes, &target)?;
            let stream = match runtime.forward(&sandbox.id, port).await {
                Ok(stream) => stream,
                // The server may listen only on the pod's address, or in a network stack of the
                // runtime's own. The first error is the one that users of a kubelet know.
                Err(error) => connect(sandbox, host_ip, port).await.map_err(|_| refused(error))?,
            };
            Ok(OpenedStream::Bytes(stream, Payload::Connection { reset_is_end }))
        }
    }
}

/// Connects from the node to a port of the pod's address.
async fn connect(
    sandbox: &SandboxView,
    host_ip: &str,
    port: u16,
) -> Result<BoxDuplex, StreamReply> {
    let ip = sandbox.ips.first().map_or(host_ip, String::as_str);
    let connected = rt::timeout(FORWARD_CONNECT_WAIT, TcpStream::connect((ip, port))).await;
    let connected = connected.unwrap_or_else(|| Err(std::io::ErrorKind::TimedOut.into()));
    match connected.and_then(PodSocket::new) {
        Ok(stream) => Ok(Box::new(stream)),
        Err(error) => Err(refuse(503, &format!("dial tcp {ip}:{port}: {error}"))),
    }
}

fn refused(error: RuntimeError) -> StreamReply {
    let code = match &error {
        RuntimeError::NotFound(_) => 404,
        RuntimeError::State(_) | RuntimeError::Config(_) => 400,
        _ => 500,
    };
    refuse(code, &error.to_string())
}
