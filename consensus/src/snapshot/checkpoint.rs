//! Checkpoints are copies of the whole state. A member starts from the newest one and applies only
//! the entries after it.
//!
//! This module defines the `CheckpointStore` interface and a default that keeps two verified files
//! beside the log. A failed or lost checkpoint does not stop a member, because the log and the base
//! snapshots can rebuild the state.
use crate::limits::CHECKPOINTS_KEPT;
use crate::snapshot::StateSnapshot;
use rt::IgnoreError as _;
use std::io::{self, BufReader, BufWriter, Write};
use std::sync::Arc;
use store::disk::stream::Stream;
use store::disk::{Disk, DiskError};
use store::log::frame::ChainHash;
use store::state::State;
use tokio::sync::oneshot;

/// Bytes written or read at once.
const BUFFER_BYTES: usize = 1024 * 1024;
const UNFINISHED: &str = "checkpoint.new";

/// The contents of a checkpoint.
pub struct Checkpoint {
    /// The objects and the stored outcomes after the last applied entry.
    pub state: State,
    /// The hash of the log up to the last applied entry.
    pub chain: ChainHash,
    /// Raft's metadata of the state. Only this crate decodes these bytes.
    pub note: Vec<u8>,
}

/// Stores checkpoints. An implementation may lose them, because the log can rebuild them.
pub trait CheckpointStore: Send + Sync {
    /// Returns the newest complete checkpoint. A damaged checkpoint counts as missing.
    ///
    /// # Errors
    /// If the store cannot be used at all.
    fn newest(&self) -> io::Result<Option<Checkpoint>>;

    /// Saves a checkpoint durably.
    ///
    /// # Errors
    /// If the checkpoint is not durable.
    fn save(&self, kept: &Checkpoint) -> io::Result<()>;
}

/// The checkpoints of one member.
#[derive(Clone)]
pub(crate) struct Checkpoints {
    disk: Arc<dyn Disk>,
    /// A store to use instead of files.
    store: Option<Arc<dyn CheckpointStore>>,
}

fn name(index: u64) -> String {
    format!("checkpoint-{index:020}")
}

pub(crate) fn index_of(name: &str) -> Option<u64> {
    name.strip_prefix("checkpoint-")?.parse().ok()
}

impl Checkpoints {
    pub(crate) fn new(disk: Arc<dyn Disk>, store: Option<Arc<dyn CheckpointStore>>) -> Self {
        Self { disk, store }
    }

    /// The indexes of all checkpoints, ascending.
    fn all(&self) -> Result<Vec<u64>, DiskError> {
        let mut indexes: Vec<_> =
            self.disk.list()?.iter().filter_map(|name| index_of(name)).collect();
        indexes.sort_unstable();
        Ok(indexes)
    }

    /// Returns the newest complete checkpoint.
    pub(crate) fn newest(&self) -> io::Result<Option<StateSnapshot>> {
        if let Some(store) = &self.store {
            let Some(kept) = store.newest()? else { return Ok(None) };
            let snapshot = StateSnapshot::of(kept.state, kept.chain, &kept.note);
            return Ok(snapshot
                .inspect_err(|error| {
                    tracing::warn!(
                        %error, "the checkpoint is invalid; rebuilding the state from the log"
                    )
                })
                .ok());
        }
        for index in self.all()?.into_iter().rev() {
            let file = Stream::new(self.disk.clone(), name(index));
            match StateSnapshot::read(&mut BufReader::with_capacity(BUFFER_BYTES, file)) {
                Ok(snapshot) => return Ok(Some(snapshot)),
                Err(error) => {
                    model::mark!("unreadable-checkpoint-skipped");
                    tracing::warn!(
                        index, %error, "a checkpoint cannot be used; trying an older one"
                    )
                }
            }
        }
        Ok(None)
    }

    /// Writes a checkpoint on a separate thread, and waits until it is durable.
    pub(crate) async fn save(self, snapshot: StateSnapshot) -> io::Result<()> {
        let (sender, receiver) = oneshot::channel();
        rt::spawn_thread("checkpoint", async move {
            let saved = self.write(&snapshot);
            let latency = self.disk.simulated_latency();
            if !latency.is_zero() {
                rt::sleep(latency).await;
            }
            sender.send(saved).ignore_error("the caller may have stopped");
        });
        receiver.await.map_err(|_| io::Error::other("the checkpoint was not finished"))?
    }

    /// Writes a checkpoint durably, and deletes old ones. A file gets its name only when it is
    /// complete, so a crash leaves no partial checkpoint. The call blocks.
    pub(crate) fn write(&self, snapshot: &StateSnapshot) -> io::Result<()> {
        if let Some(store) = &self.store {
            return store.save(&Checkpoint {
                state: snapshot.state.clone(),
                chain: snapshot.chain,
                note: snapshot.note()?,
            });
        }
        let index = snapshot.state.view().index();
        match self.disk.remove(UNFINISHED) {
            Ok(()) | Err(DiskError::Missing(_)) => {}
            Err(error) => return Err(error.into()),
        }
        self.disk.create(UNFINISHED)?;
        let mut out =
            BufWriter::with_capacity(BUFFER_BYTES, Stream::new(self.disk.clone(), UNFINISHED));
        snapshot.write(&mut out)?;
        out.flush()?;
        self.disk.sync(UNFINISHED)?;
        self.disk.rename(UNFINISHED, &name(index))?;
        let all = self.all()?;
        for old in all.iter().take(all.len().saturating_sub(CHECKPOINTS_KEPT)) {
            self.disk.remove(&name(*old))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use store::disk::memory::MemoryDisk;

    #[test]
    fn an_unreadable_checkpoint_gives_way_to_an_older_one() {
        let _marks = model::marks::ExpectedMarks::new(&["unreadable-checkpoint-skipped"]);
        let disk = Arc::new(MemoryDisk::default());
        let checkpoints = Checkpoints::new(disk.clone(), None);
        let older = StateSnapshot { highest_member: 7, ..StateSnapshot::default() };
        checkpoints.write(&older).expect("writes");
        disk.create(&name(5)).expect("creates an empty file");

        let newest = checkpoints.newest().expect("lists the files");
        assert_eq!(newest.map(|snapshot| snapshot.highest_member), Some(7));
    }
}
