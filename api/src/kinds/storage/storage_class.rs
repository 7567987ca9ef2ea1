//! StorageClass: the provisioner and the parameters for a class of volumes.
use crate::kinds::field_setters::{set, set_if_zero};
use crate::kinds::strategy::Strategy;
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::{items, text};
use crate::validation::checks::{
    child_path, entries, immutable, invalid_each, optional_one_of, require_text, texts,
};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

pub const STRATEGY: Strategy = Strategy {
    resource: "storageclasses.storage.k8s.io",
    default: |_, object| default(object),
    validate: |_, object, errors| validate(object, errors),
    validate_update: |_, old, new, errors| validate_update(old, new, errors),
    warnings,
    columns: COLUMNS,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::name(|class, _| {
        [text(&class["metadata"], "name"), if is_default(class) { " (default)" } else { "" }]
            .concat()
    }),
    Column::text("Provisioner", "The driver that provisions volumes.", |object, _| {
        cells::text_or(&object["provisioner"], "")
    }),
    Column::text("ReclaimPolicy", "The policy for volumes whose claim is deleted.", |object, _| {
        cells::text_or(&object["reclaimPolicy"], "Delete")
    }),
    Column::text(
        "VolumeBindingMode",
        "When a claim is bound: at once, or when a pod needs it.",
        |object, _| cells::text_or(&object["volumeBindingMode"], "Immediate"),
    ),
    Column::text("AllowVolumeExpansion", "Whether volumes can be expanded.", |object, _| {
        cells::flag(&object["allowVolumeExpansion"])
    }),
    Column::AGE,
];

/// The maximum number and total size of a class's parameters.
const PARAMETERS_MAX: usize = 512;
pub(crate) const PARAMETERS_BYTES_MAX: usize = 256 * 1024;

/// The name of the built-in provisioner.
pub const LOCAL_PATH_PROVISIONER: &str = "rutter.dev/local-path";
/// The provisioner of k3s' class. The built-in one serves it, unless local-path-provisioner is
/// installed.
pub const RANCHER_PROVISIONER: &str = "rancher.io/local-path";
/// The label of the class that Rutter creates.
pub const MANAGED_BY: (&str, &str) = ("app.kubernetes.io/managed-by", "rutter");
/// The annotation that marks the default class.
pub const IS_DEFAULT: &str = "storageclass.kubernetes.io/is-default-class";
const IS_DEFAULT_BETA: &str = "storageclass.beta.kubernetes.io/is-default-class";

/// Whether claims without a class get this one.
#[must_use]
pub fn is_default(class: &Value) -> bool {
    [IS_DEFAULT, IS_DEFAULT_BETA]
        .into_iter()
        .any(|name| class["metadata"]["annotations"][name] == "true")
}

/// Whether this is the class that Rutter created, and no user has replaced it.
#[must_use]
pub fn is_builtin(class: &Value) -> bool {
    class["metadata"]["labels"][MANAGED_BY.0] == MANAGED_BY.1
        && class["provisioner"] == LOCAL_PATH_PROVISIONER
}

fn warnings(class: &Value) -> Vec<String> {
    let condition = match text(class, "provisioner") {
        LOCAL_PATH_PROVISIONER => "",
        RANCHER_PROVISIONER => "; it serves this class unless local-path-provisioner is installed",
        _ => return Vec::new(),
    };
    if class["parameters"].is_null() {
        return Vec::new();
    }
    vec![format!(
        "parameters: the provisioner {LOCAL_PATH_PROVISIONER} ignores this field{condition}"
    )]
}

fn default(value: &mut Value) {
    set_if_zero(value, "reclaimPolicy", json!("Delete"));
    set(value, "volumeBindingMode", json!("Immediate"));
}

fn validate(value: &Value, errors: &mut FieldErrors) {
    validate_provisioner(value, "provisioner", errors);
    validate_parameters(value, true, errors);
    optional_one_of(value, "reclaimPolicy", "", &["Delete", "Retain"], errors);
    optional_one_of(value, "volumeBindingMode", "", &["Immediate", "WaitForFirstConsumer"], errors);
    // As in Kubernetes, an empty term counts as a repeated one.
    let mut terms = BTreeSet::from([BTreeMap::new()]);
    for (index, term) in items(value, "allowedTopologies").iter().enumerate() {
        let labels = items(term, "matchLabelExpressions")
            .iter()
            .map(|one| (text(one, "key"), BTreeSet::from_iter(texts(one, "values"))));
        if !terms.insert(labels.collect()) {
            let path = format!("allowedTopologies[{index}].matchLabelExpressions");
            errors.duplicate(path, &"".into());
        }
        let mut seen = BTreeSet::new();
        for (inner, expression) in items(term, "matchLabelExpressions").iter().enumerate() {
            let path = format!("allowedTopologies[{index}].matchLabelExpressions[{inner}]");
            let key = text(expression, "key");
            let values = texts(expression, "values");
            let mut known = BTreeSet::new();
            if values.is_empty() {
                errors.required(child_path(&path, "values"), "");
            }
            for (index, value) in values.into_iter().enumerate() {
                if !known.insert(value) {
                    errors.duplicate(format!("{path}.values[{index}]"), &value.into());
                }
            }
            invalid_each(&child_path(&path, "key"), key, names::qualified(key), errors);
            if !seen.insert(key) {
                errors.duplicate(child_path(&path, "key"), &key.into());
            }
        }
    }
}

pub(crate) fn validate_provisioner(value: &Value, field: &str, errors: &mut FieldErrors) {
    let name = require_text(value, field, "", errors).to_lowercase();
    if !name.is_empty() {
        invalid_each(field, &name, names::qualified(&name), errors);
    }
}

pub(crate) fn validate_parameters(value: &Value, optional: bool, errors: &mut FieldErrors) {
    let field = "parameters";
    let count = entries(value, field).count();
    if count > PARAMETERS_MAX {
        errors.too_long(field, PARAMETERS_MAX);
        return;
    }
    if entries(value, field).any(|(key, _)| key.is_empty()) {
        errors.invalid_text(field, "", "field can not be empty.");
    }
    let bytes: usize = entries(value, field)
        .map(|(key, value)| key.len() + value.as_str().unwrap_or_default().len())
        .sum();
    if bytes > PARAMETERS_BYTES_MAX {
        errors.too_long(field, PARAMETERS_BYTES_MAX);
    }
    if !optional && count == 0 {
        errors.required(field, "must contain at least one key/value pair");
    }
}

fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    // A deleted built-in class returns at once, so another one can only take its name by an update.
    if is_builtin(old) && old["provisioner"] != new["provisioner"] {
        return;
    }
    forbid_updates(old, new, &["parameters", "provisioner", "reclaimPolicy"], errors);
    immutable(&old["volumeBindingMode"], &new["volumeBindingMode"], "volumeBindingMode", errors);
}

pub(crate) fn forbid_updates(old: &Value, new: &Value, fields: &[&str], errors: &mut FieldErrors) {
    for field in fields.iter().filter(|field| old[**field] != new[**field]) {
        errors.forbidden(*field, &format!("updates to {field} are forbidden."));
    }
}
