//! The handlers of POST, PUT, PATCH and DELETE for one object.
//!
//! Each handler reads its options and its body, starts the steps of the parent module, and encodes
//! the response. A PUT or an apply tries an update first, and may turn into a create if the object
//! does not exist.
use super::commit::Written;
use super::deletion::{self, DeleteOutcome};
use super::patch::{self, PatchRequest, Reads};
use super::{create_object, guaranteed_update, managed_fields, read_current, submit};
use crate::admission;
use crate::authorization::authorize;
use crate::encoding::negotiation::PatchType;
use crate::http::request::Response;
use crate::limits::{DRAW_ATTEMPTS, WRITE_ATTEMPTS};
use crate::request::attributes;
use crate::request::options::{DeleteOptions, write_options};
use crate::resource::decode::{self, Decoded};
use crate::resource::{MODIFIED, ResourceRequest, conversion, metadata};
use api::kinds;
use api::status::{Reason, Status};
use model::object::Object;
use serde_json::Value;

/// Handles a POST to a collection.
///
/// # Errors
/// 400 for the body, 403 from admission, 422 from validation, 409 if the name is in use.
pub async fn create(request: &ResourceRequest) -> Result<Response, Status> {
    let options = write_options("CreateOptions", &request.query)?;
    let Decoded { value: mut object, mut warnings } =
        decode::object(request, options.validation).await?;
    metadata::set_namespace(request, &mut object)?;

    // Only a generated name can be chosen again, so only then is the object copied.
    let mut retries = if metadata::needs_generated_name(&object) { DRAW_ATTEMPTS - 1 } else { 0 };
    let (written, create_warnings) = loop {
        let requested = if retries > 0 { object.clone() } else { object.take() };
        match create_object(request, &options, requested).await {
            // The generated name is in use. All steps run again, because some of them depend on the
            // name.
            Err(status) if status.reason == Reason::AlreadyExists && retries > 0 => retries -= 1,
            result => break result?,
        }
    };
    warnings.extend(create_warnings);
    Ok(written.respond(request, 201)?.warn(&warnings))
}

/// Handles a PUT of an object, or of a subresource such as `/status`.
///
/// # Errors
/// 400 for the body; otherwise as `guaranteed_update`.
pub async fn update(request: &ResourceRequest) -> Result<Response, Status> {
    let options = write_options("UpdateOptions", &request.query)?;
    let Decoded { value: mut object, warnings: body_warnings } =
        decode::object(request, options.validation).await?;
    metadata::set_namespace(request, &mut object)?;
    metadata::require_name(request, &object)?;
    metadata::check_name(request, &object)?;

    let conditional = metadata::has_resource_version(&object);
    let change = |current: &Object, _: &Value| {
        metadata::check_preconditions(request, current, &object)?;
        metadata::require_resource_version(request, &object)?;
        Ok((object.clone(), Vec::new()))
    };
    match guaranteed_update(request, &options, conditional, Reads::StatusAndMetadata, change).await
    {
        Ok((written, warnings)) => {
            return Ok(written.respond(request, 200)?.warn(&warnings).warn(&body_warnings));
        }
        Err(status) if is_missing(request, &status) && put_may_create(request, conditional) => {}
        Err(status) => return Err(status),
    }

    authorize_create(request).await?;
    let (written, warnings) = create_object(request, &options, object).await?;
    Ok(written.respond(request, 201)?.warn(&body_warnings).warn(&warnings))
}

/// Handles a PATCH of an object, or of a subresource such as `/status`.
///
/// # Errors
/// 415 for an unknown patch type, 422 for a patch that cannot be applied; otherwise as
/// `guaranteed_update`.
pub async fn patch(request: &ResourceRequest) -> Result<Response, Status> {
    let patch = patch::read(request).await?;
    if patch.patch_type == PatchType::Apply {
        return apply(request, patch).await;
    }
    let change = |current: &Object, old: &Value| patch.patch_object(request, current, old);
    let options = &patch.options;
    let conditional = patch.is_conditional();
    let (written, warnings) =
        guaranteed_update(request, options, conditional, patch.reads(), change).await?;
    Ok(written.respond(request, 200)?.warn(&warnings))
}

/// Handles a server-side apply, which updates the object, or creates it if it does not exist.
///
/// Other clients may create or delete the object between these two tries, so they alternate until
/// one of them finds the state that it expects. After too many attempts, the client gets 409.
async fn apply(request: &ResourceRequest, mut patch: PatchRequest) -> Result<Response, Status> {
    let body_warnings = patch.check_configuration(request)?;
    let configuration = &patch.document;
    let options = &patch.options;
    // The apply is conditional if its configuration names a `resourceVersion`.
    let conditional = patch.is_conditional();
    let change = |current: &Object, _: &Value| {
        metadata::check_uid_unchanged(request, current, configuration)?;
        Ok((configuration.clone(), Vec::new()))
    };
    // In a transaction, whose requests have a `draft`, a version is a precondition also for an
    // object that is missing.
    let may_create = !(conditional && request.draft.is_some());

    for attempt in 1..=WRITE_ATTEMPTS {
        admission::check_attempt(request, attempt)?;

        // First try an update, which merges the configuration into the stored object.
        match guaranteed_update(request, options, conditional, Reads::WholeObject, change).await {
            Ok((written, warnings)) => {
                return Ok(written.respond(request, 200)?.warn(&warnings).warn(&body_warnings));
            }
            Err(status) if may_create && is_missing(request, &status) => {}
            Err(status) => return Err(status),
        }

        // The object is missing. A create needs a permission of its own. A configuration with a uid
        // means one particular object, which a new one cannot be.
        authorize_create(request).await?;
        let uid = metadata::text(configuration, "uid");
        if !uid.is_empty() {
            let reason = format!(
                "uid mismatch: the provided object specified uid {uid}, and no existing object was \
                 found"
            );
            return Err(request.conflict(&reason));
        }

        // Applying the configuration to nothing records the client as the owner of its fields. An
        // apply ignores the version of a missing object, but a create would refuse it.
        let mut object =
            managed_fields::apply(request, None, configuration.clone(), options).await?;
        api::unstructured::unset(&mut object, &["metadata", "resourceVersion"]);
        match create_object(request, options, object).await {
            Ok((written, warnings)) => {
                return Ok(written.respond(request, 201)?.warn(&body_warnings).warn(&warnings));
            }
            // Another client created the object first: apply to that one.
            Err(status) if status.reason == Reason::AlreadyExists => {}
            Err(status) => return Err(status),
        }
    }
    Err(request.conflict(MODIFIED))
}

/// Handles a DELETE of one object. An object with finalizers or a grace period is only marked for
/// deletion.
///
/// # Errors
/// 422 for the options, 403 for a protected object or from admission, 404, 409 for a failed
/// precondition.
pub async fn delete(request: &ResourceRequest) -> Result<Response, Status> {
    let kind = &request.kind;
    let strategy = &kinds::strategy(&request.kind).delete;
    let options = deletion::read_options(request)?;
    if let Some(reason) = (strategy.protection)(&request.target.name) {
        return Err(Status::forbidden(&kind.group, &kind.plural, &request.target.name, reason));
    }
    let warning = match options.propagation {
        None => strategy.propagation_warning.map(str::to_owned),
        Some(_) => None,
    };
    Ok(delete_object(request, &options).await?.warn(warning.as_slice()))
}

/// Removes or marks the object of the URL, and starts again if it has changed meanwhile. The whole
/// decision is repeated, because the change may have added a finalizer, for example.
async fn delete_object(
    request: &ResourceRequest,
    options: &DeleteOptions,
) -> Result<Response, Status> {
    for attempt in 1..=WRITE_ATTEMPTS {
        admission::check_attempt(request, attempt)?;

        // Decide on the current object whether it is removed, marked or left as it is.
        let (view, current) = read_current(request, attempt).await?;
        deletion::check_preconditions(request, options, &current)?;
        let outcome = deletion::plan(request, &view, options, &current).await?;
        let removed = matches!(outcome, DeleteOutcome::Removed(_));
        if !removed {
            crate::resource::access::note_pending_deletion(request);
        }
        let writes = match outcome {
            // A dry run shows the object with the deletion timestamp that it would get.
            DeleteOutcome::Marked(object) if options.dry_run => {
                let version = request.kind.api_version();
                let object = Box::pin(conversion::value(request, object, version)).await?;
                return Written::NotStored(object)
                    .respond(request, deletion::pending_code(options));
            }
            outcome => outcome.into_writes(request, &current)?,
        };
        // There are no writes if an earlier request has already marked the object.
        if writes.is_empty() || options.dry_run {
            return deletion::respond(request, options, &current, removed).await;
        }

        // The command holds only if the object still has the revision that was read.
        match submit::submit(request, view.revision(), writes).await? {
            Ok(objects) => {
                let object = objects.first().unwrap_or(&current);
                return deletion::respond(request, options, object, removed).await;
            }
            Err(refused) if refused.is_object_missing() => {
                return Err(request.not_found());
            }
            // The object or one of its allocations has changed, so decide again.
            Err(_) => {}
        }
    }
    Err(request.conflict(MODIFIED))
}

/// Whether an update of the main resource failed because its object does not exist. The name tells
/// this from a 404 for another object, which admission may have looked for.
fn is_missing(request: &ResourceRequest, status: &Status) -> bool {
    status.code == 404
        && status.name == request.target.name
        && request.target.subresource.is_empty()
}

/// Whether a PUT creates its missing object. Only some kinds allow that, and a client that names a
/// `resourceVersion` expects an existing object.
fn put_may_create(request: &ResourceRequest, conditional: bool) -> bool {
    !conditional && kinds::strategy(&request.kind).create_on_update
}

/// Authorizes `create` for a PUT or apply whose object does not exist.
async fn authorize_create(request: &ResourceRequest) -> Result<(), Status> {
    authorize(&request.state, &request.user, &attributes::of(&request.target, "create", &[]))
        .await
        .map(|_| ())
}
