//! `Disk` is the interface to the files of one directory that only this process uses. `real`
//! implements it with the file system, `memory` in memory, and the simulator with injected faults.
//! All of them pass `contract_tests`. The log wraps its disk in `compressing`.
use std::ops::Range;
use std::time::Duration;

pub mod compressed_file;
pub(crate) mod compressing;
pub mod contract_tests;
pub mod memory;
#[cfg(feature = "files")]
pub mod real;
pub mod stream;

/// Named files in one directory. Names consist of `[a-z0-9._-]`.
///
/// Calls block and may take long. Any thread may read while one writer appends. After an error of
/// `append`, `sync` or `truncate`, the file's contents since its last successful `sync` are
/// unknown. The caller must then stop writing and open the file again, because a failed fsync
/// cannot be retried.
pub trait Disk: Send + Sync {
    /// Returns the names of all files, sorted.
    ///
    /// # Errors
    /// If the directory cannot be read.
    fn list(&self) -> Result<Vec<String>, DiskError>;

    /// Creates an empty file. Its name is durable when this returns.
    ///
    /// # Errors
    /// `Exists` if a file has that name.
    fn create(&self, name: &str) -> Result<(), DiskError>;

    /// Returns the length of the file, including the bytes that are not synced yet.
    ///
    /// # Errors
    /// `Missing` if the file does not exist.
    fn len(&self, name: &str) -> Result<u64, DiskError>;

    /// Appends `bytes`. They are durable after `sync`; a power loss before that may leave any part
    /// of them.
    ///
    /// # Errors
    /// `Full` or `ReadOnly`. A part of the bytes may have been written.
    fn append(&self, name: &str, bytes: &[u8]) -> Result<(), DiskError>;

    /// Reads `length` bytes from `offset`, or fewer if the file ends before.
    ///
    /// # Errors
    /// `Damaged` if the device cannot read the bytes.
    fn read_at(&self, name: &str, offset: u64, length: usize) -> Result<Vec<u8>, DiskError>;

    /// Makes all appended bytes of the file durable.
    ///
    /// # Errors
    /// After any error, the bytes since the last `sync` may be lost.
    fn sync(&self, name: &str) -> Result<(), DiskError>;

    /// Cuts the file to `length` bytes, which it must have. Durable when this returns.
    ///
    /// # Errors
    /// `Missing` if the file does not exist.
    fn truncate(&self, name: &str, length: u64) -> Result<(), DiskError>;

    /// Renames a file atomically and durably. It replaces an existing file named `to`.
    ///
    /// # Errors
    /// `Missing` if `from` does not exist.
    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError>;

    /// Deletes the file durably.
    ///
    /// # Errors
    /// `Missing` if it does not exist.
    fn remove(&self, name: &str) -> Result<(), DiskError>;

    /// Creates a small file, or replaces its content with as many new bytes. This is quick, because
    /// nothing is synced: a power loss may leave any earlier content, or none.
    ///
    /// # Errors
    /// If the disk fails.
    fn overwrite(&self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        match self.create(name) {
            Err(DiskError::Exists(_)) => self.truncate(name, 0)?,
            created => created?,
        }
        self.append(name, bytes)
    }

    /// The size and the free space of the file system, if it reports them.
    fn space(&self) -> Option<DiskSpace> {
        None
    }

    /// Allocates the range `bytes` of a file without changing its length, so that appends there
    /// need no free space. Does nothing if the file system cannot do that.
    ///
    /// # Errors
    /// `Full` if there is not enough free space.
    fn reserve(&self, _name: &str, _bytes: Range<u64>) -> Result<(), DiskError> {
        Ok(())
    }

    /// Frees the space that is allocated after the end of a file.
    ///
    /// # Errors
    /// If the disk fails.
    fn release(&self, _name: &str) -> Result<(), DiskError> {
        Ok(())
    }

    /// Returns the simulated duration of all calls since this was last called. A simulated disk
    /// cannot wait inside a call, so the caller sleeps this long before it uses their results. A
    /// real disk returns zero.
    fn simulated_latency(&self) -> Duration {
        Duration::ZERO
    }
}

/// The space of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// The size of the file system.
    pub total_bytes: u64,
    /// The bytes that a user without privileges can still write.
    pub free_bytes: u64,
}

/// A failed file operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DiskError {
    /// No space is left. A part of the write may have reached the file.
    #[error("the disk is full: free space or give the member a larger disk")]
    Full,
    /// The file system or this handle allows no writes.
    #[error(
        "the disk is read-only: look for disk errors in the kernel's log, and mount it for writing"
    )]
    ReadOnly,
    /// No file has this name.
    #[error("file {0} is missing")]
    Missing(String),
    /// A file of this name cannot be created, because there is one.
    #[error("file {0} already exists: another program changed the directory")]
    Exists(String),
    /// Another process has locked the directory.
    #[error("another process uses this directory ({0})")]
    Locked(String),
    /// The device cannot read written data.
    #[error("the disk cannot read written data ({0})")]
    Damaged(String),
    /// Any other failure, with the operating system's message.
    #[error("the disk failed: {0}")]
    Io(String),
}

/// Deletes the file if it exists.
pub(crate) fn remove_if_present(disk: &dyn Disk, name: &str) -> Result<(), DiskError> {
    match disk.remove(name) {
        Err(DiskError::Missing(_)) => Ok(()),
        other => other,
    }
}
