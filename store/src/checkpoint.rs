//! The state at the newest checkpoint, kept in RocksDB so that a restart need not fold the whole
//! log. RocksDB's write-ahead log is off, and nothing here is on the commit path. Deleting the
//! database loses nothing but time.
//!
//! Keys: `m` the summary; `o` resource NUL namespace NUL name: an object; `k` number: an outcome.
//! Numbers in keys are big endian, and values are the items of snapshots.
//!
//! A save writes only the difference from the previous save. After a crash, the database must hold
//! a complete state or none. So the summary has a byte that says whether the save was finished, and
//! `load` also compares the hash of the objects with the hash in the summary.
use crate::encoding::{Decoder, Malformed};
use crate::limits::{CHECKPOINT_BATCH_BYTES, CHECKPOINT_CACHE_BYTES, CHECKPOINT_OPEN_BYTES};
use crate::log::frame::ChainHash;
use crate::snapshot::items::{self, StateSummary};
use crate::state::State;
use crate::view::StateHash;
use model::object::key::Key;
use rocksdb::{
    BlockBasedOptions, Cache, DB, Direction, IteratorMode, LogLevel, Options, WriteBatch,
    WriteOptions,
};
use std::path::Path;

const VERSION: u32 = 4;
const SUMMARY: &[u8] = b"m";

/// The reason why a checkpoint cannot be used. Deleting it is always safe, because the log can
/// rebuild it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CheckpointError {
    /// RocksDB failed with this message.
    #[error("the checkpoint's database failed: {0}; delete it, it will be rebuilt from the log")]
    Database(String),
    /// Its encoding differs from this program's.
    #[error("another version of Rutter wrote the checkpoint")]
    Version,
    /// A value is missing or cannot be decoded.
    #[error("the checkpoint is damaged ({0}): delete it, it will be rebuilt from the log")]
    Damaged(&'static str),
    /// The hash of its objects differs from the saved hash.
    #[error(
        "the checkpoint has state hash {found} where {wanted} was written: delete it, it will be \
         rebuilt from the log"
    )]
    Hash {
        /// The hash that was saved with the objects.
        wanted: StateHash,
        /// The hash of the objects that were read.
        found: StateHash,
    },
}

impl From<rocksdb::Error> for CheckpointError {
    fn from(error: rocksdb::Error) -> Self {
        Self::Database(error.into_string())
    }
}

impl From<Malformed> for CheckpointError {
    fn from(_: Malformed) -> Self {
        Self::Damaged("a value cannot be decoded")
    }
}

/// The checkpoint in one directory.
pub struct Checkpoint {
    database: DB,
    /// The state that is on disk.
    saved: State,
}

impl Checkpoint {
    /// Opens the checkpoint in `path`, or creates an empty one.
    ///
    /// # Errors
    /// If the directory has no readable database.
    pub fn open(path: &Path) -> Result<Self, CheckpointError> {
        let mut table = BlockBasedOptions::default();
        table.set_block_cache(&Cache::new_lru_cache(CHECKPOINT_CACHE_BYTES));
        table.set_bloom_filter(10.0, false);
        let database = DB::open(&database_options(&table), path)?;
        Ok(Self { database, saved: State::default() })
    }

    /// Opens an existing checkpoint for `load`, without changing a file.
    ///
    /// # Errors
    /// If the directory has no readable database.
    pub fn open_read_only(path: &Path) -> Result<Self, CheckpointError> {
        let database = DB::open_for_read_only(&Options::default(), path, false)?;
        Ok(Self { database, saved: State::default() })
    }

    /// Opens the checkpoint in `path`. If that fails, deletes it and creates an empty one.
    ///
    /// # Errors
    /// If the directory cannot be written.
    pub fn open_or_recreate(path: &Path) -> Result<Self, CheckpointError> {
        crate::disk::real::check_free_space(path, CHECKPOINT_OPEN_BYTES)
            .map_err(|error| CheckpointError::Database(error.to_string()))?;
        let opened = Self::open(path).or_else(|error| {
            tracing::warn!(
                %error, path = %path.display(),
                "opening the checkpoint failed; deleting it and rebuilding it from the log"
            );
            DB::destroy(&Options::default(), path)?;
            Self::open(path)
        });
        if let Err(error) = crate::disk::real::restrict(path) {
            tracing::warn!(
                %error, path = %path.display(),
                "restricting the checkpoint's permissions failed; other users may be able to read \
                 its Secrets"
            );
        }
        opened
    }

    /// Returns the last saved state, the log's hash at its last entry, and the caller's metadata.
    /// Returns `None` if no save was completed.
    ///
    /// # Errors
    /// If the checkpoint is damaged. Call `clear`, and replay the log.
    pub fn load(&mut self) -> Result<Option<(State, ChainHash, Vec<u8>)>, CheckpointError> {
        let Some(summary) = self.database.get_pinned(SUMMARY)? else { return Ok(None) };
        let mut parts = Decoder(&summary);
        if parts.u32()? != VERSION {
            return Err(CheckpointError::Version);
        }

        // This byte is 0 while a save of several batches is unfinished.
        if parts.take(1)? != [1] {
            return Ok(None);
        }
        let (summary, note) = items::take::<(StateSummary, Vec<u8>)>(&mut parts)?;

        let mut state = State::default();
        for item in self.database.iterator(IteratorMode::From(b"o", Direction::Forward)) {
            let (key, value) = item?;
            if !key.starts_with(b"o") {
                break;
            }
            let mut parts = Decoder(&value);
            let object = items::object(&mut parts)?;
            parts.end()?;
            state.insert(state.shared(object, None), None);
        }
        for item in self.database.iterator(IteratorMode::From(b"k", Direction::Forward)) {
            let (key, value) = item?;
            if !key.starts_with(b"k") {
                break;
            }
            items::restore_outcome(&mut Decoder(&value), &mut state)?;
        }

        // Each insert has updated the hash, so a lost or outdated object shows here.
        let (wanted, chain) = summary.restore(&mut state);
        let found = state.view.hash;
        if found != wanted {
            return Err(CheckpointError::Hash { wanted, found });
        }
        self.saved = state.clone();
        Ok(Some((state, chain, note)))
    }

    /// Saves `state` atomically, with the log's hash at its last entry and the caller's metadata.
    /// It writes only the changes since the last save. The call blocks.
    ///
    /// # Errors
    /// If the database fails. It then holds the previous checkpoint or none.
    pub fn save(
        &mut self,
        state: &State,
        chain: ChainHash,
        note: &[u8],
    ) -> Result<(), CheckpointError> {
        // A large save is `split` into several batches, so that it is not copied into memory as a
        // whole. The first of them marks the summary as unfinished.
        let mut writer =
            Writer { database: &self.database, batch: WriteBatch::default(), split: false };

        // Write the changed objects. The two views share all others, so the comparison skips them.
        for (before, after) in self.saved.view.diff(&state.view) {
            match (before, after) {
                (_, Some(after)) => {
                    let mut value = Vec::with_capacity(after.bytes.len() + 256);
                    items::put_object(&mut value, after);
                    writer.batch.put(object_key(&after.key), value);
                }
                (Some(before), None) => writer.batch.delete(object_key(&before.key)),
                (None, None) => {}
            }
            writer.write_if_full()?;
        }

        // Outcomes are numbered in the order of their arrival, and expire in that order. So the
        // difference is two ranges. If the database has 10..20 and the state has 15..30, then
        // 10..15 are deleted and 20..30 are written. `dropped` counts the expired outcomes, and so
        // is the number of the first that is kept.
        let old = &self.saved.outcomes;
        let new = &state.outcomes;
        let old_end = old.dropped + old.order.len() as u64;
        let new_end = new.dropped + new.order.len() as u64;
        for number in old.dropped..new.dropped.min(old_end) {
            writer.batch.delete(outcome_key(number));
        }
        for number in old_end.max(new.dropped)..new_end {
            let entry = usize::try_from(number - new.dropped).ok().and_then(|at| new.order.get(at));
            let Some((id, time)) = entry else { continue };
            let Some(kept) = new.by_id.get(id) else { continue };
            let mut value = Vec::new();
            items::put_outcome(&mut value, *id, *time, kept);
            writer.batch.put(outcome_key(number), value);
            writer.write_if_full()?;
        }

        // The summary comes last, because it marks the checkpoint as complete. Without a
        // write-ahead log, only the flush makes the batches durable.
        writer.batch.put(SUMMARY, summary(state, chain, note));
        writer.write()?;
        self.database.flush()?;
        self.saved = state.clone();
        Ok(())
    }

    /// Deletes all contents, so that the next save writes the whole state.
    ///
    /// # Errors
    /// If the database fails.
    pub fn clear(&mut self) -> Result<(), CheckpointError> {
        let mut batch = WriteBatch::default();
        // Every key begins with a letter below `z`.
        batch.delete_range(&b"a"[..], &b"z"[..]);
        self.database.write_opt(batch, &unlogged())?;
        self.database.flush()?;
        self.saved = State::default();
        Ok(())
    }
}

/// Writes one checkpoint in one or more batches. The checkpoint is valid only after the last batch.
struct Writer<'a> {
    database: &'a DB,
    batch: WriteBatch,
    /// Whether a batch of this checkpoint was written before the last one.
    split: bool,
}

impl Writer<'_> {
    /// Writes the batch if it has reached its limit, so that a large state is not copied into
    /// memory as a whole.
    fn write_if_full(&mut self) -> Result<(), CheckpointError> {
        if self.batch.size_in_bytes() < CHECKPOINT_BATCH_BYTES {
            return Ok(());
        }
        if !self.split {
            self.split = true;
            // The summary is replaced first: after a crash in between there is no checkpoint,
            // rather than a wrong one.
            let mut unfinished = VERSION.to_le_bytes().to_vec();
            unfinished.push(0);
            self.batch.put(SUMMARY, unfinished);
        }
        self.write()
    }

    fn write(&mut self) -> Result<(), CheckpointError> {
        let batch = std::mem::take(&mut self.batch);
        Ok(self.database.write_opt(batch, &unlogged())?)
    }
}

/// Returns the options that the checkpoint and the history index share.
pub(crate) fn database_options(table: &BlockBasedOptions) -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_block_based_table_factory(table);
    options.set_write_buffer_size(CHECKPOINT_CACHE_BYTES);
    options.set_max_background_jobs(2);
    // Debian's build of RocksDB aborts the process if it cannot write its own log file. At this
    // level it writes there only while it opens the database, and the caller checks
    // that there is space for that.
    options.set_log_level(LogLevel::Header);
    options.set_keep_log_file_num(2);
    options.set_max_open_files(256);
    options
}

fn unlogged() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    options
}

/// Encodes the summary of a finished save.
fn summary(state: &State, chain: ChainHash, note: &[u8]) -> Vec<u8> {
    let mut value = VERSION.to_le_bytes().to_vec();
    value.push(1);
    items::put(&mut value, &(StateSummary::of(state, chain), note.to_vec()));
    value
}

fn object_key(key: &Key) -> Vec<u8> {
    [b"o", key.resource.as_bytes(), b"\0", key.namespace.as_bytes(), b"\0", key.name.as_bytes()]
        .concat()
}

fn outcome_key(number: u64) -> Vec<u8> {
    [&b"k"[..], &number.to_be_bytes()].concat()
}
