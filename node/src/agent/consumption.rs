//! Measures how much each pod uses of a resource that is low.
//!
//! These files count as a pod's disk usage:
//!
//! - Its emptyDirs, writable layers, logs and termination messages, and `hosts`, `hostname` and
//!   `resolv.conf` in `/etc`, count toward its limits and under pressure. A tree of more than 256
//!   levels exceeds every limit, and every other pod.
//! - Deleted files that are still open count only under pressure. One that is only mapped into
//!   memory is not found.
//! - A claim of the class `local-path` counts only under pressure on the disk of the node's
//!   directory, with what exceeds its size or was added during the shortage.
//! - Host paths, other claims, and the `VOLUME`s of an image under CRI never count.
//!
//! Plain processes have no count of PIDs or of deleted files. An agent that starts without a leader
//! and without a state file knows no pods, and evicts none.
use super::actions::{self, PodInterfaces};
use super::health::with_timeout;
use super::image_collection::CollectedImages;
use super::pressure::{Pressure, ResourceMeter, Shortage, Signal};
use crate::pod::spec::Pod;
use crate::runtime::RuntimeError;
use api::typed::core_v1::PersistentVolume;
use api::volume_binding::local_path;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A pod, and the PersistentVolumes to which it can write.
pub(super) type MeasuredPod = (Arc<Pod>, Vec<Value>);

/// One pod's usage, in the unit of the signal.
#[derive(Debug, Default)]
pub(crate) struct Consumption {
    /// Everything that the removal of the pod frees.
    pub(super) own: u64,
    pub(super) containers: BTreeMap<String, u64>,
    /// By the volume's name: the size of each local claim to which the pod can write.
    pub(super) claim_sizes: BTreeMap<String, u64>,
}

/// The result of one search.
#[derive(Debug)]
pub(crate) struct Measurement {
    /// The usage of each pod, by uid.
    pub(super) pods: BTreeMap<String, Consumption>,
    /// By the volume's name: the content of each claim on the disk, also if no pod uses it.
    pub(super) claims: BTreeMap<String, u64>,
}

/// The result of a task of the eviction manager.
pub(crate) enum EvictionEvent {
    Collected(CollectedImages),
    Searched {
        signal: Signal,
        images: CollectedImages,
        /// `None` if the shortage has ended, or the pods could not be measured.
        found: Option<(Shortage, Measurement)>,
    },
}

/// Measures how much each pod and each claim uses of the resource of `signal`. The result may
/// include pods that are not among `pods`. The call may block.
pub(super) async fn measure(
    signal: Signal,
    pods: &[MeasuredPod],
    interfaces: &PodInterfaces,
    meter: &dyn ResourceMeter,
) -> Result<Measurement, RuntimeError> {
    let mut all: BTreeMap<String, Consumption> = BTreeMap::new();
    if signal == Signal::Memory {
        for container in with_timeout(interfaces.runtime.stats()).await? {
            let pod = all.entry(container.pod_uid).or_default();
            let bytes = container.counters.memory_bytes;
            pod.own = pod.own.saturating_add(bytes);
            pod.containers.insert(container.name, bytes);
        }
    }

    for (pod, claims) in pods {
        let uid = &pod.metadata.uid;
        let used = all.entry(uid.clone()).or_default();
        match signal {
            Signal::Memory => used.own = used.own.max(meter.pod_memory_bytes(uid)),
            Signal::Pids => used.own = meter.pod_threads(uid),
            _ => {
                *used = of_files(signal, pod, interfaces, meter).await;
                used.claim_sizes =
                    claims.iter().filter_map(|volume| claim_size(signal, volume)).collect();
            }
        }
    }

    let mut claims = BTreeMap::new();
    if signal.pressure() == Pressure::Disk && holds_claims(signal, meter) {
        for (name, files) in interfaces.drivers.iter().flat_map(|driver| driver.usage()) {
            claims.insert(name, if signal.counts_inodes() { files.inodes } else { files.bytes });
        }
    }
    Ok(Measurement { pods: all, claims })
}

/// Measures the pod's files on the file system of `signal`.
async fn of_files(
    signal: Signal,
    pod: &Pod,
    interfaces: &PodInterfaces,
    meter: &dyn ResourceMeter,
) -> Consumption {
    let mut usage = actions::disk_usage(interfaces, pod).await;
    if signal.counts_inodes() {
        return Consumption { own: usage.inodes, ..Consumption::default() };
    }

    // With two file systems, one has the volumes and the other the writable layers.
    match (meter.measure().image_bytes, signal) {
        (None, _) => {}
        (Some(_), Signal::ImageBytes) => usage.volumes.clear(),
        (Some(_), _) => usage.containers.clear(),
    }
    let own = usage.bytes().saturating_add(meter.pod_deleted_file_bytes(&pod.metadata.uid));
    Consumption { own, containers: usage.containers, ..Consumption::default() }
}

/// Returns whether the node's claims are on the file system that `signal` measures.
fn holds_claims(signal: Signal, meter: &dyn ResourceMeter) -> bool {
    meter.measure().image_bytes.is_none() || signal.is_of_images() == meter.has_claims_with_images()
}

/// Returns the name and the size of a provisioned volume. A claim has no limit on its inodes.
fn claim_size(signal: Signal, volume: &Value) -> Option<(String, u64)> {
    local_path::node_of(volume)?;
    let volume = PersistentVolume::new(volume);
    let size = volume.spec().capacity().get("storage");
    let size = size.and_then(|size| size.json().as_str()).map_or(0, api::quantity::thousandths);
    let size = if signal.counts_inodes() { u64::MAX } else { size.unsigned_abs() / 1_000 };
    Some((volume.metadata().name().to_owned(), size))
}
