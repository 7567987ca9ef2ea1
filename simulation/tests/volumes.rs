//! The simulated volumes pass the contract tests of volume drivers and plug-ins.
use crate::plugin_contract::{self, Host};
use crate::volume_contract::{self, Storage};
use node::volume::driver::VolumeDriver;
use node::volume::plugin_volumes::PluginVolumes;
use simulation::adapters::volume_plugin::SimulatedPlugin;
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
fn the_simulated_volume_driver_passes_the_contract_test() {
    for volumes in volume_contract::directory_volumes(Path::new("/mnt")) {
        futures::FutureExt::now_or_never(volume_contract::check(
            &SimulatedVolumes::default(),
            &volumes,
        ))
        .expect("the call does not block");
    }
}

impl Host for SimulatedPlugin {
    async fn open(&self) -> PluginVolumes {
        self.open().await
    }

    fn is_published(&self, target: &Path) -> bool {
        self.is_published(target)
    }

    fn staged(&self) -> Option<usize> {
        Some(self.mounted().len())
    }

    fn lose_replies(&self, lose: bool) {
        self.set_fault(lose.then_some(VolumeFault::LostReplies));
    }

    fn reboot(&self) {
        self.reboot();
    }
}

#[tokio::test]
async fn the_simulated_volume_plugin_passes_the_contract_test() {
    for source in ["flexVolume", "nfs"] {
        let spec = |_: &str| serde_json::json!({source: {}});
        plugin_contract::check(&SimulatedPlugin::default(), spec).await;
    }
}
