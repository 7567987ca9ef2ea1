//! `IndexStore` is the interface to the ordered rows of a history index.
use crate::encoding::Malformed;
use crate::history::index::rows;
use crate::log::error::LogError;
use crate::log_replay::HistoryError;
use imbl::OrdMap;
use model::revision::Revision;
use parking_lot::{Mutex, MutexGuard};

/// A key and its value.
pub type Row = (Vec<u8>, Vec<u8>);

/// Rows in the order of their keys. One thread writes, and any thread may read. A crash may lose
/// the newest writes, but no part of one.
pub trait IndexStore: Send + Sync {
    /// Makes the rows of an earlier run readable.
    ///
    /// # Errors
    /// If they are damaged, or the disk fails.
    fn open(&self) -> Result<(), IndexError>;

    /// Deletes all rows, and opens the empty store.
    ///
    /// # Errors
    /// If the disk fails.
    fn clear(&self) -> Result<(), IndexError>;

    /// Inserts or replaces rows.
    ///
    /// # Errors
    /// If the disk fails.
    fn write(&self, rows: Vec<Row>) -> Result<(), IndexError>;

    /// Calls `visit` for each row whose key starts with `prefix` and is at least `from`, until it
    /// returns false. `visit` must not call the store.
    ///
    /// # Errors
    /// If the rows are damaged, or the disk fails.
    fn scan(
        &self,
        prefix: &[u8],
        from: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), IndexError>;

    /// Calls `work` at least once, and at most `calls` times at once. A disk answers many small
    /// reads faster if they wait at the same time.
    fn read_in_parallel(&self, _calls: usize, work: &(dyn Fn() + Sync)) {
        work();
    }

    /// Deletes the rows that no read after the revision `floor` needs. It reads all rows.
    ///
    /// # Errors
    /// If the disk fails.
    fn expire(&self, floor: Revision) -> Result<(), IndexError>;
}

/// The reason why the index cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum IndexError {
    /// The store failed with this message.
    #[error("the history index's database failed: {0}")]
    Store(String),
    /// A row cannot be decoded, or contradicts the log.
    #[error("the history index is damaged: {0}")]
    Damaged(&'static str),
    /// The log or a base snapshot cannot be read.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// The index does not have that part of the history, or the fold is faster.
    #[error("the history index does not cover this read")]
    NotCovered,
}

impl IndexError {
    pub(super) fn needs_rebuild(&self) -> bool {
        matches!(self, Self::Store(_) | Self::Damaged(_))
    }
}

impl From<Malformed> for IndexError {
    fn from(_: Malformed) -> Self {
        Self::Damaged("a row cannot be decoded")
    }
}

impl From<LogError> for IndexError {
    fn from(error: LogError) -> Self {
        Self::History(error.into())
    }
}

/// An `IndexStore` in memory.
#[derive(Default)]
pub struct MemoryIndex(Mutex<OrdMap<Vec<u8>, Vec<u8>>>);

impl MemoryIndex {
    fn rows(&self) -> MutexGuard<'_, OrdMap<Vec<u8>, Vec<u8>>> {
        self.0.lock()
    }
}

impl IndexStore for MemoryIndex {
    fn open(&self) -> Result<(), IndexError> {
        Ok(())
    }

    fn clear(&self) -> Result<(), IndexError> {
        self.rows().clear();
        Ok(())
    }

    fn write(&self, rows: Vec<Row>) -> Result<(), IndexError> {
        self.rows().extend(rows);
        Ok(())
    }

    fn scan(
        &self,
        prefix: &[u8],
        from: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), IndexError> {
        let rows = self.rows().clone();
        for (key, value) in rows.range(from.to_vec()..) {
            if !key.starts_with(prefix) || !visit(key, value) {
                break;
            }
        }
        Ok(())
    }

    fn expire(&self, floor: Revision) -> Result<(), IndexError> {
        let mut all = self.rows();
        let kept = all.iter().filter(|(key, value)| !rows::is_expired(key, value, floor));
        *all = kept.map(|(key, value)| (key.clone(), value.clone())).collect();
        Ok(())
    }
}
