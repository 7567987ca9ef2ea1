//! Opens a subPath one component at a time, so that a container's symlinks cannot lead outside the
//! volume.
use nix::errno::Errno;
use nix::fcntl::{OFlag, openat};
use nix::sys::stat::{Mode, mkdirat};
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
pub(crate) fn open(base: &Path, sub_path: &str, create: bool) -> Result<OpenedSubPath, String> {
    let sub_path = Path::new(sub_path);
    for component in sub_path.components() {
        match component {
            Component::Normal(_) | Component::CurDir => {}
            Component::ParentDir => {
                return Err(format!("subPath {}: must not contain '..'", sub_path.display()));
            }
            Component::RootDir | Component::Prefix(_) => {
                return Err(format!(
                    "subPath {}: must not be an absolute path",
                    sub_path.display()
                ));
            }
        }
    }
    let failed = |what: &Path, error: std::io::Error| format!("{}: {error}", what.display());
    let base = base.canonicalize().map_err(|error| failed(base, error))?;
    let existing = existing_prefix(&base, sub_path);
    let full = base
        .join(&existing)
        .canonicalize()
        .map_err(|error| failed(&base.join(&existing), error))?;
    let Ok(inside) = full.strip_prefix(&base) else {
        return Err(format!("subpath {:?} not within volume path {:?}", full, base));
    };
    let mut handle = File::options()
        .read(true)
        .custom_flags(OFlag::O_PATH.bits())
        .open(&base)
        .map(OwnedFd::from)
        .map_err(|error| failed(&base, error))?;
    let look = OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    for name in inside.components() {
        handle = openat(handle.as_fd(), name.as_os_str(), look, Mode::empty())
            .map_err(|error| format!("{}: {error}", full.display()))?;
        if is_symlink(&handle)? {
            return Err(format!(
                "{} was replaced by a symlink while it was opened",
                full.display()
            ));
        }
    }
    let missing = sub_path.strip_prefix(&existing).unwrap_or(Path::new(""));
    if missing.as_os_str().is_empty() {
        return Ok(OpenedSubPath { handle, path: full });
    }
    if !create {
        return Err(format!("subPath {} does not exist", sub_path.display()));
    }
    let mode = std::fs::metadata(&base).map_err(|error| failed(&base, error))?.permissions();
    let made =
        create_dirs(handle, missing, &mode).map_err(|error| failed(&full.join(missing), error))?;
    Ok(OpenedSubPath { handle: made, path: full.join(missing) })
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

fn is_symlink(handle: &OwnedFd) -> Result<bool, String> {
    let meta = nix::sys::stat::fstat(handle).map_err(|error| error.to_string())?;
    Ok(meta.st_mode & nix::libc::S_IFMT == nix::libc::S_IFLNK)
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
