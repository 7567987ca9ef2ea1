//! Updates the files of a volume atomically (Kubernetes' `AtomicWriter`): a timestamped directory,
//! the symlink `..data` to it, and a symlink through `..data` for each name. Programs rely on this
//! layout.
use super::mount;
use crate::context::Context as _;
use node::pod::volume_files::{File, Files};
use node::volume::VolumeError;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _, symlink};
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

/// Mounts a tmpfs for Secrets and tokens, if mounting is allowed and the directory is empty.
///
/// # Errors
/// If a system call fails.
pub(super) fn keep_off_disk(location: &Path) -> Result<(), VolumeError> {
    mount::directory(location, 0o755).at(location)?;
    let empty = std::fs::read_dir(location).at(location)?.next().is_none();
    if mount::is_root() && empty && !mount::mounted(location)? {
        mount::tmpfs(location, 0o755, None, None)?;
    }
    Ok(())
}

fn update(location: &Path, files: &Files, group: Option<u32>) -> io::Result<()> {
    mount::directory(location, 0o755)?;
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
    sync_links(location, files)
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

fn is_up_to_date(current: &Path, files: &Files, group: Option<u32>) -> bool {
    let mut existing = BTreeSet::new();
    if list_files(current, Path::new(""), &mut existing).is_err()
        || !files.keys().eq(existing.iter())
    {
        return false;
    }
    files.iter().all(|(path, file)| {
        let location = current.join(path);
        std::fs::symlink_metadata(&location).is_ok_and(|meta| {
            meta.is_file()
                && meta.len() == file.bytes.len() as u64
                && meta.permissions().mode() & 0o7777 == mode(file, group)
                && group.is_none_or(|group| meta.gid() == group)
        }) && std::fs::read(&location).is_ok_and(|bytes| bytes == file.bytes)
    })
}

/// Collects the relative paths of all files under `dir`.
fn list_files(dir: &Path, at: &Path, into: &mut BTreeSet<String>) -> io::Result<()> {
    for entry in std::fs::read_dir(dir.join(at))? {
        let entry = entry?;
        let path = at.join(entry.file_name());
        match entry.file_type()?.is_dir() {
            true => list_files(dir, &path, into)?,
            false => {
                into.insert(path.to_string_lossy().into_owned());
            }
        }
    }
    Ok(())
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
        std::fs::write(&location, &file.bytes)?;
        if group.is_some() {
            std::os::unix::fs::lchown(&location, None, group)?;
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

/// Creates the visible symlinks and removes outdated entries. This also completes an update that a
/// crash interrupted.
fn sync_links(location: &Path, files: &Files) -> io::Result<()> {
    let tops: BTreeSet<&str> = files.keys().filter_map(|path| path.split('/').next()).collect();
    for top in &tops {
        let (link, target) = (location.join(top), Path::new(DATA).join(top));
        match std::fs::read_link(&link) {
            Ok(now) if now == target => continue,
            Ok(_) => std::fs::remove_file(&link)?,
            Err(_) => {}
        }
        symlink(&target, &link)?;
    }
    let current = std::fs::read_link(location.join(DATA))?;
    for entry in std::fs::read_dir(location)? {
        let entry = entry?;
        let name = entry.file_name();
        let kept = name == DATA
            || name == current.as_os_str()
            || name.to_str().is_some_and(|name| tops.contains(name));
        match (kept, entry.file_type()?.is_dir()) {
            (true, _) => {}
            (false, true) => std::fs::remove_dir_all(entry.path())?,
            (false, false) => std::fs::remove_file(entry.path())?,
        }
    }
    Ok(())
}
