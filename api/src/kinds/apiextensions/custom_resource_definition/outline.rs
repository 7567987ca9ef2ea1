//! Reads a stored CustomResourceDefinition without its schemas, which are nearly all of its bytes.
//!
//! The facet holds the definition's outline: `spec` without the schemas, and `status`. A definition
//! from an old log has no outline, and is read from its own JSON until its next change.
use crate::kinds::selectable_fields::SelectableField;
use model::object::{Object, raw};
use serde_json::{Map, Value, json};

/// The storage resource of definitions. The name of each is the storage resource of its objects.
pub const DEFINITIONS: &str = "customresourcedefinitions.apiextensions.k8s.io";

pub(super) const FIELD: SelectableField = SelectableField::computed("outline", compute);

/// Decodes the field at `path`, which is below `spec` or `status` and outside the schemas. A
/// missing field gives null.
#[must_use]
pub fn field(definition: &Object, path: &[&str]) -> Value {
    raw::get(json(definition), path).and_then(model::json::value).unwrap_or_default()
}

/// Returns the API group, which is the part of the definition's name after the plural.
#[must_use]
pub fn group(definition: &Object) -> &str {
    definition.key.name.split_once('.').map_or("", |(_, group)| group)
}

/// Whether the definition declares `kind` in `group`.
#[must_use]
pub fn declares(definition: &Object, group: &str, kind: &str) -> bool {
    let declared = || raw::get(json(definition), &["spec", "names", "kind"]);
    // A kind has only letters, digits and hyphens, so its JSON has no escapes.
    self::group(definition) == group
        && declared().and_then(|json| json.get(1..json.len() - 1)) == Some(kind.as_bytes())
}

/// Whether the objects of the definition's kind are in namespaces.
#[must_use]
pub fn is_namespaced(definition: &Object) -> bool {
    field(definition, &["spec", "scope"]) == "Namespaced"
}

/// Returns the names of the versions that are served.
#[must_use]
pub fn served_versions(definition: &Object) -> Vec<String> {
    let versions = field(definition, &["spec", "versions"]);
    let served = versions.as_array().into_iter().flatten().filter(|one| one["served"] == true);
    served.filter_map(|version| version["name"].as_str().map(str::to_owned)).collect()
}

/// Lets a decoded definition convert its objects by changing only their `apiVersion`.
pub fn remove_conversion_webhook(definition: &mut Value) {
    crate::unstructured::set(definition, &["spec", "conversion"], json!({"strategy": "None"}));
}

/// Returns `status.acceptedNames`.
#[must_use]
pub fn accepted_names(definition: &Object) -> Value {
    field(definition, &["status", "acceptedNames"])
}

/// Returns a definition that has only `spec.names` and `status`, for the functions of `names`.
#[must_use]
pub fn names_and_status(definition: &Object) -> Value {
    let mut value = json!({"spec": {}});
    value["spec"]["names"] = field(definition, &["spec", "names"]);
    value["status"] = field(definition, &["status"]);
    value
}

fn json(definition: &Object) -> &[u8] {
    definition.facet.field(FIELD.path).map_or(&definition.bytes, str::as_bytes)
}

fn compute(definition: &Value) -> String {
    let versions = definition["spec"]["versions"].as_array().into_iter().flatten();
    let versions = versions.map(|version| without(version, "schema"));
    let mut spec = without(&definition["spec"], "versions");
    spec.insert("versions".into(), versions.collect());
    json!({"spec": spec, "status": definition["status"]}).to_string()
}

fn without(message: &Value, omitted: &str) -> Map<String, Value> {
    let fields = message.as_object().into_iter().flatten().filter(|(name, _)| *name != omitted);
    fields.map(|(name, value)| (name.clone(), value.clone())).collect()
}
