//! Turns applied entries into rows, and writes them in batches.
use crate::history::index::queue::{AppliedChange, AppliedEntry};
use crate::history::index::rows::{
    self, EntryItem, Extent, Origin, Posting, SUMMARY, Summary, Term, Version,
};
use crate::history::index::storage::{IndexError, IndexStore, Row};
use crate::limits::{INDEX_OPEN_LISTS_MAX, INDEX_ROW_BYTES};
use crate::log::frame::{ChainHash, Frame, HEAD};
use model::object::Uid;
use model::record::Outline;
use model::revision::Revision;
use std::collections::BTreeMap;

/// Collects the rows of one batch. The last row of the entries and of each list is *open*: each
/// batch that extends it writes it again. A new writer begins new rows.
pub(super) struct RowWriter {
    pub(super) summary: Summary,
    /// The summary that this writer has stored last.
    written: Option<Summary>,
    batch: Vec<Row>,
    /// The open row of entries, and its last entry.
    entries: Option<(Row, EntryItem)>,
    lists: OpenLists,
    /// The revisions at which the live objects were created, as far as this writer has seen that.
    created: BTreeMap<Uid, Revision>,
}

impl RowWriter {
    pub(super) fn new(summary: Summary) -> Self {
        Self {
            summary,
            written: None,
            batch: Vec::new(),
            entries: None,
            lists: OpenLists::default(),
            created: BTreeMap::new(),
        }
    }

    /// Adds the next entry, whose frame begins at `offset` of its file.
    pub(super) fn add(
        &mut self,
        entry: &AppliedEntry,
        frame: &Frame,
        chain: ChainHash,
        offset: u64,
    ) {
        assert_eq!(entry.index, self.summary.next, "entries are indexed without a gap");
        self.summary.next += 1;
        self.summary.chain = chain;

        // Record the entry. Usually its n-th write has made its n-th change, which needs no list.
        let AppliedEntry { index, time, range, .. } = *entry;
        let changes = entry.changes.len() as u64;
        let before = Revision(entry.revision.0 - changes);
        let writes = entry.changes.iter().map(|change| change.write);
        let has_gaps = !writes.clone().eq(0..entry.changes.len());
        let writes = if has_gaps { writes.collect() } else { Vec::new() };
        self.add_entry(EntryItem { index, before, time, range, offset, changes, writes });

        // Record each change as a version of its object, with the place of its write in the file.
        let outline = frame.record().and_then(Outline::of_version_2);
        for (later, change) in (1..).zip(&entry.changes) {
            let range = outline.as_ref().and_then(|outline| outline.writes.get(change.write));
            let extent = range.map_or_else(Extent::default, |range| {
                Extent::of(offset + (HEAD + range.start) as u64, &frame.payload[range.clone()])
            });
            let revision = Revision(before.0 + later);
            let version = Version { flags: change.flags, origin: change.origin, index, extent };
            let key = rows::with_descending(rows::versions_prefix(&change.key), revision.0);
            self.batch.push((key, version.encode()));
            self.add_to_lists(change, revision);
        }
    }

    /// Writes all that was added, together with the summary.
    pub(super) fn write(&mut self, store: &dyn IndexStore) -> Result<(), IndexError> {
        if self.written == Some(self.summary) {
            return Ok(());
        }
        let mut batch = std::mem::take(&mut self.batch);
        batch.extend(self.entries.as_ref().map(|(row, _)| row.clone()));
        self.lists.end_batch(&mut batch);
        batch.push((SUMMARY.to_vec(), self.summary.encode()));
        store.write(batch)?;
        self.written = Some(self.summary);
        Ok(())
    }

    /// Appends an entry to the open row, or begins a new row if it does not fit there.
    fn add_entry(&mut self, entry: EntryItem) {
        let row = match self.entries.take() {
            Some(((key, mut value), last))
                if value.len() < INDEX_ROW_BYTES && entry.continues(&last) =>
            {
                entry.put(&mut value, Some(&last));
                (key, value)
            }
            closed => {
                self.batch.extend(closed.map(|(row, _)| row));
                let mut value = Vec::new();
                entry.put(&mut value, None);
                (entry.key(), value)
            }
        };
        self.entries = Some((row, entry));
    }

    /// Adds a change to each list through which a query can look for it.
    fn add_to_lists(&mut self, change: &AppliedChange, revision: Revision) {
        let created = match change.origin {
            Origin::Created { .. } => self.created.insert(change.uid, revision),
            Origin::Deleted => self.created.remove(&change.uid),
            Origin::Spliced | Origin::Replaced { .. } => None,
        };
        let posting =
            Posting { revision, flags: change.flags, created: created.unwrap_or_default() };
        let resource = &*change.key.resource;
        let namespace = &*change.key.namespace;
        let terms = [
            Term::All,
            Term::Resource(resource),
            Term::Namespace(namespace),
            Term::ResourceInNamespace(resource, namespace),
        ];
        for term in terms.into_iter().chain(change.client.as_deref().map(Term::Client)) {
            self.lists.add(term, posting);
        }
    }
}

/// The last row of each list of changes that was extended recently.
#[derive(Default)]
struct OpenLists {
    by_prefix: BTreeMap<Vec<u8>, OpenList>,
    /// The prefixes of the open rows that this batch has extended.
    extended: Vec<Vec<u8>>,
    closed: Vec<Row>,
    /// A buffer that `add` reuses, so that looking up a list allocates nothing.
    prefix: Vec<u8>,
}

struct OpenList {
    first: Revision,
    last: Revision,
    value: Vec<u8>,
    is_extended: bool,
}

impl OpenList {
    fn row(&self, prefix: &[u8]) -> Row {
        (rows::with_descending(prefix.to_vec(), self.first.0), self.value.clone())
    }
}

impl OpenLists {
    fn add(&mut self, term: Term<'_>, posting: Posting) {
        let Self { by_prefix, extended, closed, prefix } = self;
        prefix.clear();
        term.put(prefix);
        let revision = posting.revision;
        let list = match by_prefix.get_mut(prefix.as_slice()) {
            Some(list) => list,
            None => by_prefix.entry(prefix.clone()).or_insert(OpenList {
                first: revision,
                last: revision,
                value: Vec::new(),
                is_extended: false,
            }),
        };

        // A recovery may skip more revisions than a difference can hold.
        if list.value.len() >= INDEX_ROW_BYTES || revision.0 - list.last.0 > u32::MAX.into() {
            closed.push(list.row(prefix));
            list.value.clear();
            list.first = revision;
            list.last = revision;
        }
        posting.put(&mut list.value, list.last);
        list.last = revision;
        if !std::mem::replace(&mut list.is_extended, true) {
            extended.push(prefix.clone());
        }
    }

    /// Adds the closed and the extended rows to `batch`. All open rows may be forgotten afterwards,
    /// because the next change of a list can begin a new row.
    fn end_batch(&mut self, batch: &mut Vec<Row>) {
        batch.append(&mut self.closed);
        for prefix in self.extended.drain(..) {
            let list = self.by_prefix.get_mut(&prefix).expect("an extended list is open");
            list.is_extended = false;
            batch.push(list.row(&prefix));
        }
        if self.by_prefix.len() > INDEX_OPEN_LISTS_MAX {
            self.by_prefix.clear();
        }
    }
}
