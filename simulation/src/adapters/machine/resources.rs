//! The disk and the memory of a simulated machine, and containers that use them up.
//!
//! The commands `fill MILLISECONDS` and `allocate MILLISECONDS` take the whole disk or the whole
//! memory within that time. Files stay until their container is removed.
use super::hog::{Hog, Resource};
use super::{Container, Machine, MachineState};
use crate::scenario::size::{NODE_DISK_BYTES, NODE_MEMORY_BYTES};
use node::agent::pressure::{Availability, FreeResources};
use node::agent::resource_settings::{ResourceSettings, Threshold};
use node::pod::storage::{DiskUsage, FileUsage};
use std::time::Duration;

/// The size of each image, and of each container's writable layer.
pub(crate) const LAYER_BYTES: u64 = 1 << 20;

/// The settings of simulated agents. A run converges sooner with a short transition period. Images
/// are collected only just before evictions, because a converged cluster must not change.
pub(crate) fn settings() -> ResourceSettings {
    ResourceSettings {
        transition_period: Duration::from_secs(20),
        images_start: Threshold::quantity(1_040 * LAYER_BYTES),
        images_target: Threshold::quantity(1_041 * LAYER_BYTES),
        ..ResourceSettings::default()
    }
}

impl Machine {
    #[must_use]
    pub fn free_disk_bytes(&self) -> u64 {
        let other_files = self.faults().lock().other_file_bytes;
        let state = self.lock();
        let layers = state.containers().map(|one| LAYER_BYTES + state.taken(one, Resource::Disk));
        let images = state.images.len() as u64 * LAYER_BYTES;
        NODE_DISK_BYTES.saturating_sub(layers.sum::<u64>() + images + other_files)
    }

    /// Makes the oldest running container outside `kube-system` fill the disk. Returns false if
    /// there is none.
    pub fn fill_disk(&self, within: Duration) -> bool {
        let state = &mut *self.lock();
        let pods = state.sandboxes.values_mut().filter(|pod| pod.spec.namespace != "kube-system");
        let containers = pods.flat_map(|pod| pod.containers.values_mut());
        let running = containers.filter(|one| one.started.is_some() && one.end.is_none());
        let Some(oldest) = running.min_by_key(|one| one.life) else { return false };

        oldest.hog.get_or_insert(Hog {
            resource: Resource::Disk,
            from: state.world.time(),
            within,
        });
        state.lives[oldest.life].is_hog = true;
        true
    }

    pub(crate) fn has_running_hog(&self) -> bool {
        self.lock().containers().any(|one| one.hog.is_some() && one.end.is_none())
    }

    pub(crate) fn disk_usage(&self, uid: &str) -> DiskUsage {
        let state = self.lock();
        let mut usage = DiskUsage::default();
        for sandbox in state.sandboxes.values().filter(|sandbox| sandbox.spec.uid == uid) {
            for container in sandbox.containers.values() {
                let bytes = LAYER_BYTES + state.taken(container, Resource::Disk);
                usage.add_container(&container.spec.name, FileUsage { bytes, inodes: 1 });
            }
        }
        usage
    }

    pub(super) fn free_resources(&self) -> FreeResources {
        let disk = Availability { free: self.free_disk_bytes(), total: NODE_DISK_BYTES };
        let pids = self.faults().lock().pids;
        let state = self.lock();
        let taken = state.containers().map(|one| state.taken(one, Resource::Memory)).sum();
        let memory = Availability {
            free: NODE_MEMORY_BYTES.saturating_sub(taken),
            total: NODE_MEMORY_BYTES,
        };
        FreeResources {
            memory_bytes: Some(memory),
            disk_bytes: Some(disk),
            pids,
            ..FreeResources::default()
        }
    }
}

impl MachineState {
    /// The bytes that a container has taken as a hog.
    pub(super) fn taken(&self, container: &Container, resource: Resource) -> u64 {
        let Some(hog) = container.hog.filter(|hog| hog.resource == resource) else { return 0 };
        let (total, until) = match (resource, self.lives[container.life].to) {
            (Resource::Memory, Some(_)) => return 0,
            (Resource::Memory, None) => (NODE_MEMORY_BYTES, self.world.time()),
            (Resource::Disk, end) => (NODE_DISK_BYTES, end.unwrap_or_else(|| self.world.time())),
        };
        let taken = u128::from(total) * u128::from(until - hog.from) / hog.within.as_nanos().max(1);
        u64::try_from(taken).map_or(total, |taken| taken.min(total))
    }

    fn containers(&self) -> impl Iterator<Item = &Container> {
        self.sandboxes.values().flat_map(|sandbox| sandbox.containers.values())
    }
}
