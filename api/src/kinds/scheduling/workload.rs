//! Workload: the templates from which an application's controller creates PodGroups (KEP-4671).
use crate::kinds::strategy::Strategy;
use crate::table::column::Column;
use crate::unstructured::{items, text};
use crate::validation::checks::{
    child_path, immutable, number, optional_name, optional_one_of, require_name,
};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::Value;
use std::collections::BTreeSet;

pub const RESOURCE: &str = "workloads.scheduling.k8s.io";

pub const STRATEGY: Strategy = Strategy {
    resource: RESOURCE,
    validate_create: |_, workload, errors| validate(&workload["spec"], errors),
    validate_update: |_, old, new, errors| {
        for field in ["controllerRef", "podGroupTemplates"] {
            immutable(&old["spec"][field], &new["spec"][field], &child_path("spec", field), errors);
        }
    },
    columns: &[Column::NAME, Column::AGE],
    ..Strategy::NONE
};

const TEMPLATES_MAX: u64 = 8;

fn validate(spec: &Value, errors: &mut FieldErrors) {
    let controller = &spec["controllerRef"];
    let path = "spec.controllerRef";
    if controller.is_object() {
        optional_name(controller, "apiGroup", path, names::subdomain, errors);
        require_name(controller, "kind", path, names::path_segment, errors);
        require_name(controller, "name", path, names::path_segment, errors);
    }
    let templates = items(spec, "podGroupTemplates");
    let path = "spec.podGroupTemplates";
    match templates.len() as u64 {
        0 => errors.required(path, ""),
        1..=TEMPLATES_MAX => {}
        count => errors.too_many(path, count, TEMPLATES_MAX),
    }
    let mut seen = BTreeSet::new();
    for (index, template) in templates.iter().enumerate() {
        let path = format!("{path}[{index}]");
        if !seen.insert(text(template, "name")) {
            errors.duplicate(&path, &template["name"]);
        }
        require_name(template, "name", &path, names::label, errors);
        validate_group(template, &path, errors);
    }
}

/// Validates the fields that a template shares with the spec of a PodGroup.
pub(super) fn validate_group(spec: &Value, path: &str, errors: &mut FieldErrors) {
    optional_one_of(spec, "disruptionMode", path, &["Pod", "PodGroup"], errors);
    optional_name(spec, "priorityClassName", path, names::subdomain, errors);
    let policy = &spec["schedulingPolicy"];
    let path = child_path(path, "schedulingPolicy");
    let count_path = child_path(&path, "gang.minCount");
    match (
        policy["basic"].is_object(),
        policy["gang"].is_object(),
        number(&policy["gang"], "minCount"),
    ) {
        (false, false, _) => errors.invalid_text(path, "", "must specify one of: `basic`, `gang`"),
        (true, true, _) => errors.invalid_text(
            path,
            "{basic, gang}",
            "must specify exactly one of: `basic`, `gang`",
        ),
        (false, true, 0) => errors.required(count_path, ""),
        (false, true, count @ ..0) => {
            errors.invalid(count_path, &count.into(), "must be greater than or equal to 1")
        }
        _ => {}
    }
}
