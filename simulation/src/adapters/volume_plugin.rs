//! The simulated `VolumePlugin` of one machine: flex, CSI and NFS, whose storage any machine can
//! mount, even several at once. The invariant `volume_one_writer` checks that they never do.
use super::host_faults::POLL_EVERY;
use super::state_file::SimulatedStateFile;
use super::volumes::VolumeFault;
use crate::world::clock::{Nanos, task_time};
use api::kinds::core::persistent_volume::is_for_one_node;
use node::volume::DriverError;
use node::volume::driver::DriverFuture;
use node::volume::plugin::{Location, Publication, VolumePlugin, VolumeRequest};
use node::volume::plugin_volumes::PluginVolumes;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The time of a call before and after its effect. An agent may die in between.
const CALL_TAKES: Duration = Duration::from_millis(30);

/// The sources that the plug-in serves. As on a real machine, NFS does not stage.
pub(crate) const SOURCES: [&str; 3] = ["flexVolume", "csi", "nfs"];

/// A machine has mounted a volume for one writer, or has unmounted a volume.
#[derive(Clone, Debug)]
pub struct MountEvent {
    pub time: Nanos,
    /// When the first agent since the machine's last boot started.
    pub booted: Nanos,
    pub node: String,
    pub volume: String,
    pub mounted: bool,
}

/// The events of all machines, in order.
pub type MountLog = Arc<Mutex<Vec<MountEvent>>>;

/// A shared handle to one machine's plug-in.
#[derive(Clone, Default)]
pub struct SimulatedPlugin {
    /// One of [`SOURCES`] in the handles that an agent gets.
    source: &'static str,
    node: String,
    log: MountLog,
    state: Arc<Mutex<PluginState>>,
    records: SimulatedStateFile,
}

#[derive(Default)]
struct PluginState {
    /// The volumes that are staged, or published without staging.
    mounted: BTreeSet<String>,
    targets: BTreeSet<PathBuf>,
    fault: Option<VolumeFault>,
    boots: u32,
    /// When the first agent of this boot started.
    booted: Option<Nanos>,
}

impl PluginState {
    fn has_target(&self, at: &Location) -> bool {
        self.targets.iter().any(|target| target.ends_with(&at.handle))
    }
}

impl SimulatedPlugin {
    pub(crate) fn new(node: String, log: &MountLog) -> Self {
        Self { node, log: log.clone(), ..Self::default() }
    }

    /// What a new agent of this machine gets.
    pub async fn open(&self) -> PluginVolumes {
        if self.lock().boots > 0 {
            self.lock().booted.get_or_insert_with(task_time);
        }
        let boot = self.lock().boots.to_string();
        let records = Arc::new(self.records.clone());
        let plugins = SOURCES.map(|source| Arc::new(Self { source, ..self.clone() }) as Arc<_>);
        let opened = PluginVolumes::open(plugins.into(), records, &boot).await;
        opened.expect("no fault damages the records")
    }

    pub fn set_fault(&self, fault: Option<VolumeFault>) {
        self.lock().fault = fault;
        self.records.lock().full = fault == Some(VolumeFault::Full);
    }

    /// Ends all mounts.
    pub fn reboot(&self) {
        let mut state = self.lock();
        state.boots += 1;
        state.booted = None;
        state.targets.clear();
        for volume in std::mem::take(&mut state.mounted) {
            self.record(&state, volume, false);
        }
    }

    pub(crate) fn reinstall(&self) {
        self.reboot();
        self.records.lock().content = None;
    }

    /// The volumes that the machine has mounted.
    #[must_use]
    pub fn mounted(&self) -> Vec<String> {
        self.lock().mounted.iter().cloned().collect()
    }

    #[must_use]
    pub fn is_published(&self, target: &Path) -> bool {
        self.lock().targets.contains(target)
    }

    pub(crate) fn events(&self) -> Vec<MountEvent> {
        self.log.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, PluginState> {
        self.state.lock()
    }

    fn record(&self, state: &PluginState, volume: String, mounted: bool) {
        let booted = state.booted.unwrap_or_default();
        let node = self.node.clone();
        let event = MountEvent { time: task_time(), booted, node, volume, mounted };
        self.log.lock().push(event);
    }

    fn mount(&self, state: &mut PluginState, at: &Location, request: &VolumeRequest) {
        let has_one_writer = !request.inline && is_for_one_node(&request.volume);
        if state.mounted.insert(at.handle.clone()) && has_one_writer {
            self.record(state, at.handle.clone(), true);
        }
    }

    fn unmount(&self, state: &mut PluginState, at: &Location) {
        if state.mounted.remove(&at.handle) {
            self.record(state, at.handle.clone(), false);
        }
    }

    fn call<'a>(
        &'a self,
        at: &'a Location,
        name: &'static str,
        effect: impl FnOnce(&mut PluginState) + Send + 'a,
    ) -> DriverFuture<'a, ()> {
        Box::pin(async move {
            rt::sleep(CALL_TAKES).await;
            while self.lock().fault == Some(VolumeFault::Hung) {
                rt::sleep(POLL_EVERY).await;
            }
            let fault = self.lock().fault;
            if fault != Some(VolumeFault::Broken) {
                effect(&mut self.lock());
            }
            rt::sleep(CALL_TAKES).await;
            match fault {
                Some(VolumeFault::Broken | VolumeFault::LostReplies) => {
                    Err(DriverError::call(&at.driver, name, "the storage does not answer"))
                }
                _ => Ok(()),
            }
        })
    }
}

impl VolumePlugin for SimulatedPlugin {
    fn source(&self) -> &'static str {
        self.source
    }

    fn locate<'a>(&'a self, request: &'a VolumeRequest) -> DriverFuture<'a, Location> {
        let uid = &request.pod.metadata.uid;
        let name = request.name();
        let handle = if request.inline { format!("{uid}_{name}") } else { name.into() };
        let location = Location {
            driver: self.source.into(),
            staging: (self.source != "nfs").then(|| name.into()),
            target: Path::new(uid).join(&handle),
            handle,
        };
        Box::pin(async { Ok(location) })
    }

    fn stage<'a>(&'a self, at: &'a Location, request: &'a VolumeRequest) -> DriverFuture<'a, ()> {
        self.call(at, "stage", |state| self.mount(state, at, request))
    }

    fn publish<'a>(&'a self, publication: Publication<'a>) -> DriverFuture<'a, ()> {
        let Publication { at, request, .. } = publication;
        self.call(at, "publish", |state| {
            if at.staging.is_none() {
                self.mount(state, at, request);
            }
            assert!(state.mounted.contains(&at.handle), "{} is published unstaged", at.handle);
            state.targets.insert(at.target.clone());
        })
    }

    fn unpublish<'a>(&'a self, at: &'a Location) -> DriverFuture<'a, ()> {
        self.call(at, "unpublish", |state| {
            state.targets.remove(&at.target);
            if at.staging.is_none() && !state.has_target(at) {
                self.unmount(state, at);
            }
        })
    }

    fn unstage<'a>(&'a self, at: &'a Location) -> DriverFuture<'a, ()> {
        self.call(at, "unstage", |state| {
            assert!(!state.has_target(at), "{} is unstaged while a pod has it", at.handle);
            self.unmount(state, at);
        })
    }
}
