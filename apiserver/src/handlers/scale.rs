//! The `/scale` subresource: reads and writes an object's replicas as an autoscaling/v1 Scale.
use crate::encoding::negotiation::{PatchType, ResponseFormat};
use crate::encoding::{decode, object};
use crate::http::request::Response;
use crate::request::metadata;
use crate::request::options::write_options;
use crate::request::resource::ResourceRequest;
use crate::state::consistency;
use crate::write::commit::Written;
use crate::write::{self, Warnings, managed_fields, patch};
use api::status::{Cause, Status};
use api::table::cells;
use hyper::Method;
use model::object::Object;
use serde_json::{Value, json};

/// The API group of a Scale, for every scaled kind.
const GROUP: &str = "autoscaling";
const MESSAGE: &str = "api.autoscaling.v1.Scale";

/// # Errors
/// As get, update and patch of the object itself.
pub async fn scale(request: &ResourceRequest) -> Result<Response, Status> {
    let (written, warnings) = match request.http.method {
        Method::GET | Method::HEAD => return get_scale(request).await,
        Method::PUT => update_scale(request).await?,
        Method::PATCH => patch_scale(request).await?,
        _ => return Err(crate::request::resource::not_allowed()),
    };
    Ok(respond(request.format, 200, &to_scale(request, &written.into_value(request)))?
        .warn(&warnings))
}

async fn get_scale(request: &ResourceRequest) -> Result<Response, Status> {
    let view = match &request.past {
        Some(past) => past.clone(),
        None => consistency::newest(&request.state).await?,
    };
    let object =
        view.get_key(&request.key(&request.target.name)).ok_or_else(|| request.not_found())?;
    let object = object::value(request, object);
    if let Some(custom) = &request.kind.scale
        && object.pointer(&paths(request).0).is_none()
    {
        let path = &custom.spec_replicas;
        return Err(Status::internal(format!("the spec replicas field {path:?} does not exist")));
    }
    respond(request.format, 200, &to_scale(request, &object))
}

async fn update_scale(request: &ResourceRequest) -> Result<(Written, Warnings), Status> {
    let options = write_options("UpdateOptions", &request.query)?;
    let decoded = decode::message(&request.http, MESSAGE, options.validation)?;
    let decode::Decoded { value: scale, warnings } =
        decoded.ok_or_else(|| Status::bad_request("a Scale is required"))?;
    if !metadata::text(&scale, "name").is_empty() {
        metadata::check_name(request, &scale)?;
    }
    let change = |current: &Object, old: &Value| {
        metadata::check_preconditions(request, current, &scale)?;
        Ok((with_replicas(request, old, &scale)?, warnings.clone()))
    };
    write::guaranteed_update(request, &options, metadata::has_resource_version(&scale), change)
        .await
}

async fn patch_scale(request: &ResourceRequest) -> Result<(Written, Warnings), Status> {
    let patch = patch::read(request).await?;
    let (document, options) = (&patch.document, &patch.options);
    let change = |current: &Object, old: &Value| {
        let mut scale = match patch.patch_type {
            PatchType::Json => api::patch::json::apply(&to_scale(request, old), document)?,
            // A Scale has no lists, so a strategic merge patch is a merge patch.
            PatchType::Merge | PatchType::Strategic => {
                api::patch::merge::apply(&to_scale(request, old), document)?
            }
            PatchType::Apply => document.clone(),
        };
        metadata::check_preconditions(request, current, &scale)?;
        let unknown = decode::check_message_fields(MESSAGE, &mut scale)?;
        let warnings = decode::apply_field_validation(&request.kind, options.validation, unknown)?;
        let new = if patch.patch_type == PatchType::Apply {
            // The field manager owns the object's replicas and no other field.
            managed_fields::apply(
                request,
                Some(old),
                &with_replicas(request, &json!({}), &scale)?,
                options,
            )?
        } else {
            with_replicas(request, old, &scale)?
        };
        Ok((new, warnings))
    };
    write::guaranteed_update(request, options, patch.is_conditional(), change).await
}

/// The Scale of an object.
fn to_scale(request: &ResourceRequest, object: &Value) -> Value {
    let (spec, status, selector) = paths(request);
    let meta = &object["metadata"];
    let mut out = json!({
        "kind": "Scale", "apiVersion": "autoscaling/v1", "metadata": {}, "spec": {}, "status": {},
    });
    for field in ["name", "namespace", "uid", "resourceVersion", "creationTimestamp"] {
        if let Some(value) = meta.get(field) {
            out["metadata"][field] = value.clone();
        }
    }
    let number = |path: &str| object.pointer(path).and_then(Value::as_i64);
    if let Some(replicas) = number(&spec) {
        out["spec"]["replicas"] = replicas.into();
    }
    out["status"]["replicas"] = number(&status).unwrap_or(0).into();
    let selector = selector.and_then(|path| object.pointer(&path).cloned());
    match selector {
        Some(Value::String(text)) => out["status"]["selector"] = text.into(),
        Some(selector) => out["status"]["selector"] = selector_text(&selector).into(),
        None => {}
    }
    out
}

/// Encodes a Scale in the negotiated format.
fn respond(form: ResponseFormat, code: u16, scale: &Value) -> Result<Response, Status> {
    let ResponseFormat::Table(version) = form else {
        return object::respond_value_in(form, code, scale);
    };
    let columns =
        [("Name", "string"), ("Desired", "integer"), ("Available", "integer"), ("Age", "string")];
    let columns: Vec<Value> = columns
        .into_iter()
        .map(|(name, kind)| {
            let format = if name == "Name" { "name" } else { "" };
            json!({"name": name, "type": kind, "format": format, "description": "", "priority": 0})
        })
        .collect();
    let meta = &scale["metadata"];
    let age = cells::since(&meta["creationTimestamp"], rt::wall());
    let row = [meta["name"].clone(), count(&scale["spec"]), count(&scale["status"]), age.into()];
    let rows = [json!({"cells": row, "object": object::partial_metadata(version, scale)})];
    let table = json!({
        "kind": "Table", "apiVersion": version.api_version(),
        "metadata": {"resourceVersion": meta["resourceVersion"]},
        "columnDefinitions": columns, "rows": rows,
    });
    Ok(Response::value(code, &table))
}

fn count(part: &Value) -> Value {
    part["replicas"].as_i64().unwrap_or(0).into()
}

/// The object with the replicas that a Scale asks for.
fn with_replicas(
    request: &ResourceRequest,
    object: &Value,
    scale: &Value,
) -> Result<Value, Status> {
    let mut new = object.clone();
    let requested = scale.get("spec").and_then(|spec| spec.get("replicas"));
    let replicas = match requested {
        None | Some(Value::Null) => 0,
        Some(value) => value
            .as_i64()
            .ok_or_else(|| Status::bad_request("spec.replicas of a Scale must be an integer"))?,
    };
    if !(0..=i64::from(i32::MAX)).contains(&replicas) {
        let message = format!("Invalid value: {replicas}: must be greater than or equal to 0");
        let cause = Cause { reason: "FieldValueInvalid", message, field: "spec.replicas".into() };
        let name = &request.target.name;
        let detail =
            format!("Scale.{GROUP} {name:?} is invalid: {}: {}", cause.field, cause.message);
        let mut status = Status::new(422, "Invalid", detail).about(GROUP, "Scale", name);
        status.causes = vec![cause];
        return Err(status);
    }
    let (path, ..) = paths(request);
    let mut at = &mut new;
    for part in path[1..].split('/') {
        let Some(object) = at.as_object_mut() else {
            return Err(Status::bad_request(format!(
                "cannot set the replicas of {} at {path}",
                request.kind.kind
            )));
        };
        at = object.entry(part).or_insert_with(|| json!({}));
    }
    *at = replicas.into();
    Ok(new)
}

/// JSON pointers to the desired replicas, the current replicas and the selector.
fn paths(request: &ResourceRequest) -> (String, String, Option<String>) {
    let pointer = |path: &str| path.replace('.', "/");
    match &request.kind.scale {
        Some(paths) => {
            let selector = paths.label_selector.as_deref().map(pointer);
            (pointer(&paths.spec_replicas), pointer(&paths.status_replicas), selector)
        }
        None => ("/spec/replicas".into(), "/status/replicas".into(), Some("/spec/selector".into())),
    }
}

/// Formats a label selector as in a query.
fn selector_text(selector: &Value) -> String {
    let plain = selector.get("matchLabels").or(if selector.get("matchExpressions").is_some() {
        None
    } else {
        Some(selector)
    });
    let mut parts: Vec<String> = Vec::new();
    for (key, value) in plain.and_then(Value::as_object).into_iter().flatten() {
        parts.push(format!("{key}={}", value.as_str().unwrap_or_default()));
    }
    for expression in
        selector.get("matchExpressions").and_then(Value::as_array).into_iter().flatten()
    {
        let key = expression["key"].as_str().unwrap_or_default();
        let values: Vec<&str> = expression["values"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .collect();
        parts.push(match expression["operator"].as_str().unwrap_or_default() {
            "In" => format!("{key} in ({})", values.join(",")),
            "NotIn" => format!("{key} notin ({})", values.join(",")),
            "DoesNotExist" => format!("!{key}"),
            _ => key.to_owned(),
        });
    }
    parts.join(",")
}
