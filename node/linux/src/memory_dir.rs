//! Directories in memory for files that hold Secrets, such as a container's variables.
//!
//! An agent cannot always mount a tmpfs, and a running shim may not see a new mount. So these
//! directories are in a tmpfs that the machine has already, and a symlink in the agent's directory
//! leads to each. A reboot leaves the symlink dangling.
//!
//! That tmpfs is `/run/rutter`, or `/dev/shm` if `/run` is not a writable tmpfs. Without either, no
//! container starts. A node that may not mount also keeps Secret and projected volumes there.
use crate::context::Context as _;
use crate::tree;
use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use node::system_error::SystemError;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

/// The first is preferred, because pods with `hostIPC` see the second.
const PARENTS: [&str; 2] = ["/run/rutter", "/dev/shm"];
/// A directory with this prefix has mode 0700, so that the one within it can have any mode.
const PREFIX: &str = "rutter-memory-";
const INNER: &str = "files";

/// Makes `link` lead to a directory in memory unless it does already, and returns that directory.
/// Whatever else is at `link` is deleted.
///
/// # Errors
/// If the machine has no writable tmpfs, or on an I/O error.
pub(crate) fn create(link: &Path) -> Result<PathBuf, SystemError> {
    if let Some(existing) = find(link) {
        return Ok(existing);
    }
    tree::remove(link).cannot_on("remove", link)?;

    let [preferred, other] = PARENTS.map(Path::new);
    let dir = create_in(preferred)
        .or_else(|_| create_in(other))
        .cannot_on("keep Secrets off the disk; mount a tmpfs at /run or", other)?;
    std::os::unix::fs::symlink(&dir, link).cannot_on("create", link)?;
    Ok(dir)
}

/// Returns the directory in memory to which `link` leads, if there is one.
pub(crate) fn find(link: &Path) -> Option<PathBuf> {
    let dir = fs::read_link(link).ok()?;
    let private = dir.parent()?;
    let is_named = dir.ends_with(INNER)
        && private.file_name()?.to_str()?.starts_with(PREFIX)
        && PARENTS.iter().any(|parent| private.parent() == Some(Path::new(parent)));
    // After a reboot, another user may have taken the name.
    let meta = private.symlink_metadata().ok()?;
    let is_ours = meta.is_dir() && meta.uid() == nix::unistd::geteuid().as_raw();
    (is_named && is_ours && dir.is_dir()).then_some(dir)
}

/// Removes the directory to which `link` leads, and then whatever is at `link`. Idempotent.
///
/// # Errors
/// On an I/O error.
pub(crate) fn remove(link: &Path) -> Result<(), SystemError> {
    if let Some(private) = find(link).as_deref().and_then(Path::parent) {
        tree::remove(private).cannot_on("remove", private)?;
    }
    tree::remove(link).cannot_on("remove", link)
}

fn create_in(parent: &Path) -> io::Result<PathBuf> {
    let file_system = parent.ancestors().find_map(|dir| statfs(dir).ok());
    if file_system.is_none_or(|found| found.filesystem_type() != TMPFS_MAGIC) {
        return Err(io::Error::other("it is not a tmpfs"));
    }
    fs::create_dir_all(parent)?;

    let private = parent.join(format!("{PREFIX}{:016x}", rt::random()));
    DirBuilder::new().mode(0o700).create(&private)?;
    let dir = private.join(INNER);
    fs::create_dir(&dir)?;
    Ok(dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_replaces_files_on_disk_lasts_until_its_removal_and_returns_after_a_reboot() {
        let home = tempfile::tempdir().expect("a directory");
        let link = home.path().join("link");
        fs::create_dir(&link).and_then(|()| fs::write(link.join("old"), "")).expect("writes");

        let first = create(&link).expect("the machine has a tmpfs");
        assert!(!link.join("old").exists());
        assert_eq!(statfs(&link).expect("it exists").filesystem_type(), TMPFS_MAGIC);
        assert_eq!(create(&link).expect("it exists"), first);

        tree::remove(first.parent().expect("it has one")).expect("as a reboot does");
        let second = create(&link).expect("it is made again");
        remove(&link).expect("removes");
        assert!(!second.exists() && link.symlink_metadata().is_err());
    }

    #[test]
    fn a_removal_follows_no_other_symlink() {
        let home = tempfile::tempdir().expect("a directory");
        let foreign = home.path().join(format!("{PREFIX}0/{INNER}"));
        fs::create_dir_all(&foreign).expect("a directory");
        let link = home.path().join("link");
        std::os::unix::fs::symlink(&foreign, &link).expect("a symlink");

        remove(&link).expect("removes the symlink");
        assert!(foreign.exists());
    }
}
