//! Compares free memory, disk space, inodes and PIDs with the eviction thresholds (kubelet: the
//! signals of `pkg/kubelet/eviction`). The node lifecycle controller turns the Node's pressure
//! conditions into taints that keep new pods away.
use super::resource_settings::{ResourceSettings, Threshold};
pub use super::signal::{Pressure, Signal};
use crate::facts::LimitCounters;
use crate::pod::resources::Limits;
use crate::runtime::Counters;
use std::collections::BTreeMap;
use std::path::Path;

/// Measures the node's free and used resources. All calls may block. An amount of a pod that cannot
/// be measured is 0.
pub trait ResourceMeter: Send + Sync {
    fn measure(&self) -> FreeResources;
    /// Returns the counters of the whole machine, or `None` if they cannot be read.
    fn counters(&self) -> Option<Counters>;
    /// Returns the working set of a whole pod, including the files that exited containers left in
    /// memory.
    fn pod_memory_bytes(&self, _uid: &str) -> u64 {
        0
    }
    fn pod_threads(&self, _uid: &str) -> u64 {
        0
    }
    /// Returns the size of the files on the node's disks that the pod has deleted, but keeps open.
    fn pod_deleted_file_bytes(&self, _uid: &str) -> u64 {
        0
    }
    /// Returns whether the node's claims are on the file system of the images, if there are two.
    fn has_claims_with_images(&self) -> bool {
        false
    }
    /// Returns the counters that the node's kubelet port serves. It must not block.
    fn metrics(&self) -> super::metrics::AgentMetrics {
        Default::default()
    }
    /// Returns whether the machine has a kernel whose limits the next two calls read. It must not
    /// block.
    fn measures_limits(&self) -> bool {
        false
    }
    /// Returns the counters of the running container `id` that its `limits` call for.
    fn limit_counters(&self, _pod_uid: &str, _id: &str, _limits: Limits) -> LimitCounters {
        LimitCounters::default()
    }
    /// Returns the length of a container's log file, and its bytes from `offset` on, but only the
    /// last `bytes_max`. A file that is shorter than `offset` is a new one. `None` without a file.
    fn read_log(&self, _file: &Path, _offset: u64, _bytes_max: u64) -> Option<(u64, Vec<u8>)> {
        None
    }
    /// Returns the entries of the table of tracked connections, or `None` if there is no table.
    fn conntrack(&self) -> Option<Availability> {
        None
    }
}

/// One measurement. `None` means that the resource could not be measured, which never counts as
/// pressure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FreeResources {
    pub memory_bytes: Option<Availability>,
    /// The file system of the pods' volumes.
    pub disk_bytes: Option<Availability>,
    pub inodes: Option<Availability>,
    /// The file system of images and writable layers, if it is another one.
    pub image_bytes: Option<Availability>,
    pub image_inodes: Option<Availability>,
    pub pids: Option<Availability>,
}

impl FreeResources {
    pub(super) fn of_images(&self) -> Option<Availability> {
        self.of(Signal::ImageBytes)
    }

    fn of(&self, signal: Signal) -> Option<Availability> {
        let measured = match signal {
            Signal::Memory => self.memory_bytes,
            Signal::NodeBytes => self.disk_bytes,
            Signal::NodeInodes => self.inodes,
            Signal::ImageBytes => self.image_bytes.or(self.disk_bytes),
            Signal::ImageInodes => self.image_inodes.or(self.inodes),
            Signal::Pids => self.pids,
        };
        // btrfs has no fixed number of inodes.
        measured.filter(|measured| measured.total > 0)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Availability {
    pub free: u64,
    pub total: u64,
}

/// A threshold that is met.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shortage {
    pub(super) signal: Signal,
    pub(super) threshold: u64,
    pub(super) available: u64,
    pub(super) total: u64,
    pub(super) is_soft: bool,
}

impl Shortage {
    /// Returns the shortage as of a later measurement, unless it has ended.
    pub(super) fn confirm(self, free: &FreeResources) -> Option<Self> {
        let available = free.of(self.signal)?.free;
        (available < self.threshold).then_some(Self { available, ..self })
    }

    fn hard(signal: Signal, threshold: Threshold, free: &FreeResources) -> Option<Self> {
        let total = free.of(signal)?.total;
        Self { signal, threshold: threshold.of(total), available: 0, total, is_soft: false }
            .confirm(free)
    }
}

/// What one measurement calls for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reading {
    /// The conditions that are true.
    pub(super) pressures: Vec<Pressure>,
    /// The thresholds that allow an eviction.
    pub(super) shortages: Vec<Shortage>,
    pub(super) images_are_due: bool,
}

/// Applies the grace periods of soft thresholds, and keeps each pressure active for the transition
/// period, so that conditions do not flap.
#[derive(Debug, Default)]
pub(crate) struct PressureTracker {
    last_met: BTreeMap<Pressure, rt::Instant>,
    soft_since: BTreeMap<Signal, rt::Instant>,
}

impl PressureTracker {
    /// Compares a measurement with the thresholds. Returns the Node conditions that are true, and
    /// the shortages for which pods may be evicted. A condition can begin earlier and lasts longer
    /// than its shortage, because keeping new pods away does less harm than evicting.
    pub(crate) fn update(
        &mut self,
        free: &FreeResources,
        settings: &ResourceSettings,
        now: rt::Instant,
    ) -> Reading {
        // A hard threshold allows an eviction at once. `Shortage::hard` returns a shortage if the
        // given threshold is met, so it also tests the other thresholds below.
        let hard = settings.hard.iter();
        let mut shortages: Vec<Shortage> =
            hard.filter_map(|(signal, limit)| Shortage::hard(*signal, *limit, free)).collect();

        // A soft threshold raises its condition at once too, but allows an eviction only when it
        // has been met for its whole grace period.
        let mut met = shortages.clone();
        for (&signal, &(threshold, grace)) in &settings.soft {
            let Some(shortage) = Shortage::hard(signal, threshold, free) else {
                self.soft_since.remove(&signal);
                continue;
            };
            met.push(shortage);
            if now.since(*self.soft_since.entry(signal).or_insert(now)) >= grace {
                shortages.push(Shortage { is_soft: true, ..shortage });
            }
        }

        // With one file system, the signals of imagefs repeat those of nodefs.
        if free.image_bytes.is_none() {
            shortages.sort_by_key(|shortage| {
                (shortage.is_soft, shortage.signal.resource(), shortage.signal)
            });
            shortages.dedup_by_key(|shortage| (shortage.is_soft, shortage.signal.resource()));
        }

        // A condition ends only when none of its thresholds was met for the transition period.
        self.last_met.retain(|pressure, at| {
            let stays = now.since(*at) < settings.transition_period
                || met.iter().any(|shortage| shortage.signal.pressure() == *pressure);
            if !stays {
                let condition = pressure.condition();
                tracing::info!(condition, "the pressure has ended; its taint will be removed");
            }
            stays
        });
        for Shortage { signal, threshold, available, .. } in met {
            if self.last_met.insert(signal.pressure(), now).is_none() {
                tracing::warn!(
                    signal = signal.name(),
                    threshold,
                    available,
                    "the node is low on a resource; a taint will keep new pods away"
                );
            }
        }

        let images_are_due =
            Shortage::hard(Signal::ImageBytes, settings.images_start, free).is_some();
        Reading { pressures: self.last_met.keys().copied().collect(), shortages, images_are_due }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn of(free: u64, total: u64) -> Option<Availability> {
        Some(Availability { free, total })
    }

    #[test]
    fn each_threshold_has_its_condition() {
        let unknown = FreeResources::default();
        let memory = |mib: u64| FreeResources { memory_bytes: of(mib << 20, 1 << 30), ..unknown };
        let disk = |mib: u64, total: u64| FreeResources {
            disk_bytes: of(mib << 20, total << 20),
            ..unknown
        };
        let images = |free| FreeResources { image_bytes: of(free, 1_000), ..unknown };
        let inodes = |free, total| FreeResources { inodes: of(free, total), ..unknown };
        let pids = |free| FreeResources { pids: of(free, 1_000), ..unknown };
        let met = |free| {
            let settings = ResourceSettings::default();
            PressureTracker::default().update(&free, &settings, rt::Instant(0)).pressures
        };
        for (enough, low, pressure) in [
            (memory(100), memory(99), Pressure::Memory),
            (disk(100, 1_000), disk(99, 1_000), Pressure::Disk),
            (disk(1_024, 1 << 20), disk(1_023, 1 << 20), Pressure::Disk),
            (images(100), images(99), Pressure::Disk),
            (inodes(50, 1_000), inodes(49, 1_000), Pressure::Disk),
            (inodes(100_000, 1 << 30), inodes(99_999, 1 << 30), Pressure::Disk),
            (pids(50), pids(49), Pressure::Pid),
        ] {
            assert_eq!((met(enough), met(low)), (vec![], vec![pressure]), "{low:?}");
        }
        assert!(met(inodes(0, 0)).is_empty(), "btrfs has no fixed number of inodes");
    }

    #[test]
    fn one_file_system_has_one_shortage_for_each_resource() {
        let free = FreeResources {
            disk_bytes: of(0, 100),
            inodes: of(0, 100),
            ..FreeResources::default()
        };
        let settings = ResourceSettings::default();
        let reading = PressureTracker::default().update(&free, &settings, rt::Instant(0));
        let signals: Vec<Signal> = reading.shortages.iter().map(|one| one.signal).collect();
        assert_eq!(signals, [Signal::NodeBytes, Signal::NodeInodes]);
    }

    #[test]
    fn a_soft_threshold_evicts_after_its_grace_period_and_the_condition_outlasts_it() {
        let soft = [(Signal::Pids, (Threshold::percent(50), Duration::from_secs(10)))].into();
        let settings = ResourceSettings { soft, ..ResourceSettings::default() };
        let mut tracker = PressureTracker::default();
        for (second, free, pressures, shortages) in [
            (0, 40, 1, 0),
            (5, 60, 1, 0),
            (10, 40, 1, 0),
            (20, 40, 1, 1),
            (319, 60, 1, 0),
            (320, 60, 0, 0),
        ] {
            let free = FreeResources { pids: of(free, 100), ..FreeResources::default() };
            let reading = tracker.update(&free, &settings, rt::Instant(second * 1_000_000_000));
            let found = (reading.pressures.len(), reading.shortages.len());
            assert_eq!(found, (pressures, shortages), "{second}");
        }
    }
}
