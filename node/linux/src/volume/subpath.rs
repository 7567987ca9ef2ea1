//! Opens a subPath one component at a time, so that a container's symlinks cannot lead outside the
//! volume.
use crate::context::Context as _;
use nix::errno::Errno;
use nix::fcntl::{OFlag, openat};
use nix::sys::stat::{Mode, mkdirat};
use node::volume::SubPathError;
use std::fs::File;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Component, Path, PathBuf};

pub(crate) struct OpenedSubPath {
    /// Opened with `O_PATH`.
    pub(crate) handle: OwnedFd,
    /// The resolved path at the time of the lookup.
    pub(crate) path: PathBuf,
}

/// Opens `sub_path` under `base`. With `create`, missing directories are created with the mode of
/// `base`.
///
/// # Errors
/// If the path is absolute, contains `..`, leaves `base` through a symlink, or changes during the
/// call.
pub(crate) fn open(
    base: &Path,
    sub_path: &str,
    create: bool,
) -> Result<OpenedSubPath, SubPathError> {
    let sub_path = Path::new(sub_path);
    for component in sub_path.components() {
        match component {
            Component::Normal(_) | Component::CurDir => {}
            Component::ParentDir => {
                return Err(SubPathError::HasParent(sub_path.to_owned()));
            }
            Component::RootDir | Component::Prefix(_) => {
                return Err(SubPathError::Absolute(sub_path.to_owned()));
            }
        }
    }

    let base = base.canonicalize().at(base)?;
    let existing = existing_prefix(&base, sub_path);
    let full = base.join(&existing).canonicalize().at(&base.join(&existing))?;
    let Ok(inside) = full.strip_prefix(&base) else {
        return Err(SubPathError::Outside { path: full, volume: base });
    };
    let mut handle = File::options()
        .read(true)
        .custom_flags(OFlag::O_PATH.bits())
        .open(&base)
        .map(OwnedFd::from)
        .at(&base)?;
    let look = OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    for name in inside.components() {
        handle = openat(handle.as_fd(), name.as_os_str(), look, Mode::empty()).at(&full)?;
        if is_symlink(&handle).at(&full)? {
            return Err(SubPathError::Replaced(full));
        }
    }
    let missing = sub_path.strip_prefix(&existing).unwrap_or(Path::new(""));
    if missing.as_os_str().is_empty() {
        return Ok(OpenedSubPath { handle, path: full });
    }
    if !create {
        return Err(SubPathError::Missing(sub_path.to_owned()));
    }
    let mode = std::fs::metadata(&base).at(&base)?.permissions();
    let made = create_dirs(handle, missing, &mode).at(&full.join(missing))?;
    Ok(OpenedSubPath { handle: made, path: full.join(missing) })
}

/// What can be mounted at a mount point.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PointKind {
    Directory,
    File,
}

/// Creates the mount point `path` under `base`, unless something exists there.
///
/// # Errors
/// As [`open`].
pub(super) fn make_mount_point(
    base: &Path,
    path: &Path,
    kind: PointKind,
) -> Result<(), SubPathError> {
    let full = base.join(path);
    if std::fs::symlink_metadata(&full).is_ok() {
        return Ok(());
    }
    let (PointKind::File, Some(parent), Some(name)) = (kind, path.parent(), path.file_name())
    else {
        return open(base, &path.to_string_lossy(), true).map(drop);
    };
    let parent = open(base, &parent.to_string_lossy(), true)?.handle;
    let flags = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_CLOEXEC;
    match openat(parent.as_fd(), name, flags, Mode::from_bits_truncate(0o644)) {
        Err(Errno::EEXIST) => Ok(()),
        created => Ok(created.map(drop).at(&full)?),
    }
}

/// The longest existing prefix of `sub_path`. A dangling symlink counts as existing.
fn existing_prefix(base: &Path, sub_path: &Path) -> PathBuf {
    let mut existing = sub_path.to_owned();
    while !existing.as_os_str().is_empty()
        && std::fs::symlink_metadata(base.join(&existing)).is_err()
    {
        existing.pop();
    }
    existing
}

fn is_symlink(handle: &OwnedFd) -> nix::Result<bool> {
    Ok(nix::sys::stat::fstat(handle)?.st_mode & nix::libc::S_IFMT == nix::libc::S_IFLNK)
}

fn create_dirs(
    mut handle: OwnedFd,
    missing: &Path,
    mode: &std::fs::Permissions,
) -> std::io::Result<OwnedFd> {
    for name in missing.components().filter(|part| matches!(part, Component::Normal(_))) {
        let name = name.as_os_str();
        let made = match mkdirat(handle.as_fd(), name, Mode::S_IRWXU) {
            Ok(()) => true,
            Err(Errno::EEXIST) => false,
            Err(error) => return Err(error.into()),
        };
        let flags = OFlag::O_RDONLY | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        handle = openat(handle.as_fd(), name, flags, Mode::empty())?;
        if made {
            let file = File::from(handle);
            file.set_permissions(std::fs::Permissions::from_mode(mode.mode() & 0o7777))?;
            handle = file.into();
        }
    }
    Ok(handle)
}
