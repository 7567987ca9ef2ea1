//! Decides whether a deletion removes an object or only marks it (Kubernetes' `BeforeDelete` and
//! `updateForGracefulDeletionAndFinalizers`). Delete, delete of a collection and eviction share it.
//!
//! An object is removed at once unless something must happen first: a finalizer's controller has
//! work to do, or a pod's containers get a grace period to stop. The object then gets a deletion
//! timestamp and stays. Repeating the deletion can shorten that period, but cannot raise it.
use crate::admission::{self, AdmissionChain};
use crate::attempt::Attempt;
use crate::http::request::Response;
use crate::request::options::{
    DeleteOptions, DeletionPropagation, FieldValidation, delete_options, revision,
};
use crate::resource::conversion::{self, Converter};
use crate::resource::{ResourceRequest, decode, metadata, object};
use crate::write::{commit, secrets};
use api::admission::request::Operation;
use api::kind::DeleteReturns;
use api::kinds;
use api::schema::structure::DELETE_OPTIONS;
use api::status::Status;
use model::command::{Condition, Write};
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::revision::Millis;
use serde_json::{Map, Value, json};
use std::sync::Arc;
use std::time::Duration;
use store::view::View;

const FOREGROUND: &str = "foregroundDeletion";
const ORPHAN: &str = "orphan";

/// What a deletion does to one object.
pub enum DeleteOutcome {
    /// The object is already being deleted, and the request changes nothing.
    Unchanged,
    /// The object stays, with a deletion timestamp, until its finalizers are removed and its grace
    /// period ends.
    Marked(Value),
    /// The writes that remove the object and release its allocations.
    Removed(Vec<Write>),
}

impl DeleteOutcome {
    /// Returns the writes that carry out the deletion.
    ///
    /// # Errors
    /// 413 if the marked object is too large.
    pub fn into_writes(
        self,
        request: &ResourceRequest,
        current: &Object,
    ) -> Result<Vec<Write>, Status> {
        Ok(match self {
            Self::Unchanged => Vec::new(),
            Self::Marked(value) => {
                vec![commit::put(
                    request,
                    current.key.clone(),
                    Condition::Revision(current.revision),
                    &value,
                )?]
            }
            Self::Removed(writes) => writes,
        })
    }
}

/// Reads the DeleteOptions from the body and the query.
///
/// # Errors
/// 400, 413 or 415 for the body, 422 for values out of range.
pub fn read_options(request: &ResourceRequest) -> Result<DeleteOptions, Status> {
    // Kubernetes also ignores unknown fields of options.
    let decoded = decode::message(&request.http, DELETE_OPTIONS, FieldValidation::Ignore)?;
    delete_options(&request.query, decoded.map(|decoded| decoded.value).as_ref())
}

/// Checks the preconditions of a deletion.
///
/// # Errors
/// 409 if the `uid` or `resourceVersion` of the options differs from the object's.
pub fn check_preconditions(
    request: &ResourceRequest,
    options: &DeleteOptions,
    current: &Object,
) -> Result<(), Status> {
    let kind = &request.kind;
    let conflict =
        |reason: String| Status::conflict(&kind.group, &kind.kind, &request.target.name, &reason);
    if let Some(uid) = options.uid.as_ref().filter(|uid| **uid != current.uid.to_string()) {
        model::mark!("deletion-met-recreated-object");
        return Err(conflict(format!(
            "the UID in the precondition ({uid}) does not match the UID in record ({}). The object \
             might have been deleted and then recreated",
            current.uid
        )));
    }
    if let Some(requested) = &options.revision
        && revision(requested)? != current.revision
    {
        return Err(conflict(format!(
            "the ResourceVersion in the precondition ({requested}) does not match the \
             ResourceVersion in record ({}). The object might have been modified",
            current.revision
        )));
    }
    Ok(())
}

/// Decides what the deletion of `current` does, and writes nothing. The caller can therefore join
/// the result with other writes in one command, as an eviction does with its disruption budget.
///
/// # Errors
/// The rejection of admission, 400 for an object with damaged metadata, and 409 if the kind's
/// definition has changed. A Secret that cannot be decrypted fails in a dry run, and if a webhook
/// or policy must see it.
pub async fn plan(
    request: &ResourceRequest,
    view: &View,
    options: &DeleteOptions,
    current: &Arc<Object>,
) -> Result<DeleteOutcome, Status> {
    let strategy = &kinds::strategy(&request.kind).delete;
    request.check_definition(view)?;

    // Decrypt and decode the object.
    let is_reviewed = || admission::is_dynamic(request, view, Operation::Delete);
    let current = &match request.state.config.keys.open(current) {
        // A Secret whose key is lost can still be deleted, unless a webhook or policy must see it.
        Err(_) if !options.dry_run && !is_reviewed() => current.clone(),
        opened => opened?,
    };
    // Only metadata changes, so an object with a conversion webhook keeps its stored version.
    // Admission converts it for the webhooks and policies that need another.
    let old = match Converter::of(request) {
        Some(converter) => converter.stored_value(current),
        None => object::value(request, current),
    };

    // Admission may refuse the deletion. There is no new object that it could change.
    if request.target.subresource == "eviction" {
        // An eviction is the creation of an Eviction, which webhooks have seen already.
        let attempt = Attempt::new(request, view, Operation::Create, options.dry_run, Some(&old));
        AdmissionChain::new(attempt).validate_with_plugins(&old)?;
    } else {
        let attempt = Attempt::new(request, view, Operation::Delete, options.dry_run, Some(&old));
        let admission = AdmissionChain::new(attempt);
        admission.mutate(&mut Value::Null).await?;
        admission.validate(&old).await?;
    }

    // Add the finalizers of the kind and of the propagation policy. They come before the decision,
    // because they block the removal like any other. A kind's default policy does not replace one
    // that the object already has as a finalizer.
    let mut new = old.clone();
    strategy.add_finalizer(&mut new);
    let meta = metadata::fields_mut(&request.kind, &mut new)?;
    let orphans = strategy.orphans_by_default && !has_propagation_finalizer(meta);
    set_propagation_finalizer(
        meta,
        options.propagation.or(orphans.then_some(DeletionPropagation::Orphan)),
    );

    // Remove the object at once if it has nothing to wait for. `is_blocked` finds the finalizers
    // that a kind keeps outside its metadata, as a Namespace does.
    let has_finalizers =
        meta.get("finalizers").and_then(Value::as_array).is_some_and(|list| !list.is_empty());
    let blocked =
        (has_finalizers || (strategy.is_blocked)(&old)) && !injected(Bug::FinalizersIgnored);
    let grace_seconds =
        strategy.grace_seconds.map_or(0, |seconds| seconds(&old, options.grace_seconds));
    if grace_seconds == 0 && !blocked {
        let condition = if injected(Bug::DeleteConflictIgnored) {
            Condition::Exists
        } else {
            Condition::Revision(current.revision)
        };
        return Ok(DeleteOutcome::Removed(commit::remove(
            request,
            view,
            current.key.clone(),
            condition,
            &old,
        )));
    }

    // Otherwise mark it. An object that is marked already keeps its deadline, unless this request
    // names a shorter grace period, as with `kubectl delete --now` for a terminating pod.
    let now = request.state.member().now();
    if let Some(deadline) = Millis::parse(metadata::text(&old, "deletionTimestamp")) {
        let seconds = old["metadata"]["deletionGracePeriodSeconds"].as_u64().unwrap_or(0);
        if grace_seconds < seconds && (options.grace_seconds.is_some() || grace_seconds == 0) {
            model::mark!("deletion-grace-period-shortened");
            GracePeriod { deadline, seconds }.shortened(grace_seconds, now).write(meta);
        }
    } else {
        let deadline = now + Duration::from_secs(grace_seconds);
        GracePeriod { deadline, seconds: grace_seconds }.write(meta);
        if meta.contains_key("generation") {
            metadata::increment_generation(&old, &mut new);
        }
        (strategy.mark_terminating)(&mut new, now);
    }
    Ok(if new == old { DeleteOutcome::Unchanged } else { DeleteOutcome::Marked(new) })
}

/// The time that a marked object has left.
struct GracePeriod {
    deadline: Millis,
    seconds: u64,
}

impl GracePeriod {
    /// Returns a period of fewer `seconds` with the same beginning. If that is over already, it
    /// ends `now` and keeps one second, because zero would say that the node has stopped the pod.
    fn shortened(self, seconds: u64, now: Millis) -> Self {
        let deadline = self.deadline - Duration::from_secs(self.seconds - seconds);
        if deadline < now {
            return Self { deadline: now.min(self.deadline), seconds: seconds.min(1) };
        }
        Self { deadline, seconds }
    }

    /// Puts the period into an object's metadata.
    fn write(self, meta: &mut Map<String, Value>) {
        meta.insert("deletionTimestamp".into(), self.deadline.rfc3339().into());
        meta.insert("deletionGracePeriodSeconds".into(), self.seconds.into());
    }
}

fn has_propagation_finalizer(meta: &Map<String, Value>) -> bool {
    let mut list = meta.get("finalizers").and_then(Value::as_array).into_iter().flatten();
    list.any(|finalizer| *finalizer == FOREGROUND || *finalizer == ORPHAN)
}

/// Records the propagation policy as a finalizer, which the garbage collector removes when it is
/// done.
fn set_propagation_finalizer(
    meta: &mut Map<String, Value>,
    propagation: Option<DeletionPropagation>,
) {
    let Some(propagation) = propagation else { return };
    let mut list: Vec<Value> =
        meta.get("finalizers").and_then(Value::as_array).cloned().unwrap_or_default();
    list.retain(|finalizer| *finalizer != FOREGROUND && *finalizer != ORPHAN);
    match propagation {
        DeletionPropagation::Background => {}
        DeletionPropagation::Foreground => list.push(FOREGROUND.into()),
        DeletionPropagation::Orphan => list.push(ORPHAN.into()),
    }
    if list.is_empty() {
        meta.remove("finalizers");
    } else {
        meta.insert("finalizers".into(), list.into());
    }
}

/// Returns the HTTP status code for a deletion that has only begun.
pub(super) fn pending_code(options: &DeleteOptions) -> u16 {
    if options.accepts { 202 } else { 200 }
}

/// Responds to a deletion with the object. If the object was removed, and its kind does not return
/// removed objects, the response is a Status of success instead.
pub(super) async fn respond(
    request: &ResourceRequest,
    options: &DeleteOptions,
    object: &Arc<Object>,
    removed: bool,
) -> Result<Response, Status> {
    if !removed {
        let object = conversion::written(request, secrets::shown(&request.state, object)).await?;
        return object::respond(request, pending_code(options), &object);
    }
    if request.kind.delete_returns == DeleteReturns::Object {
        return object::respond(request, 200, object);
    }
    let mut details = json!({
        "name": request.target.name, "kind": &*request.kind.plural, "uid": object.uid.to_string(),
    });
    if !request.kind.group.is_empty() {
        details["group"] = (*request.kind.group).into();
    }
    let status = json!({
        "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success",
        "details": details,
    });
    object::respond_unconverted(request.format, 200, &status)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shorter_grace_period_never_moves_the_deadline_later() {
        for (seconds, now, expected) in [(90, 50, (90, 90)), (20, 50, (50, 1)), (0, 200, (100, 0))]
        {
            let first = GracePeriod { deadline: Millis(100_000), seconds: 100 };
            let second = first.shortened(seconds, Millis(now * 1_000));
            assert_eq!((second.deadline.0 / 1_000, second.seconds), expected);
        }
    }
}
