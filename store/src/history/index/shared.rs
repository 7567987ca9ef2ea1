//! The state of a history index in memory.
use crate::base_snapshot::BasePosition;
use crate::history::index::queue::Queue;
use crate::history::index::rows;
use crate::history::index::storage::{IndexError, IndexStore};
use crate::history::query::Scope;
use crate::view::View;
use model::revision::Revision;
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;

/// What the state machine, the indexer and the readers share.
pub(crate) struct Index {
    pub(super) store: Arc<dyn IndexStore>,
    queue: Mutex<Queue>,
    shared: Mutex<SharedState>,
}

#[derive(Default)]
pub(super) struct SharedState {
    pub(super) coverage: Option<Coverage>,
    /// A counter that grows before rows are deleted, so that a concurrent read does not take them
    /// for absent.
    pub(super) epoch: u64,
    /// A reader has found that the index must be rebuilt.
    pub(super) damage: Option<IndexError>,
    /// Views that were expensive to build, most recently built first.
    pub(super) built: Vec<BuiltView>,
    pub(super) answers: u64,
    pub(super) failures: u64,
}

impl Index {
    pub(super) fn new(store: Arc<dyn IndexStore>) -> Self {
        Self { store, queue: Mutex::default(), shared: Mutex::default() }
    }

    pub(super) fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock()
    }

    pub(super) fn shared(&self) -> MutexGuard<'_, SharedState> {
        self.shared.lock()
    }
}

/// The part of the history that readers may look up. The store may have later rows too.
#[derive(Clone)]
pub(crate) struct Coverage {
    /// The state before the first indexed entry; `None` for the empty state.
    pub(super) base: Option<BasePosition>,
    /// The view after the last covered entry.
    pub(crate) view: View,
}

impl Coverage {
    /// The revision before the first covered change.
    pub(crate) fn after(&self) -> Revision {
        self.base.map_or(Revision(0), |base| base.revision)
    }

    pub(crate) fn has(&self, revision: Revision) -> bool {
        self.after() < revision && revision <= self.view.revision
    }

    pub(super) fn first_index(&self) -> u64 {
        rows::first_index(self.base)
    }
}

/// A view that is exact for the objects in `scopes`. A client often reads it again, or a near one.
pub(super) struct BuiltView {
    pub(super) scopes: Vec<Scope>,
    pub(super) view: View,
}
