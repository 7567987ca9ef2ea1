//! The agent's state of one pod: desired spec, observed containers and reported status. Pure.
//!
//! Three inputs change the state. `update` takes a new version of the Pod object, a listing of the
//! runtime replaces the observed containers (`observe.rs`), and `begin` and `finish` record each
//! action. Every `begin` needs its `finish`, because the plan never repeats an action that is
//! marked as running.
//!
//! The end of a pod has two independent parts. `deleted` says that its object no longer exists, and
//! `removed` says that nothing of it is left on the machine. After an ordinary deletion the pod is
//! removed first, and after a forced one it is deleted first.
use super::actions::ActionResult;
use super::claims::{self, VolumeHealth};
use super::listing::Listing;
use super::object_cache::ObjectKey;
use super::restored::Restored;
use super::saved_state::SavedPod;
use super::tokens::Tokens;
use crate::facts::FactConditions;
use crate::limits::MAKE_WAIT_FIRST;
use crate::pod::action_key::ActionKey;
use crate::pod::admission::{Rejection, Requests};
use crate::pod::backoff::note_stop;
use crate::pod::eviction::{DataRemoval, Eviction, EvictionCause};
use crate::pod::observed::{Failure, ImageState, Observed};
use crate::pod::plan::{Action, Stage, stage};
use crate::pod::probe;
use crate::pod::resources::{Qos, qos};
use crate::pod::spec::{Pod, RestartPolicy};
use crate::pod::storage;
use crate::pod::timestamps::WallOffset;
use crate::runtime::RuntimeError;
use api::kinds::core::pod::ambiguity;
use api::typed::PodPhase;
use api::typed::core_v1::{self, PodStatus};
use model::injected_bugs::{Bug, injected};
use model::ip_family::IpFamily;
use model::revision::Millis;
use serde_json::Value;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::net::IpAddr;
use std::sync::Arc;

/// Orders pending resizes as a kubelet does: by priority, then by QoS class, then by age.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ResizeRank {
    priority: Reverse<i64>,
    is_burstable: bool,
    /// The revision at which the pod began to wait.
    revision: u64,
}

/// All that the agent knows about one pod.
pub(crate) struct PodState {
    /// The desired pod, or the error if it could not be parsed.
    pub(crate) pod: Result<Arc<Pod>, String>,
    pub(crate) uid: String,
    pub(crate) namespace: String,
    pub(crate) name: String,
    pub(crate) observed: Observed,
    /// The resources and host ports that are allocated to the pod.
    pub(crate) requests: Requests,
    /// A requested resize. It takes effect when the node has enough free resources.
    pending_resize: Option<(Requests, Arc<Pod>)>,
    /// The place of the pending resize among those of other pods.
    pub(crate) resize_rank: ResizeRank,
    /// The containers whose image has changed during its pull.
    outdated_pulls: BTreeSet<String>,
    /// The result of node admission; `None` until it is decided.
    pub(crate) admission: Option<Result<(), Rejection>>,
    /// The status that was generated last. The next status reuses its timestamps.
    pub(crate) status: Option<Value>,
    /// The service account tokens of the pod's volumes.
    pub(crate) tokens: Tokens,
    /// The last address that a sandbox of the pod had. The next sandbox asks for the same.
    pub(crate) address: Option<IpAddr>,
    /// The time of the next sync.
    pub(crate) sync_at: Millis,
    /// The Pod object was deleted, or is no longer bound to this node.
    pub(crate) deleted: bool,
    /// The pod's sandboxes, volumes and logs have been removed.
    pub(crate) removed: bool,
    /// The pod is from the state file, or the agent has known all other pods of the machine at some
    /// time since this one came. So no pod that is still unknown can be its predecessor.
    pub(crate) is_established: bool,
    /// Set while the agent works from the state file.
    pub(crate) restored: Option<Restored>,
    pub(crate) listing: Listing,
    /// A source of the volumes' files has changed since they were last written.
    pub(crate) volumes_stale: bool,
    /// The last refresh of these files has failed, so the periodic check repeats it.
    pub(crate) refresh_failed: bool,
    pub(crate) volume_health: VolumeHealth,
    /// The unique names of the attached volumes that the pod is about to mount.
    pub(crate) attached: BTreeSet<String>,
    /// The number of published volumes that containers used when the last setup began.
    volumes_used: usize,
    /// Since when the pod has waited for an attachment.
    pub(crate) waiting_since: Option<Millis>,
    /// A measurement of the pod's disk usage is running.
    pub(crate) measuring: bool,
    facts: FactConditions,
}

fn has_ended(status: &Value) -> bool {
    PodStatus::new(status).phase().is_terminal()
}

impl PodState {
    /// Creates the state of a pod that this agent sees for the first time. An earlier agent may
    /// have run the pod already, so the state does not assume that the pod is new on the machine.
    #[must_use]
    pub(crate) fn new(object: core_v1::Pod<'_>) -> Self {
        let metadata = object.metadata();
        let mut state = Self {
            // As with a kubelet, the objects of a volume that no container mounts need not exist.
            pod: Pod::read(object.json()).map(Pod::with_unused_files_optional).map(Arc::new),
            uid: metadata.uid().to_owned(),
            namespace: metadata.namespace().to_owned(),
            name: metadata.name().to_owned(),
            observed: Observed::default(),
            requests: Requests::of(object),
            pending_resize: None,
            resize_rank: ResizeRank::default(),
            outdated_pulls: BTreeSet::new(),
            admission: None,
            status: None,
            tokens: Tokens::default(),
            address: None,
            // A time in the past makes the first sync due at once.
            sync_at: Millis::EPOCH,
            deleted: false,
            removed: false,
            is_established: false,
            restored: None,
            listing: Listing::default(),
            volumes_stale: false,
            refresh_failed: false,
            volume_health: VolumeHealth::default(),
            attached: BTreeSet::new(),
            volumes_used: 0,
            waiting_since: None,
            measuring: false,
            facts: FactConditions::default(),
        };

        // An earlier agent may have mounted the volumes, so they must be released in any case.
        state.observed.may_have_volumes =
            state.pod.as_ref().is_ok_and(|pod| !pod.spec.volumes.is_empty());

        // An eviction that an earlier agent has reported goes on, or the pod would start again.
        if let Some(eviction) = Eviction::reported(object.status()) {
            state.evict(eviction);
        }
        // This is an eviction and not a rejection, because the pod may already run: admission
        // skips the pods that an earlier agent has started.
        if let Some(problem) = ambiguity::find(object.spec().json()) {
            let message = format!(
                "The node does not run this pod, because its volumes or security settings are \
                 ambiguous: {problem}"
            );
            state.evict(Eviction::immediate(EvictionCause::AmbiguousSpec, message, Millis::EPOCH));
        }
        state
    }

    /// Stores a new version of the Pod. Returns whether its labels, annotations or spec have
    /// changed, which downward API volumes can show. The caller must then refresh their files.
    pub(crate) fn update(&mut self, object: core_v1::Pod<'_>) -> bool {
        // Only a recovery of the cluster can take a deletion back. The termination has begun, so
        // the pod ends as a deleted one, and the loop then starts it anew.
        let was_ending =
            self.pod.as_ref().is_ok_and(|pod| pod.metadata.deletion_timestamp.is_some());
        self.deleted = was_ending && !object.metadata().deletion_timestamp().is_set();
        if self.deleted {
            return false;
        }
        // An agent that has started from an older state file learns of an earlier eviction only
        // from the pod's status.
        if self.observed.evicted.is_none()
            && let Some(eviction) = Eviction::reported(object.status())
        {
            self.evict(eviction);
        }

        // New resources for an admitted pod are a resize, for which the node may lack capacity. So
        // the new version waits in `pending_resize`, and the pod gets all its other changes now. A
        // pod that was waiting already keeps its place among the pending resizes.
        let was_waiting = self.pending_resize.take().is_some();
        let mut pod = Pod::read(object.json()).map(Pod::with_unused_files_optional).map(Arc::new);
        let requests = Requests::of(object);
        if let (Ok(new), Ok(current)) = (&mut pod, &self.pod)
            && requests != self.requests
            && self.holds_resources()
        {
            if !was_waiting {
                self.resize_rank = ResizeRank {
                    priority: Reverse(object.spec().priority().unwrap_or(0)),
                    is_burstable: qos(new) != Qos::Guaranteed,
                    revision: object.metadata().resource_version().parse().unwrap_or(0),
                };
            }
            self.pending_resize = Some((requests, new.clone()));
            let new = Arc::make_mut(new);
            new.spec.keep_resources(&current.spec);
            // Clients take a new observedGeneration without a resize condition for a finished
            // resize.
            new.metadata.generation = current.metadata.generation;
        } else {
            self.requests = requests;
            self.observed.resize_pending = None;
        }

        // Compare the versions, to find out what the change has made outdated.
        let old = std::mem::replace(&mut self.pod, pod);
        let (Ok(old), Ok(new)) = (&old, &self.pod) else { return false };
        let mains = old.spec.containers.iter().zip(&new.spec.containers);
        for (was, is) in old.spec.init_containers.iter().zip(&new.spec.init_containers).chain(mains)
        {
            // The pod's right to use an image was checked for the old name only.
            if was.image != is.image {
                self.observed.images.remove(&is.name);
                if self.observed.is_busy(&ActionKey::Image(is.name.clone())) {
                    self.outdated_pulls.insert(is.name.clone());
                }
            }
        }
        let was = &old.metadata;
        let is = &new.metadata;
        (&was.labels, &was.annotations, &old.spec) != (&is.labels, &is.annotations, &new.spec)
    }

    /// Returns the resources that a pending resize requests.
    #[must_use]
    pub(crate) fn pending_resize(&self) -> Option<&Requests> {
        self.pending_resize.as_ref().map(|(requests, _)| requests)
    }

    /// Applies the pending resize, or records why it does not fit. Returns whether the pod's status
    /// may have changed.
    pub(crate) fn resize(&mut self, fits: Result<(), (&'static str, String)>) -> bool {
        let pending = fits.err();
        let mut changed = pending.is_none() || pending != self.observed.resize_pending;
        self.observed.resize_pending = pending;
        if self.observed.resize_pending.is_none()
            && let Some((requests, pod)) = self.pending_resize.take()
        {
            self.requests = requests;
            self.pod = Ok(pod);
            // A downward API volume can show the resources.
            self.volumes_stale = true;
        }
        if let (Some((_, resized)), Ok(pod)) = (&self.pending_resize, &mut self.pod)
            && pod.metadata.generation != resized.metadata.generation
        {
            Arc::make_mut(pod).metadata.generation = resized.metadata.generation;
            changed = true;
        }
        changed
    }

    /// Records that the Pod object was deleted. The pod is terminated without a grace period.
    pub(crate) fn mark_deleted(&mut self, now: Millis) {
        self.mark_lost(now);
        if let Ok(pod) = &mut self.pod {
            Arc::make_mut(pod).metadata.deletion_grace_period_seconds = Some(0);
        }
    }

    /// Records that a recovery has lost the Pod object. Nobody has asked for haste, so the pod is
    /// terminated with its grace period.
    pub(crate) fn mark_lost(&mut self, now: Millis) {
        self.deleted = true;
        if let Ok(pod) = &mut self.pod {
            Arc::make_mut(pod).metadata.deletion_timestamp.get_or_insert_with(|| now.rfc3339());
        }
    }

    /// Returns whether the pod needs no admission: it runs here, this node has reported its status
    /// before, or it is terminating.
    #[must_use]
    pub(crate) fn skips_admission(&self) -> bool {
        let Ok(pod) = &self.pod else { return true };
        let reported = pod.status().start_time().is_set();
        reported
            || self.deleted
            || pod.metadata.deletion_timestamp.is_some()
            || self.observed.sandbox.is_some()
    }

    #[must_use]
    pub(crate) fn is_admitted(&self) -> bool {
        matches!(self.admission, Some(Ok(())))
    }

    /// Returns whether the pod's actions are planned. A rejected pod starts nothing. But an earlier
    /// agent may have admitted it and never reported that, so it is taken down like any other pod
    /// once its end is stored or its deletion has begun.
    #[must_use]
    pub(crate) fn needs_plan(&self) -> bool {
        let is_ending = |pod: &Arc<Pod>| {
            pod.metadata.deletion_timestamp.is_some()
                || (has_ended(&pod.status) && !injected(Bug::RejectedPodKeepsVolumes))
        };
        self.is_admitted() || self.pod.as_ref().is_ok_and(is_ending)
    }

    /// Returns whether the pod's resources count as used when other pods are admitted.
    #[must_use]
    pub(crate) fn holds_resources(&self) -> bool {
        let stored = self.pod.as_ref().is_ok_and(|pod| has_ended(&pod.status));
        let released =
            self.deleted || self.removed || stored || self.status.as_ref().is_some_and(has_ended);
        self.is_admitted() && !released
    }

    /// Returns whether the pod was admitted, and has neither ended nor begun to terminate.
    #[must_use]
    pub(crate) fn should_run(&self, now: Millis) -> bool {
        self.holds_resources()
            && self.pod.as_ref().is_ok_and(|pod| stage(pod, &self.observed, now) == Stage::Run)
    }

    /// Returns whether only the machine's shutdown keeps the pod from running.
    pub(crate) fn is_shutting_down(&self, now: Millis) -> bool {
        let cause = self.observed.evicted.as_ref().map(|eviction| eviction.cause);
        cause == Some(EvictionCause::Shutdown)
            && self.holds_resources()
            && self.pod.as_ref().is_ok_and(|pod| stage(pod, &self.observed, now) == Stage::Evicted)
    }

    /// Returns whether the shutdown has stopped a pod that can complete, and no member has stored
    /// its end. After the boot, its exit codes alone could make it count as `Succeeded`.
    pub(crate) fn is_interrupted(&self, now: Millis) -> bool {
        let cause = self.observed.evicted.as_ref().map(|eviction| eviction.cause);
        cause == Some(EvictionCause::Shutdown)
            && self.pod.as_ref().is_ok_and(|pod| {
                pod.spec.restart_policy != RestartPolicy::Always
                    && stage(pod, &self.observed, now) == Stage::Evicted
            })
    }

    /// Ends the pod. A second eviction can only hasten the first. Returns whether anything changed.
    pub(crate) fn evict(&mut self, eviction: Eviction) -> bool {
        if eviction.cause != EvictionCause::Shutdown {
            self.observed.data_removal = self.observed.data_removal.max(DataRemoval::Wanted);
        }
        let Some(known) = &mut self.observed.evicted else {
            self.observed.evicted = Some(eviction);
            return true;
        };
        let is_earlier = eviction.stop_at < known.stop_at || eviction.kill_at < known.kill_at;
        known.stop_at = known.stop_at.min(eviction.stop_at);
        known.kill_at = known.kill_at.min(eviction.kill_at);
        is_earlier
    }

    /// Converts the timestamps of a new listing into monotonic times.
    pub(crate) fn record_timestamps(&mut self, offset: WallOffset, now: Millis) {
        let start_time = self.pod.as_ref().ok().and_then(|pod| pod.status().start_time().millis());
        let all = self.observed.runtime_timestamps().chain(start_time).collect();
        self.observed.timestamps.offset = offset;
        self.observed.timestamps.update(&all, now);
    }

    /// Returns whether the next report lets the cluster reuse the pod's resources or its name.
    #[must_use]
    pub(crate) fn has_new_end(&self) -> bool {
        let stored = self.pod.as_ref().is_ok_and(|pod| has_ended(&pod.status));
        self.removed || (!stored && self.status.as_ref().is_some_and(has_ended))
    }

    /// Remembers the address of the observed sandbox.
    pub(crate) fn record_address(&mut self, family: IpFamily) {
        let observed = self
            .observed
            .sandbox
            .as_ref()
            .and_then(|sandbox| family.parse_address(sandbox.ips.first()?));
        self.address = observed.or(self.address);
    }

    /// Uses the facts of the state file that the pod lacks.
    pub(crate) fn restore(&mut self, saved: SavedPod) {
        self.admission.get_or_insert(Ok(()));
        self.is_established = true;
        self.address = self.address.or(saved.address);
        self.tokens.restore(saved.tokens);
    }

    /// Returns whether the agent works from a state file without Secrets and tokens.
    pub(crate) fn lacks_secrets(&self) -> bool {
        self.restored.as_ref().is_some_and(|restored| restored.lacks_secrets)
    }

    /// Records the time at which the pod began to terminate.
    pub(crate) fn record_termination(&mut self, now: Millis) {
        let Ok(pod) = &self.pod else { return };
        let ending = stage(pod, &self.observed, now) != Stage::Run;
        self.observed.terminating_since =
            ending.then(|| self.observed.terminating_since.unwrap_or(now));
    }

    /// Returns the key of the Pod object.
    pub(crate) fn key(&self) -> ObjectKey {
        ObjectKey::new(core_v1::Pod::RESOURCE, &self.namespace, &self.name)
    }

    /// Returns whether the pod has got its volumes, perhaps from an earlier agent.
    pub(crate) fn has_volumes(&self) -> bool {
        self.observed.volumes_ready
            || self.pod.as_ref().is_ok_and(|pod| pod.status().phase() == PodPhase::Running)
    }

    /// Asks for another setup if a new ephemeral container is the first to use a published volume.
    pub(crate) fn notice_used_volumes(&mut self, pod: &Pod) {
        if self.observed.is_busy(&ActionKey::Volumes) {
            return;
        }
        let published = pod.spec.volumes.iter().filter(|volume| volume.is_published());
        let used = published.filter(|volume| pod.spec.uses_volume(volume)).count();
        if std::mem::replace(&mut self.volumes_used, used) != used {
            self.observed.volumes_ready = false;
        }
    }

    /// Takes over the volumes that an earlier agent has set up, if this agent cannot do so again.
    /// Returns whether the volumes were taken over.
    pub(crate) fn adopt_volumes(&mut self) -> bool {
        // An ending pod gets no further setup, but its running containers prove that it had one.
        let is_ending =
            self.observed.terminating_since.is_some() && self.observed.running().next().is_some();
        // A setup without Secrets would remove their files. A sandbox comes after the setup, and no
        // sandbox outlives a reboot.
        let keeps_secrets = self.lacks_secrets()
            && self.observed.sandbox.as_ref().is_some_and(|sandbox| sandbox.ready);
        let is_needed = !self.observed.volumes_ready
            && !self.observed.is_busy(&ActionKey::Volumes)
            && (is_ending || keeps_secrets);
        if is_needed {
            self.observed.volumes_ready = true;
            self.volumes_stale = true;
        }
        is_needed
    }

    /// Returns the attached volumes that a setup, now or later, may mount without a record of them.
    pub(crate) fn volumes_to_mount(&self, now: Millis) -> impl Iterator<Item = &String> {
        self.attached.iter().filter(move |_| {
            !self.observed.volumes_ready
                && (self.observed.is_busy(&ActionKey::Volumes) || self.should_run(now))
        })
    }

    pub(crate) fn uses_claim(&self, claim: &ObjectKey) -> bool {
        !self.removed
            && self.pod.as_ref().is_ok_and(|pod| claims::of_pod(pod).any(|(_, key)| key == *claim))
    }

    /// Returns `namespace/name`, for logs.
    pub(crate) fn full_name(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    /// Returns the pod, unless it is unreadable, deleted or removed.
    pub(crate) fn live_pod(&self) -> Option<Arc<Pod>> {
        if self.deleted || self.removed {
            return None;
        }
        self.pod.as_ref().ok().cloned()
    }

    /// Returns the pod if its volumes must be refreshed now. A refresh never overlaps the setup or
    /// the removal of the volumes, and waits until the agent has the pod's Secrets.
    pub(crate) fn begin_volume_refresh(&mut self) -> Option<Arc<Pod>> {
        let busy =
            self.observed.is_busy(&ActionKey::Volumes) || self.observed.is_busy(&ActionKey::Remove);
        let due =
            self.volumes_stale && self.observed.volumes_ready && !busy && !self.lacks_secrets();
        let pod = self
            .live_pod()
            .filter(|pod| due && !pod.spec.volumes.is_empty() && self.tokens.complete(pod))?;
        self.begin_volumes();
        Some(pod)
    }

    fn begin_volumes(&mut self) {
        self.observed.may_have_volumes =
            self.pod.as_ref().is_ok_and(|pod| !pod.spec.volumes.is_empty());
        self.volumes_stale = false;
        self.volume_health.unfinished = 0;
        self.observed.busy.insert(ActionKey::Volumes);
    }

    pub(crate) fn finish_volume_refresh(&mut self) {
        self.observed.busy.remove(&ActionKey::Volumes);
    }

    /// Returns the pod if it has a storage limit and no measurement is running.
    pub(crate) fn begin_measurement(&mut self) -> Option<Arc<Pod>> {
        let due = !self.measuring && self.observed.data_removal == DataRemoval::NotWanted;
        let pod = self.live_pod().filter(|pod| due && storage::has_limit(pod))?;
        self.measuring = true;
        Some(pod)
    }

    /// Returns the pod's facts, including those that an earlier agent has reported.
    pub(crate) fn facts(&mut self) -> &mut FactConditions {
        if let Ok(pod) = &self.pod {
            self.facts.adopt(pod.status().conditions().json());
        }
        &mut self.facts
    }

    /// Marks an action as running.
    pub(crate) fn begin(&mut self, action: &Action, now: Millis) {
        self.observed.busy.extend(action.busy_key());
        if let Action::PreStop { container, .. } | Action::Stop { container, .. } = action
            && let Ok(pod) = &self.pod
        {
            note_stop(pod, &mut self.observed, container);
        }
        match action {
            Action::Volumes => self.begin_volumes(),
            Action::RemoveData => {
                self.observed.data_removal = DataRemoval::Begun;
                self.observed.volumes_ready = false;
            }
            Action::PreStop { id, grace, .. } => {
                self.observed.pre_stops.insert(id.clone(), now + *grace);
            }
            Action::Stop { id, grace, .. } => {
                self.observed.stopping.insert(id.clone(), now + *grace);
            }
            _ => {}
        }
    }

    /// Records the result of an action, and clears the mark that [`Self::begin`] has set. Nothing
    /// is retried here: a failure is stored, so that the plan repeats the action after a back-off
    /// and the status can show the reason.
    pub(crate) fn finish(&mut self, finished: ActionResult, now: Millis) {
        const FAILED_KILL: &str = "FailedKillPod";

        match finished {
            ActionResult::Volumes(result) => {
                self.observed.volumes_ready = result.is_ok();
                self.end_action(ActionKey::Volumes, result, "FailedMount", now);
            }
            ActionResult::VolumesReleased(result) => {
                // A failed release may have unmounted only some volumes. They are then neither
                // usable nor released.
                self.observed.may_have_volumes = result.is_err();
                self.observed.volumes_ready = false;
                self.end_action(ActionKey::Volumes, result, "FailedUnmount", now);
            }
            ActionResult::Sandbox(result) => {
                self.end_action(ActionKey::Sandbox, result, "FailedCreatePodSandBox", now);
            }
            ActionResult::Image(container, result) => {
                self.observed.busy.remove(&ActionKey::Image(container.clone()));
                // If the container's image has changed during the pull, the result is about the old
                // image. Dropping it makes the plan ask for the new one.
                if !self.outdated_pulls.remove(&container) {
                    self.record_image(container, result.map(|image| image.id), now);
                }
            }
            ActionResult::Started(container, result) => {
                // The next start checks the image pull policy again.
                self.observed.images.remove(&container);
                let reason = match result {
                    Err(RuntimeError::Config(_)) => "CreateContainerConfigError",
                    _ => "RunContainerError",
                };
                self.end_action(ActionKey::Start(container), result, reason, now);
            }
            ActionResult::Discarded(id, result) => {
                self.end_action(ActionKey::Discard(id), result, FAILED_KILL, now);
            }
            ActionResult::Probed { container, id, kind, answer } => {
                // A failed probe gets no back-off. It counts towards the probe's threshold.
                self.observed.busy.remove(&ActionKey::Probe(container.clone(), kind));
                let spec =
                    self.pod.as_ref().ok().and_then(|pod| kind.of(pod.container(&container)?));
                if let Some(spec) = spec {
                    let state = kind.state_mut(self.observed.probes_mut(&container, &id));
                    probe::record(spec, state, answer.is_ok(), now);
                }
            }
            ActionResult::Resized(id, result) => {
                self.end_action(ActionKey::Resize(id), result, "ResizeError", now);
            }
            ActionResult::PreStopped(id) => {
                self.observed.busy.remove(&ActionKey::PreStop(id));
            }
            ActionResult::Stopped(id, result) => {
                // The plan does not repeat a stop while `stopping` has it. After a success, the
                // listing that shows the exit removes the entry.
                if result.is_err() {
                    self.observed.stopping.remove(&id);
                }
                self.end_action(ActionKey::Stop(id), result, FAILED_KILL, now);
            }
            ActionResult::SandboxStopped(result) => {
                // The stop has run under the key of the sandbox's creation, so that the two never
                // overlap. Its failures have a back-off of their own.
                self.observed.busy.remove(&ActionKey::Sandbox);
                self.end_action(ActionKey::StopSandbox, result, FAILED_KILL, now);
            }
            ActionResult::DataRemoved(result) => {
                if result.is_ok() {
                    self.observed.data_removal = DataRemoval::Done;
                }
                self.end_action(ActionKey::Remove, result, FAILED_KILL, now);
            }
            ActionResult::Removed(result) => {
                self.removed = result.is_ok();
                self.end_action(ActionKey::Remove, result, FAILED_KILL, now);
            }
        }
    }

    /// Records why the pod's volumes cannot be set up. The error appears in the pod's status.
    pub(crate) fn fail_volumes(&mut self, error: String, now: Millis) {
        self.fail(ActionKey::Volumes, "FailedMount", error, now);
    }

    /// Clears the action's mark. A failure is recorded with `reason`.
    fn end_action(
        &mut self,
        key: ActionKey,
        result: Result<(), impl Display>,
        reason: &str,
        now: Millis,
    ) {
        self.observed.busy.remove(&key);
        match result {
            Ok(()) => {
                self.observed.failures.remove(&key);
            }
            Err(error) => self.fail(key, reason, error.to_string(), now),
        }
    }

    fn fail(&mut self, key: ActionKey, reason: &str, error: String, now: Millis) {
        tracing::warn!(
            pod = self.full_name(),
            part = key.to_string(),
            reason,
            error,
            "syncing a part of the pod failed; will retry with back-off"
        );
        self.observed.fail(key, reason, error, now);
        self.sync_at = now + MAKE_WAIT_FIRST;
    }

    /// Records that the container's image is present, or counts the failed attempt to get it.
    fn record_image(
        &mut self,
        container: String,
        result: Result<String, RuntimeError>,
        now: Millis,
    ) {
        let image = match result {
            Ok(id) => ImageState::Present { id },
            Err(error) => {
                let reason = match &error {
                    RuntimeError::InvalidImage(_) => "InvalidImageName",
                    RuntimeError::Config(_) => "ErrImageNeverPull",
                    _ => "ErrImagePull",
                };
                let pod = self.full_name();
                tracing::warn!(
                    pod, container, reason, %error, "getting an image failed; the container waits"
                );
                let count = match self.observed.images.get(&container) {
                    Some(ImageState::Failed(failure)) => failure.count,
                    _ => 0,
                };
                ImageState::Failed(Failure {
                    reason: reason.into(),
                    message: error.to_string(),
                    at: now,
                    count: count + 1,
                })
            }
        };
        self.observed.images.insert(container, image);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pod::plan::{RunCounts, plan};
    use crate::pod::resources::limits;
    use serde_json::json;
    use std::assert_matches;
    use std::time::Duration;

    fn state() -> PodState {
        PodState::new(core_v1::Pod::new(&json!({
            "metadata": {"name": "p", "namespace": "d", "uid": "u"},
            "spec": {
                "containers": [{
                    "name": "c",
                    "livenessProbe": {"tcpSocket": {"port": 1}, "failureThreshold": 1},
                }]
            },
        })))
    }

    #[test]
    fn a_pod_with_an_ambiguous_volume_must_not_run_even_if_it_skips_admission() {
        let volume = json!({"name": "v", "emptyDir": {}, "hostPath": {"path": "/"}});
        for phase in ["Pending", "Running"] {
            let mut ambiguous = PodState::new(core_v1::Pod::new(&json!({
                "metadata": {"name": "p", "namespace": "d", "uid": "u"},
                "spec": {"containers": [{"name": "c"}], "volumes": [volume]},
                "status": {"phase": phase},
            })));
            ambiguous.admission = Some(Ok(()));
            assert!(!ambiguous.should_run(Millis(1)), "{phase}");
        }
        assert_eq!(state().observed.evicted, None);
    }

    #[test]
    fn a_pod_that_can_complete_is_interrupted_until_its_end_is_stored() {
        for (policy, phase, expected) in [
            ("Never", "Running", true),
            ("OnFailure", "Running", true),
            ("Always", "Running", false),
            ("Never", "Failed", false),
        ] {
            let mut state = PodState::new(core_v1::Pod::new(&json!({
                "metadata": {"name": "p", "namespace": "d", "uid": "u"},
                "spec": {"restartPolicy": policy, "containers": [{"name": "c"}]},
                "status": {"phase": phase},
            })));
            assert!(!state.is_interrupted(Millis(1)));
            state.evict(Eviction::immediate(EvictionCause::Shutdown, String::new(), Millis(1)));
            assert_eq!(state.is_interrupted(Millis(2)), expected, "{policy} {phase}");
        }
    }

    #[test]
    fn the_volumes_of_a_finished_pod_are_released_once() {
        let mut state = PodState::new(core_v1::Pod::new(&json!({
            "metadata": {"name": "p", "namespace": "d", "uid": "u"},
            "spec": {"containers": [{"name": "c"}], "volumes": [{"name": "v", "emptyDir": {}}]},
            "status": {"phase": "Succeeded"},
        })));
        let pod = state.live_pod().expect("a pod");
        assert_eq!(plan(&pod, &state.observed, Millis(1)).actions, [Action::ReleaseVolumes]);
        state.finish(ActionResult::VolumesReleased(Ok(())), Millis(2));
        assert!(plan(&pod, &state.observed, Millis(3)).actions.is_empty());
    }

    #[test]
    fn an_action_is_busy_until_it_finishes() {
        let mut state = state();
        let start = Action::Start { container: "c".into(), counts: RunCounts::default() };
        state.begin(&start, Millis(5));
        assert!(state.observed.is_busy(&ActionKey::Start("c".into())));
        state.finish(
            ActionResult::Started("c".into(), Err(RuntimeError::Config("no".into()))),
            Millis(6),
        );
        assert!(state.observed.busy.is_empty());
        assert_eq!(
            state
                .observed
                .failure(&ActionKey::Start("c".into()))
                .map(|failure| failure.reason.as_str()),
            Some("CreateContainerConfigError")
        );
        state.finish(ActionResult::Started("c".into(), Ok(())), Millis(7));
        assert!(state.observed.failures.is_empty());
        state.begin(
            &Action::Stop {
                container: "c".into(),
                id: "x".into(),
                grace: Duration::from_millis(10),
                reason: String::new(),
            },
            Millis(5),
        );
        assert_eq!(state.observed.stopping["x"], Millis(15));
        state.finish(
            ActionResult::Probed {
                container: "c".into(),
                id: "x".into(),
                kind: probe::ProbeKind::Liveness,
                answer: Err(RuntimeError::Failed("no".into()).into()),
            },
            Millis(8),
        );
        assert_eq!(state.observed.probes["c"].liveness.verdict, Some(false));
        for count in 1..3 {
            state.finish(
                ActionResult::Image("c".into(), Err(RuntimeError::Pull("no".into()))),
                Millis(9),
            );
            assert_matches!(&state.observed.images["c"],
                ImageState::Failed(failure) if failure.count == count);
        }
    }

    #[test]
    fn the_result_of_a_pull_does_not_count_for_another_image() {
        let object = |image: &str| {
            json!({
                "metadata": {"name": "p", "namespace": "d", "uid": "u"},
                "spec": {"containers": [{"name": "c", "image": image}]},
            })
        };
        let pull = Action::Image { container: "c".into() };
        let pulled = || ActionResult::Image("c".into(), Err(RuntimeError::Pull("no".into())));
        let mut state = PodState::new(core_v1::Pod::new(&object("own")));
        state.begin(&pull, Millis(0));
        state.update(core_v1::Pod::new(&object("private")));
        state.finish(pulled(), Millis(1));
        assert!(state.observed.images.is_empty());

        state.begin(&pull, Millis(2));
        state.finish(pulled(), Millis(3));
        assert!(state.observed.images.contains_key("c"));
        state.update(core_v1::Pod::new(&object("other")));
        assert!(state.observed.images.is_empty());
    }

    #[test]
    fn pending_resizes_are_ranked_by_priority_and_then_by_age() {
        let rank = |priority: i32, revisions: &[&str]| {
            let object = |cpu: &str, revision: &str| {
                let container = json!({"name": "c", "resources": {"requests": {"cpu": cpu}}});
                json!({
                    "metadata": {
                        "name": "p", "namespace": "d", "uid": "u", "resourceVersion": revision,
                    },
                    "spec": {"priority": priority, "containers": [container]},
                })
            };
            let mut state = PodState::new(core_v1::Pod::new(&object("1", "1")));
            state.admission = Some(Ok(()));
            for revision in revisions {
                state.update(core_v1::Pod::new(&object("2", revision)));
            }
            state.resize_rank
        };
        assert!(rank(1, &["9"]) < rank(0, &["2"]));
        assert!(rank(0, &["2", "9"]) < rank(0, &["3"]));
    }

    #[test]
    fn a_resize_is_deferred_until_the_node_has_the_resources() {
        let object = |cpu: &str| {
            json!({
                "metadata": {
                    "name": "p", "namespace": "d", "uid": "u", "generation": cpu.parse::<u8>().ok(),
                },
                "spec": {"containers": [{"name": "c", "resources": {"requests": {"cpu": cpu}}}]},
            })
        };
        let mut state = PodState::new(core_v1::Pod::new(&object("1")));
        state.admission = Some(Ok(()));
        let shares = |state: &PodState| {
            limits(&state.pod.as_ref().expect("a pod").spec.containers[0].resources).cpu_shares
        };
        state.update(core_v1::Pod::new(&object("2")));
        assert_eq!(
            (shares(&state), state.pending_resize()),
            (1_024, Some(&Requests::of(core_v1::Pod::new(&object("2")))))
        );
        let generation =
            |state: &PodState| json!(state.pod.as_ref().expect("a pod").metadata.generation);
        assert_eq!(generation(&state), 1, "the node has not decided on the resize yet");
        let full = || Err(("Deferred", "full".to_owned()));
        assert!(
            state.resize(full()) && !state.resize(full()),
            "only the first call changes the status"
        );
        assert_eq!(generation(&state), 2, "the condition tells that it is deferred");
        state.update(core_v1::Pod::new(&object("2")));
        assert!(shares(&state) == 1_024 && state.resize(Ok(())));
        assert_eq!(
            (shares(&state), state.pending_resize(), &state.observed.resize_pending),
            (2_048, None, &None)
        );
    }
}
