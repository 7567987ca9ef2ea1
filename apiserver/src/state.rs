//! The state that all requests share: the member, the served kinds, caches and the open watches.
//!
//! The objects themselves are only in the member's view. The kinds, routes and roles here are
//! caches that are derived from a view, so a restart loses nothing, and members need not share
//! them.
pub mod accesses;
pub(crate) mod consistency;
pub(crate) mod scopes;
pub(crate) mod worker_threads;

use crate::authentication::cluster_keys::{ClusterKeys, SharedKeys};
use crate::authentication::front_proxy::FrontProxy;
use crate::authentication::union::{AuthenticationConfig, TokenAuthenticators};
use crate::authorizers::rbac::RbacAuthorizer;
use crate::discovery::catalog::{Catalog, CatalogCache};
use crate::discovery::openapi::OpenApiQueues;
use crate::discovery::routes::{RouteCache, Routes};
use crate::discovery::served_kinds::{KindCache, ServedKinds};
use crate::encoding::encoded_events::EncodedEventCache;
use crate::encryption::Keys;
use crate::extension::admission::cache::AdmissionCache;
use crate::extension::client::{Address, ExtensionClient};
use crate::extension::conversion_cache::ConversionCache;
use crate::extension::https_client::HttpsExtensionClient;
use crate::flow_control::FlowControl;
use crate::http::console::ConsoleHandler;
use crate::interfaces::audit_sink::AuditConfig;
use crate::interfaces::metrics_source::MetricsSource;
use crate::interfaces::nodes::Nodes;
use crate::interfaces::operator::Operator;
use crate::limits::holder::Holder;
use crate::limits::{
    BUFFERED_BYTES_MAX, CONNECTIONS_MAX, EXTENSION_ANSWERS_BYTES_MAX, PAGED_VIEWS_MAX, TURN,
    WATCH_SHARDS, WATCHES_MAX,
};
use crate::metrics::{Metrics, monitored};
use accesses::AccessRecorder;
use api::kinds::registry::KindRegistry;
use api::status::{Reason, Status};
use api::validation::errors::RuleSet;
use consensus::Member;
use dashmap::DashMap;
use https::body::Budget;
use model::revision::Revision;
use parking_lot::Mutex;
use rt::fair::{Slot, Slots};
use rt::turns::Turns;
use std::collections::BTreeMap;
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use store::view::View;
use tokio::sync::{Notify, Semaphore};
use worker_threads::WorkerThreads;

/// Clients cannot choose watch ids, so the hasher needs no random keys.
type WatchIdHasher = BuildHasherDefault<DefaultHasher>;

/// The resource of each open watch, and its `WatchGuard::is_sending`.
type OpenWatches = DashMap<u64, (Arc<str>, Arc<AtomicBool>), WatchIdHasher>;

/// The dependencies of an API server.
#[derive(Clone)]
pub struct ServerConfig {
    pub member: Member,
    /// `None`: logs and exec return 503.
    pub nodes: Option<Arc<dyn Nodes>>,
    /// Reaches webhooks and aggregated API servers.
    pub extensions: Arc<dyn ExtensionClient>,
    /// `None`: aggregated API servers get no client certificate, and believe no user.
    pub front_proxy: Option<FrontProxy>,
    /// `None`: `/rutter/v1/` is not served.
    pub operator: Option<Arc<dyn Operator>>,
    /// `None`: `metrics.k8s.io` is not served.
    pub metrics: Option<Arc<dyn MetricsSource>>,
    /// `None`: `/console/` is not served.
    pub console: Option<ConsoleHandler>,
    pub authentication: AuthenticationConfig,
    /// `None`: no audit log. The Raft log still records the author of each write.
    pub audit: Option<AuditConfig>,
    /// Collects execs, reads of Secrets and tokens. They reach the log only while it runs.
    pub accesses: Arc<AccessRecorder>,
    /// The keys that encrypt Secrets.
    pub keys: Keys,
    /// Open connections, which clients share fairly.
    pub connections_max: usize,
    /// Open watches, which clients share fairly.
    pub watches_max: usize,
    /// Bytes of request bodies and of unsent responses, which clients share fairly.
    pub buffered_bytes_max: usize,
    /// The names of the admission plug-ins that are off.
    pub disabled_plugins: Vec<String>,
    /// Whether a namespace is created together with its service account and the CA's ConfigMap.
    pub fills_namespaces: bool,
    /// Whether the log is that of `rutter record`. Clients then cannot write.
    pub is_recording: bool,
    /// The rules of validation. Only a server whose objects never run may leave out Rutter's own.
    pub rules: RuleSet,
}

impl ServerConfig {
    /// A configuration without node streams, administration, resource metrics or audit log.
    #[must_use]
    pub fn new(member: Member) -> Self {
        Self {
            extensions: Arc::new(HttpsExtensionClient::new(member.clone(), None)),
            is_recording: member.view().recording().is_some(),
            disabled_plugins: Vec::new(),
            fills_namespaces: true,
            rules: RuleSet::Rutter,
            member,
            nodes: None,
            front_proxy: None,
            operator: None,
            metrics: None,
            console: None,
            authentication: AuthenticationConfig::default(),
            audit: None,
            accesses: Arc::default(),
            keys: Keys::default(),
            connections_max: CONNECTIONS_MAX,
            watches_max: WATCHES_MAX,
            buffered_bytes_max: BUFFERED_BYTES_MAX,
        }
    }
}

/// The state behind all clones of one `ApiServer`.
pub(crate) struct ServerState {
    pub config: ServerConfig,
    /// The keys from the cluster's CA. They begin as those of `config`, and a rotation replaces
    /// them.
    pub keys: SharedKeys,
    pub authenticators: TokenAuthenticators,
    served: KindCache,
    routes: RouteCache,
    catalog: CatalogCache,
    pub openapi: OpenApiQueues,
    pub rbac: RbacAuthorizer,
    pub admission: AdmissionCache,
    pub workers: WorkerThreads,
    /// The memory for the answers of webhooks and aggregated API servers.
    pub extension_answers: Budget<Address>,
    pub flows: FlowControl,
    pub conversions: ConversionCache,
    watches: Arc<OpenWatches>,
    _metrics: rt::monitor::Registration,
    watch_slots: Slots<Holder>,
    pub encoded_events: EncodedEventCache,
    pub listed_items: Arc<crate::encoding::item_cache::ItemCache>,
    watch_ids: AtomicU64,
    stopping: AtomicBool,
    stop: Notify,
    pub metrics: Metrics,
    /// The CPU time of lists and large responses.
    pub turns: Turns<Holder>,
    /// Views that clients are paging through, by revision, with the time of last use.
    pages: Mutex<BTreeMap<Revision, (rt::Instant, Arc<View>)>>,
    pub(crate) forecasts: worker_threads::SharedLimit,
    /// The clients that wait for an answer of the debugger.
    debugger_queues: Mutex<BTreeMap<Holder, Weak<Semaphore>>>,
}

impl ServerState {
    /// Creates the state with empty caches, which requests fill from the view as they need them.
    #[must_use]
    pub fn new(config: ServerConfig) -> Self {
        let ServerConfig { member, authentication, front_proxy, .. } = &config;

        // The authenticators share these keys, so that `set_keys` reaches them after a rotation.
        let keys = SharedKeys::new(ClusterKeys {
            signer: authentication.signer.clone(),
            previous_signer: None,
            authority_pem: authentication.authority_pem.clone(),
            front_proxy: front_proxy.clone(),
            withdrawn: Vec::new(),
        });

        // The monitor counts the blocked watches whenever it is asked, for as long as `_metrics`
        // exists. The webhooks' metrics are declared, so that they are listed before any call.
        let watches = OpenWatches::with_hasher_and_shard_amount(Default::default(), WATCH_SHARDS);
        let watches = Arc::new(watches);
        let open = watches.clone();
        let _metrics = config.member.monitor().register(move |report| {
            // A watch is blocked while its flag `is_sending` is set: it waits for its client.
            let blocked = open.iter().filter(|watch| watch.1.load(Ordering::Relaxed));
            report.count(&monitored::WATCHES_BLOCKED, &[], blocked.count() as u64);
            report.declare(&monitored::WEBHOOK_DURATION);
            report.declare(&monitored::WEBHOOK_FAILED_OPEN);
            report.declare(&monitored::WEBHOOK_REJECTIONS);
        });

        Self {
            authenticators: TokenAuthenticators::new(
                member,
                keys.clone(),
                authentication,
                &config.keys,
            ),
            keys,
            watch_slots: Slots::new(config.watches_max),
            config,
            served: KindCache::default(),
            routes: RouteCache::default(),
            catalog: CatalogCache::default(),
            openapi: OpenApiQueues::default(),
            rbac: RbacAuthorizer::default(),
            admission: AdmissionCache::default(),
            workers: WorkerThreads::default(),
            extension_answers: Budget::new(EXTENSION_ANSWERS_BYTES_MAX),
            flows: FlowControl::default(),
            conversions: ConversionCache::default(),
            watches,
            _metrics,
            encoded_events: EncodedEventCache::default(),
            listed_items: Arc::default(),
            watch_ids: AtomicU64::new(0),
            stopping: AtomicBool::new(false),
            stop: Notify::new(),
            metrics: Metrics::default(),
            turns: Turns::new(TURN),
            pages: Mutex::default(),
            // Only one forecast runs at a time, both in total and in each queue.
            forecasts: worker_threads::SharedLimit::new(1, 1),
            debugger_queues: Mutex::default(),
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
        self.served.of_view(view, self.config.metrics.is_some())
    }

    /// The APIServices of the newest view that name a Service.
    pub(crate) fn routes(&self) -> Arc<Routes> {
        self.routes.current(self.member(), &self.keys)
    }

    pub(crate) fn set_keys(&self, keys: ClusterKeys) {
        self.keys.set(keys);
        self.routes.invalidate();
    }

    /// The served kinds and the aggregated API servers of the newest view.
    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        self.catalog.current(self.served(&self.member().view()), &self.routes())
    }

    /// Returns the semaphore that admits one request of `holder` to the debugger at a time.
    pub(crate) fn debugger_queue(&self, holder: Holder) -> Arc<Semaphore> {
        let mut queues = self.debugger_queues.lock();
        queues.retain(|_, queue| queue.strong_count() > 0);
        if let Some(queue) = queues.get(&holder).and_then(Weak::upgrade) {
            return queue;
        }
        let queue = Arc::new(Semaphore::new(1));
        queues.insert(holder, Arc::downgrade(&queue));
        queue
    }

    /// Caches a view for the next pages of a list. Evicts the least recently used view.
    pub(crate) fn keep_page(&self, view: &Arc<View>) {
        let mut pages = self.pages.lock();
        pages.insert(view.revision(), (rt::now(), view.clone()));
        let oldest = pages
            .iter()
            .min_by_key(|(_, (last_used, _))| *last_used)
            .map(|(revision, _)| *revision);
        if let Some(oldest) = oldest
            && pages.len() > PAGED_VIEWS_MAX
        {
            pages.remove(&oldest);
        }
    }

    /// Returns the view of `revision`, if `keep_page` has kept it.
    #[must_use]
    pub(crate) fn page(&self, revision: Revision) -> Option<Arc<View>> {
        let mut pages = self.pages.lock();
        let (last_used, view) = pages.get_mut(&revision)?;
        *last_used = rt::now();
        Some(view.clone())
    }

    /// Registers an open watch until the guard is dropped.
    ///
    /// # Errors
    /// 429 if there are too many, and `holder` already has its share.
    pub(crate) fn enter_watch(
        self: &Arc<Self>,
        holder: Holder,
        resource: Arc<str>,
    ) -> Result<WatchGuard, Status> {
        let Some(slot) = self.watch_slots.acquire_busy(holder) else {
            let message = format!("this member already serves {} watches", self.config.watches_max);
            let mut status = Status::new(429, Reason::TooManyRequests, message);
            status.retry_after_seconds = 1;
            return Err(status);
        };
        let id = self.watch_ids.fetch_add(1, Ordering::Relaxed);
        let is_sending = Arc::new(AtomicBool::new(false));
        self.watches.insert(id, (resource, is_sending.clone()));
        Ok(WatchGuard { state: self.clone(), id, slot, is_sending })
    }

    /// Open watches by resource.
    #[must_use]
    pub(crate) fn open_watches(&self) -> BTreeMap<Arc<str>, u64> {
        let mut counts = BTreeMap::new();
        for entry in self.watches.iter() {
            *counts.entry(entry.0.clone()).or_insert(0) += 1;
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
    /// The watch must end if another client takes it.
    pub slot: Slot<Holder>,
    /// The connection has taken a chunk, and has not asked for the next one.
    pub is_sending: Arc<AtomicBool>,
}

impl Drop for WatchGuard {
    fn drop(&mut self) {
        self.state.watches.remove(&self.id);
    }
}
