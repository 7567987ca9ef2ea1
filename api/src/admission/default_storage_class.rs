//! DefaultStorageClass: gives the default class to a claim whose `storageClassName` is unset (an
//! empty name counts as set). If several classes are the default, the newest is used.
use super::request::{AdmissionRequest, Operation, Plugin};
use crate::kinds::storage::storage_class::is_default;
use crate::status::Status;
use crate::volume_binding::objects::{CLASSES, wants_default_class};
use model::object::reader::ObjectReader;
use serde_json::Value;
use std::cmp::Reverse;

pub const PLUGIN: Plugin =
    Plugin { name: "DefaultStorageClass", admit: Some(admit), validate: None };

/// Returns the name of the newest default class.
#[must_use]
pub fn default_class(cluster: &dyn ObjectReader) -> Option<String> {
    let defaults =
        cluster.list(CLASSES, None).into_iter().filter(|class| is_default(&class.value()));
    defaults
        .min_by_key(|class| (Reverse(class.created), class.key.clone()))
        .map(|class| class.key.name.to_string())
}

fn admit(request: &AdmissionRequest<'_>, claim: &mut Value) -> Result<(), Status> {
    if request.is(Operation::Create, "persistentvolumeclaims")
        && claim["spec"].is_object()
        && wants_default_class(claim)
        && let Some(name) = default_class(request.cluster)
    {
        claim["spec"]["storageClassName"] = name.into();
    }
    Ok(())
}
