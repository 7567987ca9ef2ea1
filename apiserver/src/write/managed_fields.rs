//! Keeps `metadata.managedFields` for a request: calls `api::server_side_apply` with the request's
//! field manager.
use crate::request::options::WriteOptions;
use crate::resource::ResourceRequest;
use crate::resource::conversion::Converter;
use api::server_side_apply::FieldManager;
use api::server_side_apply::schema_path::SchemaPath;
use api::server_side_apply::versions::Versions;
use api::status::Status;
use serde_json::Value;

/// Merges the applied configuration `requested` into `old`, and normalizes the result. `/status`
/// applies only the status; the main resource applies everything else.
///
/// # Errors
/// 409 that names the fields of other managers, or the failure of a conversion webhook.
pub async fn apply(
    request: &ResourceRequest,
    old: Option<&Value>,
    mut requested: Value,
    options: &WriteOptions,
) -> Result<Value, Status> {
    remove_unwritable_fields(request, &mut requested);

    let version = request.kind.api_version();
    let time = now();
    let writer = field_manager(request, options, &version, &time);
    let mut merged = match old.zip(Converter::of(request)) {
        // Other managers may have written in other versions, whose fields only the webhook knows.
        Some((old, converter)) => {
            let convert = |objects, to| converter.values(&request.seat, objects, to);
            let versions = Versions { webhook: &converter.webhook, convert };
            Box::pin(versions.apply(old, &requested, writer)).await?
        }
        None => {
            api::server_side_apply::apply(SchemaPath::of(&request.kind), old, &requested, writer)?
        }
    };
    api::schema::unknown_fields(&request.kind, &mut merged)?;
    Ok(merged)
}

/// Records in `new` the fields that a write other than apply has set. An object that a transaction
/// takes from the past keeps the managers that it comes with.
pub fn update(
    request: &ResourceRequest,
    old: Option<&Value>,
    new: &mut Value,
    options: &WriteOptions,
) {
    if request.draft.is_some() {
        return;
    }
    // The creator does not own the status if that is a subresource.
    let unowned = old.is_none() && request.kind.subresource("status").is_some();
    let status =
        if unowned { new.as_object_mut().and_then(|new| new.remove("status")) } else { None };
    api::server_side_apply::record_update(
        SchemaPath::of(&request.kind),
        old,
        new,
        field_manager(request, options, &request.kind.api_version(), &now()),
    );
    if let Some(status) = status {
        new["status"] = status;
    }
}

/// Does the work of `update` if admission has changed `requested` into `new`. The client does not
/// own those changes, so its fields are computed from `requested`.
pub fn update_as_requested(
    request: &ResourceRequest,
    old: &Value,
    mut requested: Value,
    new: &mut Value,
    options: &WriteOptions,
) {
    update(request, Some(old), &mut requested, options);
    let Some(metadata) = new["metadata"].as_object_mut() else { return };
    match requested["metadata"].get_mut("managedFields") {
        Some(fields) => metadata.insert("managedFields".into(), fields.take()),
        None => metadata.remove("managedFields"),
    };
}

/// Whether an update needs `update_other_versions`. Only with a conversion webhook can a field have
/// another path in another version. `apply` converts by itself, and in a transaction `update`
/// records nothing.
pub fn must_update_other_versions(request: &ResourceRequest, options: &WriteOptions) -> bool {
    request.kind.conversion.is_some() && !options.applies && request.draft.is_none()
}

/// After `update`, takes the changed fields from the managers that wrote in other versions. If the
/// conversion webhook fails, they keep their fields and the write goes on, as in Kubernetes.
pub async fn update_other_versions(
    request: &ResourceRequest,
    old: &Value,
    new: &mut Value,
    options: &WriteOptions,
) {
    let Some(converter) = Converter::of(request) else { return };
    let version = request.kind.api_version();
    let time = now();
    let writer = FieldManager { force: true, ..field_manager(request, options, &version, &time) };
    let convert = |objects, to| converter.values(&request.seat, objects, to);
    let versions = Versions { webhook: &converter.webhook, convert };
    match versions.take_changed_fields(old, new.clone(), writer).await {
        Ok(updated) => *new = updated,
        Err(error) => {
            tracing::warn!(%error, "a conversion failed; managed fields of other versions stay");
        }
    }
}

/// Removes the parts of a configuration that the request's URL cannot write, so that the client
/// does not become their owner. For example, an apply to `/status` must not take over the spec.
fn remove_unwritable_fields(request: &ResourceRequest, requested: &mut Value) {
    let is_status = request.target.subresource == "status";
    if let Some(fields) = requested.as_object_mut() {
        fields.retain(|name, _| match name.as_str() {
            "apiVersion" | "kind" | "metadata" => true,
            "status" => is_status || request.kind.subresource("status").is_none(),
            _ => !is_status,
        });
    }
    if is_status
        && !api::kinds::strategy(&request.kind).subresource("status").metadata.contains(&"labels")
        && let Some(meta) = requested.get_mut("metadata").and_then(Value::as_object_mut)
    {
        meta.remove("labels");
    }
}

fn now() -> String {
    rt::wall().rfc3339().to_string()
}

fn field_manager<'a>(
    request: &'a ResourceRequest,
    options: &'a WriteOptions,
    api_version: &'a str,
    time: &'a str,
) -> FieldManager<'a> {
    FieldManager {
        name: request.manager(&options.manager),
        api_version,
        subresource: &request.target.subresource,
        time,
        force: options.force,
    }
}
