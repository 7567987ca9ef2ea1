//! Namespace: a scope for the names of objects.
pub(crate) mod restrictions;

use crate::admission::request::AdmissionRequest;
use crate::kinds::core::service_account::{self, AUTHORITY};
use crate::kinds::field_setters::object_mut;
use crate::kinds::selectable_fields::SelectableField;
use crate::kinds::strategy::{DeleteStrategy, Strategy, SubresourceStrategy, copy_field};
use crate::status::Status;
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::text;
use crate::validation::checks::{invalid_each, texts};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use model::object::key::Key;
use model::object::reader::ObjectReader;
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: "namespaces",
    default: |_, object| default(object),
    default_status: |_| json!({"phase": "Active"}),
    validate_name: |_, name| names::label(name),
    annotations: restrictions::RULES,
    validate: |_, object, errors| validate_finalizers(&object["spec"], errors),
    subresources: &[
        SubresourceStrategy {
            validate_update: |_, _, new, errors| validate_status(new, errors),
            ..SubresourceStrategy::STATUS
        },
        SubresourceStrategy {
            name: "finalize",
            copy_fields: |_, requested, new| {
                copy_field(&requested["spec"], object_mut(new, "spec"), "finalizers")
            },
            validate_update: |_, _, new, errors| validate_finalizers(&new["spec"], errors),
            ..SubresourceStrategy::NONE
        },
    ],
    selectable_fields: &[SelectableField::at("status.phase")],
    columns: COLUMNS,
    prepare,
    initial_objects,
    delete: DeleteStrategy {
        is_blocked: |namespace| {
            namespace["spec"]["finalizers"].as_array().is_some_and(|list| !list.is_empty())
        },
        mark_terminating: |namespace, _| mark_terminating(namespace),
        ..DeleteStrategy::NONE
    },
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Status", "The phase of the namespace.", |object, _| {
        cells::text_or(&object["status"]["phase"], "")
    }),
    Column::AGE,
];

/// Sets the label by which selectors find a namespace (KEP-2161).
fn default(value: &mut Value) {
    let name = text(&value["metadata"], "name").to_owned();
    if !name.is_empty() {
        object_mut(object_mut(value, "metadata"), "labels")["kubernetes.io/metadata.name"] =
            name.into();
    }
}

/// Validates `spec.finalizers`, which `/finalize` writes.
fn validate_finalizers(spec: &Value, errors: &mut FieldErrors) {
    for (index, finalizer) in texts(spec, "finalizers").into_iter().enumerate() {
        let field = format!("spec.finalizers[{index}]");
        let details = names::qualified(finalizer);
        let valid = details.is_empty();
        invalid_each(&field, finalizer, details, errors);
        if valid
            && !finalizer.contains('/')
            && !matches!(finalizer, "kubernetes" | "orphan" | "foregroundDeletion")
        {
            let detail = "name is neither a standard finalizer name nor is it fully qualified";
            errors.invalid_text(field, finalizer, detail);
        }
    }
}

fn validate_status(new: &Value, errors: &mut FieldErrors) {
    let phase = text(&new["status"], "phase");
    let field = "status.Phase";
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

/// A new namespace gets the finalizer `kubernetes`. After that, only `/finalize` changes the spec.
fn prepare(request: &AdmissionRequest<'_>, namespace: &mut Value) -> Result<(), Status> {
    if let Some(old) = request.old {
        copy_field(old, namespace, "spec");
        return Ok(());
    }
    let mut finalizers = namespace["spec"]["finalizers"].as_array().cloned().unwrap_or_default();
    if !finalizers.iter().any(|finalizer| finalizer == "kubernetes") {
        finalizers.push("kubernetes".into());
    }
    object_mut(namespace, "spec")["finalizers"] = finalizers.into();
    Ok(())
}

/// The default ServiceAccount and, if the cluster's CA is published, the root CA ConfigMap. The
/// namespace's first pod needs both.
fn initial_objects(cluster: &dyn ObjectReader, namespace: &str) -> Vec<(Key, Value)> {
    let authority = cluster.get("configmaps", AUTHORITY.0, AUTHORITY.1).map(|map| map.value());
    let pem = authority
        .as_ref()
        .and_then(|map| map["data"]["ca.crt"].as_str())
        .filter(|pem| !pem.is_empty());
    let account = ("serviceaccounts", service_account::default_account(namespace));
    let root_ca = pem.map(|pem| ("configmaps", service_account::root_ca(namespace, pem)));
    std::iter::once(account)
        .chain(root_ca)
        .map(|(resource, object)| {
            (Key::new(resource, namespace, text(&object["metadata"], "name")), object)
        })
        .filter(|(key, _)| cluster.get(&key.resource, namespace, &key.name).is_none())
        .collect()
}

/// As in Kubernetes, a terminating namespace has no `deletionGracePeriodSeconds`.
fn mark_terminating(namespace: &mut Value) {
    if let Some(metadata) = namespace["metadata"].as_object_mut() {
        metadata.remove("deletionGracePeriodSeconds");
    }
    namespace["status"]["phase"] = "Terminating".into();
}
