//! API discovery: the legacy documents and the aggregated one (KEP-3352), computed from the
//! catalog.
pub(crate) mod catalog;
pub(crate) mod documents;
pub(crate) mod openapi;
pub(crate) mod routes;
pub(crate) mod served_kinds;

use api::kind::{Kind, Subresource};
use api::kinds::registry::KindRegistry;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use catalog::Catalog;
use serde_json::{Value, json};

/// `GET /api`. `address` is this member's client address; empty if unknown.
#[must_use]
pub fn core_versions(address: &str) -> Value {
    let mut addresses = vec![json!({"clientCIDR": "0.0.0.0/0", "serverAddress": address})];
    addresses.retain(|_| !address.is_empty());
    json!({"kind": "APIVersions", "versions": ["v1"], "serverAddressByClientCIDRs": addresses})
}

/// `GET /apis`.
#[must_use]
pub(crate) fn groups(catalog: &Catalog) -> Value {
    let names = catalog.groups().into_iter().filter(|group| !group.is_empty());
    let groups = names.filter_map(|name| group(catalog, name));
    let groups: Vec<Value> = groups
        .map(|mut group| {
            if let Some(group) = group.as_object_mut() {
                group.remove("kind");
                group.remove("apiVersion");
            }
            group
        })
        .collect();
    json!({"kind": "APIGroupList", "apiVersion": "v1", "groups": groups})
}

/// `GET /apis/GROUP`; `None` if there is no such group.
#[must_use]
pub(crate) fn group(catalog: &Catalog, name: &str) -> Option<Value> {
    let versions: Vec<Value> = catalog
        .versions(name)
        .into_iter()
        .map(|version| json!({"groupVersion": format!("{name}/{version}"), "version": version}))
        .collect();
    let preferred = versions.first()?.clone();
    Some(json!({
        "kind": "APIGroup", "apiVersion": "v1", "name": name, "versions": versions,
        "preferredVersion": preferred,
    }))
}

/// `GET /api/v1`, `GET /apis/GROUP/VERSION`; `None` if the version is not served.
#[must_use]
pub(crate) fn resources(kinds: &KindRegistry, group: &str, version: &str) -> Option<Value> {
    let mut list = Vec::new();
    for kind in kinds.by_group_version(group, version) {
        let mut entry = json!({
            "name": &*kind.plural, "singularName": &*kind.singular, "namespaced": kind.namespaced,
            "kind": &*kind.kind, "verbs": texts(&kind.verbs),
        });
        add_aliases(&mut entry, kind);
        if let Some(hash) = storage_hash(kinds, kind) {
            entry["storageVersionHash"] = hash.into();
        }
        list.push(entry);
        for sub in &kind.subresources {
            let mut entry = json!({
                "name": format!("{}/{}", kind.plural, sub.name), "singularName": "",
                "namespaced": kind.namespaced, "kind": &*sub.kind, "verbs": verbs(sub),
            });
            if (&*sub.group, &*sub.version) != (group, version) {
                entry["group"] = (*sub.group).into();
                entry["version"] = (*sub.version).into();
            }
            list.push(entry);
        }
    }
    let name = if group.is_empty() { version.to_owned() } else { format!("{group}/{version}") };
    (!list.is_empty()).then(|| {
        json!({
            "kind": "APIResourceList", "apiVersion": "v1", "groupVersion": name, "resources": list,
        })
    })
}

/// The `storageVersionHash` of legacy discovery: the first bytes of the SHA-256 of the stored
/// group, version and kind. `None` if the kind is not stored or its storage version is not served.
fn storage_hash(kinds: &KindRegistry, kind: &Kind) -> Option<String> {
    // ComponentStatus can be read but is not stored.
    if !kind.stored() || !kind.has("create") {
        return None;
    }
    let stored = match &kind.stored_in {
        Some(version) => kinds.get(&kind.group, version, &kind.plural)?,
        None if kind.custom() => return None,
        // The first kind registered for a resource is its storage version.
        None => kinds.by_resource(&kind.resource)?,
    };
    let name = format!("{}/{}/{}", stored.group, stored.version, stored.kind);
    let hash = ring::digest::digest(&ring::digest::SHA256, name.as_bytes());
    Some(STANDARD.encode(hash.as_ref().get(..STORAGE_HASH_BYTES)?))
}

const STORAGE_HASH_BYTES: usize = 8;

/// Aggregated discovery of `/api` (`core`) or `/apis`, in `version` of apidiscovery.k8s.io.
#[must_use]
pub(crate) fn aggregated(catalog: &Catalog, core: bool, version: &str) -> Value {
    let mut items = Vec::new();
    for group in catalog.groups().into_iter().filter(|group| group.is_empty() == core) {
        let versions = catalog.versions(group).into_iter();
        let versions: Vec<Value> = versions.map(|one| version_entry(catalog, group, one)).collect();
        let meta = if group.is_empty() {
            json!({"creationTimestamp": null})
        } else {
            json!({"name": group, "creationTimestamp": null})
        };
        items.push(json!({"metadata": meta, "versions": versions}));
    }
    let api_version = format!("apidiscovery.k8s.io/{version}");
    json!({
        "kind": "APIGroupDiscoveryList", "apiVersion": api_version, "metadata": {}, "items": items,
    })
}

fn version_entry(catalog: &Catalog, group: &str, version: &str) -> Value {
    let (is_current, resources) = match catalog.remote(group, version) {
        Some((api, documents)) => {
            (documents.is_current && api.unavailable.is_none(), documents.aggregated_resources())
        }
        None => {
            let kinds = catalog.served.kinds.by_group_version(group, version);
            (true, kinds.map(|kind| entry(kind)).collect())
        }
    };
    let freshness = if is_current { "Current" } else { "Stale" };
    json!({"version": version, "freshness": freshness, "resources": resources})
}

fn entry(kind: &Kind) -> Value {
    // For built-in kinds, Kubernetes omits the group and version if they equal the resource's.
    let response = |group: &str, version: &str, name: &str| {
        let explicit = kind.custom() || (group, version) != (&*kind.group, &*kind.version);
        let (group, version) = if explicit { (group, version) } else { ("", "") };
        json!({"group": group, "version": version, "kind": name})
    };
    let subresources: Vec<Value> = kind
        .subresources
        .iter()
        .map(|sub| {
            json!({
                "subresource": &*sub.name,
                "responseKind": response(&sub.group, &sub.version, &sub.kind), "verbs": verbs(sub),
            })
        })
        .collect();
    let mut entry = json!({
        "resource": &*kind.plural, "responseKind": response(&kind.group, &kind.version, &kind.kind),
        "scope": if kind.namespaced { "Namespaced" } else { "Cluster" },
        "singularResource": &*kind.singular, "verbs": texts(&kind.verbs),
    });
    add_aliases(&mut entry, kind);
    if !subresources.is_empty() {
        entry["subresources"] = subresources.into();
    }
    entry
}

/// HEAD and OPTIONS are not Kubernetes verbs.
fn verbs(sub: &Subresource) -> Vec<&str> {
    texts(&sub.verbs).into_iter().filter(|verb| !matches!(*verb, "head" | "options")).collect()
}

fn add_aliases(entry: &mut Value, kind: &Kind) {
    for (field, list) in [("shortNames", &kind.short_names), ("categories", &kind.categories)] {
        if !list.is_empty() {
            entry[field] = texts(list).into();
        }
    }
}

fn texts(list: &[Box<str>]) -> Vec<&str> {
    list.iter().map(|text| &**text).collect()
}
