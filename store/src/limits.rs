//! Limits of sizes and caches in this crate.

/// Bytes of one log segment before the next is begun.
pub const SEGMENT_BYTES: u64 = 64 * 1024 * 1024;
/// Bytes of recent entries kept in memory, for followers and watchers that lag a little.
pub const LOG_CACHE_BYTES: usize = 16 * 1024 * 1024;
/// Bytes of one frame's payload: an entry, plus space for the data that consensus adds.
pub const FRAME_BYTES_MAX: usize = model::limits::ENTRY_BYTES_MAX + 1024 * 1024;
/// Bytes of a vote.
pub const VOTE_BYTES_MAX: usize = 1024;
/// Segments whose offsets are kept in memory: 4 bytes an entry.
pub const SEGMENT_INDEXES_MAX: usize = 64;
/// Bytes read at once when a whole file is read.
pub const READ_BYTES: usize = 1024 * 1024;
/// Bytes that are read first for an entry, before its length is known.
pub const FIRST_READ_BYTES: usize = 1024;
/// Each further read of consecutive entries takes twice as many bytes, up to these.
pub const READ_AHEAD_BYTES_MAX: usize = 128 * 1024;
/// Files that a member keeps open, beside those with writes that are not synced yet.
pub const OPEN_FILES_MAX: usize = 16;
/// zstd's default level. Level 6 saves 8 % more, in four times the CPU time.
pub const COMPRESSION_LEVEL: i32 = 3;
/// A file with fewer blocks is compressed without a dictionary.
pub const DICTIONARY_SAMPLES_MIN: u64 = 32;
/// The blocks of a file on which its dictionary is trained.
pub const DICTIONARY_SAMPLES_MAX: u64 = 512;
/// A dictionary has at most one of this many parts of its file's size.
pub const DICTIONARY_PARTS: u64 = 16;
/// Compressed files whose dictionaries are kept in memory: about 100 KiB each.
pub const DICTIONARIES_MAX: usize = 32;
/// Events kept in memory for watchers.
pub const RING_EVENTS_MAX: usize = 65_536;
/// Bytes of the objects in those events. Large objects evict earlier events.
pub const RING_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Bytes of objects in one batch for a watcher. A batch has at least one event.
pub const WATCH_BATCH_BYTES: usize = 1024 * 1024;
/// Topics from which each publication removes expired events.
pub const TOPICS_SWEPT: usize = 4;
/// Bytes of one block of a snapshot: the largest object, its facet, and a full block before it.
pub const SNAPSHOT_BLOCK_BYTES_MAX: usize = 2 * model::limits::ENTRY_BYTES_MAX;
/// Entries between two states that are cached for reads of the past.
pub const CACHED_STATE_INTERVAL: u64 = 16;
/// The number of newest cached states that are `CACHED_STATE_INTERVAL` entries apart.
pub const DENSE_STATES: usize = 64;
/// Entries between two older cached states. They are further apart because each state has its own
/// copies of the changed nodes of all maps.
pub const SPARSE_STATE_INTERVAL: u64 = 64;
/// Bytes of the metadata of a base snapshot.
pub const BASE_NOTE_BYTES_MAX: u32 = 1024 * 1024;
/// States that are cached for reads of the past. They cover about 16,000 entries.
pub const CACHED_STATES_MAX: usize = 304;
/// Total bytes of replaced objects that the cached states may keep in memory.
pub const CACHED_STATES_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Rebuilt states that are cached, because a client usually reads the same old revision several
/// times.
pub const REBUILT_STATES_MAX: usize = 4;
/// The work after which a search of the history ends its page, in bytes that it has read or built.
pub const SEARCH_WORK_BYTES: u64 = 512 * 1024 * 1024;
/// The work that counts for one folded revision or one read of the disk, beside its bytes.
pub const STEP_WORK_BYTES: u64 = 4 * 1024;
/// Bytes of the objects in one page of changes. A page may always have one change.
pub const PAGE_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Minutes in one page of counts: a week.
pub const PAGE_MINUTES_MAX: usize = 7 * 24 * 60;
/// Entries plus changes that wait for the indexer. If more are applied, it folds them again.
pub const INDEX_QUEUE_ITEMS_MAX: usize = 256 * 1024;
/// Entries plus changes in one batch of the history index.
pub const INDEX_BATCH_ITEMS: usize = 16 * 1024;
/// Bytes after which a row of entries or changes is closed.
pub const INDEX_ROW_BYTES: usize = 384;
/// Lists whose last rows the indexer keeps in memory, to extend them.
pub const INDEX_OPEN_LISTS_MAX: usize = 32 * 1024;
/// Rows of a list that are read at once.
pub const INDEX_SCAN_ROWS_MAX: usize = 64;
/// The work that counts for one row of the index, beside its value.
pub const INDEX_ROW_WORK_BYTES: u64 = 256;
/// Splices that are followed for one version. Only a client that defeats `SPLICE_CHAIN_LENGTH` on
/// purpose makes more, and the read then folds.
pub const INDEX_CHAIN_LENGTH_MAX: usize = 512;
/// Rows are expired when retention has deleted one of this many parts of their entries.
pub const INDEX_EXPIRED_PARTS: u64 = 8;
/// Steps of the indexer for which fetched history must be unchanged before it is indexed, and after
/// which one built view is dropped.
pub const INDEX_SETTLE_STEPS: u64 = 240;
/// A view for which this many objects were read is kept, as the start for the next one.
pub const INDEX_BUILT_OBJECTS_MIN: usize = 16;
/// If more objects of a view differ, and a cached state is near, the view is folded from that.
pub const INDEX_RECENT_OBJECTS_MAX: usize = 64;
/// A kept view is the start for one that is at most this many revisions later.
pub const INDEX_FORWARD_REVISIONS_MAX: u64 = 16 * 1024;
/// Bytes of the index's block cache.
pub const INDEX_CACHE_BYTES: usize = 8 * 1024 * 1024;
/// Bytes of new rows that the index keeps in memory before it writes a file.
pub const INDEX_BUFFER_BYTES: usize = 8 * 1024 * 1024;
/// The number of sorted runs in the index at which RocksDB merges the newest ones.
pub const INDEX_SORTED_RUNS: i32 = 8;
/// Bits of a file's Bloom filter for each object.
pub const INDEX_FILTER_BITS: f64 = 10.0;
/// Reads that one answer of the index has in progress at once.
pub const INDEX_READERS_MAX: usize = 16;
/// The number of items that makes one more parallel reader worthwhile.
pub const INDEX_READER_ITEMS: usize = 4;
/// The most neighbouring items that a reader takes at once.
pub const INDEX_READER_BATCH_ITEMS_MAX: usize = 32;
/// Writes that are at most this many bytes apart in the log are read together.
pub const INDEX_SPAN_GAP_BYTES_MAX: u64 = 16 * 1024;
/// The bytes after which a combined read of neighbouring writes ends.
pub const INDEX_SPAN_BYTES: u64 = 256 * 1024;
/// The bytes of writes that are read ahead for one view. Further writes are read one by one.
pub const INDEX_PREFETCH_BYTES_MAX: usize = 128 * 1024 * 1024;
/// A list of changes is searched in parts of at least this many revisions.
pub const INDEX_PART_REVISIONS_MIN: u64 = 64 * 1024;
/// The most parts into which the search of one list of changes is split.
pub const INDEX_PARTS_MAX: u64 = 256;
/// The changes of a search whose entries are read ahead at once.
pub const INDEX_AHEAD_CHANGES_MAX: usize = 64;
/// The bytes that are read ahead of each entry.
pub const INDEX_AHEAD_BYTES: usize = 4 * 1024;
/// Of this many keys in the index's files, one is stored whole. The others omit the prefix that
/// they share with their predecessor.
pub const INDEX_RESTART_INTERVAL: i32 = 64;
/// Minutes for which the timeline knows the newest revision.
pub const TIMELINE_MINUTES: u64 = 60;
/// Changed fields that a listing of the log shows for one object.
pub const DIFFERENCES_MAX: usize = 16;
/// Bytes written to a checkpoint at once.
pub const CHECKPOINT_BATCH_BYTES: usize = 8 * 1024 * 1024;
/// Bytes that must be free on the disk before RocksDB is opened.
pub const CHECKPOINT_OPEN_BYTES: usize = 1024 * 1024;
/// Bytes of RocksDB's block cache, and of each of its write buffers.
pub const CHECKPOINT_CACHE_BYTES: usize = 8 * 1024 * 1024;
/// A batch's memory is kept for the next up to this size.
pub const SPARE_BYTES_MAX: usize = 4 << 20;
/// On average, one of this many updates is stored whole, so that a reader of one old version need
/// not follow a long chain of splices.
pub const SPLICE_CHAIN_LENGTH: u128 = 16;
/// Jumps of the log's time that the state lists. Earlier ones no longer split a search by time.
pub const TIME_JUMPS_KEPT: usize = 32;
/// The reserve is extended each time that one of this many parts of it is used.
pub const RESERVE_STEPS: u64 = 8;
/// Bytes that are written with a batch: its footer, and perhaps a segment's header.
pub const BATCH_OVERHEAD_BYTES_MAX: u64 = 2_048;

/// The revisions that a watch reads through the index at once.
pub(crate) const INDEX_WATCH_REVISIONS: u64 = 4_096;
/// The bytes of objects after which a watch ends one read through the index.
pub(crate) const INDEX_WATCH_BYTES: usize = 1024 * 1024;
