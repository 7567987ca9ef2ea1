//! Mount operations for volumes: tmpfs, bind mounts and the mount table.
use crate::context::Context as _;
use crate::tree;
use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use node::system_error::SystemError;
use node::volume::VolumeError;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

pub(super) fn is_root() -> bool {
    nix::unistd::geteuid().is_root()
}

/// Ensures a directory with exactly this mode. A symlink at `path` is an error.
pub(crate) fn directory(path: &Path, mode: u32) -> io::Result<()> {
    match std::fs::symlink_metadata(path) {
        Ok(meta) if !meta.is_dir() => return Err(io::Error::from(ErrorKind::NotADirectory)),
        Ok(meta) if meta.permissions().mode() & 0o7777 == mode => return Ok(()),
        Ok(_) => {}
        Err(error) if error.kind() == ErrorKind::NotFound => std::fs::create_dir_all(path)?,
        Err(error) => return Err(error),
    }
    std::fs::set_permissions(path, Permissions::from_mode(mode))
}

/// Mounts a tmpfs, of the kernel's default size if there is no limit. Returns false if mounting is
/// not permitted.
pub(super) fn tmpfs(
    mount_point: &Path,
    mode: u32,
    group: Option<u32>,
    limit: Option<u64>,
) -> Result<bool, SystemError> {
    let mut options = format!("mode={mode:04o}");
    if let Some(group) = group {
        options += &format!(",gid={group}");
    }
    if let Some(bytes) = limit.filter(|bytes| *bytes > 0) {
        options += &format!(",size={bytes}");
    }
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    allowed(
        mount(Some("tmpfs"), mount_point, Some("tmpfs"), flags, Some(options.as_str())),
        mount_point,
    )
}

/// Makes `dir` a shared mount, so that later mounts under it propagate into the mount namespaces of
/// running shims. With systemd all mounts are shared already.
pub(crate) fn share(dir: &Path) -> Result<(), SystemError> {
    // Pods are set up in parallel, and each would otherwise add a mount of its own.
    static ONE_AT_A_TIME: parking_lot::Mutex<()> = parking_lot::Mutex::new(());
    let _guard = ONE_AT_A_TIME.lock();
    if !is_root() || shared(dir)? {
        return Ok(());
    }
    let none = None::<&str>;
    let bound = mount(Some(dir), dir, none, MsFlags::MS_BIND | MsFlags::MS_REC, none);
    if allowed(bound, dir)? {
        allowed(mount(none, dir, none, MsFlags::MS_SHARED, none), dir)?;
    }
    Ok(())
}

/// Bind-mounts `handle`, replacing any previous mount. Returns false if mounting is not permitted.
pub(super) fn bind(handle: &OwnedFd, mount_point: &Path) -> Result<bool, VolumeError> {
    let meta = nix::sys::stat::fstat(handle).map_err(io::Error::from).at(mount_point)?;
    unmount_below(mount_point)?;
    let parent = mount_point.parent().unwrap_or(mount_point);
    directory(parent, 0o755).at(mount_point)?;
    let is_dir = meta.st_mode & nix::libc::S_IFMT == nix::libc::S_IFDIR;
    match std::fs::symlink_metadata(mount_point) {
        Ok(old) if old.is_dir() && !is_dir => std::fs::remove_dir(mount_point).at(mount_point)?,
        Ok(old) if !old.is_dir() && is_dir => std::fs::remove_file(mount_point).at(mount_point)?,
        _ => {}
    }
    match is_dir {
        true => directory(mount_point, 0o755).at(mount_point)?,
        false => File::options()
            .create(true)
            .append(true)
            .open(mount_point)
            .map(|_| ())
            .at(mount_point)?,
    }
    let source = format!("/proc/self/fd/{}", handle.as_raw_fd());
    let none = None::<&str>;
    let bound = mount(Some(source.as_str()), mount_point, none, MsFlags::MS_BIND, none);
    Ok(allowed(bound, mount_point)?)
}

/// Makes the mount read-only, and keeps its other restrictions.
pub(super) fn make_read_only(mount_point: &Path) -> Result<(), SystemError> {
    add_flags(mount_point, MsFlags::MS_RDONLY)
}

/// Sets flags of a bind mount, and keeps its restrictions.
pub(super) fn add_flags(mount_point: &Path, flags: MsFlags) -> Result<(), SystemError> {
    let present = nix::sys::statvfs::statvfs(mount_point).at(mount_point)?.flags();
    // These flags have the same values in both calls.
    let kept = MsFlags::from_bits_truncate(present.bits())
        & (MsFlags::MS_RDONLY | MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC);
    let flags = MsFlags::MS_BIND | MsFlags::MS_REMOUNT | flags | kept;
    let none = None::<&str>;
    mount(none, mount_point, none, flags, none).cannot_on("protect", mount_point)
}

/// Returns the restrictions of each mount point, such as `noexec`. It does not touch the mounted
/// file systems, whose servers may be gone.
pub(crate) fn restrictions() -> Result<BTreeMap<PathBuf, Vec<&'static str>>, SystemError> {
    let table = std::fs::read("/proc/self/mountinfo").cannot("read the mounts")?;
    let read = |line: &[u8]| {
        let mut fields = line.split(|byte| *byte == b' ').skip(4);
        let mount_point = PathBuf::from(std::ffi::OsString::from_vec(unescaped(fields.next()?)));
        let options = fields.next()?.split(|byte| *byte == b',');
        let mut names = vec!["ro", "nosuid", "nodev", "noexec"];
        names.retain(|name| options.clone().any(|option| option == name.as_bytes()));
        Some((mount_point, names))
    };
    // Of several mounts at one path, the last is visible.
    Ok(table.split(|byte| *byte == b'\n').filter_map(read).collect())
}

fn allowed(done: nix::Result<()>, mount_point: &Path) -> Result<bool, SystemError> {
    match done {
        Err(Errno::EPERM | Errno::EACCES) => Ok(false),
        done => done.map(|()| true).cannot_on("mount at", mount_point),
    }
}

/// Whether the path is a mount point.
pub(super) fn mounted(mount_point: &Path) -> Result<bool, SystemError> {
    Ok(below(mount_point)?.iter().any(|(_, itself)| *itself))
}

/// Unmounts everything at or under `dir`.
///
/// # Errors
/// If a mount remains.
pub(super) fn unmount_below(dir: &Path) -> Result<(), VolumeError> {
    let mut mounts = below(dir)?;
    // A path names only the top one of several mounts, so each round removes one layer.
    while !mounts.is_empty() {
        let paths: BTreeSet<&Path> = mounts.iter().map(|(path, _)| path.as_path()).collect();
        let above: BTreeSet<&Path> =
            paths.iter().flat_map(|path| path.ancestors().skip(1)).collect();
        for path in &paths {
            if path.ancestors().skip(1).any(|outer| paths.contains(outer)) {
                // It is detached together with the outer mount.
                continue;
            }
            // A mount within a bind mount may be a copy of the machine's own, which must stay.
            if above.contains(path) {
                stop_propagation(path)?;
            }
            detach(path)?;
        }

        let left = below(dir)?;
        if left.len() >= mounts.len() {
            return Err(VolumeError::StillMounted(left[0].0.clone()));
        }
        mounts = left;
    }
    Ok(())
}

/// Keeps the mounts and unmounts within this mount, at any depth, from reaching its peers.
pub(super) fn stop_propagation(mount_point: &Path) -> Result<(), SystemError> {
    let none = None::<&str>;
    match mount(none, mount_point, none, MsFlags::MS_SLAVE | MsFlags::MS_REC, none) {
        Err(Errno::EINVAL | Errno::ENOENT) => Ok(()),
        done => done.cannot_on("stop the propagation of", mount_point),
    }
}

/// Unmounts everything under `dir`, and the mount that [`share`] has added. A disk that is mounted
/// at `dir` stays.
pub(super) fn unmount_shared(dir: &Path) -> Result<(), VolumeError> {
    let device = |path: &Path| std::fs::metadata(path).map(|meta| meta.dev()).ok();
    // The entry has the type, so a mount that hangs is not asked for it.
    let entries = tree::if_present(std::fs::read_dir(dir)).at(dir)?;
    for entry in entries.into_iter().flatten() {
        let entry = entry.at(dir)?;
        if entry.file_type().at(dir)?.is_dir() {
            unmount_below(&entry.path())?;
        }
    }
    let count = below(dir)?.iter().filter(|(_, itself)| *itself).count();
    if count > 1 || (count == 1 && device(dir) == dir.parent().and_then(device)) {
        detach(dir)?;
    }
    Ok(())
}

/// Whether the canonical `path` is a mount point. It does not touch the mounted file system, whose
/// server may be gone.
pub(super) fn is_listed(path: &Path) -> Result<bool, SystemError> {
    Ok(table()?.iter().any(|(mount_point, _)| mount_point == path))
}

/// Unmounts the canonical `path` if it is a mount point. It fails while files are open.
pub(super) fn unmount(path: &Path) -> Result<(), SystemError> {
    while is_listed(path)? {
        umount2(path, MntFlags::UMOUNT_NOFOLLOW).cannot_on("unmount", path)?;
    }
    Ok(())
}

pub(super) fn detach(mount_point: &Path) -> Result<(), SystemError> {
    match umount2(mount_point, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW) {
        Err(Errno::EINVAL | Errno::ENOENT) => Ok(()),
        done => done.cannot_on("unmount", mount_point),
    }
}

/// Mounts at or below `dir`, and whether each is at `dir` itself.
pub(super) fn below(dir: &Path) -> Result<Vec<(PathBuf, bool)>, SystemError> {
    let dir = match dir.canonicalize() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        result => result.at(dir)?,
    };
    let mount_points = table()?.into_iter().map(|(mount_point, _)| mount_point);
    Ok(mount_points
        .filter(|mount_point| mount_point.starts_with(&dir))
        .map(|mount_point| (mount_point.clone(), mount_point == dir))
        .collect())
}

/// Whether the mount that holds `dir` is shared.
pub(super) fn shared(dir: &Path) -> Result<bool, SystemError> {
    let dir = dir.canonicalize().at(dir)?;
    let holding = table()?.into_iter().filter(|(mount_point, _)| dir.starts_with(mount_point));
    // Of several mounts at one path, the last is visible.
    Ok(holding
        .max_by_key(|(mount_point, _)| mount_point.components().count())
        .is_some_and(|(_, shared)| shared))
}

/// Every mount in the order of mounting, and whether it is shared (proc_pid_mountinfo(5)).
fn table() -> Result<Vec<(PathBuf, bool)>, SystemError> {
    let table = std::fs::read("/proc/self/mountinfo").cannot("read the mounts")?;
    let read = |line: &[u8]| {
        let mut fields = line.split(|byte| *byte == b' ').skip(4);
        let mount_point = PathBuf::from(std::ffi::OsString::from_vec(unescaped(fields.next()?)));
        let shared = fields
            .skip(1)
            .take_while(|field| *field != b"-")
            .any(|field| field.starts_with(b"shared:"));
        Some((mount_point, shared))
    };
    Ok(table.split(|byte| *byte == b'\n').filter_map(read).collect())
}

/// Decodes the octal escapes of mountinfo, such as `\040` for a space.
fn unescaped(text: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text;
    while let [first, after @ ..] = rest {
        let code = match after.first_chunk::<3>() {
            Some(digits)
                if *first == b'\\' && digits.iter().all(|digit| (b'0'..=b'7').contains(digit)) =>
            {
                u8::try_from(
                    digits.iter().fold(0_u32, |sum, digit| sum * 8 + u32::from(digit - b'0')),
                )
                .ok()
            }
            _ => None,
        };
        out.push(code.unwrap_or(*first));
        rest = if code.is_some() { &after[3..] } else { after };
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn octal_escapes_of_mountinfo_are_decoded() {
        let table: [(&str, &str); 4] =
            [("/a", "/a"), ("/a\\040b", "/a b"), ("\\134\\011", "\\\t"), ("\\9\\04", "\\9\\04")];
        for (text, expected) in table {
            assert_eq!(unescaped(text.as_bytes()), expected.as_bytes(), "{text}");
        }
    }
}
