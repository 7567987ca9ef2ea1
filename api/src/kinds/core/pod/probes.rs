//! Validates the probes and lifecycle hooks of containers.
use crate::unstructured::{items, text};
use crate::validation::checks::{
    child_path, invalid_each, not_negative, number, optional_one_of, require_text,
    validate_port_number,
};
use crate::validation::errors::FieldErrors;
use crate::validation::names;
use serde_json::Value;

/// In the order in which Kubernetes checks them.
const HANDLERS: [&str; 4] = ["exec", "httpGet", "tcpSocket", "grpc"];
pub(crate) const PROBES: [&str; 3] = ["livenessProbe", "readinessProbe", "startupProbe"];

/// Validates all hooks and probes of a container.
pub(crate) fn validate(spec: &Value, container: &Value, path: &str, errors: &mut FieldErrors) {
    for hook in ["postStart", "preStop"] {
        let handler = &container["lifecycle"][hook];
        if handler.is_object() {
            let path = format!("{path}.lifecycle.{hook}");
            validate_handler(handler, &path, errors);
            let grace = number(spec, "terminationGracePeriodSeconds");
            let seconds = number(&handler["sleep"], "seconds");
            if handler["sleep"].is_object() && !(0..=grace).contains(&seconds) {
                let detail = format!(
                    "must be non-negative and less than terminationGracePeriodSeconds ({grace})"
                );
                errors.invalid(child_path(&path, "sleep"), &seconds.into(), &detail);
            }
        }
    }
    for kind in PROBES {
        let probe = &container[kind];
        if probe.is_object() {
            validate_probe(kind, probe, &child_path(path, kind), errors);
        }
    }
}

fn validate_probe(kind: &str, probe: &Value, path: &str, errors: &mut FieldErrors) {
    validate_handler(probe, path, errors);
    let counts = [
        "initialDelaySeconds",
        "timeoutSeconds",
        "periodSeconds",
        "successThreshold",
        "failureThreshold",
    ];
    not_negative(probe, path, &counts, errors);
    let grace = &probe["terminationGracePeriodSeconds"];
    if grace.as_i64().is_some_and(|seconds| seconds <= 0) {
        errors.invalid(
            child_path(path, "terminationGracePeriodSeconds"),
            grace,
            "must be greater than 0",
        );
    }
    if kind == "readinessProbe" {
        if grace.is_number() {
            let detail = "must not be set for readinessProbes";
            errors.invalid(child_path(path, "terminationGracePeriodSeconds"), grace, detail);
        }
    } else if number(probe, "successThreshold") != 1 {
        errors.invalid(
            child_path(path, "successThreshold"),
            &probe["successThreshold"],
            "must be 1",
        );
    }
}

fn validate_handler(owner: &Value, path: &str, errors: &mut FieldErrors) {
    let mut found =
        HANDLERS.into_iter().chain(["sleep"]).filter(|handler| owner[*handler].is_object());
    let Some(first) = found.next() else {
        errors.required(path, "must specify a handler type");
        return;
    };
    for other in found {
        errors.forbidden(child_path(path, other), "may not specify more than 1 handler type");
    }
    let handler = &owner[first];
    let path = child_path(path, first);
    match first {
        "exec" if items(handler, "command").is_empty() => {
            errors.required(child_path(&path, "command"), "");
        }
        "httpGet" => {
            require_text(handler, "path", &path, errors);
            validate_port(&handler["port"], &child_path(&path, "port"), errors);
            optional_one_of(handler, "scheme", &path, &["HTTP", "HTTPS"], errors);
            for (index, header) in items(handler, "httpHeaders").iter().enumerate() {
                let name = text(header, "name");
                if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
                    let detail = "a valid HTTP header must consist of alphanumeric characters or \
                        '-' (e.g. 'X-Header-Name', \
                               regex used for validation is '[-A-Za-z0-9]+')";
                    errors.invalid_text(format!("{path}.httpHeaders[{index}].name"), name, detail);
                }
            }
        }
        "tcpSocket" => validate_port(&handler["port"], &child_path(&path, "port"), errors),
        "grpc" => validate_port_number(&handler["port"], child_path(&path, "port"), errors),
        _ => {}
    }
}

/// Validates a port number or name.
fn validate_port(port: &Value, path: &str, errors: &mut FieldErrors) {
    match port.as_str() {
        Some(name) => invalid_each(path, name, names::port(name), errors),
        None => validate_port_number(port, path, errors),
    }
}
