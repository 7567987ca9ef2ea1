//! The state that log entries change: the newest view, and the outcomes that are stored for
//! retries. One writer owns it, and readers get its views.
//!
//! Objects change only through `insert` and `remove`, which also update the view's hash, counts and
//! indexes. Those must depend only on the current objects, because a state that is restored from a
//! snapshot must equal one that was replayed. Outcomes expire by the log's time, so all members
//! agree on which command is a retry.
use crate::view::{INDEXED_FIELDS, ResourceObjects, View, label_hash, lookup_hash, map_key};
use model::command::{CommandId, Refusal};
use model::injected_bugs::{Bug, injected};
use model::limits::{OUTCOMES_KEPT, OUTCOMES_KEPT_MS, OUTCOMES_MAX};
use model::object::facet::Owner;
use model::object::key::Key;
use model::object::{Object, Uid};
use model::revision::{Millis, Revision};
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The state after some entry. Equal entries give equal states, on every machine and for ever.
#[derive(Clone, Debug, Default)]
pub struct State {
    pub(crate) view: View,
    pub(crate) outcomes: Outcomes,
}

/// Recent outcomes by command id, so that a retried command is not applied twice. Cloning takes
/// O(1).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Outcomes {
    /// The number of outcomes that were dropped.
    pub(crate) dropped: u64,
    /// Command ids with the time at which they were applied, oldest first.
    pub(crate) order: imbl::Vector<(CommandId, Millis)>,
    pub(crate) by_id: imbl::OrdMap<CommandId, StoredOutcome>,
}

/// An outcome without its objects, which would otherwise stay in memory with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StoredOutcome {
    Done { first: Revision, last: Revision },
    Refused { write: u32, refusal: Refusal },
}

/// Expired outcomes that each new outcome removes. More than one shrinks the map after a burst, and
/// a small number keeps latency low.
const DROPPED_AT_ONCE: usize = 2;

impl Outcomes {
    /// Stores an outcome with the time `now`, and drops expired ones.
    pub(crate) fn keep(&mut self, id: CommandId, kept: StoredOutcome, now: Millis) {
        self.restore(id, kept, now);
        assert_eq!(self.order.len(), self.by_id.len(), "each id in order has one outcome");

        for _ in 0..DROPPED_AT_ONCE {
            let count = self.order.len();
            let is_old = self
                .order
                .front()
                .is_some_and(|(_, time)| now.0.saturating_sub(time.0) > OUTCOMES_KEPT_MS);
            // The newest `OUTCOMES_KEPT` stay at any age, and `OUTCOMES_MAX` bounds the memory.
            let has_expired = count > OUTCOMES_KEPT && is_old;
            if !has_expired && count <= OUTCOMES_MAX {
                return;
            }
            if let Some((oldest, _)) = self.order.pop_front() {
                self.by_id.remove(&oldest);
                self.dropped += 1;
            }
        }
    }

    /// Gives all outcomes the time `now`, because their age is unknown after a jump of the clocks.
    /// They count as dropped and stored again, so that the next checkpoint rewrites them.
    pub(crate) fn renew(&mut self, now: Millis) {
        self.dropped += self.order.len() as u64;
        self.order = self.order.iter().map(|(id, _)| (*id, now)).collect();
    }

    /// The revision after the last change before `time`; `None` if the outcomes that are kept begin
    /// later.
    pub(crate) fn revision_before(&self, time: Millis) -> Option<Revision> {
        let earlier = |(_, at): &(CommandId, Millis)| {
            if *at < time { Ordering::Less } else { Ordering::Greater }
        };
        let end = self.order.binary_search_by(earlier).unwrap_or_else(|end| end);
        let done = (0..end).rev().find_map(|at| match self.by_id.get(&self.order.get(at)?.0)? {
            StoredOutcome::Done { last, .. } => Some(*last),
            StoredOutcome::Refused { .. } => None,
        });
        done.or((self.dropped == 0).then_some(Revision(0)))
    }

    /// Stores an outcome without dropping any.
    pub(crate) fn restore(&mut self, id: CommandId, kept: StoredOutcome, time: Millis) {
        if self.by_id.insert(id, kept).is_none() {
            self.order.push_back((id, time));
        }
    }
}

impl From<View> for State {
    /// The state has no outcomes, so it would apply a retried command of the log again.
    fn from(view: View) -> Self {
        Self { view, outcomes: Outcomes::default() }
    }
}

impl State {
    /// Returns the current view, in O(1).
    #[must_use]
    pub fn view(&self) -> View {
        self.view.clone()
    }

    /// Puts `object` in the place of the one with its key, without a new revision. The state then
    /// belongs to another log, such as that of an export.
    pub fn replace(&mut self, object: Arc<Object>) {
        let before = self.view.get_key(&object.key).cloned();
        self.insert(object, before.as_ref());
    }

    /// Drops all stored outcomes, so that a retried command is applied again. Only an injected bug
    /// does this.
    pub fn forget_outcomes(&mut self) {
        self.outcomes = Outcomes {
            dropped: self.outcomes.dropped + self.outcomes.order.len() as u64,
            ..Outcomes::default()
        };
    }

    /// Returns an equal object that shares parts of its key and facet with existing objects, to
    /// save memory. `before` is the object that it will replace, if any.
    pub(crate) fn shared(&self, mut object: Object, before: Option<&Arc<Object>>) -> Arc<Object> {
        object.key = before.map_or_else(|| self.shared_key(&object.key), |old| old.key.clone());
        // The objects of one controller usually come from one template.
        let sibling = || self.view.list_by_owner(Uid(object.facet.controller()?.uid)).next();
        if let Some(similar) = before.or_else(sibling) {
            object.facet.share(&similar.facet);
        }
        Arc::new(object)
    }

    fn shared_key(&self, key: &Key) -> Key {
        let Some((resource, kind)) = self.view.kinds.get_key_value(&*key.resource) else {
            return key.clone();
        };
        let namespace = kind
            .counts
            .get_key_value(&*key.namespace)
            .map_or(&key.namespace, |(namespace, _)| namespace);
        Key { resource: resource.clone(), namespace: namespace.clone(), name: key.name.clone() }
    }

    /// Inserts `object`. `before` is the object that it replaces, if any.
    pub(crate) fn insert(&mut self, object: Arc<Object>, before: Option<&Arc<Object>>) {
        let before = before.map(AsRef::as_ref);
        let view = &mut self.view;
        view.hash = before.map_or(view.hash, |before| view.hash.without(before)).with(&object);
        let old_owners = before.map_or(&[][..], |before| &before.facet.owners);
        index_owners(view, &object.key, old_owners, &object.facet.owners);
        if !view.kinds.contains_key(&*object.key.resource) {
            view.kinds.insert(object.key.resource.clone(), ResourceObjects::default());
        }
        let Some(kind) = view.kinds.get_mut(&*object.key.resource) else { return };
        let at: Arc<str> = map_key(&object.key.namespace, &object.key.name).into();
        index_fields(kind, &at, before, Some(&object));
        index_labels(kind, &at, before, Some(&object));
        if before.is_none() {
            match kind.counts.get_mut(&*object.key.namespace) {
                Some(count) => *count += 1,
                None => {
                    kind.counts.insert(object.key.namespace.clone(), 1);
                }
            }
        }
        kind.objects.insert(at, object);
    }

    /// Removes `object`, which must exist.
    pub(crate) fn remove(&mut self, object: &Arc<Object>) {
        self.view.hash = self.view.hash.without(object);
        index_owners(&mut self.view, &object.key, &object.facet.owners, &[]);
        if let Some(kind) = self.view.kinds.get_mut(&*object.key.resource) {
            let at: Arc<str> = map_key(&object.key.namespace, &object.key.name).into();
            index_fields(kind, &at, Some(object), None);
            index_labels(kind, &at, Some(object), None);
            kind.objects.remove(&at);
            let count = kind.counts.get(&object.key.namespace).copied().unwrap_or(0);
            if count > 1 {
                kind.counts.insert(object.key.namespace.clone(), count - 1);
            } else {
                kind.counts.remove(&object.key.namespace);
            }
            // Remove an empty resource, so that a restored state equals a replayed one.
            if kind.objects.is_empty() {
                self.view.kinds.remove(&*object.key.resource);
            }
        }
    }
}

/// Returns a copy of `view` in which `key` has exactly this object, with its uid and revision, or
/// none.
#[must_use]
pub fn substitute(view: &View, key: &Key, object: Option<Arc<Object>>) -> View {
    let mut state = State::from(view.clone());
    match (object, view.get_key(key)) {
        (Some(object), current) => state.insert(object, current),
        (None, Some(current)) => state.remove(current),
        (None, None) => {}
    }
    state.view
}

/// Updates the index of owners. Unchanged entries are not touched, because each change copies a
/// path of a shared map.
fn index_owners(view: &mut View, key: &Key, old: &[Owner], new: &[Owner]) {
    if old == new {
        return;
    }
    for owner in old {
        view.owned.remove(&(Uid(owner.uid), key.clone()));
    }
    for owner in new {
        view.owned.insert((Uid(owner.uid), key.clone()), ());
    }
}

/// Updates the indexes of the fields that differ between two states of the object with the map key
/// `at`.
fn index_fields(kind: &mut ResourceObjects, at: &str, old: Option<&Object>, new: Option<&Object>) {
    for (path, index) in INDEXED_FIELDS.into_iter().zip(&mut kind.fields) {
        let [old, new] = [old, new].map(|object| object?.facet.field(path));
        if let Some(value) = old
            && old != new
        {
            index.remove(map_key(value, at).as_str());
        }
        if let Some(value) = new
            && old != new
        {
            index.insert(map_key(value, at).into(), ());
        }
    }
}

/// Like `index_fields`, for labels, selectors and the digests of Events.
fn index_labels(
    kind: &mut ResourceObjects,
    at: &Arc<str>,
    old: Option<&Object>,
    new: Option<&Object>,
) {
    let [old_lookup, new_lookup] = [old, new].map(|object| lookup_hash(object?));
    if old_lookup == new_lookup
        && old.map(|old| &old.facet.labels) == new.map(|new| &new.facet.labels)
    {
        return;
    }
    if old.is_some() && new.is_some() && injected(Bug::LabelIndexNotUpdated) {
        return;
    }

    let [mut old, mut new] = [old, new].map(|object| object.map(label_hashes).unwrap_or_default());
    old.extend(old_lookup);
    new.extend(new_lookup);

    for hash in old.difference(&new) {
        kind.labels.remove(&(*hash, at.clone()));
    }
    for hash in new.difference(&old) {
        kind.labels.insert((*hash, at.clone()), ());
    }
}

/// Returns the positions of the object's labels in the index of labels.
fn label_hashes(object: &Object) -> BTreeSet<u32> {
    let labels = object.facet.labels.iter();
    labels.map(|(key, value)| label_hash(&object.key.namespace, key, value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(outcomes: &mut Outcomes, ids: std::ops::Range<usize>, now: u64) {
        for id in ids {
            let done =
                StoredOutcome::Done { first: Revision(id as u64), last: Revision(id as u64) };
            outcomes.keep(CommandId(id as u128), done, Millis(now));
        }
    }

    fn knows(outcomes: &Outcomes, id: usize) -> bool {
        outcomes.by_id.contains_key(&CommandId(id as u128))
    }

    #[test]
    fn outcomes_expire_by_age_and_count() {
        let mut outcomes = Outcomes::default();
        let few = OUTCOMES_KEPT;
        let age = OUTCOMES_KEPT_MS;
        fill(&mut outcomes, 0..few, 0);
        fill(&mut outcomes, few..few + 10, 10 * age);
        assert!(
            !knows(&outcomes, 9) && knows(&outcomes, 10),
            "old outcomes are dropped only above the minimum count"
        );
        fill(&mut outcomes, few + 10..3 * few, 10 * age);
        assert!(
            outcomes.order.len() >= 2 * few,
            "recent outcomes are kept above the minimum count"
        );
        fill(&mut outcomes, 3 * few..3 * few + 10, 11 * age);
        assert!(knows(&outcomes, few), "an outcome is kept at exactly the maximum age");
        fill(&mut outcomes, 3 * few + 10..6 * few, 11 * age + 1);
        assert!(
            !knows(&outcomes, few) && !knows(&outcomes, 2 * few),
            "the outcomes of a burst expire"
        );
        fill(&mut outcomes, 6 * few..6 * few + OUTCOMES_MAX, 11 * age + 1);
        assert_eq!((outcomes.order.len(), outcomes.by_id.len()), (OUTCOMES_MAX, OUTCOMES_MAX));
        assert_eq!(outcomes.dropped as usize + outcomes.order.len(), 6 * few + OUTCOMES_MAX);
    }
}
