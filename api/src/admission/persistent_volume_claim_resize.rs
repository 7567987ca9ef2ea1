//! The admission plug-in PersistentVolumeClaimResize: a claim may grow only if it is bound and its
//! StorageClass allows expansion.
use super::request::{AdmissionRequest, AdmissionResponse, Operation, Plugin};
use crate::kinds::core::persistent_volume_claim::class_name;
use crate::quantity::Quantity;
use crate::status::Status;
use crate::volume_binding::objects::CLASSES;
use serde_json::Value;

pub const PLUGIN: Plugin =
    Plugin { name: "PersistentVolumeClaimResize", admit: None, validate: Some(validate) };

fn size(claim: &Value) -> Quantity {
    let text = claim["spec"]["resources"]["requests"]["storage"].as_str().unwrap_or_default();
    Quantity::parse(text).unwrap_or(Quantity::ZERO)
}

fn validate(
    request: &AdmissionRequest<'_>,
    claim: &Value,
    _: &mut AdmissionResponse,
) -> Result<(), Status> {
    let Some(old) = request.old.filter(|_| request.is(Operation::Update, "persistentvolumeclaims"))
    else {
        return Ok(());
    };
    if !size(claim).exceeds(&size(old)) {
        return Ok(());
    }
    if old["status"]["phase"] != "Bound" {
        return Err(request.forbidden(claim, "only bound persistent volume claims can be expanded"));
    }
    let found = request.cluster.get(CLASSES, "", class_name(claim)).map(|class| class.value());
    let grows = found.is_some_and(|class| class["allowVolumeExpansion"] == true);
    if grows && class_name(claim) == class_name(old) {
        return Ok(());
    }
    let detail = "only dynamically provisioned pvc can be resized and the storageclass that \
        provisions the pvc must support resize";
    Err(request.forbidden(claim, detail))
}
