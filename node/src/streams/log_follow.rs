//! Streams a container's log, and optionally follows it until the container exits.
use super::log_files::LogFiles;
use super::log_text::{LineCounter, LogDecoder, LogOptions};
use super::target::refuse;
use crate::limits::{
    LOG_FOLLOW_EVERY, LOG_STATE_EVERY, STREAM_FRAME_MAX, STREAM_IDLE_MAX, STREAM_RESET_DELAY,
};
use crate::runtime::{ContainerView, Runtime};
use futures::future::select;
use link::session::{Receiver, Sender};
use messages::StreamReply;
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// An open log with the client's options.
pub(super) struct LogStream {
    uid: String,
    container: String,
    files: LogFiles,
    text: LogDecoder,
    follow: bool,
}

impl LogStream {
    /// Opens the log of a container of the pod `uid`. For `tail`, it first counts all lines, to
    /// know how many to skip.
    pub(super) async fn open(
        uid: String,
        view: &ContainerView,
        mut options: LogOptions,
        tail: Option<u64>,
        follow: bool,
    ) -> Result<Self, StreamReply> {
        let path = view.log.clone();
        let opening = rt::blocking("log-open", move || {
            let mut files = LogFiles::open(&path)?;
            let mut lines = LineCounter::default();
            if tail.is_some() {
                files.scan(|bytes| lines.take(bytes))?;
            }
            Ok::<_, io::Error>((files, lines.count()))
        });
        let opened = opening.await.unwrap_or_else(|_| Err(io::ErrorKind::Other.into()));
        let path = view.log.display();
        let (files, lines) = opened.map_err(|error| {
            refuse(500, &format!("failed to open log file \"{path}\": {error}"))
        })?;
        options.skip = tail.map_or(0, |tail| lines.saturating_sub(tail));
        // The container may write more lines after they were counted.
        options.lines = if follow { None } else { tail };
        Ok(Self { uid, container: view.id.clone(), files, text: LogDecoder::new(options), follow })
    }
}

/// Sends until the log ends or the client disconnects. Only a complete log ends in order.
pub(super) async fn send(
    log: LogStream,
    mut sender: Sender,
    mut receiver: Receiver,
    runtime: Arc<dyn Runtime>,
) {
    sender.reset_unless_finished();
    let follow = log.follow;
    let sending = async {
        if let Err(error) = run(log, &mut sender, &runtime).await {
            tracing::info!(%error, "cannot send the rest of a log; resetting its stream");
            rt::sleep(STREAM_RESET_DELAY).await;
        }
    };
    if !follow {
        return sending.await;
    }
    let disconnected = async {
        let mut buffer = [0; 64];
        // An end and an error both mean that the client has left.
        while matches!(receiver.read(&mut buffer).await, Ok(1..)) {}
    };
    select(std::pin::pin!(sending), std::pin::pin!(disconnected)).await;
}

/// Reads, decodes and sends the log. A followed log is read once more after its container has
/// exited, so that the last lines are not lost.
async fn run(log: LogStream, sender: &mut Sender, runtime: &Arc<dyn Runtime>) -> io::Result<()> {
    let LogStream { uid, container, mut files, mut text, follow } = log;
    let mut buffer = vec![0; STREAM_FRAME_MAX];
    // Whether the next end of file ends the stream. Set when the container has exited.
    let mut last = !follow;
    let mut checked_at = rt::now();
    while !text.full() {
        let reading = rt::blocking("log-read", move || {
            // A log that is not followed is complete with the files that it had when it was opened.
            let count = if follow { files.follow(&mut buffer) } else { files.read(&mut buffer) };
            (files, buffer, count)
        });
        let count;
        (files, buffer, count) =
            reading.await.map_err(|_| io::Error::other("the log reader task was aborted"))?;
        let mut out = Vec::new();
        match count? {
            0 if last => break,
            0 => {
                if rt::now().since(checked_at) >= LOG_STATE_EVERY {
                    last = ended(runtime, &uid, &container).await;
                    checked_at = rt::now();
                }
                if !last {
                    rt::sleep(LOG_FOLLOW_EVERY).await;
                }
            }
            count => text.take(&buffer[..count], &mut out),
        }
        write(sender, &out).await?;
    }
    let mut out = Vec::new();
    text.end(&mut out);
    write(sender, &out).await?;
    sender.shutdown().await
}

async fn write(sender: &mut Sender, bytes: &[u8]) -> io::Result<()> {
    if bytes.is_empty() {
        return Ok(());
    }
    let writing = async {
        sender.write_all(bytes).await?;
        sender.flush().await
    };
    let late = || io::Error::from(io::ErrorKind::TimedOut);
    rt::timeout(STREAM_IDLE_MAX, writing).await.ok_or_else(late)?
}

/// Returns whether the container has exited or was removed. False on a runtime error, so that the
/// check is repeated.
async fn ended(runtime: &Arc<dyn Runtime>, uid: &str, container: &str) -> bool {
    let runtime = runtime.clone();
    let uid = uid.to_owned();
    let listing = rt::spawn_may_block("log listing", async move { runtime.list(Some(&uid)).await });
    let Ok(Ok(views)) = listing.await else { return false };
    let mut all = views.iter().flat_map(|view| &view.containers);
    all.find(|view| view.id == container).is_none_or(|view| view.end.is_some())
}
