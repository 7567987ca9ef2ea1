//! Measures the machine, its pods and their running containers once, for all pages.
use super::kernel::{self, Cgroup, Details, Interface};
use crate::limits::{METRICS_WINDOW_MAX, VOLUME_METRICS_WAIT};
use crate::meter::HostMeter;
use crate::runtime::cgroup::{self, CGROUPS};
use crate::runtime::stats;
use crate::tree;
use crate::volume::layout::Layout;
use crate::volume::pod_home::CLAIM_LINKS;
use model::revision::Millis;
use nix::sys::stat::{major, minor};
use node::agent::machine::Machine;
use node::agent::pressure::{Availability, ResourceMeter as _};
use node::runtime::{ContainerView, Counters, Runtime, RuntimeError, SandboxView};
use parking_lot::Mutex;
use rt::monitor::Report;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(crate) struct Source {
    pub(crate) node: String,
    pub(crate) machine: Machine,
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) meter: Arc<HostMeter>,
    /// The agent's directory.
    pub(crate) dir: PathBuf,
    /// The claims that are being measured. The file system of one may never answer.
    pub(crate) measuring: Arc<Mutex<BTreeSet<PathBuf>>>,
}

pub(super) struct Snapshot {
    pub(super) at: rt::Instant,
    pub(super) time: Millis,
    pub(super) node: String,
    pub(super) machine: Machine,
    pub(super) booted: Millis,
    pub(super) total: Reading,
    pub(super) interfaces: Vec<Interface>,
    /// The file system of the agent's directory.
    pub(super) disk: Option<FileSystem>,
    pub(super) pids: Option<Availability>,
    /// What the agent has counted.
    pub(super) counted: Report,
    pub(super) pods: Vec<Pod>,
    /// The paths of block devices, by `MAJOR:MINOR`.
    pub(super) devices: BTreeMap<String, String>,
}

pub(super) struct Pod {
    /// Without its containers.
    pub(super) sandbox: SandboxView,
    pub(super) total: Reading,
    /// Empty for a pod in the machine's network.
    pub(super) interfaces: Vec<Interface>,
    pub(super) containers: Vec<(ContainerView, Reading)>,
    pub(super) claims: Vec<ClaimUsage>,
}

pub(super) struct ClaimUsage {
    pub(super) claim: String,
    pub(super) volume: String,
    pub(super) disk: FileSystem,
}

/// The usage of a machine, a pod or a container.
#[derive(Default)]
pub(super) struct Reading {
    /// The path of its cgroup. Plain processes get the path that a container would have.
    pub(super) id: String,
    pub(super) counters: Counters,
    /// The CPU rate since the last snapshot.
    pub(super) nanocores: Option<u64>,
    pub(super) details: Details,
}

pub(super) struct FileSystem {
    pub(super) device: String,
    pub(super) capacity_bytes: u64,
    pub(super) available_bytes: u64,
    pub(super) used_bytes: u64,
    pub(super) inodes: u64,
    pub(super) inodes_free: u64,
}

impl Snapshot {
    pub(super) fn has_rates(&self) -> bool {
        self.readings().all(|reading| reading.nanocores.is_some())
    }

    fn readings(&self) -> impl Iterator<Item = &Reading> {
        let containers = self.pods.iter().flat_map(|pod| &pod.containers).map(|(_, one)| one);
        containers.chain(self.pods.iter().map(|pod| &pod.total)).chain([&self.total])
    }
}

impl Source {
    /// It blocks.
    pub(super) async fn measure(&self, last: Option<&Snapshot>) -> Result<Snapshot, RuntimeError> {
        let mut sandboxes = self.runtime.list(None).await?;
        let running = self.runtime.stats().await?.into_iter();
        let running = running.map(|container| (container.id, container.counters)).collect();
        let at = rt::now();
        let time = rt::wall();
        let window = Window::since(last, at);

        // A pod that was deleted by force may run beside a newer one, whose series would be equal.
        sandboxes.sort_by_key(|sandbox| sandbox.created);
        let newest: BTreeMap<_, _> = sandboxes
            .into_iter()
            .filter(|sandbox| sandbox.ready)
            .map(|sandbox| ((sandbox.namespace.clone(), sandbox.name.clone()), sandbox))
            .collect();
        let pods = newest.into_values().map(|sandbox| measure_pod(sandbox, &running, &window));

        let counters = stats::of_machine().unwrap_or_default();
        let mut snapshot = Snapshot {
            at,
            time,
            node: self.node.clone(),
            machine: self.machine.clone(),
            booted: Millis(stats::field(&stats::read("/proc/stat"), "btime").unwrap_or(0) * 1_000),
            total: window.reading("/".into(), counters, kernel::machine_details()),
            interfaces: kernel::machine_interfaces(),
            disk: file_system(&self.dir),
            pids: self.meter.measure().pids,
            counted: self.meter.metrics().report(),
            pods: pods.collect(),
            devices: BTreeMap::new(),
        };
        let mut devices = BTreeMap::new();
        for numbers in snapshot.readings().flat_map(|reading| reading.details.disks.keys()) {
            devices.entry(numbers.clone()).or_insert_with(|| kernel::device_name(numbers));
        }
        snapshot.devices = devices;
        futures::future::join_all(snapshot.pods.iter_mut().map(|pod| self.measure_claims(pod)))
            .await;
        Ok(snapshot)
    }

    async fn measure_claims(&self, pod: &mut Pod) {
        let links = Layout::of(&self.dir).pods().join(&pod.sandbox.uid).join(CLAIM_LINKS);
        for link in tree::names_or_warn(&links).into_iter().map(|name| links.join(name)) {
            if !self.measuring.lock().insert(link.clone()) {
                continue;
            }
            let measuring = self.measuring.clone();
            let task = rt::blocking("volume metrics", move || {
                let usage = claim_usage(&link);
                measuring.lock().remove(&link);
                usage
            });
            if let Some(Ok(usage)) = rt::timeout(VOLUME_METRICS_WAIT, task).await {
                pod.claims.extend(usage);
            }
        }
    }
}

/// The time since the last snapshot.
#[derive(Default)]
struct Window<'a> {
    micros: u128,
    /// The CPU time at its start, by id.
    cpu_nanos: BTreeMap<&'a str, u64>,
}

impl<'a> Window<'a> {
    fn since(last: Option<&'a Snapshot>, now: rt::Instant) -> Self {
        let Some(last) = last.filter(|last| now.since(last.at) <= METRICS_WINDOW_MAX) else {
            return Self::default();
        };
        let cpu_nanos = last.readings().map(|one| (one.id.as_str(), one.counters.cpu_nanos));
        Self { micros: now.since(last.at).as_micros(), cpu_nanos: cpu_nanos.collect() }
    }

    fn reading(&self, id: String, counters: Counters, details: Details) -> Reading {
        let nanocores = self.cpu_nanos.get(id.as_str()).and_then(|before| {
            let used = u128::from(counters.cpu_nanos.checked_sub(*before)?);
            (used * 1_000_000).checked_div(self.micros)?.try_into().ok()
        });
        Reading { id, counters, nanocores, details }
    }
}

fn measure_pod(
    mut sandbox: SandboxView,
    running: &BTreeMap<String, Counters>,
    window: &Window<'_>,
) -> Pod {
    let root = Path::new(CGROUPS);
    let read = |id: String, counters| {
        let details = Cgroup { root, path: &id }.details();
        window.reading(id, counters, details)
    };
    let id = cgroup::find_pod(root, &sandbox.uid);
    let containers = std::mem::take(&mut sandbox.containers).into_iter().filter_map(|container| {
        let reading =
            read(cgroup::find_container(root, &id, &container.id), *running.get(&container.id)?);
        Some((container, reading))
    });
    let containers: Vec<_> = containers.collect();

    let readings = || containers.iter().map(|(_, reading)| reading);
    let interfaces = readings().find_map(|one| Cgroup { root, path: &one.id }.interfaces());
    // The pod's cgroup also remembers the containers that have ended.
    let counters = stats::of_cgroup(root, &id).unwrap_or_else(|| Counters {
        cpu_nanos: readings().map(|one| one.counters.cpu_nanos).sum(),
        memory_bytes: readings().map(|one| one.counters.memory_bytes).sum(),
    });
    Pod {
        sandbox,
        total: read(id, counters),
        interfaces: interfaces.unwrap_or_default(),
        containers,
        claims: Vec::new(),
    }
}

/// `None` for a block volume.
fn claim_usage(link: &Path) -> Option<ClaimUsage> {
    let name = |path: &Path| Some(path.file_name()?.to_str()?.to_owned());
    let disk = if link.is_dir() { file_system(link)? } else { block_device(link)? };
    Some(ClaimUsage { claim: name(link)?, volume: name(&link.read_link().ok()?)?, disk })
}

/// A disk without a file system has only a size.
fn block_device(path: &Path) -> Option<FileSystem> {
    let device = path.metadata().ok()?.rdev();
    let number = format!("{}:{}", major(device), minor(device));
    let sectors = std::fs::read_to_string(format!("/sys/dev/block/{number}/size")).ok()?;
    Some(FileSystem {
        device: kernel::device_name(&number),
        capacity_bytes: sectors.trim().parse::<u64>().ok()?.saturating_mul(512),
        available_bytes: 0,
        used_bytes: 0,
        inodes: 0,
        inodes_free: 0,
    })
}

fn file_system(dir: &Path) -> Option<FileSystem> {
    let disk = nix::sys::statvfs::statvfs(dir).ok()?;
    let device = dir.metadata().ok()?.dev();
    let bytes = |blocks: u64| blocks.saturating_mul(disk.fragment_size());
    Some(FileSystem {
        device: kernel::device_name(&format!("{}:{}", major(device), minor(device))),
        capacity_bytes: bytes(disk.blocks()),
        available_bytes: bytes(disk.blocks_available()),
        used_bytes: bytes(disk.blocks().saturating_sub(disk.blocks_free())),
        inodes: disk.files(),
        inodes_free: disk.files_free(),
    })
}
