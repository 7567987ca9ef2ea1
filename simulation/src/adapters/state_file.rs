//! The simulated `StateFile`. A change takes time before and after it reaches the disk, so an agent
//! that dies meanwhile may lose it. The disk can be full, read-only or stalled, and the file can be
//! damaged.
use futures::future::BoxFuture;
use node::state_file::{StateFile, StateFileError};
use parking_lot::{Mutex, MutexGuard};
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

/// The duration of each of the two syncs of a change.
const SYNC_TAKES: Duration = Duration::from_millis(20);

/// A shared handle to one machine's state file.
#[derive(Clone, Default)]
pub struct SimulatedStateFile(Arc<Mutex<StateDisk>>);

#[derive(Default)]
pub(crate) struct StateDisk {
    pub(crate) content: Option<Vec<u8>>,
    /// Writes fail.
    pub(crate) full: bool,
    /// Writes and removals fail.
    pub(crate) read_only: bool,
    /// Writes and removals wait.
    pub(crate) stalled: bool,
    /// The number of successful changes.
    pub(crate) changes: u64,
}

impl SimulatedStateFile {
    pub(crate) fn lock(&self) -> MutexGuard<'_, StateDisk> {
        self.0.lock()
    }

    /// Changes one byte in the middle of the file.
    pub(crate) fn damage(&self) {
        if let Some(content) = self.lock().content.as_mut().filter(|content| !content.is_empty()) {
            let middle = content.len() / 2;
            content[middle] = content[middle].wrapping_add(1);
        }
    }

    /// Makes the disk writable again.
    pub(crate) fn heal(&self) {
        let mut disk = self.lock();
        disk.full = false;
        disk.read_only = false;
        disk.stalled = false;
    }

    async fn change(&self, content: Option<Vec<u8>>) -> Result<(), StateFileError> {
        rt::sleep(SYNC_TAKES).await;
        while self.lock().stalled {
            rt::sleep(SYNC_TAKES).await;
        }
        let failed = |operation, kind, text| StateFileError::Change {
            operation,
            path: "the state file".into(),
            source: io::Error::new(kind, text),
        };
        match &mut *self.lock() {
            disk if disk.read_only => {
                return Err(failed(
                    "change",
                    ErrorKind::ReadOnlyFilesystem,
                    "Read-only file system",
                ));
            }
            disk if disk.full && content.is_some() => {
                return Err(failed("write", ErrorKind::StorageFull, "No space left on device"));
            }
            disk => {
                disk.content = content;
                disk.changes += 1;
            }
        }
        rt::sleep(SYNC_TAKES).await;
        Ok(())
    }
}

impl StateFile for SimulatedStateFile {
    fn read(&self) -> BoxFuture<'_, Result<Option<Vec<u8>>, StateFileError>> {
        Box::pin(async { Ok(self.lock().content.clone()) })
    }

    fn replace(&self, content: Vec<u8>) -> BoxFuture<'_, Result<(), StateFileError>> {
        Box::pin(self.change(Some(content)))
    }

    fn remove(&self) -> BoxFuture<'_, Result<(), StateFileError>> {
        Box::pin(self.change(None))
    }
}

#[cfg(test)]
mod tests;
