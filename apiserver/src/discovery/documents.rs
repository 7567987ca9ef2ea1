//! The discovery and OpenAPI documents of an aggregated API server, as a member last fetched them.
//!
//! Discovery is decoded into types and encoded again, because one field of a wrong type would make
//! clients refuse the document of the whole cluster.
use api::openapi::aggregated::Excerpt;
use bytes::Bytes;
use hyper::header::HeaderValue;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Default, PartialEq)]
pub(crate) struct Documents {
    /// `None` before the first valid discovery document.
    pub resources: Option<Arc<Vec<Resource>>>,
    /// Whether the last check has confirmed `resources`.
    pub is_current: bool,
    pub openapi_v2: Option<Tagged<Arc<Excerpt>>>,
    pub openapi_v3: Option<Tagged<Bytes>>,
}

/// A document, and the server's ETag for it.
#[derive(Clone, PartialEq)]
pub(crate) struct Tagged<T> {
    pub content: T,
    pub etag: Option<HeaderValue>,
}

/// An `APIResource`. Go encodes an empty list as null.
#[derive(Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Resource {
    pub name: String,
    singular_name: String,
    pub namespaced: bool,
    group: String,
    version: String,
    pub kind: String,
    verbs: Option<Vec<String>>,
    short_names: Option<Vec<String>>,
    categories: Option<Vec<String>>,
}

impl Resource {
    /// Decodes an `APIResourceList`; `None` if it is malformed.
    pub(crate) fn list(json: &[u8]) -> Option<Vec<Self>> {
        #[derive(Deserialize)]
        struct List {
            #[serde(rename = "groupVersion")]
            _group_version: String,
            resources: Option<Vec<Resource>>,
        }

        Some(serde_json::from_slice::<List>(json).ok()?.resources.unwrap_or_default())
    }

    pub(crate) fn has(&self, verb: &str) -> bool {
        self.verbs.iter().flatten().any(|known| known == verb)
    }

    fn scope(&self) -> &'static str {
        if self.namespaced { "Namespaced" } else { "Cluster" }
    }
}

impl Documents {
    /// The resources in the format of aggregated discovery.
    pub(crate) fn aggregated_resources(&self) -> Vec<Value> {
        let mut entries: BTreeMap<&str, Value> = BTreeMap::new();
        for resource in self.resources.iter().flat_map(|resources| resources.iter()) {
            let Resource { name, group, version, kind, .. } = resource;
            let kind = json!({"group": group, "version": version, "kind": kind});
            let verbs = json!(resource.verbs.as_deref().unwrap_or_default());
            let (name, subresource) = name.split_once('/').unwrap_or((name, ""));

            // A subresource can lack its parent, as custom metrics do.
            let entry = entries.entry(name).or_insert_with(|| {
                json!({
                    "resource": name, "singularResource": "", "scope": resource.scope(),
                    "responseKind": {"group": "", "version": "", "kind": ""},
                    "verbs": [], "subresources": [],
                })
            });
            if subresource.is_empty() {
                entry["responseKind"] = kind;
                entry["verbs"] = verbs;
                entry["singularResource"] = json!(resource.singular_name);
                entry["shortNames"] = json!(resource.short_names.as_deref().unwrap_or_default());
                entry["categories"] = json!(resource.categories.as_deref().unwrap_or_default());
            } else if let Some(list) = entry["subresources"].as_array_mut() {
                list.push(
                    json!({"subresource": subresource, "responseKind": kind, "verbs": verbs}),
                );
            }
        }
        entries.into_values().collect()
    }
}
