//! The options of a request as the objects that webhooks and policies see.
use crate::request::options::{FieldValidation, delete_options};
use crate::resource::{ResourceRequest, decode};
use api::admission::request::Operation;
use api::schema::structure::DELETE_OPTIONS;
use api::status::Status;
use serde_json::{Value, json};

/// Returns the `CreateOptions`, `UpdateOptions` or `DeleteOptions`, or null for `Connect`. A patch
/// counts as an update or a create.
pub(super) fn of(
    request: &ResourceRequest,
    operation: Operation,
    dry_run: bool,
) -> Result<Value, Status> {
    let (kind, mut options) = match operation {
        Operation::Create => ("CreateOptions", of_write(request)),
        Operation::Update => ("UpdateOptions", of_write(request)),
        Operation::Delete => ("DeleteOptions", of_deletion(request)?),
        Operation::Connect => return Ok(Value::Null),
    };
    options["apiVersion"] = "meta.k8s.io/v1".into();
    options["kind"] = kind.into();
    if dry_run {
        options["dryRun"] = json!(["All"]);
    }
    Ok(options)
}

fn of_write(request: &ResourceRequest) -> Value {
    let parameter = |name| Some((name, request.query.get(name)?));
    ["fieldManager", "fieldValidation"].into_iter().filter_map(parameter).collect()
}

/// Returns the options in the body of a deletion, or without a body those in its query.
fn of_deletion(request: &ResourceRequest) -> Result<Value, Status> {
    if let Some(body) = decode::message(&request.http, DELETE_OPTIONS, FieldValidation::Ignore)? {
        return Ok(body.value);
    }
    let query = &request.query;
    let mut options = json!({});
    if let Some(seconds) = delete_options(query, None)?.grace_seconds {
        options["gracePeriodSeconds"] = seconds.into();
    }
    if let Some(policy) = query.get("propagationPolicy") {
        options["propagationPolicy"] = policy.into();
    }
    if query.has("orphanDependents") {
        options["orphanDependents"] = query.flag("orphanDependents").into();
    }
    Ok(options)
}
