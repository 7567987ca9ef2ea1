//! Copies the changes of any Kubernetes cluster into a member's log, so that the debugger can read
//! them. Each start lists all objects, and records the time since the last one as a gap. Later, the
//! recorder compares its objects with the source's from time to time (`check.rs`).
//!
//! The recorded roles and tokens have no effect on who may read the recording. A client gets
//! warnings about gaps and missing kinds, and about what is left out of Secrets and Leases. `why`
//! never suspects the creation of an object that existed before the recording.
#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]
pub mod audit;
mod author;
mod backlog;
mod check;
mod container_logs;
mod delivered;
mod error;
pub mod export;
mod limits;
mod objects;
mod omissions;
mod rule_check;
mod rules;
mod source;
mod watcher;
mod watchers;
mod writer;

pub use error::RecordError;
pub use omissions::RecordingOmissions;
pub use rules::{ConcealRule, Rules};
pub use source::{MADE_LABEL, Source};

use consensus::Member;
use container_logs::LogCollector;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use limits::{
    DISCOVERY_DELAY, DISCOVERY_EVERY, HOLD, LAST_ANSWER_MAX, LAST_CHANGES_WAIT, LAST_DISCOVERY_MAX,
    LAST_LOGS_MAX, REQUESTS_MAX, WRITE_PAUSE,
};
use model::recording::{Interruption, Recording};
use rules::Hasher;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tokio::sync::{Mutex, Semaphore};
use watcher::Inbox;
use watchers::Watchers;
use writer::LogWriter;

/// Watches the source until it is dropped.
pub struct Recorder {
    member: Member,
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
        let conceal = source.rules.conceal.iter();
        let new = Recording {
            source: identity.clone(),
            namespace: source.namespace.clone(),
            omitted: source.rules.omit.iter().cloned().collect(),
            concealed: conceal.map(|rule| (rule.to_string(), BTreeSet::new())).collect(),
            began: member.now().0,
            ..Recording::default()
        };
        let mut recording = view.recording().unwrap_or_else(|| new.clone());
        if !recording.source.matches(&identity) {
            return Err(RecordError::OtherCluster);
        }
        if recording.namespace != source.namespace {
            return Err(RecordError::OtherNamespace(recording.namespace));
        }
        // A forgotten rule would reveal values, and a new one would not remove the recorded ones.
        if rule_flags(&recording) != rule_flags(&new) {
            return Err(RecordError::OtherRules(rule_flags(&recording)));
        }
        recording.context = source.context.clone();
        recording.kubeconfig = source.kubeconfig.clone();
        recording.has_container_logs = source.log_lines.is_some();
        let stopped =
            Interruption { since: view.time().0, reason: "the recorder was not running".into() };
        for resource in &recording.resources {
            recording.interrupted.entry(resource.clone()).or_insert_with(|| stopped.clone());
        }
        drop(view);

        let inbox = Arc::new(Inbox {
            hasher: Hasher::new(&source.hash_key),
            source,
            identity,
            backlog: Default::default(),
            rediscover: Default::default(),
            checks: Semaphore::new(REQUESTS_MAX),
        });
        let watchers = Mutex::new(Watchers::new(member.clone(), inbox.clone()));
        let writer = Mutex::new(LogWriter::new(member.clone(), recording));
        let recorder = Self { member, inbox, watchers, writer };
        recorder.write(rt::now()).await?;
        let listing = async { recorder.watchers.lock().await.update().await };
        recorder.write_during(listing.boxed()).await?;
        Ok(recorder)
    }

    /// Records until `stop` ends. A source that fails makes a gap, and no error. Returns what this
    /// run has left out.
    ///
    /// # Errors
    /// If another cluster takes the source's address, or the log cannot be written.
    pub async fn run(self, stop: BoxFuture<'_, ()>) -> Result<RecordingOmissions, RecordError> {
        let discovering = async {
            loop {
                rt::timeout(DISCOVERY_EVERY, self.inbox.rediscover.notified()).await;
                rt::sleep(DISCOVERY_DELAY).await;
                self.update_watchers().await?;
            }
        };
        let mut logs = LogCollector::new(self.member.clone(), self.inbox.clone());
        let stopping = stop.then(|()| rt::sleep(LAST_CHANGES_WAIT));
        let stopping = rt::race(stopping, logs.run()).map(Ok);
        self.write_during(rt::race(stopping, discovering).boxed()).await?;
        self.write_during(self.await_last_changes().map(Ok).boxed()).await?;
        // A command may have defined a kind just before its end.
        let last = rt::timeout(LAST_DISCOVERY_MAX, self.update_watchers());
        self.write_during(last.map(|result| result.unwrap_or(Ok(()))).boxed()).await?;
        // A reader of a log that is still missing then gets an error.
        self.write_during(rt::timeout(LAST_LOGS_MAX, logs.finish()).map(|_| Ok(())).boxed())
            .await?;
        Ok(self.writer.lock().await.finish().await?)
    }

    /// Notes a gap wherever the changes up to now may not have arrived.
    async fn await_last_changes(&self) {
        let watchers = self.watchers.lock().await;
        // A watch that is open looks the same whether its source is quiet or dead.
        let probe = rt::timeout(LAST_ANSWER_MAX, self.inbox.source.probe());
        let (answer, ()) = futures::future::join(probe, watchers.await_delayed_watches()).await;
        if !matches!(answer, Some(Ok(()))) {
            self.writer.lock().await.note_silence();
        }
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

/// Returns the rules of a recording as the flags that give them.
fn rule_flags(recording: &Recording) -> String {
    let omit = recording.omitted.iter().map(|kind| ("--omit", kind));
    let rules = omit.chain(recording.concealed.keys().map(|rule| ("--conceal", rule)));
    let flags = rules.map(|(flag, rule)| format!("{flag} {}", api::format::shell::word(rule)));
    let flags = Vec::from_iter(flags);
    if flags.is_empty() { "neither --omit nor --conceal".into() } else { flags.join(" ") }
}
