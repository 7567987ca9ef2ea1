//! Passes the newest view from its one writer, the state machine, to many readers.
//!
//! Nearly every request reads the view, so no lock protects it: with `ArcSwap`, a reader never
//! waits for the writer, nor the writer for a reader. A view is immutable, so a reader may keep it
//! while later views are published.
use crate::view::View;
use arc_swap::ArcSwap;
use std::sync::Arc;

/// Holds the newest view. The default holds an empty view.
#[derive(Debug, Default)]
pub struct Published {
    newest: ArcSwap<View>,
}

impl Published {
    /// Returns the newest view.
    #[must_use]
    pub fn view(&self) -> Arc<View> {
        self.newest.load_full()
    }

    /// Replaces the newest view. There must be only one writer, because a second one could replace
    /// a view with an older one.
    pub fn publish(&self, view: View) {
        self.newest.store(Arc::new(view));
    }
}
