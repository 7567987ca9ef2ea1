//! IngressClass: names the controller that implements an Ingress.
use crate::kinds::field_setters::{object_mut, set};
use crate::kinds::networking::ingress;
use crate::kinds::strategy::Strategy;
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::text;
use crate::validation::checks::{immutable, invalid_each, one_of, optional_name, require_text};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: "ingressclasses.networking.k8s.io",
    default: |_, object| default(object_mut(object, "spec")),
    validate: |_, object, errors| validate(&object["spec"], errors),
    validate_update: |_, old, new, errors| validate_update(&old["spec"], &new["spec"], errors),
    columns: COLUMNS,
    generation: true,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Controller", "The controller of this class.", |object, _| {
        cells::text_or(&object["spec"]["controller"], "")
    }),
    Column::text("Parameters", "The object that configures the class.", |object, _| {
        cells::text_or(&object["spec"]["parameters"]["name"], "<none>")
    }),
    Column::AGE,
];

/// Bytes of the name of an ingress controller.
const CONTROLLER_BYTES_MAX: usize = 250;

fn default(spec: &mut Value) {
    if spec["parameters"].is_object() {
        set(object_mut(spec, "parameters"), "scope", json!("Cluster"));
    }
}

fn validate(spec: &Value, errors: &mut FieldErrors) {
    let name = require_text(spec, "controller", "spec", errors);
    if name.len() > CONTROLLER_BYTES_MAX {
        errors.too_long("spec.controller", CONTROLLER_BYTES_MAX);
    }
    if !name.is_empty() {
        validate_domain_path(name, "spec.controller", errors);
    }
    let parameters = &spec["parameters"];
    if !parameters.is_object() {
        return;
    }
    let path = "spec.parameters";
    ingress::validate_reference(parameters, path, errors);
    match text(parameters, "scope") {
        "Namespace" if parameters["namespace"].is_null() => {
            errors
                .required("spec.parameters.namespace", "`parameters.scope` is set to 'Namespace'");
        }
        "Namespace" => optional_name(parameters, "namespace", path, names::label, errors),
        "Cluster" if !parameters["namespace"].is_null() => {
            errors.forbidden("spec.parameters.namespace", "`parameters.scope` is set to 'Cluster'");
        }
        scope => one_of("spec.parameters.scope", scope, &["Cluster", "Namespace"], errors),
    }
}

/// Validates a domain-prefixed path such as `example.com/path`.
fn validate_domain_path(name: &str, path: &str, errors: &mut FieldErrors) {
    let Some((host, rest)) =
        name.split_once('/').filter(|(host, rest)| !host.is_empty() && !rest.is_empty())
    else {
        let detail = "must be a domain-prefixed path (such as \"acme.io/foo\")";
        errors.invalid_text(path, name, detail);
        return;
    };
    invalid_each(path, host, names::subdomain(host), errors);
    let allowed = |c: char| c.is_ascii_alphanumeric() || "/-._~%!$&'()*+,;=:".contains(c);
    if !rest.chars().all(allowed) {
        let detail =
            "Invalid path (regex used for validation is '[A-Za-z0-9/\\-._~%!$&'()*+,;=:]+')";
        errors.invalid_text(path, rest, detail);
    }
}

fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    immutable(&old["controller"], &new["controller"], "spec.controller", errors);
}
