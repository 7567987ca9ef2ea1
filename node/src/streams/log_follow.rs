//! Streams a container's log, and optionally follows it until the container exits.
use super::log_files::LogFiles;
use super::log_text::{LineCounter, LogDecoder, LogOptions};
use super::log_watch::{LogSource, LogWatches};
use super::target::refuse;
use crate::limits::{LOG_REREAD_EVERY, STREAM_FRAME_MAX, STREAM_IDLE_MAX, STREAM_RESET_DELAY};
use crate::runtime::ContainerView;
use futures::future::select;
use link::session::{Receiver, Sender};
use messages::StreamReply;
use std::io;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// An open log with the client's options.
pub(super) struct LogStream {
    source: LogSource,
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
        let source = LogSource { uid, container: view.id.clone(), path: view.log.clone() };
        Ok(Self { source, files, text: LogDecoder::new(options), follow })
    }
}

/// Sends until the log ends or the client disconnects. Only a complete log ends in order.
pub(super) async fn send(
    log: LogStream,
    mut sender: Sender,
    mut receiver: Receiver,
    watches: &LogWatches,
) {
    sender.reset_unless_finished();
    let follow = log.follow;
    let sending = async {
        if let Err(error) = run(log, &mut sender, watches).await {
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
async fn run(log: LogStream, sender: &mut Sender, watches: &LogWatches) -> io::Result<()> {
    let LogStream { source, mut files, mut text, follow } = log;
    let mut buffer = vec![0; STREAM_FRAME_MAX];
    let mut has_ended = follow.then(|| watches.subscribe(source));
    while !text.full() {
        // This is asked before the read, so that the read has all that the container wrote.
        let may_grow = has_ended.as_mut().is_some_and(|has_ended| !*has_ended.borrow_and_update());
        let reading = rt::blocking("log-read", move || {
            // A log that is not followed is complete with the files that it had when it was opened.
            let count = if follow { files.follow(&mut buffer) } else { files.read(&mut buffer) };
            (files, buffer, count)
        });
        let count;
        (files, buffer, count) =
            reading.await.map_err(|_| io::Error::other("the log reader task was aborted"))?;
        let mut out = Vec::new();
        match (count?, &mut has_ended) {
            (0, Some(has_ended)) if may_grow => {
                let changed = rt::timeout(LOG_REREAD_EVERY, has_ended.changed()).await;
                changed.transpose().map_err(io::Error::other)?;
            }
            (0, _) => break,
            (count, _) => text.take(&buffer[..count], &mut out),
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
