//! ResourceClaim: a request for devices. A ResourceClaimTemplate holds the spec of such a claim.
use crate::kinds::field_setters::{items_mut, object_mut, set};
use crate::kinds::resource::device_class;
use crate::kinds::strategy::{Strategy, SubresourceStrategy};
use crate::unstructured::{items, text};
use crate::validation::checks::{
    IMMUTABLE, child_path, immutable, invalid_each, invalid_formatted, number, one_of,
    optional_name, require_name, require_text, texts,
};
use crate::validation::errors::FieldErrors;
use crate::validation::{labels, names};
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub const STRATEGY: Strategy = Strategy {
    resource: "resourceclaims.resource.k8s.io",
    default: |_, object| default(object_mut(object, "spec")),
    validate: |_, claim, errors| validate_spec(&claim["spec"], "spec", errors),
    validate_update: |_, old, new, errors| validate_update(&old["spec"], &new["spec"], errors),
    subresources: &[SubresourceStrategy {
        validate_update: |_, old, new, errors| validate_status(old, new, errors),
        ..SubresourceStrategy::STATUS_WITHOUT_LABELS
    }],
    ..Strategy::NONE
};

pub const TEMPLATE_STRATEGY: Strategy = Strategy {
    resource: "resourceclaimtemplates.resource.k8s.io",
    default: |_, template| default(object_mut(object_mut(template, "spec"), "spec")),
    validate: |_, template, errors| validate_template(&template["spec"], errors),
    validate_update: STRATEGY.validate_update,
    ..Strategy::NONE
};

const ALTERNATIVES_MAX: usize = 8;
const USERS_MAX: usize = 256;
const EXACTLY: &str = "exactly one of `exactly` or `firstAvailable` is required";

fn default(spec: &mut Value) {
    for request in items_mut(object_mut(spec, "devices"), "requests") {
        if request["exactly"].is_object() {
            default_device_request(object_mut(request, "exactly"));
        }
        for other in items_mut(request, "firstAvailable") {
            default_device_request(other);
        }
    }
}

/// Sets the default allocation mode and count of a device request.
fn default_device_request(request: &mut Value) {
    set(request, "allocationMode", json!("ExactCount"));
    if request["allocationMode"] == "ExactCount" {
        set(request, "count", json!(1));
    }
    for toleration in items_mut(request, "tolerations") {
        set(toleration, "operator", json!("Equal"));
    }
}

fn validate_spec(spec: &Value, path: &str, errors: &mut FieldErrors) {
    let devices = &spec["devices"];
    let path = child_path(path, "devices");
    let mut names: BTreeSet<String> = BTreeSet::new();
    for request in items(devices, "requests") {
        names.insert(text(request, "name").to_owned());
        for other in items(request, "firstAvailable") {
            names.insert(format!("{}/{}", text(request, "name"), text(other, "name")));
        }
    }
    let mut seen = BTreeSet::new();
    for (index, request) in
        device_class::bounded_items(devices, "requests", &path, device_class::LIST_MAX, errors)
    {
        let path = format!("{path}.requests[{index}]");
        validate_request(request, &path, errors);
        if !seen.insert(text(request, "name")) {
            errors.duplicate(child_path(&path, "name"), &text(request, "name").into());
        }
    }
    for (index, constraint) in
        device_class::bounded_items(devices, "constraints", &path, device_class::LIST_MAX, errors)
    {
        let path = format!("{path}.constraints[{index}]");
        validate_request_names(constraint, &names, &path, errors);
        if constraint["matchAttribute"].is_null() && constraint["distinctAttribute"].is_null() {
            errors.required(child_path(&path, "matchAttribute"), "");
        }
    }
    for (index, config) in
        device_class::bounded_items(devices, "config", &path, device_class::LIST_MAX, errors)
    {
        let path = format!("{path}.config[{index}]");
        validate_request_names(config, &names, &path, errors);
        device_class::validate_opaque_config(config, &path, errors);
    }
}

/// Validates a list of references to the claim's requests.
fn validate_request_names(
    value: &Value,
    names: &BTreeSet<String>,
    path: &str,
    errors: &mut FieldErrors,
) {
    let mut seen = BTreeSet::new();
    for (index, name) in texts(value, "requests").into_iter().enumerate() {
        let path = format!("{path}.requests[{index}]");
        if !names.contains(name) {
            let detail = "must be the name of a request in the claim or the name of a request and \
                a subrequest separated \
                       by '/'";
            errors.invalid_text(path.as_str(), name, detail);
        }
        if !seen.insert(name) {
            errors.duplicate(path, &name.into());
        }
    }
}

fn validate_request(request: &Value, path: &str, errors: &mut FieldErrors) {
    require_name(request, "name", path, names::label, errors);
    let exact = &request["exactly"];
    let others = items(request, "firstAvailable");
    match (exact.is_object(), others.is_empty()) {
        (false, true) => errors.required(path, EXACTLY),
        (true, false) => invalid_formatted(path, "null", EXACTLY, errors),
        (true, true) => validate_device_request(exact, &child_path(path, "exactly"), errors),
        (false, false) => {
            let mut seen = BTreeSet::new();
            for (index, other) in device_class::bounded_items(
                request,
                "firstAvailable",
                path,
                ALTERNATIVES_MAX,
                errors,
            ) {
                let path = format!("{path}.firstAvailable[{index}]");
                require_name(other, "name", &path, names::label, errors);
                validate_device_request(other, &path, errors);
                if !seen.insert(text(other, "name")) {
                    errors.duplicate(child_path(&path, "name"), &text(other, "name").into());
                }
            }
        }
    }
}

/// Validates the device class, selectors and count of a request.
fn validate_device_request(wanted: &Value, path: &str, errors: &mut FieldErrors) {
    require_name(wanted, "deviceClassName", path, names::subdomain, errors);
    device_class::validate_selectors(wanted, path, errors);
    let mode = text(wanted, "allocationMode");
    let count = number(wanted, "count");
    match mode {
        "All" if count != 0 => {
            let detail = "must not be specified when allocationMode is 'All'";
            errors.invalid(child_path(path, "count"), &count.into(), detail);
        }
        "ExactCount" if count <= 0 => {
            errors.invalid(child_path(path, "count"), &count.into(), "must be greater than zero");
        }
        other => one_of(&child_path(path, "allocationMode"), other, &["All", "ExactCount"], errors),
    }
    for (index, toleration) in items(wanted, "tolerations").iter().enumerate() {
        validate_toleration(toleration, &format!("{path}.tolerations[{index}]"), errors);
    }
}

fn validate_toleration(toleration: &Value, path: &str, errors: &mut FieldErrors) {
    optional_name(toleration, "key", path, names::qualified, errors);
    let value = text(toleration, "value");
    match text(toleration, "operator") {
        "Exists" if !value.is_empty() => {
            errors.invalid_text(
                child_path(path, "value"),
                value,
                "must be empty for operator `Exists`",
            );
        }
        "Equal" => {
            invalid_each(&child_path(path, "value"), value, names::label_value(value), errors)
        }
        "" => errors.required(child_path(path, "operator"), ""),
        other => one_of(&child_path(path, "operator"), other, &["Equal", "Exists"], errors),
    }
}

/// The spec is immutable.
fn validate_update(old: &Value, new: &Value, errors: &mut FieldErrors) {
    if old != new {
        errors.invalid("spec", new, IMMUTABLE);
    }
}

fn validate_status(old: &Value, new: &Value, errors: &mut FieldErrors) {
    let before = &old["status"];
    let after = &new["status"];
    let users = items(after, "reservedFor");
    let field = "status.reservedFor";
    if users.len() > USERS_MAX {
        errors.too_many(field, users.len() as u64, USERS_MAX as u64);
    }
    let mut seen = BTreeSet::new();
    for (index, user) in users.iter().enumerate() {
        let path = format!("{field}[{index}]");
        for field_name in ["resource", "name", "uid"] {
            require_text(user, field_name, &path, errors);
        }
        if !seen.insert(text(user, "uid")) {
            errors.duplicate(child_path(&path, "uid"), &user["uid"]);
        }
    }
    if !users.is_empty() {
        if after["allocation"].is_null() {
            errors.forbidden(field, "may not be specified when `allocated` is not set");
        } else if !old["metadata"]["deletionTimestamp"].is_null()
            && users.iter().any(|user| !items(before, "reservedFor").contains(user))
        {
            let detail = "new entries may not be added while `deallocationRequested` or \
                `deletionTimestamp` are set";
            errors.forbidden(field, detail);
        }
    }
    if !before["allocation"].is_null() && !after["allocation"].is_null() {
        immutable(&before["allocation"], &after["allocation"], "status.allocation", errors);
    }
}

fn validate_template(spec: &Value, errors: &mut FieldErrors) {
    labels::validate(&spec["metadata"], "labels", "spec.metadata.labels", errors);
    labels::validate_annotations(&spec["metadata"], "spec.metadata.annotations", errors);
    validate_spec(&spec["spec"], "spec.spec", errors);
}
