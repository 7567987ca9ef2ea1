//! The last step of a write. The object, its allocations and its quota charges form one command, so
//! all are stored or none.
use crate::admission::AdmissionChain;
use crate::encoding::object;
use crate::extension::conversion;
use crate::http::request::Response;
use crate::limits::{DRAW_ATTEMPTS, QUOTA_ATTEMPTS, WRITE_ATTEMPTS};
use crate::request::metadata;
use crate::request::resource::{MODIFIED, ResourceRequest};
use crate::write::quota;
use crate::write::submit::submit;
use api::kinds;
use api::kinds::excerpt::PodRemainder;
use api::kinds::strategy::Allocation;
use api::status::Status;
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
    Stored(Arc<Object>),
    /// The result of a dry run, or the last state of an object that the update removed.
    NotStored(Value),
}

impl Written {
    pub(super) fn respond(&self, request: &ResourceRequest, code: u16) -> Result<Response, Status> {
        match self {
            Self::Stored(stored) => object::respond(request, code, stored),
            Self::NotStored(value) => object::respond_value(request, code, value),
        }
    }

    /// The object in the version of the request.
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

/// Stores a new object, and retries conflicts on quotas. Returns `None` if a random allocation is
/// taken, and must be drawn again.
pub(super) async fn create(
    request: &ResourceRequest,
    mut view: Arc<View>,
    new: NewObject,
) -> Result<Option<Arc<Object>>, Status> {
    let NewObject { ref value, identity, allocations, draws } = new;
    let strategy = kinds::strategy(&request.kind);
    let mut quota_conflicts = 0;
    loop {
        let charges = match quota::charges(request, &view, None, value) {
            Err(_)
                if quota_conflicts < QUOTA_ATTEMPTS && quota::recount(request, &view).await? =>
            {
                quota_conflicts += 1;
                view = request.newest_view().await?;
                continue;
            }
            charges => charges?,
        };
        let (charges, late_charges) = quota::split(charges);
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
        let Some(index) = refused.write.checked_sub(1) else {
            return Err(already_exists(request, value));
        };
        let may_retry = refused.refusal == Refusal::Exists && draws < DRAW_ATTEMPTS;
        match allocations.get(index) {
            Some(allocation) if allocation.random && may_retry => return Ok(None),
            Some(allocation) => {
                return Err(invalid(&request.kind, name, vec![allocation.conflict.clone()]));
            }
            // Another request charged the quota or created one of the initial objects.
            None if quota_conflicts < QUOTA_ATTEMPTS => {
                quota_conflicts += 1;
                view = request.newest_view().await?;
            }
            None => return Err(quota::contended()),
        }
    }
}

/// One attempt of an update, and the state that it read.
pub(super) struct UpdateAttempt<'a> {
    /// Counts from 1.
    pub number: usize,
    /// The client named a `resourceVersion`, so a conflict on the object is not retried.
    pub conditional: bool,
    pub dry_run: bool,
    pub view: &'a View,
    pub current: Arc<Object>,
    /// `current`, decoded and defaulted.
    pub old: &'a Value,
    /// Set if `old` and the new object are excerpts.
    pub remainder: Option<PodRemainder<'a>>,
    /// Those that `old` does not have.
    pub allocations: Vec<Allocation>,
}

/// Replaces the object if it is unchanged since it was read; removes it if `new` lacks the last
/// finalizer of a deleted object. Returns `None` if the caller must read the object again and
/// retry.
pub(super) async fn update(
    request: &ResourceRequest,
    attempt: UpdateAttempt<'_>,
    mut new: Value,
) -> Result<Option<Written>, Status> {
    let UpdateAttempt { number, conditional, dry_run, view, current, old, remainder, allocations } =
        attempt;
    let charges = quota::charges(request, view, Some(old), &new)?;
    let removes = metadata::can_be_removed(&request.kind, &new);
    let storable = if removes { None } else { conversion::to_storage(request, &new).await? };
    if dry_run {
        return Ok(Some(Written::NotStored(new)));
    }
    let key = current.key.clone();
    let condition = if injected(Bug::PatchConflictIgnored) {
        Condition::Exists
    } else {
        Condition::Revision(current.revision)
    };
    let mut writes = if removes {
        remove(request, view, key, condition, old)
    } else if let Some(remainder) = remainder {
        let body = remainder.body(new.take()).map_err(body_error)?;
        vec![Write { key, condition, change: Change::Put(body) }]
    } else {
        let mut writes = vec![put(request, key, condition, storable.as_ref().unwrap_or(&new))?];
        for allocation in allocations {
            writes.push(put_new(allocation.key, &allocation.object)?);
        }
        let kept = (kinds::strategy(&request.kind).allocated_keys)(&new);
        writes.extend(release(request, view, old).filter(|write| !kept.contains(&write.key)));
        writes
    };
    let first_charge = writes.len();
    if !removes {
        writes.extend(charges);
    }
    match submit(request, view.revision(), writes).await? {
        Ok(_) if removes => {
            new["metadata"]["resourceVersion"] = current.revision.to_string().into();
            Ok(Some(Written::NotStored(new)))
        }
        Ok(objects) => {
            let stored = objects.into_iter().next().unwrap_or(current);
            Ok(Some(Written::Stored(conversion::written(request, stored).await?)))
        }
        Err(refused) if refused.write == 0 && refused.refusal == Refusal::NotFound => {
            Err(request.not_found())
        }
        // Only a quota changed, so even a conditional update may be retried.
        Err(refused) if refused.write >= first_charge && number < QUOTA_ATTEMPTS => Ok(None),
        Err(refused) if refused.write >= first_charge => Err(quota::contended()),
        Err(_) if conditional || number >= WRITE_ATTEMPTS => Err(request.conflict(MODIFIED)),
        Err(_) => Ok(None),
    }
}

/// The writes that remove `old` and release its allocations.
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

/// The write that stores `value` in its storage version. Fails with 413 if it is too large.
pub(super) fn put(
    request: &ResourceRequest,
    key: Key,
    condition: Condition,
    value: &Value,
) -> Result<Write, Status> {
    Ok(Write { key, condition, change: Change::Put(body(request, value)?) })
}

fn body(request: &ResourceRequest, value: &Value) -> Result<Body, Status> {
    let stored = kinds::to_storage(&request.kind, value);
    // `submit` applies the limit of this client.
    Body::new(&stored, kinds::facet(&request.kind.resource, &stored)).map_err(body_error)
}

fn body_error(error: BodyError) -> Status {
    match error {
        BodyError::TooLarge(_) => Status::new(413, "RequestEntityTooLarge", error.to_string()),
        _ => Status::bad_request(error.to_string()),
    }
}

/// The write that creates an object which a strategy built.
fn put_new(key: Key, value: &Value) -> Result<Write, Status> {
    Ok(api::writes::create(&key.resource, value)?)
}

/// Fills in the addresses and ports of a valid object.
pub(super) fn allocate(
    admission: &AdmissionChain<'_>,
    value: &mut Value,
) -> Result<Vec<Allocation>, Status> {
    let Some(allocate) = kinds::strategy(&admission.request.kind).allocate else {
        return Ok(Vec::new());
    };
    admission.run(|admission, value| allocate(admission, value, rt::random), value)
}

fn release(request: &ResourceRequest, view: &View, old: &Value) -> impl Iterator<Item = Write> {
    let keys = (kinds::strategy(&request.kind).allocated_keys)(old)
        .into_iter()
        .filter(|key| view.get_key(key).is_some());
    keys.map(|key| Write { key, condition: Condition::Exists, change: Change::Delete })
}

fn already_exists(request: &ResourceRequest, value: &Value) -> Status {
    Status::already_exists(&request.kind.group, &request.kind.plural, metadata::text(value, "name"))
}
