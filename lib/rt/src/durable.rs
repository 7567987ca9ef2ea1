//! Changes files so that a power loss leaves either the old or the new content, and the new one
//! once the call has returned. The calls block. Simulated processes do not use them.
use crate::IgnoreError as _;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};

/// Who may read a file.
#[derive(Clone, Copy, Debug)]
pub enum Readers {
    /// Mode 0600.
    Owner = 0o600,
    /// Mode 0644, less the umask.
    All = 0o644,
}

/// Creates or replaces a file that has one writer at a time. A replaced file keeps its owner.
///
/// # Errors
/// On an I/O error.
pub fn write(path: &Path, bytes: &[u8], readers: Readers) -> io::Result<()> {
    write_through(&temporary(path), path, bytes, readers)
}

/// Like [`write()`] for several writers. Each needs its own `temporary` on the same file system.
///
/// # Errors
/// On an I/O error.
pub fn write_through(
    temporary: &Path,
    path: &Path,
    bytes: &[u8],
    readers: Readers,
) -> io::Result<()> {
    remove_if_present(temporary)?;
    let mut file =
        File::options().write(true).create_new(true).mode(readers as u32).open(temporary)?;
    if let Ok(old) = fs::symlink_metadata(path) {
        fchown(&file, Some(old.uid()), None).ignore_error("only root can give a file away");
    }

    let written = file.write_all(bytes).and_then(|()| file.sync_all());
    written.and_then(|()| rename(temporary, path)).inspect_err(|_| {
        fs::remove_file(temporary).ignore_error("the first error is the one to report");
    })
}

/// Gives a newly written file or tree its final name.
///
/// # Errors
/// On an I/O error.
pub fn commit(temporary: &Path, path: &Path) -> io::Result<()> {
    if fs::metadata(temporary)?.is_dir() {
        // One call is much faster than one for each file of a large tree.
        crate::os::sync_file_system(&File::open(parent(temporary))?)?;
    } else {
        File::open(temporary)?.sync_all()?;
    }
    rename(temporary, path)
}

/// Renames a file or tree whose content is already durable.
///
/// # Errors
/// On an I/O error.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_name(to)
}

/// Removes a file if it exists, and what an interrupted [`write()`] has left.
///
/// # Errors
/// On an I/O error.
pub fn remove(path: &Path) -> io::Result<()> {
    remove_if_present(&temporary(path))?;
    remove_if_present(path)?;
    sync_name(path)
}

/// Creates a directory and its missing parents.
///
/// # Errors
/// On an I/O error.
pub fn create_directory(path: &Path) -> io::Result<()> {
    let is_missing = |dir: &&Path| !dir.as_os_str().is_empty() && !dir.exists();
    let missing: Vec<&Path> = path.ancestors().take_while(is_missing).collect();
    fs::create_dir_all(path)?;
    missing.into_iter().try_for_each(sync_name)
}

fn sync_name(path: &Path) -> io::Result<()> {
    File::open(parent(path))?.sync_all()
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn temporary(path: &Path) -> PathBuf {
    path.with_added_extension("new")
}

fn remove_if_present(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
