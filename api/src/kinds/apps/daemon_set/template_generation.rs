//! Counts the changes of a DaemonSet's template. In Kubernetes this is an internal field, which
//! apps/v1 shows as an annotation. An update changes the annotation only by changing the template.
use serde_json::{Value, json};

pub const ANNOTATION: &str = "deprecated.daemonset.template.generation";

/// A new DaemonSet starts at 1 or at the client's value; an update keeps the stored value.
pub(super) fn reset(old: Option<&Value>, new: &mut Value) {
    let generation = read(old.unwrap_or(new)).max(1);
    write(new, generation);
}

/// Increments the generation if the template changed.
pub(super) fn increment(old: &Value, new: &mut Value) {
    if old["spec"]["template"] != new["spec"]["template"] {
        write(new, read(old).max(1).saturating_add(1));
    }
}

/// Returns 0 if the annotation is missing or not a number.
fn read(value: &Value) -> i64 {
    let annotation =
        value.pointer("/metadata/annotations").and_then(|annotations| annotations.get(ANNOTATION));
    annotation.and_then(Value::as_str).and_then(|text| text.parse().ok()).unwrap_or(0)
}

fn write(value: &mut Value, generation: i64) {
    let Some(meta) = value.get_mut("metadata").and_then(Value::as_object_mut) else { return };
    let annotations = meta.entry("annotations").or_insert_with(|| json!({}));
    if !annotations.is_object() {
        *annotations = json!({});
    }
    annotations[ANNOTATION] = generation.to_string().into();
}
