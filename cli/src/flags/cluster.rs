//! Finds the cluster for a command: from the flags, or else `$KUBECONFIG`, or else the clusters on
//! this machine.
use crate::client::ApiClient;
use crate::commands::up::lock::is_locked;
use crate::failure::Failure;
use crate::kubeconfig;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The default directory of `rutter up`.
pub(crate) const DEFAULT_DIR: &str = ".rutter";
/// The directories of the systemd units `rutter`, `rutter-member` and `rutter-node`.
const SERVICE_DIR: &str = "/var/lib/rutter";
const MEMBER_SERVICE_DIR: &str = "/var/lib/rutter-member";
const NODE_SERVICE_DIR: &str = "/var/lib/rutter-node";

/// The flags that select a cluster.
#[derive(Debug, clap::Args)]
pub(crate) struct ClusterFlags {
    /// Kubeconfig of the cluster. Default: $KUBECONFIG, or else the cluster that runs on this
    /// machine.
    #[arg(long, value_name = "FILE")]
    pub(crate) kubeconfig: Option<PathBuf>,
    /// The directory of `rutter up`, or of one member.
    #[arg(long, conflicts_with = "kubeconfig")]
    pub(crate) dir: Option<PathBuf>,
}

impl ClusterFlags {
    /// The kubeconfig selected by the flags, if any.
    pub(crate) fn named(&self) -> Option<PathBuf> {
        self.kubeconfig.clone().or_else(|| self.dir.as_deref().map(kubeconfig_in))
    }

    /// The kubeconfig of the cluster. The file may not exist.
    pub(crate) fn path(&self) -> Result<PathBuf, Failure> {
        if let Some(path) = self.named().or_else(kubeconfig::path_from_environment) {
            return Ok(path);
        }
        let local = local_kubeconfig()?;
        // A user who may not read the service's kubeconfig may have merged it into their own.
        let merged = |own: &PathBuf| {
            std::fs::File::open(&local).is_err() && kubeconfig::is_rutter_context(own)
        };
        Ok(kubeconfig::path_in_home().filter(merged).unwrap_or(local))
    }

    pub(crate) fn target(&self) -> Result<ApiClient, Failure> {
        ApiClient::new(&kubeconfig::read(&self.path()?)?)
    }
}

/// The kubeconfig of the cluster on this machine. The file may not exist.
pub(crate) fn local_kubeconfig() -> Result<PathBuf, Failure> {
    local_dir(MEMBER_SERVICE_DIR).map(|dir| kubeconfig_in(&dir))
}

/// The directory that contains this machine's nodes. It may not exist.
pub(crate) fn local_nodes() -> Result<PathBuf, Failure> {
    local_dir(NODE_SERVICE_DIR)
}

fn kubeconfig_in(dir: &Path) -> PathBuf {
    Some(dir.join("admin.kubeconfig"))
        .filter(|path| path.exists())
        .unwrap_or_else(|| dir.join("kubeconfig"))
}

/// Prefers a running `rutter up`, then the directory `service`, then a stopped `rutter up`.
fn local_dir(service: &str) -> Result<PathBuf, Failure> {
    let chosen =
        kubeconfig::path_from_environment().and_then(|path| path.parent().map(Path::to_owned));
    if let Some(dir) = chosen.into_iter().chain([DEFAULT_DIR.into()]).find(|dir| is_locked(dir)) {
        return Ok(dir);
    }
    let known = links().chain([SERVICE_DIR.into()]).filter_map(|dir| dir.canonicalize().ok());
    let mut running: BTreeSet<PathBuf> = known.filter(|dir| is_locked(dir)).collect();
    if running.len() > 1 {
        let dirs: Vec<String> = running.iter().map(|dir| dir.display().to_string()).collect();
        let what = format!("several clusters run on this machine: {}", dirs.join(", "));
        return Err(Failure::new(what, "choose one with --dir"));
    }
    let existing =
        [service, DEFAULT_DIR, SERVICE_DIR].into_iter().find(|dir| Path::new(dir).is_dir());
    Ok(running.pop_first().unwrap_or_else(|| existing.unwrap_or(DEFAULT_DIR).into()))
}

/// The folder in which each `rutter up` of this user has a symbolic link to its directory (XDG Base
/// Directory Specification).
fn registry() -> Option<PathBuf> {
    let variable =
        |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    Some(
        variable("XDG_STATE_HOME")
            .or_else(|| Some(variable("HOME")?.join(".local/state")))?
            .join("rutter"),
    )
}

fn links() -> impl Iterator<Item = PathBuf> {
    let entries = registry().and_then(|registry| std::fs::read_dir(registry).ok());
    entries
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.is_symlink())
}

/// Lets commands in other directories find a `rutter up`, until it is dropped.
pub(crate) struct Registration(PathBuf);

impl Registration {
    /// Registers the locked, absolute directory `dir`. `None` if the user has no home to write to:
    /// commands then need `--dir`.
    pub(crate) fn new(dir: &Path) -> Option<Self> {
        // Remove the stale links of killed processes.
        links().filter(|link| !is_locked(link)).for_each(|link| drop(Self(link)));
        let registry = registry().filter(|_| dir != Path::new(SERVICE_DIR))?;
        let link = registry.join(format!("{:016x}", rt::random()));
        std::fs::create_dir_all(registry)
            .and_then(|()| std::os::unix::fs::symlink(dir, &link))
            .ok()?;
        Some(Self(link))
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        // A stale link is harmless, because only locked directories are used.
        let _ = std::fs::remove_file(&self.0);
    }
}
