//! The flags that choose how a node attaches pods.
use crate::failure::Failure;
use node_linux::network::cni::CniPaths;
use std::path::{PathBuf, absolute};

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Network {
    Bridge,
    Cni,
}

#[derive(Debug, clap::Args)]
pub(crate) struct NetworkFlags {
    /// Pod network of the runtime oci: Rutter's bridge, or the machine's CNI configuration.
    #[arg(long, default_value = "bridge")]
    network: Network,
    /// With --network cni: the directory whose first configuration is used. Default:
    /// /etc/cni/net.d.
    #[arg(long, value_name = "DIR")]
    cni_conf_dir: Option<PathBuf>,
    /// With --network cni: the directories of the plug-ins, separated by commas. Default:
    /// /opt/cni/bin, /usr/lib/cni and /usr/libexec/cni.
    #[arg(long, value_name = "DIRS", value_delimiter = ',')]
    cni_bin_dir: Vec<PathBuf>,
}

impl NetworkFlags {
    /// The directories of CNI; `None` for the bridge.
    pub(crate) fn cni(&self) -> Result<Option<CniPaths>, Failure> {
        if self.network == Network::Bridge {
            if self.cni_conf_dir.is_some() || !self.cni_bin_dir.is_empty() {
                let error = "--cni-conf-dir and --cni-bin-dir have no effect on Rutter's bridge";
                return Err(Failure::new(error, "add --network cni, or remove them"));
            }
            return Ok(None);
        }
        let mut paths = CniPaths::default();
        paths.configurations = self.cni_conf_dir.clone().unwrap_or(paths.configurations);
        if !self.cni_bin_dir.is_empty() {
            // The paths are saved, and `rutter purge` may run in another directory.
            let dirs: Result<_, _> = self.cni_bin_dir.iter().map(absolute).collect();
            paths.plugins = dirs.map_err(|error| {
                Failure::new(format!("--cni-bin-dir: {error}"), "give absolute paths")
            })?;
        }
        Ok(Some(paths))
    }
}
