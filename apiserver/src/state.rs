//! The state that all requests share: the member, the served kinds, caches and the open watches.
pub(crate) mod consistency;
pub mod metrics_source;
pub mod nodes;
pub mod operator;

use crate::audit::sink::AuditConfig;
use crate::authentication::union::{AuthenticationConfig, TokenAuthenticators};
use crate::authorization::rbac::authorizer::RbacAuthorizer;
use crate::filters::max_in_flight::MaxInFlight;
use crate::filters::priority_and_fairness::FlowClassifier;
use crate::http::request::json_line;
use crate::limits::{KIND_REGISTRIES_MAX, PAGED_VIEWS_MAX, WATCH_SHARDS, WATCHES_MAX};
use crate::metrics::Metrics;
use crate::read::watch::encoded_events::EncodedEventCache;
use crate::state::metrics_source::MetricsSource;
use crate::state::nodes::Nodes;
use crate::state::operator::Operator;
use api::kinds::apiextensions::custom_resource_definition::names;
use api::kinds::registry::KindRegistry;
use api::parts::{self, Choice, Part};
use api::status::Status;
use bytes::Bytes;
use consensus::Member;
use dashmap::DashMap;
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use serde_json::Value;
use std::collections::BTreeMap;
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, PoisonError, RwLock};
use store::view::View;
use tokio::sync::Notify;

/// The resource name of CustomResourceDefinitions.
pub(crate) const DEFINITIONS: &str = "customresourcedefinitions.apiextensions.k8s.io";

/// Clients cannot choose watch ids, so the hasher needs no random keys.
type WatchIdHasher = BuildHasherDefault<DefaultHasher>;

/// The dependencies of an API server.
#[derive(Clone)]
pub struct ServerConfig {
    pub member: Member,
    /// `None`: logs and exec return 503.
    pub nodes: Option<Arc<dyn Nodes>>,
    /// `None`: `/rutter/v1/` is not served.
    pub operator: Option<Arc<dyn Operator>>,
    /// `None`: `metrics.k8s.io` is not served.
    pub metrics: Option<Arc<dyn MetricsSource>>,
    pub authentication: AuthenticationConfig,
    /// `None`: no audit log. The Raft log still records the author of each write.
    pub audit: Option<AuditConfig>,
}

impl ServerConfig {
    /// A configuration without node streams, administration, resource metrics or audit log.
    #[must_use]
    pub fn new(member: Member) -> Self {
        Self {
            member,
            nodes: None,
            operator: None,
            metrics: None,
            authentication: AuthenticationConfig::default(),
            audit: None,
        }
    }
}

pub(crate) struct ServerState {
    pub config: ServerConfig,
    pub authenticators: TokenAuthenticators,
    /// The kinds of the current view and of recently read past views, most recently built first.
    served: RwLock<Vec<Arc<ServedKinds>>>,
    pub rbac: RbacAuthorizer,
    pub flows: FlowClassifier,
    /// The resource of each open watch.
    watches: DashMap<u64, Arc<str>, WatchIdHasher>,
    pub encoded_events: EncodedEventCache,
    watch_ids: AtomicU64,
    stopping: AtomicBool,
    stop: Notify,
    pub metrics: Metrics,
    pub in_flight: Arc<MaxInFlight>,
    /// Views that clients are paging through, by revision, with the time of last use.
    pages: Mutex<BTreeMap<Revision, (rt::Instant, Arc<View>)>>,
}

/// The kinds for one set of CustomResourceDefinitions, with their cached discovery and OpenAPI
/// documents.
pub(crate) struct ServedKinds {
    /// Revisions of the definitions that `kinds` was made from, hashed.
    fingerprint: u64,
    pub kinds: Arc<KindRegistry>,
    documents: Mutex<BTreeMap<String, Bytes>>,
}

impl ServedKinds {
    fn new(fingerprint: u64, kinds: KindRegistry) -> Self {
        Self { fingerprint, kinds: Arc::new(kinds), documents: Mutex::default() }
    }

    /// Returns the JSON document `name`, building it on first use.
    pub(crate) fn document(
        &self,
        name: &str,
        make: impl FnOnce(&KindRegistry) -> Option<Value>,
    ) -> Option<Bytes> {
        self.cached_bytes(name, |kinds| make(kinds).map(|value| json_line(&value)))
    }

    /// As `document`, for any format.
    pub(crate) fn cached_bytes(
        &self,
        name: &str,
        make: impl FnOnce(&KindRegistry) -> Option<Bytes>,
    ) -> Option<Bytes> {
        let documents = || self.documents.lock().unwrap_or_else(PoisonError::into_inner);
        let known = documents().get(name).cloned();
        if known.is_some() {
            return known;
        }
        // Building can be slow, so do it without the lock. If two requests race, the first result
        // is kept.
        let made = make(&self.kinds)?;
        Some(documents().entry(name.to_owned()).or_insert(made).clone())
    }
}

impl ServerState {
    #[must_use]
    pub fn new(config: ServerConfig) -> Self {
        Self {
            authenticators: TokenAuthenticators::new(&config.member, &config.authentication),
            config,
            served: RwLock::default(),
            rbac: RbacAuthorizer::default(),
            flows: FlowClassifier::default(),
            watches: DashMap::with_hasher_and_shard_amount(WatchIdHasher::default(), WATCH_SHARDS),
            encoded_events: EncodedEventCache::default(),
            watch_ids: AtomicU64::new(0),
            stopping: AtomicBool::new(false),
            stop: Notify::new(),
            metrics: Metrics::default(),
            in_flight: Arc::default(),
            pages: Mutex::default(),
        }
    }

    #[must_use]
    pub fn member(&self) -> &Member {
        &self.config.member
    }

    /// The kinds served in `view`.
    #[must_use]
    pub fn kinds(&self, view: &View) -> Arc<KindRegistry> {
        self.served(view).kinds.clone()
    }

    /// The kinds served in `view`. They are rebuilt when a definition changes, so a new kind is
    /// available as soon as its write is applied.
    #[must_use]
    pub(crate) fn served(&self, view: &View) -> Arc<ServedKinds> {
        static PARTS: LazyLock<Key> = LazyLock::new(parts::key);
        let parts = view.get_key(&PARTS);
        let fingerprint = fingerprint(view, parts);
        let find = |cached: &[Arc<ServedKinds>]| {
            cached.iter().find(|served| served.fingerprint == fingerprint).cloned()
        };
        if let Some(known) = find(&self.served.read().unwrap_or_else(PoisonError::into_inner)) {
            return known;
        }
        let custom = view.list(DEFINITIONS, None).flat_map(|definition| {
            let definition = definition.value();
            // Skip definitions that are invalid or not established (their names conflict).
            let kinds =
                names::established(&definition).then(|| api::kinds::custom::from_crd(&definition));
            kinds.and_then(Result::ok).unwrap_or_default()
        });
        let mut kinds: Vec<_> = custom.collect();
        if self.config.metrics.is_some() && Part::Metrics.choice(parts) == Choice::Builtin {
            kinds.retain(|kind| &*kind.group != api::usage::GROUP);
            kinds.extend(api::usage::kinds());
        }
        let made = Arc::new(ServedKinds::new(
            fingerprint,
            KindRegistry::new(kinds.into_iter().map(Arc::new)),
        ));
        let mut cached = self.served.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = find(&cached) {
            // Another request was faster; its documents are kept.
            return known;
        }
        cached.insert(0, made.clone());
        cached.truncate(KIND_REGISTRIES_MAX);
        made
    }

    /// Caches a view for the next pages of a list. Evicts the least recently used view.
    pub(crate) fn keep_page(&self, view: &Arc<View>) {
        let mut pages = self.pages.lock().unwrap_or_else(PoisonError::into_inner);
        pages.insert(view.revision(), (rt::now(), view.clone()));
        let oldest = pages
            .iter()
            .min_by_key(|(_, (last_used, _))| *last_used)
            .map(|(revision, _)| *revision);
        if let Some(oldest) = oldest.filter(|_| pages.len() > PAGED_VIEWS_MAX) {
            pages.remove(&oldest);
        }
    }

    #[must_use]
    pub(crate) fn page(&self, revision: Revision) -> Option<Arc<View>> {
        let mut pages = self.pages.lock().unwrap_or_else(PoisonError::into_inner);
        let (last_used, view) = pages.get_mut(&revision)?;
        *last_used = rt::now();
        Some(view.clone())
    }

    /// Registers an open watch until the guard is dropped.
    ///
    /// # Errors
    /// 429 if there are too many.
    pub(crate) fn enter_watch(self: &Arc<Self>, resource: Arc<str>) -> Result<WatchGuard, Status> {
        if self.watches.len() >= WATCHES_MAX {
            let mut status = Status::new(
                429,
                "TooManyRequests",
                format!("this member already serves {WATCHES_MAX} watches"),
            );
            status.retry_after_seconds = 1;
            return Err(status);
        }
        let id = self.watch_ids.fetch_add(1, Ordering::Relaxed);
        self.watches.insert(id, resource);
        Ok(WatchGuard { state: self.clone(), id })
    }

    /// Open watches by resource.
    #[must_use]
    pub(crate) fn open_watches(&self) -> BTreeMap<Arc<str>, u64> {
        let mut counts = BTreeMap::new();
        for entry in &self.watches {
            *counts.entry(entry.value().clone()).or_insert(0) += 1;
        }
        counts
    }

    /// Ends all watches and other long-running requests.
    pub fn end_streams(&self) {
        self.stopping.store(true, Ordering::SeqCst);
        self.stop.notify_waiters();
    }

    #[must_use]
    pub fn stopping(&self) -> bool {
        self.stopping.load(Ordering::SeqCst)
    }

    /// Waits until the server stops.
    pub(crate) async fn stopped(&self) {
        let notified = self.stop.notified();
        let mut notified = std::pin::pin!(notified);
        // Enabled before the flag is read, so that a stop between the two is not missed.
        notified.as_mut().enable();
        if !self.stopping() {
            notified.await;
        }
    }
}

/// Unregisters a watch when dropped.
pub(crate) struct WatchGuard {
    state: Arc<ServerState>,
    id: u64,
}

impl Drop for WatchGuard {
    fn drop(&mut self) {
        self.state.watches.remove(&self.id);
    }
}

const FINGERPRINT_START: u64 = 0xcbf2_9ce4_8422_2325;

/// FNV-1a over the revisions of all definitions and of the ConfigMap `parts`: a revision belongs to
/// one change of one object.
fn fingerprint(view: &View, parts: Option<&Arc<Object>>) -> u64 {
    view.list(DEFINITIONS, None).chain(parts).fold(FINGERPRINT_START, |hash, definition| {
        (hash ^ definition.revision.0).wrapping_mul(0x0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::command::{Change, Command, CommandId, Condition, Write};
    use serde_json::json;

    #[tokio::test]
    async fn kinds_of_past_and_current_views_are_both_cached() {
        let state = ServerState::new(ServerConfig::new(Member::standalone()));
        let past = state.member().view();
        let definition = json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": "boats.rutter.dev"},
        });
        let body = api::kinds::body(DEFINITIONS, &definition).expect("a body");
        let key = model::object::key::Key::new(DEFINITIONS, "", "boats.rutter.dev");
        let writes = vec![Write { key, condition: Condition::Absent, change: Change::Put(body) }];
        let (actor, agent, note) = ("test".into(), "test".into(), "".into());
        let (cause, read, id) = (Revision(0), Revision(0), CommandId(1));
        state
            .member()
            .submit(Command { id, actor, agent, cause, read, note, writes })
            .await
            .expect("it is written");
        let present = state.member().view();
        let (old, new) = (state.served(&past), state.served(&present));
        assert!(!Arc::ptr_eq(&old, &new));
        assert!(
            Arc::ptr_eq(&old, &state.served(&past)) && Arc::ptr_eq(&new, &state.served(&present))
        );
    }
}
