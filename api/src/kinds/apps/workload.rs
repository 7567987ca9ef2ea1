//! Validation and table columns that the workload kinds share: selector, pod template, rolling
//! update and replica counts.
use crate::kinds::core::pod;
use crate::kinds::selectable_fields::{SelectableField, scalar_or};
use crate::selector::LabelSelector;
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::text;
use crate::validation::checks::{
    IMMUTABLE, child_path, go_map, go_selector, invalid_formatted, not_negative, number, one_of,
};
use crate::validation::errors::FieldErrors;
use serde_json::Value;

pub(crate) const CONTAINERS_COLUMN: Column =
    Column::text("Containers", "The container names.", |object, _| {
        cells::join_field(&object["spec"]["template"]["spec"]["containers"], "name")
    })
    .wide();

pub(crate) const IMAGES_COLUMN: Column =
    Column::text("Images", "The container images.", |object, _| {
        cells::join_field(&object["spec"]["template"]["spec"]["containers"], "image")
    })
    .wide();

pub(crate) const SELECTOR_COLUMN: Column =
    Column::text("Selector", "The label selector for pods.", |object, _| {
        cells::selector(&object["spec"]["selector"])
    })
    .wide();

pub(crate) const TEMPLATE_PATH: &str = "spec.template";
pub(crate) const ABOVE_REPLICAS: &str = "cannot be greater than status.replicas";
pub(crate) const REPLICAS_FIELD: SelectableField =
    SelectableField::computed("status.replicas", |object| {
        scalar_or(&object["status"]["replicas"], "0")
    });

pub(crate) fn validate_template(
    spec: &Value,
    selector: Option<&LabelSelector>,
    of: &str,
    errors: &mut FieldErrors,
) {
    validate_template_labels(spec, selector, errors);
    pod::validation::validate_template(&spec["template"], TEMPLATE_PATH, errors);
    validate_long_running(spec, of, errors);
}

pub(crate) fn validate_template_labels(
    spec: &Value,
    selector: Option<&LabelSelector>,
    errors: &mut FieldErrors,
) {
    let template_labels = &spec["template"]["metadata"]["labels"];
    if selector
        .is_some_and(|selector| !selector.is_empty() && !selector.matches_map(template_labels))
    {
        let detail = "`selector` does not match template `labels`";
        invalid_formatted(
            "spec.template.metadata.labels",
            &go_map(template_labels),
            detail,
            errors,
        );
    }
}

/// The pods of a long-running workload must always restart and have no deadline.
pub(crate) fn validate_long_running(spec: &Value, of: &str, errors: &mut FieldErrors) {
    let pod = &spec["template"]["spec"];
    one_of("spec.template.spec.restartPolicy", text(pod, "restartPolicy"), &["Always"], errors);
    if pod["activeDeadlineSeconds"].is_number() {
        let detail = format!("activeDeadlineSeconds in {of} is not Supported");
        errors.forbidden("spec.template.spec.activeDeadlineSeconds", &detail);
    }
}

/// Validates `maxUnavailable` and `maxSurge`, and returns whether each is zero.
pub(crate) fn validate_rolling_limits(
    rolling: &Value,
    path: &str,
    errors: &mut FieldErrors,
) -> [bool; 2] {
    ["maxUnavailable", "maxSurge"].map(|field| {
        let value = &rolling[field];
        validate_int_or_percent(value, &format!("{path}.{field}"), errors);
        value.is_null() || is_zero(value)
    })
}

/// Whether a number or percentage is zero. An invalid value counts as zero.
pub(crate) fn is_zero(value: &Value) -> bool {
    match value.as_str() {
        Some(text) => parse_percent(text).is_none_or(|share| share == 0),
        None => *value == 0,
    }
}

/// Parses a percentage such as `25%`.
fn parse_percent(text: &str) -> Option<u64> {
    let digits = text.strip_suffix('%').filter(|digits| !digits.is_empty())?;
    let all = digits.bytes().all(|byte| byte.is_ascii_digit());
    all.then(|| digits.parse().unwrap_or(u64::MAX))
}

pub(crate) fn validate_at_most_100_percent(value: &Value, path: &str, errors: &mut FieldErrors) {
    if let Some(text) =
        value.as_str().filter(|text| parse_percent(text).is_some_and(|share| share > 100))
    {
        errors.invalid_text(path, text, "must not be greater than 100%");
    }
}

/// Validates a number or percentage of pods.
pub(crate) fn validate_int_or_percent(value: &Value, path: &str, errors: &mut FieldErrors) {
    if let Some(text) = value.as_str() {
        if parse_percent(text).is_none() {
            let detail = "a valid percent string must be a numeric string followed by an ending \
                '%' (e.g. '1%',  or '93%', \
                       regex used for validation is '[0-9]+%')";
            errors.invalid_text(path, text, detail);
        }
    } else if value.as_i64().is_some_and(|number| number < 0) {
        errors.invalid(path, value, "must be greater than or equal to 0");
    }
}

/// The selector is immutable.
pub(crate) fn validate_selector_unchanged(old: &Value, new: &Value, errors: &mut FieldErrors) {
    if old["selector"] != new["selector"] {
        invalid_formatted("spec.selector", &go_selector(&new["selector"]), IMMUTABLE, errors);
    }
}

/// Reports an error if the count `part` exceeds the count `whole`.
pub(crate) fn validate_not_above(
    status: &Value,
    part: &str,
    whole: &str,
    detail: &str,
    errors: &mut FieldErrors,
) {
    if number(status, part) > number(status, whole) {
        errors.invalid(child_path("status", part), &status[part], detail);
    }
}

/// `collisionCount` must not decrease.
pub(crate) fn validate_collision_count(old: &Value, new: &Value, errors: &mut FieldErrors) {
    let field = "collisionCount";
    if !old[field].is_null() && number(new, field) < number(old, field) {
        errors.invalid(child_path("status", field), &new[field], "cannot be decremented");
    }
}

pub(crate) fn validate_replica_status(status: &Value, errors: &mut FieldErrors) {
    let counts = [
        "replicas",
        "fullyLabeledReplicas",
        "readyReplicas",
        "availableReplicas",
        "observedGeneration",
    ];
    not_negative(status, "status", &counts, errors);
    for part in ["fullyLabeledReplicas", "readyReplicas", "availableReplicas"] {
        validate_not_above(status, part, "replicas", ABOVE_REPLICAS, errors);
    }
    validate_not_above(
        status,
        "availableReplicas",
        "readyReplicas",
        "cannot be greater than readyReplicas",
        errors,
    );
}

pub(crate) fn ready_cell(object: &Value) -> String {
    format!(
        "{}/{}",
        number(&object["status"], "readyReplicas"),
        number(&object["spec"], "replicas")
    )
}
