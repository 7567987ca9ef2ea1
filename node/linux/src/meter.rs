//! Measures the free resources of the host and the usage of whole pods, and keeps the agent's
//! metrics.
use crate::limit_meter::{self, KernelLimitMeter};
use crate::runtime::cgroup::{self, CGROUPS};
use crate::runtime::stats::{self, field, read};
use nix::sys::statvfs::{Statvfs, statvfs};
use node::agent::metrics::AgentMetrics;
use node::agent::pressure::{Availability, FreeResources, ResourceMeter};
use node::facts::LimitCounters;
use node::pod::resources::Limits;
use node::runtime::Counters;
use std::collections::BTreeMap;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

pub struct HostMeter {
    volume_dir: PathBuf,
    /// `None` if the images are on the file system of the volumes.
    image_dir: Option<PathBuf>,
    has_claims_with_images: bool,
    limits: KernelLimitMeter,
    metrics: AgentMetrics,
}

impl HostMeter {
    /// Measures the file systems that hold these directories. Claims are in `agent_dir`.
    #[must_use]
    pub fn new(volume_dir: &Path, image_dir: &Path, agent_dir: &Path) -> Self {
        let device = |dir: &Path| std::fs::metadata(dir).ok().map(|meta| meta.dev());
        // The subvolumes of btrfs have different devices, but share their space.
        let size = |dir: &Path| statvfs(dir).ok().map(|disk| disk.blocks());
        let is_separate = device(image_dir).is_some_and(|own| Some(own) != device(volume_dir))
            && size(image_dir) != size(volume_dir);
        Self {
            volume_dir: volume_dir.to_owned(),
            image_dir: is_separate.then(|| image_dir.to_owned()),
            has_claims_with_images: device(agent_dir) == device(image_dir)
                || size(agent_dir) == size(image_dir),
            limits: KernelLimitMeter::new(),
            metrics: AgentMetrics::enabled(),
        }
    }
}

impl ResourceMeter for HostMeter {
    fn measure(&self) -> FreeResources {
        let volumes = statvfs(&self.volume_dir).ok();
        let images = self.image_dir.as_ref().and_then(|dir| statvfs(dir).ok());
        let bytes = |disk: Statvfs| Availability {
            free: disk.blocks_available().saturating_mul(disk.fragment_size()),
            total: disk.blocks().saturating_mul(disk.fragment_size()),
        };
        let inodes =
            |one: Statvfs| Availability { free: one.files_available(), total: one.files() };

        let meminfo = read("/proc/meminfo");
        let memory = field(&meminfo, "MemAvailable:").zip(field(&meminfo, "MemTotal:"));
        let limits = [read("/proc/sys/kernel/pid_max"), read("/proc/sys/kernel/threads-max")];
        FreeResources {
            memory_bytes: memory
                .map(|(free, total)| Availability { free: free << 10, total: total << 10 }),
            disk_bytes: volumes.map(bytes),
            inodes: volumes.map(inodes),
            image_bytes: images.map(bytes),
            image_inodes: images.map(inodes),
            pids: parse_pids(&read("/proc/loadavg"), &limits),
        }
    }

    fn has_claims_with_images(&self) -> bool {
        self.has_claims_with_images
    }

    fn counters(&self) -> Option<Counters> {
        stats::of_machine()
    }

    fn pod_memory_bytes(&self, uid: &str) -> u64 {
        let counters = stats::of_cgroup(Path::new(CGROUPS), &pod_cgroup(uid));
        counters.map_or(0, |counters| counters.memory_bytes)
    }

    fn pod_threads(&self, uid: &str) -> u64 {
        let dirs = pod_cgroup_dirs(uid);
        dirs.iter().find_map(|dir| read(dir.join("pids.current")).trim().parse().ok()).unwrap_or(0)
    }

    fn pod_deleted_file_bytes(&self, uid: &str) -> u64 {
        // An overlay has a device of its own, but the size of the file system that it writes to.
        let size = |path: &Path| statvfs(path).ok().map(|disk| disk.blocks());
        let sizes = [size(&self.volume_dir), self.image_dir.as_deref().and_then(size)];

        let cgroups = pod_cgroup_dirs(uid);
        let containers = cgroups.iter().find(|dir| dir.join("pids.current").exists());
        let mut files = BTreeMap::new();
        for container in containers.into_iter().flat_map(|dir| entries(dir)) {
            for pid in read(container.join("cgroup.procs")).lines() {
                let open = entries(Path::new(&format!("/proc/{pid}/fd")));
                for file in open.filter(|file| is_deleted(file)) {
                    if let Ok(meta) = std::fs::metadata(&file)
                        && meta.nlink() == 0
                        && size(&file).is_some_and(|size| sizes.contains(&Some(size)))
                    {
                        files.insert((meta.dev(), meta.ino()), meta.blocks() * 512);
                    }
                }
            }
        }
        files.values().sum()
    }

    fn measures_limits(&self) -> bool {
        true
    }

    fn limit_counters(&self, pod_uid: &str, id: &str, limits: Limits) -> LimitCounters {
        self.limits.container(pod_uid, id, limits)
    }

    fn read_log(&self, file: &Path, offset: u64, bytes_max: u64) -> Option<(u64, Vec<u8>)> {
        // Most containers are quiet, and cost only this call.
        let length = std::fs::metadata(file).ok()?.len();
        let offset = if length < offset { 0 } else { offset };
        let start = offset.max(length.saturating_sub(bytes_max));
        let mut bytes = vec![0; usize::try_from(length - start).ok()?];
        if !bytes.is_empty() {
            // After a rotation meanwhile, the next sample reads the new file.
            std::fs::File::open(file).ok()?.read_exact_at(&mut bytes, start).ok()?;
        }
        Some((length, bytes))
    }

    fn conntrack(&self) -> Option<Availability> {
        limit_meter::conntrack()
    }

    fn metrics(&self) -> AgentMetrics {
        self.metrics.clone()
    }
}

fn pod_cgroup(uid: &str) -> String {
    cgroup::find_pod(Path::new(CGROUPS), uid)
}

fn pod_cgroup_dirs(uid: &str) -> Vec<PathBuf> {
    cgroup::dirs(&pod_cgroup(uid)).unwrap_or_else(|error| {
        tracing::warn!(uid, %error, "cannot measure a pod's processes; they count as none");
        Vec::new()
    })
}

fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    // Processes and cgroups can disappear at any time. Too low a usage evicts no pod by itself.
    std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// It does not ask the file's own file system, which may hang.
fn is_deleted(descriptor: &Path) -> bool {
    let target = descriptor.read_link().unwrap_or_default();
    target.as_os_str().as_encoded_bytes().ends_with(b" (deleted)")
}

/// The fourth field of `loadavg` is `runnable/existing` threads. Each thread uses a PID.
fn parse_pids(loadavg: &str, limits: &[String]) -> Option<Availability> {
    let used: u64 = loadavg.split_whitespace().nth(3)?.split_once('/')?.1.parse().ok()?;
    // A sandboxed kernel may lack one of the limits.
    let total: u64 = limits.iter().filter_map(|limit| limit.trim().parse().ok()).min()?;
    Some(Availability { free: total.saturating_sub(used), total })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_is_measured() {
        let dir = std::env::temp_dir();
        let free = HostMeter::new(&dir, &dir, &dir).measure();
        for measured in [free.memory_bytes, free.disk_bytes, free.pids] {
            assert!(measured.is_some_and(|one| 0 < one.free && one.free <= one.total), "{free:?}");
        }
        assert_eq!(free.image_bytes, None);
        let pids = parse_pids("0.1 0.2 0.3 2/300 77\n", &["4000\n".into(), "1000\n".into()]);
        assert_eq!(pids, Some(Availability { free: 700, total: 1_000 }));
    }
}
