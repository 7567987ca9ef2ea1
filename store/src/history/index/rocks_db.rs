//! The `IndexStore` in RocksDB, without its write-ahead log and without compression.
use crate::checkpoint::{database_options, unlogged};
use crate::disk::real::{check_free_space, on_threads, restrict};
use crate::history::index::rows;
use crate::history::index::storage::{IndexError, IndexStore, Row};
use crate::limits::{
    CHECKPOINT_OPEN_BYTES, INDEX_BUFFER_BYTES, INDEX_CACHE_BYTES, INDEX_FILE_BYTES,
    INDEX_LEVEL_RATIO, INDEX_RESTART_INTERVAL,
};
use model::revision::Revision;
use rocksdb::{
    BlockBasedOptions, Cache, CompactionDecision, DB, DBCompressionType, Options, WriteBatch,
};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

/// The index in one directory, which is created when it is needed.
pub struct RocksDbIndex {
    path: PathBuf,
    database: RwLock<Option<DB>>,
    /// Compactions drop the rows that have expired at this revision.
    floor: Arc<AtomicU64>,
}

impl RocksDbIndex {
    /// Touches no file yet.
    #[must_use]
    pub fn new(path: PathBuf) -> Self {
        Self { path, database: RwLock::default(), floor: Arc::default() }
    }

    fn open_database(&self) -> Result<DB, IndexError> {
        check_free_space(&self.path, CHECKPOINT_OPEN_BYTES)
            .and_then(|()| restrict(&self.path))
            .map_err(|error| IndexError::Store(error.to_string()))?;

        let mut table = BlockBasedOptions::default();
        table.set_block_cache(&Cache::new_lru_cache(INDEX_CACHE_BYTES));
        table.set_block_restart_interval(INDEX_RESTART_INTERVAL);
        let mut options = database_options(&table);
        options.set_write_buffer_size(INDEX_BUFFER_BYTES);
        // By default each compaction of the newest files would rewrite 256 MiB.
        options.set_target_file_size_base(INDEX_FILE_BYTES);
        options.set_max_bytes_for_level_base(4 * INDEX_FILE_BYTES);
        options.set_max_bytes_for_level_multiplier(INDEX_LEVEL_RATIO);
        options.set_level_compaction_dynamic_level_bytes(true);
        options.set_compression_type(DBCompressionType::None);
        // The default would take 4 MiB from the log of a small disk.
        options.set_manifest_preallocation_size(0);
        let floor = self.floor.clone();
        options.set_compaction_filter("expired", move |_: u32, key: &[u8], value: &[u8]| {
            if rows::is_expired(key, value, Revision(floor.load(Ordering::Relaxed))) {
                CompactionDecision::Remove
            } else {
                CompactionDecision::Keep
            }
        });
        Ok(DB::open(&options, &self.path)?)
    }

    fn with_database(
        &self,
        work: impl FnOnce(&DB) -> Result<(), rocksdb::Error>,
    ) -> Result<(), IndexError> {
        let database = self.database.read().unwrap_or_else(PoisonError::into_inner);
        let database = database.as_ref().ok_or_else(|| IndexError::Store("it is closed".into()))?;
        Ok(work(database)?)
    }
}

impl From<rocksdb::Error> for IndexError {
    fn from(error: rocksdb::Error) -> Self {
        Self::Store(error.into_string())
    }
}

impl IndexStore for RocksDbIndex {
    fn open(&self) -> Result<(), IndexError> {
        let mut database = self.database.write().unwrap_or_else(PoisonError::into_inner);
        if database.is_none() {
            *database = Some(self.open_database()?);
        }
        Ok(())
    }

    fn clear(&self) -> Result<(), IndexError> {
        let mut database = self.database.write().unwrap_or_else(PoisonError::into_inner);
        *database = None;
        self.floor.store(0, Ordering::Relaxed);
        DB::destroy(&Options::default(), &self.path)?;
        *database = Some(self.open_database()?);
        Ok(())
    }

    fn write(&self, rows: Vec<Row>) -> Result<(), IndexError> {
        let mut batch = WriteBatch::default();
        for (key, value) in rows {
            batch.put(key, value);
        }
        self.with_database(|database| database.write_opt(batch, &unlogged()))
    }

    fn scan(
        &self,
        prefix: &[u8],
        from: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), IndexError> {
        self.with_database(|database| {
            let mut rows = database.raw_iterator();
            rows.seek(from);
            while rows
                .item()
                .is_some_and(|(key, value)| key.starts_with(prefix) && visit(key, value))
            {
                rows.next();
            }
            rows.status()
        })
    }

    fn read_in_parallel(&self, calls: usize, work: &(dyn Fn() + Sync)) {
        on_threads(calls, work);
    }

    fn expire(&self, floor: Revision) -> Result<(), IndexError> {
        self.with_database(|database| {
            // The summary on disk must not claim rows that a compaction has dropped.
            database.flush()?;
            self.floor.store(floor.0, Ordering::Relaxed);
            database.compact_range(None::<&[u8]>, None::<&[u8]>);
            Ok(())
        })
    }
}
