//! The webhooks and policies of the last view, as far as they concern binds.
use api::admission::bind_review;
use api::admission::configuration::{Configuration, RESOURCES};
use std::sync::Arc;
use store::view::{ResourceSubset, View};

/// Tells which binds admission must see.
#[derive(Clone, Debug, Default)]
pub(crate) struct BindRules {
    /// The objects from which `configuration` was parsed.
    source: ResourceSubset,
    configuration: Arc<Configuration>,
    /// Whether any rule covers binds. A cluster without one pays only for this test.
    has_rule: bool,
}

impl BindRules {
    /// Parses the webhooks and policies that have changed.
    pub(crate) fn follow(&mut self, view: &View) {
        if self.source.is_current(view) {
            return;
        }
        self.source = view.part(&RESOURCES);
        self.configuration = Arc::new(self.configuration.updated(view));
        self.has_rule = bind_review::has_rule(&self.configuration);
    }

    /// Whether the binds of this namespace need a review.
    pub(crate) fn apply_to(&self, view: &View, namespace: &str) -> bool {
        self.has_rule && bind_review::is_needed(&self.configuration, view, namespace)
    }
}
