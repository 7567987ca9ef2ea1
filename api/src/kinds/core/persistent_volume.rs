//! PersistentVolume: a piece of storage that a claim can be bound to.
use crate::kinds::core::persistent_volume_claim::{
    access_modes_cell, phase_cell, validate_access_modes, validate_positive_quantity,
    validate_volume_mode,
};
use crate::kinds::core::pod;
use crate::kinds::field_setters::{object_mut, set};
use crate::kinds::selectable_fields::SelectableField;
use crate::kinds::strategy::Strategy;
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::text;
use crate::validation::annotations::AnnotationRule;
use crate::validation::checks::{
    IMMUTABLE, entries, immutable, optional_name, optional_one_of, require_name,
};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use model::object::key::Key;
use serde_json::{Value, json};
use std::time::Duration;

pub const STRATEGY: Strategy = Strategy {
    resource: "persistentvolumes",
    default: |_, object| default(object_mut(object, "spec")),
    default_status: |_| json!({"phase": "Pending"}),
    validate: |_, object, errors| validate(&object["spec"], errors),
    annotations: &[AnnotationRule {
        name: "volume.beta.kubernetes.io/mount-options",
        // The options often restrict, as `ro` and `nosuid` do.
        problem: |options| {
            let problem = "nodes do not read this annotation: use spec.mountOptions";
            (!options.is_empty()).then(|| problem.to_owned())
        },
        is_own: true,
    }],
    validate_update: |_, old, new, errors| validate_update(&old["spec"], &new["spec"], errors),
    internal_fields: &[
        SelectableField::computed(CLAIM_FIELD, claim_cell),
        // The store indexes this path, so a node's session finds its volumes as it finds its pods.
        SelectableField::computed("spec.nodeName", |volume| {
            reclaim_node(volume).or(restored_node(volume)).unwrap_or_default().into()
        }),
    ],
    columns: COLUMNS,
    prepare: |request, volume| {
        if request.old.is_none() {
            set(
                object_mut(volume, "status"),
                "lastPhaseTransitionTime",
                json!(request.now.rfc3339()),
            );
        }
        Ok(())
    },
    ..Strategy::NONE
};

/// The facet's field for `spec.claimRef`, as `<namespace>/<name>`.
pub const CLAIM_FIELD: &str = "spec.claimRef";
/// The annotation by which the controller asks a node to delete or recycle a released volume.
pub const RECLAIM_NODE: &str = "rutter.dev/reclaim-node";
/// The `status.reason` of a volume whose node has removed the data.
pub const RECLAIMED: &str = "Reclaimed";
/// The annotation of a volume that came back with its claim. Its value names the node that may
/// still have the deleted directory, and is empty for a volume of another provisioner.
pub const RESTORED: &str = "rutter.dev/restored-on";
/// How long a node keeps the directory of a deleted volume, unless its disk is short.
pub const DELETED_DATA_KEPT: Duration = Duration::from_hours(24);

const ATTRIBUTES_CLASS: &str = "volumeAttributesClassName";
const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Capacity", "The size of the volume.", |object, _| {
        cells::text_or(&object["spec"]["capacity"]["storage"], "")
    }),
    Column::text("Access Modes", "The access modes of the volume.", |object, _| {
        access_modes_cell(&object["spec"]["accessModes"])
    }),
    Column::text(
        "Reclaim Policy",
        "The policy that applies when the claim is deleted.",
        |object, _| cells::text_or(&object["spec"]["persistentVolumeReclaimPolicy"], ""),
    ),
    Column::text("Status", "The phase of the volume.", |object, _| phase_cell(object)),
    Column::text("Claim", "The bound PersistentVolumeClaim.", |object, _| claim_cell(object)),
    Column::text("StorageClass", "The name of the StorageClass.", |object, _| {
        cells::text_or(&object["spec"]["storageClassName"], "")
    }),
    Column::text("VolumeAttributesClass", "The name of the VolumeAttributesClass.", |object, _| {
        cells::text_or(&object["spec"]["volumeAttributesClassName"], "<unset>")
    }),
    Column::text("Reason", "The reason for the phase.", |object, _| {
        cells::text_or(&object["status"]["reason"], "")
    }),
    Column::AGE,
    Column::text("VolumeMode", "The volume mode: Filesystem or Block.", |object, _| {
        cells::text_or(&object["spec"]["volumeMode"], "<unset>")
    })
    .wide(),
];

/// Returns the claim that the volume is bound to or reserved for.
#[must_use]
pub fn bound_claim(volume: &Value) -> Option<Key> {
    let claim = &volume["spec"]["claimRef"];
    Some(Key::new("persistentvolumeclaims", claim["namespace"].as_str()?, claim["name"].as_str()?))
}

/// Returns the node that must remove the volume's data now. A user's change of the policy or of
/// `claimRef` cancels the request at once, without waiting for the controller.
#[must_use]
pub fn reclaim_node(volume: &Value) -> Option<&str> {
    let spec = &volume["spec"];
    let status = &volume["status"];
    let due = matches!(text(status, "phase"), "Released" | "Failed")
        && matches!(text(spec, "persistentVolumeReclaimPolicy"), "Delete" | "Recycle")
        && !text(&spec["claimRef"], "uid").is_empty()
        && status["reason"] != RECLAIMED;
    volume["metadata"]["annotations"][RECLAIM_NODE].as_str().filter(|_| due)
}

/// Returns the node that must keep the deleted directory of a restored volume.
#[must_use]
pub fn restored_node(volume: &Value) -> Option<&str> {
    volume["metadata"]["annotations"][RESTORED].as_str().filter(|node| !node.is_empty())
}

/// Returns the name of the volume's source, such as `hostPath` or `csi`.
#[must_use]
pub fn source_name(volume: &Value) -> &str {
    let mut fields = volume["spec"].as_object().into_iter().flatten();
    fields.find(|(name, _)| pod::volumes::is_source(name)).map_or("", |(name, _)| name)
}

/// Whether the access modes let only one node have the volume at a time.
#[must_use]
pub fn is_for_one_node(volume: &Value) -> bool {
    let mut modes = volume["spec"]["accessModes"].as_array().into_iter().flatten();
    !modes.any(|mode| mode == "ReadWriteMany" || mode == "ReadOnlyMany")
}

/// Returns the Secrets that a node needs to mount the volume (Kubernetes: `VisitPVSecretNames`).
/// The secrets of a CSI controller are not among them.
pub fn node_secrets(volume: &Value) -> impl Iterator<Item = Key> {
    let spec = &volume["spec"];
    let key = |namespace: Option<&str>, name: &Value| {
        Some(Key::new("secrets", namespace?, name.as_str()?))
    };
    // Older sources default to the claim's namespace.
    let claim_namespace = spec["claimRef"]["namespace"].as_str();
    let azure = key(
        spec["azureFile"]["secretNamespace"].as_str().or(claim_namespace),
        &spec["azureFile"]["secretName"],
    );
    let references = [
        (&spec["cephfs"]["secretRef"], claim_namespace),
        (&spec["flexVolume"]["secretRef"], claim_namespace),
        (&spec["iscsi"]["secretRef"], claim_namespace),
        (&spec["rbd"]["secretRef"], claim_namespace),
        (&spec["scaleIO"]["secretRef"], claim_namespace),
        (&spec["cinder"]["secretRef"], None),
        (&spec["storageos"]["secretRef"], None),
        (&spec["csi"]["nodePublishSecretRef"], None),
        (&spec["csi"]["nodeStageSecretRef"], None),
        (&spec["csi"]["nodeExpandSecretRef"], None),
    ];
    let secrets = references
        .map(|(secret, default)| key(secret["namespace"].as_str().or(default), &secret["name"]));
    secrets.into_iter().flatten().chain(azure)
}

fn default(spec: &mut Value) {
    set(spec, "persistentVolumeReclaimPolicy", json!("Retain"));
    set(spec, "volumeMode", json!("Filesystem"));
    pod::defaults::default_shared_sources(spec);
}

fn validate(spec: &Value, errors: &mut FieldErrors) {
    validate_access_modes(spec, "", errors);
    let path = "spec.capacity";
    if entries(spec, "capacity").next().is_none() {
        errors.required(path, "");
    }
    if spec["capacity"]["storage"].is_null() || entries(spec, "capacity").count() > 1 {
        errors.unsupported(path, &spec["capacity"], &["storage"]);
    }
    for (name, amount) in entries(spec, "capacity") {
        validate_positive_quantity(
            amount.as_str().unwrap_or_default(),
            &format!("{path}[{name}]"),
            errors,
        );
    }
    optional_one_of(
        spec,
        "persistentVolumeReclaimPolicy",
        "spec",
        &["Delete", "Recycle", "Retain"],
        errors,
    );
    let affinity = &spec["nodeAffinity"];
    if affinity.is_object() {
        if affinity["required"].is_object() {
            pod::affinity::validate_node_selector(
                &affinity["required"],
                "spec.nodeAffinity.required",
                errors,
            );
        } else {
            errors.required("spec.nodeAffinity.required", "must specify required node constraints");
        }
    }
    pod::volumes::validate_persistent_source(spec, "spec", errors);
    optional_name(spec, "storageClassName", "spec", names::subdomain, errors);
    validate_volume_mode(spec, errors);
    if spec[ATTRIBUTES_CLASS].is_string() {
        require_name(spec, ATTRIBUTES_CLASS, "spec", names::subdomain, errors);
        if spec["csi"].is_null() {
            errors.required("spec.csi", "has to be specified when using volumeAttributesClassName");
        }
    }
}

/// The volume source is immutable.
fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    let source = |spec: &Value| {
        let mut spec = spec.clone();
        if let Some(fields) = spec.as_object_mut() {
            fields.retain(|name, value| value.is_object() && pod::volumes::is_source(name));
            // Only this reference may be added later.
            let added = "controllerExpandSecretRef";
            if let Some(Value::Object(csi)) = fields.get_mut("csi")
                && old["csi"][added].is_null()
            {
                csi.remove(added);
            }
        }
        spec
    };
    if source(old) != source(new) {
        let detail = "spec.persistentvolumesource is immutable after creation";
        errors.forbidden("spec.persistentvolumesource", detail);
    }
    immutable(&old["volumeMode"], &new["volumeMode"], "volumeMode", errors);
    if !old["nodeAffinity"].is_null() && old["nodeAffinity"] != new["nodeAffinity"] {
        errors.invalid("nodeAffinity", &new["nodeAffinity"], IMMUTABLE);
    }
    if old[ATTRIBUTES_CLASS].is_string() && new[ATTRIBUTES_CLASS].is_null() {
        let detail = "update from non-nil value to nil is forbidden";
        errors.forbidden(format!("spec.{ATTRIBUTES_CLASS}"), detail);
    }
}

fn claim_cell(volume: &Value) -> String {
    let claim = &volume["spec"]["claimRef"];
    cells::scalar(&claim["name"])
        .map_or_else(String::new, |name| format!("{}/{name}", text(claim, "namespace")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_needs_the_mount_secrets_but_not_those_of_the_controller() {
        let secrets = |source: &str, fields: Value| -> Vec<String> {
            let volume =
                json!({"spec": {"claimRef": {"namespace": "ns", "name": "c"}, source: fields}});
            node_secrets(&volume).map(|key| key.to_string()).collect()
        };
        let secret = |name: &str| json!({"namespace": "system", "name": name});
        let csi = json!({
            "nodeStageSecretRef": secret("node"),
            "controllerPublishSecretRef": secret("controller"),
        });
        assert_eq!(secrets("csi", csi), ["secrets/system/node"]);
        assert_eq!(secrets("rbd", json!({"secretRef": {"name": "s"}})), ["secrets/ns/s"]);
        assert_eq!(
            secrets("azureFile", json!({"secretName": "s", "secretNamespace": "other"})),
            ["secrets/other/s"]
        );
        assert!(secrets("csi", json!({"nodePublishSecretRef": {"name": "s"}})).is_empty());
    }
}
