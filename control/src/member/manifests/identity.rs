//! Tells which object a document of a manifest describes.
use api::kinds::registry::KindRegistry;
use model::object::key::Key;
use serde::Deserialize;
use serde_json::Value;

/// Names an object like `Deployment.apps shop/web`. Returns `None` if it lacks a kind or a name,
/// which the Transaction then reports.
pub(super) fn identity_of(object: &Value) -> Option<String> {
    let ManifestHead { api_version, kind, metadata } = ManifestHead::deserialize(object).ok()?;
    let group = api_version.split_once('/').map(|(group, _)| format!(".{group}"));
    let namespace = metadata.namespace.filter(|name| !matches!(&**name, "" | "default"));
    let namespace = namespace.map(|name| name + "/");
    let group = group.unwrap_or_default();
    let namespace = namespace.unwrap_or_default();
    Some(format!("{kind}{group} {namespace}{}", metadata.name))
}

/// Returns `None` for an object that the Transaction will refuse, or whose kind it defines.
pub(super) fn key_of(kinds: &KindRegistry, object: &Value) -> Option<Key> {
    let ManifestHead { api_version, kind, metadata } = ManifestHead::deserialize(object).ok()?;
    let kind = kinds.by_api_version(&api_version, &kind)?;
    let namespace =
        metadata.namespace.as_deref().filter(|name| !name.is_empty()).unwrap_or("default");
    Some(Key::new(&kind.resource, if kind.namespaced { namespace } else { "" }, &metadata.name))
}

/// The fields that identify an object of any kind.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ManifestHead {
    api_version: String,
    kind: String,
    metadata: ManifestName,
}

#[derive(Deserialize)]
struct ManifestName {
    name: String,
    namespace: Option<String>,
}
