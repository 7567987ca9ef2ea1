//! The fields of a pod that the `/resize` subresource changes (KEP-1287). `update.rs` validates the
//! change.
use crate::kinds::strategy::copy_field;
use serde_json::Value;

/// Copies `resources` and `resizePolicy` of each container from the requested spec. If the
/// container names differ, copies the whole list, which validation rejects.
pub(super) fn copy_resources(requested: &Value, spec: &mut Value) {
    // Validation refuses a change, which must not be dropped silently.
    copy_field(requested, spec, "resources");
    for list in ["containers", "initContainers"] {
        if !names(spec, list).eq(names(requested, list)) {
            copy_field(requested, spec, list);
            continue;
        }
        let containers = spec.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten();
        for (container, requested) in
            containers.zip(requested[list].as_array().into_iter().flatten())
        {
            copy_field(requested, container, "resources");
            copy_field(requested, container, "resizePolicy");
        }
    }
}

fn names<'a>(spec: &'a Value, list: &str) -> impl Iterator<Item = &'a Value> {
    spec[list].as_array().into_iter().flatten().map(|container| &container["name"])
}
