//! The `CheckpointStore` in RocksDB. It writes only the changes since the last checkpoint. It may
//! fail or be deleted at any time: the state is rebuilt from the log, and the next save recreates
//! the database.
use consensus::{Checkpoint as CheckpointData, CheckpointStore};
use parking_lot::{Mutex, MutexGuard};
use std::io;
use std::path::PathBuf;
use store::checkpoint::{Checkpoint, CheckpointError};

pub(crate) struct Checkpoints {
    path: PathBuf,
    /// The open database, or `None` after a failure.
    inner: Mutex<Option<Checkpoint>>,
}

impl Checkpoints {
    /// Opens the database at `path`, and recreates it if it cannot be opened.
    pub(crate) fn open(path: PathBuf) -> Self {
        let opened = Checkpoint::open_or_recreate(&path);
        let inner = opened.inspect_err(|error| tracing::warn!(
            %error,
            "cannot open the checkpoint database for writing; will retry at the next checkpoint"
        )).ok();
        Self { path, inner: Mutex::new(inner) }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Checkpoint>> {
        self.inner.lock()
    }

    /// Reads the checkpoint without writing. On a full disk the database cannot be opened for
    /// writing, but its checkpoint is intact.
    fn load_read_only(&self) -> Option<CheckpointData> {
        let loaded = Checkpoint::open_read_only(&self.path).and_then(|mut opened| opened.load());
        let loaded = loaded.inspect_err(|error| {
            tracing::warn!(%error, "cannot read the checkpoint; rebuilding the state from the log");
        });
        loaded.ok().flatten().map(|(state, chain, note)| CheckpointData { state, chain, note })
    }

    /// Replaces a failed database with an empty one.
    fn begin(&self) -> Result<Checkpoint, CheckpointError> {
        let mut begun = Checkpoint::open_or_recreate(&self.path)?;
        begun.clear()?;
        Ok(begun)
    }
}

impl CheckpointStore for Checkpoints {
    fn newest(&self) -> io::Result<Option<CheckpointData>> {
        let mut inner = self.lock();
        let Some(checkpoint) = inner.as_mut() else { return Ok(self.load_read_only()) };
        match checkpoint.load() {
            Ok(found) => {
                Ok(found.map(|(state, chain, note)| CheckpointData { state, chain, note }))
            }
            Err(error) => {
                tracing::warn!(
                    %error,
                    "cannot load the checkpoint; discarding it and rebuilding the state from the \
                     log"
                );
                if checkpoint.clear().is_err() {
                    *inner = None;
                }
                Ok(None)
            }
        }
    }

    fn save(&self, kept: &CheckpointData) -> io::Result<()> {
        let mut inner = self.lock();
        // Take the database out, so that it is dropped if the save fails.
        let mut checkpoint = match inner.take() {
            Some(checkpoint) => checkpoint,
            None => self.begin().map_err(io::Error::other)?,
        };
        checkpoint.save(&kept.state, kept.chain, &kept.note).map_err(io::Error::other)?;
        *inner = Some(checkpoint);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use store::log::frame::ChainHash;
    use store::state::State;

    fn kept(note: &[u8]) -> CheckpointData {
        CheckpointData { state: State::default(), chain: ChainHash::default(), note: note.to_vec() }
    }

    #[test]
    fn an_unusable_checkpoint_directory_fails_and_is_retried() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("state");
        std::fs::write(&path, "the parent is a file").expect("writes");
        let checkpoints = Checkpoints::open(path.clone());
        assert!(checkpoints.newest().expect("none").is_none());
        assert!(checkpoints.save(&kept(b"one")).is_err());
        std::fs::remove_file(&path).expect("removes");
        checkpoints.save(&kept(b"two")).expect("saves");
        drop(checkpoints);
        let again = Checkpoints::open(path).newest().expect("reads").expect("it was saved");
        assert_eq!(again.note, b"two");
    }

    #[test]
    fn a_checkpoint_is_read_if_its_directory_takes_no_writes() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("state");
        Checkpoints::open(path.clone()).save(&kept(b"one")).expect("saves");
        // The check for free space writes a file of this name.
        std::fs::create_dir(path.join("probe")).expect("creates");
        let checkpoints = Checkpoints::open(path);
        assert!(checkpoints.lock().is_none());
        assert_eq!(checkpoints.newest().expect("reads").expect("it was saved").note, b"one");
    }
}
