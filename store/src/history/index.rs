//! The history index, with which a read of the past costs the same at any age. It holds positions
//! in the log and in one base snapshot, never an object, so it may be deleted at any time. Whatever
//! it cannot answer is folded. `rows.rs` has the format, and `indexer.rs` keeps it current.
//!
//! The state machine puts the effects of each entry into a queue, and never waits. The indexer
//! turns them into rows, and then publishes a *coverage*: the range of revisions that readers may
//! look up.
//!
//! Readers take a missing row to mean that nothing happened, so two rules must hold. The coverage
//! grows only after its rows are written. And a counter, the *epoch*, grows before rows are
//! deleted, so that a read which began earlier gives up and folds the log.
//!
//! An object at a revision costs the reads of its own writes, back to a whole body or to the oldest
//! base snapshot, and each is checked against its checksum. Writes that are near each other are
//! read in one call. The revision at a time and the counts of each minute need no read of the log.
//! A view reads only the objects of its scope that have changed since.
mod indexer;
pub(super) mod postings;
mod queue;
pub(super) mod reader;
#[cfg(feature = "disk")]
mod rocks_db;
#[cfg(feature = "disk")]
mod row_buffer;
mod rows;
pub(super) mod shared;
mod spans;
mod storage;
mod views;
mod writer;

use crate::apply::Applied;
use crate::history::History;
use crate::state::State;
pub use indexer::{Indexer, Progress};
use model::command::Command;
use model::revision::Revision;
use queue::AppliedEntry;
use reader::IndexReader;
#[cfg(feature = "disk")]
pub use rocks_db::RocksDbIndex;
use shared::{Index, SharedState};
use std::sync::Arc;
pub use storage::{IndexError, IndexStore, MemoryIndex, Row};

/// The state of a history's index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IndexStatus {
    /// The index has the revisions after the first one, up to the second one.
    pub revisions: Option<(Revision, Revision)>,
    /// The number of reads that the index has answered.
    pub answers: u64,
    /// The reads that it should have answered, and that were folded instead.
    pub failures: u64,
}

impl History {
    /// Gives the history an index in `store`. Call it before the first clone, and then call the
    /// indexer regularly.
    #[must_use]
    pub fn attach_index(&mut self, store: Arc<dyn IndexStore>) -> Indexer {
        let index = Arc::new(Index::new(store));
        self.index = Some(index.clone());
        Indexer::new(self.clone(), index)
    }

    /// Passes a state on to the indexer after `note`, with the entry that has led to it. Without
    /// that entry, as for a restored state, the indexer folds the log. The call never waits for it.
    pub fn queue_for_index(&self, state: &State, entry: Option<(&[Command], &Applied)>) {
        let Some(index) = &self.index else { return };
        let entry = entry.map(|(commands, Applied { outcomes, events })| {
            AppliedEntry::new(&state.view, commands, outcomes, events)
        });
        index.queue().push(&state.view, entry);
    }

    /// Returns the state of the index. A history without one has the default.
    #[must_use]
    pub fn index_status(&self) -> IndexStatus {
        let Some(index) = &self.index else { return IndexStatus::default() };
        let SharedState { coverage, answers, failures, .. } = &*index.shared();
        let revisions = coverage.as_ref().map(|covered| (covered.after(), covered.view.revision));
        IndexStatus { revisions, answers: *answers, failures: *failures }
    }

    /// Calls `read` with the index. Returns `None` if the caller must fold instead.
    pub(super) fn read_index<T>(
        &self,
        read: impl FnOnce(&mut IndexReader<'_>) -> Result<T, IndexError>,
    ) -> Option<T> {
        let index = self.index.as_deref()?;
        let (coverage, epoch) = {
            let shared = index.shared();
            (shared.coverage.clone()?, shared.epoch)
        };
        // Retention has passed the index's base snapshot, and the indexer has not followed yet.
        if coverage.first_index() < self.reader.start() {
            return None;
        }

        let answer = read(&mut IndexReader::new(&self.reader, index, coverage, epoch));
        let mut shared = index.shared();
        match answer {
            Ok(answer) => {
                shared.answers += 1;
                return Some(answer);
            }
            Err(IndexError::NotCovered) => {}
            Err(error) => {
                // The fold reports damage of the log, and the indexer that of the index.
                shared.failures += 1;
                if error.needs_rebuild() && shared.epoch == epoch {
                    shared.damage = Some(error);
                }
            }
        }
        None
    }
}
