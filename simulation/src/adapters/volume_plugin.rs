//! The simulated `VolumePlugin` of one machine: a flex driver whose storage any machine can mount,
//! even several at once. The invariant `volume_one_writer` checks that they never do.
use super::host_faults::POLL_EVERY;
use super::state_file::SimulatedStateFile;
use super::volumes::VolumeFault;
use node::volume::DriverError;
use node::volume::driver::DriverFuture;
use node::volume::plugin::{Location, Publication, VolumePlugin, VolumeRequest};
use node::volume::plugin_volumes::PluginVolumes;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The time of a call before and after its effect. An agent may die in between.
const CALL_TAKES: Duration = Duration::from_millis(30);

/// A machine has staged or unstaged a volume.
#[derive(Clone, Debug)]
pub struct MountEvent {
    pub node: String,
    pub volume: String,
    pub mounted: bool,
}

/// The events of all machines, in order.
pub type MountLog = Arc<Mutex<Vec<MountEvent>>>;

/// A shared handle to one machine's plug-in.
#[derive(Clone, Default)]
pub struct SimulatedPlugin {
    node: String,
    log: MountLog,
    state: Arc<Mutex<PluginState>>,
    records: SimulatedStateFile,
}

#[derive(Default)]
struct PluginState {
    staged: BTreeSet<String>,
    targets: BTreeSet<PathBuf>,
    fault: Option<VolumeFault>,
    boots: u32,
}

impl SimulatedPlugin {
    pub(crate) fn new(node: String, log: &MountLog) -> Self {
        Self { node, log: log.clone(), ..Self::default() }
    }

    /// What a new agent of this machine gets.
    pub async fn open(&self) -> PluginVolumes {
        let (boot, records) = (self.lock().boots.to_string(), Arc::new(self.records.clone()));
        let opened = PluginVolumes::open(vec![Arc::new(self.clone())], records, &boot).await;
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
        state.targets.clear();
        for volume in std::mem::take(&mut state.staged) {
            self.record(volume, false);
        }
    }

    pub(crate) fn reinstall(&self) {
        self.reboot();
        self.records.lock().content = None;
    }

    /// The staged volumes.
    #[must_use]
    pub fn staged(&self) -> Vec<String> {
        self.lock().staged.iter().cloned().collect()
    }

    #[must_use]
    pub fn is_published(&self, target: &Path) -> bool {
        self.lock().targets.contains(target)
    }

    pub(crate) fn events(&self) -> Vec<MountEvent> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn lock(&self) -> MutexGuard<'_, PluginState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn record(&self, volume: String, mounted: bool) {
        let event = MountEvent { node: self.node.clone(), volume, mounted };
        self.log.lock().unwrap_or_else(PoisonError::into_inner).push(event);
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
        "flexVolume"
    }

    fn locate<'a>(&'a self, request: &'a VolumeRequest) -> DriverFuture<'a, Location> {
        let location = Location {
            driver: request.spec().flex_volume().driver().into(),
            handle: request.name().into(),
            staging: Some(request.name().into()),
            target: Path::new(&request.pod.metadata.uid).join(request.name()),
        };
        Box::pin(async { Ok(location) })
    }

    fn stage<'a>(&'a self, at: &'a Location, _: &'a VolumeRequest) -> DriverFuture<'a, ()> {
        self.call(at, "stage", |state| {
            if state.staged.insert(at.handle.clone()) {
                self.record(at.handle.clone(), true);
            }
        })
    }

    fn publish<'a>(&'a self, publication: Publication<'a>) -> DriverFuture<'a, ()> {
        let Publication { at, .. } = publication;
        self.call(at, "publish", |state| {
            assert!(state.staged.contains(&at.handle), "{} is published unstaged", at.handle);
            state.targets.insert(at.target.clone());
        })
    }

    fn unpublish<'a>(&'a self, at: &'a Location) -> DriverFuture<'a, ()> {
        self.call(at, "unpublish", |state| _ = state.targets.remove(&at.target))
    }

    fn unstage<'a>(&'a self, at: &'a Location) -> DriverFuture<'a, ()> {
        self.call(at, "unstage", |state| {
            let is_published = state.targets.iter().any(|target| target.ends_with(&at.handle));
            assert!(!is_published, "{} is unstaged while a pod has it", at.handle);
            if state.staged.remove(&at.handle) {
                self.record(at.handle.clone(), false);
            }
        })
    }
}
