//! Refuses a container whose image or volumes replace its `/dev`. runc before 1.3.6 trusts that
//! directory: it follows a symlink there to the host's files (CVE-2026-41579), and binds
//! `/dev/null` and `/dev/pts/N` over other paths (CVE-2025-31133, CVE-2025-52565).
use super::error::ShimError;
use crate::context::Context as _;
use node::runtime::ContainerSpec;
use node::system_error::SystemError;
use std::io::ErrorKind::{InvalidInput, NotADirectory, NotFound};
use std::path::{Component, Path, PathBuf};

/// The symlinks that runc follows in one path.
const LINKS_MAX: usize = 255;

/// Checks the container whose root is mounted at `rootfs`, and whose `/dev/shm` is `shm`.
pub(super) fn check(rootfs: &Path, shm: &Path, spec: &ContainerSpec) -> Result<(), ShimError> {
    if std::fs::symlink_metadata(rootfs.join("dev")).is_ok_and(|dev| !dev.is_dir()) {
        return Err(ShimError::DevIsNoDirectory);
    }
    if spec.privileged {
        return Ok(());
    }

    let mut tree = Tree { mounts: vec![("/".into(), Some(rootfs))] };
    tree.mounts.extend(["/dev", "/proc", "/sys"].map(|path| (path.into(), None)));
    tree.mounts.push(("/dev/shm".into(), Some(shm)));
    for mount in &spec.mounts {
        let mut links_left = LINKS_MAX;
        let target = tree.resolve("/".into(), Path::new(&mount.target), &mut links_left)?;
        let replaces_dev = ["/", "/dev", "/dev/null"].iter().any(|path| target == Path::new(path))
            || target.starts_with("/dev/pts");
        // A hostPath volume may show the host's devices at their usual paths.
        if replaces_dev && (mount.source != target || target == Path::new("/")) {
            return Err(ShimError::MountReplacesDev { path: mount.target.clone(), target });
        }
        tree.mounts.push((target, Some(&*mount.source).filter(|source| source.is_absolute())));
    }
    Ok(())
}

/// The container's files while the runtime mounts its volumes.
struct Tree<'a> {
    /// Each target with its source, in the order of mounting. `None` is a file system of the
    /// kernel.
    mounts: Vec<(PathBuf, Option<&'a Path>)>,
}

impl Tree<'_> {
    /// Follows `path` from the directory `current`. The result has no symlinks. If `links_left`
    /// runs out, the runtime refuses the path.
    fn resolve(
        &self,
        mut current: PathBuf,
        path: &Path,
        links_left: &mut usize,
    ) -> Result<PathBuf, SystemError> {
        for component in path.components() {
            match component {
                Component::RootDir => current = "/".into(),
                Component::ParentDir => {
                    current.pop();
                }
                Component::Normal(name) => match self.read_link(&current.join(name))? {
                    Some(link) if *links_left > 0 => {
                        *links_left -= 1;
                        current = self.resolve(current, &link, links_left)?;
                    }
                    _ => current.push(name),
                },
                Component::CurDir | Component::Prefix(_) => {}
            }
        }
        Ok(current)
    }

    fn read_link(&self, path: &Path) -> Result<Option<PathBuf>, SystemError> {
        // Paths through `/proc/self/root` and its relatives lead back to the root.
        if path.starts_with("/proc") && (path.ends_with("root") || path.ends_with("cwd")) {
            return Ok(Some("/".into()));
        }
        let mut mounts = self.mounts.iter().rev();
        let found =
            mounts.find_map(|(target, source)| Some((source, path.strip_prefix(target).ok()?)));
        let Some((Some(source), rest)) = found else { return Ok(None) };
        match std::fs::read_link(source.join(rest)) {
            // Any other error may hide a symlink, such as one whose path on the host is too long.
            Err(error) if matches!(error.kind(), NotFound | NotADirectory | InvalidInput) => {
                Ok(None)
            }
            result => result.map(Some).cannot_on("check the mount point", path),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use node::runtime::Mount;
    use std::os::unix::fs::symlink;

    #[test]
    fn a_volume_cannot_replace_dev_through_any_symlink() {
        let dir = tempfile::tempdir().expect("a directory");
        let rootfs = dir.path().join("rootfs");
        let volume = dir.path().join("volume");
        for (base, link, target) in
            [(&rootfs, "devices", "dev"), (&rootfs, "loop", "loop"), (&volume, "up", "../..")]
        {
            std::fs::create_dir_all(base).expect("creates");
            symlink(target, base.join(link)).expect("links");
        }
        let allowed = |source: &Path, targets: &[&str]| {
            let mount = |&target: &&str| Mount {
                source: source.into(),
                target: target.into(),
                ..Mount::default()
            };
            let mounts = targets.iter().map(mount).collect();
            check(&rootfs, &volume, &ContainerSpec { mounts, ..ContainerSpec::default() }).is_ok()
        };

        assert!(allowed(&volume, &["/data", "/data/in", "/dev/shm", "/loop"]));
        assert!(allowed(Path::new("/dev"), &["/dev"]));
        assert!(!allowed(&volume, &[&"/deep".repeat(818)]), "the path is too long to check");
        for targets in [
            &["/"][..],
            &["/dev/"],
            &["/a/../dev/pts"],
            &["/devices/null"],
            &["/data", "/data/up"],
            &["/dev/shm/up"],
            &["/proc/self/root/dev"],
        ] {
            assert!(!allowed(&volume, targets), "{targets:?}");
        }
    }
}
