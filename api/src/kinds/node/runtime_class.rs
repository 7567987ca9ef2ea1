//! RuntimeClass: selects a configuration of the container runtime.
use crate::kinds::core::pod;
use crate::kinds::strategy::Strategy;
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::{items, text};
use crate::validation::checks::{entries, immutable, invalid_each};
use crate::validation::errors::FieldErrors;
use crate::validation::{labels, names, resources};
use serde_json::Value;

pub const STRATEGY: Strategy = Strategy {
    resource: "runtimeclasses.node.k8s.io",
    validate: |_, object, errors| validate(object, errors),
    validate_update: |_, old, new, errors| validate_update(old, new, errors),
    columns: COLUMNS,
    unconditional_update: false,
    create_on_update: true,
    unqualified_finalizers: true,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Handler", "The name of the runtime handler.", |object, _| {
        cells::text_or(&object["handler"], "")
    }),
    Column::AGE,
];

fn validate(value: &Value, errors: &mut FieldErrors) {
    let handler = text(value, "handler");
    invalid_each("handler", handler, names::label(handler), errors);
    for (resource, amount) in entries(&value["overhead"], "podFixed") {
        resources::validate_quantity(
            resource,
            amount,
            &format!("overhead.podFixed[{resource}]"),
            errors,
        );
    }
    labels::validate(&value["scheduling"], "nodeSelector", "scheduling.nodeSelector", errors);
    for (index, toleration) in items(&value["scheduling"], "tolerations").iter().enumerate() {
        pod::affinity::validate_toleration(
            toleration,
            &format!("scheduling.tolerations[{index}]"),
            errors,
        );
    }
}

fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    immutable(&old["handler"], &new["handler"], "handler", errors);
}
