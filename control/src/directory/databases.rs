//! RocksDB's two databases beside a member's log: the checkpoint and the history index.
//!
//! Both only save time, and only the program for Linux contains RocksDB. Elsewhere, checkpoints are
//! files in the log's directory, and a read of the past folds the log.
#[cfg(target_os = "linux")]
mod checkpoints;

use super::Directory;
use consensus::{Checkpoint, CheckpointStore};
use std::sync::Arc;
use store::history::index::IndexStore;

#[derive(Default)]
pub(crate) struct Databases {
    pub(crate) checkpoints: Option<Arc<dyn CheckpointStore>>,
    pub(crate) index: Option<Arc<dyn IndexStore>>,
}

impl Databases {
    #[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "there is no RocksDB"))]
    pub(crate) fn open(directory: &Directory) -> Self {
        #[cfg(target_os = "linux")]
        if rt::os::is_linux() {
            return Self {
                checkpoints: Some(Arc::new(checkpoints::Checkpoints::open(directory.state()))),
                index: Some(Arc::new(store::history::index::RocksDbIndex::new(directory.index()))),
            };
        }
        Self::default()
    }
}

/// Reads the checkpoint of a stopped member without changing a file. Returns `None` if it is
/// missing or damaged.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "there is no RocksDB"))]
pub(crate) fn read_checkpoint(directory: &Directory) -> Option<Checkpoint> {
    #[cfg(target_os = "linux")]
    if rt::os::is_linux() {
        let mut opened = store::checkpoint::Checkpoint::open_read_only(&directory.state()).ok()?;
        let (state, chain, note) = opened.load().ok()??;
        return Some(Checkpoint { state, chain, note });
    }
    None
}
