//! Ingress: routes HTTP requests from outside the cluster to Services.
pub mod annotations;
pub mod class;
pub mod path;
pub mod route_table;

use crate::kinds::core::service::validation::validate_load_balancer_status;
use crate::kinds::strategy::{Strategy, SubresourceStrategy};
use crate::table::cells;
use crate::table::column::Column;
use crate::unstructured::{items, text};
use crate::validation::checks::{
    child_path, invalid_each, number, one_of, optional_name, require_name, texts,
    validate_port_number,
};
use crate::validation::errors::FieldErrors;
use crate::validation::{ip, names};
use class::NAME_ANNOTATION;
use serde_json::{Value, json};

pub const STRATEGY: Strategy = Strategy {
    resource: "ingresses.networking.k8s.io",
    default_status: |_| json!({"loadBalancer": {}}),
    validate: |_, object, errors| validate(&object["spec"], errors),
    validate_create: |_, object, errors| validate_create(object, errors),
    subresources: &[SubresourceStrategy {
        validate_update: |_, _, new, errors| validate_load_balancer_status(&new["status"], errors),
        ..SubresourceStrategy::STATUS
    }],
    columns: COLUMNS,
    generation: true,
    ..Strategy::NONE
};

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::text("Class", "The name of the IngressClass.", |object, _| {
        cells::text_or(&object["spec"]["ingressClassName"], "<none>")
    }),
    Column::text("Hosts", "The host names in the rules.", |object, _| hosts_cell(object)),
    Column::text("Address", "The addresses of the load balancer.", |object, _| {
        address_cell(object)
    }),
    Column::text("Ports", "The exposed ports.", |object, _| ports_cell(object)),
    Column::AGE,
];

const BAD_SEQUENCES: [&str; 5] = ["//", "/./", "/../", "%2f", "%2F"];
const BAD_ENDS: [&str; 2] = ["/..", "/."];

fn validate(spec: &Value, errors: &mut FieldErrors) {
    let rules = items(spec, "rules");
    if rules.is_empty() && spec["defaultBackend"].is_null() {
        errors.invalid(
            "spec",
            &spec["rules"],
            "either `defaultBackend` or `rules` must be specified",
        );
    }
    if spec["defaultBackend"].is_object() {
        validate_backend(&spec["defaultBackend"], "spec.defaultBackend", errors);
    }
    for (index, rule) in rules.iter().enumerate() {
        let path = format!("spec.rules[{index}]");
        validate_host(text(rule, "host"), &format!("{path}.host"), errors);
        let http = &rule["http"];
        if http.is_object() && items(http, "paths").is_empty() {
            errors.required(format!("{path}.http.paths"), "");
        }
        for (index, entry) in items(http, "paths").iter().enumerate() {
            validate_http_path(entry, &format!("{path}.http.paths[{index}]"), errors);
        }
    }
    for (index, tls) in items(spec, "tls").iter().enumerate() {
        let path = format!("spec.tls[{index}]");
        for (index, host) in texts(tls, "hosts").into_iter().enumerate() {
            let details =
                if host.contains('*') { names::wildcard(host) } else { names::subdomain(host) };
            invalid_each(&format!("{path}.hosts[{index}]"), host, details, errors);
        }
        optional_name(tls, "secretName", &path, names::subdomain, errors);
    }
    if !spec["ingressClassName"].is_null() {
        let class = text(spec, "ingressClassName");
        invalid_each("spec.ingressClassName", class, names::subdomain(class), errors);
    }
}

fn validate_host(host: &str, path: &str, errors: &mut FieldErrors) {
    if host.is_empty() {
        return;
    }
    if ip::parse(host).is_some() {
        errors.invalid_text(path, host, "must be a DNS name, not an IP address");
    }
    let details = if host.contains('*') { names::wildcard(host) } else { names::subdomain(host) };
    invalid_each(path, host, details, errors);
}

fn validate_http_path(entry: &Value, path: &str, errors: &mut FieldErrors) {
    let http_path = text(entry, "path");
    let field = format!("{path}.path");
    match text(entry, "pathType") {
        "" if entry["pathType"].is_null() => {
            errors.required(format!("{path}.pathType"), "pathType must be specified");
            return;
        }
        "Exact" | "Prefix" => {
            if !http_path.starts_with('/') {
                errors.invalid_text(field.as_str(), http_path, "must be an absolute path");
            }
            for bad in BAD_SEQUENCES.into_iter().filter(|bad| http_path.contains(bad)) {
                errors.invalid_text(
                    field.as_str(),
                    http_path,
                    &format!("must not contain '{bad}'"),
                );
            }
            for bad in BAD_ENDS.into_iter().filter(|bad| http_path.ends_with(bad)) {
                errors.invalid_text(field.as_str(), http_path, &format!("cannot end with '{bad}'"));
            }
        }
        "ImplementationSpecific" => {
            if !http_path.is_empty() && !http_path.starts_with('/') {
                errors.invalid_text(field, http_path, "must be an absolute path");
            }
        }
        kind => {
            one_of(
                &format!("{path}.pathType"),
                kind,
                &["Exact", "ImplementationSpecific", "Prefix"],
                errors,
            );
        }
    }
    validate_backend(&entry["backend"], &format!("{path}.backend"), errors);
}

fn validate_backend(backend: &Value, path: &str, errors: &mut FieldErrors) {
    let service = &backend["service"];
    let resource = &backend["resource"];
    match (service.is_object(), resource.is_object()) {
        (true, true) => {
            errors.invalid_text(path, "", "cannot set both resource and service backends")
        }
        (false, false) => errors.invalid_text(path, "", "resource or service backend is required"),
        (false, true) => validate_reference(resource, &format!("{path}.resource"), errors),
        (true, false) => {
            require_name(service, "name", &format!("{path}.service"), names::label, errors);
            let name = text(&service["port"], "name");
            let number = number(&service["port"], "number");
            if !name.is_empty() && number != 0 {
                errors.invalid_text(path, "", "cannot set both port name & port number");
            } else if !name.is_empty() {
                invalid_each(&format!("{path}.service.port.name"), name, names::port(name), errors);
            } else if number != 0 {
                validate_port_number(
                    &service["port"]["number"],
                    format!("{path}.service.port.number"),
                    errors,
                );
            } else {
                errors.required(path, "port name or number is required");
            }
        }
    }
}

/// Validates a typed object reference: `apiGroup`, `kind`, `name`.
pub(crate) fn validate_reference(reference: &Value, path: &str, errors: &mut FieldErrors) {
    if reference["apiGroup"].is_string() {
        let group = text(reference, "apiGroup");
        invalid_each(&child_path(path, "apiGroup"), group, names::subdomain(group), errors);
    }
    require_name(reference, "kind", path, names::path_segment, errors);
    require_name(reference, "name", path, names::path_segment, errors);
}

fn validate_create(value: &Value, errors: &mut FieldErrors) {
    let annotation = &value["metadata"]["annotations"][NAME_ANNOTATION];
    let class = &value["spec"]["ingressClassName"];
    if annotation.is_string() && class.is_string() && annotation != class {
        let detail = "must match `ingressClassName` when both are specified";
        errors.invalid(format!("annotations.{NAME_ANNOTATION}"), annotation, detail);
    }
}

fn hosts_cell(ingress: &Value) -> String {
    cells::join(
        items(&ingress["spec"], "rules").iter().filter_map(|rule| cells::scalar(&rule["host"])),
        "*",
    )
}

fn address_cell(ingress: &Value) -> String {
    let points = items(&ingress["status"]["loadBalancer"], "ingress").iter();
    cells::join(
        points.filter_map(|point| {
            cells::scalar(&point["ip"]).or_else(|| cells::scalar(&point["hostname"]))
        }),
        "",
    )
}

fn ports_cell(ingress: &Value) -> String {
    if items(&ingress["spec"], "tls").is_empty() { "80" } else { "80, 443" }.into()
}
