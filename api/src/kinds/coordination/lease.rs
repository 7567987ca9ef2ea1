//! Lease: a lock with a time limit, used for leader election and node heartbeats.
use crate::kinds::strategy::Strategy;
use crate::table::cells;
use crate::table::column::Column;
use crate::validation::checks::number;
use crate::validation::errors::FieldErrors;
use serde_json::Value;

pub const STRATEGY: Strategy = Strategy {
    resource: "leases.coordination.k8s.io",
    validate: |_, object, errors| validate(&object["spec"], errors),
    columns: COLUMNS,
    create_on_update: true,
    unconditional_update: false,
    unqualified_finalizers: true,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Holder", "The holder of the Lease.", |object, _| {
        cells::text_or(&object["spec"]["holderIdentity"], "")
    }),
    Column::AGE,
];

fn validate(spec: &Value, errors: &mut FieldErrors) {
    let seconds = &spec["leaseDurationSeconds"];
    if seconds.as_i64().is_some_and(|seconds| seconds <= 0) {
        errors.invalid("spec.leaseDurationSeconds", seconds, "must be greater than 0");
    }
    if number(spec, "leaseTransitions") < 0 {
        let detail = "must be greater than or equal to 0";
        errors.invalid("spec.leaseTransitions", &spec["leaseTransitions"], detail);
    }
}
