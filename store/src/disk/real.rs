//! A `Disk` over one directory of the file system. It caches file handles, but no data.
//!
//! A disk that is open for writing keeps only a few handles, so that a member's descriptors do not
//! grow with its history. One that only reads keeps all: another process may replace a file with
//! its compressed form, and the reader must go on seeing the form with which it began.
use crate::disk::{Disk, DiskError, DiskSpace};
use crate::limits::OPEN_FILES_MAX;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::fs::{File, OpenOptions, TryLockError};
use std::io::{ErrorKind, Read, Write};
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The name of the file whose lock says that the directory is in use.
const LOCK: &str = "lock";

/// A directory on the machine, held by this process until the value is dropped.
#[derive(Debug)]
pub struct RealDisk {
    path: PathBuf,
    directory: File,
    open: Mutex<OpenFiles>,
    /// Dropping the file releases the lock. A read-only directory may have no lock file.
    _lock: Option<File>,
    /// No file is opened for writing.
    read_only: bool,
}

#[derive(Debug, Default)]
struct OpenFiles {
    by_name: BTreeMap<String, OpenFile>,
    /// A counter of uses, by which the least recently used file is found.
    clock: u64,
}

#[derive(Debug)]
struct OpenFile {
    file: Arc<File>,
    used: u64,
    /// The kernel reports a failed write only to descriptors that were open when it failed
    /// (fsync(2)). So a file stays open from an append until its sync.
    is_unsynced: bool,
}

impl OpenFiles {
    fn get(&mut self, name: &str) -> Option<&mut OpenFile> {
        let open = self.by_name.get_mut(name)?;
        self.clock += 1;
        open.used = self.clock;
        Some(open)
    }

    fn insert(&mut self, name: &str, file: File) {
        self.clock += 1;
        let open = OpenFile { file: Arc::new(file), used: self.clock, is_unsynced: false };
        self.by_name.insert(name.to_owned(), open);
    }

    /// Closes the least recently used files, so that one more can be opened.
    fn close_unused(&mut self) {
        while self.by_name.len() >= OPEN_FILES_MAX {
            let synced = self.by_name.iter().filter(|(_, open)| !open.is_unsynced);
            let Some((oldest, _)) = synced.min_by_key(|(_, open)| open.used) else { return };
            self.by_name.remove(&oldest.clone());
        }
    }
}

impl RealDisk {
    /// Opens the directory, which is made if it is not there, and locks it.
    ///
    /// # Errors
    /// `Locked` if another process has it.
    pub fn open(path: &Path) -> Result<Self, DiskError> {
        let from = |error| disk_error("the directory", &error);
        std::fs::create_dir_all(path).map_err(from)?;
        // The log contains every Secret.
        restrict(path).map_err(from)?;

        // The file is emptied only after it is locked, because it may name another running process.
        let mut lock = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path.join(LOCK))
            .map_err(from)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(locked(path, &mut lock));
            }
            Err(TryLockError::Error(error)) => return Err(from(error)),
        }
        match lock.set_len(0).and_then(|()| writeln!(lock, "{}", std::process::id())).map_err(from)
        {
            // The process id serves only an error message, and a member starts on a full disk.
            Ok(()) | Err(DiskError::Full) => {}
            Err(error) => return Err(error),
        }

        let directory = File::open(path).map_err(from)?;
        directory.sync_all().map_err(from)?;
        Ok(Self {
            path: path.to_owned(),
            directory,
            open: Mutex::default(),
            _lock: Some(lock),
            read_only: false,
        })
    }

    /// Opens a directory without changing it. It may be a copy, or on a read-only file system.
    ///
    /// # Errors
    /// `Locked` if a process has opened it for writing.
    pub fn open_read_only(path: &Path) -> Result<Self, DiskError> {
        let lock = match File::open(path.join(LOCK)) {
            Ok(mut lock) => match lock.try_lock_shared() {
                Err(TryLockError::WouldBlock) => return Err(locked(path, &mut lock)),
                Ok(()) | Err(TryLockError::Error(_)) => Some(lock),
            },
            // A copy may lack the lock file.
            Err(_) => None,
        };
        Ok(Self { _lock: lock, ..Self::open_unlocked(path)? })
    }

    /// Like `open_read_only`, even while a process writes. It is only for a directory whose writer
    /// never shortens or deletes a segment. The writer may compress one.
    ///
    /// # Errors
    /// If the directory cannot be opened.
    pub fn open_unlocked(path: &Path) -> Result<Self, DiskError> {
        Ok(Self {
            path: path.to_owned(),
            directory: File::open(path).map_err(|error| read_error("the directory", &error))?,
            open: Mutex::default(),
            _lock: None,
            read_only: true,
        })
    }

    fn writable(&self) -> Result<(), DiskError> {
        if self.read_only { Err(DiskError::ReadOnly) } else { Ok(()) }
    }

    fn handles(&self) -> MutexGuard<'_, OpenFiles> {
        self.open.lock()
    }

    fn file(&self, name: &str) -> Result<Arc<File>, DiskError> {
        Ok(self.open_file(&mut self.handles(), name)?.file.clone())
    }

    /// Returns the cached handle of a file, or opens the file. One that cannot be written is opened
    /// for reading. That happens under the lock of `handles`, so that a name that is removed and
    /// created again meanwhile cannot keep its old file.
    fn open_file<'a>(
        &self,
        handles: &'a mut OpenFiles,
        name: &str,
    ) -> Result<&'a mut OpenFile, DiskError> {
        if !handles.by_name.contains_key(name) {
            if !self.read_only {
                handles.close_unused();
            }
            handles.insert(name, self.open_uncached(name)?);
        }
        Ok(handles.get(name).expect("the file was just opened"))
    }

    fn open_uncached(&self, name: &str) -> Result<File, DiskError> {
        let file = OpenOptions::new().read(true).append(!self.read_only).open(self.path.join(name));
        let file = match file {
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::ReadOnlyFilesystem | ErrorKind::PermissionDenied
                ) =>
            {
                File::open(self.path.join(name))
            }
            other => other,
        };
        file.map_err(|error| read_error(name, &error))
    }

    fn sync_directory(&self) -> Result<(), DiskError> {
        self.directory.sync_all().map_err(|error| disk_error("the directory", &error))
    }
}

impl Disk for RealDisk {
    fn list(&self) -> Result<Vec<String>, DiskError> {
        let from = |error| read_error("the directory", &error);
        let mut names = Vec::new();
        for entry in std::fs::read_dir(&self.path).map_err(from)? {
            let entry = entry.map_err(from)?;
            if let Ok(name) = entry.file_name().into_string()
                && name != LOCK
                && entry.file_type().map_err(from)?.is_file()
            {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    fn create(&self, name: &str) -> Result<(), DiskError> {
        self.writable()?;
        let mut handles = self.handles();
        let file =
            OpenOptions::new().read(true).append(true).create_new(true).open(self.path.join(name));
        let file = file.map_err(|error| disk_error(name, &error))?;
        file.sync_all().map_err(|error| disk_error(name, &error))?;
        handles.close_unused();
        handles.insert(name, file);
        drop(handles);
        self.sync_directory()
    }

    fn len(&self, name: &str) -> Result<u64, DiskError> {
        Ok(self.file(name)?.metadata().map_err(|error| read_error(name, &error))?.len())
    }

    fn append(&self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        self.writable()?;
        let file = {
            let mut handles = self.handles();
            let open = self.open_file(&mut handles, name)?;
            open.is_unsynced = true;
            open.file.clone()
        };
        (&*file).write_all(bytes).map_err(|error| disk_error(name, &error))
    }

    fn read_at(&self, name: &str, offset: u64, length: usize) -> Result<Vec<u8>, DiskError> {
        let file = self.file(name)?;
        let left =
            file.metadata().map_err(|error| read_error(name, &error))?.len().saturating_sub(offset);
        let mut bytes = vec![0; length.min(usize::try_from(left).unwrap_or(usize::MAX))];
        let mut have = 0;
        while have < bytes.len() {
            match file.read_at(&mut bytes[have..], offset + have as u64) {
                Ok(0) => break,
                Ok(more) => have += more,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(read_error(name, &error)),
            }
        }
        bytes.truncate(have);
        Ok(bytes)
    }

    fn sync(&self, name: &str) -> Result<(), DiskError> {
        let file = {
            let mut handles = self.handles();
            let open = self.open_file(&mut handles, name)?;
            open.is_unsynced = false;
            open.file.clone()
        };
        file.sync_data().map_err(|error| disk_error(name, &error))
    }

    fn overwrite(&self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        self.writable()?;
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .custom_flags(nix::libc::O_NOFOLLOW)
            .open(self.path.join(name));
        file.and_then(|mut file| file.write_all(bytes)).map_err(|error| disk_error(name, &error))
    }

    fn truncate(&self, name: &str, length: u64) -> Result<(), DiskError> {
        self.writable()?;
        let file = self.file(name)?;
        file.set_len(length)
            .and_then(|()| file.sync_all())
            .map_err(|error| disk_error(name, &error))
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.writable()?;
        let mut handles = self.handles();
        // Freeing the blocks of a large file takes time, and would block appends under this lock.
        // The kernel frees them only when the last descriptor is closed.
        let replaced = self.open_uncached(to);
        std::fs::rename(self.path.join(from), self.path.join(to))
            .map_err(|error| disk_error(from, &error))?;
        handles.by_name.remove(to);
        if let Some(file) = handles.by_name.remove(from) {
            handles.by_name.insert(to.to_owned(), file);
        }
        drop(handles);
        drop(replaced);
        self.sync_directory()
    }

    fn remove(&self, name: &str) -> Result<(), DiskError> {
        self.writable()?;
        // Do not hold the lock: deleting a large file takes time, and would block appends.
        std::fs::remove_file(self.path.join(name)).map_err(|error| disk_error(name, &error))?;
        let closed = self.handles().by_name.remove(name);
        drop(closed);
        self.sync_directory()
    }

    fn space(&self) -> Option<DiskSpace> {
        // Some file systems have no size, and the next write reports a failed disk.
        let found = nix::sys::statvfs::fstatvfs(&self.directory).ok()?;
        // The number of blocks has 32 bits on macOS.
        let bytes = |blocks| {
            u64::try_from(u128::from(blocks) * u128::from(found.fragment_size()))
                .unwrap_or(u64::MAX)
        };
        let total_bytes = bytes(found.blocks());
        let free_bytes = bytes(found.blocks_available());
        (total_bytes > 0).then_some(DiskSpace { total_bytes, free_bytes })
    }

    fn reserve(&self, name: &str, bytes: Range<u64>) -> Result<(), DiskError> {
        self.writable()?;
        allocate(&*self.file(name)?, bytes).map_err(|error| disk_error(name, &error))
    }

    fn release(&self, name: &str) -> Result<(), DiskError> {
        self.writable()?;
        self.file(name)?.set_len(self.len(name)?).map_err(|error| disk_error(name, &error))
    }
}

/// Allocates blocks without changing the file's length, if the file system can.
#[cfg(target_os = "linux")]
fn allocate(file: &File, bytes: Range<u64>) -> std::io::Result<()> {
    use nix::fcntl::{FallocateFlags, fallocate};
    let [offset, length] = [bytes.start, bytes.end - bytes.start].map(u64::cast_signed);
    match fallocate(file, FallocateFlags::FALLOC_FL_KEEP_SIZE, offset, length) {
        Ok(()) | Err(nix::errno::Errno::EOPNOTSUPP) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Other systems have no reserve, like a file system of Linux that cannot allocate.
#[cfg(not(target_os = "linux"))]
fn allocate(_: &File, _: Range<u64>) -> std::io::Result<()> {
    Ok(())
}

/// Returns the error for a directory in use, with the process id from its lock file.
fn locked(path: &Path, lock: &mut File) -> DiskError {
    let mut owner = String::new();
    #[expect(clippy::let_underscore_must_use, reason = "the id serves only the error message")]
    let _ = lock.read_to_string(&mut owner);
    DiskError::Locked(format!("{}, process {}", path.display(), owner.trim()))
}

/// Sets a directory's mode to 0700. Does nothing if this process may not change it.
pub fn restrict(path: &Path) -> std::io::Result<()> {
    match std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o700)) {
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::ReadOnlyFilesystem | ErrorKind::PermissionDenied
            ) =>
        {
            Ok(())
        }
        other => other,
    }
}

/// Creates the directory, and checks that `bytes` can be written into it.
///
/// # Errors
/// If the disk is full or read-only.
pub fn check_free_space(directory: &Path, bytes: usize) -> std::io::Result<()> {
    std::fs::create_dir_all(directory)?;
    let probe = directory.join("probe");
    let written = std::fs::write(&probe, vec![0; bytes]);
    written.and(std::fs::remove_file(&probe))
}

/// `EIO` of errno(3): an I/O error of the device.
const EIO: i32 = 5;

/// Converts the error of a call that only reads. If the device fails there, stored data is lost.
fn read_error(name: &str, error: &std::io::Error) -> DiskError {
    if error.raw_os_error() == Some(EIO) {
        return DiskError::Damaged(format!("{name}: {error}"));
    }
    disk_error(name, error)
}

/// Converts the error of any other call. A failed write or sync says nothing about the data that
/// was synced before, so it is never `Damaged`, whose remedy is to give that data up.
fn disk_error(name: &str, error: &std::io::Error) -> DiskError {
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge => {
            DiskError::Full
        }
        ErrorKind::ReadOnlyFilesystem => DiskError::ReadOnly,
        ErrorKind::NotFound => DiskError::Missing(name.to_owned()),
        ErrorKind::AlreadyExists => DiskError::Exists(name.to_owned()),
        _ => DiskError::Io(format!("{name}: {error}")),
    }
}

/// Calls `work` on this thread and on up to `threads - 1` others, and waits for all calls.
#[cfg(feature = "disk")]
pub(crate) fn on_threads(threads: usize, work: &(dyn Fn() + Sync)) {
    std::thread::scope(|scope| {
        for _ in 1..threads {
            if std::thread::Builder::new().name("read".into()).spawn_scoped(scope, work).is_err() {
                break;
            }
        }
        work();
    });
}

/// Deletes a file. One that does not exist is no error.
#[cfg(feature = "disk")]
pub(crate) fn remove_if_present(path: &Path) -> std::io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn real_disk_passes_the_contract_test() {
        let directory = tempfile::tempdir().expect("a directory");
        crate::disk::contract_tests::run(&mut || {
            Arc::new(RealDisk::open(directory.path()).expect("opens"))
        });
    }

    #[test]
    fn a_read_only_disk_changes_nothing() {
        let directory = tempfile::tempdir().expect("a directory");
        let disk = RealDisk::open(directory.path()).expect("opens");
        disk.create("a").and_then(|()| disk.append("a", b"x")).expect("writes");
        drop(disk);
        for without_lock in [false, true] {
            if without_lock {
                std::fs::remove_file(directory.path().join(LOCK)).expect("removes");
            }
            let look = RealDisk::open_read_only(directory.path()).expect("opens");
            let second = RealDisk::open_read_only(directory.path())
                .expect("two readers may open the directory");
            assert_eq!(
                (look.list(), second.read_at("a", 0, 9)),
                (Ok(vec!["a".into()]), Ok(b"x".to_vec()))
            );
            assert_eq!(look.append("a", b"y"), Err(DiskError::ReadOnly));
            assert_eq!(look.create("b").and(look.remove("a")), Err(DiskError::ReadOnly));
            assert_eq!(look.truncate("a", 0).and(look.rename("a", "b")), Err(DiskError::ReadOnly));
        }
        assert_eq!(
            std::fs::read_dir(directory.path()).expect("reads").count(),
            1,
            "no lock was left either"
        );
        assert_matches!(
            RealDisk::open_read_only(&directory.path().join("none")),
            Err(DiskError::Missing(_))
        );
    }

    #[test]
    fn descriptors_do_not_grow_with_the_files_but_an_unsynced_file_stays_open() {
        let directory = tempfile::tempdir().expect("a directory");
        let disk = RealDisk::open(directory.path()).expect("opens");
        disk.create("active").and_then(|()| disk.append("active", b"x")).expect("writes");
        let names: Vec<String> = (0..3 * OPEN_FILES_MAX).map(|number| number.to_string()).collect();
        for name in &names {
            disk.create(name).and_then(|()| disk.append(name, name.as_bytes())).expect("writes");
            disk.sync(name).expect("syncs");
        }
        for name in &names {
            assert_eq!(disk.read_at(name, 0, 9), Ok(name.clone().into_bytes()));
        }

        let descriptors = std::fs::read_dir("/proc/self/fd").expect("lists").flatten();
        let open: Vec<PathBuf> = descriptors
            .filter_map(|descriptor| descriptor.path().read_link().ok())
            .filter(|target| target.parent() == Some(directory.path()) && !target.ends_with(LOCK))
            .collect();
        assert_eq!(open.len(), OPEN_FILES_MAX);
        assert!(open.contains(&directory.path().join("active")));
    }

    /// The kernel answers both with `EIO` at the start of this file, where no memory is mapped.
    #[test]
    #[cfg(target_os = "linux")]
    fn only_a_failed_read_means_that_data_is_damaged() {
        let directory = tempfile::tempdir().expect("a directory");
        let disk = RealDisk::open(directory.path()).expect("opens");
        let link = directory.path().join("failing");
        std::os::unix::fs::symlink("/proc/self/mem", &link).expect("links");

        let written = disk.append("failing", b"x");
        assert_matches!(&written, Err(DiskError::Io(why)) if why.ends_with("5)"));
        let error = std::fs::read(&link).expect_err("cannot be read");
        assert_matches!(read_error("failing", &error), DiskError::Damaged(_), "{error}");
    }

    #[test]
    fn directory_has_one_owner() {
        let directory = tempfile::tempdir().expect("a directory");
        let first = RealDisk::open(directory.path()).expect("opens");
        let second = RealDisk::open(directory.path()).err();
        assert_matches!(&second,
                Some(DiskError::Locked(owner)) if owner.contains(&std::process::id().to_string()));
        let look = RealDisk::open_read_only(directory.path()).err();
        assert_matches!(look, Some(DiskError::Locked(_)));
        drop(first);
        RealDisk::open(directory.path()).expect("opens once the first is gone");
    }
}
