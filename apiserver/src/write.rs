//! The write path, which turns the object of a request into one command for the log (Kubernetes'
//! `endpoints/handlers` and `registry/store.go`).
//!
//! A request arrives authenticated and authorized in `verbs`, which decodes its body. Each create
//! and each update then takes the following steps. The code in this file has the same numbers.
//!
//! 1. **Read** a view. An update finds the stored object there, and applies the client's change.
//! 2. **Reset** the fields that a client may not set, such as `uid`, and add the defaults.
//! 3. **Mutating admission** lets plug-ins, policies and webhooks change the object.
//! 4. **Prevent escalation:** a role or a binding may grant only what its author may grant. This
//!    follows step 3, so it also covers the rules that a webhook has added.
//! 5. **Prepare** the object: the server drops the fields whose feature gate is off, and adds its
//!    own values, such as a generated name.
//! 6. **Validate** the object. This follows steps 3 and 5, so it covers their changes too.
//! 7. **Allocate** the values that only one object may have, such as a cluster IP.
//! 8. **Validating admission** sees the result, and can only accept or refuse it.
//! 9. **Commit** the object, its allocations and its quota charges as one command.
//!
//! The rules of a single kind come from its `Strategy` in `api::kinds`. A deletion has no new
//! object to check, so it takes a shorter path, in `deletion`.
//!
//! These rules must stay true:
//! - Only step 9 writes. So the steps can be repeated, and a dry run can stop before the command.
//! - No lock protects the object between steps 1 and 9. The command has a condition instead: the
//!   name is still free, or the object still has the revision that step 1 read.
//! - An attempt that makes a different object passes validating admission again.
pub mod commit;
pub mod delete_collection;
pub mod deletion;
pub mod managed_fields;
pub mod patch;
mod preparation;
pub(crate) mod question;
pub mod quota;
mod secrets;
mod size;
pub mod submit;
pub mod subresource;
mod token_secret;
mod validation;
pub mod verbs;

use crate::admission::{self, AdmissionChain, namespace_lifecycle};
use crate::attempt::Attempt;
use crate::authorization::escalation;
use crate::request::options::WriteOptions;
use crate::resource::{ResourceRequest, conversion, metadata, object};
use api::admission::request::Operation;
use api::controller_memory::discard_user_values;
use api::kinds::excerpt::{self, Ownership, PodRemainder};
use api::kinds::strategy::Allocation;
use api::status::{Reason, Status};
use api::validation::errors::RuleSet;
use api::validation::feature_gates;
use api::{kinds, unimplemented};
use commit::{NewObject, PendingUpdate, Written};
use model::object::Object;
use patch::Reads;
use preparation::Withheld;
use serde_json::Value;
use std::sync::Arc;
use store::view::View;

/// The texts of a response's `Warning` headers.
pub type Warnings = Vec<String>;

/// Takes a new object through all steps, for a POST, or for a PUT or apply whose object does not
/// exist. The module's documentation explains their order.
async fn create_object(
    request: &ResourceRequest,
    options: &WriteOptions,
    mut object: Value,
) -> Result<(Written, Warnings), Status> {
    // 1. Read.
    let view = view_for_create(request, &object).await?;
    let attempt = Attempt::new(request, &view, Operation::Create, options.dry_run, None);
    let admission = AdmissionChain::new(attempt);

    // 2. Reset. This removes a `resourceVersion`, which step 9 must still refuse.
    let has_resource_version = metadata::has_resource_version(&object);
    attempt.reset(&mut object)?;
    // The client owns its fields and their defaults, but not the fields that the next steps add.
    // An apply has recorded its fields already.
    if !options.applies {
        managed_fields::update(request, None, &mut object, options);
    }

    // 3. Mutating admission.
    admission.mutate(&mut object).await?;
    let mut warnings = discard_user_values(&request.kind.resource, None, &mut object);

    // 4. Prevent escalation.
    escalation::create(request, &view, &object)?;

    // 5. Prepare. The name and the uid come first, because a kind may use them: a Job puts both
    // into the labels of its pods.
    if metadata::needs_generated_name(&object) {
        metadata::generate_name(&mut object);
    }
    let identity = metadata::new_identity(request, view.time());
    identity.write_to(&mut object);
    let rules = request.state.config.rules;
    warnings.extend(feature_gates::drop_disabled(&request.kind, None, &mut object, rules));
    // `withheld` names what the server has added, but neither admission nor the creator may see:
    // the token of a service account's Secret.
    let withheld = preparation::prepare(&attempt, &mut object)?;

    // 6. Validate.
    warnings.extend(validation::validate(request, None, &object).await?);
    let kind_warnings = warnings_of_kind(request, None, &object);

    // Another request may take the same random address or port first. The last three steps then
    // run again, because admission must see the next one. Only a kind that allocates needs a copy.
    let allocates = kinds::strategy(&request.kind).allocate.is_some();
    let mut draws = 0;
    let (written, admission_warnings) = loop {
        // 7. Allocate.
        draws += 1;
        let mut object = if allocates { object.clone() } else { object.take() };
        let allocations = attempt.allocate(&mut object)?;

        // 8. Validating admission.
        let warnings = admission.validate(&withheld.hide_from_admission(&object)).await?;

        // 9. Commit. The namespace may have been deleted, or have got a quota, while a webhook for
        // conversion or admission answered. So the view is read again in that case. `converted` is
        // `None` if the object can be stored in the version that it has.
        let converted = conversion::to_storage(request, &object).await?;
        let may_have_waited = converted.is_some()
            || (admission.is_dynamic() && request.origin.admission.webhook_called());
        let mut view = view.clone();
        if may_have_waited {
            model::mark!("create-rechecked-after-webhook");
            view = Box::pin(view_for_create(request, &object)).await?;
        }
        if options.dry_run {
            commit::create_dry_run(request, &view, &object)?;
            break (Written::NotStored(object), warnings);
        }
        if has_resource_version {
            // Kubernetes checks this last, and reports an internal error.
            let message = "resourceVersion should not be set on objects to be created";
            return Err(Status::new(500, Reason::Unspecified, message));
        }
        let new = NewObject { value: converted.unwrap_or(object), identity, allocations, draws };
        if let Some(stored) = commit::create(request, view, new).await? {
            break (Written::Stored(conversion::written(request, stored).await?), warnings);
        }
    };

    warnings.extend(admission_warnings);
    warnings.extend(kind_warnings);
    Ok((withheld.hide_from_creator(written)?, warnings))
}

/// Takes an existing object through all steps. This is the read-modify-write loop of PUT, PATCH,
/// apply and `/scale` (Kubernetes' `GuaranteedUpdate`).
///
/// `change` gets the stored object and its decoded form, and returns the object that the client
/// requests, or for apply its configuration. `reads` says which parts `change` looks at. If another
/// write changes the object first, all steps run again on its result, so neither change is lost. A
/// `conditional` update fails instead, because its client has named a `resourceVersion`.
///
/// # Errors
/// 404, the error of `change`, a rejection by admission, a quota or the check for escalation, and
/// 422 from validation. 409 for a conflict, for too many attempts, or if the kind's definition has
/// changed. Decryption and conversion can fail too, and so can the log (see `submit`): after its
/// 504, the write may have happened.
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
        // Each attempt calls the webhooks again, so this limits the attempts of a request that has
        // called one.
        admission::check_attempt(request, number)?;

        // 1. Read the object as the client knows it: decrypted, and in the request's version.
        let (view, current) = read_current(request, number).await?;
        request.check_definition(&view)?;
        let current =
            conversion::object(request, request.state.config.keys.open(&current)?).await?;
        // An update of a pod's status can often do with an excerpt, which is cheaper to decode.
        // `remainder` then has the rest of the stored pod.
        let (mut old, remainder) = match read_excerpt(request, &view, options, reads, &current) {
            Some((excerpt, remainder)) => (excerpt, Some(remainder)),
            None => (object::value(request, &current), None),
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

        // Steps 2 to 8.
        let allocations =
            before_update(request, &view, options, &old, &mut new, &mut warnings).await?;

        // 9. Commit. A pod template that has only gained defaults stays as it was stored, because
        // a changed template would replace all pods.
        if let Some(stored) = stored_template {
            kinds::keep_stored_template(&request.kind, stored, &old, &mut new);
        }
        let update = PendingUpdate {
            number,
            conditional,
            dry_run: options.dry_run,
            view: &view,
            current: current.clone(),
            old: &old,
            remainder,
            allocations,
        };
        if let Some(written) = commit::update(request, update, new).await? {
            return Ok((written, warnings));
        }
    }
}

/// Runs steps 2 to 8 of an update, which turn the requested object `new` into the object to store
/// (Kubernetes' `BeforeUpdate`, with both admission passes). Returns the new allocations.
///
/// A subresource such as `/status` changes only its own fields. So it skips the kind's preparation,
/// allocations and warnings, which concern the rest of the object.
async fn before_update(
    request: &ResourceRequest,
    view: &View,
    options: &WriteOptions,
    old: &Value,
    new: &mut Value,
    warnings: &mut Warnings,
) -> Result<Vec<Allocation>, Status> {
    let kind = &request.kind;
    let is_main_resource = request.target.subresource.is_empty();
    let attempt = Attempt::new(request, view, Operation::Update, options.dry_run, Some(old));
    let admission = AdmissionChain::new(attempt);

    // 2. Reset. An apply has already computed the managed fields. They are set aside for step 5,
    // because the reset for a subresource starts again from the stored object.
    let applied_fields =
        if options.applies { new["metadata"].get("managedFields").cloned() } else { None };
    attempt.reset(new)?;

    // 3. Mutating admission. The client must not own what a policy or a webhook changes, so step 5
    // needs a copy of the object from before such a change.
    let needs_copy = !options.applies && admission.is_dynamic();
    let mut before_mutation = needs_copy.then(|| new.clone());
    // The result names the policies and webhooks that have changed the object.
    if admission.mutate(new).await?.is_empty() {
        before_mutation = None;
    }
    warnings.extend(discard_user_values(&kind.resource, Some(old), new));

    // 4. Prevent escalation.
    escalation::update(request, view, old, new)?;

    // 5. Prepare. The generation follows, because the preparation may still change the spec.
    warnings.extend(feature_gates::drop_disabled(kind, Some(old), new, request.state.config.rules));
    // `withheld` names what step 8 must not see: a token that the server has put into a Secret.
    let withheld =
        if is_main_resource { preparation::prepare(&attempt, new)? } else { Withheld::Nothing };
    metadata::update_generation(kind, old, new);
    // Record which manager owns each field.
    if let Some(requested) = before_mutation {
        managed_fields::update_as_requested(request, old, requested, new, options);
    } else if !options.applies {
        managed_fields::update(request, Some(old), new, options);
    } else if let Some(fields) = applied_fields {
        new["metadata"]["managedFields"] = fields;
    }
    // With a conversion webhook, a field can have another path in another manager's version.
    if managed_fields::must_update_other_versions(request, options) {
        Box::pin(managed_fields::update_other_versions(request, old, new, options)).await;
    }
    // These changes come after the record, so that the client does not own them.
    (kinds::strategy(kind).update_unmanaged_fields)(old, new);

    // 6. Validate.
    warnings.extend(validation::validate(request, Some(old), new).await?);

    // 7. Allocate.
    let allocations = if is_main_resource { attempt.allocate(new)? } else { Vec::new() };

    // 8. Validating admission.
    warnings.extend(admission.validate(&withheld.hide_from_admission(new)).await?);

    if is_main_resource {
        warnings.extend(warnings_of_kind(request, Some(old), new));
    }
    Ok(allocations)
}

/// Returns the view for a create, after checking that the namespace of `object` is active in it.
async fn view_for_create(request: &ResourceRequest, object: &Value) -> Result<Arc<View>, Status> {
    let view = request.view_for_write().await?;
    namespace_lifecycle::check_namespace_active(request, &view, metadata::text(object, "name"))?;
    Ok(view)
}

/// Returns the view for the attempt with this number, and the object of the URL in it.
async fn read_current(
    request: &ResourceRequest,
    attempt: usize,
) -> Result<(Arc<View>, Arc<Object>), Status> {
    let key = request.key(&request.target.name);
    let view = request.view_for_attempt(attempt).await?;
    let current = view.get_key(&key).cloned().ok_or_else(|| request.not_found())?;
    Ok((view, current))
}

/// Decodes only an excerpt of `current`, if that suffices for every step of this update. This
/// saves work in the most frequent write of a cluster, which is that of a pod's status.
fn read_excerpt<'a>(
    request: &ResourceRequest,
    view: &View,
    options: &WriteOptions,
    reads: Reads,
    current: &'a Object,
) -> Option<(Value, PodRemainder<'a>)> {
    let needs_only_status =
        reads == Reads::StatusAndMetadata && request.target.subresource == "status";
    if !needs_only_status || request.draft.is_some() {
        return None;
    }
    // A dry run and an update that removes the object respond with the decoded object.
    if options.dry_run || current.facet.deleting.is_some() {
        return None;
    }
    // Policies and webhooks may read any field.
    if admission::is_dynamic(request, view, Operation::Update) {
        return None;
    }
    excerpt::read(current, Ownership::Recorded)
}

/// Returns the warnings about a valid object, such as for a field that Rutter does not implement.
fn warnings_of_kind(request: &ResourceRequest, old: Option<&Value>, new: &Value) -> Warnings {
    let kind = &request.kind;
    let mut warnings = (kinds::strategy(kind).warnings)(new);
    warnings.extend(kinds::core::pod::warnings::on_write(kind, old, new));
    if request.state.config.rules == RuleSet::Rutter {
        warnings.extend(unimplemented::warnings(kind, new));
        warnings.extend(api::admission::exemptions::warning(&kind.resource, new));
    }
    warnings
}
