//! ReplicaSet: keeps a number of identical pods running.
use crate::kinds::apps::workload;
use crate::kinds::conditions::is_true;
use crate::kinds::core::pod;
use crate::kinds::field_setters::{object_mut, set};
use crate::kinds::selectable_fields::SelectableField;
use crate::kinds::strategy::{Strategy, SubresourceStrategy};
use crate::table::column::Column;
use crate::validation::checks::{not_negative, number};
use crate::validation::errors::FieldErrors;
use crate::validation::labels;
use model::object::Object;
use serde_json::{Value, json};

/// The condition of a set whose pods were rejected.
pub const REPLICA_FAILURE: &str = "ReplicaFailure";

const FAILURE: SelectableField =
    SelectableField::computed("status.failure", |set| is_true(set, REPLICA_FAILURE).to_string());

/// Whether a stored ReplicaSet or ReplicationController has the condition `ReplicaFailure`.
#[must_use]
pub fn has_failure(set: &Object) -> bool {
    FAILURE.of(set) == "true"
}

pub const STRATEGY: Strategy = Strategy {
    resource: "replicasets.apps",
    default: |_, object| default(object_mut(object, "spec")),
    default_status: |_| json!({"replicas": 0}),
    validate: |_, object, errors| validate(&object["spec"], errors),
    validate_update: |_, old, new, errors| {
        workload::validate_selector_unchanged(&old["spec"], &new["spec"], errors)
    },
    subresources: &[SubresourceStrategy {
        validate_update: |_, _, new, errors| {
            workload::validate_replica_status(&new["status"], errors)
        },
        ..SubresourceStrategy::STATUS
    }],
    selectable_fields: &[workload::REPLICAS_FIELD],
    internal_fields: &[FAILURE],
    columns: COLUMNS,
    pod_template: Some("spec.template"),
    generation: true,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::integer("Desired", "The desired number of pods.", |object| {
        number(&object["spec"], "replicas")
    }),
    Column::integer("Current", "The current number of pods.", |object| {
        number(&object["status"], "replicas")
    }),
    Column::integer("Ready", "The number of ready pods.", |object| {
        number(&object["status"], "readyReplicas")
    }),
    Column::AGE,
    workload::CONTAINERS_COLUMN,
    workload::IMAGES_COLUMN,
    workload::SELECTOR_COLUMN,
];

fn default(spec: &mut Value) {
    set(spec, "replicas", json!(1));
    pod::defaults::default_template(object_mut(spec, "template"));
}

fn validate(spec: &Value, errors: &mut FieldErrors) {
    not_negative(spec, "spec", &["replicas", "minReadySeconds"], errors);
    let selector = labels::validate_workload_selector(spec, "deployment", errors);
    workload::validate_template(spec, selector.as_ref(), "ReplicaSet", errors);
}
