//! The settings of an agent's volumes, and its volume plug-ins.
use crate::context::Context as _;
use crate::state_file::DiskStateFile;
use crate::volume::csi::CsiPlugin;
use crate::volume::flex::{self, FlexPlugin};
use crate::volume::layout::Layout;
use crate::volume::nfs::NfsPlugin;
use node::volume::DriverError;
use node::volume::plugin::VolumePlugin;
use node::volume::plugin_volumes::PluginVolumes;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// In the agent's directory: the records of the volumes that plug-ins have mounted.
const RECORDS: &str = "plugin-volumes";
/// In the agent's directory: a symlink to the directory of flex drivers, for `purge`.
const FLEX_DIR: &str = "flex-drivers";

#[derive(Clone, Debug, Default)]
pub struct VolumeSettings {
    /// See [`Layout::claim`].
    pub kubelet_dir: Option<PathBuf>,
    /// The directory of flex drivers, if it is not the kubelet's.
    pub plugin_dir: Option<PathBuf>,
}

impl VolumeSettings {
    /// Creates the directories, and saves the settings in the agent's directory `dir`.
    pub(super) fn apply(&self, dir: &Path, may_mount: bool) -> Result<Layout, DriverError> {
        let link = dir.join(FLEX_DIR);
        let wanted = self.plugin_dir.as_ref().map(std::path::absolute).transpose().at(&link)?;
        if link.read_link().ok() != wanted {
            crate::tree::remove(&link).at(&link)?;
            wanted.map(|path| std::os::unix::fs::symlink(path, &link)).transpose().at(&link)?;
        }
        Ok(Layout::claim(dir, self.kubelet_dir.as_deref(), may_mount)?)
    }
}

/// Opens the plug-ins of the agent in `dir`, and also returns the one for CSI.
pub(super) async fn open_plugins(
    node: &str,
    dir: &Path,
    boot_id: &str,
) -> Result<(PluginVolumes, Arc<CsiPlugin>), DriverError> {
    let layout = Layout::of(dir);
    let records = dir.join(RECORDS);
    std::fs::create_dir_all(&records).at(&records)?;
    let flex_dir = dir.join(FLEX_DIR).read_link().unwrap_or_else(|_| flex::DEFAULT_DIR.into());
    let csi = Arc::new(CsiPlugin::start(&layout));
    let plugins: Vec<Arc<dyn VolumePlugin>> = vec![
        csi.clone(),
        Arc::new(FlexPlugin::new(&layout, &flex_dir, node)),
        Arc::new(NfsPlugin::new(&layout, "mount".into())),
    ];
    let file = Arc::new(DiskStateFile::new(&records));
    Ok((PluginVolumes::open(plugins, file, boot_id).await?, csi))
}
