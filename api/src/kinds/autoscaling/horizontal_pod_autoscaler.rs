//! HorizontalPodAutoscaler: scales a workload by metrics. It is stored as autoscaling/v2 and also
//! served as v1.
pub mod remote_scale;
mod v1;

use crate::kind::Kind;
use crate::kinds::autoscaling::horizontal_pod_autoscaler::v1::default_metrics;
use crate::kinds::field_setters::{object_mut, set};
use crate::kinds::strategy::{Strategy, SubresourceStrategy};
use crate::quantity::{Quantity, thousandths};
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::{elements, items, text};
use crate::validation::checks::{
    child_path, not_negative, number, one_of, optional_one_of, require_name,
};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::{Value, json};

pub const RESOURCE: &str = "horizontalpodautoscalers.autoscaling";

pub const STRATEGY: Strategy = Strategy {
    resource: RESOURCE,
    default: |kind, object| default(kind, object_mut(object, "spec")),
    default_status,
    // The conversion adds the default metric, which validating admission must see.
    prepare: |request, object| {
        if v1::CONVERSION.applies_to(request.kind) {
            let stored = v1::CONVERSION.storage_form(request.kind, object).into_owned();
            object["spec"] = (v1::CONVERSION.from_storage)(stored)["spec"].take();
        }
        Ok(())
    },
    validate: |_, object, errors| validate_target_group(&object["spec"]["scaleTargetRef"], errors),
    validate_create,
    validate_update,
    subresources: &[SubresourceStrategy {
        validate_update: |_, _, new, errors| validate_status(&new["status"], errors),
        ..SubresourceStrategy::STATUS
    }],
    conversion: Some(v1::CONVERSION),
    columns: COLUMNS,
    generation: true,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Reference", "The object to scale.", |object, _| {
        cells::reference(&object["spec"]["scaleTargetRef"])
    }),
    Column::text("Targets", "The current and target metric values.", |object, _| {
        targets_cell(object)
    }),
    Column::text("MinPods", "The minimum number of replicas.", |object, _| {
        cells::text_or(&object["spec"]["minReplicas"], "<unset>")
    }),
    Column::count("MaxPods", "The maximum number of replicas.", |object| {
        number(&object["spec"], "maxReplicas")
    }),
    Column::count("Replicas", "The current number of replicas.", |object| {
        number(&object["status"], "currentReplicas")
    }),
    Column::AGE,
];

const WINDOW_SECONDS_MAX: i64 = 3_600;
const PERIOD_SECONDS_MAX: i64 = 1_800;
/// The metric types and their fields, in the order in which Kubernetes checks them.
const METRICS: [(&str, &str); 5] = [
    ("Object", "object"),
    ("External", "external"),
    ("Pods", "pods"),
    ("Resource", "resource"),
    ("ContainerResource", "containerResource"),
];
const METRIC_KINDS: [&str; 5] = ["ContainerResource", "External", "Object", "Pods", "Resource"];

/// Sets the default minimum, and for v2 the default metrics and scaling behavior.
fn default(kind: &Kind, spec: &mut Value) {
    set(spec, "minReplicas", json!(1));
    if &*kind.version != "v2" {
        return;
    }
    if spec["metrics"].as_array().is_none_or(Vec::is_empty) && spec.is_object() {
        spec["metrics"] = default_metrics();
    }
    if !spec["behavior"].is_object() {
        return;
    }
    let behavior = object_mut(spec, "behavior");
    let up = object_mut(behavior, "scaleUp");
    set(up, "stabilizationWindowSeconds", json!(0));
    set(up, "selectPolicy", json!("Max"));
    let fast = json!([
        {"type": "Pods", "value": 4, "periodSeconds": 15},
        {"type": "Percent", "value": 100, "periodSeconds": 15},
    ]);
    set(up, "policies", fast);
    let down = object_mut(behavior, "scaleDown");
    set(down, "selectPolicy", json!("Max"));
    set(down, "policies", json!([{"type": "Percent", "value": 100, "periodSeconds": 15}]));
}

fn default_status(kind: &Kind) -> Value {
    if v1::CONVERSION.applies_to(kind) {
        json!({"currentReplicas": 0, "desiredReplicas": 0})
    } else {
        json!({"desiredReplicas": 0})
    }
}

fn validate_create(kind: &Kind, object: &Value, errors: &mut FieldErrors) {
    validate_spec(&v1::CONVERSION.storage_form(kind, object)["spec"], 1, errors);
}

/// An autoscaler whose `minReplicas` is already 0 may keep that value.
fn validate_update(kind: &Kind, old: &Value, new: &Value, errors: &mut FieldErrors) {
    if old["spec"] != new["spec"] {
        let min = i64::from(old["spec"]["minReplicas"] != 0);
        validate_spec(&v1::CONVERSION.storage_form(kind, new)["spec"], min, errors);
    }
}

/// `least` is the lowest allowed `minReplicas`.
fn validate_spec(spec: &Value, min: i64, errors: &mut FieldErrors) {
    let fewest = &spec["minReplicas"];
    let max = number(spec, "maxReplicas");
    if fewest.as_i64().is_some_and(|fewest| fewest < min) {
        let detail = format!("must be greater than or equal to {min}");
        errors.invalid("spec.minReplicas", fewest, &detail);
    }
    if max < 1 {
        errors.invalid("spec.maxReplicas", &max.into(), "must be greater than 0");
    }
    if fewest.as_i64().is_some_and(|fewest| max < fewest) {
        errors.invalid(
            "spec.maxReplicas",
            &max.into(),
            "must be greater than or equal to `minReplicas`",
        );
    }
    validate_reference(&spec["scaleTargetRef"], "spec.scaleTargetRef", errors);
    let metrics = items(spec, "metrics");
    for (index, metric) in metrics.iter().enumerate() {
        validate_metric(metric, &format!("spec.metrics[{index}]"), errors);
    }
    let outside =
        metrics.iter().any(|metric| matches!(text(metric, "type"), "Object" | "External"));
    if *fewest == 0 && !outside {
        let detail = "must specify at least one Object or External metric to support scaling to \
            zero replicas";
        errors.forbidden("spec.metrics", detail);
    }
    for entry in ["scaleUp", "scaleDown"] {
        let rules = &spec["behavior"][entry];
        if rules.is_object() {
            validate_scaling_rules(rules, &format!("spec.behavior.{entry}"), errors);
        }
    }
}

/// Only one kind of the core group has a scale.
fn validate_target_group(target: &Value, errors: &mut FieldErrors) {
    let version = text(target, "apiVersion");
    if !version.contains('/')
        && target["kind"] != crate::typed::core_v1::ReplicationController::KIND
    {
        let detail = "apiVersion must specify API group";
        errors.invalid_text("spec.scaleTargetRef.apiVersion", version, detail);
    }
}

fn validate_reference(reference: &Value, path: &str, errors: &mut FieldErrors) {
    for field in ["kind", "name"] {
        require_name(reference, field, path, names::path_segment, errors);
    }
}

fn validate_scaling_rules(rules: &Value, path: &str, errors: &mut FieldErrors) {
    let window = &rules["stabilizationWindowSeconds"];
    let field = child_path(path, "stabilizationWindowSeconds");
    match window.as_i64() {
        Some(seconds) if seconds < 0 => {
            errors.invalid(field, window, "must be greater than or equal to zero");
        }
        Some(seconds) if seconds > WINDOW_SECONDS_MAX => {
            errors.invalid(
                field,
                window,
                &format!("must be less than or equal to {WINDOW_SECONDS_MAX}"),
            );
        }
        _ => {}
    }
    let tolerance = text(rules, "tolerance");
    if Quantity::parse(tolerance).is_ok_and(|tolerance| tolerance.is_negative()) {
        errors.invalid_text(
            child_path(path, "tolerance"),
            tolerance,
            "must be greater than or equal to 0",
        );
    }
    optional_one_of(rules, "selectPolicy", path, &["Disabled", "Max", "Min"], errors);
    let policies = items(rules, "policies");
    if policies.is_empty() {
        errors.required(child_path(path, "policies"), "must specify at least one Policy");
    }
    for (index, policy) in policies.iter().enumerate() {
        let path = format!("{path}.policies[{index}]");
        one_of(&child_path(&path, "type"), text(policy, "type"), &["Percent", "Pods"], errors);
        let value = number(policy, "value");
        let period = number(policy, "periodSeconds");
        if value <= 0 {
            errors.invalid(child_path(&path, "value"), &value.into(), "must be greater than zero");
        }
        if period <= 0 {
            errors.invalid(
                child_path(&path, "periodSeconds"),
                &period.into(),
                "must be greater than zero",
            );
        }
        if period > PERIOD_SECONDS_MAX {
            let detail = format!("must be less than or equal to {PERIOD_SECONDS_MAX}");
            errors.invalid(child_path(&path, "periodSeconds"), &period.into(), &detail);
        }
    }
}

fn validate_metric(metric: &Value, path: &str, errors: &mut FieldErrors) {
    let kind = text(metric, "type");
    if kind.is_empty() {
        errors.required(child_path(path, "type"), "must specify a metric source type");
    }
    one_of(&child_path(path, "type"), kind, &METRIC_KINDS, errors);
    let messages: Vec<&str> = METRICS
        .iter()
        .map(|(_, field)| *field)
        .filter(|field| metric[*field].is_object())
        .collect();
    if let Some(first) = messages.first() {
        validate_metric_source(first, &metric[*first], &child_path(path, first), errors);
    }
    let Some((_, expected)) = METRICS.iter().find(|(known, _)| *known == kind) else { return };
    if !metric[*expected].is_object() {
        errors.required(
            child_path(path, expected),
            "must populate information for the given metric source",
        );
    }
    if messages.len() > 1 {
        for other in messages.iter().filter(|field| *field != expected) {
            errors.forbidden(child_path(path, other), "must populate the given metric source only");
        }
    }
}

fn validate_metric_source(field_name: &str, source: &Value, path: &str, errors: &mut FieldErrors) {
    let goal = &source["target"];
    let field = child_path(path, "target");
    if field_name == "object" {
        validate_reference(
            &source["describedObject"],
            &child_path(path, "describedObject"),
            errors,
        );
    }
    if matches!(field_name, "object" | "external" | "pods") {
        require_name(
            &source["metric"],
            "name",
            &child_path(path, "metric"),
            names::path_segment,
            errors,
        );
    }
    if matches!(field_name, "resource" | "containerResource") && text(source, "name").is_empty() {
        errors.required(child_path(path, "name"), "must specify a resource name");
    }
    if field_name == "containerResource" && text(source, "container").is_empty() {
        errors.required(child_path(path, "container"), "must specify a container");
    }
    validate_metric_target(goal, &field, errors);
    let value = !goal["value"].is_null();
    let average = !goal["averageValue"].is_null();
    let share = !goal["averageUtilization"].is_null();
    match field_name {
        "object" if !value && !average => {
            errors.required(
                child_path(&field, "averageValue"),
                "must set either a target value or averageValue",
            );
        }
        "external" if !value && !average => {
            let detail = "must set either a target value for metric or a per-pod target";
            errors.required(child_path(&field, "averageValue"), detail);
        }
        "external" if value && average => {
            let detail = "may not set both a target value for metric and a per-pod target";
            errors.forbidden(child_path(&field, "value"), detail);
        }
        "pods" if !average => {
            errors.required(
                child_path(&field, "averageValue"),
                "must specify a positive target averageValue",
            );
        }
        "resource" | "containerResource" if !share && !average => {
            let detail = "must set either a target raw value or a target utilization";
            errors.required(child_path(&field, "averageUtilization"), detail);
        }
        "resource" | "containerResource" if share && average => {
            let detail = "may not set both a target raw value and a target utilization";
            errors.forbidden(child_path(&field, "averageValue"), detail);
        }
        _ => {}
    }
}

fn validate_metric_target(target: &Value, path: &str, errors: &mut FieldErrors) {
    match text(target, "type") {
        "" => errors.required(child_path(path, "type"), "must specify a metric target type"),
        kind if !matches!(kind, "Utilization" | "Value" | "AverageValue") => {
            let detail = "must be either Utilization, Value, or AverageValue";
            errors.invalid_text(child_path(path, "type"), kind, detail);
        }
        _ => {}
    }
    for field in ["value", "averageValue"] {
        let amount = text(target, field);
        let positive = thousandths(amount) > 0
            && Quantity::parse(amount).is_ok_and(|amount| !amount.is_negative());
        if !amount.is_empty() && !positive {
            errors.invalid_text(child_path(path, field), amount, "must be positive");
        }
    }
    let share = &target["averageUtilization"];
    if share.as_i64().is_some_and(|share| share < 1) {
        errors.invalid(child_path(path, "averageUtilization"), share, "must be greater than 0");
    }
}

fn validate_status(status: &Value, errors: &mut FieldErrors) {
    not_negative(status, "status", &["currentReplicas", "desiredReplicas"], errors);
}

/// Returns the field that holds the source of a metric, such as `containerResource`. It is empty
/// for an unknown type.
#[must_use]
pub fn source_field(metric: &Value) -> &'static str {
    METRICS.iter().find(|(kind, _)| metric["type"] == *kind).map_or("", |(_, field)| field)
}

fn targets_cell(value: &Value) -> String {
    let shown = elements(&value["spec"]["metrics"]).iter().enumerate().map(|(index, metric)| {
        let field = source_field(metric);
        let target = &metric[field]["target"];
        let current = &value["status"]["currentMetrics"][index][field]["current"];
        let mut forms = [("averageUtilization", "%"), ("averageValue", "")].into_iter();
        let (form, unit) = forms.find(|(form, _)| !target[form].is_null()).unwrap_or(("value", ""));
        let amount = |of: &Value| {
            cells::scalar(&of[form]).map_or_else(|| "<unknown>".into(), |amount| amount + unit)
        };
        let name =
            cells::scalar(&metric[field]["name"]).map(|name| name + ": ").unwrap_or_default();
        format!("{name}{}/{}", amount(current), amount(target))
    });
    cells::join(shown, "<none>").replace(',', ", ")
}
