//! The write path: create, update, patch, apply and delete (Kubernetes' `endpoints/handlers` and
//! `registry/store.go`).
//!
//! A request arrives here authenticated and authorized. Each verb decodes the body, runs admission
//! and validation, and commits one command. The rules of a single kind come from its `Strategy` in
//! `api::kinds`.
pub mod commit;
pub mod delete_collection;
pub mod deletion;
pub mod managed_fields;
pub mod patch;
pub mod quota;
mod secrets;
mod size;
pub mod submit;
pub mod subresource;
mod validation;

use crate::admission::{self, AdmissionChain, namespace_lifecycle};
use crate::authentication::token_secret;
use crate::authorization::rbac::escalation;
use crate::authorization::{attributes, authorize};
use crate::encoding::decode::{self, Decoded};
use crate::encoding::negotiation::PatchType;
use crate::extension::conversion;
use crate::http::request::Response;
use crate::limits::{DRAW_ATTEMPTS, WRITE_ATTEMPTS};
use crate::request::metadata;
use crate::request::options::{DeleteOptions, WriteOptions, write_options};
use crate::request::resource::{MODIFIED, ResourceRequest};
use api::admission::request::Operation;
use api::kinds::excerpt::{self, Ownership, PodRemainder};
use api::kinds::strategy::Allocation;
use api::status::Status;
use api::{kinds, unimplemented};
use commit::{NewObject, UpdateAttempt, Written};
use deletion::DeleteOutcome;
use model::command::Refusal;
use model::object::Object;
use patch::{PatchRequest, Reads};
use serde_json::Value;
use std::sync::Arc;
use store::view::View;

/// The texts of a response's `Warning` headers.
pub type Warnings = Vec<String>;

/// POST to a collection.
///
/// # Errors
/// 400 for the body, 403 from admission, 422 from validation, 409 if the name is in use.
pub async fn create(request: &ResourceRequest) -> Result<Response, Status> {
    let options = write_options("CreateOptions", &request.query)?;
    let Decoded { value: mut object, mut warnings } =
        decode::object(request, options.validation).await?;
    metadata::set_namespace(request, &mut object)?;
    let mut retries = if metadata::needs_generated_name(&object) { DRAW_ATTEMPTS - 1 } else { 0 };
    let (written, create_warnings) = loop {
        let attempt = if retries > 0 { object.clone() } else { object.take() };
        match create_object(request, &options, attempt).await {
            // The generated name is in use. All steps run again, because some of them depend on the
            // name.
            Err(status) if status.reason == "AlreadyExists" && retries > 0 => retries -= 1,
            result => break result?,
        }
    };
    warnings.extend(create_warnings);
    Ok(written.respond(request, 201)?.warn(&warnings))
}

/// Creates an object for a POST, or for a PUT or apply whose object does not exist.
async fn create_object(
    request: &ResourceRequest,
    options: &WriteOptions,
    mut object: Value,
) -> Result<(Written, Warnings), Status> {
    let kind = &request.kind;
    let strategy = kinds::strategy(&request.kind);
    let view = view_for_create(request, &object).await?;
    let has_resource_version = metadata::has_resource_version(&object);

    let admission = AdmissionChain::new(request, &view, options.dry_run, None);
    admission.reset(&mut object)?;
    // The client owns its fields and their defaults, but not the fields that the next steps add.
    if !options.applies {
        managed_fields::update(request, None, &mut object, options);
    }
    admission.mutate(&mut object).await?;
    escalation::create(request, &view, &object)?;
    if metadata::needs_generated_name(&object) {
        metadata::generate_name(&mut object);
    }
    let identity = metadata::new_identity(request, view.time());
    identity.write_to(&mut object);
    admission.run(strategy.prepare, &mut object)?;
    // This is not part of the Secret's strategy, because the signing key never enters `api`.
    let hide_token = token_secret::prepare(request, &view, &mut object);

    let mut warnings = validation::validate(request, None, &object).await?;
    let mut own_warnings = (strategy.warnings)(&object);
    own_warnings.extend(kinds::core::pod::warnings::on_write(kind, None, &object));
    own_warnings.extend(unimplemented::warnings(kind, &object));

    // After a conflict on a random address or port, admission must see the next one.
    let mut draws = 0;
    let (written, admission_warnings) = loop {
        draws += 1;
        let mut object = if strategy.allocate.is_some() { object.clone() } else { object.take() };
        let allocations = commit::allocate(&admission, &mut object)?;
        let warnings =
            admission.validate(&token_secret::for_admission(&object, hide_token)).await?;

        let storable = conversion::to_storage(request, &object).await?;
        let mut view = view.clone();
        if storable.is_some() || admission.is_dynamic() && request.origin.admission.webhook_called()
        {
            // The namespace may have been deleted, or have got a quota, while the webhook answered.
            view = Box::pin(view_for_create(request, &object)).await?;
        }
        if options.dry_run {
            commit::create_dry_run(request, &view, &object)?;
            if hide_token {
                token_secret::hide_token(&mut object);
            }
            break (Written::NotStored(object), warnings);
        }
        if has_resource_version {
            // Kubernetes checks this last, and reports an internal error.
            return Err(Status::new(
                500,
                "",
                "resourceVersion should not be set on objects to be created",
            ));
        }
        let new = NewObject { value: storable.unwrap_or(object), identity, allocations, draws };
        if let Some(stored) = commit::create(request, view, new).await? {
            let stored = conversion::written(request, stored).await?;
            let shown = if hide_token { token_secret::without_token(&stored)? } else { stored };
            break (Written::Stored(shown), warnings);
        }
    };
    warnings.extend(admission_warnings);
    warnings.extend(own_warnings);
    Ok((written, warnings))
}

/// A view in which the namespace of the new `object` is active.
async fn view_for_create(request: &ResourceRequest, object: &Value) -> Result<Arc<View>, Status> {
    let view = request.view_for_write().await?;
    namespace_lifecycle::check_namespace_active(request, &view, metadata::text(object, "name"))?;
    Ok(view)
}

/// PUT of an object or of a subresource such as `/status`.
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
        Err(status)
            if is_missing(request, &status)
                && !conditional
                && kinds::strategy(&request.kind).create_on_update => {}
        Err(status) => return Err(status),
    }
    authorize_create(request).await?;
    let (written, warnings) = create_object(request, &options, object).await?;
    Ok(written.respond(request, 201)?.warn(&body_warnings).warn(&warnings))
}

/// The read-modify-write loop of PUT, PATCH, apply and `/scale` (Kubernetes' `GuaranteedUpdate`).
///
/// `change` gets the stored object and its decoded form, and returns the object that the client
/// requests, or for apply its configuration. After a conflict the loop starts again, unless the
/// update is `conditional`: the client named a `resourceVersion`.
///
/// # Errors
/// 404, the error of `change`, 403 from admission, 422 from validation, 409 for a conflict.
pub async fn guaranteed_update(
    request: &ResourceRequest,
    options: &WriteOptions,
    conditional: bool,
    reads: Reads,
    change: impl Fn(&Object, &Value) -> Result<(Value, Warnings), Status>,
) -> Result<(Written, Warnings), Status> {
    let mut number = 0;
    loop {
        number += 1;
        admission::check_attempt(request, number)?;
        let (view, current) = read_current(request, number).await?;
        request.check_definition(&view)?;
        let current =
            conversion::object(request, request.state.config.keys.open(&current)?).await?;
        let (mut old, remainder) = match read_excerpt(request, &view, options, reads, &current) {
            Some((excerpt, remainder)) => (excerpt, Some(remainder)),
            None => (crate::encoding::object::value(request, &current), None),
        };
        let stored_template = kinds::pod_template(&request.kind, &old).cloned();
        // A default that the stored object lacks must not look like a change. A custom object has
        // those of its stored version.
        if !request.kind.custom() {
            kinds::default(&request.kind, &mut old);
        }
        let (mut new, mut warnings) = change(&current, &old)?;
        if options.applies {
            new = managed_fields::apply(request, Some(&old), new, options).await?;
        }
        let allocations =
            before_update(request, &view, options, &old, &mut new, &mut warnings).await?;
        if let Some(stored) = stored_template {
            kinds::keep_stored_template(&request.kind, stored, &old, &mut new);
        }
        let attempt = UpdateAttempt {
            number,
            conditional,
            dry_run: options.dry_run,
            view: &view,
            current: current.clone(),
            old: &old,
            remainder,
            allocations,
        };
        if let Some(written) = commit::update(request, attempt, new).await? {
            return Ok((written, warnings));
        }
    }
}

/// Decodes only an excerpt of `current`, if that suffices for every step of this update.
fn read_excerpt<'a>(
    request: &ResourceRequest,
    view: &View,
    options: &WriteOptions,
    reads: Reads,
    current: &'a Object,
) -> Option<(Value, PodRemainder<'a>)> {
    // A dry run and an update that removes the object respond with the decoded object.
    let suffices = reads == Reads::StatusAndMetadata
        && request.target.subresource == "status"
        && !options.dry_run
        && current.facet.deleting.is_none()
        && request.draft.is_none()
        && !AdmissionChain::of(request, view, Operation::Update, false, None).is_dynamic();
    suffices.then(|| excerpt::read(current, Ownership::Recorded))?
}

/// Turns the requested object into the object to store (Kubernetes' `BeforeUpdate`, with both
/// admission passes).
async fn before_update(
    request: &ResourceRequest,
    view: &View,
    options: &WriteOptions,
    old: &Value,
    new: &mut Value,
    warnings: &mut Warnings,
) -> Result<Vec<Allocation>, Status> {
    let kind = &request.kind;
    let strategy = kinds::strategy(&request.kind);
    let subresource = request.target.subresource.as_str();
    let main_resource = subresource.is_empty();
    let applied_fields = new["metadata"].get("managedFields").filter(|_| options.applies).cloned();

    let admission = AdmissionChain::new(request, view, options.dry_run, Some(old));
    admission.reset(new)?;
    let mut requested = (!options.applies && admission.is_dynamic()).then(|| new.clone());
    if admission.mutate(new).await?.is_empty() {
        requested = None;
    }
    escalation::update(request, view, old, new)?;
    let mut hide_token = false;
    if main_resource {
        admission.run(strategy.prepare, new)?;
        hide_token = token_secret::prepare(request, view, new);
    }
    metadata::update_generation(kind, old, new);
    if let Some(requested) = requested {
        managed_fields::update_as_requested(request, old, requested, new, options);
    } else if !options.applies {
        managed_fields::update(request, Some(old), new, options);
    } else if let Some(fields) = applied_fields {
        new["metadata"]["managedFields"] = fields;
    }
    if kind.conversion.is_some() && !options.applies && request.draft.is_none() {
        Box::pin(managed_fields::update_other_versions(request, old, new, options)).await;
    }
    (strategy.update_unmanaged_fields)(old, new);

    warnings.extend(validation::validate(request, Some(old), new).await?);
    let allocations = if main_resource { commit::allocate(&admission, new)? } else { Vec::new() };
    warnings.extend(admission.validate(&token_secret::for_admission(new, hide_token)).await?);
    if main_resource {
        warnings.extend((strategy.warnings)(new));
        warnings.extend(kinds::core::pod::warnings::on_write(kind, Some(old), new));
        warnings.extend(unimplemented::warnings(kind, new));
    }
    Ok(allocations)
}

/// PATCH of an object or of a subresource such as `/status`.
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

/// Server-side apply: updates the object, or creates it if it does not exist.
async fn apply(request: &ResourceRequest, mut patch: PatchRequest) -> Result<Response, Status> {
    let body_warnings = patch.check_configuration(request)?;
    let configuration = &patch.document;
    let options = &patch.options;
    let conditional = patch.is_conditional();
    let change = |current: &Object, _: &Value| {
        metadata::check_uid_unchanged(request, current, configuration)?;
        Ok((configuration.clone(), Vec::new()))
    };
    for attempt in 1..=WRITE_ATTEMPTS {
        admission::check_attempt(request, attempt)?;
        match guaranteed_update(request, options, conditional, Reads::WholeObject, change).await {
            Ok((written, warnings)) => {
                return Ok(written.respond(request, 200)?.warn(&warnings).warn(&body_warnings));
            }
            // In a transaction, a version is a precondition also for an object that is missing.
            Err(status)
                if is_missing(request, &status) && !(conditional && request.draft.is_some()) => {}
            Err(status) => return Err(status),
        }
        authorize_create(request).await?;
        let uid = metadata::text(configuration, "uid");
        if !uid.is_empty() {
            let reason = format!(
                "uid mismatch: the provided object specified uid {uid}, and no existing object was \
                 found"
            );
            return Err(request.conflict(&reason));
        }
        let mut object =
            managed_fields::apply(request, None, configuration.clone(), options).await?;
        api::unstructured::unset(&mut object, &["metadata", "resourceVersion"]);
        match create_object(request, options, object).await {
            Ok((written, warnings)) => {
                return Ok(written.respond(request, 201)?.warn(&body_warnings).warn(&warnings));
            }
            // Another client created the object first: apply to that one.
            Err(status) if status.reason == "AlreadyExists" => {}
            Err(status) => return Err(status),
        }
    }
    Err(request.conflict(MODIFIED))
}

/// DELETE of one object. An object with finalizers or a grace period is only marked for deletion.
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
    let warning =
        strategy.propagation_warning.filter(|_| options.propagation.is_none()).map(str::to_owned);
    Ok(delete_object(request, &options).await?.warn(warning.as_slice()))
}

async fn delete_object(
    request: &ResourceRequest,
    options: &DeleteOptions,
) -> Result<Response, Status> {
    for attempt in 1..=WRITE_ATTEMPTS {
        admission::check_attempt(request, attempt)?;
        let (view, current) = read_current(request, attempt).await?;
        deletion::check_preconditions(request, options, &current)?;
        let outcome = deletion::plan(request, &view, options, &current).await?;
        let removed = matches!(outcome, DeleteOutcome::Removed(_));
        let writes = match outcome {
            DeleteOutcome::Marked(object) if options.dry_run => {
                let version = request.kind.api_version();
                let object = Box::pin(conversion::value(request, object, version)).await?;
                return Written::NotStored(object)
                    .respond(request, deletion::pending_code(options));
            }
            outcome => outcome.into_writes(request, &current)?,
        };
        if writes.is_empty() || options.dry_run {
            return deletion::respond(request, options, &current, removed).await;
        }
        match submit::submit(request, view.revision(), writes).await? {
            Ok(objects) => {
                return deletion::respond(
                    request,
                    options,
                    objects.first().unwrap_or(&current),
                    removed,
                )
                .await;
            }
            Err(refused) if refused.write == 0 && refused.refusal == Refusal::NotFound => {
                return Err(request.not_found());
            }
            Err(_) => {}
        }
    }
    Err(request.conflict(MODIFIED))
}

/// Reads the object of the URL.
async fn read_current(
    request: &ResourceRequest,
    attempt: usize,
) -> Result<(Arc<View>, Arc<Object>), Status> {
    let key = request.key(&request.target.name);
    let view = request.view_for_attempt(attempt).await?;
    let current = view.get_key(&key).cloned().ok_or_else(|| request.not_found())?;
    Ok((view, current))
}

/// Whether an update of the main resource failed because its object does not exist.
fn is_missing(request: &ResourceRequest, status: &Status) -> bool {
    status.code == 404
        && status.name == request.target.name
        && request.target.subresource.is_empty()
}

/// Authorizes `create` for a PUT or apply whose object does not exist.
async fn authorize_create(request: &ResourceRequest) -> Result<(), Status> {
    authorize(&request.state, &request.user, &attributes::of(&request.target, "create", &[]))
        .await
        .map(|_| ())
}
