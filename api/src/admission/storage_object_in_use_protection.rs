//! StorageObjectInUseProtection: adds a finalizer to new claims, volumes and
//! VolumeAttributesClasses. A controller removes it when a deleted object is no longer in use.
use super::request::{AdmissionRequest, Operation, Plugin};
use crate::status::Status;
use crate::unstructured::items;
use serde_json::{Value, json};

pub const PLUGIN: Plugin =
    Plugin { name: "StorageObjectInUseProtection", admit: Some(admit), validate: None };

/// Blocks deletion of a claim that a pod uses.
pub const CLAIM: &str = "kubernetes.io/pvc-protection";
/// Blocks deletion of a volume that is bound to a claim.
pub const VOLUME: &str = "kubernetes.io/pv-protection";
/// Blocks deletion of a VolumeAttributesClass that a claim or a volume names.
pub const CLASS: &str = "kubernetes.io/vac-protection";

fn admit(request: &AdmissionRequest<'_>, object: &mut Value) -> Result<(), Status> {
    let finalizer = match &*request.kind.resource {
        "persistentvolumeclaims" => CLAIM,
        "persistentvolumes" => VOLUME,
        "volumeattributesclasses.storage.k8s.io" => CLASS,
        _ => return Ok(()),
    };
    if request.operation != Operation::Create || !request.subresource.is_empty() {
        return Ok(());
    }
    let mut finalizers = items(&object["metadata"], "finalizers").to_vec();
    if !finalizers.iter().any(|known| known == finalizer) {
        finalizers.push(finalizer.into());
        object["metadata"]["finalizers"] = json!(finalizers);
    }
    Ok(())
}
