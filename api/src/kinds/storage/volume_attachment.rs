//! VolumeAttachment: asks a driver to attach a volume to a node.
use crate::kinds::core::pod;
use crate::kinds::storage::storage_class;
use crate::kinds::strategy::{Strategy, SubresourceStrategy};
use crate::table::cells;
use crate::table::column::Column;
use crate::validation::checks::{
    IMMUTABLE, child_path, entries, invalid_each, number, optional_name, require_text, text,
    validate_driver_name,
};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: "volumeattachments.storage.k8s.io",
    default_status: |_| json!({"attached": false}),
    validate: |_, object, errors| validate(&object["spec"], errors),
    validate_create: |_, object, errors| validate_create(&object["spec"], errors),
    validate_update: |_, old, new, errors| validate_update(&old["spec"], &new["spec"], errors),
    subresources: &[SubresourceStrategy {
        validate_update: |_, _, new, errors| validate_status(&new["status"], errors),
        ..SubresourceStrategy::STATUS_WITHOUT_LABELS
    }],
    columns: COLUMNS,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Attacher", "The driver that attaches the volume.", |object, _| {
        cells::text_or(&object["spec"]["attacher"], "")
    }),
    Column::text("PV", "The PersistentVolume to attach.", |object, _| {
        cells::text_or(&object["spec"]["source"]["persistentVolumeName"], "")
    }),
    Column::text("Node", "The node to attach the volume to.", |object, _| {
        cells::text_or(&object["spec"]["nodeName"], "")
    }),
    Column::text("Attached", "Whether the volume is attached.", |object, _| {
        cells::flag(&object["status"]["attached"])
    }),
    Column::AGE,
];

fn validate(spec: &Value, errors: &mut FieldErrors) {
    require_text(spec, "attacher", "spec", errors);
    let (source, path) = (&spec["source"], "spec.source");
    let (volume, inline) = (&source["persistentVolumeName"], &source["inlineVolumeSpec"]);
    let exactly = "must specify exactly one of inlineVolumeSpec and persistentVolumeName";
    match (volume.is_null(), inline.is_null()) {
        (true, true) => errors.required(path, exactly),
        (false, false) => errors.forbidden(path, exactly),
        (false, true) if volume == "" => {
            errors.required(
                child_path(path, "persistentVolumeName"),
                "must specify non empty persistentVolumeName",
            );
        }
        (false, true) => {}
        (true, false) => pod::volumes::validate_persistent_source(
            inline,
            &child_path(path, "inlineVolumeSpec"),
            errors,
        ),
    }
    let node = text(spec, "nodeName");
    invalid_each("spec.nodeName", node, names::subdomain(node), errors);
}

fn validate_create(spec: &Value, errors: &mut FieldErrors) {
    validate_driver_name(text(spec, "attacher"), "spec.attacher", errors);
    optional_name(&spec["source"], "persistentVolumeName", "spec.source", names::subdomain, errors);
}

fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    if old != new {
        errors.invalid("spec", new, IMMUTABLE);
    }
}

fn validate_status(status: &Value, errors: &mut FieldErrors) {
    let bytes: usize = entries(status, "attachmentMetadata")
        .map(|(key, value)| key.len() + value.as_str().unwrap_or_default().len())
        .sum();
    if bytes > storage_class::PARAMETERS_BYTES_MAX {
        errors.too_long("status.attachmentMetadata", storage_class::PARAMETERS_BYTES_MAX);
    }
    for field in ["attachError", "detachError"] {
        let code = number(&status[field], "errorCode");
        if code < 0 {
            let detail = "must be between 0 and 2147483647, inclusive";
            errors.invalid(format!("status.{field}.errorCode"), &code.into(), detail);
        }
    }
}
