//! Builds OpenAPI documents from the kinds and their schemas: one v3 document per group version,
//! and one v2 document for all groups. The API server serves and caches them.
pub mod aggregated;
mod gnostic;
mod paths;
mod schemas;
mod v2;

use crate::kind::{Kind, Schema};
use crate::kinds::registry::KindRegistry;
use serde_json::{Map, Value, json};

/// Builds `GET /openapi/v3`. Each URL contains a content hash, so clients may cache the document
/// forever.
#[must_use]
pub fn index(kinds: &KindRegistry) -> Value {
    let mut paths = Map::new();
    for group in kinds.groups() {
        for version in kinds.versions(group) {
            let path = paths::root(group, version);
            let path = path.trim_start_matches('/');
            let url = format!("/openapi/v3/{path}?hash={}", hash(kinds, group, version));
            paths.insert(path.to_owned(), json!({ "serverRelativeURL": url }));
        }
    }
    json!({ "paths": paths })
}

/// Builds `GET /openapi/v3/apis/GROUP/VERSION`, which is several hundred kilobytes for the core
/// group. Returns `None` if the group version is not served.
#[must_use]
pub fn document(kinds: &KindRegistry, group: &str, version: &str) -> Option<Value> {
    let own: Vec<&Kind> = kinds.by_group_version(group, version).map(|kind| &**kind).collect();
    if own.is_empty() {
        return None;
    }
    let mut paths = Map::new();
    for kind in &own {
        paths::add_kind(kind, &mut paths);
    }
    Some(json!({
        "openapi": "3.0.0",
        "info": {"title": "Kubernetes", "version": "v1.36.0"},
        "paths": paths,
        "components": {"schemas": schemas::collect(&own)},
    }))
}

/// `GET /openapi/v2`: all groups in one document.
#[must_use]
pub fn document_v2(kinds: &KindRegistry) -> Value {
    let all: Vec<&Kind> = kinds.iter().map(|kind| &**kind).collect();
    let versions = kinds
        .groups()
        .into_iter()
        .flat_map(|group| kinds.versions(group).into_iter().map(move |version| (group, version)));
    v2::from_v3(versions.filter_map(|(group, version)| document(kinds, group, version)), &all)
}

/// Encodes the v2 document as `com.github.proto-openapi.spec.v2`.
#[must_use]
pub fn protobuf_v2(document: &Value) -> Vec<u8> {
    gnostic::encode(document)
}

/// Returns the ETag of a group version's document without building the document.
#[must_use]
pub fn hash(kinds: &KindRegistry, group: &str, version: &str) -> String {
    let mut hasher = blake3::Hasher::new();
    hasher.update(env!("CARGO_PKG_VERSION").as_bytes());
    for kind in kinds.by_group_version(group, version) {
        for part in [&kind.group, &kind.version, &kind.kind, &kind.list_kind, &kind.plural] {
            hasher.update(part.as_bytes());
            hasher.update(&[0]);
        }
        match &kind.schema {
            Schema::Message(_) => hasher.update(crate::schema::structure::fingerprint().as_bytes()),
            Schema::Custom(schema) => hasher.update(schema.digest().as_bytes()),
        };
        for subresource in &kind.subresources {
            hasher.update(subresource.name.as_bytes());
        }
        hasher.update(&[u8::from(kind.namespaced)]);
    }
    hasher.finalize().to_hex()[..32].to_uppercase()
}

#[cfg(test)]
mod tests;
