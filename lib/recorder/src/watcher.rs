//! Runs the reflector of one resource, and reports when it is interrupted.
use crate::backlog::{Backlog, Observation};
use crate::delivered::Delivered;
use crate::limits::{
    BACKLOG_MAX, FORBIDDEN_RETRY_MAX, RETRY_FIRST, RETRY_MAX, SILENCE_MAX, WATCH_DELAY_MAX,
    WATCH_SECONDS, WRITE_PAUSE,
};
use crate::objects::SourceObject;
use crate::omissions;
use crate::rules::{ConcealedField, Hasher};
use crate::source::{Source, SourceKind};
use api::kind::Kind;
use api::typed::AnyObject;
use client::ApiError;
use client::patience::Patience;
use client::reflector::{self, ApiReply, ClusterApi, CollectionChange};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use model::backoff::doubling;
use model::recording::{Interruption, SourceIdentity};
use model::revision::Millis;
use parking_lot::Mutex;
use serde_json::Value;
use std::sync::Arc;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

pub(crate) const DEFINITIONS: &str = "customresourcedefinitions.apiextensions.k8s.io";

/// What all watchers share with the recorder.
pub(crate) struct Inbox {
    pub(crate) source: Source,
    pub(crate) identity: SourceIdentity,
    pub(crate) hasher: Hasher,
    pub(crate) backlog: Mutex<Backlog>,
    /// Signals that the source's kinds may have changed, or the source itself.
    pub(crate) rediscover: Notify,
    /// Limits the checks that run at once.
    pub(crate) checks: Semaphore,
}

impl Inbox {
    pub(crate) fn push(&self, resource: &str, observation: Observation) {
        self.backlog.lock().push(resource, observation, rt::now());
    }
}

pub(crate) struct Watcher {
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) resource: String,
    pub(crate) kind: SourceKind,
    /// The same version of the kind, if Rutter has it.
    pub(crate) builtin: Option<Arc<Kind>>,
    pub(crate) concealed: Vec<ConcealedField>,
    /// Signals that the recording should be compared with the source.
    pub(crate) check_wanted: Notify,
    pub(crate) state: Mutex<WatcherState>,
}

#[derive(Default)]
pub(crate) struct WatcherState {
    /// Held until the first list has ended, or an interruption is reported.
    pub(crate) turn: Option<OwnedSemaphorePermit>,
    /// Up to this time, all changes have arrived.
    pub(crate) heard: Option<Millis>,
    /// Whether the source has accepted a watch that has not ended.
    pub(crate) is_watching: bool,
    /// Whether a connection has broken since the source has last shown which cluster it is.
    pub(crate) has_lost_contact: bool,
    /// The failures since a watch has last begun.
    pub(crate) failures: u32,
    /// Counts all failures and lists. A check during which it grows proves nothing.
    pub(crate) restarts: u64,
    /// The version from which the present watch has resumed, or 0 if that is no number.
    pub(crate) watched_from: u64,
    /// Whether a watch has broken since the last list or check.
    pub(crate) is_unchecked: bool,
    /// Whether a gap is open.
    pub(crate) is_interrupted: bool,
    pub(crate) delivered: Delivered,
}

impl WatcherState {
    /// Whether changes do not arrive, although no gap says so.
    pub(crate) fn is_delayed(&self) -> bool {
        !self.is_watching && !self.is_interrupted
    }

    /// Makes the next watch that begins ask for a check, and voids a check that is running.
    fn count_failure(&mut self) {
        self.restarts += 1;
        self.is_unchecked = true;
        self.failures = self.failures.saturating_add(1);
    }
}

impl Watcher {
    /// Never returns.
    pub(crate) async fn run(self: Arc<Self>) {
        let path =
            format!("{}?timeoutSeconds={WATCH_SECONDS}&", self.inbox.source.path(&self.kind));
        loop {
            rt::race(self.follow(&path), self.check_until_difference(&path)).await;
            self.state.lock().is_watching = false;
        }
    }

    /// Lists, and then watches for ever.
    async fn follow(&self, path: &str) {
        let mut revision = None;
        loop {
            let result = rt::race(self.attempt(path, &mut revision), self.report_delay()).await;
            self.state.lock().is_watching = false;
            let pause = match result {
                Ok(()) => RETRY_FIRST / 4,
                Err(error) => self.fail(&error),
            };
            rt::sleep(pause).await;
        }
    }

    async fn attempt(&self, path: &str, revision: &mut Option<String>) -> Result<(), ApiError> {
        let has_failed = self.state.lock().failures > 0;
        if has_failed && !self.is_same_cluster().await? {
            return Ok(());
        }
        self.state.lock().watched_from =
            revision.as_ref().and_then(|version| version.parse().ok()).unwrap_or(0);
        reflector::resume(self, path, revision, &|change| self.handle(change)).await?;
        self.state.lock().heard = Some(rt::wall());
        Ok(())
    }

    /// Another cluster may have taken the address. Its lists would delete all objects.
    async fn is_same_cluster(&self) -> Result<bool, ApiError> {
        let is_same = self.inbox.source.identity().await?.matches(&self.inbox.identity);
        if !is_same {
            self.inbox.rediscover.notify_one();
        }
        self.state.lock().has_lost_contact = !is_same;
        Ok(is_same)
    }

    /// Opens a gap if the watch of an attempt is late. A request may wait for minutes, for a busy
    /// source or for a login, and a reader must know that changes are missing. Never returns.
    async fn report_delay<T>(&self) -> T {
        loop {
            rt::sleep(WATCH_DELAY_MAX).await;
            let state = self.state.lock();
            if state.is_watching {
                break;
            }
            // A first list may take any time, and the recording does not have its kind until then.
            if state.heard.is_some_and(|heard| rt::wall().since(heard) >= WATCH_DELAY_MAX) {
                drop(state);
                self.interrupt_if_delayed();
            }
        }
        std::future::pending().await
    }

    pub(crate) fn interrupt_if_delayed(&self) {
        let mut state = self.state.lock();
        if state.is_delayed() {
            let since = state.heard.unwrap_or_else(rt::wall);
            let reason = "the source did not answer, or a login was pending".into();
            self.interrupt(&mut state, since, reason);
            state.count_failure();
        }
    }

    /// Returns the pause before the next attempt.
    fn fail(&self, error: &ApiError) -> std::time::Duration {
        let code = match error {
            ApiError::ListRefused { code, .. } | ApiError::WatchRefused { code } => Some(*code),
            _ => None,
        };
        let reason = match (code, error) {
            (Some(403), _) => omissions::FORBIDDEN.into(),
            (Some(401), _) | (_, ApiError::Config(_)) => "the credentials were not valid".into(),
            (Some(code), _) => format!("the source answered with {code}"),
            _ => "the source did not answer".into(),
        };
        tracing::debug!(resource = self.resource, %error, "watch failed, will retry");
        if code == Some(404) {
            self.inbox.rediscover.notify_one();
        }

        let mut state = self.state.lock();
        // One broken connection loses nothing.
        if state.failures > 0 || code == Some(403) || matches!(error, ApiError::Timeout { .. }) {
            model::mark!("recorder-watch-interrupted");
            let since = state.heard.unwrap_or_else(rt::wall);
            self.interrupt(&mut state, since, reason);
        }
        state.count_failure();
        match code {
            Some(403) if state.heard.is_none() => {
                doubling(RETRY_MAX, state.failures, FORBIDDEN_RETRY_MAX)
            }
            _ => doubling(RETRY_FIRST, state.failures - 1, RETRY_MAX),
        }
    }

    /// Opens a gap, or gives the open one a new reason.
    pub(crate) fn interrupt(&self, state: &mut WatcherState, since: Millis, reason: String) {
        let interruption = Interruption { since: since.0, reason };
        self.inbox.push(&self.resource, Observation::Interrupted(interruption));
        state.is_interrupted = true;
        state.turn = None;
    }

    /// Sends one try of a request. The reflector repeats it without a failure of the attempt. But
    /// the source may meanwhile have been restored, or replaced by another cluster.
    async fn send(&self, path: &str) -> Result<ApiReply, ApiError> {
        let result = self.inbox.source.api.request(path, None).await;
        let has_lost_contact = {
            let mut state = self.state.lock();
            if let Err(error) = &result {
                state.has_lost_contact |= error.is_broken_connection();
                state.is_unchecked |= !state.is_watching;
            }
            state.has_lost_contact
        };
        let reply = result?;
        if has_lost_contact && !self.is_same_cluster().await? {
            return Err(std::io::Error::other("another cluster has answered").into());
        }
        Ok(reply)
    }

    fn handle(&self, change: CollectionChange<'_>) {
        let heard = self.state.lock().heard.replace(rt::wall());
        let observation = match change {
            CollectionChange::Listed(all) => {
                Observation::Listed(all.map(|item| self.listed_object(item)).collect(), heard)
            }
            CollectionChange::Written(value) => Observation::Written(self.object(value)),
            CollectionChange::Deleted(value) => Observation::Deleted(self.object(value)),
        };
        let mut state = self.state.lock();
        state.delivered.observe(&observation);
        if matches!(observation, Observation::Listed(..)) {
            state.restarts += 1;
            state.is_unchecked = false;
            state.is_interrupted = false;
        }
        self.inbox.push(&self.resource, observation);
        state.turn = None;
        if self.resource == DEFINITIONS && heard.is_some() {
            self.inbox.rediscover.notify_one();
        }
    }

    /// The items of a built-in kind's list have no type, so this adds it.
    pub(crate) fn listed_object(&self, mut item: Value) -> SourceObject {
        AnyObject::FIELD.api_version().set(&mut item, self.kind.api_version());
        AnyObject::FIELD.kind().set(&mut item, self.kind.kind.as_str());
        self.object(&item)
    }

    fn object(&self, value: &Value) -> SourceObject {
        let stored = self.builtin.as_ref().map(|kind| api::kinds::to_storage(kind, value));
        let value = stored.as_deref().unwrap_or(value);
        SourceObject::concealed(&self.resource, value, &self.concealed, &self.inbox.hasher)
    }
}

/// Notes the start of a watch, ends a silent response, and stops reading while the log is behind.
impl ClusterApi for Watcher {
    fn request<'a>(
        &'a self,
        path: &'a str,
        _: Option<Value>,
    ) -> BoxFuture<'a, Result<ApiReply, ApiError>> {
        Box::pin(async move {
            let (code, chunks) = self.send(path).await?;
            if code == 200 && path.contains("&watch=") {
                let mut state = self.state.lock();
                state.is_watching = true;
                state.failures = 0;
                if state.is_unchecked {
                    self.check_wanted.notify_one();
                }
            }
            let reading = (chunks, self.inbox.clone(), path.to_owned());
            let chunks = futures::stream::unfold(reading, |(mut chunks, inbox, path)| async move {
                while inbox.backlog.lock().len() >= BACKLOG_MAX {
                    rt::sleep(WRITE_PAUSE).await;
                }
                let silent = || Some(Err(ApiError::Timeout { path: path.clone() }));
                let chunk = rt::timeout(SILENCE_MAX, chunks.next()).await.unwrap_or_else(silent)?;
                Some((chunk, (chunks, inbox, path)))
            });
            Ok((code, chunks.boxed()))
        })
    }

    fn patience(&self) -> Patience {
        self.inbox.source.api.patience()
    }
}
