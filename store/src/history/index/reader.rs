//! Reads entries, versions and changes through the history index.
//!
//! To rebuild an object, a reader lists its versions backwards until it reaches one that the log
//! stores whole, or else the base snapshot. It reads that body, and applies the later splices in
//! order. This list of versions is called a *chain* here, and has nothing to do with the log's hash
//! chain.
use crate::apply;
use crate::disk::Disk as _;
use crate::encoding::Decoder;
use crate::history::index::rows::{self, ENTRIES, EntryItem, Extent, Origin, Version};
use crate::history::index::shared::{Coverage, Index};
use crate::history::index::spans::{Prefetched, Span};
use crate::history::index::storage::IndexError;
use crate::history::query::CommandHeader;
use crate::limits::{
    INDEX_AHEAD_BYTES, INDEX_CHAIN_LENGTH_MAX, INDEX_READER_BATCH_ITEMS_MAX, INDEX_READER_ITEMS,
    INDEX_READERS_MAX, INDEX_ROW_WORK_BYTES, STEP_WORK_BYTES,
};
use crate::log::error::LogError;
use crate::log::reader::Reader;
use crate::log_replay::HistoryError;
use crate::snapshot::SnapshotError;
use model::command::{Change, Write};
use model::object::key::Key;
use model::object::{Body, Object, Uid};
use model::record::{self, LazyEntry};
use model::revision::{Millis, Revision};
use model::watch_event::{EventType, WatchEvent};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

const MISMATCH: IndexError = IndexError::Damaged("a row does not match the log");

/// One read of the past. It keeps the last row of entries and the last entry that it has read.
pub(crate) struct IndexReader<'a> {
    log: &'a Reader,
    pub(super) index: &'a Index,
    pub(crate) coverage: Coverage,
    epoch: u64,
    /// The work so far, as for `SEARCH_WORK_BYTES`.
    pub(crate) work_bytes: u64,
    entries: Vec<EntryItem>,
    record: Option<(u64, LazyEntry)>,
}

impl<'a> IndexReader<'a> {
    pub(super) fn new(log: &'a Reader, index: &'a Index, coverage: Coverage, epoch: u64) -> Self {
        Self { log, index, coverage, epoch, work_bytes: 0, entries: Vec::new(), record: None }
    }

    /// Maps `items` with `read`, by several readers at once. The result does not depend on their
    /// number or speed: it is in the order of the items, or the error of the first that fails.
    ///
    /// The readers run in parallel because a disk answers many small reads faster if they wait at
    /// the same time.
    pub(super) fn read_each<T: Sync, R: Send + Sync>(
        &mut self,
        items: &[T],
        read: impl Fn(&mut Self, &T) -> Result<R, IndexError> + Sync,
    ) -> Result<Vec<R>, IndexError> {
        // A few items are not worth the start of a thread.
        let readers = INDEX_READERS_MAX.min(items.len() / INDEX_READER_ITEMS);
        if readers < 2 {
            return items.iter().map(|item| read(self, item)).collect();
        }

        // Neighbouring items often need the same row of entries, which a reader keeps.
        let batch = INDEX_READER_BATCH_ITEMS_MAX.min(items.len() / INDEX_READER_ITEMS / readers);
        let results: Vec<_> = items.iter().map(|_| OnceLock::new()).collect();
        let next = AtomicUsize::new(0);
        let work_bytes = AtomicU64::new(0);

        // Each thread claims the next batch from `next`, and puts each result into its item's slot.
        let log = self.log;
        let index = self.index;
        let coverage = &self.coverage;
        let epoch = self.epoch;
        index.store.read_in_parallel(readers, &|| {
            let mut reader = Self::new(log, index, coverage.clone(), epoch);
            loop {
                let first = next.fetch_add(batch, Ordering::Relaxed);
                let mut own = (first..items.len()).take(batch);
                let mut succeeds = |number: usize| {
                    results[number].get_or_init(|| read(&mut reader, &items[number])).is_ok()
                };
                // After an error no further batch is claimed. Earlier batches were claimed before,
                // and are finished, so all items before the first error get their results.
                if first >= items.len() || !own.all(&mut succeeds) {
                    next.fetch_max(items.len(), Ordering::Relaxed);
                    break;
                }
            }
            work_bytes.fetch_add(reader.work_bytes, Ordering::Relaxed);
        });

        self.work_bytes += work_bytes.into_inner();
        // Only items after an error have no result.
        results.into_iter().map_while(OnceLock::into_inner).collect()
    }

    /// Brings the beginnings of these revisions' entries into the operating system's cache.
    pub(crate) fn read_ahead(&mut self, revisions: &[Revision]) -> Result<(), IndexError> {
        if revisions.len() < 2 * INDEX_READER_ITEMS {
            return Ok(());
        }
        // The reads that follow count as the work.
        let work_bytes = self.work_bytes;
        self.read_each(revisions, |reader, revision| {
            let &EntryItem { index, offset, .. } = reader.entry_of(*revision)?.ok_or(MISMATCH)?;
            reader.log.bytes_at(index, offset, INDEX_AHEAD_BYTES);
            Ok(())
        })?;
        self.work_bytes = work_bytes;
        Ok(())
    }

    /// Returns the log's time at a revision that a list has named.
    pub(crate) fn time_of(&mut self, revision: Revision) -> Result<Millis, IndexError> {
        Ok(self.entry_of(revision)?.ok_or(MISMATCH)?.time)
    }

    /// Returns the write that made a revision that a list has named.
    pub(crate) fn write_of(&mut self, revision: Revision) -> Result<Write, IndexError> {
        let (entry, record) = self.record_of(revision)?;
        record.write(entry.write_of(revision)).ok_or(MISMATCH)
    }

    /// Returns the command that made a revision that a list has named.
    pub(crate) fn command_of(&mut self, revision: Revision) -> Result<CommandHeader, IndexError> {
        let (entry, record) = self.record_of(revision)?;
        let (command, writes) = record.command_of(entry.write_of(revision)).ok_or(MISMATCH)?;
        let changes_before = |write: usize| match &entry.writes[..] {
            [] => entry.changes.min(write as u64),
            writes => writes.partition_point(|earlier| *earlier < write) as u64,
        };
        let first = Revision(entry.before.0 + changes_before(writes.start) + 1);
        let last = Revision(entry.before.0 + changes_before(writes.end));
        Ok(CommandHeader::new(command, first, last))
    }

    /// Returns the event that `write` has caused at `revision`.
    pub(crate) fn event_of(
        &mut self,
        revision: Revision,
        write: &Write,
    ) -> Result<WatchEvent, IndexError> {
        let time = self.time_of(revision)?;
        let before = self.object_at(&write.key, Revision(revision.0 - 1))?;
        let (event_type, object) = match (&before, &write.change) {
            (None, _) => (EventType::Added, self.object_at(&write.key, revision)?.ok_or(MISMATCH)?),
            (Some(before), Change::Delete) => (EventType::Deleted, before.at(revision)),
            (Some(before), change) => {
                let body = self.next_body(&before.body(), change)?;
                let key = before.key.clone();
                (EventType::Modified, body.join(key, before.uid, before.created, revision))
            }
        };
        let object = Arc::new(object);
        let before = before.map(Arc::new);
        Ok(WatchEvent { event_type, revision, time, object, before })
    }

    /// Returns each object as it was at `revision`.
    pub(super) fn objects_at(
        &mut self,
        keys: &[Key],
        revision: Revision,
    ) -> Result<Vec<Option<Object>>, IndexError> {
        // All chains are listed first, so that writes that lie near each other can be read
        // together.
        let chains = self.read_each(keys, |reader, key| reader.chain_at(key, revision))?;
        let spans = Span::around(chains.iter().flatten().map(|(_, version)| version));
        let writes = self.read_each(&spans, |reader, span| Ok(span.read(reader.log)))?;
        let writes = writes.into_iter().flatten().collect();
        let objects: Vec<_> = keys.iter().zip(&chains).collect();
        self.read_each(&objects, |reader, (key, chain)| reader.object_of(key, chain, &writes))
    }

    fn object_at(&mut self, key: &Key, revision: Revision) -> Result<Option<Object>, IndexError> {
        let chain = self.chain_at(key, revision)?;
        self.object_of(key, &chain, &Prefetched::new())
    }

    /// Applies the splices of a result of `chain_at` to its whole body.
    fn object_of(
        &mut self,
        key: &Key,
        mut chain: &[(Revision, Version)],
        prefetched: &Prefetched,
    ) -> Result<Option<Object>, IndexError> {
        let newest = chain.first().map(|(revision, _)| *revision);

        // The oldest version of the chain has the whole body. If even that is a splice, or the
        // object has not changed since the base snapshot, the body comes from that snapshot.
        let (mut body, uid, created) = match chain.split_last() {
            Some(((revision, whole), splices)) if !matches!(whole.origin, Origin::Spliced) => {
                let Some((uid, created)) = identity(whole) else { return Ok(None) };
                let Change::Put(body) = self.change_of(*revision, whole, prefetched)? else {
                    return Err(MISMATCH);
                };
                chain = splices;
                let uid = match (whole.origin, body.identity) {
                    (Origin::Created { .. }, Some(chosen)) => chosen.uid,
                    _ => uid,
                };
                (body, uid, created)
            }
            _ => match self.base_object(key)? {
                found if chain.is_empty() => return Ok(found),
                Some(object) => (object.body(), object.uid, object.created),
                None => return Err(MISMATCH),
            },
        };

        for (revision, version) in chain.iter().rev() {
            let change = self.change_of(*revision, version, prefetched)?;
            body = self.next_body(&body, &change)?;
        }
        Ok(newest.map(|revision| body.join(key.clone(), uid, created, revision)))
    }

    /// Returns the entry that made `revision`, or `None` if a recovery has skipped it.
    pub(super) fn entry_of(
        &mut self,
        revision: Revision,
    ) -> Result<Option<&EntryItem>, IndexError> {
        let position = |entries: &[EntryItem]| {
            let at = entries.partition_point(|entry| entry.revision() < revision);
            Some(at).filter(|at| entries.get(*at).is_some_and(|entry| entry.has(revision)))
        };
        if position(&self.entries).is_none() {
            self.entries = self.newest_entries(Revision(revision.0 - 1), &|_| true)?;
        }
        Ok(position(&self.entries).map(|at| &self.entries[at]))
    }

    /// Returns the last entry that `is_reached`, which must hold for a beginning of the log.
    pub(super) fn last_entry(
        &mut self,
        is_reached: &dyn Fn(&EntryItem) -> bool,
    ) -> Result<Option<EntryItem>, IndexError> {
        // Rows are sorted by revision. This finds the first one at which a row begins too late.
        let mut low = self.coverage.after().0;
        let mut high = self.coverage.view.revision.0;
        while low < high {
            let middle = low.midpoint(high);
            if self.newest_entries(Revision(middle), &|_| true)?.first().is_none_or(is_reached) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(self.newest_entries(Revision(low), is_reached)?.into_iter().rfind(is_reached))
    }

    /// Like `IndexStore::scan`. It fails if rows may have been deleted since the read began.
    pub(super) fn scan(
        &mut self,
        prefix: &[u8],
        from: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<bool, IndexError>,
    ) -> Result<(), IndexError> {
        let mut goes_on = Ok(true);
        self.work_bytes += STEP_WORK_BYTES;
        self.index.store.scan(prefix, from, &mut |key, value| {
            self.work_bytes += INDEX_ROW_WORK_BYTES + value.len() as u64;
            goes_on = visit(key, value);
            matches!(goes_on, Ok(true))
        })?;
        if self.index.shared().epoch != self.epoch {
            return Err(IndexError::NotCovered);
        }
        goes_on.map(drop)
    }

    /// Returns the newest row of entries that begins at or before `revision`, and whose first entry
    /// `fits`. It is empty if there is none.
    fn newest_entries(
        &mut self,
        revision: Revision,
        fits: &dyn Fn(&EntryItem) -> bool,
    ) -> Result<Vec<EntryItem>, IndexError> {
        let mut found = Vec::new();
        self.scan(ENTRIES, &rows::entries_key(revision, u64::MAX), |key, value| {
            let entries = EntryItem::decode(key, value)?;
            if entries.first().is_some_and(fits) {
                found = entries;
            }
            Ok(found.is_empty())
        })?;
        Ok(found)
    }

    /// Returns the versions from `revision` back to the first that is no splice, or to the base.
    fn chain_at(
        &mut self,
        key: &Key,
        revision: Revision,
    ) -> Result<Vec<(Revision, Version)>, IndexError> {
        let prefix = rows::versions_prefix(key);
        let after = self.coverage.after();
        let mut chain = Vec::new();
        self.scan(&prefix, &rows::with_descending(prefix.clone(), revision.0), |key, value| {
            let revision = rows::revision_after(&prefix, key)?;
            let version = Version::decode(value)?;
            if revision <= after {
                return Ok(false);
            }
            if chain.len() >= INDEX_CHAIN_LENGTH_MAX {
                return Err(IndexError::NotCovered);
            }
            chain.push((revision, version));
            Ok(matches!(version.origin, Origin::Spliced))
        })?;
        Ok(chain)
    }

    /// Returns the change that made a version. It reads only the bytes of that write if they are
    /// still where the index has seen them, and otherwise the whole entry.
    fn change_of(
        &mut self,
        revision: Revision,
        version: &Version,
        prefetched: &Prefetched,
    ) -> Result<Change, IndexError> {
        let Version { index, extent, .. } = *version;
        self.work_bytes += STEP_WORK_BYTES + extent.length as u64;
        let bytes = if extent.length == 0 {
            // A write of record version 1 cannot be decoded alone.
            None
        } else if let Some(known) = prefetched.get(&(index, extent.offset)) {
            Some(known.clone())
        } else {
            let read = self.log.bytes_at(index, extent.offset, extent.length);
            read.filter(|bytes| extent.matches(bytes)).map(Into::into)
        };
        let write = match bytes {
            Some(bytes) => record::decode_write(&bytes).ok_or(MISMATCH)?,
            None => self.write_of(revision)?,
        };
        Ok(write.change)
    }

    fn next_body(&mut self, old: &Body, change: &Change) -> Result<Body, IndexError> {
        self.work_bytes += old.text.len() as u64;
        match change {
            Change::Put(body) => Ok(body.clone()),
            Change::Splice(splice) => splice.apply(old).map_err(|_| MISMATCH),
            Change::Delete | Change::Check => Err(MISMATCH),
        }
    }

    /// Reads one object from the index's base snapshot. Returns `None` if it did not exist then.
    fn base_object(&mut self, key: &Key) -> Result<Option<Object>, IndexError> {
        let Some(base) = self.coverage.base else { return Ok(None) };
        let row = rows::base_key(base, key);
        let mut extent = None;
        self.scan(&row, &row, |_, value| {
            extent = Some(Extent::decode(&mut Decoder(value))?);
            Ok(false)
        })?;
        let Some(extent) = extent else { return Ok(None) };

        self.work_bytes += STEP_WORK_BYTES + extent.length as u64;
        let bytes = self.log.disk.read_at(&base.name(), extent.offset, extent.length);
        let bytes = bytes.map_err(HistoryError::from)?;
        if !extent.matches(&bytes) {
            let error = SnapshotError::Damaged("a checksum does not match");
            return Err(HistoryError::Base { name: base.name(), error }.into());
        }
        Ok(Some(crate::snapshot::read_object(&mut Decoder(&bytes))?))
    }

    /// Returns the entry that made `revision`, and its record. The record is kept, because the next
    /// call is often about the same entry.
    fn record_of(&mut self, revision: Revision) -> Result<(EntryItem, &LazyEntry), IndexError> {
        let entry = self.entry_of(revision)?.ok_or(MISMATCH)?.clone();
        let index = entry.index;
        let record = match self.record.take() {
            Some((cached, record)) if cached == index => record,
            _ => {
                let frame = self.log.entry_near(index, entry.offset)?;
                let frame = frame.ok_or(LogError::NotRetained { index })?;
                self.work_bytes += frame.payload.len() as u64;
                LazyEntry::new(frame.record().ok_or(MISMATCH)?)
                    .map_err(|error| HistoryError::Record { index, error })?
            }
        };
        self.work_bytes += STEP_WORK_BYTES;
        Ok((entry, &self.record.insert((index, record)).1))
    }
}

/// The uid and the creation time of a version whose write has a whole body without an identity.
fn identity(version: &Version) -> Option<(Uid, Millis)> {
    match version.origin {
        Origin::Created { time, command, write } => {
            Some((apply::uid(time, version.index, command, write), time))
        }
        Origin::Replaced { uid, created } => Some((uid, created)),
        Origin::Deleted | Origin::Spliced => None,
    }
}
