//! The simulated volumes pass the contract tests of volume drivers and plug-ins.
use contracts::plugin::PluginHost;
use contracts::volume::Storage;
use node::volume::driver::VolumeDriver;
use node::volume::plugin_volumes::PluginVolumes;
use simulation::adapters::volume_plugin::SimulatedPlugin;
use simulation::adapters::volumes::{SimulatedVolumes, VolumeFault};
use std::path::Path;

struct Volumes(SimulatedVolumes);

impl Storage for Volumes {
    fn driver(&self) -> Box<dyn VolumeDriver> {
        Box::new(self.0.clone())
    }

    fn write(&self, volume: &Path, file: &str) {
        self.0.with_files(volume, |files| files.push(file.into())).expect("the directory exists");
    }

    fn has(&self, volume: &Path, file: &str) -> Option<bool> {
        self.0.with_files(volume, |files| files.iter().any(|name| name == file))
    }

    fn fill(&self, _: &Path) -> bool {
        self.0.set_fault(Some(VolumeFault::Full));
        true
    }
}

#[test]
fn the_simulated_volume_driver_passes_the_contract_test() {
    for volumes in contracts::volume::directory_volumes(Path::new("/mnt")) {
        futures::FutureExt::now_or_never(contracts::volume::check(
            &Volumes(SimulatedVolumes::default()),
            &volumes,
        ))
        .expect("the call does not block");
    }
}

struct Plugin(SimulatedPlugin);

impl PluginHost for Plugin {
    async fn open(&self) -> PluginVolumes {
        self.0.open().await
    }

    fn is_published(&self, target: &Path) -> bool {
        self.0.is_published(target)
    }

    fn staged(&self) -> Option<usize> {
        Some(self.0.mounted().len())
    }

    fn lose_replies(&self, lose: bool) {
        self.0.set_fault(lose.then_some(VolumeFault::LostReplies));
    }

    fn reboot(&self) {
        self.0.reboot();
    }
}

#[tokio::test]
async fn the_simulated_volume_plugin_passes_the_contract_test() {
    for source in ["flexVolume", "nfs"] {
        let spec = |_: &str| serde_json::json!({source: {}});
        contracts::plugin::check(&Plugin(SimulatedPlugin::default()), spec).await;
    }
}
