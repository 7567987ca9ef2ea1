//! Tells the followers of logs when a file has changed, or its container has ended.
//!
//! A collector follows hundreds of logs, of which most are silent. So followers do not poll. One
//! task looks at all files in one blocking call, and one task for each container waits for its end.
use crate::limits::{LOG_FOLLOW_EVERY, LOG_STATE_EVERY};
use crate::runtime::Runtime;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::watch;

/// The log of one run of a container.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogSource {
    /// The uid of the pod.
    pub(super) uid: String,
    /// The runtime's id of the container.
    pub(super) container: String,
    pub(super) path: PathBuf,
}

/// The followed logs of one connection. `poll_files` runs exactly while there are any.
#[derive(Clone)]
pub(super) struct LogWatches {
    runtime: Arc<dyn Runtime>,
    logs: Arc<Mutex<BTreeMap<LogSource, Arc<LogWatch>>>>,
}

struct LogWatch {
    path: PathBuf,
    /// The inode and the length of the file, if it could be examined last time.
    seen: Mutex<Option<(u64, u64)>>,
    has_ended: watch::Sender<bool>,
}

impl LogWatches {
    pub(super) fn new(runtime: Arc<dyn Runtime>) -> Self {
        Self { runtime, logs: Arc::default() }
    }

    /// Returns whether the container has ended. The receiver also wakes when the file changes.
    pub(super) fn subscribe(&self, source: LogSource) -> watch::Receiver<bool> {
        let mut logs = self.logs.lock();
        // The task of a log without followers may have ended already.
        if let Some(log) = logs.get(&source).filter(|log| !log.has_ended.is_closed()) {
            return log.has_ended.subscribe();
        }
        if logs.is_empty() {
            rt::spawn("log files", self.clone().poll_files());
        }

        let (has_ended, receiver) = watch::channel(false);
        let log = Arc::new(LogWatch { path: source.path.clone(), seen: None.into(), has_ended });
        logs.insert(source.clone(), log.clone());
        rt::spawn("log container", self.clone().await_end(source, log));
        receiver
    }

    async fn poll_files(self) {
        loop {
            rt::sleep(LOG_FOLLOW_EVERY).await;
            let followed: Vec<_> = {
                let mut logs = self.logs.lock();
                logs.retain(|_, log| !log.has_ended.is_closed());
                logs.values().cloned().collect()
            };
            if followed.is_empty() {
                return;
            }
            let looking = rt::blocking("log-poll", move || {
                for log in followed {
                    log.notice_change();
                }
            });
            // The call is aborted only when the agent stops.
            if looking.await.is_err() {
                return;
            }
        }
    }

    async fn await_end(self, source: LogSource, log: Arc<LogWatch>) {
        loop {
            rt::sleep(LOG_STATE_EVERY).await;
            // With the lock, `subscribe` cannot add a follower between its own test and this one.
            let is_abandoned = {
                let _logs = self.logs.lock();
                log.has_ended.is_closed()
            };
            if is_abandoned {
                return;
            }
            if ended(&self.runtime, &source.uid, &source.container).await {
                log.has_ended.send_replace(true);
                return;
            }
        }
    }
}

impl LogWatch {
    fn notice_change(&self) {
        // A new error counts as a change, so the followers meet and report it themselves.
        let found = self.path.metadata().ok().map(|file| (file.ino(), file.len()));
        if std::mem::replace(&mut *self.seen.lock(), found) != found {
            self.has_ended.send_modify(|_| {});
        }
    }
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
