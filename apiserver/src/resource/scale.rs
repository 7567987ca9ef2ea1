//! Converts between an object and its autoscaling/v1 Scale.
use crate::resource::ResourceRequest;
use api::status::{Cause, CauseReason, Reason, Status};
use serde_json::{Value, json};

/// The API group of a Scale, for every scaled kind.
const GROUP: &str = "autoscaling";

/// The Scale of an object.
pub(crate) fn to_scale(request: &ResourceRequest, object: &Value) -> Value {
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

/// Returns a copy of `object` with the replicas that a Scale asks for. A Scale is not stored, so
/// writing one is an update of this one field of its object.
pub(crate) fn with_replicas(
    request: &ResourceRequest,
    object: &Value,
    scale: &Value,
) -> Result<Value, Status> {
    let mut new = object.clone();

    // Go clients leave out a zero, so a missing number means zero replicas.
    let requested = scale.get("spec").and_then(|spec| spec.get("replicas"));
    let replicas = match requested {
        None | Some(Value::Null) => 0,
        Some(value) => value
            .as_i64()
            .ok_or_else(|| Status::bad_request("spec.replicas of a Scale must be an integer"))?,
    };

    // The client has sent a Scale, so the error names that and not the scaled object.
    if !(0..=i64::from(i32::MAX)).contains(&replicas) {
        let message = format!("Invalid value: {replicas}: must be greater than or equal to 0");
        let cause = Cause {
            reason: CauseReason::FieldValueInvalid,
            message,
            field: "spec.replicas".into(),
        };
        let name = &request.target.name;
        let detail =
            format!("Scale.{GROUP} {name:?} is invalid: {}: {}", cause.field, cause.message);
        let mut status = Status::new(422, Reason::Invalid, detail).about(GROUP, "Scale", name);
        status.causes = vec![cause];
        return Err(status);
    }

    // A custom kind chooses where its replicas are. Missing parents of that field are created.
    // `path` is a JSON pointer such as `/spec/replicas`.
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
pub(crate) fn paths(request: &ResourceRequest) -> (String, String, Option<String>) {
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
