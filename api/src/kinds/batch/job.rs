//! Job: runs pods until enough of them have succeeded.
mod policies;
pub mod selector;
mod status;

use crate::format::age;
use crate::kinds::apps::workload;
use crate::kinds::conditions;
use crate::kinds::core::pod;
use crate::kinds::field_setters::{is_missing, items_mut, object_mut, set, set_if_zero};
use crate::kinds::selectable_fields::{SelectableField, scalar_or};
use crate::kinds::strategy::{DeleteStrategy, Strategy, SubresourceStrategy};
use crate::selector::LabelSelector;
use crate::table::column::Column;
use crate::unstructured::text;
use crate::validation::checks::{
    go_map, immutable, invalid_formatted, not_negative, number, one_of,
};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use model::revision::Millis;
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: "jobs.batch",
    default: |_, object| {
        default(object_mut(object, "spec"));
        selector::default_labels(object);
    },
    prepare: |request, object| {
        if request.old.is_none() {
            selector::generate(object);
        }
        Ok(())
    },
    validate: |_, object, errors| validate_spec(&object["spec"], "spec", errors),
    validate_create: |_, object, errors| validate_create(object, errors),
    validate_update: |_, old, new, errors| validate_update(old, &new["spec"], errors),
    subresources: &[SubresourceStrategy {
        validate_update: |_, old, new, errors| status::validate_update(old, new, errors),
        ..SubresourceStrategy::STATUS
    }],
    selectable_fields: &[SelectableField::computed("status.successful", |job| {
        scalar_or(&job["status"]["succeeded"], "0")
    })],
    columns: COLUMNS,
    pod_template: Some("spec.template"),
    generation: true,
    delete: DeleteStrategy {
        orphans_by_default: true,
        propagation_warning: Some(ORPHAN_WARNING),
        ..DeleteStrategy::NONE
    },
    ..Strategy::NONE
};

const ORPHAN_WARNING: &str = "child pods are preserved by default when jobs are deleted; set \
    propagationPolicy=Background to remove \
                         them or set propagationPolicy=Orphan to suppress this warning";

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Status", "The status of the Job.", |object, _| status_cell(object)),
    Column::text("Completions", "The succeeded pods and the required completions.", |object, _| {
        completions_cell(object)
    }),
    Column::text("Duration", "The running time of the Job.", |object, now| {
        duration_cell(&object["status"], now)
    }),
    Column::AGE,
    workload::CONTAINERS_COLUMN,
    workload::IMAGES_COLUMN,
    workload::SELECTOR_COLUMN,
];

/// Scheduling fields of the pod template that may change while the Job is suspended.
const MUTABLE_SCHEDULING_FIELDS: [&str; 3] = ["nodeSelector", "tolerations", "schedulingGates"];
/// The maximum `parallelism` and `maxFailedIndexes` of an indexed Job.
const INDEXED_MAX: i64 = 100_000;
/// Above this number of completions, a Job with `backoffLimitPerIndex` has the lower limits below.
const COMPLETIONS_MANY: i64 = 100_000;
const MANY_PARALLEL_MAX: i64 = 10_000;
const MANY_FAILED_MAX: i64 = 10_000;

fn default(spec: &mut Value) {
    if is_missing(spec, "completions") && is_missing(spec, "parallelism") {
        set(spec, "completions", json!(1));
    }
    set(spec, "parallelism", json!(1));
    let limit = if is_missing(spec, "backoffLimitPerIndex") { 6 } else { i32::MAX };
    set(spec, "backoffLimit", json!(limit));
    set(spec, "completionMode", json!("NonIndexed"));
    set(spec, "suspend", json!(false));
    set(spec, "manualSelector", json!(false));
    let replaced =
        if is_missing(spec, "podFailurePolicy") { "TerminatingOrFailed" } else { "Failed" };
    set(spec, "podReplacementPolicy", json!(replaced));
    default_pod_failure_policy(spec);
    pod::defaults::default_template(object_mut(spec, "template"));
}

/// The status of a pod condition pattern defaults to `True`.
pub(crate) fn default_pod_failure_policy(job: &mut Value) {
    if is_missing(job, "podFailurePolicy") {
        return;
    }
    for rule in items_mut(object_mut(job, "podFailurePolicy"), "rules") {
        for pattern in items_mut(rule, "onPodConditions") {
            set_if_zero(pattern, "status", json!("True"));
        }
    }
}

/// Validates the spec of a Job or of a CronJob's job template.
pub(crate) fn validate_spec(spec: &Value, path: &str, errors: &mut FieldErrors) {
    let counts = [
        "parallelism",
        "completions",
        "activeDeadlineSeconds",
        "backoffLimit",
        "ttlSecondsAfterFinished",
        "backoffLimitPerIndex",
        "maxFailedIndexes",
    ];
    not_negative(spec, path, &counts, errors);
    if spec["maxFailedIndexes"].is_number() && spec["backoffLimitPerIndex"].is_null() {
        errors
            .required(format!("{path}.backoffLimitPerIndex"), "when maxFailedIndexes is specified");
    }
    policies::validate_managed_by(spec, path, errors);
    validate_completion_mode(spec, path, errors);
    policies::validate(spec, path, errors);
    pod::validation::validate_template(&spec["template"], &format!("{path}.template"), errors);
    let field = format!("{path}.template.spec.restartPolicy");
    let policy = text(&spec["template"]["spec"], "restartPolicy");
    if matches!(policy, "Always" | "") {
        errors.required(field, "valid values: \"OnFailure\", \"Never\"");
    } else if !matches!(policy, "OnFailure" | "Never") {
        one_of(&field, policy, &["OnFailure", "Never"], errors);
    } else if policy != "Never" && !spec["podFailurePolicy"].is_null() {
        let detail = "only \"Never\" is supported when podFailurePolicy is specified";
        errors.invalid_text(field, policy, detail);
    }
}

/// Validates `completionMode` and the fields that depend on it.
fn validate_completion_mode(spec: &Value, path: &str, errors: &mut FieldErrors) {
    let mode = text(spec, "completionMode");
    if spec["completionMode"].is_string() {
        one_of(&format!("{path}.completionMode"), mode, &["NonIndexed", "Indexed"], errors);
    }
    match mode {
        "Indexed" => validate_indexed(spec, path, errors),
        "NonIndexed" | "" => {
            for field in ["backoffLimitPerIndex", "maxFailedIndexes"]
                .into_iter()
                .filter(|m| spec[*m].is_number())
            {
                errors.invalid(
                    format!("{path}.{field}"),
                    &spec[field],
                    "requires indexed completion mode",
                );
            }
        }
        _ => {}
    }
}

fn validate_indexed(spec: &Value, path: &str, errors: &mut FieldErrors) {
    let completions = spec["completions"].as_i64();
    if completions.is_none() {
        errors.required(format!("{path}.completions"), "when completion mode is Indexed");
    }
    let mut at_most = |field: &str, max: i64, when: &str| {
        if number(spec, field) > max {
            let detail = format!("must be less than or equal to {max}{when}");
            errors.invalid(format!("{path}.{field}"), &spec[field], &detail);
        }
    };
    at_most("parallelism", INDEXED_MAX, " when completion mode is Indexed");
    at_most("maxFailedIndexes", INDEXED_MAX, "");
    let many = completions.is_some_and(|completions| completions > COMPLETIONS_MANY);
    if many && !spec["backoffLimitPerIndex"].is_null() {
        let when = format!(
            " when completions are above {COMPLETIONS_MANY} and used with backoff limit per index"
        );
        at_most("parallelism", MANY_PARALLEL_MAX, &when);
        at_most("maxFailedIndexes", MANY_FAILED_MAX, &when);
        if spec["maxFailedIndexes"].is_null() {
            let detail = format!("must be specified when completions is above {COMPLETIONS_MANY}");
            errors.required(format!("{path}.maxFailedIndexes"), &detail);
        }
    }
    if completions.is_some_and(|completions| number(spec, "maxFailedIndexes") > completions) {
        let detail = "must be less than or equal to completions";
        errors.invalid(format!("{path}.maxFailedIndexes"), &spec["maxFailedIndexes"], detail);
    }
}

/// The pods' host names must be valid. The selector must be the generated one, unless
/// `manualSelector` is set.
fn validate_create(value: &Value, errors: &mut FieldErrors) {
    let spec = &value["spec"];
    let name = text(&value["metadata"], "name");
    let completions = number(spec, "completions");
    if text(spec, "completionMode") == "Indexed" && completions > 0 {
        let host = format!("{name}-{}", completions - 1);
        if !names::label(&host).is_empty() {
            let detail = format!("will not able to create pod with invalid DNS label: {host}");
            errors.invalid_text("metadata.name", name, &detail);
        }
    }
    let selector = &spec["selector"];
    if spec["manualSelector"] != true {
        selector::validate_generated(value, errors);
    }
    if selector.is_null() {
        if spec["manualSelector"] == true {
            errors.required("spec.selector", "");
        }
        return;
    }
    let labels = &spec["template"]["metadata"]["labels"];
    if !LabelSelector::of(selector).is_ok_and(|selector| selector.matches_map(labels)) {
        let detail = "`selector` does not match template `labels`";
        invalid_formatted("spec.template.metadata.labels", &go_map(labels), detail, errors);
    }
}

/// Validates the change from the Job `old_job` to the spec `new`.
fn validate_update(old_job: &Value, new: &Value, errors: &mut FieldErrors) {
    let old = &old_job["spec"];
    if text(new, "completionMode") != "Indexed" {
        immutable(&old["completions"], &new["completions"], "spec.completions", errors);
    } else if old["completions"] != new["completions"]
        && !new["completions"].is_null()
        && number(new, "completions") != number(new, "parallelism")
    {
        let detail = "can only be modified in tandem with spec.parallelism";
        errors.invalid("spec.completions", &new["completions"], detail);
    }
    immutable(&old["selector"], &new["selector"], "spec.selector", errors);
    let before = &old["template"];
    let after = &new["template"];
    if is_template_mutable(old_job) {
        let before = without_mutable_fields(before);
        let after = without_mutable_fields(after);
        immutable(&before, &after, "spec.template.spec", errors);
    } else {
        immutable(before, after, "spec.template", errors);
    }
    for field in
        ["completionMode", "podFailurePolicy", "backoffLimitPerIndex", "managedBy", "successPolicy"]
    {
        immutable(&old[field], &new[field], &format!("spec.{field}"), errors);
    }
}

/// Whether the Job is suspended and has no active pods (KEP-5440).
fn is_template_mutable(job: &Value) -> bool {
    let status = &job["status"];
    job["spec"]["suspend"] == true
        && (status["startTime"].is_null() || conditions::is_true(job, "Suspended"))
        && number(status, "active") == 0
}

/// Returns the parts of a template's pod spec that are immutable even in a suspended Job.
fn without_mutable_fields(template: &Value) -> Value {
    let mut spec = template["spec"].clone();
    for list in ["containers", "initContainers"] {
        for container in items_mut(&mut spec, list).filter_map(Value::as_object_mut) {
            container.remove("resources");
        }
    }
    if let Some(spec) = spec.as_object_mut() {
        spec.retain(|field, _| !MUTABLE_SCHEDULING_FIELDS.contains(&field.as_str()));
        let affinity = spec.get_mut("affinity").and_then(Value::as_object_mut);
        if affinity.is_some_and(|affinity| {
            affinity.remove("nodeAffinity");
            affinity.is_empty()
        }) {
            spec.remove("affinity");
        }
    }
    spec
}

fn status_cell(job: &Value) -> String {
    let ended = [("Complete", "Complete"), ("Failed", "Failed")]
        .into_iter()
        .find(|(kind, _)| conditions::is_true(job, kind));
    match ended {
        Some((_, word)) => word.into(),
        None if !job["metadata"]["deletionTimestamp"].is_null() => "Terminating".into(),
        None if conditions::is_true(job, "Suspended") => "Suspended".into(),
        None if conditions::is_true(job, "FailureTarget") => "FailureTarget".into(),
        None if conditions::is_true(job, "SuccessCriteriaMet") => "SuccessCriteriaMet".into(),
        None => "Running".into(),
    }
}

fn completions_cell(job: &Value) -> String {
    let done = job["status"]["succeeded"].as_i64().unwrap_or(0);
    match (job["spec"]["completions"].as_i64(), job["spec"]["parallelism"].as_i64().unwrap_or(0)) {
        (Some(wanted), _) => format!("{done}/{wanted}"),
        (None, many) if many > 1 => format!("{done}/1 of {many}"),
        (None, _) => format!("{done}/1"),
    }
}

fn duration_cell(status: &Value, now: Millis) -> String {
    let Some(start) = status["startTime"].as_str().and_then(Millis::parse) else {
        return String::new();
    };
    let end = status["completionTime"].as_str().and_then(Millis::parse).unwrap_or(now);
    age::between(end.0.saturating_sub(start.0))
}
