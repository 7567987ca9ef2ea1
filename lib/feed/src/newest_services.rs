//! Tracks when a Service of each namespace has changed last.
use api::typed::core_v1::Service;
use model::revision::Revision;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::view::{ResourceSubset, View};

#[derive(Default)]
pub struct NewestServices {
    seen: ResourceSubset,
    seen_revision: Revision,
    by_namespace: BTreeMap<Arc<str>, Revision>,
}

impl NewestServices {
    /// A revision that includes the Services which `namespaces` have in `view`. It takes time only
    /// for the Services that have changed since the last call.
    pub fn revision(&mut self, view: &View, namespaces: &BTreeSet<Arc<str>>) -> Revision {
        if view.revision() > self.seen_revision && !self.seen.is_current(view) {
            self.follow(view);
        }
        let revisions = namespaces.iter().filter_map(|namespace| self.by_namespace.get(namespace));
        revisions.max().copied().unwrap_or_default()
    }

    fn follow(&mut self, view: &View) {
        let services = view.part(&[Service::RESOURCE]);
        for (before, after) in self.seen.diff(&services) {
            let Some(service) = after.or(before) else { continue };
            let namespace = &service.key.namespace;
            let newest = self.by_namespace.entry(namespace.clone()).or_default();
            *newest = service.revision.max(*newest);
            if view.count(Service::RESOURCE, Some(namespace)) == 0 {
                self.by_namespace.remove(namespace);
            }
        }
        self.seen = services;
        self.seen_revision = view.revision();
    }
}
