//! The simulated `Volumes` and `VolumeDriver` of one machine. They survive agent restarts and
//! reboots.
//!
//! The content of a PersistentVolume is a list of file names. Each pod reads the list when it gets
//! the volume, and adds its uid. The invariant `volume_data` checks what the pods have found.
use super::host_faults::{HostCall, HostFaults, POLL_EVERY};
use super::injected;
use crate::world::clock::{Nanos, task_time};
use api::kinds::core::persistent_volume::{RESTORED, source_name};
use api::unstructured::text;
use api::volume_binding::local_path;
use futures::future::BoxFuture;
use node::pod::env::Sources;
use node::pod::spec::{Container, Pod};
use node::pod::storage::DiskUsage;
use node::pod::volume_files::{self, Files};
use node::runtime::Mount;
use node::volume::VolumeError;
use node::volume::Volumes;
use node::volume::driver::{DriverFuture, VolumeDriver};
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A shared handle to one machine's volumes.
#[derive(Clone, Default)]
pub struct SimulatedVolumes(Arc<Mutex<VolumeState>>, HostFaults);

/// A fault of the disk that holds the volumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VolumeFault {
    /// All calls fail.
    Broken,
    /// Nothing can be created.
    Full,
    /// Mounts, checks and reclaims do not return.
    Hung,
    /// The calls of a plug-in take effect, and report a failure.
    LostReplies,
}

/// What a pod found when it got the volume of a claim.
#[derive(Clone, Debug, Default)]
pub struct VolumeUse {
    pub time: Nanos,
    /// The number of times that the machine had been reinstalled.
    pub installs: u32,
    /// The uids of the claim and the pod.
    pub claim: String,
    pub pod: String,
    pub found: Vec<String>,
    /// The volume is a directory of one machine.
    pub local: bool,
}

#[derive(Default)]
struct VolumeState {
    /// The generated files of all volumes of each pod, by its uid.
    pods: BTreeMap<String, Files>,
    /// The files of each PersistentVolume. The directory of a provisioned volume is its name.
    directories: BTreeMap<PathBuf, Vec<String>>,
    /// The directories of each pod.
    published: BTreeMap<String, BTreeSet<PathBuf>>,
    /// The files of deleted volumes, and `None` for recycled ones, by the uid of their claim.
    reclaimed: BTreeMap<String, Option<Vec<String>>>,
    /// The files of deleted volumes again, by their directories, for a restore of the volume.
    deleted: BTreeMap<PathBuf, Vec<String>>,
    /// The claim whose files each static volume holds.
    claims: BTreeMap<PathBuf, String>,
    fault: Option<VolumeFault>,
    installs: u32,
    uses: Vec<VolumeUse>,
}

impl SimulatedVolumes {
    /// A handle to the same volumes whose mounts hang as `faults` says.
    pub(crate) fn with_faults(&self, faults: HostFaults) -> Self {
        Self(self.0.clone(), faults)
    }

    pub fn set_fault(&self, fault: Option<VolumeFault>) {
        self.0.lock().fault = fault;
    }

    /// Removes all volumes, as on a new machine.
    pub fn reinstall(&self) {
        let mut state = self.0.lock();
        state.installs += 1;
        state.pods.clear();
        state.directories.clear();
        state.published.clear();
        state.reclaimed.clear();
        state.deleted.clear();
        state.claims.clear();
    }

    /// Reads or changes the files of a volume. Returns `None` if the directory does not exist.
    pub fn with_files<T>(
        &self,
        directory: &Path,
        body: impl FnOnce(&mut Vec<String>) -> T,
    ) -> Option<T> {
        self.0.lock().directories.get_mut(directory).map(body)
    }

    /// The text of a generated file in any volume of the pod.
    pub(crate) fn file(&self, uid: &str, path: &str) -> Option<String> {
        Some(String::from_utf8_lossy(&self.0.lock().pods.get(uid)?.get(path)?.bytes).into_owned())
    }

    /// The names of the provisioned volumes that have a directory here.
    pub(crate) fn provisioned(&self) -> Vec<String> {
        self.0
            .lock()
            .directories
            .keys()
            .filter(|path| path.is_relative())
            .map(|path| path.display().to_string())
            .collect()
    }

    /// All uses of volumes so far, in order.
    pub(crate) fn uses(&self) -> Vec<VolumeUse> {
        self.0.lock().uses.clone()
    }

    fn works(&self, needs_space: bool) -> Result<(), VolumeError> {
        match self.0.lock().fault {
            Some(VolumeFault::Broken) => {
                Err(injected(ErrorKind::TimedOut, "the disk of volumes does not answer").into())
            }
            Some(VolumeFault::Full) if needs_space => {
                Err(VolumeError::disk(Path::new("volumes"), ErrorKind::StorageFull))
            }
            _ => Ok(()),
        }
    }

    /// Waits while the disk hangs, and then fails if it has another fault.
    async fn access(&self, needs_space: bool) -> Result<(), VolumeError> {
        while self.0.lock().fault == Some(VolumeFault::Hung) {
            rt::sleep(POLL_EVERY).await;
        }
        self.works(needs_space)
    }
}

fn directory(volume: &Value) -> PathBuf {
    match local_path::node_of(volume) {
        Some(_) => text(volume, "/metadata/name").into(),
        None => Path::new("/").join(text(&volume["spec"][source_name(volume)], "/path")),
    }
}

impl VolumeDriver for SimulatedVolumes {
    fn supports(&self, volume: &Value) -> bool {
        matches!(source_name(volume), "hostPath" | "local")
    }

    fn publish<'a>(
        &'a self,
        volume: &'a Value,
        pod: &'a Pod,
        _: bool,
    ) -> DriverFuture<'a, PathBuf> {
        Box::pin(async move {
            let path = directory(volume);
            let pod = pod.metadata.uid.clone();
            let known =
                self.0.lock().published.get(&pod).is_some_and(|paths| paths.contains(&path));
            self.access(!known).await?;
            let state = &mut *self.0.lock();
            let kept = match state.reclaimed.get(text(volume, "/spec/claimRef/uid")) {
                Some(None) => {
                    let error = injected(ErrorKind::NotFound, "the claim's volume was recycled");
                    return Err(VolumeError::from(error).into());
                }
                kept => kept.cloned().flatten(),
            };
            let is_restored = volume["metadata"]["annotations"].get(RESTORED).is_some();
            let kept = if is_restored { state.deleted.remove(&path).or(kept) } else { kept };
            let files = state.directories.entry(path.clone()).or_insert(kept.unwrap_or_default());
            let claim = text(volume, "/spec/claimRef/uid").to_owned();
            let local = source_name(volume) == "local";
            if path.is_absolute() {
                let is_recycled = text(volume, "/spec/persistentVolumeReclaimPolicy") == "Recycle";
                if is_recycled && state.claims.get(&path).is_some_and(|last| *last != claim) {
                    let error = injected(ErrorKind::Other, "it has the files of another claim");
                    return Err(VolumeError::from(error).into());
                }
                state.claims.insert(path.clone(), claim.clone());
            }
            state.uses.push(VolumeUse {
                time: task_time(),
                installs: state.installs,
                claim,
                pod: pod.clone(),
                found: files.clone(),
                local,
            });
            files.push(pod.clone());
            state.published.entry(pod).or_default().insert(path.clone());
            Ok(path)
        })
    }

    fn unpublish<'a>(&'a self, pod_uid: &'a str) -> DriverFuture<'a, ()> {
        Box::pin(async move {
            self.0.lock().published.remove(pod_uid);
            Ok(())
        })
    }

    fn pods(&self) -> Vec<String> {
        self.0.lock().published.keys().cloned().collect()
    }

    fn check<'a>(&'a self, _: &'a Value) -> DriverFuture<'a, ()> {
        Box::pin(async { Ok(self.access(true).await?) })
    }

    fn reclaim<'a>(&'a self, volume: &'a Value) -> DriverFuture<'a, ()> {
        Box::pin(async move {
            self.access(false).await?;
            let path = directory(volume);
            let mut state = self.0.lock();
            if state.published.values().any(|paths| paths.contains(&path)) {
                let error = injected(ErrorKind::ResourceBusy, "a pod still uses the volume");
                return Err(VolumeError::from(error).into());
            }
            let claim = volume["spec"]["claimRef"]["uid"].as_str().map(str::to_owned);
            match text(volume, "/spec/persistentVolumeReclaimPolicy") {
                "Delete" if path.is_relative() => {
                    let files = state.directories.remove(&path);
                    state.deleted.extend(files.clone().map(|files| (path, files)));
                    state.reclaimed.extend(claim.zip(files.map(Some)));
                }
                "Recycle" => {
                    let claim = state.claims.remove(&path).or(claim);
                    state.directories.entry(path).and_modify(Vec::clear);
                    state.reclaimed.extend(claim.map(|claim| (claim, None)));
                }
                policy => {
                    let text = format!("the policy {policy} does not apply to this volume");
                    return Err(VolumeError::from(injected(ErrorKind::InvalidInput, &text)).into());
                }
            }
            Ok(())
        })
    }
}

impl Volumes for SimulatedVolumes {
    fn set_up<'a>(
        &'a self,
        pod: &'a Pod,
        sources: &'a Sources,
    ) -> BoxFuture<'a, Result<(), VolumeError>> {
        Box::pin(async move {
            self.1.wait(HostCall::Mount(pod.metadata.name.clone())).await;
            let mut files = Files::new();
            for volume in &pod.spec.volumes {
                // Fail if a ConfigMap or Secret is missing, as the real implementation does.
                let rendered = volume_files::render(pod, volume, sources);
                files.extend(rendered.map_err(VolumeError::Content)?.into_iter().flatten());
            }
            if !pod.spec.volumes.is_empty() {
                self.access(true).await?;
                self.0.lock().pods.insert(pod.metadata.uid.clone(), files);
            }
            Ok(())
        })
    }

    fn mounts(
        &self,
        pod: &Pod,
        container: &Container,
        _: &[(String, String)],
    ) -> Result<Vec<Mount>, VolumeError> {
        let home = PathBuf::from("volumes").join(&pod.metadata.uid);
        let mounts = container.volume_mounts.iter().map(|asked| Mount {
            source: home.join(&asked.name),
            target: asked.mount_path.clone(),
            read_only: asked.read_only,
            ..Mount::default()
        });
        Ok(mounts.collect())
    }

    fn remove(&self, uid: &str) -> Result<(), VolumeError> {
        if self.0.lock().pods.contains_key(uid) {
            self.works(false)?;
        }
        self.0.lock().pods.remove(uid);
        Ok(())
    }

    fn uids(&self) -> Vec<String> {
        self.0.lock().pods.keys().cloned().collect()
    }

    fn used(&self, _: &Pod, _: &Path) -> DiskUsage {
        DiskUsage::default()
    }

    fn link_log(&self, _: &Pod, _: &str, _: &str, _: &Path) -> Result<(), VolumeError> {
        Ok(())
    }

    fn remove_logs(&self, _: &Path) -> Result<(), VolumeError> {
        Ok(())
    }
}
