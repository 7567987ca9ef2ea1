//! ReplicationController: the predecessor of ReplicaSet. Its selector is a plain map of labels.
use crate::kinds::apps::workload;
use crate::kinds::core::pod;
use crate::kinds::field_setters::{object_mut, set};
use crate::kinds::strategy::{DeleteStrategy, QuotaEvaluator, Strategy, SubresourceStrategy};
use crate::selector::LabelSelector;
use crate::table::cells;
use crate::table::column::Column;
use crate::validation::checks::{entries, not_negative, number};
use crate::validation::errors::FieldErrors;
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: "replicationcontrollers",
    default: |_, object| default(object),
    default_status: |_| json!({"replicas": 0}),
    validate: |_, object, errors| validate(&object["spec"], errors),
    subresources: &[SubresourceStrategy {
        validate_update: |_, _, new, errors| {
            workload::validate_replica_status(&new["status"], errors)
        },
        ..SubresourceStrategy::STATUS
    }],
    selectable_fields: &[workload::REPLICAS_FIELD],
    columns: COLUMNS,
    quota: QuotaEvaluator::CountWithAlias,
    pod_template: Some("spec.template"),
    generation: true,
    delete: DeleteStrategy { orphans_by_default: true, ..DeleteStrategy::NONE },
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
    Column::text("Selector", "The label selector for pods.", |object, _| {
        cells::pairs(&object["spec"]["selector"])
    })
    .wide(),
];

fn default(value: &mut Value) {
    let labels = value["spec"]["template"]["metadata"]["labels"].clone();
    if labels.is_object() {
        set(object_mut(value, "metadata"), "labels", labels.clone());
        set(object_mut(value, "spec"), "selector", labels);
    }
    let spec = object_mut(value, "spec");
    set(spec, "replicas", json!(1));
    if let Some(template) = spec.get_mut("template") {
        pod::defaults::default_template(template);
    }
}

fn validate(spec: &Value, errors: &mut FieldErrors) {
    not_negative(spec, "spec", &["minReadySeconds", "replicas"], errors);
    if entries(spec, "selector").next().is_none() {
        errors.required("spec.selector", "");
    }
    if spec["template"].is_null() {
        errors.required(workload::TEMPLATE_PATH, "");
        return;
    }
    let selector = LabelSelector::of_map(&spec["selector"]);
    workload::validate_template(
        spec,
        (!selector.is_empty()).then_some(&selector),
        "ReplicationController",
        errors,
    );
}
