//! The private copy of the state in which a transaction collects its writes.
//!
//! Each part of a transaction passes the ordinary write path, but its writes go to `stage` instead
//! of the log, so later parts see them. `writes` then gives one command for the whole difference.
//! Its conditions name the versions of the base, so the log refuses it if one of these has changed.
use model::command::{Change, Condition, Refusal, Write};
use model::object::key::Key;
use model::object::{Body, Identity, Object, Uid};
use model::revision::Revision;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use store::apply::preview_above;
use store::view::View;

pub(crate) struct Draft {
    /// The view at which the transaction began.
    pub base: Arc<View>,
    /// The writes will not be submitted, which webhooks must know.
    pub is_dry_run: bool,
    /// No webhook and no admission policy sees the writes.
    pub is_forecast: bool,
    /// The caller lacks the right to a write, so the draft must show only what the caller can read.
    is_untried: AtomicBool,
    /// Caches identify objects by their revisions, so those of a draft lie in a distant, random
    /// range.
    floor: Revision,
    staged: Mutex<Staged>,
}

struct Staged {
    /// The base with the writes so far. Its Secrets are not sealed yet.
    view: Arc<View>,
    /// The written keys in the order of their first writes, possibly repeated.
    keys: Vec<Key>,
    /// The uids and creation times of the new objects. The command keeps them, so that one of its
    /// objects can refer to another.
    identities: BTreeMap<Key, Identity>,
    /// The names of the admission plug-ins that later parts do not pass.
    skipped_plugins: BTreeSet<&'static str>,
}

impl Draft {
    pub(crate) fn new(base: Arc<View>, is_dry_run: bool) -> Self {
        let floor = Revision((1 << 62) + (rt::random() >> 3));
        let staged = Mutex::new(Staged {
            view: base.clone(),
            keys: Vec::new(),
            identities: BTreeMap::new(),
            skipped_plugins: BTreeSet::new(),
        });
        Self { base, is_dry_run, is_forecast: false, is_untried: false.into(), floor, staged }
    }

    pub(crate) fn for_forecast(base: Arc<View>) -> Self {
        Self { is_forecast: true, ..Self::new(base, true) }
    }

    /// Whether a part was staged that the caller may not write.
    pub(crate) fn is_untried(&self) -> bool {
        self.is_untried.load(Ordering::Relaxed)
    }

    pub(crate) fn set_untried(&self) {
        self.is_untried.store(true, Ordering::Relaxed);
    }

    /// Removes an object from the view that later parts see, without making that one of `writes`.
    pub(crate) fn hide(&self, key: Key) {
        let mut staged = self.staged.lock();
        let removal = Write { key, condition: Condition::Exists, change: Change::Delete };
        // The condition fails only if the object is missing already.
        if let Ok(view) = preview_above(&staged.view, self.floor, vec![removal]) {
            staged.view = Arc::new(view);
        }
    }

    pub(crate) fn skip_plugin(&self, name: &'static str) {
        self.staged.lock().skipped_plugins.insert(name);
    }

    pub(crate) fn skips_plugin(&self, name: &str) -> bool {
        self.staged.lock().skipped_plugins.contains(name)
    }

    /// The base with the writes so far.
    pub(crate) fn view(&self) -> Arc<View> {
        self.staged.lock().view.clone()
    }

    /// Applies `writes` as the log would, and returns the object that each has left.
    ///
    /// # Errors
    /// The index of a write whose condition fails.
    pub(crate) fn stage(
        &self,
        mut writes: Vec<Write>,
    ) -> Result<Vec<Arc<Object>>, (usize, Refusal)> {
        let mut staged = self.staged.lock();
        let before = staged.view.clone();
        let keys: Vec<Key> = writes.iter().map(|write| write.key.clone()).collect();
        for write in &mut writes {
            if let (Condition::Absent, Change::Put(body)) = (write.condition, &mut write.change) {
                // The first objects of a namespace come without one.
                let new = || Identity::new(Uid::derive(&rt::unique().to_le_bytes()), before.time());
                staged.identities.insert(write.key.clone(), *body.identity.get_or_insert_with(new));
            }
        }
        let after = preview_above(&before, self.floor, writes)
            .map_err(|(write, refusal)| (write as usize, refusal))?;

        let objects = keys.iter().filter_map(|key| after.get_key(key).or(before.get_key(key)));
        let objects = objects.cloned().collect();
        staged.keys.extend(keys);
        staged.view = Arc::new(after);
        Ok(objects)
    }

    /// One write for each key, on the condition that the object is still that of the base. So
    /// several charges of one quota become one write.
    pub(crate) fn writes(&self) -> Vec<Write> {
        let Staged { view, keys, identities, .. } = &*self.staged.lock();
        // Nothing is created in a namespace whose deletion has begun meanwhile.
        let namespaces = keys.iter().filter(|key| !key.namespace.is_empty());
        let namespaces = namespaces.map(|key| Key::new("namespaces", "", &key.namespace));

        let mut seen = BTreeSet::new();
        let keys = keys.iter().cloned().chain(namespaces).filter(|key| seen.insert(key.clone()));
        keys.filter_map(|key| self.difference(key, view, identities)).collect()
    }

    /// Returns the write that takes `key` from the base to `view`, which for an unchanged object
    /// only checks its revision. Returns `None` if neither has the object.
    fn difference(
        &self,
        key: Key,
        view: &View,
        identities: &BTreeMap<Key, Identity>,
    ) -> Option<Write> {
        let old = self.base.get_key(&key);
        let new = view.get_key(&key);
        let change = match (old, new) {
            (None, None) => return None,
            (Some(old), Some(new)) if old.hash == new.hash => Change::Check,
            (Some(_), Some(new)) => Change::Put(new.body()),
            (None, Some(new)) => {
                let identity = identities.get(&key).copied();
                Change::Put(Body { identity, ..new.body() })
            }
            (Some(_), None) => Change::Delete,
        };
        let condition = old.map_or(Condition::Absent, |old| Condition::Revision(old.revision));
        Some(Write { key, condition, change })
    }
}
