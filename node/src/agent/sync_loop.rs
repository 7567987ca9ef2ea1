//! The agent's event loop (kubelet: `syncLoop`). It turns the leader's messages and the runtime's
//! changes into pod actions and status reports. `pod::plan` decides the actions and `pod::status`
//! the status.
//!
//! The loop never waits for the runtime, the network or a disk: its handlers are not `async`. Each
//! such call runs in its own task and returns as a [`LoopEvent`], so a call that hangs delays only
//! the pod that needs it.
mod persistent_volumes;
mod save_and_restore;

use super::actions::{self, ActionRequest, ActionResult, PodInterfaces};
use super::claims::Reclaims;
use super::events::{Event, EventRecorder, back_offs};
use super::health::{self, HealthUpdate, NodeHealth};
use super::machine::Machine;
use super::network_sync::{Applied, NetworkInterfaces, NetworkPart, NetworkSync, dns_config_key};
use super::object_cache::{ENDPOINT_SLICES, ObjectCache, ObjectKey, ROUTES};
use super::offline::{OfflineEvent, OfflineState};
use super::orphans::Orphans;
use super::pod_state::PodState;
use super::pressure::ResourceMeter;
use super::resolver::{self, PodDefaults};
use super::usage::UsageReporter;
use super::{node_object, observe};
use crate::limits::{
    MEASURE_EVERY, NODE_STATUS_EVERY, REGISTER_AGAIN, RELIST_EVERY, RELIST_WITHOUT_EVENTS,
};
use crate::network::address::Cidr;
use crate::pod::admission::{self, Rejection, Requests};
use crate::pod::env::Sources;
use crate::pod::plan::{Action, plan};
use crate::pod::spec::Pod;
use crate::pod::status::{self, HostInfo};
use crate::pod::storage::{self, DiskUsage};
use crate::runtime::{RuntimeInfo, SandboxView};
use crate::state_file::StateFile;
use api::kinds::core::pod::references;
use api::parts::{Choice, Part};
use futures::FutureExt as _;
use link::message::{FromNode, ToNode};
use model::injected_bugs::{Bug, injected};
use serde_json::Value;
use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::mpsc::{self, Receiver, Sender, UnboundedReceiver, UnboundedSender};

const PODS: &str = "pods";

/// Everything that can change the loop's state, except time. Pods are named by uid.
pub(crate) enum LoopEvent {
    Connected,
    Disconnected,
    /// A call beside the loop panicked. The loop panics too, because it would otherwise wait for
    /// the result for ever.
    Panicked(Box<dyn Any + Send>),
    Message(ToNode),
    Offline(OfflineEvent),
    /// The runtime announced a change of a pod's sandbox or containers.
    RuntimeChanged(String),
    PodListed(String, Result<Vec<SandboxView>, String>),
    ActionFinished(String, ActionResult),
    VolumesRefreshed(String, Result<(), String>),
    /// The first problem of a pod's PersistentVolumes.
    VolumesChecked(String, Option<String>),
    VolumeReclaimed(Value, Result<(), String>),
    DiskMeasured(String, DiskUsage),
    /// An action recorded a Kubernetes Event.
    PodEvent(String, Event),
    NetworkUpdated(NetworkPart, Result<Applied, String>),
    Health(HealthUpdate),
    /// The pods that have a sandbox or volumes here and were unknown when the search began.
    OrphansListed(Result<BTreeSet<String>, String>),
    OrphanRemoved(String, Result<(), String>),
}

pub(crate) struct SyncLoop {
    interfaces: Arc<PodInterfaces>,
    runtime: RuntimeInfo,
    machine: Machine,
    defaults: PodDefaults,
    cache: ObjectCache,
    offline: OfflineState,
    /// By uid.
    pods: BTreeMap<String, PodState>,
    orphans: Orphans,
    reclaims: Reclaims,
    network: NetworkSync,
    health: NodeHealth,
    usage: UsageReporter,
    recorder: EventRecorder,
    outbox: Sender<FromNode>,
    events: UnboundedSender<LoopEvent>,
    pod_events: (UnboundedSender<(String, Event)>, UnboundedReceiver<(String, Event)>),
    /// Requests a new list of images.
    relist_images: Sender<()>,
    connected: bool,
    /// A leader has sent all objects at least once. Only then may the agent remove pods that are
    /// not in the cache.
    cache_synced: bool,
    /// A session has started. Unacknowledged reports are sent again when the cache has caught up.
    new_session: bool,
    /// The id of the last report or token request.
    last_request: u64,
    /// The time of the next update of the Node object.
    register_at: Option<u64>,
    /// The time of the next measurement of the pods' disk usage.
    measure_at: u64,
}

impl SyncLoop {
    /// Also starts the health checks, which end with the loop.
    #[must_use]
    pub(crate) fn new(
        interfaces: Arc<PodInterfaces>,
        network: NetworkInterfaces,
        machine: Machine,
        meter: Arc<dyn ResourceMeter>,
        state_file: Arc<dyn StateFile>,
        outbox: Sender<FromNode>,
        events: UnboundedSender<LoopEvent>,
    ) -> Self {
        let sender = events.clone();
        let send = move |update| sender.send(LoopEvent::Health(update)).is_ok();
        let (resolver, memory_bytes) = (machine.resolver.clone(), machine.memory_bytes);
        Self {
            usage: UsageReporter::start(interfaces.runtime.clone(), meter.clone(), outbox.clone()),
            relist_images: health::start_checks(&interfaces.runtime, meter, send),
            runtime: interfaces.runtime.info(),
            network: NetworkSync::new(network, &interfaces.node, &machine.ip),
            interfaces,
            machine,
            defaults: PodDefaults { resolver, memory_bytes, ..PodDefaults::default() },
            cache: ObjectCache::default(),
            offline: OfflineState::new(state_file),
            pods: BTreeMap::new(),
            orphans: Orphans::default(),
            reclaims: Reclaims::default(),
            health: NodeHealth::default(),
            recorder: EventRecorder::default(),
            outbox,
            events,
            pod_events: mpsc::unbounded_channel(),
            connected: false,
            cache_synced: false,
            new_session: false,
            last_request: 0,
            register_at: None,
            measure_at: 0,
        }
    }

    /// Runs until the future is dropped, which affects no pod. Stores the cache's revision in
    /// `revision`.
    pub(crate) async fn run(
        mut self,
        mut events: UnboundedReceiver<LoopEvent>,
        mut inbox: Receiver<ToNode>,
        revision: Arc<AtomicU64>,
    ) {
        self.wait_for_leader(0);
        let mut timer = rt::sleep(Duration::ZERO);
        loop {
            let next = std::future::poll_fn(|context| {
                if let Poll::Ready(Some((uid, event))) = self.pod_events.1.poll_recv(context) {
                    return Poll::Ready(Some(LoopEvent::PodEvent(uid, event)));
                }
                // Results come before messages, because they free resources that new pods may need.
                if let Poll::Ready(Some(event)) = events.poll_recv(context) {
                    return Poll::Ready(Some(event));
                }
                if let Poll::Ready(Some(message)) = inbox.poll_recv(context) {
                    return Poll::Ready(Some(LoopEvent::Message(message)));
                }
                Pin::new(&mut timer).poll(context).map(|()| None)
            });
            if let Some(event) = next.await {
                self.handle(event);
            }
            revision.store(self.cache.revision, Ordering::SeqCst);
            let now = rt::wall().0;
            self.run_timers(now);
            timer.reset(
                rt::now().after(Duration::from_millis(self.next_timer(now).saturating_sub(now))),
            );
        }
    }

    /// Runs a call in its own task, where it may hang or block, and sends its result to the loop.
    fn spawn(&self, name: &'static str, call: impl Future<Output = LoopEvent> + Send + 'static) {
        let events = self.events.clone();
        rt::spawn_may_block(name, async move {
            // If the agent has stopped, the next one finds the effect in the runtime.
            let _ = events.send(
                AssertUnwindSafe(call).catch_unwind().await.unwrap_or_else(LoopEvent::Panicked),
            );
        });
    }

    /// The time of the next timer. Work that cannot start yet is left out, because the loop would
    /// spin on it.
    fn next_timer(&self, now: u64) -> u64 {
        let pods = self.pods.values().map(|state| state.sync_at);
        let register = self.register_at.filter(|_| self.connected);
        let network = self.network.next_update().filter(|_| self.has_objects());
        let cleanup = self.orphans.next_search().filter(|_| self.cache_synced);
        pods.chain(register).chain(network).chain(cleanup).fold(now + RELIST_EVERY, u64::min)
    }

    fn run_timers(&mut self, now: u64) {
        if self.measure_at <= now {
            self.measure_disk_usage(now);
            self.check_volumes();
        }
        if self.connected && self.register_at.is_some_and(|at| at <= now) {
            self.register(now);
        }
        if self.has_objects() {
            self.sync_state_file(now);
            while let Some(part) = self.network.begin_due(now) {
                let update =
                    self.network.update(part, &self.cache, self.pod_range(), &self.defaults.domain);
                self.spawn(
                    part.name(),
                    async move { LoopEvent::NetworkUpdated(part, update.await) },
                );
            }
        }
        if self.cache_synced && self.orphans.begin_search(now) && !injected(Bug::OrphansNotRemoved)
        {
            self.list_orphans();
        }
        for uid in self.select_pods(|state| state.sync_at <= now) {
            self.request_sync(&uid);
        }
    }

    fn handle(&mut self, event: LoopEvent) {
        match event {
            LoopEvent::Panicked(payload) => resume_unwind(payload),
            LoopEvent::Connected => self.connected = true,
            LoopEvent::Disconnected => {
                (self.connected, self.reclaims.current, self.register_at) = (false, false, None)
            }
            LoopEvent::Message(message) => self.handle_message(message),
            LoopEvent::Offline(event) => self.handle_offline(event),
            LoopEvent::RuntimeChanged(uid) => self.request_sync(&uid),
            LoopEvent::PodListed(uid, listing) => self.handle_listing(&uid, listing),
            LoopEvent::ActionFinished(uid, result) => {
                if matches!(&result, ActionResult::Started(_, Ok(()))) {
                    self.usage.report_soon();
                }
                if matches!(&result, ActionResult::Image(_, Ok(image)) if image.pulled) {
                    // A full channel means that a listing is already requested.
                    let _ = self.relist_images.try_send(());
                }
                if let Some(state) = self.pods.get_mut(&uid) {
                    state.listing.defer(result);
                }
                self.request_sync(&uid);
            }
            LoopEvent::VolumesRefreshed(uid, result) => self.handle_refreshed_volumes(&uid, result),
            LoopEvent::VolumesChecked(uid, problem) => self.report_volume_problem(&uid, problem),
            LoopEvent::VolumeReclaimed(volume, result) => self.report_reclaimed(&volume, result),
            LoopEvent::DiskMeasured(uid, usage) => self.evict_if_over_limit(&uid, &usage),
            LoopEvent::PodEvent(uid, event) => self.record_pod_event(&uid, &event),
            LoopEvent::NetworkUpdated(part, result) => {
                if self.network.finish(part, result, rt::wall().0) && self.connected {
                    self.register_at = part.condition().map_or(self.register_at, |_| Some(0));
                    self.record_network_event(part);
                }
            }
            LoopEvent::Health(update) => {
                if self.health.apply(update) {
                    self.register_at =
                        self.register_at.map(|at| at.min(rt::wall().0 + REGISTER_AGAIN));
                }
            }
            LoopEvent::OrphansListed(listing) => self.remove_orphans(listing),
            LoopEvent::OrphanRemoved(uid, result) => {
                self.orphans.finish_removal(&uid, result, rt::wall().0)
            }
        }
    }

    fn handle_message(&mut self, message: ToNode) {
        match message {
            ToNode::Welcome { full, cluster_domain, .. } => {
                self.defaults.domain = cluster_domain;
                self.cache.begin_session(full);
                self.new_session = true;
                if !injected(Bug::StatusNotResent) {
                    self.pods.values_mut().for_each(PodState::send_again);
                }
                self.pods.values_mut().for_each(|state| state.tokens.forget_requests());
            }
            ToNode::Set { resource, object } => match self.cache.insert(resource, object.get()) {
                Ok(key) => self.handle_change(&key),
                Err(error) => {
                    tracing::warn!(error, "cannot parse an object from the leader; ignoring it")
                }
            },
            ToNode::Gone { resource, namespace, name } => {
                let key = ObjectKey { resource, namespace, name };
                self.cache.remove(&key);
                self.handle_change(&key);
            }
            ToNode::Through { revision } => self.handle_bookmark(revision),
            ToNode::Reported { id, result, .. } => {
                let (now, error) = (rt::wall().0, result.err().unwrap_or_default());
                self.pods.values_mut().for_each(|state| state.handle_response(id, &error, now));
            }
            ToNode::Token { id, result } => match result {
                Ok(issued) => self.handle_token(id, Ok((issued.token, issued.expires.0))),
                Err(error) => self.handle_token(id, Err(&error)),
            },
            ToNode::Pong { .. } | ToNode::Elsewhere { .. } => {}
        }
    }

    /// The leader has sent all changes up to `revision`.
    fn handle_bookmark(&mut self, revision: u64) {
        for key in self.cache.advance(revision) {
            self.handle_change(&key);
        }
        self.register_at.get_or_insert(0);
        if !std::mem::replace(&mut self.cache_synced, true) {
            self.network.schedule(&NetworkPart::ALL, rt::wall().0);
            self.orphans.schedule_search(0);
        }
        self.admit_new_pods();
        self.resize_pods();
        self.reclaims.current = self.connected;
        self.reclaim_volumes();
        self.usage.set_enabled(self.cache.choice(Part::Metrics) == Choice::Builtin);
        if std::mem::take(&mut self.new_session) {
            self.usage.report_soon();
            for uid in self.select_pods(|_| true) {
                self.request_tokens(&uid);
                self.report_status(&uid);
            }
            // A problem may have started while there was no session.
            NetworkPart::ALL.into_iter().for_each(|part| self.record_network_event(part));
        }
    }

    /// An object in the cache was added, changed or removed.
    fn handle_change(&mut self, key: &ObjectKey) {
        self.offline.saves.record_change();
        let now = rt::wall().0;
        match key.resource.as_str() {
            PODS => self.handle_pod_change(key),
            "services" | ENDPOINT_SLICES => {
                self.network.schedule(&[NetworkPart::Services, NetworkPart::Dns], now)
            }
            ROUTES => self.network.schedule_routes(&self.cache, now),
            "nodes" if key.name == self.interfaces.node => self.handle_node_change(),
            "persistentvolumes" => self.handle_volume_change(key),
            "configmaps" | "secrets" => {
                if *key == dns_config_key() || *key == ObjectKey::parts() {
                    self.network.schedule(&[NetworkPart::Services, NetworkPart::Dns], now);
                }
                let refers_to_it = |state: &PodState| {
                    let pod = self.cache.get(&ObjectKey::new(PODS, &state.namespace, &state.name));
                    pod.is_some_and(|pod| {
                        references::config_maps(pod)
                            .chain(references::secrets(pod))
                            .any(|name| name == key.name)
                    })
                };
                for uid in self
                    .select_pods(|state| state.namespace == key.namespace && refers_to_it(state))
                {
                    self.invalidate_volumes(&uid);
                }
            }
            _ => {}
        }
    }

    fn handle_pod_change(&mut self, key: &ObjectKey) {
        let uid = self
            .cache
            .get(key)
            .and_then(|pod| pod["metadata"]["uid"].as_str())
            .unwrap_or_default()
            .to_owned();
        for other in
            self.select_pods(|state| state.namespace == key.namespace && state.name == key.name)
        {
            if let Some(state) = self.pods.get_mut(&other).filter(|_| other != uid) {
                state.mark_deleted(&rt::wall().rfc3339());
                self.request_sync(&other);
            }
        }
        let Some(object) = self.cache.get(key).filter(|_| !uid.is_empty()) else { return };
        match self.pods.get_mut(&uid).map(|state| state.update(object)) {
            None => _ = self.pods.insert(uid.clone(), PodState::new(object)),
            Some(true) => self.invalidate_volumes(&uid),
            Some(false) => {}
        }
        self.request_sync(&uid);
    }

    fn handle_node_change(&mut self) {
        self.network.schedule(&NetworkPart::ALL, rt::wall().0);
        let Some(node) = self.node() else {
            return tracing::warn!(
                "the Node object was deleted; start the agent with a new token to register again"
            );
        };
        let mut outdated = node_object::has_new_resources(&node["status"]);
        if let Some(cidr) = self.pod_cidr().filter(|_| self.interfaces.network.is_some()) {
            let (interfaces, cidr) = (self.interfaces.clone(), cidr.to_owned());
            rt::blocking("pod CIDR", move || interfaces.set_pod_cidr(&cidr));
            // Answering every change would never end: two updates with different timestamps would
            // trigger each other.
            outdated |= node_object::is_ready(node) != Some(self.not_ready_message().is_none());
            outdated |= injected(Bug::RegistrationRepeated);
        }
        if outdated {
            self.register_at = Some(0);
        }
    }

    /// Admits or rejects new pods, the oldest first. The cache must have all pods of this node.
    fn admit_new_pods(&mut self) {
        let mut new = self.select_pods(|state| state.admission.is_none());
        new.sort_by_key(|uid| {
            self.pods[uid].pod.as_ref().ok().map(|pod| &pod.metadata.creation_timestamp)
        });
        for uid in new {
            let state = &self.pods[&uid];
            let pod = self.cache.get(&ObjectKey::new(PODS, &state.namespace, &state.name));
            let (Some(node), Some(pod)) = (self.node(), pod) else { continue };
            let admission = admission::check(pod, node, &self.allocated_to_others(&uid));
            if let Err(Rejection { reason, message }) = &admission {
                self.record_pod_event(&uid, &Event::warning(reason.clone(), "", message.clone()));
            }
            if let Some(state) = self.pods.get_mut(&uid) {
                state.admission = Some(admission);
            }
            self.request_sync(&uid);
        }
    }

    /// Applies the pending resizes for which the node has enough resources.
    fn resize_pods(&mut self) {
        for uid in self.select_pods(|state| state.pending_resize().is_some()) {
            let (Some(node), Some(requests)) = (self.node(), self.pods[&uid].pending_resize())
            else {
                continue;
            };
            let fits = admission::resize(requests, node, &self.allocated_to_others(&uid));
            if self.pods.get_mut(&uid).is_some_and(|state| state.resize(fits)) {
                self.request_sync(&uid);
            }
        }
    }

    fn allocated_to_others(&self, uid: &str) -> Vec<&Requests> {
        let others =
            self.pods.iter().filter(|(other, state)| *other != uid && state.holds_resources());
        others.map(|(_, state)| &state.requests).collect()
    }

    /// Lists the pod's containers. [`Self::sync_pod`] runs when the listing arrives.
    fn request_sync(&mut self, uid: &str) {
        let sync_at = self.next_relist();
        let Some(state) = self.pods.get_mut(uid) else { return self.orphans.schedule_search(0) };
        if state.admission.is_none() && state.skips_admission() {
            state.admission = Some(Ok(()));
        }
        state.sync_at = sync_at;
        if state.listing.request() {
            let (runtime, uid) = (self.interfaces.runtime.clone(), uid.to_owned());
            self.spawn("pod listing", async move {
                let listing = health::with_timeout(runtime.list(Some(&uid))).await;
                LoopEvent::PodListed(uid, listing)
            });
        }
    }

    fn next_relist(&self) -> u64 {
        rt::wall().0 + if self.runtime.events { RELIST_EVERY } else { RELIST_WITHOUT_EVENTS }
    }

    fn handle_listing(&mut self, uid: &str, listing: Result<Vec<SandboxView>, String>) {
        let (now, sync_at) = (rt::wall().0, self.next_relist());
        let Some(state) = self.pods.get_mut(uid) else { return };
        for result in state.listing.finish(listing.is_ok()) {
            state.finish(result, now);
        }
        state.sync_at = sync_at;
        match listing {
            Ok(views) => {
                let host_ip = (!self.runtime.pod_network).then_some(self.machine.ip.as_str());
                observe::apply_listing(&mut state.observed, &views, host_ip);
                state.record_address();
                if let (None, Ok(pod)) = (&state.status, &state.pod) {
                    observe::restore_probes(&mut state.observed, &pod.status);
                }
                self.sync_pod(uid, now);
            }
            Err(error) => {
                tracing::warn!(
                    pod = state.full_name(),
                    error,
                    "listing the pod's containers failed; will retry"
                );
            }
        }
        if self.pods.get(uid).is_some_and(|state| state.listing.is_requested()) {
            self.request_sync(uid);
        }
    }

    /// Starts the pod's next actions and reports its status (kubelet: `SyncPod`).
    fn sync_pod(&mut self, uid: &str, now: u64) {
        let Some(state) = self.pods.get_mut(uid).filter(|state| state.admission.is_some()) else {
            return;
        };
        let Some(pod) = state.pod.clone().ok().filter(|_| !state.removed) else {
            if state.deleted {
                self.pods.remove(uid);
                self.reclaim_volumes();
            }
            return self.report_status(uid);
        };
        state.record_termination(now);
        if !state.should_run(now) {
            self.offline.saves.record_end(uid);
        }
        if matches!(state.admission, Some(Ok(()))) || pod.metadata.deletion_timestamp.is_some() {
            let plan = plan(&pod, &state.observed, now);
            state.sync_at = state.sync_at.min(plan.wake_at.unwrap_or(u64::MAX));
            let has_tokens = state.tokens.complete(&pod);
            self.request_tokens(uid);
            // Volumes wait for their tokens. The arrival of a token triggers another sync.
            for action in
                plan.actions.into_iter().filter(|action| has_tokens || *action != Action::Volumes)
            {
                self.start_action(uid, &pod, action, now);
            }
            self.refresh_volumes(uid);
        }
        self.report_status(uid);
    }

    fn start_action(&mut self, uid: &str, pod: &Arc<Pod>, action: Action, now: u64) {
        let Some(state) = self.pods.get_mut(uid) else { return };
        state.begin(&action, now);
        let sandbox = state.observed.sandbox.clone().unwrap_or_default();
        let ip = if pod.spec.host_network {
            Some(self.machine.ip.clone())
        } else {
            sandbox.ips.first().cloned()
        };
        let mut sources = self.sources(&self.pods[uid]);
        if action == Action::Volumes {
            sources.persistent_volumes = self.persistent_volumes(&self.pods[uid]);
        }
        let request = ActionRequest {
            pod: pod.clone(),
            action,
            sources,
            defaults: PodDefaults { dns: self.dns_server(), ..self.defaults.clone() },
            pod_cidr: self.pod_cidr().map(str::to_owned),
            previous_address: self.pods[uid].address,
            offline: !self.connected,
            sandbox: sandbox.id,
            ip: ip.unwrap_or_else(|| "127.0.0.1".into()),
            events: self.pod_events.0.clone(),
        };
        let (interfaces, uid) = (self.interfaces.clone(), uid.to_owned());
        self.spawn("pod action", async move {
            LoopEvent::ActionFinished(uid, actions::perform(interfaces, request).await)
        });
    }

    /// Sends the pod's status if it has changed.
    fn report_status(&mut self, uid: &str) {
        let Some(state) = self.pods.get_mut(uid) else { return };
        // Before the first listing, a restarted agent would report running containers as waiting.
        if !self.connected || !self.cache_synced || state.deleted || !state.listing.has_succeeded()
        {
            return;
        }
        let (now, host) = (
            rt::wall().0,
            HostInfo { ip: self.machine.ip.clone(), runtime: self.runtime.scheme.clone() },
        );
        let previous = state.status.as_ref();
        let status = match (&state.pod, &state.admission) {
            _ if state.removed => None,
            (Ok(pod), Some(Err(rejection))) => {
                Some(status::rejected(pod, rejection, previous, now))
            }
            (Ok(pod), _) if status::is_frozen(pod, &state.observed) => Some(status::frozen(pod)),
            (Ok(pod), _) => Some(status::generate(pod, &state.observed, previous, &host, now)),
            (Err(error), _) => {
                Some(previous.cloned().unwrap_or_else(|| status::unreadable(error, &host, now)))
            }
        };
        if let Some(status) = &status {
            for event in back_offs(previous, status) {
                let _ = self.pod_events.0.send((uid.to_owned(), event));
            }
            state.status = Some(status.clone());
        }
        if !state.should_report(status.as_ref(), now)
            || (state.has_new_end() && self.offline.saves.hold_report(uid))
        {
            return;
        }
        self.last_request += 1;
        let (id, namespace, name, uid) =
            (self.last_request, state.namespace.clone(), state.name.clone(), uid.into());
        let message = match status.as_ref().map(serde_json::value::to_raw_value) {
            None => FromNode::Removed { id, namespace, name, uid },
            Some(Ok(status)) => {
                FromNode::Status { id, resource: PODS.into(), namespace, name, uid, status }
            }
            Some(Err(_)) => return,
        };
        // If the outbox is full, the next sync sends the status.
        if self.outbox.try_send(message).is_ok() {
            state.sent = Some((id, status, now));
        }
    }

    /// Requests the service account tokens that are missing or due for renewal.
    fn request_tokens(&mut self, uid: &str) {
        let now = rt::wall().0;
        let Some(state) = self.pods.get_mut(uid) else { return };
        let Some(pod) = state.live_pod().filter(|pod| pod.metadata.deletion_timestamp.is_none())
        else {
            return;
        };
        if let Some(at) = state.tokens.next_due(&pod).filter(|at| *at > now) {
            state.sync_at = state.sync_at.min(at);
        }
        for key in state.tokens.due(&pod, now).into_iter().filter(|_| self.connected) {
            self.last_request += 1;
            let message = FromNode::Token {
                id: self.last_request,
                namespace: state.namespace.clone(),
                pod: state.name.clone(),
                uid: uid.to_owned(),
                audience: key.audience.clone(),
                seconds: key.seconds,
            };
            // If the outbox is full, the next sync sends the request.
            if self.outbox.try_send(message).is_ok() {
                state.tokens.record_request(key, self.last_request, now);
            }
        }
    }

    fn handle_token(&mut self, id: u64, response: Result<(String, u64), &str>) {
        let now = rt::wall().0;
        let mut pods = self.pods.iter_mut();
        let owner = pods.find_map(|(uid, state)| {
            state.handle_token(id, response.clone(), now).then(|| uid.clone())
        });
        let Some(uid) = owner else { return };
        self.offline.saves.record_change();
        if let Err(error) = response
            && !self.pods[&uid].observed.volumes_ready
        {
            self.record_pod_event(&uid, &Event::warning("FailedMount", "", error.to_owned()));
        }
        self.invalidate_volumes(&uid);
        self.request_sync(&uid);
    }

    /// A source of the pod's volume files has changed.
    fn invalidate_volumes(&mut self, uid: &str) {
        if let Some(state) = self.pods.get_mut(uid) {
            state.volumes_stale = true;
        }
        self.refresh_volumes(uid);
    }

    fn refresh_volumes(&mut self, uid: &str) {
        let Some(pod) = self.pods.get_mut(uid).and_then(PodState::begin_volume_refresh) else {
            return;
        };
        let (volumes, sources, uid) =
            (self.interfaces.volumes.clone(), self.sources(&self.pods[uid]), uid.to_owned());
        self.spawn("volume refresh", async move {
            let result = volumes.set_up(&pod, &sources).await;
            LoopEvent::VolumesRefreshed(uid, result.map_err(|error| error.to_string()))
        });
    }

    fn handle_refreshed_volumes(&mut self, uid: &str, result: Result<(), String>) {
        let Some(state) = self.pods.get_mut(uid) else { return };
        state.finish_volume_refresh();
        if let Err(error) = result {
            tracing::warn!(
                pod = state.full_name(),
                error,
                "updating a volume failed; the pod keeps the old files"
            );
            self.record_pod_event(uid, &Event::warning("FailedMount", "", error));
        }
        // The plan starts no container and removes no pod during a refresh.
        self.request_sync(uid);
    }

    /// Measures the pods that have a storage limit.
    fn measure_disk_usage(&mut self, now: u64) {
        self.measure_at = now + MEASURE_EVERY;
        let pods: Vec<Arc<Pod>> =
            self.pods.values_mut().filter_map(PodState::begin_measurement).collect();
        for pod in pods {
            let interfaces = self.interfaces.clone();
            self.spawn("disk usage", async move {
                LoopEvent::DiskMeasured(
                    pod.metadata.uid.clone(),
                    actions::disk_usage(&interfaces, &pod).await,
                )
            });
        }
    }

    fn evict_if_over_limit(&mut self, uid: &str, usage: &DiskUsage) {
        let Some(state) = self.pods.get_mut(uid) else { return };
        state.measuring = false;
        let Some(message) =
            state.pod.as_ref().ok().and_then(|pod| storage::exceeded_limit(pod, usage))
        else {
            return;
        };
        state.observed.evicted = Some(message.clone());
        self.record_pod_event(uid, &Event::warning("Evicted", "", message));
        self.request_sync(uid);
    }

    fn list_orphans(&self) {
        let (interfaces, known) = (self.interfaces.clone(), self.select_pods(|_| true));
        self.spawn("orphan listing", async move {
            LoopEvent::OrphansListed(health::with_timeout(interfaces.runtime.list(None)).await.map(
                |views| {
                    let uids = views
                        .into_iter()
                        .map(|view| view.uid)
                        .chain(interfaces.pods_with_volumes());
                    uids.filter(|uid| !known.contains(uid)).collect()
                },
            ))
        });
    }

    fn remove_orphans(&mut self, listing: Result<BTreeSet<String>, String>) {
        for uid in
            self.orphans.finish_search(listing, |uid| self.pods.contains_key(uid), rt::wall().0)
        {
            let interfaces = self.interfaces.clone();
            self.spawn("orphan removal", async move {
                let result = actions::remove(&interfaces, &uid, None).await;
                LoopEvent::OrphanRemoved(uid, result)
            });
        }
    }

    /// Creates or updates the Node object.
    fn register(&mut self, now: u64) {
        let facts = node_object::NodeFacts {
            name: &self.interfaces.node,
            machine: &self.machine,
            runtime: &self.runtime,
            images: self.health.images.as_deref(),
            not_ready: self.not_ready_message(),
            pressures: &self.health.pressures,
            network: &NetworkPart::ALL.map(|part| (part, self.network.problem(part))),
        };
        let sent = serde_json::value::to_raw_value(&node_object::build(&facts, self.node(), now))
            .is_ok_and(|object| self.outbox.try_send(FromNode::Register { object }).is_ok());
        self.register_at = Some(now + if sent { NODE_STATUS_EVERY } else { REGISTER_AGAIN });
    }

    fn not_ready_message(&self) -> Option<&str> {
        let lacks_cidr = self.runtime.pod_network && self.pod_cidr().is_none();
        self.health.runtime_down.as_deref().or(lacks_cidr.then_some("the node has no podCIDR yet"))
    }

    fn record_pod_event(&mut self, uid: &str, event: &Event) {
        let Some(Ok(pod)) = self.pods.get(uid).filter(|_| self.connected).map(|state| &state.pod)
        else {
            return;
        };
        let object = self.recorder.pod_event(&self.interfaces.node, pod, event, rt::wall().0);
        self.send_event(object);
    }

    fn record_network_event(&mut self, part: NetworkPart) {
        for event in self.network.events(part, &self.cache, &mut self.recorder, rt::wall().0) {
            self.send_event(Some(event));
        }
    }

    fn send_event(&self, object: Option<Value>) {
        if let Some(Ok(object)) = object.as_ref().map(serde_json::value::to_raw_value) {
            // Events are best effort: a full outbox drops them.
            let _ = self.outbox.try_send(FromNode::Event { object });
        }
    }

    /// The uids of the matching pods.
    fn select_pods(&self, matches: impl Fn(&PodState) -> bool) -> Vec<String> {
        self.pods.iter().filter(|(_, state)| matches(state)).map(|(uid, _)| uid.clone()).collect()
    }

    fn sources(&self, state: &PodState) -> Sources {
        Sources {
            tokens: state.tokens.texts(),
            node_name: self.interfaces.node.clone(),
            host_ip: self.machine.ip.clone(),
            pod_ips: state
                .observed
                .sandbox
                .as_ref()
                .map(|sandbox| sandbox.ips.clone())
                .unwrap_or_default(),
            cpu_milli: self.machine.cores * 1_000,
            memory_bytes: self.machine.memory_bytes,
            ..self.cache.sources(&state.namespace)
        }
    }

    /// The DNS server for pods; `None` if they share the host network.
    fn dns_server(&self) -> Option<String> {
        let service = self.cache.get(&ObjectKey::new("services", "kube-system", "kube-dns"));
        resolver::server(service, self.pod_range()).filter(|_| self.runtime.pod_network)
    }

    fn node(&self) -> Option<&Value> {
        self.cache.get(&ObjectKey::new("nodes", "", &self.interfaces.node))
    }

    fn pod_cidr(&self) -> Option<&str> {
        self.node()?["spec"]["podCIDR"].as_str().filter(|cidr| !cidr.is_empty())
    }

    fn pod_range(&self) -> Option<Cidr> {
        Cidr::parse(self.pod_cidr()?).ok()
    }
}
