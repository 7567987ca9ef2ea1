//! ResourceSlice: the devices that a driver offers in a pool.
use crate::kinds::core::pod;
use crate::kinds::resource::device_class;
use crate::kinds::resource::device_class::LIST_MAX;
use crate::kinds::selectable_fields::SelectableField;
use crate::kinds::strategy::Strategy;
use crate::unstructured::{items, text};
use crate::validation::checks::{
    child_path, entries, immutable, invalid_each, number, require_name, require_text,
};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::Value;
use std::collections::BTreeSet;

pub const STRATEGY: Strategy = Strategy {
    resource: "resourceslices.resource.k8s.io",
    validate: |_, object, errors| validate(&object["spec"], errors),
    validate_update: |_, old, new, errors| validate_update(&old["spec"], &new["spec"], errors),
    selectable_fields: &[SelectableField::at("spec.driver"), SelectableField::at("spec.nodeName")],
    generation: true,
    ..Strategy::NONE
};

const DEVICES_MAX: usize = 128;

fn validate(spec: &Value, errors: &mut FieldErrors) {
    let path = "spec";
    device_class::validate_driver(spec, path, errors);
    validate_pool(&spec["pool"], errors);
    let mut set = Vec::new();
    let node = text(spec, "nodeName");
    if !node.is_empty() {
        set.push("`nodeName`");
        invalid_each("spec.nodeName", node, names::subdomain(node), errors);
    }
    if spec["nodeSelector"].is_object() {
        set.push("`nodeSelector`");
        pod::affinity::validate_node_selector(&spec["nodeSelector"], "spec.nodeSelector", errors);
        let terms = &spec["nodeSelector"]["nodeSelectorTerms"];
        if items(&spec["nodeSelector"], "nodeSelectorTerms").len() != 1 {
            let detail = "must have exactly one node selector term";
            errors.invalid("spec.nodeSelector.nodeSelectorTerms", terms, detail);
        }
    }
    for (field, shown) in
        [("allNodes", "`allNodes`"), ("perDeviceNodeSelection", "`perDeviceNodeSelection`")]
    {
        if spec[field] == true {
            set.push(shown);
        }
    }
    let one = "exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is \
        required";
    match set.len() {
        0 => errors.required(path, one),
        1 => {}
        _ => {
            let shown = format!("{{{}}}", set.join(", "));
            errors.invalid_text(path, &shown, &format!("{one}, but multiple fields are set"));
        }
    }
    let mut seen = BTreeSet::new();
    for (index, device) in device_class::bounded_items(spec, "devices", path, DEVICES_MAX, errors) {
        let path = format!("spec.devices[{index}]");
        require_name(device, "name", &path, names::label, errors);
        if !seen.insert(text(device, "name")) {
            errors.duplicate(child_path(&path, "name"), &text(device, "name").into());
        }
        validate_attributes(device, &path, errors);
    }
}

fn validate_pool(pool: &Value, errors: &mut FieldErrors) {
    let path = "spec.pool";
    let name = require_text(pool, "name", path, errors);
    if !name.is_empty() {
        for part in name.split('/') {
            invalid_each("spec.pool.name", part, names::subdomain(part), errors);
        }
    }
    let count = number(pool, "resourceSliceCount");
    let generation = number(pool, "generation");
    if count <= 0 {
        errors.invalid(
            child_path(path, "resourceSliceCount"),
            &count.into(),
            "must be greater than zero",
        );
    }
    if generation < 0 {
        let detail = "must be greater than or equal to zero";
        errors.invalid(child_path(path, "generation"), &generation.into(), detail);
    }
}

fn validate_attributes(device: &Value, path: &str, errors: &mut FieldErrors) {
    for (key, attribute) in entries(device, "attributes") {
        let path = format!("{path}.attributes[{key}]");
        match attribute.as_object().map_or(0, serde_json::Map::len) {
            0 => errors.required(path, "exactly one value must be specified"),
            1 => {}
            _ => errors.invalid(path, attribute, "exactly one value must be specified"),
        }
    }
    let count = entries(device, "attributes").count() + entries(device, "capacity").count();
    if count > device_class::LIST_MAX {
        let detail =
            format!("the total number of attributes and capacities must not exceed {LIST_MAX}");
        errors.invalid(path, &count.into(), &detail);
    }
}

fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    immutable(&old["pool"]["name"], &new["pool"]["name"], "spec.pool.name", errors);
    for field in ["driver", "nodeName"] {
        immutable(&old[field], &new[field], &child_path("spec", field), errors);
    }
}
