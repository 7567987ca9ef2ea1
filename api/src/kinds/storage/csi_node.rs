//! CSINode: the CSI drivers that are installed on a node.
use crate::kinds::strategy::Strategy;
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::{items, text};
use crate::validation::checks::{
    child_path, immutable, invalid_each, not_negative, require_text, texts, validate_driver_name,
};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::Value;
use std::collections::BTreeSet;

pub const STRATEGY: Strategy = Strategy {
    resource: "csinodes.storage.k8s.io",
    validate: |_, object, errors| validate(&object["spec"], errors),
    validate_update: |_, old, new, errors| validate_update(&old["spec"], &new["spec"], errors),
    columns: COLUMNS,
    unconditional_update: false,
    ..Strategy::NONE
};

/// The annotation of a Node with its id at each driver, as a JSON object.
pub const NODE_IDS: &str = "csi.volume.kubernetes.io/nodeid";

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::integer("Drivers", "The number of CSI drivers on the node.", |object| {
        cells::count(&object["spec"]["drivers"])
    }),
    Column::AGE,
];

const NODE_ID_BYTES_MAX: usize = 256;

fn validate(spec: &Value, errors: &mut FieldErrors) {
    let mut seen = BTreeSet::new();
    for (index, driver) in items(spec, "drivers").iter().enumerate() {
        let path = format!("spec.drivers[{index}]");
        let name = text(driver, "name");
        validate_driver_name(name, &child_path(&path, "name"), errors);
        let id = require_text(driver, "nodeID", &path, errors);
        if id.len() > NODE_ID_BYTES_MAX {
            let detail = format!("must be {NODE_ID_BYTES_MAX} characters or less");
            errors.invalid_text(child_path(&path, "nodeID"), id, &detail);
        }
        not_negative(&driver["allocatable"], &child_path(&path, "allocatable"), &["count"], errors);
        if !seen.insert(name) {
            errors.duplicate(child_path(&path, "name"), &name.into());
        }
        let mut keys = BTreeSet::new();
        for key in texts(driver, "topologyKeys") {
            if key.is_empty() {
                errors.required(path.as_str(), "");
            }
            if !keys.insert(key) {
                errors.duplicate(path.as_str(), &key.into());
            }
            invalid_each(&path, key, names::qualified(key), errors);
        }
    }
}

/// A driver's entry is immutable, except for `allocatable`.
fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    let bare = |driver: &Value| {
        let mut driver = driver.clone();
        if let Some(fields) = driver.as_object_mut() {
            fields.remove("allocatable");
        }
        driver
    };
    for before in items(old, "drivers") {
        for after in items(new, "drivers").iter().filter(|after| after["name"] == before["name"]) {
            immutable(&bare(before), &bare(after), "spec.drivers", errors);
        }
    }
}
