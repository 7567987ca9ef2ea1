//! The directories that a kubelet has as `/var/lib/kubelet` and `/var/log`. CSI drivers, backup
//! tools and log collectors rely on their layout. If an agent has them elsewhere, it redirects the
//! host paths of its pods.
use super::mount;
use crate::context::Context as _;
use crate::tree::{self, ignore_missing};
use node::volume::VolumeError;
use rt::durable::{self, Readers};
use std::fs::{self, DirBuilder, File};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

pub(super) const KUBELET_DIR: &str = "/var/lib/kubelet";
const LOG_DIR: &str = "/var/log";
/// In the agent's directory: the kubelet directory if the machine's is not available.
pub const PRIVATE_KUBELET_DIR: &str = "kubelet";
/// In the agent's directory: a symlink to the kubelet directory that the agent has chosen.
const CHOICE: &str = "kubelet-dir";
/// In the kubelet directory: a file with the path of the agent's directory. An agent removes the
/// pods that it does not know, so it never shares the directory.
const OWNER: &str = "rutter-node";

/// The directories of one agent.
#[derive(Clone, Debug)]
pub struct Layout {
    agent: PathBuf,
    kubelet: PathBuf,
}

impl Layout {
    /// The layout that the agent in `agent_dir` has chosen, or one inside that directory.
    #[must_use]
    pub fn of(agent_dir: &Path) -> Self {
        let chosen = fs::read_link(agent_dir.join(CHOICE));
        let kubelet = chosen.unwrap_or_else(|_| agent_dir.join(PRIVATE_KUBELET_DIR));
        Self { agent: agent_dir.to_owned(), kubelet }
    }

    /// Creates the directories at `wanted`, which may be relative to the canonical `agent_dir`.
    /// Without it, the agent keeps its earlier choice, or takes `/var/lib/kubelet` if that is free
    /// and `may_mount`.
    ///
    /// # Errors
    /// If `wanted` belongs to another program, or differs from the earlier choice.
    pub fn claim(
        agent_dir: &Path,
        wanted: Option<&Path>,
        may_mount: bool,
    ) -> Result<Self, VolumeError> {
        let wanted = wanted.map(|path| agent_dir.join(path));
        let earlier = tree::if_present(fs::read_link(agent_dir.join(CHOICE))).at(agent_dir)?;
        let take = |kubelet: &Path| Self::take(agent_dir, kubelet);
        match (wanted, earlier) {
            (Some(wanted), Some(earlier))
                if wanted.canonicalize().unwrap_or_else(|_| wanted.clone()) != earlier =>
            {
                Err(VolumeError::KubeletDirChanged(earlier))
            }
            (_, Some(dir)) | (Some(dir), None) => take(&dir),
            (None, None) if may_mount => take(Path::new(KUBELET_DIR)).or_else(|error| {
                tracing::warn!(%error, "cannot use {KUBELET_DIR}; using the node's own directory");
                take(&agent_dir.join(PRIVATE_KUBELET_DIR))
            }),
            (None, None) => take(&agent_dir.join(PRIVATE_KUBELET_DIR)),
        }
    }

    fn take(agent_dir: &Path, kubelet: &Path) -> Result<Self, VolumeError> {
        create(kubelet)?;
        let layout =
            Self { agent: agent_dir.to_owned(), kubelet: kubelet.canonicalize().at(kubelet)? };
        let lock = File::open(kubelet).at(kubelet)?;
        lock.lock().at(kubelet)?;

        let owner_file = layout.kubelet.join(OWNER);
        let choice = agent_dir.join(CHOICE);
        let owner = tree::if_present(fs::read(&owner_file)).at(&owner_file)?;
        let is_ours = owner.as_deref() == Some(agent_dir.as_os_str().as_bytes());
        let is_free = match &owner {
            _ if layout.kubelet.starts_with(agent_dir) => true,
            // The other agent's directory has been deleted, and it has left no pods.
            Some(other) => {
                let other = Path::new(std::ffi::OsStr::from_bytes(other)).join(CHOICE);
                !other.try_exists().at(&other)? && tree::entries(&layout.pods())?.is_empty()
            }
            None => !layout.pods().try_exists().at(kubelet)?,
        };
        if !is_ours && !is_free {
            return Err(VolumeError::KubeletDirTaken(layout.kubelet));
        }
        if !is_ours {
            durable::write(&owner_file, agent_dir.as_os_str().as_bytes(), Readers::All)
                .at(&owner_file)?;
        }
        if choice.read_link().is_err() {
            std::os::unix::fs::symlink(&layout.kubelet, &choice).at(&choice)?;
        }

        [layout.pods(), layout.plugins(), layout.registry(), layout.pod_logs(), layout.log_links()]
            .iter()
            .try_for_each(|dir| create(dir))?;
        Ok(layout)
    }

    /// Unmounts everything, and leaves the kubelet directory to others. All pods must be removed.
    ///
    /// # Errors
    /// If a mount remains.
    pub fn release(&self) -> Result<(), VolumeError> {
        mount::unmount_shared(&self.kubelet)?;
        for pod in tree::entries(&self.pods())? {
            tree::remove(&pod).at(&pod)?;
        }
        ignore_missing(fs::remove_dir(self.pods())).at(&self.pods())?;
        for file in [self.kubelet.join(OWNER), self.agent.join(CHOICE)] {
            ignore_missing(fs::remove_file(&file)).at(&file)?;
        }
        Ok(())
    }

    /// The parent of each pod's directory of logs.
    #[must_use]
    pub fn pod_logs(&self) -> PathBuf {
        self.logs().join("pods")
    }

    pub(super) fn log_links(&self) -> PathBuf {
        self.logs().join("containers")
    }

    pub(crate) fn pods(&self) -> PathBuf {
        self.kubelet.join("pods")
    }

    /// The directory of a pod's volume. `plugin` is a name such as `kubernetes.io~nfs`.
    pub(super) fn volume(
        &self,
        uid: &str,
        plugin: &str,
        name: &str,
    ) -> Result<PathBuf, VolumeError> {
        let volumes = self.pods().join(path_component(uid)?).join("volumes");
        Ok(volumes.join(path_component(plugin)?).join(path_component(name)?))
    }

    pub(super) fn plugins(&self) -> PathBuf {
        self.kubelet.join("plugins")
    }

    pub(crate) fn device_plugins(&self) -> PathBuf {
        self.kubelet.join("device-plugins")
    }

    pub(super) fn registry(&self) -> PathBuf {
        self.kubelet.join("plugins_registry")
    }

    /// Lets mounts propagate between the kubelet directory and containers.
    pub(super) fn share(&self) -> Result<(), VolumeError> {
        Ok(mount::share(&self.kubelet)?)
    }

    /// The path on this machine for a path that a pod names as if its node were a kubelet.
    pub(crate) fn redirect(&self, path: &Path) -> PathBuf {
        let is_log = |rest: &Path| {
            let inside = |dir: &PathBuf| self.logs().join(rest).starts_with(dir);
            rest.as_os_str().is_empty() || [self.pod_logs(), self.log_links()].iter().any(inside)
        };
        let (dir, rest) = match (path.strip_prefix(KUBELET_DIR), path.strip_prefix(LOG_DIR).ok()) {
            (Ok(rest), _) => (self.kubelet.clone(), rest),
            (_, Some(rest)) if is_log(rest) => (self.logs(), rest),
            _ => return path.to_owned(),
        };
        dir.components().chain(rest.components()).collect()
    }

    /// The inverse of [`Self::redirect`] for a path in the kubelet directory.
    pub(super) fn as_kubelet(&self, path: &Path) -> PathBuf {
        let rest = path.strip_prefix(&self.kubelet);
        rest.map_or_else(|_| path.to_owned(), |rest| Path::new(KUBELET_DIR).join(rest))
    }

    /// Removes `path` and its parents as far as they are empty. It keeps `pods`, and directories
    /// such as `plugins/kubernetes.io/csi/volumeDevices`, which a driver's container may mount.
    pub(super) fn remove_empty(&self, path: &Path) {
        let may_go =
            |dir: &&Path| match (dir.strip_prefix(self.pods()), dir.strip_prefix(self.plugins())) {
                (Ok(rest), _) => rest.iter().count() > 0,
                (_, Ok(rest)) => rest.iter().count() > 3,
                _ => false,
            };
        for dir in path.ancestors().take_while(may_go) {
            if ignore_missing(fs::remove_dir(dir)).is_err() {
                break;
            }
        }
    }

    fn logs(&self) -> PathBuf {
        let is_standard = self.kubelet == Path::new(KUBELET_DIR)
            || Path::new(KUBELET_DIR).read_link().is_ok_and(|target| target == self.kubelet);
        if is_standard { LOG_DIR.into() } else { self.agent.join("log") }
    }
}

/// Whether a kubelet, which may be restarting, uses this machine.
pub(crate) fn machine_has_kubelet() -> bool {
    let dir = Path::new(KUBELET_DIR);
    dir.join("pods").exists() && !dir.join(OWNER).exists()
}

/// Checks that `name` is a single path component.
pub(super) fn path_component(name: &str) -> Result<&str, VolumeError> {
    let valid = !name.is_empty() && !name.starts_with('.') && !name.contains(['/', '\0']);
    if valid { Ok(name) } else { Err(VolumeError::InvalidName(name.to_owned())) }
}

/// Creates a directory and its parents. Other users cannot enter them, because they hold Secrets.
pub(super) fn create(dir: &Path) -> Result<(), VolumeError> {
    let created = DirBuilder::new().recursive(true).mode(0o750).create(dir);
    created.map_err(|error| VolumeError::disk(dir, error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn only_the_paths_of_a_kubelet_are_redirected() {
        let layout = Layout::of(Path::new("/n1"));
        for (path, expected) in [
            ("/var/lib/kubelet/", "/n1/kubelet"),
            ("/var/lib//kubelet/plugins/x", "/n1/kubelet/plugins/x"),
            ("/var/log", "/n1/log"),
            ("/var/log/containers/a.log", "/n1/log/containers/a.log"),
            ("/var/log/journal", "/var/log/journal"),
            ("/var/lib/kubelet2", "/var/lib/kubelet2"),
        ] {
            assert_eq!(layout.redirect(Path::new(path)).to_str(), Some(expected));
        }
    }

    #[test]
    fn a_kubelet_directory_has_one_owner() {
        let dir = tempfile::tempdir().expect("a directory");
        let [first, second, shared, foreign] = ["a", "b", "shared", "foreign"].map(|name| {
            create(&dir.path().join(name)).expect("a directory");
            dir.path().join(name).canonicalize().expect("it exists")
        });
        create(&foreign.join("pods")).expect("a kubelet's directory");
        let claim = |agent: &Path, wanted: Option<&Path>| Layout::claim(agent, wanted, false);

        assert_matches!(claim(&first, Some(&foreign)), Err(VolumeError::KubeletDirTaken(_)));
        claim(&first, Some(&shared)).expect("it is free");
        assert_matches!(claim(&second, Some(&shared)), Err(VolumeError::KubeletDirTaken(_)));
        assert_matches!(claim(&first, Some(&second)), Err(VolumeError::KubeletDirChanged(_)));
        let layout = claim(&first, None).expect("the choice is kept");
        assert_eq!(layout.kubelet, shared);

        layout.release().expect("it is released");
        claim(&second, Some(&shared)).expect("it is free again");
    }

    #[test]
    fn a_kubelet_directory_with_unreadable_pods_keeps_its_owner() {
        let dir = tempfile::tempdir().expect("a directory");
        let agent = dir.path().join("agent");
        create(&agent).expect("a directory");
        fs::write(dir.path().join(OWNER), "/deleted").expect("writes");
        fs::write(dir.path().join("pods"), "").expect("a file blocks the directory");

        assert!(Layout::claim(&agent, Some(dir.path()), false).is_err());
        assert_eq!(fs::read(dir.path().join(OWNER)).expect("reads"), b"/deleted");
    }
}
