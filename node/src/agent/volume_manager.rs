//! Looks after volumes between their setup and their removal: refreshes their files, enforces
//! storage limits, reports volumes that are full or hang, and reclaims released PersistentVolumes
//! (kubelet: `volumemanager`). The pod's plan sets volumes up and removes them.
use super::claims::{self, Reclaims};
use super::clock;
use super::context::NodeContext;
use super::events::Event;
use super::loop_event::{LoopEvent, ReclaimEvent};
use super::object_cache::{ObjectCache, ObjectKey};
use super::pod_manager::PodManager;
use super::pod_state::PodState;
use super::volume_upkeep::{self, Upkeep};
use super::{actions, pod_worker, volume_requests};
use crate::facts;
use crate::limits::{MEASURE_EVERY, SLOW_MOUNT_CHECKS, VOLUME_UPKEEP_WAIT_MAX};
use crate::pod::action_key::ActionKey;
use crate::pod::eviction::{DataRemoval, EVICTED, Eviction, EvictionCause};
use crate::pod::spec::{Pod, Volume};
use crate::pod::storage::{self, DiskUsage};
use crate::volume::driver::{self, Purge};
use crate::volume::{DriverError, VolumeError};
use api::facts::FactKind;
use api::kinds::core::pod::references;
use api::typed::core_v1::{ConfigMap, Node, PersistentVolume, Secret};
use api::typed::storage_v1::{CSIDriver, VolumeAttachment};
use messages::FromNode;
use model::backoff::doubling;
use model::revision::Millis;
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct VolumeManager {
    reclaims: Reclaims,
    /// The time of the next measurements and checks.
    check_at: Millis,
    /// The data of deleted volumes is being removed.
    is_purging: bool,
}

impl VolumeManager {
    /// Starts the measurements, reclaims and checks that run every `MEASURE_EVERY`.
    pub(super) fn run_checks(
        &mut self,
        pods: &mut PodManager,
        context: &mut NodeContext,
        now: Millis,
    ) {
        if now < self.check_at {
            return;
        }
        self.check_at = now + MEASURE_EVERY;

        measure_disk_usage(pods, context);
        self.reclaim(pods, context);
        self.purge(context);
        for state in pods.iter_mut().filter(|state| has_unfinished_call(state)) {
            count_unfinished(state, context);
        }
        check_published_volumes(pods, context, now);
        for state in pods.iter_mut().filter(|state| state.refresh_failed) {
            invalidate(state, context);
        }
    }

    /// Records whether the cache is up to date in a session. Volumes are reclaimed only while it
    /// is.
    pub(super) fn set_cache_current(&mut self, current: bool) {
        self.reclaims.current = current;
    }

    /// Starts to reclaim the released volumes that are due.
    pub(super) fn reclaim(&mut self, pods: &PodManager, context: &NodeContext) {
        // A pod that was deleted by force may still be stopping, or even publishing the volume.
        let blocked = |volume: PersistentVolume<'_>| {
            pods.iter().any(|state| state.deleted && state.uses_claim(&claims::of_volume(volume)))
        };
        let node = &context.interfaces.node;
        for volume in self.reclaims.begin_due(&context.cache, node, blocked, clock::now()) {
            let interfaces = context.interfaces.clone();
            context.tasks.spawn("volume reclaim", async move {
                let reclaim =
                    async { driver::find(&interfaces.drivers, &volume)?.reclaim(&volume).await };
                let result = reclaim.await;
                LoopEvent::Reclaim(ReclaimEvent::Reclaimed(volume, result))
            });
        }
    }

    /// Starts to remove the data of deleted volumes that is due. An outdated cache could lack a
    /// volume that was restored.
    fn purge(&mut self, context: &NodeContext) {
        let drivers =
            context.interfaces.drivers.iter().filter(|driver| driver.keeps_deleted_data());
        let drivers: Vec<_> = drivers.cloned().collect();
        if self.is_purging || !self.reclaims.current || drivers.is_empty() {
            return;
        }
        self.is_purging = true;
        let restored = claims::restored_volumes(&context.cache);
        context.tasks.spawn("volume purge", async move {
            while drivers
                .iter()
                .any(|driver| driver.purge_oldest(Purge::Due(rt::wall()), &restored))
            {}
            LoopEvent::Reclaim(ReclaimEvent::Purged)
        });
    }

    pub(super) fn handle(&mut self, event: ReclaimEvent, context: &NodeContext) {
        match event {
            ReclaimEvent::Reclaimed(volume, result) => {
                self.finish_reclaim(PersistentVolume::new(&volume), result, context);
            }
            ReclaimEvent::Purged => self.is_purging = false,
        }
    }

    /// Reports the result of a reclaim to the member.
    fn finish_reclaim(
        &mut self,
        volume: PersistentVolume<'_>,
        result: Result<(), DriverError>,
        context: &NodeContext,
    ) {
        let name = volume.metadata().name();
        self.reclaims.finish(name, clock::now());
        model::mark!("volume-reclaim-failed", if result.is_err());
        match &result {
            Ok(()) => tracing::info!(volume = name, "removed the data of a released volume"),
            Err(error) => tracing::warn!(
                volume = name,
                %error,
                "reclaiming a released volume failed; will retry"
            ),
        }

        let revision = volume.metadata().resource_version().parse().unwrap_or(0);
        let result = result.map_err(|error| error.to_string());
        // If the outbox is full, the next attempt sends the report.
        context.outbox.send(FromNode::Reclaimed { name: name.to_owned(), revision, result });
    }
}

/// Passes a changed object to the pods whose volumes depend on it.
pub(super) fn handle_change(key: &ObjectKey, pods: &mut PodManager, context: &mut NodeContext) {
    match key.resource.as_str() {
        Node::RESOURCE if key.name == context.interfaces.node => handle_node_change(pods, context),
        CSIDriver::RESOURCE | VolumeAttachment::RESOURCE => retry_waiting(pods, context),
        PersistentVolume::RESOURCE => handle_volume_change(key, pods, context),
        ConfigMap::RESOURCE | Secret::RESOURCE => handle_source_change(key, pods, context),
        _ => {}
    }
}

/// Ends the back-off of the pods that wait for the PersistentVolume `key`.
fn handle_volume_change(key: &ObjectKey, pods: &mut PodManager, context: &NodeContext) {
    let Some(volume) = context.cache.get(key) else { return };
    let claim = claims::of_volume(PersistentVolume::new(volume));
    for state in pods.iter_mut().filter(|state| state.uses_claim(&claim)) {
        if state.observed.failures.remove(&ActionKey::Volumes).is_some() {
            pod_worker::request_sync(state, context);
        }
    }
}

/// Ends the back-off of the pods whose driver or attachment may have arrived.
pub(super) fn retry_waiting(pods: &mut PodManager, context: &NodeContext) {
    let waits = |state: &&mut PodState| {
        !state.observed.volumes_ready && has_published_volumes(state) && state.holds_resources()
    };
    for state in pods.iter_mut().filter(waits) {
        state.observed.failures.remove(&ActionKey::Volumes);
        pod_worker::request_sync(state, context);
    }
}

/// Syncs the pods that wait for a change of the Node: an attachment, or their volumes in use.
fn handle_node_change(pods: &mut PodManager, context: &mut NodeContext) {
    if let Some(node) = context.cache.node(&context.interfaces.node) {
        context.volumes_in_use.confirm(node);
    }
    for state in pods.iter_mut().filter(|state| state.waiting_since.is_some()) {
        state.observed.failures.remove(&ActionKey::Volumes);
        pod_worker::request_sync(state, context);
    }
}

/// Computes the attached volumes that may be mounted, and returns whether they have changed.
pub(super) fn update_in_use(pods: &PodManager, context: &mut NodeContext, now: Millis) -> bool {
    let mut names = context.interfaces.plugins.in_use();
    names.extend(pods.iter().flat_map(|state| state.volumes_to_mount(now)).cloned());
    context.volumes_in_use.update(names, rt::unique)
}

fn has_published_volumes(state: &PodState) -> bool {
    state.live_pod().is_some_and(|pod| pod.spec.volumes.iter().any(Volume::is_published))
}

/// Refreshes the volumes of the pods that refer to the ConfigMap or Secret `key`.
fn handle_source_change(key: &ObjectKey, pods: &mut PodManager, context: &NodeContext) {
    for state in pods.iter_mut().filter(|state| state.namespace == key.namespace) {
        let Some(pod) = context.cache.get(&state.key()) else { continue };
        if references::config_maps(pod).chain(references::secrets(pod)).any(|name| name == key.name)
        {
            invalidate(state, context);
        }
    }
}

/// Records that a source of the pod's volume files has changed, and refreshes them if possible.
pub(super) fn invalidate(state: &mut PodState, context: &NodeContext) {
    state.volumes_stale = true;
    refresh(state, context);
}

/// Writes the files of the pod's volumes again if they are outdated.
pub(super) fn refresh(state: &mut PodState, context: &NodeContext) {
    // The files stay outdated, so an approval of their source refreshes them.
    if state.volumes_stale
        && let Some(pod) = state.live_pod()
        && super::restrictions::volume_refusal(state, &pod, context).is_some()
    {
        return;
    }
    let Some(pod) = state.begin_volume_refresh() else { return };
    let volumes = context.interfaces.volumes.clone();
    let sources = context.sources(state);
    context.tasks.spawn("volume refresh", async move {
        let result = volumes.set_up(&pod, &sources).await;
        LoopEvent::VolumesRefreshed(pod.metadata.uid.clone(), result)
    });
}

/// Records the result of a refresh. Of several failures in a row, only the first is reported.
pub(super) fn finish_refresh(
    state: &mut PodState,
    result: Result<(), VolumeError>,
    context: &mut NodeContext,
) {
    state.finish_volume_refresh();
    let had_failed = std::mem::replace(&mut state.refresh_failed, result.is_err());
    if !had_failed && let Err(error) = result {
        model::mark!("volume-refresh-failed");
        let pod = state.full_name();
        tracing::warn!(pod, %error, "updating a volume failed, will retry: it keeps its old files");
        context
            .outbox
            .record_pod_event(state, &Event::warning("FailedMount", "", error.to_string()));
    }
    // The plan starts no container and removes no pod during a refresh.
    pod_worker::request_sync(state, context);
}

/// Measures the pods that have a storage limit.
fn measure_disk_usage(pods: &mut PodManager, context: &NodeContext) {
    for pod in pods.iter_mut().filter_map(PodState::begin_measurement) {
        let interfaces = context.interfaces.clone();
        context.tasks.spawn("disk usage", async move {
            let usage = actions::disk_usage(&interfaces, &pod).await;
            LoopEvent::DiskMeasured(pod.metadata.uid.clone(), usage)
        });
    }
}

/// Records whether the pod is near a storage limit, and evicts it if it has exceeded one.
pub(super) fn finish_measurement(
    state: &mut PodState,
    usage: &DiskUsage,
    context: &mut NodeContext,
) {
    state.measuring = false;
    let Ok(pod) = state.pod.clone() else { return };
    let Some(message) = storage::exceeded_limit(&pod, usage) else {
        if !state.holds_resources() {
            return;
        }
        let reading = facts::read_storage(&pod, usage);
        if state.facts().observe(FactKind::StorageNearLimit, reading, rt::wall()) {
            pod_worker::request_sync(state, context);
        }
        return;
    };

    if state.holds_resources() {
        context.outbox.record_pod_event(state, &Event::warning(EVICTED, "", message.clone()));
        state.evict(Eviction::immediate(EvictionCause::StorageLimit, message, clock::now()));
    } else {
        state.observed.data_removal = state.observed.data_removal.max(DataRemoval::Wanted);
    }
    pod_worker::request_sync(state, context);
}

/// Starts the periodic calls for the published volumes of each pod that has no such call running.
fn check_published_volumes(pods: &mut PodManager, context: &NodeContext, now: Millis) {
    let is_due = |state: &PodState| {
        !has_unfinished_call(state)
            && state.observed.volumes_ready
            && has_published_volumes(state)
            && state.holds_resources()
    };
    for uid in pods.select(is_due) {
        let requests = pods.get(&uid).map(|state| pods.volume_requests(state, context));
        let (Some(requests), Some(state)) = (requests, pods.get_mut(&uid)) else { continue };
        state.volume_health.checking = true;
        state.volume_health.unfinished = 0;

        // A driver that lacked its tokens could replace a volume's content with nothing.
        let may_change = state.volume_health.retry_at <= now && !state.lacks_secrets();
        let tasks = volume_upkeep::plan(&context.cache, requests, may_change);
        let interfaces = context.interfaces.clone();
        context.tasks.spawn("volume check", async move {
            LoopEvent::VolumesChecked(uid, volume_upkeep::run(&interfaces, tasks).await)
        });
    }
}

/// Reports expansions, and records an Event for each failure and for a new problem.
pub(super) fn finish_check(state: &mut PodState, upkeep: Upkeep, context: &mut NodeContext) {
    let Upkeep { problem, failures, reports } = upkeep;
    let now = clock::now();
    for report in reports {
        // If the outbox is full, the next check repeats the expansion.
        context.outbox.send(report);
    }
    let health = &mut state.volume_health;
    if !failures.is_empty() {
        health.retry_at = now + doubling(MEASURE_EVERY, health.failures, VOLUME_UPKEEP_WAIT_MAX);
        health.failures = health.failures.saturating_add(1);
    } else if now > health.retry_at + MEASURE_EVERY {
        health.failures = 0;
    }
    for event in failures {
        context.outbox.record_pod_event(state, &event);
    }

    state.volume_health.checking = false;
    if !context.outbox.connected || state.volume_health.problem == problem {
        return;
    }
    state.volume_health.problem.clone_from(&problem);
    if let Some(message) = problem {
        let event = Event::warning("VolumeConditionAbnormal", "", message);
        context.outbox.record_pod_event(state, &event);
    }
}

/// Returns the names of the CSI and flex drivers of the pod's volumes.
fn plugin_drivers(pod: &Pod, cache: &ObjectCache) -> BTreeSet<String> {
    let claimed =
        claims::of_pod(pod).filter_map(|(_, key)| claims::named_volume(cache, &key).cloned());
    let inline = pod.spec.volumes.iter().filter_map(|volume| volume_requests::inline(pod, volume));
    let drivers = claimed.chain(inline).flat_map(|volume| {
        let spec = PersistentVolume::new(&volume).spec();
        [spec.csi().driver(), spec.flex_volume().driver()].map(str::to_owned)
    });
    drivers.filter(|name| !name.is_empty()).collect()
}

fn has_unfinished_call(state: &PodState) -> bool {
    state.volume_health.checking || state.observed.is_busy(&ActionKey::Volumes)
}

/// Records an Event, at doubling intervals, about a call that hangs. The call is not repeated: a
/// system call that hangs cannot be cancelled, and each attempt would hold another thread.
fn count_unfinished(state: &mut PodState, context: &mut NodeContext) {
    let PodState { pod: Ok(pod), volume_health: health, .. } = state else { return };
    health.unfinished += 1;
    if health.unfinished < SLOW_MOUNT_CHECKS || !health.unfinished.is_power_of_two() {
        return;
    }

    let names: Vec<&str> = pod.spec.volumes.iter().map(|volume| volume.name.as_str()).collect();
    let names = names.join(" ");
    let seconds = (MEASURE_EVERY * (SLOW_MOUNT_CHECKS - 1)).as_secs();
    let drivers = plugin_drivers(pod, &context.cache);
    let drivers: String = drivers.iter().map(|name| format!("the driver {name}, or ")).collect();
    let message = format!(
        "One of the volumes [{names}] has not answered for more than {seconds} s: check \
         {drivers}its disk or file server. If a large volume is getting an fsGroup, set \
         fsGroupChangePolicy to OnRootMismatch. The node keeps waiting."
    );
    let reason = if health.checking { "VolumeConditionAbnormal" } else { "FailedMount" };
    context.outbox.record_pod_event(state, &Event::warning(reason, "", message));
}
