//! Measures free memory, disk space, inodes and PIDs for the Node's pressure conditions (kubelet:
//! the signals of `pkg/kubelet/eviction`). The node lifecycle controller turns the conditions into
//! taints that keep new pods away. Running pods are not evicted.
use crate::limits::{
    DISK_FREE_BYTES_ENOUGH, DISK_FREE_PERCENT_MIN, INODES_FREE_ENOUGH, INODES_FREE_PERCENT_MIN,
    MEMORY_FREE_BYTES_MIN, PIDS_FREE_PERCENT_MIN, PRESSURE_TRANSITION_PERIOD,
};
use crate::runtime::Counters;
use std::collections::BTreeMap;

/// Measures the node's free and used resources.
pub trait ResourceMeter: Send + Sync {
    /// May block.
    fn measure(&self) -> FreeResources;
    /// The counters of the whole machine; `None` if they cannot be read. May block.
    fn counters(&self) -> Option<Counters>;
}

/// One measurement. `None` means that the resource could not be measured, which never counts as
/// pressure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FreeResources {
    pub memory_bytes: Option<u64>,
    pub disk_bytes: Option<Availability>,
    pub inodes: Option<Availability>,
    pub pids: Option<Availability>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Availability {
    pub free: u64,
    pub total: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Pressure {
    Memory,
    Disk,
    Pid,
}

impl Pressure {
    pub(crate) const ALL: [Self; 3] = [Self::Memory, Self::Disk, Self::Pid];

    pub(crate) fn condition(self) -> &'static str {
        match self {
            Self::Memory => "MemoryPressure",
            Self::Disk => "DiskPressure",
            Self::Pid => "PIDPressure",
        }
    }

    /// The condition's reason and message. They have no numbers, so that a new measurement does not
    /// rewrite the Node.
    pub(crate) fn describe(self, active: bool) -> (&'static str, &'static str) {
        match (self, active) {
            (Self::Memory, false) => {
                ("AgentHasSufficientMemory", "the node has sufficient memory available")
            }
            (Self::Memory, true) => {
                ("AgentHasInsufficientMemory", "the node has insufficient memory available")
            }
            (Self::Disk, false) => ("AgentHasNoDiskPressure", "the node has no disk pressure"),
            (Self::Disk, true) => {
                ("AgentHasDiskPressure", "the agent's file system is low on space or inodes")
            }
            (Self::Pid, false) => {
                ("AgentHasSufficientPID", "the node has sufficient PIDs available")
            }
            (Self::Pid, true) => {
                ("AgentHasInsufficientPID", "the node has insufficient PIDs available")
            }
        }
    }

    fn is_met(self, free: &FreeResources) -> bool {
        let below = |measured: Option<Availability>, percent: u64, enough: u64| {
            measured
                .is_some_and(|one| one.free < (one.total.saturating_mul(percent) / 100).min(enough))
        };
        match self {
            Self::Memory => free.memory_bytes.is_some_and(|bytes| bytes < MEMORY_FREE_BYTES_MIN),
            Self::Disk => {
                below(free.disk_bytes, DISK_FREE_PERCENT_MIN, DISK_FREE_BYTES_ENOUGH)
                    || below(free.inodes, INODES_FREE_PERCENT_MIN, INODES_FREE_ENOUGH)
            }
            Self::Pid => below(free.pids, PIDS_FREE_PERCENT_MIN, u64::MAX),
        }
    }
}

/// Keeps each pressure active for `PRESSURE_TRANSITION_PERIOD` after it was last measured, so that
/// conditions do not flap.
#[derive(Debug, Default)]
pub(crate) struct PressureTracker {
    last_met: BTreeMap<Pressure, rt::Instant>,
}

impl PressureTracker {
    /// Returns the active pressures.
    pub(crate) fn update(&mut self, free: &FreeResources, now: rt::Instant) -> Vec<Pressure> {
        for pressure in Pressure::ALL {
            let condition = pressure.condition();
            if pressure.is_met(free) {
                if self.last_met.insert(pressure, now).is_none() {
                    tracing::warn!(
                        condition,
                        free_memory_bytes = free.memory_bytes,
                        free_disk_bytes = free.disk_bytes.map(|disk| disk.free),
                        free_inodes = free.inodes.map(|inodes| inodes.free),
                        free_pids = free.pids.map(|pids| pids.free),
                        "the node is low on a resource; a taint will keep new pods away"
                    );
                }
            } else if self
                .last_met
                .get(&pressure)
                .is_some_and(|at| now.since(*at) >= PRESSURE_TRANSITION_PERIOD)
            {
                self.last_met.remove(&pressure);
                tracing::info!(
                    condition,
                    "the resource pressure has ended; its taint will be removed"
                );
            }
        }
        self.last_met.keys().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_threshold_has_its_condition() {
        let unknown = FreeResources::default();
        let memory = |mib: u64| FreeResources { memory_bytes: Some(mib << 20), ..unknown };
        let of = |free, total| Some(Availability { free, total });
        let disk = |mib: u64, total: u64| FreeResources {
            disk_bytes: of(mib << 20, total << 20),
            ..unknown
        };
        let inodes = |free, total| FreeResources { inodes: of(free, total), ..unknown };
        let pids = |free| FreeResources { pids: of(free, 1_000), ..unknown };
        let met =
            |free| Pressure::ALL.into_iter().filter(|one| one.is_met(&free)).collect::<Vec<_>>();
        for (enough, low, pressure) in [
            (memory(100), memory(99), Pressure::Memory),
            (disk(100, 1_000), disk(99, 1_000), Pressure::Disk),
            (disk(1_024, 1 << 20), disk(1_023, 1 << 20), Pressure::Disk),
            (inodes(50, 1_000), inodes(49, 1_000), Pressure::Disk),
            (inodes(100_000, 1 << 30), inodes(99_999, 1 << 30), Pressure::Disk),
            (pids(50), pids(49), Pressure::Pid),
        ] {
            assert_eq!((met(enough), met(low)), (vec![], vec![pressure]), "{low:?}");
        }
        assert!(met(inodes(0, 0)).is_empty(), "btrfs has no fixed number of inodes");
    }
}
