//! The `IndexStore` in RocksDB, without compression. New rows wait in a `RowBuffer`, and RocksDB
//! ingests them as a whole file. Its own write buffer would double the CPU time of a row.
//!
//! While RocksDB merges its files, the index may need twice its space.
use crate::checkpoint::database_options;
use crate::disk::real::{check_free_space, on_threads, remove_if_present, restrict};
use crate::history::index::row_buffer::RowBuffer;
use crate::history::index::rows::{self, VERSIONS_PREFIX_BYTES};
use crate::history::index::storage::{IndexError, IndexStore, Row};
use crate::limits::{
    CHECKPOINT_OPEN_BYTES, INDEX_BUFFER_BYTES, INDEX_CACHE_BYTES, INDEX_FILTER_BITS,
    INDEX_RESTART_INTERVAL, INDEX_SORTED_RUNS,
};
use model::revision::Revision;
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use rocksdb::{
    BlockBasedOptions, Cache, CompactionDecision, DB, DBCompactionStyle, DBCompressionType,
    IngestExternalFileOptions, Options, ReadOptions, SliceTransform, SstFileWriter,
};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The file that is ingested next.
const NEW_ROWS: &str = "new-rows";

/// The index in one directory, which is created when it is needed.
pub struct RocksDbIndex {
    path: PathBuf,
    database: RwLock<Option<Database>>,
    /// Compactions drop the rows that have expired at this revision.
    floor: Arc<AtomicU64>,
}

struct Database {
    files: DB,
    options: Options,
    /// The newest rows, which replace those with the same keys in the files.
    buffer: RowBuffer,
}

impl RocksDbIndex {
    /// Creates the handle. No file is touched before `open` or `clear`.
    #[must_use]
    pub fn new(path: PathBuf) -> Self {
        Self { path, database: RwLock::default(), floor: Arc::default() }
    }

    fn open_database(&self) -> Result<Database, IndexError> {
        check_free_space(&self.path, CHECKPOINT_OPEN_BYTES)
            .and_then(|()| restrict(&self.path))
            .map_err(|error| IndexError::Store(error.to_string()))?;

        let mut table = BlockBasedOptions::default();
        table.set_block_cache(&Cache::new_lru_cache(INDEX_CACHE_BYTES));
        table.set_block_restart_interval(INDEX_RESTART_INTERVAL);
        table.set_bloom_filter(INDEX_FILTER_BITS, false);
        table.set_whole_key_filtering(false);
        let mut options = database_options(&table);
        options.set_prefix_extractor(SliceTransform::create_fixed_prefix(VERSIONS_PREFIX_BYTES));
        // Rows are seldom replaced, so the default style would rewrite them many times for nothing.
        options.set_compaction_style(DBCompactionStyle::Universal);
        options.set_level_zero_file_num_compaction_trigger(INDEX_SORTED_RUNS);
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
        Ok(Database {
            files: DB::open(&options, &self.path)?,
            options,
            buffer: RowBuffer::default(),
        })
    }

    fn shared(&self) -> RwLockReadGuard<'_, Option<Database>> {
        self.database.read()
    }

    fn exclusive(&self) -> RwLockWriteGuard<'_, Option<Database>> {
        self.database.write()
    }

    /// Moves the buffer's rows into a file. Reads go on meanwhile.
    fn flush(&self) -> Result<(), IndexError> {
        if let Some(database) = self.shared().as_ref().filter(|open| open.buffer.bytes() > 0) {
            let path = self.path.join(NEW_ROWS);
            // After a crash the name may be a second link to an ingested file.
            remove_if_present(&path).map_err(|error| IndexError::Store(error.to_string()))?;
            let mut file = SstFileWriter::create(&database.options);
            file.open(&path)?;
            for (key, value) in database.buffer.rows_from(&[]) {
                file.put(key, value)?;
            }
            file.finish()?;
            let mut options = IngestExternalFileOptions::default();
            options.set_move_files(true);
            database.files.ingest_external_file_opts(&options, vec![path])?;
        }
        // The rows are freed without the lock.
        let _rows = self.exclusive().as_mut().map(|open| std::mem::take(&mut open.buffer));
        Ok(())
    }
}

impl Drop for RocksDbIndex {
    fn drop(&mut self) {
        #[expect(clippy::let_underscore_must_use, reason = "the next start indexes the rest")]
        let _ = self.flush();
    }
}

impl From<rocksdb::Error> for IndexError {
    fn from(error: rocksdb::Error) -> Self {
        Self::Store(error.into_string())
    }
}

impl IndexStore for RocksDbIndex {
    fn open(&self) -> Result<(), IndexError> {
        let mut database = self.exclusive();
        if database.is_none() {
            *database = Some(self.open_database()?);
        }
        Ok(())
    }

    fn clear(&self) -> Result<(), IndexError> {
        let mut database = self.exclusive();
        *database = None;
        self.floor.store(0, Ordering::Relaxed);
        DB::destroy(&Options::default(), &self.path)?;
        *database = Some(self.open_database()?);
        Ok(())
    }

    fn write(&self, rows: Vec<Row>) -> Result<(), IndexError> {
        let bytes = self.exclusive().as_mut().ok_or_else(closed)?.buffer.insert(rows);
        if bytes < INDEX_BUFFER_BYTES { Ok(()) } else { self.flush() }
    }

    fn scan(
        &self,
        prefix: &[u8],
        from: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), IndexError> {
        let database = self.shared();
        let Database { files, buffer, .. } = database.as_ref().ok_or_else(closed)?;
        let mut options = ReadOptions::default();
        options.set_total_order_seek(prefix.len() < VERSIONS_PREFIX_BYTES);
        let mut stored = files.raw_iterator_opt(options);
        stored.seek(from);
        let mut buffered =
            buffer.rows_from(from).take_while(|(key, _)| key.starts_with(prefix)).peekable();

        // Merge the two sorted sequences. If both have a key, the buffer's row is the newer one.
        loop {
            stored.status()?;
            let old = stored.item().filter(|(key, _)| key.starts_with(prefix));
            let new = buffered.next_if(|(new, _)| old.is_none_or(|(old, _)| *new <= old));
            let Some((key, value)) = new.or(old) else { return Ok(()) };
            if !visit(key, value) {
                return Ok(());
            }
            if old.is_some_and(|(old, _)| old == key) {
                stored.next();
            }
        }
    }

    fn read_in_parallel(&self, calls: usize, work: &(dyn Fn() + Sync)) {
        on_threads(calls, work);
    }

    fn expire(&self, floor: Revision) -> Result<(), IndexError> {
        // The summary on disk must not claim rows that a compaction has dropped.
        self.flush()?;
        self.floor.store(floor.0, Ordering::Relaxed);
        let database = self.shared();
        database.as_ref().ok_or_else(closed)?.files.compact_range(None::<&[u8]>, None::<&[u8]>);
        Ok(())
    }
}

fn closed() -> IndexError {
    IndexError::Store("it is closed".into())
}
