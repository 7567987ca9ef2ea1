//! PersistentVolumeClaim: a request for storage.
use crate::kinds::core::pod::resources::amounts;
use crate::kinds::field_setters::{object_mut, set};
use crate::kinds::selectable_fields::SelectableField;
use crate::kinds::strategy::{QuotaEvaluator, Strategy, SubresourceStrategy, UsageEvaluator};
use crate::quantity::{Amounts, Quantity, thousandths};
use crate::quota::scope::Scope;
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::{annotation, elements, items, text, unset};
use crate::validation::checks::{
    IMMUTABLE, child_path, immutable, name_or_empty, one_of, require_text,
};
use crate::validation::errors::FieldErrors;
use crate::validation::{labels, names, resources};
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: RESOURCE,
    default: |_, object| default(object_mut(object, "spec")),
    default_status: |_| json!({"phase": "Pending"}),
    validate: |_, object, errors| validate(&object["spec"], errors),
    validate_update: |_, old, new, errors| validate_update(old, new, errors),
    subresources: &[SubresourceStrategy {
        validate_update: |_, _, new, errors| validate_status(&new["status"], errors),
        ..SubresourceStrategy::STATUS
    }],
    internal_fields: &[SelectableField::at("spec.volumeName"), SelectableField::at("status.phase")],
    prepare: |request, claim| {
        let old = request.old.unwrap_or(&Value::Null);
        align_data_sources(&old["spec"], object_mut(claim, "spec"));
        Ok(())
    },
    columns: COLUMNS,
    quota: QuotaEvaluator::Usage(&UsageEvaluator {
        tracks: |name| {
            matches!(name, RESOURCE | "requests.storage") || name.contains(STORAGE_CLASS_SUFFIX)
        },
        usage: quota_usage,
        matches_scope: Some(matches_scope),
        ..UsageEvaluator::NONE
    }),
    ..Strategy::NONE
};

/// During a change of its VolumeAttributesClass, a claim counts for each class that it names.
fn matches_scope(scope: &Scope, claim: &Value) -> bool {
    let classes = [
        text(&claim["spec"], "volumeAttributesClassName"),
        text(&claim["status"], "currentVolumeAttributesClassName"),
        text(&claim["status"]["modifyVolumeStatus"], "targetVolumeAttributesClassName"),
    ];
    let mut classes = classes.into_iter().filter(|class| !class.is_empty());
    scope.name == "VolumeAttributesClass"
        && (scope.selects(classes.next()) || classes.any(|class| scope.selects(Some(class))))
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Status", "The phase of the claim.", |object, _| phase_cell(object)),
    Column::text("Volume", "The bound PersistentVolume.", |object, _| {
        cells::text_or(&object["spec"]["volumeName"], "")
    }),
    Column::text("Capacity", "The size of the volume.", |object, _| {
        cells::text_or(&object["status"]["capacity"]["storage"], "")
    }),
    Column::text("Access Modes", "The access modes of the volume.", |object, _| {
        access_modes_cell(&object["status"]["accessModes"])
    }),
    Column::text("StorageClass", "The name of the StorageClass.", |object, _| {
        cells::text_or(&object["spec"]["storageClassName"], "")
    }),
    Column::text("VolumeAttributesClass", "The name of the VolumeAttributesClass.", |object, _| {
        cells::text_or(&object["spec"]["volumeAttributesClassName"], "<unset>")
    }),
    Column::AGE,
    Column::text("VolumeMode", "The volume mode: Filesystem or Block.", |object, _| {
        cells::text_or(&object["spec"]["volumeMode"], "<unset>")
    })
    .wide(),
];

const ACCESS_MODES: [&str; 4] =
    ["ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce", "ReadWriteOncePod"];
/// The older form of `spec.storageClassName`, which it overrides.
pub(crate) const CLASS_BETA: &str = "volume.beta.kubernetes.io/storage-class";
const RESOURCE: &str = "persistentvolumeclaims";
/// Follows the name of a StorageClass in a quota's resource name.
const STORAGE_CLASS_SUFFIX: &str = ".storageclass.storage.k8s.io/";

fn default(spec: &mut Value) {
    set(spec, "volumeMode", json!("Filesystem"));
}

fn validate(spec: &Value, errors: &mut FieldErrors) {
    validate_access_modes(spec, "at least 1 access mode is required", errors);
    if !spec["selector"].is_null() {
        labels::validate_selector(&spec["selector"], "spec.selector", errors);
    }
    match spec["resources"]["requests"]["storage"].as_str() {
        None => errors.required("spec.resources[storage]", ""),
        Some(amount) => validate_positive_quantity(amount, "spec.resources[storage]", errors),
    }
    name_or_empty(spec, "storageClassName", "spec", names::subdomain, errors);
    name_or_empty(spec, "volumeAttributesClassName", "spec", names::subdomain, errors);
    validate_volume_mode(spec, errors);
    for source in
        ["dataSource", "dataSourceRef"].into_iter().filter(|source| spec[*source].is_object())
    {
        let reference = &spec[source];
        let path = child_path("spec", source);
        require_text(reference, "name", &path, errors);
        require_text(reference, "kind", &path, errors);
        let group = text(reference, "apiGroup");
        if group.is_empty() && text(reference, "kind") != "PersistentVolumeClaim" {
            let detail = "must be 'PersistentVolumeClaim' when referencing the default apiGroup";
            errors.invalid_text(path, text(reference, "kind"), detail);
        }
    }
    let differs = |field: &&str| spec["dataSource"][*field] != data_source(spec)[*field];
    if spec["dataSource"].is_object() && ["apiGroup", "kind", "name"].iter().any(differs) {
        errors.invalid("spec", &spec["dataSource"], "must match dataSourceRef");
    }
}

/// Validates the template at `path`, from which a controller creates claims.
pub(crate) fn validate_template(template: &Value, path: &str, errors: &mut FieldErrors) {
    let known = errors.causes.len();
    validate(&template["spec"], errors);
    for cause in &mut errors.causes[known..] {
        cause.field = child_path(path, &cause.field);
    }
}

pub(crate) fn validate_access_modes(spec: &Value, detail: &str, errors: &mut FieldErrors) {
    let modes = items(spec, "accessModes");
    if modes.is_empty() {
        errors.required("spec.accessModes", detail);
    }
    for mode in modes {
        one_of("spec.accessModes", mode.as_str().unwrap_or_default(), &ACCESS_MODES, errors);
    }
    if modes.iter().any(|mode| mode != "ReadWriteOncePod")
        && modes.iter().any(|mode| mode == "ReadWriteOncePod")
    {
        errors
            .forbidden("spec.accessModes", "may not use ReadWriteOncePod with other access modes");
    }
}

pub(crate) fn validate_positive_quantity(amount: &str, path: &str, errors: &mut FieldErrors) {
    let negative = Quantity::parse(amount).is_ok_and(|amount| amount.is_negative());
    if negative || thousandths(amount) == 0 {
        errors.invalid_text(path, amount, "must be greater than zero");
    }
}

pub(crate) fn validate_volume_mode(spec: &Value, errors: &mut FieldErrors) {
    if let Some(mode) = spec["volumeMode"].as_str() {
        one_of("spec.volumeMode", mode, &["Block", "Filesystem"], errors);
    }
}

/// The spec is immutable, except for a bound claim's requests and attributes class. Volume name and
/// storage class may be set once.
fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    let before = &old["spec"];
    let after = &new["spec"];
    let bound = text(&new["status"], "phase") == "Bound";
    let kept = |spec: &Value| {
        let mut spec = spec.clone();
        if let Some(fields) = spec.as_object_mut() {
            fields.retain(|name, value| {
                let first_set = matches!(name.as_str(), "volumeName" | "storageClassName")
                    && before[name.as_str()].is_null();
                !matches!(
                    name.as_str(),
                    "volumeAttributesClassName" | "dataSource" | "dataSourceRef"
                ) && !first_set
                    && !value.is_null()
            });
        }
        if bound
            && let Some(requests) =
                spec.pointer_mut("/resources/requests").and_then(Value::as_object_mut)
        {
            requests.remove("storage");
        }
        spec
    };
    if !resources::equivalent(&kept(before), &kept(after))
        || data_source(before) != data_source(after)
    {
        let detail = "spec is immutable after creation except resources.requests and \
            volumeAttributesClassName for bound claims";
        errors.forbidden("spec", detail);
    }
    let requested =
        |spec: &Value| spec["resources"]["requests"]["storage"].as_str().map_or(0, thousandths);
    let capacity = old["status"]["capacity"]["storage"].as_str().map_or(0, thousandths);
    if requested(after) < requested(before) && requested(after) <= capacity {
        let field = "spec.resources.requests.storage";
        errors.forbidden(field, "field can not be less than status.capacity");
    }
    immutable(&before["volumeMode"], &after["volumeMode"], "volumeMode", errors);
    let class = annotation(new, CLASS_BETA);
    if class != annotation(old, CLASS_BETA)
        && !(class.is_empty() && after["storageClassName"] == annotation(old, CLASS_BETA))
    {
        errors.invalid_text(format!("metadata.annotations.{CLASS_BETA}"), class, IMMUTABLE);
    }
}

fn data_source(spec: &Value) -> &Value {
    spec.get("dataSourceRef").unwrap_or(&spec["dataSource"])
}

/// Gives `dataSource` and `dataSourceRef` the same value, because provisioners read either. Alone,
/// a new `dataSource` is dropped unless it names a claim or a snapshot (KEP-1495).
fn align_data_sources(old: &Value, spec: &mut Value) {
    let source = data_source(spec).clone();
    let known = matches!(
        (text(&source, "apiGroup"), text(&source, "kind")),
        ("", "PersistentVolumeClaim") | ("snapshot.storage.k8s.io", "VolumeSnapshot")
    );
    if !known && spec["dataSourceRef"].is_null() && data_source(old).is_null() {
        unset(spec, &["dataSource"]);
    } else if source.is_object() && text(&source, "namespace").is_empty() {
        set(spec, "dataSource", source.clone());
        // Only the newer field has a namespace, which may be there and empty.
        unset(spec, &["dataSource", "namespace"]);
        set(spec, "dataSourceRef", source);
    }
}

fn validate_status(status: &Value, errors: &mut FieldErrors) {
    for (name, amount) in status["capacity"].as_object().into_iter().flatten() {
        resources::validate_quantity(name, amount, &format!("status.capacity[{name}]"), errors);
    }
    for (name, amount) in status["allocatedResources"].as_object().into_iter().flatten() {
        resources::validate_quantity(
            name,
            amount,
            &format!("status.allocatedResources[{name}]"),
            errors,
        );
    }
}

/// Returns the class of a claim or a volume. The former annotation has precedence, as in
/// Kubernetes.
#[must_use]
pub fn class_name(object: &Value) -> &str {
    object["metadata"]["annotations"][CLASS_BETA]
        .as_str()
        .unwrap_or_else(|| text(object, "/spec/storageClassName"))
}

fn quota_usage(value: &Value, total: &mut Amounts) {
    total.insert(RESOURCE.into(), Quantity::of(1));
    let class = class_name(value);
    let storage = amounts(&value["spec"]["resources"]["requests"]).get("storage").copied();
    total.extend(storage.map(|storage| ("requests.storage".to_owned(), storage)));
    if !class.is_empty() {
        total.insert(format!("{class}{STORAGE_CLASS_SUFFIX}{RESOURCE}"), Quantity::of(1));
        total
            .extend(storage.map(|storage| {
                (format!("{class}{STORAGE_CLASS_SUFFIX}requests.storage"), storage)
            }));
    }
}

pub(crate) fn phase_cell(object: &Value) -> String {
    let deleting = !object["metadata"]["deletionTimestamp"].is_null();
    if deleting { "Terminating" } else { text(&object["status"], "phase") }.into()
}

pub(crate) fn access_modes_cell(modes: &Value) -> String {
    cells::join(elements(modes).iter().filter_map(Value::as_str).map(abbreviate_access_mode), "")
}

fn abbreviate_access_mode(mode: &str) -> &str {
    match mode {
        "ReadWriteOnce" => "RWO",
        "ReadOnlyMany" => "ROX",
        "ReadWriteMany" => "RWX",
        "ReadWriteOncePod" => "RWOP",
        other => other,
    }
}
