//! Everything that discovery and OpenAPI describe: the served kinds, and the group versions of
//! aggregated API servers. It caches the merged documents.
//!
//! A change of one definition keeps the kinds of all others, and the OpenAPI v3 documents of other
//! group versions. The v2 document has all kinds, so the next request for it builds it again.
use crate::discovery::documents::Documents;
use crate::discovery::routes::{RemoteApi, Routes};
use crate::discovery::served_kinds::ServedKinds;
use crate::http::request::json_line;
use api::kinds::apiregistration::api_service::{BUILTIN_GROUPS, CUSTOM_PRIORITIES};
use api::kinds::version_order;
use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::Value;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) struct Catalog {
    pub served: Arc<ServedKinds>,
    pub remote: Vec<(Arc<RemoteApi>, Arc<Documents>)>,
    merged: Mutex<BTreeMap<String, Bytes>>,
}

/// The newest catalog, if it has aggregated API servers.
#[derive(Default)]
pub(crate) struct CatalogCache(Mutex<Option<Arc<Catalog>>>);

impl CatalogCache {
    pub(crate) fn current(&self, served: Arc<ServedKinds>, routes: &Routes) -> Arc<Catalog> {
        let remote = routes.delegated().map(|api| (api.clone(), api.shared.documents())).collect();
        let new = Arc::new(Catalog { remote, ..Catalog::local(served) });

        let mut cached = self.0.lock();
        if let Some(known) = cached.as_ref().filter(|known| known.has_same_sources(&new)) {
            return known.clone();
        }
        *cached = (!new.remote.is_empty()).then(|| new.clone());
        new
    }
}

impl Catalog {
    /// A catalog without aggregated API servers.
    pub(crate) fn local(served: Arc<ServedKinds>) -> Self {
        Self { served, remote: Vec::new(), merged: Mutex::default() }
    }

    /// The groups by priority, then by name.
    pub(crate) fn groups(&self) -> Vec<&str> {
        let mut priorities: BTreeMap<&str, i64> = BTreeMap::new();
        let local =
            self.served.kinds.groups().into_iter().map(|group| (group, CUSTOM_PRIORITIES.0));
        let remote = self.remote.iter().map(|(api, _)| (&*api.group, api.group_priority));
        for (group, priority) in local.chain(remote) {
            let builtin = BUILTIN_GROUPS.iter().find(|(known, _)| *known == group);
            let highest = priorities.entry(group).or_default();
            *highest = builtin.map_or(priority, |(_, priority)| *priority).max(*highest);
        }

        let position = |group: &str| BUILTIN_GROUPS.iter().position(|(known, _)| *known == group);
        let mut groups: Vec<&str> = priorities.keys().copied().collect();
        groups.sort_by_key(|group| (Reverse(priorities[group]), position(group)));
        groups
    }

    /// The versions of `group` by priority, then the most stable and newest first.
    pub(crate) fn versions(&self, group: &str) -> Vec<&str> {
        let local = self.served.kinds.versions(group).into_iter();
        let local = local.filter(|version| self.remote(group, version).is_none());
        let remote = self.remote.iter().filter(|(api, _)| api.group == group);
        let mut versions: Vec<(i64, &str)> = local
            .map(|version| (CUSTOM_PRIORITIES.1, version))
            .chain(remote.map(|(api, _)| (api.version_priority, &*api.version)))
            .collect();
        versions.sort_by(|a, b| b.0.cmp(&a.0).then_with(|| version_order::compare(a.1, b.1)));
        versions.into_iter().map(|(_, version)| version).collect()
    }

    /// The entry of a group version that an aggregated API server has.
    pub(crate) fn remote(
        &self,
        group: &str,
        version: &str,
    ) -> Option<&(Arc<RemoteApi>, Arc<Documents>)> {
        self.remote.iter().find(|(api, _)| api.group == group && api.version == version)
    }

    /// Returns the JSON document `name`, building it on first use.
    pub(crate) fn document(&self, name: &str, make: impl FnOnce() -> Value) -> Option<Bytes> {
        self.cached_bytes(name, || Some(json_line(&make())))
    }

    /// As `document`, for any format.
    pub(crate) fn cached_bytes(
        &self,
        name: &str,
        make: impl FnOnce() -> Option<Bytes>,
    ) -> Option<Bytes> {
        if self.remote.is_empty() {
            return self.served.cached_bytes(name, make);
        }
        let merged = || self.merged.lock();
        if let Some(known) = merged().get(name) {
            return Some(known.clone());
        }
        let made = make()?;
        merged().insert(name.into(), made.clone());
        Some(made)
    }

    fn has_same_sources(&self, other: &Self) -> bool {
        let addresses = |(api, documents): &(_, _)| (Arc::as_ptr(api), Arc::as_ptr(documents));
        Arc::ptr_eq(&self.served, &other.served)
            && self.remote.iter().map(addresses).eq(other.remote.iter().map(addresses))
    }
}
