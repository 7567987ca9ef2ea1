//! Upgrade from client-side to server-side apply, using the last-applied annotation (KEP-555,
//! "Upgrade"). It affects only the manager `kubectl`; a client opts out by using another name.
use crate::server_side_apply::field_set::FieldSet;
use crate::server_side_apply::merge;
use crate::server_side_apply::schema_path::SchemaPath;
use crate::server_side_apply::unowned::strip;
use serde_json::Value;

/// The field manager of `kubectl apply --server-side`.
const KUBECTL: &str = "kubectl";
const ANNOTATION: &str = "kubectl.kubernetes.io/last-applied-configuration";

fn annotation(object: &Value) -> Option<&str> {
    object
        .get("metadata")?
        .get("annotations")?
        .get(ANNOTATION)?
        .as_str()
        .filter(|text| !text.is_empty())
}

/// Returns the fields that `manager` may take without a conflict: those unchanged since the last
/// client-side apply.
pub(super) fn allowed_conflicts(schema: SchemaPath<'_>, live: &Value, manager: &str) -> FieldSet {
    let mut set = FieldSet::default();
    let last = annotation(live).filter(|_| manager == KUBECTL);
    let Some(last) = last.and_then(|text| model::json::value(text.as_bytes())) else { return set };
    if last.get("apiVersion") != live.get("apiVersion") {
        return set;
    }
    merge::collect_fields(schema, &last, &mut set);
    strip(&mut set);
    let differs = merge::compare(schema, &last, live);
    set.difference(&differs.set()).difference(&differs.removed)
}

/// Sets the annotation to `config`, if the object already has the annotation.
pub(super) fn update_annotation(new: &mut Value, config: &Value, manager: &str) {
    if manager != KUBECTL || annotation(new).is_none() {
        return;
    }
    let mut config = config.clone();
    if let Some(annotations) =
        config.pointer_mut("/metadata/annotations").and_then(Value::as_object_mut)
    {
        annotations.remove(ANNOTATION);
    }
    new["metadata"]["annotations"][ANNOTATION] = format!("{config}\n").into();
}
