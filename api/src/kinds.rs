//! The index of kinds. The behavior of a built-in kind is in `kinds/<group>/<kind>.rs`, behind one
//! `Strategy`. A large kind also has a folder of that name, and close relatives such as Role and
//! ClusterRole share a file.
//!
//! A new built-in kind needs that file, its `mod` line and its entry in `STRATEGIES` here, a row in
//! `data/kinds.tsv`, and its messages in `data/fields.txt`. The test
//! `every_builtin_kind_is_complete` names the missing parts. A kind's file never calls this file.
pub mod conditions;
pub mod conversion_review;
pub mod custom;
pub mod deletion;
pub mod excerpt;
pub(crate) mod field_setters;
mod names;
pub mod registry;
pub mod selectable_fields;
pub mod strategy;
pub mod version_order;

pub mod admissionregistration {
    mod compilation;
    pub mod mutating_admission_policy;
    mod param_access;
    pub mod type_checking;
    pub mod validating_admission_policy;
    pub mod validating_admission_policy_binding;
    pub mod webhook_configuration;
}
pub mod apiextensions {
    pub mod custom_resource_definition;
}
pub mod apiregistration {
    pub mod api_service;
}
pub mod apps {
    pub mod controller_revision;
    pub mod daemon_set;
    pub mod deployment;
    pub mod replica_set;
    pub mod stateful_set;
    pub mod workload;
}
pub mod autoscaling {
    pub mod horizontal_pod_autoscaler;
}
pub mod batch {
    pub mod cron_job;
    pub mod job;
}
pub mod certificates {
    pub mod certificate_signing_request;
}
pub mod coordination {
    pub mod lease;
}
pub mod core {
    pub mod component_status;
    pub mod config_map;
    pub mod endpoints;
    pub mod event;
    pub mod limit_range;
    pub mod namespace;
    pub mod node;
    pub mod persistent_volume;
    pub mod persistent_volume_claim;
    pub mod pod;
    pub mod pod_template;
    pub mod replication_controller;
    pub mod resource_quota;
    pub mod secret;
    pub mod service;
    pub mod service_account;
}
pub mod discovery {
    pub mod endpoint_slice;
}
pub mod events {
    pub mod event;
}
pub mod flowcontrol {
    pub mod flow_schema;
    pub mod priority_level_configuration;
}
pub mod networking {
    pub mod ingress;
    pub mod ingress_class;
    pub mod ip_address;
    pub mod network_policy;
    pub mod service_cidr;
}
pub mod node {
    pub mod runtime_class;
}
pub mod policy {
    pub mod pod_disruption_budget;
}
pub mod rbac {
    pub mod role;
    pub mod role_binding;
}
pub mod resource {
    pub mod device_class;
    pub mod resource_claim;
    pub mod resource_slice;
}
pub mod scheduling {
    pub mod pod_group;
    pub mod priority_class;
    pub mod workload;
}
pub mod storage {
    pub mod csi_driver;
    pub mod csi_node;
    pub mod csi_storage_capacity;
    pub mod storage_class;
    pub mod volume_attachment;
    pub mod volume_attributes_class;
}

use crate::kind::Kind;
use model::limits::{OBJECT_BYTES_MAX, OBJECT_RESERVE_BYTES};
use model::object::facet::Facet;
use model::object::{Body, BodyError};
use serde_json::Value;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::LazyLock;
use strategy::{Conversion, Strategy};

/// One strategy for each built-in storage resource.
pub(crate) static STRATEGIES: &[&Strategy] = &[
    &crate::kinds::admissionregistration::mutating_admission_policy::BINDING_STRATEGY,
    &crate::kinds::admissionregistration::mutating_admission_policy::STRATEGY,
    &crate::kinds::admissionregistration::validating_admission_policy::STRATEGY,
    &crate::kinds::admissionregistration::validating_admission_policy_binding::STRATEGY,
    &crate::kinds::admissionregistration::webhook_configuration::MUTATING_STRATEGY,
    &crate::kinds::admissionregistration::webhook_configuration::VALIDATING_STRATEGY,
    &crate::kinds::apiextensions::custom_resource_definition::STRATEGY,
    &crate::kinds::apiregistration::api_service::STRATEGY,
    &crate::kinds::apps::controller_revision::STRATEGY,
    &crate::kinds::apps::daemon_set::STRATEGY,
    &crate::kinds::apps::deployment::STRATEGY,
    &crate::kinds::apps::replica_set::STRATEGY,
    &crate::kinds::apps::stateful_set::STRATEGY,
    &crate::kinds::autoscaling::horizontal_pod_autoscaler::STRATEGY,
    &crate::kinds::batch::cron_job::STRATEGY,
    &crate::kinds::batch::job::STRATEGY,
    &crate::kinds::certificates::certificate_signing_request::STRATEGY,
    &crate::kinds::coordination::lease::STRATEGY,
    &crate::kinds::core::component_status::STRATEGY,
    &crate::kinds::core::config_map::STRATEGY,
    &crate::kinds::core::endpoints::STRATEGY,
    &crate::kinds::core::event::STRATEGY,
    &crate::kinds::core::limit_range::STRATEGY,
    &crate::kinds::core::namespace::STRATEGY,
    &crate::kinds::core::node::STRATEGY,
    &crate::kinds::core::persistent_volume::STRATEGY,
    &crate::kinds::core::persistent_volume_claim::STRATEGY,
    &crate::kinds::core::pod::STRATEGY,
    &crate::kinds::core::pod_template::STRATEGY,
    &crate::kinds::core::replication_controller::STRATEGY,
    &crate::kinds::core::resource_quota::STRATEGY,
    &crate::kinds::core::secret::STRATEGY,
    &crate::kinds::core::service::STRATEGY,
    &crate::kinds::core::service_account::STRATEGY,
    &crate::kinds::discovery::endpoint_slice::STRATEGY,
    &crate::kinds::flowcontrol::flow_schema::STRATEGY,
    &crate::kinds::flowcontrol::priority_level_configuration::STRATEGY,
    &crate::kinds::networking::ingress::STRATEGY,
    &crate::kinds::networking::ingress_class::STRATEGY,
    &crate::kinds::networking::ip_address::STRATEGY,
    &crate::kinds::networking::network_policy::STRATEGY,
    &crate::kinds::networking::service_cidr::STRATEGY,
    &crate::kinds::node::runtime_class::STRATEGY,
    &crate::kinds::policy::pod_disruption_budget::STRATEGY,
    &crate::kinds::rbac::role::CLUSTER_STRATEGY,
    &crate::kinds::rbac::role::STRATEGY,
    &crate::kinds::rbac::role_binding::CLUSTER_STRATEGY,
    &crate::kinds::rbac::role_binding::STRATEGY,
    &crate::kinds::resource::device_class::STRATEGY,
    &crate::kinds::resource::resource_claim::STRATEGY,
    &crate::kinds::resource::resource_claim::TEMPLATE_STRATEGY,
    &crate::kinds::resource::resource_slice::STRATEGY,
    &crate::kinds::scheduling::pod_group::STRATEGY,
    &crate::kinds::scheduling::priority_class::STRATEGY,
    &crate::kinds::scheduling::workload::STRATEGY,
    &crate::kinds::storage::csi_driver::STRATEGY,
    &crate::kinds::storage::csi_node::STRATEGY,
    &crate::kinds::storage::csi_storage_capacity::STRATEGY,
    &crate::kinds::storage::storage_class::STRATEGY,
    &crate::kinds::storage::volume_attachment::STRATEGY,
    &crate::kinds::storage::volume_attributes_class::STRATEGY,
];

/// The length comes first, so a lookup compares few names.
static BY_RESOURCE: LazyLock<BTreeMap<(usize, &str), &Strategy>> = LazyLock::new(|| {
    STRATEGIES.iter().map(|one| ((one.resource.len(), one.resource), *one)).collect()
});

/// All built-in kinds in the order of discovery, the core group first.
#[must_use]
pub fn builtin() -> &'static [Kind] {
    names::builtin()
}

/// Kinds that are never stored, such as TokenReview, have `Strategy::NONE`.
#[must_use]
pub fn strategy(kind: &Kind) -> &'static Strategy {
    if kind.custom() {
        return &custom::STRATEGY;
    }
    BY_RESOURCE.get(&(kind.resource.len(), &*kind.resource)).copied().unwrap_or(&Strategy::NONE)
}

/// Returns the strategy of a storage resource (`pods`, `deployments.apps`). An unknown resource is
/// a custom one.
#[must_use]
pub fn strategy_of(resource: &str) -> &'static Strategy {
    BY_RESOURCE.get(&(resource.len(), resource)).copied().unwrap_or(&custom::STRATEGY)
}

/// Fills in missing fields, as Kubernetes does when it decodes an object. A built-in kind with
/// `/status` always gets a status.
pub fn default(kind: &Kind, object: &mut Value) {
    let strategy = strategy(kind);
    if !kind.custom() && kind.subresource("status").is_some() {
        let status = field_setters::object_mut(object, "status");
        if let Value::Object(fields) = (strategy.default_status)(kind) {
            fields.into_iter().for_each(|(field, value)| field_setters::set(status, &field, value));
        }
    }
    (strategy.default)(kind, object);
    if let Some(message) = kind.message().and_then(crate::schema::structure::message) {
        crate::schema::zero_values::fill(message, object);
    }
}

/// Returns the object's pod template, if its kind has one.
#[must_use]
pub fn pod_template<'a>(kind: &Kind, object: &'a Value) -> Option<&'a Value> {
    strategy(kind).pod_template?.split('.').try_fold(object, |value, field| value.get(field))
}

/// Puts the `stored` pod template back into `new` if the update from `old` only added defaults to
/// it. Otherwise a default that a later version introduces would replace all pods.
pub fn keep_stored_template(kind: &Kind, stored: Value, old: &Value, new: &mut Value) {
    let defaulted = pod_template(kind, old);
    if defaulted == Some(&stored) || defaulted != pod_template(kind, new) || old == new {
        return;
    }
    let mut path = strategy(kind).pod_template.unwrap_or_default().split('.');
    if let Some(template) = path.try_fold(new, |value, field| value.get_mut(field)) {
        *template = stored;
    }
}

/// Returns the conversion that objects of `kind` need, or `None` if they are stored with the same
/// fields.
#[must_use]
pub fn conversion(kind: &Kind) -> Option<&'static Conversion> {
    strategy(kind).conversion.as_ref().filter(|conversion| conversion.applies_to(kind))
}

/// Converts an object of `kind` to the storage version.
#[must_use]
pub fn to_storage<'a>(kind: &Kind, object: &'a Value) -> Cow<'a, Value> {
    conversion(kind)
        .map_or(Cow::Borrowed(object), |conversion| conversion.storage_form(kind, object))
}

/// Converts a stored object to the version of `kind`.
#[must_use]
pub fn from_storage(kind: &Kind, object: Value) -> Value {
    match conversion(kind) {
        Some(conversion) => (conversion.from_storage)(object),
        None => object,
    }
}

/// Returns the paths of the selectable fields in the facet of a storage resource.
#[must_use]
pub fn selectable_paths(resource: &str) -> Vec<&'static str> {
    strategy_of(resource).selectable_fields.iter().map(|field| field.path).collect()
}

/// Returns the selectable fields as clients of `kind` name them, each with its path in the facet.
#[must_use]
pub fn field_labels(kind: &Kind) -> Vec<(&'static str, &'static str)> {
    match conversion(kind) {
        Some(conversion) => conversion.field_labels.to_vec(),
        None => {
            strategy(kind).selectable_fields.iter().map(|field| (field.path, field.path)).collect()
        }
    }
}

/// Computes the facet of an object in the storage version. Values that are missing or of the wrong
/// type are left out.
#[must_use]
pub fn facet(resource: &str, object: &Value) -> Facet {
    let strategy = strategy_of(resource);
    Facet {
        fields: selectable_fields::values(
            strategy.selectable_fields.iter().chain(strategy.internal_fields),
            object,
        ),
        amounts: (strategy.amounts)(object).into(),
        ..Facet::from_metadata(&object["metadata"])
    }
}

/// Encodes an object of a storage resource for the log: canonical JSON and facet.
///
/// # Errors
/// If the object lacks apiVersion, kind or name, or is too large or too deeply nested.
pub fn body(resource: &str, object: &Value) -> Result<Body, BodyError> {
    check_size(body_of_any_size(resource, object)?)
}

/// As `body`, for a write that accompanies a request. The limit then depends on the user.
pub(crate) fn body_of_any_size(resource: &str, object: &Value) -> Result<Body, BodyError> {
    Body::new(object, facet(resource, object))
}

/// As `body`, for a new version of `old`. If an administrator's change has taken `old` beyond the
/// limit, it may still change, and grow into the first half of that reserve.
///
/// # Errors
/// As `body`.
pub fn replacement(old: &model::object::Object, object: &Value) -> Result<Body, BodyError> {
    check_replacement(old, Body::new(object, facet(&old.key.resource, object))?)
}

/// Applies the limit of `replacement`.
///
/// # Errors
/// If the body is too large.
pub fn check_replacement(old: &model::object::Object, body: Body) -> Result<Body, BodyError> {
    let before = old.bytes.len() - (old.hole.1 - old.hole.0) as usize;
    let allowed = before.max(OBJECT_BYTES_MAX + OBJECT_RESERVE_BYTES / 2);
    if before > OBJECT_BYTES_MAX && body.text.len() <= allowed {
        Ok(body)
    } else {
        check_size(body)
    }
}

/// Applies the limit of controllers and nodes.
///
/// # Errors
/// If the body is too large.
pub fn check_size(body: Body) -> Result<Body, BodyError> {
    let reserve = if body.facet.deleting.is_some() { 3 * OBJECT_RESERVE_BYTES } else { 0 };
    if body.text.len() > OBJECT_BYTES_MAX + reserve {
        return Err(BodyError::TooLarge(body.text.len()));
    }
    Ok(body)
}

#[cfg(test)]
mod binding_tests;
#[cfg(test)]
mod facet_tests;
#[cfg(test)]
mod tests;
