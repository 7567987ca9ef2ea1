//! PersistentVolume: a piece of storage that a claim can be bound to.
use crate::kinds::core::persistent_volume_claim::{
    access_modes_cell, phase_cell, validate_access_modes, validate_positive_quantity, validate_volume_mode,
};
use crate::kinds::core::pod;
use crate::kinds::defaults::{object_mut, set};
use crate::kinds::strategy::Strategy;
use crate::table::cells;
use crate::table::column::Column;
use crate::validation::checks::{IMMUTABLE, immutable, members, optional_name, optional_one_of, text};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: "persistentvolumes",
    default: |_, object| default(object_mut(object, "spec")),
    default_status: |_| json!({"phase": "Pending"}),
    validate: |_, object, errors| validate(&object["spec"], errors),
    validate_update: |_, old, new, errors| validate_update(&old["spec"], &new["spec"], errors),
    columns: COLUMNS,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Capacity", "How much it holds.", |object, _| {
        cells::text_or(&object["spec"]["capacity"]["storage"], "")
    }),
    Column::text("Access Modes", "Ways in which the volume may be mounted.", |object, _| {
        access_modes_cell(&object["spec"]["accessModes"])
    }),
    Column::text("Reclaim Policy", "What becomes of the volume when its claim is gone.", |object, _| {
        cells::text_or(&object["spec"]["persistentVolumeReclaimPolicy"], "")
    }),
    Column::text("Status", "What state it is in.", |object, _| phase_cell(object)),
    Column::text("Claim", "The claim that it is bound to.", |object, _| claim_cell(object)),
    Column::text("StorageClass", "The class of its storage.", |object, _| {
        cells::text_or(&object["spec"]["storageClassName"], "")
    }),
    Column::text(
        "VolumeAttributesClass",
        "The class of attributes that its volume can change between.",
        |object, _| cells::text_or(&object["spec"]["volumeAttributesClassName"], "<unset>"),
    ),
    Column::text("Reason", "Why, in one word.", |object, _| cells::text_or(&object["status"]["reason"], "")),
    Column::AGE,
    Column::text("VolumeMode", "Whether it holds files or is a bare device.", |object, _| {
        cells::text_or(&object["spec"]["volumeMode"], "<unset>")
    })
    .wide(),
];

fn default(spec: &mut Value) {
    set(spec, "persistentVolumeReclaimPolicy", json!("Retain"));
    set(spec, "volumeMode", json!("Filesystem"));
}

fn validate(spec: &Value, errors: &mut FieldErrors) {
    validate_access_modes(spec, "", errors);
    let path = "spec.capacity";
    if members(spec, "capacity").next().is_none() {
        errors.required(path, "");
    }
    if spec["capacity"]["storage"].is_null() || members(spec, "capacity").count() > 1 {
        errors.unsupported(path, &spec["capacity"], &["storage"]);
    }
    for (name, amount) in members(spec, "capacity") {
        validate_positive_quantity(amount.as_str().unwrap_or_default(), &format!("{path}[{name}]"), errors);
    }
    optional_one_of(spec, "persistentVolumeReclaimPolicy", "spec", &["Delete", "Recycle", "Retain"], errors);
    let affinity = &spec["nodeAffinity"];
    if affinity.is_object() {
        if affinity["required"].is_object() {
            pod::affinity::validate_node_selector(&affinity["required"], "spec.nodeAffinity.required", errors);
        } else {
            errors.required("spec.nodeAffinity.required", "must specify required node constraints");
        }
    }
    pod::volumes::validate_persistent_source(spec, "spec", errors);
    optional_name(spec, "storageClassName", "spec", names::subdomain, errors);
    validate_volume_mode(spec, errors);
}

/// What a volume is made of stays.
fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    let source = |spec: &Value| {
        let mut spec = spec.clone();
        if let Some(members) = spec.as_object_mut() {
            members.retain(|name, value| value.is_object() && pod::volumes::is_source(name));
            if let Some(csi) = members.get_mut("csi").and_then(Value::as_object_mut) {
                // Credentials may be renewed.
                csi.retain(|name, _| !name.ends_with("SecretRef"));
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
        errors.invalid("spec.nodeAffinity", &new["nodeAffinity"], IMMUTABLE);
    }
}

fn claim_cell(volume: &Value) -> String {
    let claim = &volume["spec"]["claimRef"];
    cells::scalar(&claim["name"]).map_or_else(String::new, |name| format!("{}/{name}", text(claim, "namespace")))
}
