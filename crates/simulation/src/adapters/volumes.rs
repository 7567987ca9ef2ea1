//! The simulated `Volumes`. It records which pods have volumes, stores no content, and survives agent restarts.
use super::host_faults::{HostCall, HostFaults};
use futures::future::BoxFuture;
use node::pod::env::Sources;
use node::pod::spec::{Container, Pod};
use node::pod::storage::DiskUsage;
use node::runtime::Mount;
use node::volume::Volumes;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A shared handle to one machine's volumes.
#[derive(Clone, Default)]
pub struct SimulatedVolumes(Arc<Mutex<VolumeState>>, HostFaults);

#[derive(Default)]
struct VolumeState {
    uids: BTreeSet<String>,
    /// Setting up and removing volumes fails.
    broken: bool,
}

impl SimulatedVolumes {
    /// A handle to the same volumes whose mounts hang as `faults` says.
    pub(crate) fn with_faults(&self, faults: HostFaults) -> Self {
        Self(self.0.clone(), faults)
    }

    fn lock(&self) -> MutexGuard<'_, VolumeState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// While `broken` is true, setting up and removing volumes fails.
    pub fn set_broken(&self, broken: bool) {
        self.lock().broken = broken;
    }

    /// Removes all volumes, as on a new machine.
    pub fn reinstall(&self) {
        self.lock().uids.clear();
    }

    fn works(&self) -> Result<(), String> {
        if self.lock().broken { Err("the disk of volumes does not answer".into()) } else { Ok(()) }
    }
}

impl Volumes for SimulatedVolumes {
    fn set_up<'a>(&'a self, pod: &'a Pod, sources: &'a Sources) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            self.1.wait(HostCall::Mount(pod.metadata.name.clone())).await;
            for volume in &pod.spec.volumes {
                // Fail if a ConfigMap or Secret is missing, as the real implementation does.
                node::pod::volume_files::render(pod, volume, sources)?;
            }
            if !pod.spec.volumes.is_empty() {
                self.works()?;
                self.lock().uids.insert(pod.metadata.uid.clone());
            }
            Ok(())
        })
    }

    fn mounts(&self, pod: &Pod, container: &Container, _: &[(String, String)]) -> Result<Vec<Mount>, String> {
        let home = PathBuf::from("volumes").join(&pod.metadata.uid);
        let mounts = container.volume_mounts.iter().map(|asked| Mount {
            source: home.join(&asked.name),
            target: asked.mount_path.clone(),
            read_only: asked.read_only,
            ..Mount::default()
        });
        Ok(mounts.collect())
    }

    fn remove(&self, uid: &str) -> Result<(), String> {
        if self.lock().uids.contains(uid) {
            self.works()?;
        }
        self.lock().uids.remove(uid);
        Ok(())
    }

    fn uids(&self) -> Vec<String> {
        self.lock().uids.iter().cloned().collect()
    }

    fn used(&self, _: &Pod, _: &Path) -> DiskUsage {
        DiskUsage::default()
    }

    fn remove_logs(&self, _: &Path) -> Result<(), String> {
        Ok(())
    }
}
