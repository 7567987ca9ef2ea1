//! PodDisruptionBudget: limits how many pods of a set may be evicted at a time.
use crate::kinds::selectable_fields::SELECTOR;
use crate::kinds::strategy::{Strategy, SubresourceStrategy};
use crate::table::cells;
use crate::table::column::Column;
use crate::validation::checks::{child_path, not_negative, number, optional_one_of};
use crate::validation::errors::FieldErrors;
use crate::validation::{labels, names};
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: "poddisruptionbudgets.policy",
    default_status: |_| {
        json!({
            "currentHealthy": 0, "desiredHealthy": 0, "disruptionsAllowed": 0, "expectedPods": 0,
        })
    },
    validate_name: |_, name| names::path_segment(name),
    validate: |_, object, errors| validate(&object["spec"], errors),
    subresources: &[SubresourceStrategy {
        validate_update: |_, _, new, errors| validate_status(&new["status"], errors),
        ..SubresourceStrategy::STATUS
    }],
    internal_fields: &[SELECTOR],
    columns: COLUMNS,
    generation: true,
    unconditional_update: false,
    unqualified_finalizers: true,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Min Available", "The minimum number of available pods.", |object, _| {
        cells::text_or(&object["spec"]["minAvailable"], "N/A")
    }),
    Column::text("Max Unavailable", "The maximum number of unavailable pods.", |object, _| {
        cells::text_or(&object["spec"]["maxUnavailable"], "N/A")
    }),
    Column::integer("Allowed Disruptions", "The number of evictions allowed now.", |object| {
        number(&object["status"], "disruptionsAllowed")
    }),
    Column::AGE,
];

fn validate(spec: &Value, errors: &mut FieldErrors) {
    if !spec["minAvailable"].is_null() && !spec["maxUnavailable"].is_null() {
        errors.invalid("spec", spec, "minAvailable and maxUnavailable cannot be both set");
    }
    for field_name in ["minAvailable", "maxUnavailable"] {
        let count = &spec[field_name];
        let field = child_path("spec", field_name);
        if count.as_i64().is_some_and(|pods| pods < 0) {
            errors.invalid(field, count, "must be greater than or equal to 0");
        } else if let Some(share) = count.as_str() {
            match share.strip_suffix('%').filter(|digits| {
                !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
            }) {
                None => {
                    let detail = "a valid percent string must be a numeric string followed by an \
                        ending '%' (e.g. '1%',  or \
                               '93%', regex used for validation is '[0-9]+%')";
                    errors.invalid_text(field, share, detail);
                }
                Some(digits) if digits.parse::<u64>().is_ok_and(|share| share > 100) => {
                    errors.invalid_text(field, share, "must not be greater than 100%");
                }
                Some(_) => {}
            }
        }
    }
    if !spec["selector"].is_null() {
        labels::validate_selector(&spec["selector"], "spec.selector", errors);
    }
    let policies = ["AlwaysAllow", "IfHealthyBudget"];
    optional_one_of(spec, "unhealthyPodEvictionPolicy", "spec", &policies, errors);
}

fn validate_status(status: &Value, errors: &mut FieldErrors) {
    let counts = ["disruptionsAllowed", "currentHealthy", "desiredHealthy", "expectedPods"];
    not_negative(status, "status", &counts, errors);
}
