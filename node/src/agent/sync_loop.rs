//! The agent's event loop (kubelet: `syncLoop`). It turns the member's messages and the runtime's
//! changes into pod actions and status reports. `pod::plan` decides the actions and `pod::status`
//! the status. The loop only passes each event to the parts that it concerns.
//!
//! The loop never waits for the runtime, the network or a disk: its handlers are not `async`. Each
//! such call runs in its own task and returns as a [`LoopEvent`], so a call that hangs delays only
//! the pod that needs it.
//!
//! # The sync of a pod
//!
//! 1. Something concerns the pod: its object changes, the runtime announces a change, an action
//!    ends, or a timer is due. Each of these only requests a *listing* of the pod's containers.
//! 2. The listing arrives, and replaces the pod's observed state.
//! 3. `sync_pod` starts the actions of the plan, and reports the status.
//! 4. The end of each action leads back to step 1, until the plan is empty.
//!
//! The plan depends on the state and not on the event, and each pod is also listed periodically. So
//! a missed change of a container only causes a delay.
//!
//! # What must stay true
//!
//! - The result of an action counts only together with a listing that began after it. Otherwise a
//!   container could start twice (`listing.rs`).
//! - A decision that needs all pods of the node waits for a *bookmark*, the member's message that
//!   it has sent all changes up to a revision. Such decisions are the admission of new pods and the
//!   removal of orphans.
//! - `next_timer` names only work that `run_timers` can start, or the loop would spin.
use super::actions::{ActionResult, PodInterfaces};
use super::clock;
use super::consumption::EvictionEvent;
use super::context::NodeContext;
use super::events::Event;
use super::eviction_manager::EvictionManager;
use super::fact_sampler::FactSampler;
use super::health::HealthUpdate;
use super::known_members::KnownMembers;
use super::loop_event::LoopEvent;
use super::machine::Machine;
use super::network_sync::{Applied, NetworkInterfaces, NetworkPart, NetworkSync};
use super::object_cache::ObjectKey;
use super::offline::StateFiles;
use super::orphans::Orphans;
use super::pod_manager::PodManager;
use super::pod_state::PodState;
use super::pressure::ResourceMeter;
use super::registration::Registration;
use super::restored::Restored;
use super::saved_state::SavedState;
use super::state_file_sync::{FollowUp, StateFileSync};
use super::status_manager::StatusManager;
use super::usage::UsageReporter;
use super::volume_manager::{self, VolumeManager};
use super::{health, network_worker, orphan_worker, pod_worker, shutdown};
use crate::limits::{RELIST_EVERY, SHUTDOWN_CHECK_EVERY};
use crate::runtime::{RuntimeError, SandboxView};
use api::parts::{Choice, Part};
use api::typed::AnyObject;
use api::typed::core_v1::{Node, Pod};
use messages::{FromNode, IssuedToken, ToNode};
use model::revision::Millis;
use rt::IgnoreError as _;
use std::collections::BTreeSet;
use std::panic::resume_unwind;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::mpsc::{self, Receiver, Sender, UnboundedReceiver, UnboundedSender};

/// The state of a running agent. Only the loop's task touches it, so it needs no locks.
pub(crate) struct SyncLoop {
    context: NodeContext,
    pods: PodManager,
    statuses: StatusManager,
    volumes: VolumeManager,
    network: NetworkSync,
    state_file: StateFileSync,
    registration: Registration,
    orphans: Orphans,
    usage: UsageReporter,
    evictions: EvictionManager,
    facts: FactSampler,
    pod_events: UnboundedReceiver<(String, Event)>,
    /// Requests a new list of images.
    relist_images: Sender<()>,
    /// The cache was filled from the state file.
    restored: bool,
    /// A session has started. Unacknowledged reports are sent again when the cache has caught up.
    new_session: bool,
}

impl SyncLoop {
    /// Creates the loop. It also starts the health checks and the sampling of usage, which end with
    /// the loop.
    #[must_use]
    pub(crate) fn new(
        interfaces: Arc<PodInterfaces>,
        network: NetworkInterfaces,
        machine: Machine,
        meter: Arc<dyn ResourceMeter>,
        state_files: StateFiles,
        outbox: Sender<FromNode>,
        events: UnboundedSender<LoopEvent>,
    ) -> Self {
        let usage = UsageReporter::start(interfaces.runtime.clone(), meter.clone(), outbox.clone());
        let sender = events.clone();
        let send = move |update| sender.send(LoopEvent::Health(update)).is_ok();
        let evictions = EvictionManager::new(meter.clone(), clock::now());
        let facts = FactSampler::new(meter.clone(), clock::now());
        let relist_images =
            health::start_checks(&interfaces.runtime, meter, machine.resources.clone(), send);

        let (pod_event_sender, pod_events) = mpsc::unbounded_channel();
        let context = NodeContext::new(interfaces, machine, outbox, events, pod_event_sender);
        Self {
            pods: PodManager::default(),
            statuses: StatusManager::new(&context),
            volumes: VolumeManager::default(),
            network: NetworkSync::new(network, &context.interfaces.node, &context.machine),
            state_file: StateFileSync::new(state_files),
            registration: Registration::default(),
            orphans: Orphans::default(),
            context,
            usage,
            evictions,
            facts,
            pod_events,
            relist_images,
            restored: false,
            new_session: false,
        }
    }

    /// Runs until the future is dropped, which affects no pod, or until the pods have stopped for
    /// the machine's shutdown. Stores the cache's revision in `revision`.
    pub(crate) async fn run(
        mut self,
        mut events: UnboundedReceiver<LoopEvent>,
        mut inbox: Receiver<ToNode>,
        revision: Arc<AtomicU64>,
        members: KnownMembers,
    ) {
        self.state_file.start(&self.context);
        let mut timer = rt::sleep(Duration::ZERO);
        loop {
            // Wait for one input. The sources are polled in a fixed order, so a simulated run
            // repeats exactly. The timer yields `None`, because it only has to wake the loop.
            let next = std::future::poll_fn(|task| {
                if let Poll::Ready(Some((uid, event))) = self.pod_events.poll_recv(task) {
                    return Poll::Ready(Some(LoopEvent::PodEvent(uid, event)));
                }
                // Results come before messages, because they free resources that new pods may need.
                if let Poll::Ready(Some(event)) = events.poll_recv(task) {
                    return Poll::Ready(Some(event));
                }
                if let Poll::Ready(Some(message)) = inbox.poll_recv(task) {
                    return Poll::Ready(Some(LoopEvent::Message(message)));
                }
                Pin::new(&mut timer).poll(task).map(|()| None)
            });
            match next.await {
                Some(LoopEvent::Message(ToNode::Members { links, .. })) => members.learn(links),
                Some(event) => self.handle(event),
                None => {}
            }
            revision.store(self.context.cache.revision, Ordering::SeqCst);

            // Due work runs after every input and not only after the timer, because the input may
            // have made work due, and because a busy loop never gets to poll its timer.
            let now = clock::now();
            self.run_timers(now);
            let saves = &self.state_file.saves;
            if shutdown::advance(self.has_objects(), saves, &mut self.pods, &self.context, now) {
                return tracing::info!("the shutdown of the pods has ended; exiting");
            }
            timer.reset(rt::now().after(self.next_timer(now).since(now)));
        }
    }

    /// Returns whether the cache is complete, though perhaps outdated.
    fn has_objects(&self) -> bool {
        self.context.cache_synced || self.restored
    }

    /// Returns the time of the next timer. Work that cannot start yet is left out, because the loop
    /// would spin on it.
    fn next_timer(&self, now: Millis) -> Millis {
        let pods = self.pods.iter().map(|state| state.sync_at);
        let register = self.registration.next_update(&self.context);
        let network = if self.has_objects() { self.network.next_update() } else { None };
        let cleanup = if self.has_objects() { self.orphans.next_search() } else { None };
        let longest =
            self.context.shutting_down_since.map_or(RELIST_EVERY, |_| SHUTDOWN_CHECK_EVERY);
        let others = [register, network, cleanup, self.facts.next_sample()];
        pods.chain(others.into_iter().flatten()).fold(now + longest, Millis::min)
    }

    /// Starts all work that is due. The state file and the network wait for a complete cache,
    /// because a partial one would remove what an earlier agent has written.
    fn run_timers(&mut self, now: Millis) {
        self.state_file.end_interrupted(&mut self.pods, &self.context);
        self.volumes.run_checks(&mut self.pods, &mut self.context, now);
        self.facts.start_due(&self.pods, &self.context, now);
        if volume_manager::update_in_use(&self.pods, &mut self.context, now) {
            self.registration.update_now();
        }
        self.registration.send_due(&self.network, &self.context, now);
        if self.has_objects() {
            let follow_up = self.state_file.sync(&self.pods, &mut self.context, now);
            self.follow_up(follow_up);
            network_worker::start_updates(&mut self.network, &self.pods, &mut self.context, now);
        }
        if self.has_objects() && self.orphans.begin_search(now) {
            orphan_worker::list(&self.pods, &self.context);
        }
        self.pods.wake_successors(&self.orphans, &self.context);
        for state in self.pods.iter_mut().filter(|state| state.sync_at <= now) {
            pod_worker::request_sync(state, &self.context);
        }
    }

    /// Passes an event to the parts that it concerns. Handlers only change the loop's state and
    /// start tasks, so no event can delay the next one. A result for a pod that has left the node
    /// meanwhile is dropped.
    fn handle(&mut self, event: LoopEvent) {
        match event {
            // A task that has panicked sends no result, for which the loop would wait for ever.
            LoopEvent::Panicked(payload) => resume_unwind(payload),
            LoopEvent::Connected => self.context.outbox.connected = true,
            LoopEvent::Disconnected => {
                // Pods keep running. Only the work that needs a member or current objects pauses.
                self.context.outbox.connected = false;
                self.statuses.has_current_pods = false;
                self.volumes.set_cache_current(false);
                self.registration.stop();
            }
            LoopEvent::Moved(address) => {
                // The address is part of the Node, of the network's rules and of each pod's status.
                self.registration.update_now();
                network_worker::follow(
                    address,
                    &mut self.network,
                    &mut self.pods,
                    &mut self.context,
                );
                self.statuses.set_host_ips(self.context.machine.ips());
            }
            LoopEvent::Message(message) => self.handle_message(message),
            // The header identifies the cluster's newest key for service account tokens.
            LoopEvent::TokenHeader(header) => self.pods.renew_tokens(&header, &mut self.context),
            // These events concern the state file, with which the agent can start without a member.
            LoopEvent::Offline(event) => {
                let follow_up = self.state_file.handle(event, &self.context);
                self.follow_up(follow_up);
            }
            LoopEvent::RuntimeChanged(uid) => self.request_sync(&uid),
            LoopEvent::PodListed(uid, listing) => self.handle_listing(&uid, listing),
            LoopEvent::ActionFinished(uid, result) => self.handle_action_result(&uid, result),
            LoopEvent::VolumesRefreshed(uid, result) => self.with_pod(&uid, |state, context| {
                volume_manager::finish_refresh(state, result, context);
            }),
            LoopEvent::VolumesChecked(uid, upkeep) => self.with_pod(&uid, |state, context| {
                volume_manager::finish_check(state, upkeep, context);
            }),
            LoopEvent::CsiDrivers(drivers) => {
                // A pod may have waited for one of these drivers.
                self.registration.set_csi_drivers(drivers, &self.context);
                volume_manager::retry_waiting(&mut self.pods, &self.context);
            }
            LoopEvent::Devices => self.registration.update_soon(),
            LoopEvent::DiskMeasured(uid, usage) => self.with_pod(&uid, |state, context| {
                volume_manager::finish_measurement(state, &usage, context);
            }),
            LoopEvent::LimitsSampled { containers, outputs, conntrack } => {
                self.registration.handle_conntrack(conntrack, &self.context);
                for uid in self.facts.finish(containers, outputs, &mut self.pods) {
                    self.request_sync(&uid);
                }
            }
            LoopEvent::Reclaim(event) => self.volumes.handle(event, &self.context),
            LoopEvent::PodEvent(uid, event) => self.with_pod(&uid, |state, context| {
                context.outbox.record_pod_event(state, &event);
            }),
            LoopEvent::NetworkUpdated(part, result) => self.handle_network_result(part, result),
            LoopEvent::NetworkOutdated => self.network.schedule(&NetworkPart::ALL, clock::now()),
            LoopEvent::Health(update) => self.handle_health(update),
            LoopEvent::Eviction(event) => self.handle_eviction(event),
            LoopEvent::ShutDown => {
                // `run` stops the pods. The Node becomes NotReady at once, so that it gets no more.
                tracing::info!("the machine shuts down; stopping the pods");
                self.context.shutting_down_since = Some(clock::now());
                self.registration.update_now();
            }
            LoopEvent::OrphansListed(listing) => {
                orphan_worker::remove(&mut self.orphans, listing, &self.pods, &self.context);
            }
            LoopEvent::OrphanRemoved(uid, result) => {
                self.orphans.finish_removal(&uid, result, clock::now());
            }
        }
    }

    /// Calls `handler` unless the pod has left the node.
    fn with_pod(&mut self, uid: &str, handler: impl FnOnce(&mut PodState, &mut NodeContext)) {
        if let Some(state) = self.pods.get_mut(uid) {
            handler(state, &mut self.context);
        }
    }

    fn handle_health(&mut self, update: HealthUpdate) {
        if let (HealthUpdate::Resources(reading), true) = (&update, self.has_objects()) {
            self.evictions.handle_reading(reading, &mut self.pods, &mut self.context, clock::now());
        }
        self.registration.handle_health(update);
    }

    fn handle_eviction(&mut self, event: EvictionEvent) {
        if self.evictions.handle(event, &mut self.pods, &mut self.context, clock::now()) {
            self.relist_images.try_send(()).ignore_error("a listing is already requested");
        }
    }

    /// Handles a message of the member. The session and `run` handle those about the connection.
    fn handle_message(&mut self, message: ToNode) {
        let cache = &mut self.context.cache;
        match message {
            ToNode::Welcome { full, cluster_domain, generation, .. } => {
                self.pods.begin_session(generation);
                cache.begin_session(full);
                self.context.defaults.domain = cluster_domain;
                self.new_session = true;
                self.statuses.begin_session(full);
                for state in self.pods.iter_mut() {
                    state.tokens.forget_requests();
                }
            }
            ToNode::Set { .. } | ToNode::Edit { .. } | ToNode::Gone { .. } => {
                if let Some(key) = cache.apply(&self.context.interfaces.node, message) {
                    self.handle_change(&key);
                }
            }
            ToNode::Unchanged { .. } => {
                cache.apply(&self.context.interfaces.node, message);
            }
            ToNode::Batch(messages) => {
                for message in messages {
                    self.handle_message(message);
                }
            }
            ToNode::Through { revision, .. } => self.handle_bookmark(revision),
            ToNode::Reported { id, result, .. } => {
                self.statuses.handle_response(id, result, &mut self.pods);
            }
            ToNode::Token { id, result } => self.handle_token(id, result),
            ToNode::Pong { .. } | ToNode::Elsewhere { .. } => {}
            ToNode::Members { .. } | ToNode::Move { .. } => {}
        }
    }

    /// Handles the member's message that it has sent all changes up to `revision`. The cache is
    /// complete at this moment, so the decisions that need all objects are made here.
    fn handle_bookmark(&mut self, revision: u64) {
        for key in self.context.cache.advance(revision) {
            self.handle_change(&key);
        }
        self.pods.finish_resync(&self.orphans);
        if self.context.cache.needs_resync {
            self.context.outbox.send(FromNode::Resync);
        }
        self.registration.start();
        if !self.context.cache_synced {
            self.context.cache_synced = true;
            self.pods.confirm_restored(&mut self.context);
            self.network.schedule(&NetworkPart::ALL, clock::now());
            self.orphans.schedule_search(Millis::EPOCH);
        }

        self.pods.admit_new_pods(&mut self.context);
        self.pods.resize_pods(&self.context);
        self.volumes.set_cache_current(self.context.outbox.connected);
        self.volumes.reclaim(&self.pods, &self.context);
        self.usage.set_enabled(self.context.cache.choice(Part::Metrics) == Choice::Builtin);

        if std::mem::take(&mut self.new_session) {
            self.statuses.has_current_pods = self.context.outbox.connected;
            self.usage.report_soon();
            for state in self.pods.iter_mut() {
                pod_worker::request_tokens(state, &mut self.context);
                self.statuses.report(state, &mut self.state_file.saves, &mut self.context);
            }
            // A problem may have started while there was no session.
            for part in NetworkPart::ALL {
                self.context.outbox.record_network_events(&self.network, part, &self.context.cache);
            }
        }
    }

    /// Updates what depends on an object that was added to the cache, changed or removed.
    fn handle_change(&mut self, key: &ObjectKey) {
        self.state_file.record_change(key);
        let context = &self.context;
        network_worker::handle_change(key, &mut self.network, context, clock::now());
        if key.resource == Pod::RESOURCE {
            let Some((state, outdated)) = self.pods.apply_change(key, context) else { return };
            if outdated {
                volume_manager::invalidate(state, context);
            }
            return pod_worker::request_sync(state, context);
        }
        if key.resource == Node::RESOURCE && key.name == context.interfaces.node {
            self.registration.handle_node_change(context);
        }
        volume_manager::handle_change(key, &mut self.pods, &mut self.context);
    }

    /// Gives the response to a token request to its pod, whose volumes must then be written again.
    fn handle_token(&mut self, id: u64, response: Result<IssuedToken, String>) {
        let Some(state) = self.pods.iter_mut().find(|state| state.tokens.awaits(id)) else {
            return;
        };
        self.state_file.saves.record_change();
        pod_worker::finish_token_request(state, id, response, &mut self.context);
        volume_manager::invalidate(state, &self.context);
        pod_worker::request_sync(state, &self.context);
    }

    /// Starts the sync of a pod. An unknown pod may be an orphan.
    fn request_sync(&mut self, uid: &str) {
        match self.pods.get_mut(uid) {
            Some(state) => pod_worker::request_sync(state, &self.context),
            None => self.orphans.schedule_search(Millis::EPOCH),
        }
    }

    /// Syncs a pod with its new listing, and starts the next listing if one was requested
    /// meanwhile.
    fn handle_listing(&mut self, uid: &str, listing: Result<Vec<SandboxView>, RuntimeError>) {
        let Some(state) = self.pods.get_mut(uid) else { return };
        let now = clock::now();
        if network_worker::finish_listing(&mut self.network, state, listing, &self.context, now) {
            self.sync_pod(uid, now);
        }
        if self.pods.get(uid).is_some_and(|state| state.listing.is_requested()) {
            self.request_sync(uid);
        }
    }

    /// Starts the pod's next actions and reports its status (kubelet: `SyncPod`).
    fn sync_pod(&mut self, uid: &str, now: Millis) {
        let Some(state) = self.pods.get_mut(uid).filter(|state| state.admission.is_some()) else {
            return;
        };
        match state.pod.clone() {
            Ok(pod) if !state.removed => {
                state.record_termination(now);
                if !state.should_run(now) {
                    self.state_file.saves.record_end(uid);
                }
                if state.needs_plan() {
                    self.pods.start_actions(
                        &pod,
                        &mut self.network.policies,
                        &self.orphans,
                        &mut self.context,
                        now,
                    );
                    self.with_pod(uid, |state, context| volume_manager::refresh(state, context));
                }
            }
            _ if state.deleted => {
                let key = state.key();
                self.pods.remove(uid);
                self.statuses.remove(uid);
                self.restart_returned_pod(&key, uid);
                self.volumes.reclaim(&self.pods, &self.context);
            }
            _ => {}
        }
        self.report_status(uid);
    }

    /// Starts a removed pod again if a recovery has brought its object back.
    fn restart_returned_pod(&mut self, key: &ObjectKey, uid: &str) {
        if self.context.cache.get(key).is_some_and(|pod| Pod::new(pod).metadata().uid() == uid) {
            self.handle_change(key);
            // In a new session, the first bookmark admits the pod.
            if !self.new_session {
                self.pods.admit_new_pods(&mut self.context);
            }
        }
    }

    fn report_status(&mut self, uid: &str) {
        if let Some(state) = self.pods.get_mut(uid) {
            self.statuses.report(state, &mut self.state_file.saves, &mut self.context);
        }
    }

    /// Passes the result of an action to its pod. An unknown pod may be an orphan.
    fn handle_action_result(&mut self, uid: &str, result: ActionResult) {
        match &result {
            ActionResult::Started(_, Ok(())) => self.usage.report_soon(),
            ActionResult::Image(_, Ok(image)) => {
                self.evictions.record_image_use(&image.id, clock::now());
                if image.pulled {
                    self.relist_images.try_send(()).ignore_error("a listing is already requested");
                }
            }
            _ => {}
        }
        match self.pods.get_mut(uid) {
            Some(state) => pod_worker::handle_result(state, result, &self.context),
            None => self.orphans.schedule_search(Millis::EPOCH),
        }
    }

    fn handle_network_result(&mut self, part: NetworkPart, result: Result<Applied, String>) {
        if self.network.finish(part, result, clock::now()) {
            network_worker::report(&self.network, part, &mut self.registration, &mut self.context);
        }
        if part == NetworkPart::Policies {
            network_worker::sync_waiting_pods(&mut self.network, &mut self.pods, &mut self.context);
        }
    }

    fn follow_up(&mut self, follow_up: FollowUp) {
        match follow_up {
            FollowUp::None => {}
            FollowUp::Restore(saved, sandboxes) => self.restore(saved, &sandboxes),
            FollowUp::Report(uids) => {
                for uid in uids {
                    self.report_status(&uid);
                }
            }
        }
    }

    /// Uses the objects of the state file until a member answers.
    fn restore(&mut self, saved: SavedState, sandboxes: &BTreeSet<String>) {
        self.context.defaults.domain = saved.domain;
        self.restored = true;
        for key in self.context.cache.restore(saved.objects) {
            let object = self.context.cache.get(&key).map(AnyObject::new);
            let uid = object.map_or("", |object| object.metadata().uid());
            // A pod without a sandbox has never started, or has been removed.
            if saved.pods.contains_key(uid) && !sandboxes.contains(uid) {
                self.context.cache.remove(&key);
            } else {
                self.handle_change(&key);
            }
        }

        for state in self.pods.iter_mut() {
            state.restored = Some(Restored::new(!saved.has_secrets));
        }
        self.state_file.record_read(saved.pods.keys().cloned().collect(), saved.is_split);
        for (uid, pod) in saved.pods {
            self.with_pod(&uid, |state, _| state.restore(pod));
        }
        self.network.schedule(&NetworkPart::ALL, clock::now());
        self.orphans.schedule_search(Millis::EPOCH);
        tracing::warn!(
            pods = self.pods.iter().count(),
            "no member answers; using the objects of the state file until one does"
        );
    }
}
