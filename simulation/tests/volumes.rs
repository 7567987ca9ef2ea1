//! The simulated volumes pass the contract test of volume drivers.
use crate::volume_contract::{self, Storage};
use node::volume::driver::VolumeDriver;
use simulation::adapters::volumes::{SimulatedVolumes, VolumeFault};
use std::path::Path;

impl Storage for SimulatedVolumes {
    fn driver(&self) -> Box<dyn VolumeDriver> {
        Box::new(self.clone())
    }

    fn write(&self, volume: &Path, file: &str) {
        self.with_files(volume, |files| files.push(file.into())).expect("the directory exists");
    }

    fn has(&self, volume: &Path, file: &str) -> Option<bool> {
        self.with_files(volume, |files| files.iter().any(|name| name == file))
    }

    fn fill(&self, _: &Path) -> bool {
        self.set_fault(Some(VolumeFault::Full));
        true
    }
}

#[test]
fn the_simulated_volume_plugin_passes_the_contract_test() {
    for volumes in volume_contract::directory_volumes(Path::new("/mnt")) {
        futures::FutureExt::now_or_never(volume_contract::check(
            &SimulatedVolumes::default(),
            &volumes,
        ))
        .expect("the call does not block");
    }
}
