//! The pure admission plug-ins, and the mutating and validating passes that run them.
//!
//! A plug-in is a function of the request, the object and one view. It reads no clock and changes
//! only the object. Plug-ins that depend on the user are in the API server.
pub mod approval;
pub mod attributes;
pub mod authorizer;
pub mod bind_review;
pub mod cloud_node;
pub mod configuration;
pub mod default_ingress_class;
pub mod default_storage_class;
pub mod default_toleration_seconds;
pub mod deny_service_external_ips;
pub mod exemptions;
pub mod expression;
#[cfg(test)]
mod fake_cluster;
pub mod ingress;
pub mod limit_ranger;
pub mod match_conditions;
pub mod matching;
pub mod node_restriction;
pub mod persistent_volume_claim_resize;
pub mod pod_node_selector;
pub mod pod_security;
pub mod pod_toleration_restriction;
pub mod pod_topology_labels;
pub mod policy;
pub mod priority;
pub mod question;
pub mod request;
pub mod runtime_class;
pub mod service_account;
pub mod storage_object_in_use_protection;
pub mod taint_nodes_by_condition;
#[cfg(test)]
mod tests;
pub mod webhook;

use crate::kind::Kind;
use crate::kinds;
use crate::status::Status;
use crate::user::UserInfo;
use model::object::reader::ObjectReader;
use model::revision::Millis;
use request::{AdmissionRequest, AdmissionResponse, Operation, Plugin};
use serde_json::Value;
use std::sync::LazyLock;

/// The plug-ins that also apply to objects created by controllers, in Kubernetes' order.
pub const SHARED: [&Plugin; 13] = [
    &limit_ranger::PLUGIN,
    &service_account::PLUGIN,
    &pod_security::PLUGIN,
    &pod_node_selector::PLUGIN,
    &priority::PLUGIN,
    &priority::LIMITED_SCOPES,
    &default_toleration_seconds::PLUGIN,
    &pod_toleration_restriction::PLUGIN,
    &default_storage_class::PLUGIN,
    &storage_object_in_use_protection::PLUGIN,
    &runtime_class::PLUGIN,
    &pod_topology_labels::PLUGIN,
    &approval::FOR_CONTROLLERS,
];

static CONTROLLER_MANAGER: LazyLock<UserInfo> =
    LazyLock::new(|| UserInfo::new("system:kube-controller-manager", &[]));

/// Runs the mutating pass.
///
/// # Errors
/// The first rejection.
pub fn admit(
    order: &[&Plugin],
    request: &AdmissionRequest<'_>,
    object: &mut Value,
) -> Result<(), Status> {
    order.iter().filter_map(|plugin| plugin.admit).try_for_each(|admit| admit(request, object))
}

/// Runs the validating pass on the object as it will be stored.
///
/// # Errors
/// The first rejection.
pub fn validate(
    order: &[&Plugin],
    request: &AdmissionRequest<'_>,
    object: &Value,
) -> Result<AdmissionResponse, Status> {
    let mut response = AdmissionResponse::default();
    for validate in order.iter().filter_map(|plugin| plugin.validate) {
        validate(request, object, &mut response)?;
    }
    Ok(response)
}

/// Takes an object that a controller creates through its strategy's `reset_fields`, defaults and
/// `prepare`, and through both admission passes. Every authorization check succeeds. Errors name
/// the object `called`, because a generated name would make the message different on each attempt.
///
/// # Errors
/// The first rejection, as a client would receive it.
pub fn admit_controller_object(
    kind: &Kind,
    cluster: &dyn ObjectReader,
    now: Millis,
    called: &str,
    object: &mut Value,
) -> Result<(), Status> {
    with_controller_request(kind, cluster, now, called, object, |request, object| {
        mutate_new(request, object)?;
        (kinds::strategy(kind).prepare)(request, object)?;
        validate(&SHARED, request, object).map(|_| ())
    })
}

/// The part of `admit_controller_object` that comes before mutating webhooks.
///
/// # Errors
/// The first rejection, as a client would receive it.
pub fn mutate_controller_object(
    kind: &Kind,
    cluster: &dyn ObjectReader,
    now: Millis,
    called: &str,
    object: &mut Value,
) -> Result<(), Status> {
    with_controller_request(kind, cluster, now, called, object, mutate_new)
}

fn mutate_new(request: &AdmissionRequest<'_>, object: &mut Value) -> Result<(), Status> {
    (kinds::strategy(request.kind).reset_fields)(request, object);
    kinds::default(request.kind, object);
    admit(&SHARED, request, object)
}

fn with_controller_request(
    kind: &Kind,
    cluster: &dyn ObjectReader,
    now: Millis,
    called: &str,
    object: &mut Value,
    run: impl FnOnce(&AdmissionRequest<'_>, &mut Value) -> Result<(), Status>,
) -> Result<(), Status> {
    let namespace = object["metadata"]["namespace"].as_str().unwrap_or_default().to_owned();
    let request = AdmissionRequest {
        operation: Operation::Create,
        kind,
        subresource: "",
        namespace: &namespace,
        name: called,
        user: &CONTROLLER_MANAGER,
        from_loopback: false,
        now,
        dry_run: false,
        old: None,
        cluster,
        may: &|_| true,
    };
    run(&request, object)
}
