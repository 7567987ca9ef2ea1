//! Caches the kinds that a view serves, and their discovery and OpenAPI documents.
//!
//! A change of one CustomResourceDefinition reads only that definition. The kinds of all others
//! are shared with the previous registry, and their OpenAPI documents stay cached.
use crate::http::request::json_line;
use crate::limits::KIND_REGISTRIES_MAX;
use api::kind::Kind;
use api::kinds::apiextensions::custom_resource_definition::names;
use api::kinds::apiextensions::custom_resource_definition::outline::{self, DEFINITIONS};
use api::kinds::registry::KindRegistry;
use api::parts::{self, Choice, Part};
use bytes::Bytes;
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use parking_lot::{Mutex, MutexGuard, RwLock};
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use store::view::{ResourceSubset, View};

/// The kinds of the current view and of recently read past views, most recently built first.
#[derive(Default)]
pub(crate) struct KindCache(RwLock<Vec<Arc<ServedKinds>>>);

/// The kinds for one set of CustomResourceDefinitions.
pub(crate) struct ServedKinds {
    pub kinds: Arc<KindRegistry>,
    /// The revision of the ConfigMap `parts`, which switches the kinds of `metrics.k8s.io`.
    parts: Option<Revision>,
    definitions: ResourceSubset,
    /// The kinds of each definition by its revision, which belongs to one change of one object.
    by_revision: BTreeMap<Revision, Arc<[Arc<Kind>]>>,
    /// Documents by name. The next registry takes or frees them.
    documents: Mutex<BTreeMap<String, Document>>,
}

struct Document {
    /// The group version that it describes, or `None` if it depends on all kinds.
    group_version: Option<(String, String)>,
    bytes: Bytes,
}

impl KindCache {
    /// Returns the kinds of `view`. `has_source` says whether the server can read resource usage.
    pub(crate) fn of_view(&self, view: &View, has_source: bool) -> Arc<ServedKinds> {
        static PARTS: LazyLock<Key> = LazyLock::new(parts::key);
        let parts = view.get_key(&PARTS);
        let find = |cached: &[Arc<ServedKinds>]| {
            cached.iter().find(|served| served.is_for(view, parts)).cloned()
        };
        if let Some(known) = find(&self.0.read()) {
            return known;
        }

        // Building under the lock lets concurrent requests share one result.
        let mut cached = self.0.write();
        if let Some(known) = find(&cached) {
            return known;
        }
        let made = Arc::new(ServedKinds::new(view, parts, has_source, &cached));
        if let Some(previous) = cached.first() {
            made.take_documents(previous);
        }
        cached.insert(0, made.clone());
        cached.truncate(KIND_REGISTRIES_MAX);
        made
    }
}

impl ServedKinds {
    fn new(
        view: &View,
        parts: Option<&Arc<Object>>,
        has_source: bool,
        others: &[Arc<Self>],
    ) -> Self {
        let mut kinds = Vec::new();
        let mut by_revision = BTreeMap::new();
        for definition in view.list(DEFINITIONS, None) {
            let known = others.iter().find_map(|other| other.by_revision.get(&definition.revision));
            let own = known.cloned().unwrap_or_else(|| kinds_of(definition));
            kinds.extend(own.iter().cloned());
            by_revision.insert(definition.revision, own);
        }
        if has_source && Part::Metrics.choice(parts) == Choice::Builtin {
            static USAGE: LazyLock<Vec<Arc<Kind>>> =
                LazyLock::new(|| api::usage::kinds().into_iter().map(Arc::new).collect());
            kinds.retain(|kind| &*kind.group != api::usage::GROUP);
            kinds.extend(USAGE.iter().cloned());
        }
        static HISTORY: LazyLock<Vec<Arc<Kind>>> =
            LazyLock::new(|| api::history::kinds().into_iter().map(Arc::new).collect());
        kinds.retain(|kind| &*kind.group != api::history::GROUP);
        kinds.extend(HISTORY.iter().cloned());
        Self {
            kinds: Arc::new(KindRegistry::new(kinds)),
            parts: parts.map(|parts| parts.revision),
            definitions: view.part(&[DEFINITIONS]),
            by_revision,
            documents: Mutex::default(),
        }
    }

    /// Takes constant time for the views that follow the one that the kinds were built from.
    fn is_for(&self, view: &View, parts: Option<&Arc<Object>>) -> bool {
        // A view that was rebuilt from the log shares no memory with the others.
        let has_same_revisions = || {
            let mut definitions = view.list(DEFINITIONS, None);
            view.count(DEFINITIONS, None) == self.by_revision.len()
                && definitions.all(|definition| self.by_revision.contains_key(&definition.revision))
        };
        self.parts == parts.map(|parts| parts.revision)
            && (self.definitions.is_current(view) || has_same_revisions())
    }

    /// Keeps the documents of `previous` whose group versions are unchanged, and frees the others.
    fn take_documents(&self, previous: &Self) {
        let mut documents = std::mem::take(&mut *previous.documents());
        documents.retain(|_, document| {
            document.group_version.as_ref().is_some_and(|(group, version)| {
                let old = previous.kinds.by_group_version(group, version).map(Arc::as_ptr);
                old.eq(self.kinds.by_group_version(group, version).map(Arc::as_ptr))
            })
        });
        *self.documents() = documents;
    }

    fn documents(&self) -> MutexGuard<'_, BTreeMap<String, Document>> {
        self.documents.lock()
    }

    /// Returns the document `name`, which depends on all kinds, building it on first use.
    pub(crate) fn cached_bytes(
        &self,
        name: &str,
        make: impl FnOnce() -> Option<Bytes>,
    ) -> Option<Bytes> {
        self.cached(name, || Some(Document { group_version: None, bytes: make()? }))
    }

    /// Returns the OpenAPI v3 document of a group version, or `None` if that is not served.
    pub(crate) fn openapi_v3(&self, group: &str, version: &str) -> Option<Bytes> {
        self.cached(&format!("/openapi/v3/{group}/{version}"), || {
            let bytes = json_line(&api::openapi::document(&self.kinds, group, version)?);
            Some(Document { group_version: Some((group.into(), version.into())), bytes })
        })
    }

    fn cached(&self, name: &str, make: impl FnOnce() -> Option<Document>) -> Option<Bytes> {
        if let Some(known) = self.documents().get(name) {
            return Some(known.bytes.clone());
        }
        // Building can be slow, so do it without the lock. If two requests race, the first result
        // is kept.
        let made = make()?;
        Some(self.documents().entry(name.to_owned()).or_insert(made).bytes.clone())
    }
}

/// A definition whose names conflict is not established, and has no kinds.
fn kinds_of(definition: &Object) -> Arc<[Arc<Kind>]> {
    if !names::established(&outline::names_and_status(definition)) {
        return Arc::new([]);
    }
    api::kinds::custom::from_object(definition).into_iter().map(Arc::new).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::Member;
    use model::command::{Change, Condition, Write};
    use model::object::Body;
    use model::object::facet::Facet;
    use serde_json::{Value, json};

    fn definition(group: &str, field: &str) -> Value {
        let schema = json!({"type": "object", "properties": {field: {"type": "string"}}});
        json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": format!("boats.{group}")},
            "spec": {
                "group": group, "names": {"plural": "boats", "kind": "Boat"},
                "versions": [{"name": "v1", "served": true, "schema": {"openAPIV3Schema": schema}}],
            },
            "status": {"conditions": [{"type": "Established", "status": "True"}]},
        })
    }

    async fn put(member: &Member, group: &str, body: Body) -> Arc<View> {
        let key = Key::new(DEFINITIONS, "", &format!("boats.{group}"));
        let condition =
            member.view().get_key(&key).map_or(Condition::Absent, |_| Condition::Exists);
        let writes = vec![Write { key, condition, change: Change::Put(body) }];
        member.submit(store::testing::command(rt::unique(), writes)).await.expect("it is written");
        member.view()
    }

    async fn define(member: &Member, group: &str, field: &str) -> Arc<View> {
        let body = api::kinds::body(DEFINITIONS, &definition(group, field)).expect("a body");
        put(member, group, body).await
    }

    fn has_field(served: &ServedKinds, group: &str, field: &str) -> bool {
        let document = served.openapi_v3(group, "v1").expect("the group is served");
        String::from_utf8_lossy(&document).contains(field)
    }

    #[tokio::test]
    async fn a_changed_definition_keeps_the_kinds_and_documents_of_the_others() {
        let member = Member::standalone();
        let cache = KindCache::default();
        define(&member, "a.dev", "masts").await;
        let past = define(&member, "b.dev", "masts").await;
        let old = cache.of_view(&past, false);
        let document = old.openapi_v3("a.dev", "v1").expect("a document");
        assert!(has_field(&old, "b.dev", "masts"));

        let new = cache.of_view(&*define(&member, "b.dev", "sails").await, false);
        let kind = |served: &ServedKinds| served.kinds.get("a.dev", "v1", "boats").map(Arc::as_ptr);
        assert_eq!(kind(&old), kind(&new));
        assert_eq!(new.openapi_v3("a.dev", "v1").expect("a document").as_ptr(), document.as_ptr());
        assert!(has_field(&new, "b.dev", "sails"));
        assert!(old.documents().is_empty());

        assert!(Arc::ptr_eq(&old, &cache.of_view(&past, false)), "past views stay cached");
        assert!(has_field(&old, "b.dev", "masts"));
    }

    #[tokio::test]
    async fn a_definition_from_an_old_log_is_served_without_an_outline() {
        let body = Body::new(&definition("a.dev", "masts"), Facet::default()).expect("a body");
        let view = put(&Member::standalone(), "a.dev", body).await;
        assert!(has_field(&KindCache::default().of_view(&view, false), "a.dev", "masts"));
    }
}
