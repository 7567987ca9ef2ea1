//! PodGroup: pods that are scheduled as a unit (KEP-4671). A pod joins a group with
//! `spec.schedulingGroup`.
use crate::admission::request::AdmissionRequest;
use crate::kinds::conditions;
use crate::kinds::scheduling::workload;
use crate::kinds::strategy::{Strategy, SubresourceStrategy};
use crate::status::Status;
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::{items, text};
use crate::validation::checks::{child_path, immutable, one_of, require_name, require_text};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::Value;
use std::collections::BTreeSet;

pub const RESOURCE: &str = "podgroups.scheduling.k8s.io";
/// The condition that says whether the scheduler has placed the group.
pub const POD_GROUP_SCHEDULED: &str = "PodGroupScheduled";

pub const STRATEGY: Strategy = Strategy {
    resource: RESOURCE,
    prepare: |request, group| check_template_exists(request, group),
    validate_create: |_, group, errors| validate(&group["spec"], errors),
    validate_update: |_, old, new, errors| validate_update(&old["spec"], &new["spec"], errors),
    subresources: &[SubresourceStrategy {
        validate_update: |_, _, new, errors| validate_status(&new["status"], errors),
        ..SubresourceStrategy::STATUS_WITHOUT_LABELS
    }],
    columns: COLUMNS,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text(
        "Policy",
        "Whether the pods start together (Gang) or one by one (Basic).",
        |group, _| if min_count(group).is_some() { "Gang" } else { "Basic" }.into(),
    ),
    Column::text("Workload", "The Workload that has the group's template.", |group, _| {
        cells::text_or(&group["spec"]["podGroupTemplateRef"]["workload"]["workloadName"], "<none>")
    }),
    Column::text("Status", "Whether the group is scheduled.", |group, _| status(group).into()),
    Column::AGE,
];

/// Returns how many pods must be able to run before any is bound, or `None` if the group is not a
/// gang.
#[must_use]
pub fn min_count(group: &Value) -> Option<u32> {
    group["spec"]["schedulingPolicy"]["gang"]["minCount"].as_u64()?.try_into().ok()
}

fn status(group: &Value) -> &str {
    match (
        conditions::find(group, "DisruptionTarget"),
        conditions::find(group, POD_GROUP_SCHEDULED),
    ) {
        (Some(disruption), _) => text(disruption, "reason"),
        (None, Some(scheduled)) if scheduled["status"] == "True" => "Scheduled",
        (None, Some(_)) => "Unschedulable",
        (None, None) => "Pending",
    }
}

/// Rejects a new group that refers to a missing template (Kubernetes: the plug-in
/// PodGroupWorkloadExists).
fn check_template_exists(request: &AdmissionRequest<'_>, group: &Value) -> Result<(), Status> {
    let reference = &group["spec"]["podGroupTemplateRef"]["workload"];
    let name = text(reference, "workloadName");
    let template = text(reference, "podGroupTemplateName");
    if request.old.is_some() || name.is_empty() || template.is_empty() {
        return Ok(());
    }
    let has_template = |spec: &Value| {
        items(spec, "podGroupTemplates").iter().any(|known| known["name"] == template)
    };
    let problem = match request.cluster.get(workload::RESOURCE, request.namespace, name) {
        None => format!("Workload {name:?} not found"),
        Some(workload) if workload.facet.deleting.is_some() => {
            format!("Workload {name:?} is being deleted")
        }
        Some(workload) if has_template(&workload.value()["spec"]) => return Ok(()),
        Some(_) => format!("PodGroupTemplate {template:?} not found in Workload {name:?}"),
    };
    Err(request.forbidden(group, &format!("PodGroup rejected: {problem}")))
}

fn validate(spec: &Value, errors: &mut FieldErrors) {
    let reference = &spec["podGroupTemplateRef"];
    let path = "spec.podGroupTemplateRef";
    if reference["workload"].is_object() {
        let path = child_path(path, "workload");
        require_name(&reference["workload"], "workloadName", &path, names::subdomain, errors);
        require_name(&reference["workload"], "podGroupTemplateName", &path, names::label, errors);
    } else if reference.is_object() {
        errors.invalid_text(path, "", "must specify one of: `workload`");
    }
    workload::validate_group(spec, "spec", errors);
}

fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    let fields = [old, new].into_iter().filter_map(Value::as_object).flat_map(|spec| spec.keys());
    for field in fields.collect::<BTreeSet<_>>() {
        immutable(&old[field], &new[field], &child_path("spec", field), errors);
    }
}

fn validate_status(status: &Value, errors: &mut FieldErrors) {
    let mut types = BTreeSet::new();
    for (index, condition) in items(status, "conditions").iter().enumerate() {
        let path = format!("status.conditions[{index}]");
        if !types.insert(text(condition, "type")) {
            errors.duplicate(child_path(&path, "type"), &condition["type"]);
        }
        require_name(condition, "type", &path, names::qualified, errors);
        one_of(
            &child_path(&path, "status"),
            text(condition, "status"),
            &["False", "True", "Unknown"],
            errors,
        );
        require_text(condition, "lastTransitionTime", &path, errors);
        require_text(condition, "reason", &path, errors);
    }
}
