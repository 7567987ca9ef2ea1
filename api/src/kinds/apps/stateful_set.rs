//! StatefulSet: runs pods that have stable names and their own volume claims.
use crate::kinds::apps::workload;
use crate::kinds::core::persistent_volume_claim::validate_template;
use crate::kinds::core::pod;
use crate::kinds::field_setters::{items_mut, object_mut, set};
use crate::kinds::strategy::{Strategy, SubresourceStrategy};
use crate::table::column::Column;
use crate::unstructured::{items, text, unset};
use crate::validation::checks::{name_or_empty, not_negative, one_of};
use crate::validation::errors::FieldErrors;
use crate::validation::{labels, names, resources};
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub const STRATEGY: Strategy = Strategy {
    resource: "statefulsets.apps",
    default: |_, object| default(object_mut(object, "spec")),
    default_status: |_| json!({"availableReplicas": 0, "replicas": 0}),
    validate_name: |_, name| names::label(name),
    validate: |_, object, errors| validate(&object["spec"], errors),
    // The templates are immutable, so an update of an older set could not mend them.
    validate_create: |_, object, errors| {
        name_or_empty(&object["spec"], "serviceName", "spec", names::label, errors);
        for (index, template) in items(&object["spec"], "volumeClaimTemplates").iter().enumerate() {
            validate_template(template, &format!("spec.volumeClaimTemplates[{index}]"), errors);
        }
    },
    validate_update: |_, old, new, errors| validate_update(&old["spec"], &new["spec"], errors),
    subresources: &[SubresourceStrategy {
        validate_update: |_, old, new, errors| {
            validate_status(&old["status"], &new["status"], errors)
        },
        ..SubresourceStrategy::STATUS
    }],
    columns: COLUMNS,
    pod_template: Some("spec.template"),
    generation: true,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Ready", "The number of ready pods.", |object, _| workload::ready_cell(object)),
    Column::AGE,
    workload::CONTAINERS_COLUMN,
    workload::IMAGES_COLUMN,
];

const MUTABLE_FIELDS: [&str; 7] = [
    "replicas",
    "ordinals",
    "template",
    "updateStrategy",
    "revisionHistoryLimit",
    "persistentVolumeClaimRetentionPolicy",
    "minReadySeconds",
];

fn default(spec: &mut Value) {
    set(spec, "podManagementPolicy", json!("OrderedReady"));
    set(spec, "replicas", json!(1));
    set(spec, "revisionHistoryLimit", json!(10));
    let strategy = object_mut(spec, "updateStrategy");
    if text(strategy, "type").is_empty() {
        set(strategy, "type", json!("RollingUpdate"));
        set(strategy, "rollingUpdate", json!({}));
    }
    if strategy["type"] == "RollingUpdate" && strategy["rollingUpdate"].is_object() {
        set(object_mut(strategy, "rollingUpdate"), "partition", json!(0));
    }
    let retention = object_mut(spec, "persistentVolumeClaimRetentionPolicy");
    set(retention, "whenDeleted", json!("Retain"));
    set(retention, "whenScaled", json!("Retain"));
    for claim in items_mut(spec, "volumeClaimTemplates") {
        set(claim, "apiVersion", json!("v1"));
        set(claim, "kind", json!("PersistentVolumeClaim"));
        set(object_mut(claim, "spec"), "volumeMode", json!("Filesystem"));
        set(object_mut(claim, "status"), "phase", json!("Pending"));
    }
    pod::defaults::default_template(object_mut(spec, "template"));
}

fn validate(spec: &Value, errors: &mut FieldErrors) {
    let policy = text(spec, "podManagementPolicy");
    if !matches!(policy, "OrderedReady" | "Parallel") {
        errors.invalid_text(
            "spec.podManagementPolicy",
            policy,
            "must be 'OrderedReady' or 'Parallel'",
        );
    }
    let strategy = &spec["updateStrategy"];
    match text(strategy, "type") {
        "RollingUpdate" => {
            let path = "spec.updateStrategy.rollingUpdate";
            let rolling = &strategy["rollingUpdate"];
            let field = format!("{path}.maxUnavailable");
            not_negative(rolling, path, &["partition"], errors);
            let max = &rolling["maxUnavailable"];
            workload::validate_int_or_percent(max, &field, errors);
            if !max.is_null() && workload::is_zero(max) {
                errors.invalid(field.as_str(), max, "cannot be 0");
            }
            workload::validate_at_most_100_percent(max, &field, errors);
        }
        "OnDelete" => {
            if !strategy["rollingUpdate"].is_null() {
                let detail = "only allowed for updateStrategy 'RollingUpdate'";
                errors.invalid(
                    "spec.updateStrategy.rollingUpdate",
                    &strategy["rollingUpdate"],
                    detail,
                );
            }
        }
        other => errors.invalid_text(
            "spec.updateStrategy",
            other,
            "must be 'RollingUpdate' or 'OnDelete'",
        ),
    }
    for field_name in ["whenDeleted", "whenScaled"] {
        let policy = text(&spec["persistentVolumeClaimRetentionPolicy"], field_name);
        if !policy.is_empty() {
            let path = format!("spec.persistentVolumeClaimRetentionPolicy.{field_name}");
            one_of(&path, policy, &["Retain", "Delete"], errors);
        }
    }
    not_negative(spec, "spec", &["replicas", "minReadySeconds"], errors);
    not_negative(&spec["ordinals"], "spec.ordinals", &["start"], errors);
    let selector = labels::validate_workload_selector(spec, "statefulset", errors);
    workload::validate_template_labels(spec, selector.as_ref(), errors);
    pod::validation::validate_template(&completed_template(spec), workload::TEMPLATE_PATH, errors);
    workload::validate_long_running(spec, "StatefulSet", errors);
}

/// The template with the volumes that the controller adds, and without the fields that it replaces.
fn completed_template(spec: &Value) -> Value {
    let claims = items(spec, "volumeClaimTemplates").iter();
    let names: BTreeSet<_> = claims.map(|claim| text(&claim["metadata"], "name")).collect();
    let added = names
        .iter()
        .map(|name| json!({"name": name, "persistentVolumeClaim": {"claimName": name}}));
    let own = items(&spec["template"]["spec"], "volumes").iter();
    let kept = own.filter(|volume| !names.contains(text(volume, "name"))).cloned();

    let mut template = spec["template"].clone();
    let pod = object_mut(&mut template, "spec");
    pod["volumes"] = added.chain(kept).collect();
    unset(pod, &["hostname"]);
    unset(pod, &["subdomain"]);
    template
}

fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    let kept = |spec: &Value| {
        let mut spec = spec.clone();
        if let Some(fields) = spec.as_object_mut() {
            fields
                .retain(|name, value| !MUTABLE_FIELDS.contains(&name.as_str()) && !value.is_null());
            let claims = fields.get_mut("volumeClaimTemplates").and_then(Value::as_array_mut);
            for claim in claims.into_iter().flatten().filter_map(Value::as_object_mut) {
                claim.remove("status");
            }
        }
        spec
    };
    if !resources::equivalent(&kept(old), &kept(new)) {
        errors.forbidden(
            "spec",
            "updates to statefulset spec for fields other than 'replicas', 'ordinals', 'template', \
             'updateStrategy', \
             'revisionHistoryLimit', 'persistentVolumeClaimRetentionPolicy' and 'minReadySeconds' \
             are forbidden",
        );
    }
}

fn validate_status(old: &Value, status: &Value, errors: &mut FieldErrors) {
    let counts = [
        "replicas",
        "readyReplicas",
        "currentReplicas",
        "updatedReplicas",
        "availableReplicas",
        "observedGeneration",
        "collisionCount",
    ];
    not_negative(status, "status", &counts, errors);
    for part in ["readyReplicas", "currentReplicas", "updatedReplicas", "availableReplicas"] {
        workload::validate_not_above(status, part, "replicas", workload::ABOVE_REPLICAS, errors);
    }
    let detail = "cannot be greater than status.readyReplicas";
    workload::validate_not_above(status, "availableReplicas", "readyReplicas", detail, errors);
    workload::validate_collision_count(old, status, errors);
}
