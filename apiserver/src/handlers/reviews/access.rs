//! Access reviews (authorization.k8s.io/v1), evaluated by the same authorizers as real requests.
use crate::authorization;
use crate::authorization::history;
use crate::resource::{ResourceRequest, metadata};
use api::authorization::AuthorizationAttributes;
use api::status::Status;
use api::unstructured::text;
use api::user::UserInfo;
use api::validation::errors::FieldErrors;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The status of a Self-, Local- or SubjectAccessReview.
///
/// # Errors
/// 422 unless the review has exactly one kind of attributes, a subject, and a matching namespace.
pub(super) async fn evaluate(
    request: &ResourceRequest,
    review: &mut Value,
) -> Result<Value, Status> {
    let (own, local) = match &*request.kind.kind {
        "SelfSubjectAccessReview" => (true, false),
        kind => (false, kind == "LocalSubjectAccessReview"),
    };
    if local {
        metadata::set_namespace(request, review)?;
    }
    validate(request, review, own, local)?;
    let spec = &review["spec"];
    let user = if own { request.user.clone() } else { subject(spec) };
    let resource = &spec["resourceAttributes"];
    let path = &spec["nonResourceAttributes"];
    let fields = selector_fields(&resource["fieldSelector"]);
    let attributes = if path.is_object() {
        AuthorizationAttributes {
            verb: text(path, "verb"),
            path: text(path, "path"),
            ..AuthorizationAttributes::default()
        }
    } else {
        AuthorizationAttributes {
            verb: text(resource, "verb"),
            group: text(resource, "group"),
            resource: text(resource, "resource"),
            subresource: text(resource, "subresource"),
            namespace: text(resource, "namespace"),
            name: text(resource, "name"),
            path: "",
            fields: &fields,
        }
    };
    let answer = match request.past {
        Some(_) => history::evaluate(&request.state, &user, &attributes).await?,
        None => authorization::evaluate(&request.state, &user, &attributes).await?,
    };
    let (allowed, reason) = match answer {
        Ok(reason) => (true, reason.to_string()),
        Err(reason) => (false, reason),
    };
    let mut status = json!({ "allowed": allowed });
    if !reason.is_empty() {
        status["reason"] = reason.into();
    }
    Ok(status)
}

fn texts(value: &Value) -> impl Iterator<Item = Box<str>> {
    value.as_array().into_iter().flatten().filter_map(Value::as_str).map(Into::into)
}

fn subject(spec: &Value) -> UserInfo {
    let extra = spec["extra"].as_object().into_iter().flatten();
    let extra: BTreeMap<_, _> =
        extra.map(|(key, values)| (key.as_str().into(), texts(values).collect())).collect();
    UserInfo {
        name: text(spec, "user").into(),
        uid: text(spec, "uid").into(),
        groups: texts(&spec["groups"]).collect(),
        extra,
    }
}

/// The equality terms of a field selector, from `rawSelector` or `requirements`.
fn selector_fields(selector: &Value) -> Vec<(String, String)> {
    let raw = crate::request::attributes::required_fields(selector["rawSelector"].as_str());
    let requirements =
        selector["requirements"].as_array().into_iter().flatten().filter_map(|requirement| {
            let values: Vec<Box<str>> = texts(&requirement["values"]).collect();
            match (text(requirement, "operator"), &values[..]) {
                ("In", [value]) => Some((text(requirement, "key").to_owned(), value.to_string())),
                _ => None,
            }
        });
    raw.into_iter().chain(requirements).collect()
}

fn validate(
    request: &ResourceRequest,
    review: &Value,
    own: bool,
    local: bool,
) -> Result<(), Status> {
    let mut errors = FieldErrors::default();
    let spec = &review["spec"];
    let resource = &spec["resourceAttributes"];
    let path = &spec["nonResourceAttributes"];
    if resource.is_object() && path.is_object() {
        let reason = "cannot be specified in combination with resourceAttributes";
        errors.invalid("spec.nonResourceAttributes", path, reason);
    }
    if !resource.is_object() && !path.is_object() {
        let reason = "exactly one of nonResourceAttributes or resourceAttributes must be specified";
        errors.invalid("spec.resourceAttributes", &Value::Null, reason);
    }
    for (field, attributes) in [
        ("fieldSelector", "spec.resourceAttributes.fieldSelector"),
        ("labelSelector", "spec.resourceAttributes.labelSelector"),
    ] {
        selector(&resource[field], attributes, &mut errors);
    }
    if !own && text(spec, "user").is_empty() && texts(&spec["groups"]).next().is_none() {
        errors.invalid_text("spec.user", "", "at least one of user or group must be specified");
    }
    let kept = |field: &str| {
        matches!(field, "managedFields" | "creationTimestamp") || local && field == "namespace"
    };
    let meta = review["metadata"].as_object().into_iter().flatten();
    if meta.into_iter().any(|(field, value)| !kept(field) && !value.is_null() && *value != "") {
        let reason = if local { "must be empty except for namespace" } else { "must be empty" };
        errors.invalid("metadata", &review["metadata"], reason);
    }
    if local && resource.is_object() && text(resource, "namespace") != request.target.namespace {
        let reason = "must match metadata.namespace";
        errors.invalid_text(
            "spec.resourceAttributes.namespace",
            text(resource, "namespace"),
            reason,
        );
    }
    if local && path.is_object() {
        errors.invalid("spec.nonResourceAttributes", path, "disallowed on this kind of request");
    }
    if errors.causes.is_empty() {
        Ok(())
    } else {
        Err(api::validation::invalid::invalid(&request.kind, "", errors.causes))
    }
}

/// A selector must have exactly one of `rawSelector` and `requirements`.
fn selector(selector: &Value, path: &str, errors: &mut FieldErrors) {
    if !selector.is_object() {
        return;
    }
    let raw = text(selector, "rawSelector");
    let requirements = selector["requirements"].as_array().is_some_and(|list| !list.is_empty());
    if !raw.is_empty() && requirements {
        errors.invalid_text(
            format!("{path}.rawSelector"),
            raw,
            "may not specified at the same time as requirements",
        );
    }
    if raw.is_empty() && !requirements {
        let name = path.rsplit('.').next().unwrap_or_default();
        let reason = format!("when {name} is specified, requirements or rawSelector is required");
        errors.required(format!("{path}.requirements"), &reason);
    }
}
