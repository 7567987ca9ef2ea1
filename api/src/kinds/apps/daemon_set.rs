//! DaemonSet: runs one pod on each selected node.
pub mod template_generation;

use crate::kinds::apps::workload;
use crate::kinds::core::pod;
use crate::kinds::field_setters::{object_mut, set};
use crate::kinds::strategy::{Strategy, SubresourceStrategy};
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::text;
use crate::validation::checks::{not_negative, number, one_of};
use crate::validation::errors::FieldErrors;
use crate::validation::labels;
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: "daemonsets.apps",
    default: |_, object| default(object_mut(object, "spec")),
    default_status: |_| default_status(),
    validate: |_, object, errors| validate(&object["spec"], errors),
    validate_update: |_, old, new, errors| {
        workload::validate_selector_unchanged(&old["spec"], &new["spec"], errors)
    },
    subresources: &[SubresourceStrategy {
        validate_update: |_, old, new, errors| {
            validate_status(&old["status"], &new["status"], errors)
        },
        reset_fields: |old, new| template_generation::reset(Some(old), new),
        ..SubresourceStrategy::STATUS
    }],
    columns: COLUMNS,
    pod_template: Some("spec.template"),
    generation: true,
    reset_fields: |request, object| template_generation::reset(request.old, object),
    update_unmanaged_fields: template_generation::increment,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::integer("Desired", "The desired number of pods.", |object| {
        number(&object["status"], "desiredNumberScheduled")
    }),
    Column::integer("Current", "The current number of pods.", |object| {
        number(&object["status"], "currentNumberScheduled")
    }),
    Column::integer("Ready", "The number of ready pods.", |object| {
        number(&object["status"], "numberReady")
    }),
    Column::integer("Up-to-date", "The number of pods with the newest template.", |object| {
        number(&object["status"], "updatedNumberScheduled")
    }),
    Column::integer(
        "Available",
        "The number of pods ready for at least minReadySeconds.",
        |object| number(&object["status"], "numberAvailable"),
    ),
    Column::text("Node Selector", "The labels that a node needs to run the pod.", |object, _| {
        cells::pairs(&object["spec"]["template"]["spec"]["nodeSelector"])
    }),
    Column::AGE,
    workload::CONTAINERS_COLUMN,
    workload::IMAGES_COLUMN,
    workload::SELECTOR_COLUMN,
];

fn default(spec: &mut Value) {
    set(spec, "revisionHistoryLimit", json!(10));
    let strategy = object_mut(spec, "updateStrategy");
    set(strategy, "type", json!("RollingUpdate"));
    if strategy["type"] == "RollingUpdate" {
        let rolling = object_mut(strategy, "rollingUpdate");
        set(rolling, "maxUnavailable", json!(1));
        set(rolling, "maxSurge", json!(0));
    }
    pod::defaults::default_template(object_mut(spec, "template"));
}

fn default_status() -> Value {
    json!({
        "currentNumberScheduled": 0, "desiredNumberScheduled": 0, "numberMisscheduled": 0,
        "numberReady": 0,
    })
}

fn validate(spec: &Value, errors: &mut FieldErrors) {
    let selector = labels::validate_workload_selector(spec, "daemonset", errors);
    workload::validate_template(spec, selector.as_ref(), "DaemonSet", errors);
    let strategy = &spec["updateStrategy"];
    match text(strategy, "type") {
        "RollingUpdate" => validate_rolling_update(
            &strategy["rollingUpdate"],
            "spec.updateStrategy.rollingUpdate",
            errors,
        ),
        other => one_of("spec.updateStrategy.type", other, &["RollingUpdate", "OnDelete"], errors),
    }
    not_negative(spec, "spec", &["minReadySeconds", "revisionHistoryLimit"], errors);
}

/// Exactly one of `maxUnavailable` and `maxSurge` must be non-zero.
fn validate_rolling_update(rolling: &Value, path: &str, errors: &mut FieldErrors) {
    let steps = workload::validate_rolling_limits(rolling, path, errors);
    for field in ["maxUnavailable", "maxSurge"] {
        workload::validate_at_most_100_percent(&rolling[field], &format!("{path}.{field}"), errors);
    }
    match steps {
        [true, true] => {
            errors.required(format!("{path}.maxUnavailable"), "cannot be 0 when maxSurge is 0")
        }
        [false, false] => {
            let detail = "may not be set when maxUnavailable is non-zero";
            errors.invalid(format!("{path}.maxSurge"), &rolling["maxSurge"], detail);
        }
        _ => {}
    }
}

fn validate_status(old: &Value, status: &Value, errors: &mut FieldErrors) {
    let counts = [
        "currentNumberScheduled",
        "numberMisscheduled",
        "desiredNumberScheduled",
        "numberReady",
        "observedGeneration",
        "updatedNumberScheduled",
        "numberAvailable",
        "numberUnavailable",
        "collisionCount",
    ];
    not_negative(status, "status", &counts, errors);
    workload::validate_collision_count(old, status, errors);
}
