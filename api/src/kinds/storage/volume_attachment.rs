//! VolumeAttachment: asks a driver to attach a volume to a node.
use crate::format::digest::sha256_hex;
use crate::kinds::core::persistent_volume::is_for_one_node;
use crate::kinds::core::pod;
use crate::kinds::selectable_fields::SelectableField;
use crate::kinds::storage::storage_class;
use crate::kinds::strategy::{Strategy, SubresourceStrategy};
use crate::table::cells;
use crate::table::column::Column;
use crate::typed::core_v1::PersistentVolume;
use crate::typed::storage_v1::CSIDriver;
use crate::unstructured::text;
use crate::validation::checks::{
    IMMUTABLE, child_path, entries, invalid_each, number, optional_name, require_text,
    validate_driver_name,
};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use model::injected_bugs::{Bug, injected};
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
    internal_fields: &[SelectableField::at("spec.nodeName"), SelectableField::at(VOLUME_FIELD)],
    columns: COLUMNS,
    unconditional_update: false,
    ..Strategy::NONE
};

/// The facet's field for the name of the PersistentVolume.
pub const VOLUME_FIELD: &str = "spec.source.persistentVolumeName";
/// The attacher of all flex volumes. No program serves it: the node calls the driver.
const FLEX_ATTACHER: &str = "flexvolume.rutter.dev";
/// The attacher of volumes that need no attaching. Their VolumeAttachment only reserves a volume
/// for one node, and no driver's sidecar acts on it.
pub const RESERVATION: &str = "reservation.rutter.dev";

/// The storage behind a PersistentVolume that a node mounts only with a VolumeAttachment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attachable<'a> {
    /// The name of the CSI driver, or one of Rutter's own attachers.
    pub attacher: &'a str,
    handle: String,
    /// The name in a Node's `volumesInUse` and `volumesAttached`.
    pub unique_name: String,
}

impl<'a> Attachable<'a> {
    /// `None` if nodes mount the volume without a VolumeAttachment. `driver` is the CSIDriver of a
    /// CSI volume, and may be absent.
    #[must_use]
    pub fn of(volume: PersistentVolume<'a>, driver: CSIDriver<'_>) -> Option<Self> {
        let spec = volume.spec();
        let name = volume.metadata().name();
        if let Some(flex) = spec.flex_volume().present() {
            let unique_name = format!("flexvolume-{}/{name}", flex.driver());
            return Some(Self { attacher: FLEX_ATTACHER, handle: name.into(), unique_name });
        }

        let unique_name = if let Some(csi) = spec.csi().present() {
            let attacher = csi.driver();
            let handle = csi.volume_handle();
            let unique_name = format!("kubernetes.io/csi/{attacher}^{handle}");
            if driver.spec().attach_required() != Some(false) {
                return Some(Self { attacher, handle: handle.into(), unique_name });
            }
            unique_name
        } else {
            // Unrelated volumes often name the same export, and use different directories in it.
            spec.nfs().present().map(|_| format!("kubernetes.io/nfs/{name}"))?
        };
        let reserved = Self { attacher: RESERVATION, handle: unique_name.clone(), unique_name };
        (is_for_one_node(volume.json()) && !injected(Bug::VolumeNotReserved)).then_some(reserved)
    }

    /// Whether a VolumeAttachment waits for the driver's attacher.
    #[must_use]
    pub fn has_external_attacher(&self) -> bool {
        ![FLEX_ATTACHER, RESERVATION].contains(&self.attacher)
    }

    /// The name of the VolumeAttachment for `node`. Some drivers compute it too.
    #[must_use]
    pub fn attachment_name(&self, node: &str) -> String {
        format!("csi-{}", sha256_hex(&[&self.handle, self.attacher, node]))
    }
}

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
    let source = &spec["source"];
    let path = "spec.source";
    let volume = &source["persistentVolumeName"];
    let inline = &source["inlineVolumeSpec"];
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
        (true, false) => {
            for field in ["accessModes", "csi"].into_iter().filter(|field| inline[field].is_null())
            {
                errors.required(format!("{path}.inlineVolumeSpec.{field}"), "");
            }
            pod::volumes::validate_persistent_source(
                inline,
                &child_path(path, "inlineVolumeSpec"),
                errors,
            );
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attachment_is_named_after_handle_driver_and_node() {
        let volume = json!({"spec": {"csi": {"volumeHandle": "a", "driver": "b"}}});
        let volume = Attachable::of(PersistentVolume::new(&volume), CSIDriver::new(&Value::Null));
        let volume = volume.expect("a CSI volume");
        assert_eq!(
            volume.attachment_name("c"),
            "csi-ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
        );
        assert_eq!(volume.unique_name, "kubernetes.io/csi/b^a");
    }
}
