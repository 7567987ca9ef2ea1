//! Removes a directory tree, or changes its group. A pod or an image decides how deep the tree is,
//! so nothing here is recursive. A container may change the tree meanwhile, so every step goes
//! through an open handle and no symlink is followed. Nor is a mount entered: a privileged pod can
//! leave one in a volume, and its files belong to somebody else.
//!
//! This module also has the helpers that tell a missing file from an unreadable one.
use crate::context::Context as _;
use crate::limits::{REMOVAL_DEPTH_MAX, VOLUME_DEPTH_MAX};
use nix::fcntl::OFlag;
use node::system_error::SystemError;
use std::fs::{self, File, Metadata, Permissions, ReadDir};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

/// Removes a file, or a directory of any depth. A missing one counts as removed.
///
/// # Errors
/// If an entry cannot be removed.
pub fn remove(path: &Path) -> io::Result<()> {
    ignore_missing(fs::symlink_metadata(path).and_then(|meta| {
        if !meta.is_dir() {
            return fs::remove_file(path);
        }
        empty(path)?;
        fs::remove_dir(path)
    }))
}

/// Removes everything in the directory `root`.
pub(crate) fn empty(root: &Path) -> io::Result<()> {
    while remove_upper_levels(root)? > 0 {}
    Ok(())
}

/// Gives the tree to `group`. The root changes last, so `OnRootMismatch` notices an interrupted
/// call.
pub(crate) fn set_group(root: &Path, group: u32) -> io::Result<()> {
    let root = Handle::open(root)?;
    if !root.meta.is_dir() {
        return root.set_group(group);
    }

    let mount = root.mount_id()?;
    let mut levels = vec![Level::list(root)?];
    while let Some(mut level) = levels.pop() {
        let Some(entry) = level.entries.next().transpose()? else {
            level.directory.set_group(group)?;
            continue;
        };
        levels.push(level);
        if levels.len() > VOLUME_DEPTH_MAX {
            return Err(io::Error::other(format!(
                "directories are nested deeper than {VOLUME_DEPTH_MAX} levels"
            )));
        }
        ignore_missing(Handle::open(&entry.path()).and_then(|file| {
            let is_done = !file.meta.is_dir() && has_group(&file.meta, group);
            if is_done || file.mount_id()? != mount {
                return Ok(());
            }
            if !file.meta.is_dir() {
                return file.set_group(group);
            }
            Level::list(file).map(|level| levels.push(level))
        }))?;
    }
    Ok(())
}

/// Whether `group` owns the file and can write it.
pub(crate) fn has_group(meta: &Metadata, group: u32) -> bool {
    meta.gid() == group && meta.mode() & group_mode(meta) == group_mode(meta)
}

/// Treats a missing file as success.
pub(crate) fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    if_present(result).map(drop)
}

/// Turns the error of a missing file into `None`.
pub(crate) fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Whether a file is missing or its content is damaged, so that no retry can read it.
pub(crate) fn is_lost(kind: ErrorKind) -> bool {
    use ErrorKind::{InvalidData, NotADirectory, NotFound, UnexpectedEof};
    matches!(kind, NotFound | NotADirectory | InvalidData | UnexpectedEof)
}

/// The text of a file, with invalid UTF-8 replaced. `None` if the file is missing.
pub(crate) fn read_text(path: &Path) -> Result<Option<String>, SystemError> {
    let bytes = if_present(fs::read(path)).cannot_on("read", path)?;
    Ok(bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
}

/// The paths in a directory. A missing directory has none.
pub(crate) fn entries(dir: &Path) -> Result<Vec<PathBuf>, SystemError> {
    let paths = fs::read_dir(dir).and_then(|all| all.map(|entry| Ok(entry?.path())).collect());
    Ok(if_present(paths).cannot_on("list", dir)?.unwrap_or_default())
}

/// The names of the [`entries`], without those that are not UTF-8: the agent creates none.
pub(crate) fn names(dir: &Path) -> Result<Vec<String>, SystemError> {
    let name = |path: &PathBuf| Some(path.file_name()?.to_str()?.to_owned());
    Ok(entries(dir)?.iter().filter_map(name).collect())
}

/// Like [`names`], for a measurement or a search for leftovers, which must go on after an error.
pub(crate) fn names_or_warn(dir: &Path) -> Vec<String> {
    names(dir).unwrap_or_else(|error| {
        tracing::warn!(%error, "skipping a directory: its files are not measured or cleaned up");
        Vec::new()
    })
}

/// Like [`remove`], for leftovers that only take space.
pub(crate) fn remove_or_warn(path: &Path) {
    if let Err(error) = remove(path) {
        tracing::warn!(path = %path.display(), %error, "cannot remove unused files; they stay");
    }
}

/// The permissions that an `fsGroup` adds. New files inherit the group of a directory with the
/// setgid bit.
fn group_mode(meta: &Metadata) -> u32 {
    if meta.is_dir() { 0o2770 } else { 0o660 }
}

/// Removes the content of `root` down to `REMOVAL_DEPTH_MAX` levels. Deeper directories move to
/// `root`. Returns their number.
fn remove_upper_levels(root: &Path) -> io::Result<usize> {
    let root = Handle::open(root)?.prepare_removal()?;
    let mount = root.mount_id()?;
    let top = root.path();
    let mut moved = 0;
    let mut levels = vec![Level::list(root)?];
    while let Some(mut level) = levels.pop() {
        let Some(entry) = level.entries.next().transpose()? else {
            if !levels.is_empty() {
                ignore_missing(fs::remove_dir(&level.directory.opened_as))?;
            }
            continue;
        };
        levels.push(level);
        ignore_missing(entry.file_type().and_then(|kind| {
            if !kind.is_dir() {
                return fs::remove_file(entry.path());
            }
            let directory = Handle::open(&entry.path())?;
            if directory.mount_id()? != mount {
                let name = entry.file_name();
                // A plain `umount -R` would propagate, and take the host's own mounts along.
                let what = format!(
                    "a file system is mounted at {name:?} within it; for that path, repeat \
                     `mount --make-rslave PATH && umount --lazy PATH` until nothing is mounted"
                );
                return Err(io::Error::new(ErrorKind::ResourceBusy, what));
            }
            let directory = directory.prepare_removal()?;
            if levels.len() < REMOVAL_DEPTH_MAX {
                return Level::list(directory).map(|level| levels.push(level));
            }
            moved += 1;
            fs::rename(entry.path(), top.join(rt::unique().to_string()))
        }))?;
    }
    Ok(moved)
}

/// An open file, directory or symlink.
pub(crate) struct Handle {
    file: File,
    pub(crate) meta: Metadata,
    /// Valid while the handle of the parent is open.
    opened_as: PathBuf,
}

impl Handle {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let flags = OFlag::O_PATH | OFlag::O_NOFOLLOW;
        let file = File::options().read(true).custom_flags(flags.bits()).open(path)?;
        Ok(Self { meta: file.metadata()?, file, opened_as: path.to_owned() })
    }

    /// Identifies the mount that has the file (proc_pid_fdinfo(5)). The device would not do,
    /// because a bind mount can have that of its parent.
    fn mount_id(&self) -> io::Result<Option<String>> {
        let facts = fs::read_to_string(format!("/proc/self/fdinfo/{}", self.file.as_raw_fd()))?;
        Ok(facts.lines().find_map(|line| line.strip_prefix("mnt_id:")).map(str::to_owned))
    }

    /// Makes sure that this is a directory whose entries can be removed.
    fn prepare_removal(self) -> io::Result<Self> {
        if !self.meta.is_dir() {
            return Err(ErrorKind::NotADirectory.into());
        }
        // An agent without root cannot delete files in a read-only directory.
        let mode = self.meta.mode();
        if mode & 0o700 != 0o700 {
            fs::set_permissions(self.path(), Permissions::from_mode(mode | 0o700))?;
        }
        Ok(self)
    }

    /// A path of the open file, whatever happens to its name.
    pub(crate) fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.file.as_raw_fd()).into()
    }

    fn set_group(&self, group: u32) -> io::Result<()> {
        if self.meta.is_symlink() || has_group(&self.meta, group) {
            return Ok(());
        }
        std::os::unix::fs::chown(self.path(), None, Some(group))?;
        // The kernel has just cleared the setuid and setgid bits of a program, and they must stay
        // cleared.
        let mode = self.file.metadata()?.mode() | group_mode(&self.meta);
        fs::set_permissions(self.path(), Permissions::from_mode(mode))
    }
}

/// A directory, and its entries that have not been visited.
pub(crate) struct Level {
    directory: Handle,
    pub(crate) entries: ReadDir,
}

impl Level {
    pub(crate) fn list(directory: Handle) -> io::Result<Self> {
        Ok(Self { entries: fs::read_dir(directory.path())?, directory })
    }
}
