//! CustomResourceDefinition: adds a kind to the API. The kinds that it defines are built in
//! `kinds/custom.rs`.
mod approval;
mod conversion;
pub mod names;
pub mod outline;
pub(crate) mod validation;
mod version;

use crate::admission::request::AdmissionRequest;
use crate::kinds::field_setters::{object_mut, set};
use crate::kinds::strategy::{DeleteStrategy, Strategy, SubresourceStrategy, copy_field};
use crate::status::Status;
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: "customresourcedefinitions.apiextensions.k8s.io",
    default: |_, object| default(object_mut(object, "spec")),
    unqualified_finalizers: true,
    validate: |_, object, errors| validation::validate(object, errors),
    validate_create: |_, object, errors| validation::validate_create(object, errors),
    validate_update: |_, old, new, errors| validation::validate_update(old, new, errors),
    validate_expressions: |_, old, new, effort, errors| {
        validation::validate_rules(old, new, effort, errors);
        Vec::new()
    },
    generation: true,
    subresources: &[SubresourceStrategy::STATUS_WITHOUT_LABELS],
    prepare: establish,
    internal_fields: &[outline::FIELD],
    delete: DeleteStrategy {
        finalizer: Some(FINALIZER),
        mark_terminating: names::terminate,
        ..DeleteStrategy::NONE
    },
    unconditional_update: false,
    ..Strategy::NONE
};

/// Keeps a deleted definition until all its objects are deleted. The CustomResourceDefinition
/// controller removes it.
pub const FINALIZER: &str = "customresourcecleanup.apiextensions.k8s.io";

fn default(spec: &mut Value) {
    set(spec, "conversion", json!({"strategy": "None"}));
    if let Some(service) = spec.pointer_mut("/conversion/webhook/clientConfig/service") {
        set(service, "port", json!(443));
    }
    let kind = spec["names"]["kind"].as_str().unwrap_or_default().to_owned();
    if !kind.is_empty() {
        let names = object_mut(spec, "names");
        set(names, "singular", json!(kind.to_lowercase()));
        set(names, "listKind", json!(format!("{kind}List")));
    }
}

/// Accepts the names and sets the Established condition in the same write, so the kind is served as
/// soon as the write is applied.
fn establish(request: &AdmissionRequest<'_>, definition: &mut Value) -> Result<(), Status> {
    copy_field(request.old.unwrap_or(&Value::Null), definition, "status");
    let taken = names::AcceptedNames::of_others(request.cluster, definition);
    names::update_status(definition, &taken, request.now);
    Ok(())
}
