//! DeviceClass: selects and configures devices for dynamic resource allocation.
use crate::kinds::strategy::Strategy;
use crate::unstructured::{items, text};
use crate::validation::checks::{child_path, validate_driver_name};
use crate::validation::errors::FieldErrors;
use serde_json::Value;

pub const STRATEGY: Strategy = Strategy {
    resource: "deviceclasses.resource.k8s.io",
    validate: |_, object, errors| validate(&object["spec"], errors),
    generation: true,
    ..Strategy::NONE
};

/// The maximum length of the lists in a claim.
pub(crate) const LIST_MAX: usize = 32;
const EXPRESSION_BYTES_MAX: usize = 10 * 1024;

fn validate(spec: &Value, errors: &mut FieldErrors) {
    validate_selectors(spec, "spec", errors);
    for (index, config) in bounded_items(spec, "config", "spec", LIST_MAX, errors) {
        validate_opaque_config(config, &format!("spec.config[{index}]"), errors);
    }
}

/// Checks the length of a list field and returns its items.
pub(crate) fn bounded_items<'a>(
    value: &'a Value,
    field: &str,
    path: &str,
    max: usize,
    errors: &mut FieldErrors,
) -> core::iter::Enumerate<core::slice::Iter<'a, Value>> {
    let list = items(value, field);
    if list.len() > max {
        errors.too_many(child_path(path, field), list.len() as u64, max as u64);
    }
    list.iter().enumerate()
}

pub(crate) fn validate_selectors(value: &Value, path: &str, errors: &mut FieldErrors) {
    for (index, selector) in bounded_items(value, "selectors", path, LIST_MAX, errors) {
        let path = format!("{path}.selectors[{index}].cel");
        if selector["cel"].is_object() {
            if text(&selector["cel"], "expression").len() > EXPRESSION_BYTES_MAX {
                errors.too_long(child_path(&path, "expression"), EXPRESSION_BYTES_MAX);
            }
        } else {
            errors.required(path, "");
        }
    }
}

pub(crate) fn validate_opaque_config(config: &Value, path: &str, errors: &mut FieldErrors) {
    let opaque = &config["opaque"];
    let path = child_path(path, "opaque");
    if !opaque.is_object() {
        errors.required(path, "");
        return;
    }
    validate_driver(opaque, &path, errors);
    if opaque["parameters"].is_null() {
        errors.required(child_path(&path, "parameters"), "");
    }
}

pub(crate) fn validate_driver(value: &Value, path: &str, errors: &mut FieldErrors) {
    let name = text(value, "driver");
    validate_driver_name(name, &child_path(path, "driver"), errors);
}
