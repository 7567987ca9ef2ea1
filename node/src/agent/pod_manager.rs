//! The pods of this node, and the decisions that depend on several of them: admission, resizes and
//! the use of claims (kubelet: pod manager, allocation manager).
//!
//! Pods are kept by uid and not by name, because a pod that is still stopping can have the same
//! name as its successor. A pod stays here after the deletion of its object, until its containers
//! and volumes are removed.
use super::context::NodeContext;
use super::events::Event;
use super::object_cache::ObjectKey;
use super::orphans::Orphans;
use super::pod_state::PodState;
use super::policy_sync::PolicySync;
use super::predecessors::{Wait, reason_to_wait};
use super::restored::without_default_token;
use super::volume_requests::{self, Unavailable, VolumeRequests};
use super::{claims, clock, pod_worker};
use crate::limits::ATTACH_WAIT_SILENT;
use crate::pod::action_key::ActionKey;
use crate::pod::admission::{self, Rejection, Requests};
use crate::pod::plan::{Action, plan};
use crate::pod::spec::Pod;
use api::typed::core_v1;
use model::revision::Millis;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Default)]
pub(super) struct PodManager {
    /// The state of each pod, by uid.
    pods: BTreeMap<String, PodState>,
    /// The pods that get no sandbox yet, by uid.
    waiting: BTreeMap<String, Wait>,
    /// The cluster's generation; `None` before the first session.
    generation: Option<u64>,
    /// The generation has grown, and the member has not sent all pods since.
    is_after_recovery: bool,
}

impl PodManager {
    pub(super) fn get(&self, uid: &str) -> Option<&PodState> {
        self.pods.get(uid)
    }

    pub(super) fn get_mut(&mut self, uid: &str) -> Option<&mut PodState> {
        self.pods.get_mut(uid)
    }

    /// Returns all pods, ordered by uid.
    pub(super) fn iter(&self) -> impl Iterator<Item = &PodState> {
        self.pods.values()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut PodState> {
        self.pods.values_mut()
    }

    /// Requests the tokens again that do not begin with `header`.
    pub(super) fn renew_tokens(&mut self, header: &str, context: &mut NodeContext) {
        for state in self.iter_mut() {
            if state.tokens.renew_unless_signed(header) {
                pod_worker::request_tokens(state, context);
            }
        }
    }

    /// Returns the uids of the matching pods.
    pub(super) fn select(&self, matches: impl Fn(&PodState) -> bool) -> Vec<String> {
        self.iter().filter(|state| matches(state)).map(|state| state.uid.clone()).collect()
    }

    pub(super) fn remove(&mut self, uid: &str) {
        self.pods.remove(uid);
        self.waiting.remove(uid);
    }

    /// Records that a member of this generation begins to send all pods.
    pub(super) fn begin_session(&mut self, generation: u64) {
        self.is_after_recovery |= self.generation.is_some_and(|known| known < generation);
        self.generation = self.generation.max(Some(generation));
    }

    /// Records that the member has sent all pods. A pod that vanishes from now on was deleted, and
    /// was not lost in a recovery.
    pub(super) fn finish_resync(&mut self, orphans: &Orphans) {
        self.is_after_recovery = false;
        if orphans.has_searched() {
            self.iter_mut().for_each(|state| state.is_established = true);
        }
    }

    /// Ends the restrictions of the pods from the state file, because a leader has sent all pods.
    pub(super) fn confirm_restored(&mut self, context: &mut NodeContext) {
        for state in self.iter_mut() {
            let Some(restored) = state.restored.take() else { continue };
            // No member could have stored this Event earlier.
            if let Some(wait) = restored.wait
                && !state.deleted
            {
                let message = format!("The pod had to wait for a leader, because {wait}");
                let event = Event::warning("WaitedForLeader", "", message);
                context.outbox.record_pod_event(state, &event);
            }
            pod_worker::request_sync(state, context);
        }
    }

    /// Removes the actions that a pod from the state file must not take, and logs why.
    fn await_leader(&mut self, pod: &Pod, actions: &mut Vec<Action>, context: &NodeContext) {
        let uid = &pod.metadata.uid;
        if self.pods[uid].restored.is_none() {
            return;
        }
        self.note_driver_tokens(uid, context);

        let Some(state) = self.pods.get_mut(uid) else { return };
        let name = state.full_name();
        let PodState { restored: Some(restored), observed, tokens, .. } = state else { return };
        if let Some(reason) = restored.hold_back(actions, pod, observed, tokens, &context.cache) {
            tracing::warn!(pod = name, %reason, "the pod waits for a leader");
        }
    }

    /// Syncs the waiting pods whose reason to wait has ended or changed.
    pub(super) fn wake_successors(&mut self, orphans: &Orphans, context: &NodeContext) {
        let pods = &mut self.pods;
        self.waiting.retain(|uid, known| {
            let current = reason_to_wait(&pods[uid], pods.values(), orphans, &context.cache);
            let is_unchanged = current.as_ref() == Some(known);
            if !is_unchanged && let Some(state) = pods.get_mut(uid) {
                pod_worker::request_sync(state, context);
            }
            is_unchanged
        });
    }

    /// Returns whether the pod must wait for another to stop, and records that.
    fn hold_back(&mut self, uid: &str, orphans: &Orphans, context: &mut NodeContext) -> bool {
        let state = &self.pods[uid];
        let Some(wait) = reason_to_wait(state, self.iter(), orphans, &context.cache) else {
            return false;
        };
        if let Wait::Predecessor(name) = &wait
            && self.waiting.get(uid) != Some(&wait)
        {
            model::mark!("pod-waits-for-predecessor");
            let message = format!("Waiting until the earlier pod {name} has stopped on this node");
            let event = Event::warning("PredecessorRunning", "", message);
            context.outbox.record_pod_event(state, &event);
        }
        self.waiting.insert(uid.to_owned(), wait);
        true
    }

    /// Applies the change of the Pod object `key`. Other pods of that name count as deleted.
    /// Returns the pod if it exists, and whether its downward API volumes are outdated.
    pub(super) fn apply_change(
        &mut self,
        key: &ObjectKey,
        context: &NodeContext,
    ) -> Option<(&mut PodState, bool)> {
        let object = context.cache.get(key).map(core_v1::Pod::new);
        let uid = object.map_or("", |pod| pod.metadata().uid());
        for other in self.pods.values_mut() {
            if other.namespace == key.namespace && other.name == key.name && other.uid != uid {
                // A change of its successor must not shorten the grace period of a lost pod.
                if self.is_after_recovery || (other.deleted && object.is_some()) {
                    model::mark!("node-found-pod-lost-from-log");
                    other.mark_lost(rt::wall());
                } else {
                    model::mark!("pod-replaced-under-its-name", if object.is_some());
                    other.mark_deleted(rt::wall());
                }
                pod_worker::request_sync(other, context);
            }
        }
        if uid.is_empty() {
            return None;
        }

        let object = object?;
        let outdated = self.pods.get_mut(uid).is_some_and(|state| state.update(object));
        let state = self.pods.entry(uid.to_owned()).or_insert_with(|| PodState::new(object));
        state.observed.timestamps.offset = clock::wall_offset();
        if let Some(start_time) = object.status().start_time().millis() {
            state.observed.timestamps.add(start_time, clock::now());
        }
        Some((state, outdated))
    }

    /// Admits or rejects new pods, the oldest first. The cache must have all pods of this node.
    pub(super) fn admit_new_pods(&mut self, context: &mut NodeContext) {
        let mut new = self.select(|state| state.admission.is_none());
        new.sort_by_key(|uid| {
            self.pods[uid].pod.as_ref().ok().map(|pod| &pod.metadata.creation_timestamp)
        });

        for uid in new {
            let pod = context.cache.get(&self.pods[&uid].key()).map(core_v1::Pod::new);
            let (Some(node), Some(pod)) = (context.node(), pod) else { continue };
            let sysctls = &context.machine.allowed_unsafe_sysctls;
            let mut admission = match context.shutting_down_since {
                Some(_) => Err(shutdown_rejection()),
                None => admission::check(pod, node, &self.allocated_to_others(&uid), sysctls),
            };

            let Some(state) = self.pods.get_mut(&uid) else { continue };
            if let (Ok(()), Ok(pod), false) = (&admission, &state.pod, context.runtime.app_armor) {
                admission = admission::check_unconfined(pod);
            }
            if let Err(Rejection { reason, message }) = &admission {
                model::mark!("node-rejected-pod");
                let event = Event::warning(reason.clone(), "", message.clone());
                context.outbox.record_pod_event(state, &event);
            }
            state.admission = Some(admission);
            pod_worker::request_sync(state, context);
        }
    }

    /// Applies the pending resizes for which the node has enough resources.
    pub(super) fn resize_pods(&mut self, context: &NodeContext) {
        let Some(node) = context.node() else { return };
        let mut pending = self.select(|state| state.pending_resize().is_some());
        pending.sort_by_key(|uid| self.pods[uid].resize_rank);
        for uid in pending {
            let Some(requests) = self.pods[&uid].pending_resize() else { continue };
            let fits = admission::resize(requests, node, &self.allocated_to_others(&uid));
            if let Some(state) = self.pods.get_mut(&uid)
                && state.resize(fits)
            {
                pod_worker::request_sync(state, context);
            }
        }
    }

    fn allocated_to_others(&self, uid: &str) -> Vec<&Requests> {
        let others = self.iter().filter(|state| state.uid != uid && state.holds_resources());
        others.map(|state| &state.requests).collect()
    }

    /// Plans the pod's next actions and starts them.
    ///
    /// The plan sees only this pod. This function drops the actions that must wait for something
    /// outside the pod. A dropped action is not lost, because the next sync plans it again.
    pub(super) fn start_actions(
        &mut self,
        pod: &Arc<Pod>,
        policies: &mut PolicySync,
        orphans: &Orphans,
        context: &mut NodeContext,
        now: Millis,
    ) {
        let uid = &pod.metadata.uid;
        let Some(state) = self.pods.get_mut(uid) else { return };

        // Complete the observed state with the facts that no listing of the runtime shows.
        let interfaces = &context.interfaces;
        state.observed.uses_plugins =
            interfaces.plugins.has_pod(uid) || interfaces.pods_with_devices().contains(uid);
        state.notice_used_volumes(pod);
        let has_adopted = state.adopt_volumes();
        let lacks_token = state.restored.is_some() && !state.tokens.complete(pod);
        let mut plan = plan(pod, &state.observed, now);
        if let Some(wake_at) = plan.wake_at {
            state.sync_at = state.sync_at.min(wake_at);
        }

        model::mark!(
            "rejected-pod-taken-down",
            if !state.is_admitted()
                && pod.metadata.deletion_timestamp.is_none()
                && !plan.actions.is_empty()
        );
        if has_adopted {
            model::mark!("agent-adopted-mounted-volumes");
            self.note_driver_tokens(uid, context);
        }

        self.await_leader(pod, &mut plan.actions, context);

        // Nothing begins to run while an earlier pod with the same name or claim may still run.
        let begins_to_run =
            |action: &Action| matches!(action, Action::RunSandbox { .. } | Action::Start { .. });
        if plan.actions.iter().any(begins_to_run) && self.hold_back(uid, orphans, context) {
            plan.actions.retain(|action| !begins_to_run(action));
        }

        // The volumes wait for their tokens and attachments. Preparing them shows which tokens
        // their drivers need, so the tokens are requested after that.
        let sets_up = plan.actions.contains(&Action::Volumes);
        let to_set_up =
            if sets_up && lacks_token { Arc::new(without_default_token(pod)) } else { pod.clone() };
        let mut volumes = if sets_up { self.prepare_setup(&to_set_up, context, now) } else { None };
        let Some(state) = self.pods.get_mut(uid) else { return };
        if volumes.is_none() {
            plan.actions.retain(|action| *action != Action::Volumes);
        }
        pod_worker::request_tokens(state, context);

        // Containers wait for the rules of NetworkPolicies. Their update triggers another sync.
        let is_start = |action: &Action| matches!(action, Action::Start { .. });
        if plan.actions.iter().any(is_start) && !policies.may_start(state, &context.cache) {
            model::mark!("container-waits-for-network-policy");
            plan.actions.retain(|action| !is_start(action));
        }

        // Mark the remaining actions as running, so that the next plan does not start them again.
        for action in &plan.actions {
            state.begin(action, now);
        }
        for action in plan.actions {
            let (pod, volumes) = match action {
                Action::Volumes => (&to_set_up, volumes.take()),
                _ => (pod, None),
            };
            pod_worker::spawn_action(state, pod, action, volumes.unwrap_or_default(), context);
        }
    }

    /// Records which tokens the drivers of the pod's volumes need, and returns the requests to
    /// these drivers.
    fn note_driver_tokens(&mut self, uid: &str, context: &NodeContext) -> Option<VolumeRequests> {
        let requests = self.volume_requests(self.pods.get(uid)?, context);
        let keys = requests.values().flatten().flat_map(volume_requests::token_keys);
        self.pods.get_mut(uid)?.tokens.of_drivers = keys.collect();
        Some(requests)
    }

    /// Returns the requests for the setup of the pod's volumes, or `None` if it must wait for a
    /// token or an attachment. Their arrival triggers another sync.
    fn prepare_setup(
        &mut self,
        pod: &Arc<Pod>,
        context: &NodeContext,
        now: Millis,
    ) -> Option<VolumeRequests> {
        let mut requests = self.note_driver_tokens(&pod.metadata.uid, context)?;
        let state = self.pods.get_mut(&pod.metadata.uid)?;
        let attachments =
            requests.values().flatten().filter_map(|request| request.attachment.as_ref());
        state.attached = attachments.map(|attached| attached.unique_name.clone()).collect();

        for request in requests.values_mut() {
            let attached = request.as_ref().ok().and_then(|request| request.attachment.as_ref());
            if attached
                .is_some_and(|volume| !context.volumes_in_use.is_confirmed(&volume.unique_name))
            {
                let message = "the node has not yet reported the volume as in use";
                *request = Err(Unavailable::Waiting(message.into()));
            }
        }
        let waits =
            requests.values().any(|request| matches!(request, Err(Unavailable::Waiting(_))));
        state.waiting_since = waits.then(|| state.waiting_since.unwrap_or(now));

        // A short wait is usual, and is not reported. After a longer one the setup runs and fails,
        // so that the user sees the reason in an Event.
        let silent = state.waiting_since.is_some_and(|since| now < since + ATTACH_WAIT_SILENT);
        (!silent && state.tokens.complete(pod)).then_some(requests)
    }

    /// Returns an entry for each of the pod's volumes that a driver or a plug-in publishes: the
    /// request to the driver, or the reason why the pod cannot use the volume.
    pub(super) fn volume_requests(
        &self,
        state: &PodState,
        context: &NodeContext,
    ) -> VolumeRequests {
        let Ok(pod) = &state.pod else { return BTreeMap::new() };
        let cache = &context.cache;
        let node = &context.interfaces.node;

        // Find the PersistentVolume behind each claim. A `ReadWriteOncePod` claim belongs to the
        // pod that has mounted it first, so a pod that has its volumes never finds it in use.
        let claimed = claims::of_pod(pod).map(|(volume, key)| {
            let in_use = || {
                !state.has_volumes()
                    && self.iter().any(|other| other.uid != state.uid && mounts_claim(other, &key))
            };
            let owner = volume.ephemeral.is_some().then_some(state.uid.as_str());
            (volume, claims::resolve(cache, node, &key, owner, in_use))
        });

        // An inline volume gets the form of a PersistentVolume, so that both share the next steps.
        let inline = pod.spec.volumes.iter();
        let inline =
            inline.filter_map(|volume| Some((volume, Ok(volume_requests::inline(pod, volume)?))));

        // As with a kubelet, a volume is not mounted unless a container uses it. A claim that
        // cannot be used blocks the pod in either case.
        let needed = claimed
            .chain(inline)
            .filter(|(volume, source)| source.is_err() || pod.spec.uses_volume(volume));

        // Add what the driver needs besides the volume: Secrets, the attachment and tokens.
        let requests = needed.map(|(volume, source)| {
            let mut request = source
                .map_err(Unavailable::Refused)
                .and_then(|source| volume_requests::complete(cache, node, (pod, volume), source));
            if let Ok(request) = &mut request {
                volume_requests::add_tokens(request, &state.tokens);
            }
            (volume.name.clone(), request)
        });
        requests.collect()
    }
}

/// Returns whether the pod has mounted the claim, or is mounting it. A pod that was deleted by
/// force counts until it is removed, because its containers may still run.
fn mounts_claim(state: &PodState, claim: &ObjectKey) -> bool {
    let is_mounted = state.has_volumes() || state.observed.is_busy(&ActionKey::Volumes);
    let may_run = || state.deleted || state.holds_resources();
    is_mounted && may_run() && state.uses_claim(claim)
}

fn shutdown_rejection() -> Rejection {
    let message = "Pod was rejected: Pod was rejected as the node is shutting down.";
    Rejection { reason: "NodeShutdown".into(), message: message.into() }
}
