//! The last step of a write, which builds its command and interprets the outcome.
//!
//! The object, its allocations and its quota charges form one command, so all are stored or none.
//! If a condition fails, the log returns the index of that write. The writes must therefore keep
//! their order: the object first, then its allocations, then the quotas. The index then tells
//! whether the client has a conflict, or whether the server can try again.
use crate::http::request::Response;
use crate::limits::{DRAW_ATTEMPTS, QUOTA_ATTEMPTS, WRITE_ATTEMPTS};
use crate::resource::{MODIFIED, ResourceRequest, conversion, metadata, object};
use crate::write::quota;
use crate::write::submit::submit;
use api::kinds;
use api::kinds::excerpt::PodRemainder;
use api::kinds::strategy::Allocation;
use api::status::{Reason, Status};
use api::validation::invalid::invalid;
use model::command::{Change, Condition, Refusal, Write};
use model::injected_bugs::{Bug, injected};
use model::object::key::Key;
use model::object::{Body, BodyError, Identity, Object};
use rt::IgnoreError as _;
use serde_json::Value;
use std::sync::Arc;
use store::view::View;

const _: () =
    assert!(DRAW_ATTEMPTS > 1, "a random name or address must be retried after a conflict");

/// The object that a write returns to the client.
pub enum Written {
    /// The object as the command has left it.
    Stored(Arc<Object>),
    /// The result of a dry run, or the last state of an object that the update removed.
    NotStored(Value),
}

impl Written {
    /// Encodes the object in the format that the client accepts.
    pub(super) fn respond(&self, request: &ResourceRequest, code: u16) -> Result<Response, Status> {
        match self {
            Self::Stored(stored) => object::respond(request, code, stored),
            Self::NotStored(value) => object::respond_value(request, code, value),
        }
    }

    /// Returns the decoded object in the version of the request.
    #[must_use]
    pub fn into_value(self, request: &ResourceRequest) -> Value {
        match self {
            Self::Stored(stored) => object::value(request, &stored),
            Self::NotStored(value) => value,
        }
    }
}

/// A new object that has passed admission.
pub(super) struct NewObject {
    pub value: Value,
    /// The uid and the creation time that validating admission has seen.
    pub identity: Identity,
    pub allocations: Vec<Allocation>,
    /// How often its random allocations were drawn.
    pub draws: usize,
}

/// Makes the checks of `create` on one view and stores nothing.
pub(super) fn create_dry_run(
    request: &ResourceRequest,
    view: &View,
    value: &Value,
) -> Result<(), Status> {
    if view.get_key(&request.key(metadata::text(value, "name"))).is_some() {
        return Err(already_exists(request, value));
    }
    quota::charges(request, view, None, value).map(drop)
}

/// Stores a new object. Returns `None` if another object has taken one of its random allocations,
/// which the caller must then draw again. `new.draws` says how often it has drawn them so far.
///
/// A conflict on a quota is retried here with a newer view. The object stays the same in that case,
/// so admission need not see it again.
pub(super) async fn create(
    request: &ResourceRequest,
    mut view: Arc<View>,
    new: NewObject,
) -> Result<Option<Arc<Object>>, Status> {
    let NewObject { ref value, identity, allocations, draws } = new;
    let strategy = kinds::strategy(&request.kind);
    let mut quota_conflicts = 0;
    loop {
        // Compute the charges. A quota may only seem full, because its controller has not yet
        // released the usage of deleted objects. So it is recounted before the client is refused.
        let charges = match quota::charges(request, &view, None, value) {
            Ok(charges) => charges,
            Err(exceeded) => {
                if quota_conflicts >= QUOTA_ATTEMPTS {
                    return Err(exceeded);
                }
                let has_released_usage = quota::recount(request, &view).await?;
                if !has_released_usage {
                    model::mark!("create-exceeded-quota");
                    return Err(exceeded);
                }
                model::mark!("quota-recount-released-usage");
                quota_conflicts += 1;
                view = request.newest_view().await?;
                continue;
            }
        };
        // `late_charges` is empty unless a test has injected the bug of charging after the write.
        let (charges, late_charges) = quota::split(charges);

        // Build the command. The initial objects are those that a new namespace starts with, such
        // as its service account.
        let name = metadata::text(value, "name");
        let change = Change::Put(Body { identity: Some(identity), ..body(request, value)? });
        let mut writes =
            vec![Write { key: request.key(name), condition: Condition::Absent, change }];
        for allocation in &allocations {
            writes.push(put_new(allocation.key.clone(), &allocation.object)?);
        }
        writes.extend(charges);
        if request.state.config.fills_namespaces {
            for (key, initial) in (strategy.initial_objects)(&*view, name) {
                writes.push(put_new(key, &initial)?);
            }
        }

        // Submit the command. The first result belongs to the first write, which is the object.
        let refused = match submit(request, view.revision(), writes).await? {
            Ok(objects) => {
                if !late_charges.is_empty() {
                    submit(request, view.revision(), late_charges)
                        .await?
                        .ignore_error("only an injected bug has late charges");
                }
                let missing = || Status::internal("the log returned no object for a create");
                return objects.into_iter().next().map(Some).ok_or_else(missing);
            }
            Err(refused) => refused,
        };

        // The index of the refused write names the conflict: 0 is the object itself, and the
        // allocations follow it.
        let Some(index) = refused.write.checked_sub(1) else {
            model::mark!("create-found-existing-object");
            return Err(already_exists(request, value));
        };
        let may_retry = refused.refusal == Refusal::Exists && draws < DRAW_ATTEMPTS;
        match allocations.get(index) {
            Some(allocation) if allocation.random && may_retry => {
                model::mark!("random-allocation-collided");
                return Ok(None);
            }
            // The client has asked for this very value, or the draws are used up.
            Some(allocation) => {
                model::mark!("requested-allocation-taken");
                return Err(invalid(&request.kind, name, vec![allocation.conflict.clone()]));
            }
            // Another request charged the quota or created one of the initial objects.
            None if quota_conflicts < QUOTA_ATTEMPTS => {
                model::mark!("create-lost-race-for-quota");
                quota_conflicts += 1;
                view = request.newest_view().await?;
            }
            None => return Err(quota::contended()),
        }
    }
}

/// An update that has passed admission, and the state on which it has decided.
pub(super) struct PendingUpdate<'a> {
    /// The number of the attempt, counted from 1.
    pub number: usize,
    /// The client named a `resourceVersion`, so a conflict on the object is not retried.
    pub conditional: bool,
    pub dry_run: bool,
    pub view: &'a View,
    /// The stored object, whose revision is the condition of the command.
    pub current: Arc<Object>,
    /// The decoded form of `current`, with defaults.
    pub old: &'a Value,
    /// The parts of a pod that were not decoded, if `old` and the new object are excerpts.
    pub remainder: Option<PodRemainder<'a>>,
    /// The allocations of the new object that `old` does not have.
    pub allocations: Vec<Allocation>,
}

/// Replaces the object if it is unchanged since it was read; removes it if `new` lacks the last
/// finalizer of a deleted object. Returns `None` if the caller must read the object again and
/// retry.
///
/// In `pending`, `current` is the stored object, and `old` is its decoded form. `number` counts the
/// attempts from 1, and `conditional` says that the client has named a `resourceVersion`, so that a
/// conflict on the object is not retried.
pub(super) async fn update(
    request: &ResourceRequest,
    pending: PendingUpdate<'_>,
    mut new: Value,
) -> Result<Option<Written>, Status> {
    let PendingUpdate { number, conditional, dry_run, view, current, old, remainder, allocations } =
        pending;
    assert!(remainder.is_none() || !dry_run, "a dry run responds with the whole object");

    // Quotas and conversion come first, so that a dry run reports their errors too.
    let charges = quota::charges(request, view, Some(old), &new)?;
    let removes = metadata::can_be_removed(&request.kind, &new);
    let converted = if removes { None } else { conversion::to_storage(request, &new).await? };
    if dry_run {
        return Ok(Some(Written::NotStored(new)));
    }

    // Build the command. Its condition keeps it from overwriting a change that it has not seen.
    let key = current.key.clone();
    let condition = if injected(Bug::PatchConflictIgnored) {
        Condition::Exists
    } else {
        Condition::Revision(current.revision)
    };
    let mut writes = if removes {
        remove(request, view, key, condition, old)
    } else if let Some(remainder) = remainder {
        // Only an excerpt was decoded, so the rest of the stored pod is put back as it was.
        let body = remainder.body(new.take()).map_err(body_error)?;
        vec![Write { key, condition, change: Change::Put(body) }]
    } else {
        // Store the object, reserve its new addresses and ports, and free those that it has lost.
        let mut writes = vec![put(request, key, condition, converted.as_ref().unwrap_or(&new))?];
        for allocation in &allocations {
            writes.push(put_new(allocation.key.clone(), &allocation.object)?);
        }
        let kept = (kinds::strategy(&request.kind).allocated_keys)(&new);
        let is_lost =
            |write: &Write| !kept.contains(&write.key) || injected(Bug::UpdateReleasesAllocations);
        writes.extend(release(request, view, old).filter(is_lost));
        writes
    };
    let first_charge = writes.len();
    if !removes {
        writes.extend(charges);
    }

    // Submit the command. After a refusal, the index of the write tells what has changed.
    let outcome = submit(request, view.revision(), writes).await?;
    // The client has asked for a value that another object has, so a retry would fail again.
    if let Err(refused) = &outcome
        && refused.refusal == Refusal::Exists
        && let Some(taken) = refused.write.checked_sub(1).and_then(|index| allocations.get(index))
        && !taken.random
    {
        return Err(invalid(&request.kind, &current.key.name, vec![taken.conflict.clone()]));
    }
    match outcome {
        Ok(_) if removes => {
            model::mark!("update-removed-last-finalizer");
            new["metadata"]["resourceVersion"] = current.revision.to_string().into();
            Ok(Some(Written::NotStored(new)))
        }
        Ok(objects) => {
            let stored = objects.into_iter().next().unwrap_or(current);
            Ok(Some(Written::Stored(conversion::written(request, stored).await?)))
        }
        Err(refused) if refused.is_object_missing() => {
            model::mark!("update-lost-race-with-deletion");
            Err(request.not_found())
        }
        // Only a quota changed, so even a conditional update may be retried.
        Err(refused) if refused.write >= first_charge && number < QUOTA_ATTEMPTS => Ok(None),
        Err(refused) if refused.write >= first_charge => Err(quota::contended()),
        // Another write has changed the object, or one of its allocations.
        Err(_) if conditional || number >= WRITE_ATTEMPTS => {
            model::mark!("update-lost-race-and-failed");
            Err(request.conflict(MODIFIED))
        }
        Err(_) => {
            model::mark!("update-lost-race-and-retries");
            Ok(None)
        }
    }
}

/// Returns the writes that remove `old` and release its allocations.
pub(super) fn remove(
    request: &ResourceRequest,
    view: &View,
    key: Key,
    condition: Condition,
    old: &Value,
) -> Vec<Write> {
    std::iter::once(Write { key, condition, change: Change::Delete })
        .chain(release(request, view, old))
        .collect()
}

/// Returns the write that stores `value` in its storage version. Fails with 413 if it is too large.
pub(super) fn put(
    request: &ResourceRequest,
    key: Key,
    condition: Condition,
    value: &Value,
) -> Result<Write, Status> {
    Ok(Write { key, condition, change: Change::Put(body(request, value)?) })
}

/// Encodes `value` for the log, in its storage version and with its facet.
fn body(request: &ResourceRequest, value: &Value) -> Result<Body, Status> {
    let stored = kinds::to_storage(&request.kind, value);
    // `submit` applies the limit of this client.
    Body::new(&stored, kinds::facet(&request.kind.resource, &stored)).map_err(body_error)
}

fn body_error(error: BodyError) -> Status {
    match error {
        BodyError::TooLarge(_) => {
            Status::new(413, Reason::RequestEntityTooLarge, error.to_string())
        }
        _ => Status::bad_request(error.to_string()),
    }
}

/// Returns the write that creates an object which a strategy has built.
fn put_new(key: Key, value: &Value) -> Result<Write, Status> {
    Ok(api::writes::create(&key.resource, value)?)
}

/// Returns the writes that free the allocations of `old`. It skips those that `view` lacks, because
/// deleting a missing object would make the log refuse the whole command.
fn release(request: &ResourceRequest, view: &View, old: &Value) -> impl Iterator<Item = Write> {
    let keys = (kinds::strategy(&request.kind).allocated_keys)(old)
        .into_iter()
        .filter(|key| view.get_key(key).is_some());
    keys.map(|key| Write { key, condition: Condition::Exists, change: Change::Delete })
}

fn already_exists(request: &ResourceRequest, value: &Value) -> Status {
    Status::already_exists(&request.kind.group, &request.kind.plural, metadata::text(value, "name"))
}
