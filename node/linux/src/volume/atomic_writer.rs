//! Updates the files of a volume atomically (Kubernetes' `AtomicWriter`): a timestamped directory,
//! the symlink `..data` to it, and a symlink through `..data` for each name. Programs rely on this
//! layout. Other entries of the volume are mount points, which an update leaves in place.
use super::mount;
use super::subpath::PointKind;
use crate::context::Context as _;
use crate::{memory_dir, tree};
use node::pod::volume_files::{File, Files};
use node::volume::VolumeError;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, symlink,
};
use std::path::{Path, PathBuf};

const DATA: &str = "..data";
const DATA_NEW: &str = "..data_tmp";

/// Replaces the volume's content with `files`, unless it is unchanged.
///
/// # Errors
/// On an I/O error.
pub(super) fn write(location: &Path, files: &Files, group: Option<u32>) -> Result<(), VolumeError> {
    Ok(update(location, files, group).cannot_on("write", location)?)
}

/// Returns a directory in memory for the Secrets and tokens of the volume at `location`. That is a
/// tmpfs of its own if mounting is allowed, and otherwise `location` becomes a symlink.
///
/// # Errors
/// If the machine has no tmpfs for it, or a system call fails.
pub(super) fn keep_off_disk(location: &Path) -> Result<PathBuf, VolumeError> {
    if !location.is_symlink() && mount::is_root() {
        mount::directory(location, 0o755).at(location)?;
        if mount::mounted(location)? {
            return Ok(location.to_owned());
        }
        // A mount would only hide the files that an agent has left on disk.
        tree::empty(location).at(location)?;
        if mount::tmpfs(location, 0o755, None, None)? {
            return Ok(location.to_owned());
        }
    }
    Ok(memory_dir::create(location)?)
}

/// Creates the mount point `path` in the volume (kubelet: `MakeNestedMountpoints`). It and its
/// parents replace symlinks of the same name, because an update deletes their targets and thereby
/// unmounts what is mounted there.
///
/// # Errors
/// On an I/O error.
pub(super) fn make_mount_point(location: &Path, path: &Path, kind: PointKind) -> io::Result<()> {
    let _lock = lock(location)?;
    let mut at = location.to_owned();
    let mut names = path.iter().peekable();
    let mut replaced_link = false;
    while let Some(name) = names.next() {
        at.push(name);
        let is_file = names.peek().is_none() && kind == PointKind::File;
        match std::fs::symlink_metadata(&at) {
            Ok(meta) if !meta.is_symlink() && meta.is_file() == is_file => continue,
            Ok(meta) if meta.is_dir() => std::fs::remove_dir(&at)?,
            Ok(meta) => {
                replaced_link |= meta.is_symlink();
                std::fs::remove_file(&at)?;
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        match is_file {
            true => std::fs::write(&at, "")?,
            false => mount::directory(&at, 0o755)?,
        }
    }
    if replaced_link { sync_links(location) } else { Ok(()) }
}

/// The path of a key in the volume's current data, where no mount point hides it. Any other
/// `sub_path` is returned as it is.
pub(super) fn path_of_key(location: &Path, sub_path: String) -> String {
    let in_data = format!("{DATA}/{sub_path}");
    let is_key = Path::new(&sub_path).file_name().is_some() && location.join(&in_data).exists();
    if is_key { in_data } else { sub_path }
}

fn update(location: &Path, files: &Files, group: Option<u32>) -> io::Result<()> {
    mount::directory(location, 0o755)?;
    let _lock = lock(location)?;
    let current = std::fs::read_link(location.join(DATA)).ok().map(|name| location.join(name));
    if !current.as_ref().is_some_and(|current| is_up_to_date(current, files, group)) {
        let name = timestamped_name();
        let fresh = location.join(&name);
        write_files(&fresh, files, group)?;
        let temporary = location.join(DATA_NEW);
        match std::fs::remove_file(&temporary) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        symlink(&name, &temporary)?;
        std::fs::rename(&temporary, location.join(DATA))?;
    }
    sync_links(location)?;
    remove_old_versions(location)
}

/// Excludes other changes of the pod's volumes. Containers could hold a lock on the volume itself.
fn lock(location: &Path) -> io::Result<std::fs::File> {
    let pod = std::fs::File::open(location.parent().unwrap_or(location))?;
    pod.lock()?;
    Ok(pod)
}

/// As Kubernetes names them: `..2024_01_31_12_00_00.1234`.
fn timestamped_name() -> String {
    let time: String = rt::wall()
        .rfc3339()
        .chars()
        .take(19)
        .map(|letter| if letter.is_ascii_digit() { letter } else { '_' })
        .collect();
    format!("..{time}.{}", rt::random() >> 32)
}

/// With `fsGroup`, the group may read the file.
fn mode(file: &File, group: Option<u32>) -> u32 {
    if group.is_some() { file.mode | 0o440 } else { file.mode }
}

/// Only root can give a file away.
fn owner(file: &File) -> Option<u32> {
    file.owner.filter(|_| mount::is_root())
}

fn is_up_to_date(current: &Path, files: &Files, group: Option<u32>) -> bool {
    if !list_files(current).is_ok_and(|existing| files.keys().eq(existing.iter())) {
        return false;
    }
    files.iter().all(|(path, file)| {
        let location = current.join(path);
        std::fs::symlink_metadata(&location).is_ok_and(|meta| {
            meta.is_file()
                && meta.len() == file.bytes.len() as u64
                && meta.permissions().mode() & 0o7777 == mode(file, group)
                && group.is_none_or(|group| meta.gid() == group)
                && meta.uid() == owner(file).unwrap_or_else(|| nix::unistd::geteuid().as_raw())
        }) && std::fs::read(&location).is_ok_and(|bytes| bytes == file.bytes)
    })
}

/// The relative paths of all files under `dir`.
fn list_files(dir: &Path) -> io::Result<BTreeSet<String>> {
    let mut files = BTreeSet::new();
    let mut pending = vec![PathBuf::new()];
    while let Some(parent) = pending.pop() {
        for entry in std::fs::read_dir(dir.join(&parent))? {
            let entry = entry?;
            let path = parent.join(entry.file_name());
            if entry.file_type()?.is_dir() {
                pending.push(path);
            } else {
                files.insert(path.to_string_lossy().into_owned());
            }
        }
    }
    Ok(files)
}

fn write_files(fresh: &Path, files: &Files, group: Option<u32>) -> io::Result<()> {
    let mut made: BTreeSet<PathBuf> = BTreeSet::new();
    directory(fresh, group)?;
    for (path, file) in files {
        let location = fresh.join(path);
        let parents: Vec<_> = Path::new(path)
            .ancestors()
            .skip(1)
            .filter(|part| !part.as_os_str().is_empty())
            .collect();
        for parent in parents.into_iter().rev() {
            if made.insert(parent.to_owned()) {
                directory(&fresh.join(parent), group)?;
            }
        }
        // Containers can already see the directory.
        let mut private = std::fs::File::options();
        private.write(true).create_new(true).mode(0o600).open(&location)?.write_all(&file.bytes)?;
        if owner(file).is_some() || group.is_some() {
            std::os::unix::fs::lchown(&location, owner(file), group)?;
        }
        std::fs::set_permissions(&location, std::fs::Permissions::from_mode(mode(file, group)))?;
    }
    Ok(())
}

fn directory(path: &Path, group: Option<u32>) -> io::Result<()> {
    std::fs::DirBuilder::new().mode(0o755).create(path)?;
    if group.is_some() {
        std::os::unix::fs::lchown(path, None, group)?;
    }
    mount::directory(path, if group.is_some() { 0o2755 } else { 0o755 })
}

/// Creates the visible symlinks of the volume, and removes outdated ones. This also completes an
/// update that a crash interrupted.
fn sync_links(location: &Path) -> io::Result<()> {
    let mut pending = vec![PathBuf::new()];
    while let Some(at) = pending.pop() {
        sync_links_in(location, &at, &mut pending)?;
    }
    Ok(())
}

/// Handles the directory `at` of the volume, and adds its directories to `pending`.
fn sync_links_in(location: &Path, at: &Path, pending: &mut Vec<PathBuf>) -> io::Result<()> {
    let visible = location.join(at);
    let data = location.join(DATA).join(at);
    let up: PathBuf = at.iter().map(|_| "..").collect();
    if data.is_dir() {
        for entry in std::fs::read_dir(&data)? {
            let name = entry?.file_name();
            match symlink(up.join(DATA).join(at).join(&name), visible.join(&name)) {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
                _ => {}
            }
        }
    }

    for entry in std::fs::read_dir(&visible)? {
        let entry = entry?;
        let name = entry.file_name();
        let kind = entry.file_type()?;
        if is_internal(&at.join(&name)) {
            continue;
        }
        if kind.is_dir() {
            pending.push(at.join(name));
        } else if kind.is_symlink() && !data.join(name).exists() {
            std::fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Whether a path in the volume belongs to the writer. No key may begin like this.
pub(super) fn is_internal(path: &Path) -> bool {
    path.as_os_str().as_encoded_bytes().starts_with(b"..")
}

fn remove_old_versions(location: &Path) -> io::Result<()> {
    let current = std::fs::read_link(location.join(DATA))?;
    for entry in std::fs::read_dir(location)? {
        let entry = entry?;
        let name = entry.file_name();
        if !is_internal(name.as_ref()) || name == DATA || name == current.as_os_str() {
            continue;
        }
        crate::tree::remove(&entry.path())?;
    }
    Ok(())
}
