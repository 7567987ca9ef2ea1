//! Builds a past view through the history index. It starts from a view that is known, and reads
//! only the objects in scope that differ.
use crate::history::index::postings::Postings;
use crate::history::index::reader::IndexReader;
use crate::history::index::rows::EntryItem;
use crate::history::index::shared::BuiltView;
use crate::history::index::storage::IndexError;
use crate::history::query::Scope;
use crate::limits::{
    INDEX_BUILT_OBJECTS_MIN, INDEX_FORWARD_REVISIONS_MAX, INDEX_PART_REVISIONS_MIN,
    INDEX_PARTS_MAX, REBUILT_STATES_MAX,
};
use crate::state::State;
use crate::view::View;
use model::object::Object;
use model::object::key::Key;
use model::revision::{Millis, Revision};
use std::collections::BTreeMap;

/// The revision, the log index and the time of a view.
#[derive(Clone, Copy)]
pub(crate) struct ViewPosition {
    pub(crate) index: u64,
    revision: Revision,
    time: Millis,
    /// The number of jumps that the log's time has made so far (`time_jumps::range_of`).
    range: u64,
}

impl ViewPosition {
    fn after(entry: &EntryItem) -> Self {
        Self {
            index: entry.index,
            revision: entry.revision(),
            time: entry.time,
            range: entry.range,
        }
    }

    /// Whether the object's creation time shows that it did not exist yet. That needs a log whose
    /// time had never jumped.
    fn precedes(&self, object: &Object) -> bool {
        self.range == 0 && self.time < object.created
    }
}

impl IndexReader<'_> {
    /// Finds the entry that made `revision`. Returns `None` for a revision that a recovery has
    /// skipped.
    pub(crate) fn position_of_revision(
        &mut self,
        revision: Revision,
    ) -> Result<Option<ViewPosition>, IndexError> {
        if !self.coverage.has(revision) {
            return Err(IndexError::NotCovered);
        }
        Ok(self
            .entry_of(revision)?
            .map(|entry| ViewPosition { revision, ..ViewPosition::after(entry) }))
    }

    pub(crate) fn position_of_index(&mut self, index: u64) -> Result<ViewPosition, IndexError> {
        if !(self.coverage.first_index()..=self.coverage.view.index).contains(&index) {
            return Err(IndexError::NotCovered);
        }
        let entry = self.last_entry(&|entry| entry.index <= index)?;
        let entry = entry.filter(|entry| entry.index == index);
        Ok(ViewPosition::after(&entry.ok_or(IndexError::Damaged("it lacks an entry"))?))
    }

    /// Finds the last entry up to `time`, in the part of the log that follows `range` jumps of its
    /// time.
    pub(crate) fn position_of_time(
        &mut self,
        range: u64,
        time: Millis,
    ) -> Result<ViewPosition, IndexError> {
        // An entry after the last covered one may have the same time.
        let certain = self.coverage.first_index()..self.coverage.view.index;
        let entry = self.last_entry(&|entry| (entry.range, entry.time) <= (range, time))?;
        let entry = entry.filter(|entry| certain.contains(&entry.index));
        Ok(ViewPosition::after(&entry.ok_or(IndexError::NotCovered)?))
    }

    /// Builds the past view at `position`, by replacing the objects that differ in a known view.
    /// The result is exact only for the objects in `scopes`, and shares all others with that view.
    ///
    /// It fails with `NotCovered` if more than `objects_max` objects may differ. The caller then
    /// folds the log, which it expects to be cheaper.
    pub(crate) fn view(
        &mut self,
        position: ViewPosition,
        scopes: &[Scope],
        objects_max: usize,
    ) -> Result<View, IndexError> {
        let ViewPosition { index, revision, time, .. } = position;

        // Find the keys first, so that no object is read for a view that is too expensive.
        let known = self.nearest_view(revision, scopes);
        let mut keys = BTreeMap::new();
        for scope in scopes {
            self.add_differing_keys(&known, position, scope, &mut keys)?;
        }
        if keys.len() > objects_max {
            return Err(IndexError::NotCovered);
        }

        // Read the old versions. The objects in `later` were created after `position`, so they are
        // removed without a read. `State` also keeps the view's indexes and hash right.
        let mut state = State { view: known, ..State::default() };
        let differing = keys.len();
        let (keys, later): (Vec<_>, Vec<_>) = keys.into_iter().partition(|(_, is_read)| *is_read);
        let keys: Vec<_> = keys.into_iter().map(|(key, _)| key).collect();
        let objects = keys.iter().zip(self.objects_at(&keys, revision)?);
        for (key, object) in objects.chain(later.iter().map(|(key, _)| (key, None))) {
            let current = state.view.get_key(key).cloned();
            match (object, current) {
                (Some(object), current) => {
                    state.insert(state.shared(object, current.as_ref()), current.as_ref());
                }
                (None, Some(current)) => state.remove(&current),
                (None, None) => {}
            }
        }
        state.view.restored(index, revision, time);

        // An expensive view is kept, because a client often reads it again, or one near it.
        if differing >= INDEX_BUILT_OBJECTS_MIN {
            let mut shared = self.index.shared();
            shared.built.insert(0, BuiltView { scopes: scopes.to_vec(), view: state.view() });
            shared.built.truncate(REBUILT_STATES_MAX);
        }
        Ok(state.view)
    }

    /// Returns the newest covered view, or a built one that is nearer to `revision`.
    fn nearest_view(&self, revision: Revision, scopes: &[Scope]) -> View {
        let shared = self.index.shared();
        let earliest = Revision(revision.0.saturating_sub(INDEX_FORWARD_REVISIONS_MAX));
        let built = shared.built.iter().filter(|built| built.scopes == scopes);
        let built = built.map(|built| &built.view);
        let usable =
            built.filter(|view| view.revision >= earliest && self.coverage.has(view.revision));
        let views = usable.chain([&self.coverage.view]);
        let nearest = views.min_by_key(|view| view.revision.0.abs_diff(revision.0));
        nearest.expect("the covered view is one of them").clone()
    }

    /// Adds at least the keys in `scope` whose objects differ between `known` and `position`, each
    /// with whether it may have had an object at `position`.
    ///
    /// `known` is usually later than `position`. Its objects then show by their revisions whether
    /// they have changed since, and only the deleted ones must be found in the index. If `known` is
    /// earlier, every change in between comes from the index.
    fn add_differing_keys(
        &mut self,
        known: &View,
        position: ViewPosition,
        scope: &Scope,
        keys: &mut BTreeMap<Key, bool>,
    ) -> Result<(), IndexError> {
        let revision = position.revision;

        // A scope of one object needs no search.
        if let Some(key) = scope.key() {
            let is_unchanged = revision <= known.revision
                && known.get_key(&key).is_some_and(|object| object.revision <= revision);
            if !is_unchanged {
                keys.insert(key, true);
            }
            return Ok(());
        }

        let is_forward = known.revision < revision;
        // Add the objects that still exist, and were created or updated after `position`.
        if known.revision > revision {
            let is_in_scope = |resource: &&str| {
                scope.resource.as_deref().is_none_or(|wanted| wanted == *resource)
            };
            for resource in known.resources().filter(is_in_scope) {
                let objects = known.list(resource, scope.namespace.as_deref());
                let later = objects
                    .filter(|object| object.revision > revision && scope.contains(&object.key));
                for object in later {
                    // `precedes` is true if the creation time proves that the object came later.
                    *keys.entry(object.key.clone()).or_default() |= !position.precedes(object);
                }
            }
        }

        // Search the changes between the two views, in parts that can be read in parallel.
        let after = known.revision.min(revision).0;
        let through = known.revision.max(revision).0;
        let length = INDEX_PART_REVISIONS_MIN.max((through - after) / INDEX_PARTS_MAX);
        let starts = (0..(through - after).div_ceil(length)).map(|part| after + part * length);
        let parts = self.read_each(&starts.collect::<Vec<_>>(), |reader, start| {
            let end = Revision(through.min(start + length));
            let mut postings = Postings::of_scope(scope, Revision(*start), end);
            let mut changes = Vec::new();
            while let Some(posting) = postings.next(reader)? {
                // An object that was both created and deleted since is in neither view.
                let was_deleted_since = posting.flags.is_deletion && posting.created <= revision;
                if is_forward || was_deleted_since {
                    changes.push(posting.revision);
                }
            }
            Ok(changes)
        })?;

        // The lists have only revisions, so the keys come from the writes in the log.
        let changed =
            self.read_each(&parts.concat(), |reader, at| Ok(reader.write_of(*at)?.key))?;
        keys.extend(changed.into_iter().filter(|key| scope.contains(key)).map(|key| (key, true)));
        Ok(())
    }
}
