//! APIService: names the server that serves a group and version.
use crate::kinds::conditions;
use crate::kinds::field_setters::{object_mut, set};
use crate::kinds::strategy::{Strategy, SubresourceStrategy};
use crate::table::cells;
use crate::table::column::Column;
use crate::validation::checks::{
    child_path, invalid_each, number, require_text, text, validate_port_number,
};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: "apiservices.apiregistration.k8s.io",
    default: |_, object| default(object_mut(object, "spec")),
    validate_name: |_, name| names::path_segment(name),
    validate: |_, object, errors| validate(object, errors),
    columns: COLUMNS,
    status_on_create: true,
    subresources: &[SubresourceStrategy::STATUS_WITHOUT_LABELS],
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Service", "The Service that serves the API.", |object, _| {
        cells::text_or(&object["spec"]["service"]["name"], "Local")
    }),
    Column::text("Available", "Whether the API is available.", |object, _| available_cell(object)),
    Column::AGE,
];

fn default(spec: &mut Value) {
    if spec["service"].is_object() {
        set(object_mut(spec, "service"), "port", json!(443));
    }
}

fn validate(value: &Value, errors: &mut FieldErrors) {
    let spec = &value["spec"];
    let (group, version) = (text(spec, "group"), text(spec, "version"));
    let (name, wanted) = (text(&value["metadata"], "name"), format!("{version}.{group}"));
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
    conditions::find(service, "Available")
        .and_then(|condition| cells::scalar(&condition["status"]))
        .unwrap_or_else(|| "Unknown".into())
}
