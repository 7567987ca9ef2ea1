//! The built-in provisioner. Its volume is a directory of one node, which the node creates for the
//! first pod, so provisioning is only a write.
use super::objects::{Claim, Class, PROVISIONED_BY, SELECTED_NODE};
use crate::admission::storage_object_in_use_protection::VOLUME;
use crate::kinds::storage::storage_class::LOCAL_PATH_PROVISIONER;
use crate::unstructured::{annotation, text};
use model::object::Object;
use serde_json::{Value, json};

/// The annotation in which a Node names the directory of its volumes.
pub const STORAGE_DIRECTORY: &str = "rutter.dev/storage-directory";
/// Keeps a volume until its node has deleted the directory.
pub const FINALIZER: &str = "rutter.dev/local-path";
/// With the value `false`, the node removes a deleted volume's directory at once. A new volume gets
/// this annotation from its class, whose parameters could not be changed.
pub const KEEP_DELETED_DATA: &str = "rutter.dev/keep-deleted-data";
/// The directory of a node that names none.
const DEFAULT_DIRECTORY: &str = "/var/lib/rutter/storage";
const HOSTNAME: &str = "kubernetes.io/hostname";

/// Returns the node that has the volume's directory, or `None` if this provisioner did not create
/// the volume.
#[must_use]
pub fn node_of(volume: &Value) -> Option<&str> {
    let ours = annotation(volume, PROVISIONED_BY) == LOCAL_PATH_PROVISIONER;
    // A copy under another name is a static volume, which must keep the path of the original.
    let named =
        text(volume, "/spec/local/path").rsplit('/').next() == volume["metadata"]["name"].as_str();
    (ours && named).then(|| annotation(volume, SELECTED_NODE))
}

/// Whether the node keeps the directory of this volume, or of this class's volumes, for a restore.
#[must_use]
pub fn keeps_deleted_data(object: &Value) -> bool {
    annotation(object, KEEP_DELETED_DATA) != "false"
}

/// Checks that an empty directory on one node satisfies the claim.
///
/// # Errors
/// What the claim asks for, and what to change.
pub fn check(claim: &Claim) -> Result<(), &'static str> {
    let spec = &claim.value["spec"];
    if claim.has_mode("ReadWriteMany") || claim.has_mode("ReadOnlyMany") {
        Err(
            "a volume is a directory of one node; use the access mode ReadWriteOnce, which pods on \
             that node can share",
        )
    } else if spec["volumeMode"] == "Block" {
        Err("a volume is a directory; use volumeMode Filesystem")
    } else if !spec["selector"].is_null() {
        Err("a claim with a selector needs an existing volume; create one, or remove the selector")
    } else if !spec["dataSource"].is_null() || !spec["dataSourceRef"].is_null() {
        Err("a new volume is always empty; remove dataSource and dataSourceRef")
    } else if !text(spec, "/volumeAttributesClassName").is_empty() {
        Err("a directory has no attributes; remove volumeAttributesClassName")
    } else {
        Ok(())
    }
}

/// Returns the name of the claim's volume, by the convention of all provisioners.
#[must_use]
pub fn volume_name(claim: &Claim) -> String {
    format!("pvc-{}", claim.object.uid)
}

/// Builds a volume for `claim` on `node`. It is not bound yet.
#[must_use]
pub fn new_volume(claim: &Claim, class: &Class, node: &Object) -> Value {
    let name = volume_name(claim);
    let node_value = node.value();
    let valid = |path: &&str| path.starts_with('/') && !path.split('/').any(|part| part == "..");
    let directory =
        Some(annotation(&node_value, STORAGE_DIRECTORY)).filter(valid).unwrap_or(DEFAULT_DIRECTORY);
    // Another node could give itself the same label, but kube-scheduler ignores the name. So the
    // term has both.
    let equal = |key: &str, value: &str| json!([{"key": key, "operator": "In", "values": [value]}]);
    let mut term = json!({"matchFields": equal(crate::scheduling::NAME, &node.key.name)});
    if let Some(hostname) = node.facet.label(HOSTNAME) {
        term["matchExpressions"] = equal(HOSTNAME, hostname);
    }
    let mut annotations =
        json!({PROVISIONED_BY: LOCAL_PATH_PROVISIONER, SELECTED_NODE: &*node.key.name});
    if !keeps_deleted_data(&class.value) {
        annotations[KEEP_DELETED_DATA] = "false".into();
    }
    let spec = &claim.value["spec"];
    let mut volume = json!({
        "apiVersion": "v1", "kind": "PersistentVolume",
        "metadata": {
            "name": name,
            "finalizers": [VOLUME, FINALIZER],
            "annotations": annotations,
        },
        "spec": {
            "accessModes": spec["accessModes"],
            "capacity": {"storage": spec["resources"]["requests"]["storage"]},
            "storageClassName": claim.class_name(), "volumeMode": "Filesystem",
            "persistentVolumeReclaimPolicy": class.value[
                "reclaimPolicy"
            ].as_str().unwrap_or("Delete"),
            "local": {"path": format!("{directory}/{name}")},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
        },
    });
    if let Some(options) = class.value.get("mountOptions") {
        volume["spec"]["mountOptions"] = options.clone();
    }
    volume
}
