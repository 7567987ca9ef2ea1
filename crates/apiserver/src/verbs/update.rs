//! PUT, and the read-modify-write that PATCH shares with it: from the object as it is to the object as it shall be, under the
//! condition that it still is as it was. Writers that named no revision try again when they lose a race.
use crate::admission::AdmissionChain;
use crate::admission::node_restriction;
use crate::authorization::rbac::escalation;
use crate::definition;
use crate::encoding::decode;
use crate::encoding::object;
use crate::http::request::Response;
use crate::limits::{QUOTA_ATTEMPTS, WRITE_ATTEMPTS};
use crate::prepare;
use crate::read::consistency;
use crate::request::options::{WriteOptions, write_options};
use crate::request::resource::{MODIFIED, ResourceRequest};
use crate::rules;
use crate::service;
use crate::strategy;
use crate::template_generation;
use crate::verbs::create;
use crate::write::metadata;
use crate::write::quota;
use crate::write::submit::submit;
use api::admission::request::Operation;
use api::command::{Change, Condition, Refusal, Write};
use api::injected_bugs::{Bug, injected};
use api::kind::Kind;
use api::object::Object;
use api::status::Status;
use api::unimplemented;
use serde_json::Value;
use std::sync::Arc;
use store::view::View;

/// Kinds that a PUT creates when they are not there, as in Kubernetes.
const CREATED_BY_PUT: [&str; 5] = ["leases.coordination.k8s.io", "events", "endpoints", "limitranges", "services"];

/// # Errors
/// 404, 409 for a stale revision or another uid, 400, 422.
pub async fn update(call: &ResourceRequest) -> Result<Response, Status> {
    let options = write_options("UpdateOptions", &call.query)?;
    let decoded = decode::object(call, options.validation).await?;
    let mut wanted = decoded.value;
    metadata::check_type_meta(&call.kind, &mut wanted)?;
    metadata::set_namespace(call, &mut wanted)?;
    let name = metadata::text(&wanted, "name");
    if name.is_empty() {
        let (url, why) = (&call.target.name, "was undeterminable: name must be provided");
        return Err(Status::bad_request(format!("the name of the object ({url} based on URL) {why}")));
    } else if name != call.target.name {
        let message =
            format!("the name of the object ({name}) does not match the name on the URL ({})", call.target.name);
        return Err(Status::bad_request(message));
    }
    let creates = call.target.subresource.is_empty() && CREATED_BY_PUT.contains(&&*call.kind.resource);
    let bound = !metadata::text(&wanted, "resourceVersion").is_empty();
    let make = |current: &Arc<Object>, _: &Value| {
        metadata::same_object(call, current, &wanted)?;
        Ok((wanted.clone(), Vec::new()))
    };
    match change(call, &options, bound, make).await {
        Err(status) if status.code == 404 && creates && !bound && status.name == call.target.name => {
            create::authorize_create(call).await?;
            let (response, more) = create::created(call, &options, wanted.clone()).await?;
            Ok(response.warn(&decoded.warnings).warn(&more))
        }
        other => Ok(other?.warn(&decoded.warnings)),
    }
}

/// Changes the target: `make` gives the object as the client wants it, and warnings, from the object as it is. `bound`: the
/// client named the revision it means, so a lost race is its to know.
///
/// # Errors
/// 404, 409, and what `make`, admission or validation refuses.
pub async fn change(
    call: &ResourceRequest,
    options: &WriteOptions,
    bound: bool,
    mut make: impl FnMut(&Arc<Object>, &Value) -> Result<(Value, Vec<String>), Status>,
) -> Result<Response, Status> {
    let key = call.key(&call.target.name);
    let mut attempt = 0;
    loop {
        attempt += 1;
        let mut view = if attempt == 1 {
            consistency::for_write(&call.room).await?
        } else {
            consistency::newest(&call.room).await?
        };
        if view.get_key(&key).is_none() {
            view = consistency::newest(&call.room).await?;
        }
        let current = view.get_key(&key).cloned().ok_or_else(|| call.not_found())?;
        // With the defaults that it was not written with: what it does not say is no change.
        let mut old = object::value(call, &current);
        rules::default(&call.kind, &mut old);
        let (wanted, mut warnings) = make(&current, &old)?;
        let (new, told) = merged(call, &view, options, &old, wanted)?;
        warnings.extend(told);
        let charges = match quota::charges(call, &view, Some(&old), &new) {
            // There may be room by now.
            Err(_) if attempt == 1 => continue,
            charges => charges?,
        };
        if options.dry_run {
            return Ok(object::answer(call, 200, &new)?.warn(&warnings));
        }
        let last = metadata::can_be_removed(&call.kind, &new).then(|| new.clone());
        let mut writes = writes(call, &view, &key, &current, &old, new)?;
        let own = writes.len();
        if last.is_none() {
            writes.extend(charges);
        }
        match submit(call, view.revision(), writes).await? {
            Ok(objects) => {
                if let Some(mut last) = last {
                    // It is gone as it would have become: under the last revision that it had, whether the log's
                    // first answer came or was asked for again.
                    last["metadata"]["resourceVersion"] = current.revision.to_string().into();
                    return Ok(object::answer(call, 200, &last)?.warn(&warnings));
                }
                let object = objects.first().cloned().unwrap_or(current);
                return Ok(object::one(call, 200, &object)?.warn(&warnings));
            }
            Err(refused) if refused.write == 0 && refused.refusal == Refusal::NotFound => return Err(call.not_found()),
            // It is still the object that was meant: only the quota was charged by others meanwhile.
            Err(refused) if refused.write >= own && attempt < QUOTA_ATTEMPTS => {}
            Err(refused) if refused.write >= own => return Err(quota::contended()),
            Err(_) if bound || attempt >= WRITE_ATTEMPTS => return Err(call.conflict(MODIFIED)),
            Err(_) => {}
        }
    }
}

/// The object as it will be: what the client may change of it from `wanted`, the rest as it is; and what the client is warned of.
fn merged(
    call: &ResourceRequest,
    view: &View,
    options: &WriteOptions,
    old: &Value,
    mut wanted: Value,
) -> Result<(Value, Vec<String>), Status> {
    let kind = &call.kind;
    let managers = wanted.get("metadata").and_then(|meta| meta.get("managedFields")).cloned();
    let subresource = call.target.subresource.as_str();
    let mut new = match subresource {
        "status" => {
            let mut new = metadata::with_status(kind, old, &wanted);
            prepare::status(call, old, &mut new);
            new
        }
        "" | "scale" => {
            metadata::keep_server_fields(kind, old, &mut wanted)?;
            prepare::update(call, old, &mut wanted);
            wanted
        }
        _ => prepare::apply_subresource(subresource, old, &wanted),
    };
    if subresource.is_empty() {
        metadata::no_new_finalizers(kind, old, &new)?;
    }
    rules::default(kind, &mut new);
    node_restriction::update(call, old, &new)?;
    escalation::update(call, view, old, &new)?;
    let door = AdmissionChain { call, view, operation: Operation::Update, dry_run: options.dry_run, old: Some(old) };
    door.admit(&mut new)?;
    if subresource.is_empty() {
        strategy::changed_object(call, view, old, &mut new)?;
    }
    metadata::count_generation(kind, old, &mut new);
    if !options.applies {
        rules::note(call, Some(old), &mut new, options);
    } else if let Some(managers) = managers {
        new["metadata"]["managedFields"] = managers;
    }
    // The cluster counts: who changed the template does not own the count.
    template_generation::count(call, old, &mut new);
    rules::validate_update(kind, old, &new, subresource)?;
    let notes = door.validate(&new)?;
    let mut warnings = notes.warnings;
    if subresource.is_empty() {
        warnings.extend(definition::warnings(kind, &new));
        warnings.extend(unimplemented::warnings(kind, &new));
    }
    Ok((new, warnings))
}

/// The command's writes: the object put, or taken away if nothing holds it any more, and what it claims or frees.
fn writes(
    call: &ResourceRequest,
    view: &View,
    key: &api::object::key::Key,
    current: &Arc<Object>,
    old: &Value,
    mut new: Value,
) -> Result<Vec<Write>, Status> {
    let blind = injected(Bug::PatchesBlindly);
    let condition = if blind { Condition::Exists } else { Condition::Revision(current.revision) };
    if metadata::can_be_removed(&call.kind, &new) {
        let mut writes = vec![Write { key: key.clone(), condition, change: Change::Delete }];
        writes.extend(service::release(call, view, old));
        return Ok(writes);
    }
    let claims = if call.target.subresource.is_empty() {
        service::allocate(call, view, Some(old), &mut new)?
    } else {
        Vec::new()
    };
    let mut writes = vec![Write { key: key.clone(), condition, change: Change::Put(decode::stored(call, &new)?) }];
    writes.extend(claims.into_iter().map(|claim| claim.write));
    Ok(writes)
}

/// Whether a kind's subresource is written like the object itself.
#[must_use]
pub fn writable(kind: &Kind, subresource: &str, verb: &str) -> bool {
    let known = kind.subresource(subresource).is_some_and(|found| found.verbs.iter().any(|known| &**known == verb));
    known && matches!(subresource, "status" | "finalize" | "ephemeralcontainers" | "approval" | "resize")
}
