//! Namespace: a scope for the names of objects.
use crate::kinds::defaults::object_mut;
use crate::kinds::selectable_fields::SelectableField;
use crate::kinds::strategy::{Strategy, SubresourceStrategy};
use crate::table::cells;
use crate::table::column::Column;
use crate::validation::checks::{invalid_each, text, texts};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: "namespaces",
    default: |_, object| default(object),
    default_status: |_| json!({"phase": "Active"}),
    validate_name: |_, name| names::label(name),
    validate: |_, object, errors| validate_finalizers(&object["spec"], errors),
    subresources: &[
        SubresourceStrategy {
            validate_update: |_, _, new, errors| validate_status(new, errors),
            ..SubresourceStrategy::STATUS
        },
        SubresourceStrategy {
            name: "finalize",
            validate_update: |_, _, new, errors| validate_finalizers(&new["spec"], errors),
            ..SubresourceStrategy::NONE
        },
    ],
    selectable_fields: &[SelectableField::at("status.phase")],
    columns: COLUMNS,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Status", "What state it is in.", |object, _| cells::text_or(&object["status"]["phase"], "")),
    Column::AGE,
];

/// Sets the label by which selectors find a namespace (KEP-2161).
fn default(value: &mut Value) {
    let name = text(&value["metadata"], "name").to_owned();
    if !name.is_empty() {
        object_mut(object_mut(value, "metadata"), "labels")["kubernetes.io/metadata.name"] = name.into();
    }
}

/// What holds a namespace, as `/finalize` writes it.
fn validate_finalizers(spec: &Value, errors: &mut FieldErrors) {
    for (index, own) in texts(spec, "finalizers").into_iter().enumerate() {
        let field = format!("spec.finalizers[{index}]");
        let details = names::qualified(own);
        let good = details.is_empty();
        invalid_each(&field, own, details, errors);
        if good && !own.contains('/') && !matches!(own, "kubernetes" | "orphan" | "foregroundDeletion") {
            let detail = "name is neither a standard finalizer name nor is it fully qualified";
            errors.invalid_text(field, own, detail);
        }
    }
}

fn validate_status(new: &Value, errors: &mut FieldErrors) {
    let (phase, field) = (text(&new["status"], "phase"), "status.Phase");
    if new["metadata"]["deletionTimestamp"].is_null() {
        if phase != "Active" {
            let detail = "may only be 'Active' if `deletionTimestamp` is empty";
            errors.invalid_text(field, phase, detail);
        }
    } else if phase != "Terminating" {
        let detail = "may only be 'Terminating' if `deletionTimestamp` is not empty";
        errors.invalid_text(field, phase, detail);
    }
}
