//! Deployment: rolls out a pod template through ReplicaSets.
use crate::kinds::apps::workload;
use crate::kinds::core::pod;
use crate::kinds::field_setters::{object_mut, set};
use crate::kinds::strategy::{Strategy, SubresourceStrategy};
use crate::table::column::Column;
use crate::unstructured::text;
use crate::validation::checks::{not_negative, number, one_of};
use crate::validation::errors::FieldErrors;
use crate::validation::labels;
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: "deployments.apps",
    default: |_, object| default(object_mut(object, "spec")),
    validate: |_, object, errors| validate(&object["spec"], errors),
    validate_update: |_, old, new, errors| {
        workload::validate_selector_unchanged(&old["spec"], &new["spec"], errors)
    },
    subresources: &[SubresourceStrategy {
        validate_update: |_, old, new, errors| {
            validate_status(&old["status"], &new["status"], errors)
        },
        ..SubresourceStrategy::STATUS_WITHOUT_LABELS
    }],
    columns: COLUMNS,
    pod_template: Some("spec.template"),
    generation: true,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Ready", "The number of ready pods.", |object, _| workload::ready_cell(object)),
    Column::count("Up-to-date", "The number of pods with the newest template.", |object| {
        number(&object["status"], "updatedReplicas")
    }),
    Column::count(
        "Available",
        "The number of pods ready for at least minReadySeconds.",
        |object| number(&object["status"], "availableReplicas"),
    ),
    Column::AGE,
    workload::CONTAINERS_COLUMN,
    workload::IMAGES_COLUMN,
    workload::SELECTOR_COLUMN,
];

fn default(spec: &mut Value) {
    set(spec, "replicas", json!(1));
    set(spec, "revisionHistoryLimit", json!(10));
    set(spec, "progressDeadlineSeconds", json!(600));
    let strategy = object_mut(spec, "strategy");
    set(strategy, "type", json!("RollingUpdate"));
    if strategy["type"] == "RollingUpdate" {
        let rolling = object_mut(strategy, "rollingUpdate");
        set(rolling, "maxUnavailable", json!("25%"));
        set(rolling, "maxSurge", json!("25%"));
    }
    pod::defaults::default_template(object_mut(spec, "template"));
}

fn validate(spec: &Value, errors: &mut FieldErrors) {
    not_negative(spec, "spec", &["replicas"], errors);
    let selector = labels::validate_workload_selector(spec, "deployment", errors);
    workload::validate_template(spec, selector.as_ref(), "ReplicaSet", errors);
    let strategy = &spec["strategy"];
    match text(strategy, "type") {
        "Recreate" => {
            if !strategy["rollingUpdate"].is_null() {
                let detail = "may not be specified when strategy `type` is 'Recreate'";
                errors.forbidden("spec.strategy.rollingUpdate", detail);
            }
        }
        "RollingUpdate" => validate_rolling_update(
            &strategy["rollingUpdate"],
            "spec.strategy.rollingUpdate",
            errors,
        ),
        other => one_of("spec.strategy", other, &["Recreate", "RollingUpdate"], errors),
    }
    not_negative(
        spec,
        "spec",
        &["minReadySeconds", "revisionHistoryLimit", "progressDeadlineSeconds"],
        errors,
    );
    if spec["progressDeadlineSeconds"]
        .as_i64()
        .is_some_and(|seconds| seconds <= number(spec, "minReadySeconds"))
    {
        let detail = "must be greater than minReadySeconds";
        errors.invalid("spec.progressDeadlineSeconds", &spec["progressDeadlineSeconds"], detail);
    }
}

fn validate_rolling_update(rolling: &Value, path: &str, errors: &mut FieldErrors) {
    let [unavailable, surge] = workload::validate_rolling_limits(rolling, path, errors);
    if unavailable && surge {
        let value = if rolling["maxUnavailable"].is_null() {
            0.into()
        } else {
            rolling["maxUnavailable"].clone()
        };
        errors.invalid(
            format!("{path}.maxUnavailable"),
            &value,
            "may not be 0 when `maxSurge` is 0",
        );
    }
    workload::validate_at_most_100_percent(
        &rolling["maxUnavailable"],
        &format!("{path}.maxUnavailable"),
        errors,
    );
}

fn validate_status(old: &Value, status: &Value, errors: &mut FieldErrors) {
    let counts = [
        "observedGeneration",
        "replicas",
        "updatedReplicas",
        "readyReplicas",
        "availableReplicas",
        "unavailableReplicas",
        "collisionCount",
    ];
    not_negative(status, "status", &counts, errors);
    for part in ["updatedReplicas", "readyReplicas", "availableReplicas"] {
        workload::validate_not_above(status, part, "replicas", workload::ABOVE_REPLICAS, errors);
    }
    let detail = "cannot be greater than readyReplicas";
    workload::validate_not_above(status, "availableReplicas", "readyReplicas", detail, errors);
    workload::validate_collision_count(old, status, errors);
}
