//! Copies the changes of any Kubernetes cluster into a member's log, so that the debugger can read
//! them. Each start lists all objects, and records the time since the last one as a gap. Later, the
//! recorder compares its objects with the source's from time to time (`check.rs`).
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
mod author;
mod backlog;
mod check;
mod delivered;
mod error;
mod limits;
mod objects;
mod source;
mod watcher;
mod watchers;
mod writer;

pub use error::RecordError;
pub use source::Source;

use consensus::Member;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use limits::{
    DISCOVERY_DELAY, DISCOVERY_EVERY, HOLD, LAST_CHANGES_WAIT, LAST_DISCOVERY_MAX, REQUESTS_MAX,
    WRITE_PAUSE,
};
use model::recording::{Interruption, Recording};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tokio::sync::{Mutex, Semaphore};
use watcher::Inbox;
use watchers::Watchers;
use writer::LogWriter;

/// Watches the source until it is dropped.
pub struct Recorder {
    inbox: Arc<Inbox>,
    watchers: Mutex<Watchers>,
    writer: Mutex<LogWriter>,
}

impl Recorder {
    /// Begins or continues a recording, and returns when the log has the source's present objects.
    /// Nothing else may write to `member`.
    ///
    /// # Errors
    /// If the source does not answer or is not that of the log, or the log cannot be written.
    pub async fn start(member: Member, source: Source) -> Result<Self, RecordError> {
        let identity = source.identity().await?;
        let view = member.view();
        let mut recording = view.recording().unwrap_or_else(|| Recording {
            source: identity.clone(),
            namespace: source.namespace.clone(),
            began: member.now().0,
            ..Recording::default()
        });
        if !recording.source.matches(&identity) {
            return Err(RecordError::OtherCluster);
        }
        if recording.namespace != source.namespace {
            return Err(RecordError::OtherNamespace(recording.namespace));
        }
        recording.context = source.context.clone();
        let stopped =
            Interruption { since: view.time().0, reason: "the recorder was not running".into() };
        for resource in &recording.resources {
            recording.interrupted.entry(resource.clone()).or_insert_with(|| stopped.clone());
        }
        drop(view);

        let inbox = Arc::new(Inbox {
            source,
            identity,
            backlog: Default::default(),
            rediscover: Default::default(),
            checks: Semaphore::new(REQUESTS_MAX),
        });
        let watchers = Mutex::new(Watchers::new(member.clone(), inbox.clone()));
        let recorder =
            Self { inbox, watchers, writer: Mutex::new(LogWriter::new(member, recording)) };
        recorder.write(rt::now()).await?;
        let listing = async { recorder.watchers.lock().await.update().await };
        recorder.write_during(listing.boxed()).await?;
        Ok(recorder)
    }

    /// Records until `stop` ends. A source that fails makes a gap, and no error.
    ///
    /// # Errors
    /// If another cluster takes the source's address, or the log cannot be written.
    pub async fn run(self, stop: BoxFuture<'_, ()>) -> Result<(), RecordError> {
        let discovering = async {
            loop {
                rt::timeout(DISCOVERY_EVERY, self.inbox.rediscover.notified()).await;
                rt::sleep(DISCOVERY_DELAY).await;
                self.update_watchers().await?;
            }
        };
        let stopping = stop.then(|()| rt::sleep(LAST_CHANGES_WAIT)).map(Ok);
        self.write_during(rt::race(stopping, discovering).boxed()).await?;
        if !matches!(rt::timeout(LAST_DISCOVERY_MAX, self.inbox.source.check()).await, Some(Ok(())))
        {
            self.writer.lock().await.note_silence();
        }
        // A command may have defined a kind just before its end.
        let last = rt::timeout(LAST_DISCOVERY_MAX, self.update_watchers());
        self.write_during(last.map(|result| result.unwrap_or(Ok(()))).boxed()).await?;
        Ok(self.writer.lock().await.finish().await?)
    }

    async fn update_watchers(&self) -> Result<(), RecordError> {
        match self.watchers.lock().await.update().await {
            // The watchers report that as a gap.
            Err(RecordError::Source(_)) => Ok(()),
            result => result,
        }
    }

    /// Writes all that arrives until `work` ends. A write is never cancelled.
    async fn write_during(
        &self,
        work: BoxFuture<'_, Result<(), RecordError>>,
    ) -> Result<(), RecordError> {
        let has_ended = AtomicBool::new(false);
        let writing = async {
            while !has_ended.load(Relaxed) {
                rt::sleep(WRITE_PAUSE).await;
                self.write(rt::now()).await?;
            }
            self.write(rt::now().after(HOLD)).await
        };
        let work = work.inspect(|_| has_ended.store(true, Relaxed)).map(Ok);
        futures::future::try_join(work, writing).await?.0
    }

    async fn write(&self, now: rt::Instant) -> Result<(), RecordError> {
        let mut writer = self.writer.lock().await;
        let next = || self.inbox.backlog.lock().pop(now);
        while let Some((resource, observation)) = next() {
            writer.observe(resource, observation).await?;
        }
        Ok(writer.flush().await?)
    }
}
