//! Changes the group of a directory tree, or empties it. A container may change the tree meanwhile,
//! so every step goes through an open handle and no symlink is followed.
use crate::limits::VOLUME_DEPTH_MAX;
use nix::fcntl::OFlag;
use node::volume::VolumeError;
use std::cell::Cell;
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

/// Checks that `name` is a single path component.
pub(super) fn path_component(name: &str) -> Result<&str, VolumeError> {
    let valid = !name.is_empty() && !name.starts_with('.') && !name.contains(['/', '\0']);
    if valid { Ok(name) } else { Err(VolumeError::InvalidName(name.to_owned())) }
}

/// Treats a missing file as success.
pub(super) fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// Receives a file and its depth below the root.
type Visit<'a> = &'a dyn Fn(&Path, &Metadata, usize) -> io::Result<()>;

/// Calls `enter` before the content of each directory, and `leave` after it and for each file.
/// Symlinks are left out.
fn walk(path: &Path, depth: usize, enter: Visit<'_>, leave: Visit<'_>) -> io::Result<()> {
    if depth > VOLUME_DEPTH_MAX {
        return Err(io::Error::other(format!(
            "directories are nested deeper than {VOLUME_DEPTH_MAX} levels"
        )));
    }
    let file = File::options()
        .read(true)
        .custom_flags((OFlag::O_PATH | OFlag::O_NOFOLLOW).bits())
        .open(path)?;
    let (handle, meta) =
        (PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd())), file.metadata()?);
    if meta.is_dir() {
        enter(&handle, &meta, depth)?;
        for entry in fs::read_dir(&handle)? {
            ignore_missing(walk(&entry?.path(), depth + 1, enter, leave))?;
        }
    }
    if meta.is_symlink() { Ok(()) } else { leave(&handle, &meta, depth) }
}

/// The permissions that an `fsGroup` adds. New files inherit the group of a directory with the
/// setgid bit.
fn group_mode(meta: &Metadata) -> u32 {
    if meta.is_dir() { 0o2770 } else { 0o660 }
}

/// Whether `group` owns the file and can write it.
pub(super) fn has_group(meta: &Metadata, group: u32) -> bool {
    meta.gid() == group && meta.mode() & group_mode(meta) == group_mode(meta)
}

/// Gives the tree to `group`. The root changes last, so `OnRootMismatch` notices an interrupted
/// call.
pub(super) fn set_group(root: &Path, group: u32) -> io::Result<()> {
    walk(root, 0, &|_, _, _| Ok(()), &|file, meta, _| {
        if has_group(meta, group) {
            return Ok(());
        }
        std::os::unix::fs::chown(file, None, Some(group))?;
        // The kernel has just cleared the setuid and setgid bits of a program, and they must stay
        // cleared.
        fs::set_permissions(
            file,
            Permissions::from_mode(fs::metadata(file)?.mode() | group_mode(meta)),
        )
    })
}

/// Deletes everything in `root`.
pub(super) fn empty(root: &Path) -> io::Result<()> {
    let moved = Cell::new(false);
    let enter: Visit<'_> = &|dir, meta, depth| {
        // An agent without root cannot delete files in a read-only directory.
        if meta.mode() & 0o700 != 0o700 {
            fs::set_permissions(dir, Permissions::from_mode(meta.mode() | 0o700))?;
        }
        // Deeper files move to the root, where the next pass finds them.
        for entry in (depth == VOLUME_DEPTH_MAX)
            .then(|| fs::read_dir(dir))
            .transpose()?
            .into_iter()
            .flatten()
        {
            fs::rename(entry?.path(), root.join(rt::unique().to_string()))?;
            moved.set(true);
        }
        Ok(())
    };
    let leave: Visit<'_> = &|dir, meta, _| {
        for entry in meta.is_dir().then(|| fs::read_dir(dir)).transpose()?.into_iter().flatten() {
            let entry = entry?;
            let remove = if entry.file_type()?.is_dir() { fs::remove_dir } else { fs::remove_file };
            ignore_missing(remove(entry.path()))?;
        }
        Ok(())
    };
    loop {
        let result = walk(root, 0, enter, leave);
        if !moved.take() {
            return result;
        }
    }
}
