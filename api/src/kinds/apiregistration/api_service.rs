//! APIService: names the server that serves a group and version.
use crate::admission::request::AdmissionRequest;
use crate::kinds::conditions::{self, StatusCondition};
use crate::kinds::field_setters::{object_mut, set};
use crate::kinds::strategy::{Strategy, SubresourceStrategy};
use crate::parts::{Choice, Part};
use crate::status::Status;
use crate::table::column::Column;
use crate::typed::apiregistration_v1::{APIService, APIServiceCondition};
use crate::unstructured;
use crate::unstructured::text;
use crate::usage;
use crate::validation::checks::{
    child_path, invalid_each, number, require_text, validate_port_number,
};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use model::object::Object;
use serde_json::{Value, json};
use std::sync::Arc;

/// The type of the one condition that the cluster sets.
pub const AVAILABLE: &str = "Available";
/// The condition of an APIService without a Service.
pub const LOCAL: StatusCondition<'static> = StatusCondition {
    kind: AVAILABLE,
    status: "True",
    reason: "Local",
    message: "Local APIServices are always available",
};
/// A condition of a terminating namespace. It is false once the aggregated API servers have no
/// objects in the namespace.
pub const AGGREGATED_CONTENT: &str = "NamespaceAggregatedContentRemaining";
/// `groupPriorityMinimum` and `versionPriority` of custom kinds.
pub const CUSTOM_PRIORITIES: (i64, i64) = (1_000, 100);

/// The built-in groups in Kubernetes' order, each with its priority. Clients use the order to
/// resolve a resource name that several groups have.
pub const BUILTIN_GROUPS: [(&str, i64); 21] = [
    ("", 18_000),
    ("apiregistration.k8s.io", 18_000),
    ("apps", 17_800),
    ("events.k8s.io", 17_750),
    ("authentication.k8s.io", 17_700),
    ("authorization.k8s.io", 17_600),
    ("autoscaling", 17_500),
    ("batch", 17_400),
    ("certificates.k8s.io", 17_300),
    ("networking.k8s.io", 17_200),
    ("policy", 17_100),
    ("rbac.authorization.k8s.io", 17_000),
    ("storage.k8s.io", 16_800),
    ("admissionregistration.k8s.io", 16_700),
    ("apiextensions.k8s.io", 16_700),
    ("scheduling.k8s.io", 16_600),
    ("coordination.k8s.io", 16_500),
    ("node.k8s.io", 16_300),
    ("discovery.k8s.io", 16_200),
    ("flowcontrol.apiserver.k8s.io", 16_100),
    ("resource.k8s.io", 15_900),
];

pub const STRATEGY: Strategy = Strategy {
    resource: "apiservices.apiregistration.k8s.io",
    default: |_, object| default(object_mut(object, "spec")),
    prepare,
    validate_name: |_, name| names::path_segment(name),
    validate: |_, object, errors| validate(object, errors),
    columns: COLUMNS,
    status_on_create: true,
    subresources: &[SubresourceStrategy::STATUS_WITHOUT_LABELS],
    unconditional_update: false,
    unqualified_finalizers: true,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Service", "The Service that serves the API.", |object, _| {
        let service = APIService::new(object).spec().service().present();
        service.map_or("Local".into(), |one| format!("{}/{}", one.namespace(), one.name()))
    }),
    Column::text("Available", "Whether the API is available.", |object, _| available_cell(object)),
    Column::AGE,
];

/// Whether `group` is one that no APIService can take over.
#[must_use]
pub fn is_builtin_group(group: &str) -> bool {
    BUILTIN_GROUPS.iter().any(|(known, _)| *known == group)
}

/// Whether Rutter serves `group` itself, whatever an APIService says. `parts` is the ConfigMap of
/// that name.
#[must_use]
pub fn stays_local(group: &str, parts: Option<&Arc<Object>>) -> bool {
    is_builtin_group(group)
        || group == usage::GROUP && Part::Metrics.choice(parts) == Choice::Builtin
}

/// The group of a stored APIService, which is the part of its name after the version.
#[must_use]
pub fn group(service: &Object) -> &str {
    service.key.name.split_once('.').map_or("", |(_, group)| group)
}

/// Whether a stored APIService names a Service.
#[must_use]
pub fn has_service(service: &Object) -> bool {
    APIService::FIELD.spec().service().decode(service).is_object()
}

/// Whether a stored APIService names a server that may keep objects in namespaces. The three APIs
/// for metrics are read-only.
#[must_use]
pub fn may_have_content(service: &Object) -> bool {
    let group = group(service);
    !is_builtin_group(group)
        && ![usage::GROUP, usage::CUSTOM_GROUP, usage::EXTERNAL_GROUP].contains(&group)
        && has_service(service)
}

/// A new APIService has no status, unless it is local.
fn prepare(request: &AdmissionRequest<'_>, object: &mut Value) -> Result<(), Status> {
    if request.old.is_none() {
        unstructured::set(object, &["status"], json!({}));
        if APIService::new(object).spec().service().present().is_none() {
            conditions::put(object, LOCAL, request.now, false);
        }
    }
    Ok(())
}

fn default(spec: &mut Value) {
    if spec["service"].is_object() {
        set(object_mut(spec, "service"), "port", json!(443));
    }
}

fn validate(value: &Value, errors: &mut FieldErrors) {
    let spec = &value["spec"];
    let group = text(spec, "group");
    let version = text(spec, "version");
    let name = text(&value["metadata"], "name");
    let wanted = format!("{version}.{group}");
    if !name.is_empty() && name != wanted {
        let detail = format!("must be `spec.version+\".\"+spec.group`: {wanted:?}");
        errors.invalid_text("metadata.name", name, &detail);
    }
    if group.is_empty() && version != "v1" {
        errors
            .required("spec.group", "only v1 may have an empty group and it better be legacy kube");
    }
    if !group.is_empty() {
        invalid_each("spec.group", group, names::subdomain(group), errors);
    }
    invalid_each("spec.version", version, names::label_1035(version), errors);
    for (field, max) in [("groupPriorityMinimum", 20_000), ("versionPriority", 1_000)] {
        let priority = number(spec, field);
        if !(1..=max).contains(&priority) {
            let detail = format!("must be positive and less than {max}");
            errors.invalid(child_path("spec", field), &priority.into(), &detail);
        }
    }
    let bundle = text(spec, "caBundle");
    let service = &spec["service"];
    if !service.is_object() {
        if !bundle.is_empty() {
            errors.invalid_text(
                "spec.caBundle",
                bundle,
                "local APIServices may not have a caBundle",
            );
        }
        if spec["insecureSkipTLSVerify"] == true {
            let detail = "local APIServices may not have insecureSkipTLSVerify";
            errors.invalid("spec.insecureSkipTLSVerify", &true.into(), detail);
        }
        return;
    }
    require_text(service, "namespace", "spec.service", errors);
    require_text(service, "name", "spec.service", errors);
    if service["port"].is_number() {
        validate_port_number(&service["port"], "spec.service.port", errors);
    }
    if spec["insecureSkipTLSVerify"] == true && !bundle.is_empty() {
        errors.invalid(
            "spec.insecureSkipTLSVerify",
            &true.into(),
            "may not be true if caBundle is present",
        );
    }
}

fn available_cell(service: &Value) -> String {
    let Some(condition) = conditions::find(service, AVAILABLE) else { return "Unknown".into() };
    match (text(condition, "status"), APIServiceCondition::new(condition).reason()) {
        (status @ "True", _) | (status, "") => status.into(),
        (status, reason) => format!("{status} ({reason})"),
    }
}
