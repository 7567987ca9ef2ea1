//! Frees a resource that is low: removes unused images and the data of ended pods, and evicts one
//! pod at a time (kubelet: `pkg/kubelet/eviction`). It needs neither a member nor a free disk.
//!
//! # How it works
//!
//! 1. `pressure.rs` measures the free resources every second, and the loop passes each shortage to
//!    `handle_reading`.
//! 2. A *search* runs in its own task. It removes what no pod needs, and measures the pods if that
//!    was not enough.
//! 3. `handle` gives the measurement to `pod::eviction::choose`, and marks the chosen pod. The
//!    pod's own plan then stops it and removes its data.
//!
//! # What must stay true
//!
//! Each resource has at most one search at a time. The next search waits, for a limited time, until
//! the last victim's data is removed. Otherwise a second pod would be evicted for a shortage that
//! the first eviction is about to end.
//!
//! An evicted pod's data is removed before its status is stored, because the members may share the
//! full disk. The agent keeps the last state of the containers in memory. If it restarts before a
//! leader has stored the eviction, the pod starts again without its emptyDirs.
use super::consumption::{self, Consumption, EvictionEvent, MeasuredPod, Measurement};
use super::context::NodeContext;
use super::events::Event;
use super::image_collection::{CollectedImages, ImageCollection, images_of};
use super::loop_event::LoopEvent;
use super::pod_manager::PodManager;
use super::pod_state::PodState;
use super::pod_worker;
use super::pressure::{Pressure, Reading, ResourceMeter, Shortage, Signal};
use super::resource_settings::Threshold;
use super::shortage_history::ShortageHistory;
use crate::limits::{
    EVICTION_CLEANUP_WAIT, EVICTION_SEARCH_WAIT_MAX, IMAGE_COLLECTION_EVERY, PRESSURE_CHECK_EVERY,
};
use crate::pod::eviction::{
    Choice, Consumer, DataRemoval, EVICTED, Eviction, EvictionCause, Remedy, choose,
};
use crate::pod::resources::requested;
use crate::pod::spec::Pod;
use crate::pod::storage::format_bytes;
use crate::volume::driver::Purge;
use model::backoff::doubling;
use model::revision::Millis;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) struct EvictionManager {
    meter: Arc<dyn ResourceMeter>,
    /// The work on each resource that is low. A slow search of a disk does not delay the others.
    reclaims: BTreeMap<Pressure, Reclaim>,
    /// By image id: the last start of a container.
    image_uses: BTreeMap<String, Millis>,
    /// The earliest time of the next collection of images; `None` while one runs.
    collect_at: Option<Millis>,
}

/// The progress in freeing one resource.
#[derive(Default)]
struct Reclaim {
    searching: bool,
    /// Consecutive searches that have found no pod, and the earliest time of the next one.
    misses: u32,
    search_at: Millis,
    /// The last search could not decide yet, so the next one repeats it.
    is_postponed: bool,
    /// Until when evictions wait for a busy image store. It is set once in a shortage.
    images_awaited_until: Option<Millis>,
    /// The uid of the pod that is being removed, and until when the next search waits for that.
    victim: Option<(String, Millis)>,
    histories: BTreeMap<Signal, ShortageHistory>,
}

impl EvictionManager {
    pub(super) fn new(meter: Arc<dyn ResourceMeter>, now: Millis) -> Self {
        let reclaims = Default::default();
        let image_uses = Default::default();
        Self { meter, reclaims, image_uses, collect_at: Some(now) }
    }

    pub(super) fn record_image_use(&mut self, id: &str, now: Millis) {
        self.image_uses.insert(id.to_owned(), now);
    }

    /// Starts the work that a new measurement calls for: a collection of unused images, and for
    /// each resource that is low a search for something to free.
    pub(super) fn handle_reading(
        &mut self,
        reading: &Reading,
        pods: &mut PodManager,
        context: &mut NodeContext,
        now: Millis,
    ) {
        // Images have a threshold of their own, so they can be collected before a disk is low
        // enough for evictions. `collect_at` is `None` while a collection runs.
        if reading.images_are_due && self.collect_at.is_some_and(|at| at <= now) {
            self.collect_at = None;
            let target = Some(context.machine.resources.images_target);
            let collection = self.collection(target, pods, context, now);
            let runtime = context.interfaces.runtime.clone();
            let meter = self.meter.clone();
            context.tasks.spawn("image collection", async move {
                let images = collection.run(&*runtime, &*meter).await;
                LoopEvent::Eviction(EvictionEvent::Collected(images))
            });
        }

        for pressure in Pressure::ALL {
            // One resource can have several shortages, such as the bytes and the inodes of a disk.
            // Hard thresholds come first, because they allow no grace period.
            let of_pressure =
                reading.shortages.iter().filter(|shortage| shortage.signal.pressure() == pressure);
            let mut shortages: Vec<Shortage> = of_pressure.copied().collect();
            shortages.sort_by_key(|shortage| shortage.is_soft);
            let Some(hardest) = shortages.first() else {
                // The shortage is over, so the next one starts afresh. A running search keeps the
                // record, so that no second search starts beside it.
                self.reclaims.retain(|other, reclaim| *other != pressure || reclaim.searching);
                continue;
            };
            let reclaim = self.reclaims.entry(pressure).or_default();
            reclaim
                .histories
                .retain(|signal, _| shortages.iter().any(|shortage| shortage.signal == *signal));
            // The last victim may be about to end the shortage, so no further pod is chosen yet.
            if reclaim.awaits_victim(hardest, pods, context, now) {
                continue;
            }
            if reclaim.searching || now < reclaim.search_at {
                continue;
            }

            // Each search that finds no pod moves on to the next shortage, because one that no
            // eviction can end must not hide the others.
            let shortage = shortages[reclaim.misses as usize % shortages.len()];
            reclaim.searching = true;
            // A search gets no Event if it only repeats one that has found no pod or could not
            // decide.
            let is_repetition = reclaim.misses > 0 || reclaim.is_postponed;
            if !is_repetition && context.outbox.connected {
                let message = format!("Attempting to reclaim {}", shortage.signal.resource());
                let event = Event::warning("EvictionThresholdMet", "", message);
                context.outbox.record_node_event(&event);
            }
            self.search(shortage, pods, context, now);
        }
    }

    /// Takes the result of a collection or a search, and begins to remove a pod if the search calls
    /// for that. Returns whether images were removed.
    pub(super) fn handle(
        &mut self,
        event: EvictionEvent,
        pods: &mut PodManager,
        context: &mut NodeContext,
        now: Millis,
    ) -> bool {
        let removed_images = match event {
            EvictionEvent::Collected(images) => {
                let wait =
                    if images.is_blocked { PRESSURE_CHECK_EVERY } else { IMAGE_COLLECTION_EVERY };
                self.collect_at = Some(now + wait);
                images.removed
            }
            EvictionEvent::Searched { signal, images, found } => {
                let reclaim = self.reclaims.entry(signal.pressure()).or_default();
                reclaim.searching = false;
                reclaim.is_postponed = reclaim.awaits_images(&images, now);
                let remedy = found.and_then(|(shortage, measured)| {
                    let victim = reclaim.find_victim(&shortage, &measured, pods, now)?;
                    let used = measured.pods.get(&victim.uid)?;
                    reclaim.free(&shortage, (&victim, used), pods, context, now)
                });
                if remedy == Some(Remedy::Evict) {
                    self.meter.metrics().count_eviction(signal);
                }
                if reclaim.is_postponed {
                    reclaim.search_at = now + PRESSURE_CHECK_EVERY;
                } else {
                    reclaim.plan_search(remedy, now);
                }
                images.removed
            }
        };
        self.image_uses.retain(|id, _| !removed_images.contains(id));
        !removed_images.is_empty()
    }

    /// Prepares a collection of images. It keeps the images of the pods that run or await
    /// admission.
    fn collection(
        &self,
        target: Option<Threshold>,
        pods: &PodManager,
        context: &NodeContext,
        now: Millis,
    ) -> ImageCollection {
        let active =
            pods.iter().filter(|state| state.admission.is_none() || state.holds_resources());
        // The agent starts no container of a pod that it cannot decode.
        let active = active.filter_map(|state| state.pod.as_deref().ok());
        ImageCollection {
            needed: active.flat_map(images_of).collect(),
            last_used: self.image_uses.clone(),
            used_before: now - context.machine.resources.image_age_min,
            target,
        }
    }

    /// Starts a task that removes unused images and deleted volumes if a disk is low, and measures
    /// the pods if that was not enough. The steps go from the least harmful to the most harmful.
    /// The task evicts nothing: [`Self::handle`] decides that from its result.
    fn search(&self, shortage: Shortage, pods: &PodManager, context: &NodeContext, now: Millis) {
        let signal = shortage.signal;
        let is_disk = signal.pressure() == Pressure::Disk;
        let collection = is_disk.then(|| self.collection(None, pods, context, now));
        // The task cannot borrow the loop's state, so its inputs are copied first. A claim counts
        // only for a pod that can still write to it. A pod that the agent cannot decode is never
        // evicted, so it is not measured.
        let measured = pods.iter().filter(|state| !state.removed).filter_map(|state| {
            let requests = pods.volume_requests(state, context).into_values().flatten();
            let can_write = state.holds_resources() && state.observed.evicted.is_none();
            let claims = requests.filter(|request| !request.read_only && can_write);
            Some((state.pod.clone().ok()?, claims.map(|request| request.volume).collect()))
        });
        let measured: Vec<MeasuredPod> = measured.collect();
        let restored = super::claims::restored_volumes(&context.cache);

        let interfaces = context.interfaces.clone();
        let meter = self.meter.clone();
        context.tasks.spawn("eviction search", async move {
            // Images go first, because they can be pulled again. That helps only if they are on the
            // file system that is low.
            let has_images = signal.is_of_images() || meter.measure().image_bytes.is_none();
            let images = match collection {
                Some(images) if has_images => images.run(&*interfaces.runtime, &*meter).await,
                _ => CollectedImages::default(),
            };

            // Then the kept data of deleted volumes goes, the oldest first, and only as much as the
            // shortage requires.
            let has_volumes = is_disk && !signal.is_of_images();
            for driver in interfaces.drivers.iter().filter(|driver| driver.keeps_deleted_data()) {
                while has_volumes && shortage.confirm(&meter.measure()).is_some() {
                    if !driver.purge_oldest(Purge::Shortage, &restored) {
                        break;
                    }
                }
            }
            // Measuring the pods takes time, so the shortage is confirmed before and after it. No
            // pod must be evicted for a shortage that has ended.
            let search = async {
                shortage.confirm(&meter.measure())?;
                let usage = consumption::measure(signal, &measured, &interfaces, &*meter).await;
                let usage = usage.inspect_err(|error| {
                    tracing::warn!(%error, "measuring the pods for an eviction failed; will retry");
                });
                Some((shortage.confirm(&meter.measure())?, usage.ok()?))
            };
            let found = search.await;
            LoopEvent::Eviction(EvictionEvent::Searched { signal, images, found })
        });
    }
}

impl Reclaim {
    /// Schedules the next search: at once after a remedy, and with growing pauses while searches
    /// find no pod.
    fn plan_search(&mut self, remedy: Option<Remedy>, now: Millis) {
        self.misses = if remedy.is_some() { 0 } else { self.misses.saturating_add(1) };
        let wait = doubling(PRESSURE_CHECK_EVERY, self.misses, EVICTION_SEARCH_WAIT_MAX);
        self.search_at = now + (wait - PRESSURE_CHECK_EVERY);
    }

    /// Returns whether a later collection of images may make the eviction unnecessary.
    fn awaits_images(&mut self, images: &CollectedImages, now: Millis) -> bool {
        if !images.is_blocked {
            return false;
        }
        now < *self.images_awaited_until.get_or_insert(now + EVICTION_CLEANUP_WAIT)
    }

    /// Returns whether the last victim may still free the resource. A hard threshold ends its grace
    /// period.
    fn awaits_victim(
        &self,
        shortage: &Shortage,
        pods: &mut PodManager,
        context: &NodeContext,
        now: Millis,
    ) -> bool {
        let Some((uid, until)) = &self.victim else { return false };
        let Some(state) = pods.get_mut(uid) else { return false };
        let eviction = state.observed.evicted.as_mut();
        if let Some(eviction) =
            eviction.filter(|eviction| !shortage.is_soft && eviction.kill_at > now)
        {
            eviction.kill_at = now;
            pod_worker::request_sync(state, context);
        }
        now < *until && !state.removed && state.observed.data_removal != DataRemoval::Done
    }

    /// Returns the pod that must go now, or postpones the decision.
    fn find_victim(
        &mut self,
        shortage: &Shortage,
        measured: &Measurement,
        pods: &PodManager,
        now: Millis,
    ) -> Option<Consumer> {
        let signal = shortage.signal;
        let history = self.histories.entry(signal);
        let history = history.or_insert_with(|| ShortageHistory::new(shortage.available, now));
        history.record(measured);
        if self.is_postponed {
            return None;
        }

        let consumer = |uid: &String| {
            let state = pods.get(uid);
            let active = state.filter(|state| state.holds_resources());
            let pod = active.and_then(|state| state.pod.as_ref().ok());
            Consumer {
                requested: pod.map_or(0, |pod| requested(pod, signal.resource())),
                priority: pod.map_or(0, |pod| pod.spec.priority),
                ..history.consumer(uid, state.map_or(Remedy::None, remedy), measured)
            }
        };
        let consumers: Vec<Consumer> = measured.pods.keys().map(consumer).collect();
        match choose(&consumers, &history.scarcity(shortage, now)) {
            Choice::Remove(victim) => return Some(victim.clone()),
            Choice::Wait => self.is_postponed = true,
            Choice::Nobody if self.misses == 0 => {
                let signal = signal.name();
                tracing::warn!(signal, "evicting a pod would not end the shortage; will retry");
            }
            Choice::Nobody => {}
        }
        None
    }

    /// Begins to remove the pod.
    fn free(
        &mut self,
        shortage: &Shortage,
        (victim, used): (&Consumer, &Consumption),
        pods: &mut PodManager,
        context: &mut NodeContext,
        now: Millis,
    ) -> Option<Remedy> {
        let Consumer { uid, remedy, .. } = victim;
        let state = pods.get_mut(uid)?;
        let grace = context.machine.resources.soft_pod_grace_max;
        let kill_at = if shortage.is_soft { now + grace } else { now };
        if *remedy == Remedy::Evict {
            model::mark!("pod-evicted-under-pressure");
            let message = message(shortage, state.pod.as_ref().ok()?, used);
            tracing::warn!(pod = state.full_name(), reason = message, "evicting a pod");
            context.outbox.record_pod_event(state, &Event::warning(EVICTED, "", message.clone()));
            let eviction = Eviction::immediate(EvictionCause::Pressure, message, now);
            state.evict(Eviction { kill_at, ..eviction });
        } else {
            let pod = state.full_name();
            let signal = shortage.signal.name();
            tracing::info!(pod, signal, "a resource is low; removing the data of an ended pod");
            state.observed.data_removal = DataRemoval::Wanted;
        }
        pod_worker::request_sync(state, context);
        self.victim = Some((uid.clone(), kill_at + EVICTION_CLEANUP_WAIT));
        Some(*remedy)
    }
}

/// Returns what the node may do about a pod: evict it while it runs, unless it is critical, or
/// remove its data once it has ended.
fn remedy(state: &PodState) -> Remedy {
    let Ok(pod) = &state.pod else { return Remedy::None };
    match state.holds_resources() {
        _ if state.observed.data_removal != DataRemoval::NotWanted => Remedy::None,
        true if !pod.is_critical() => Remedy::Evict,
        false if state.is_admitted() && !state.deleted && !state.removed => Remedy::RemoveData,
        _ => Remedy::None,
    }
}

/// Returns the message in the status of the evicted pod, in the form that a kubelet uses.
fn message(shortage: &Shortage, pod: &Pod, used: &Consumption) -> String {
    let resource = shortage.signal.resource();
    let is_count = shortage.signal.counts_inodes() || shortage.signal == Signal::Pids;
    let shown = |amount: u64| if is_count { amount.to_string() } else { format_bytes(amount) };
    let mut message = format!(
        "The node was low on resource: {resource}. Threshold quantity: {}, available: {}. ",
        shown(shortage.threshold),
        shown(shortage.available)
    );
    for container in pod.spec.containers.iter().chain(&pod.spec.init_containers) {
        let request = container.resources.requested(resource).unwrap_or(0);
        if let Some(&used) = used.containers.get(&container.name).filter(|used| **used > request) {
            message += &format!(
                "Container {} was using {}, request is {}, has larger consumption of {resource}. ",
                container.name,
                shown(used),
                shown(request)
            );
        }
    }
    message
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_image_store_postpones_evictions_for_a_limited_time() {
        let mut reclaim = Reclaim::default();
        let blocked = CollectedImages { removed: Vec::new(), is_blocked: true };
        assert!(!reclaim.awaits_images(&CollectedImages::default(), Millis::EPOCH));
        assert!(reclaim.awaits_images(&blocked, Millis::EPOCH));
        assert!(!reclaim.awaits_images(&blocked, Millis::EPOCH + EVICTION_CLEANUP_WAIT));
    }
}
