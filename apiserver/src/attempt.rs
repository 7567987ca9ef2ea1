//! One attempt of a write, and the steps that the `Strategy` of its kind defines.
//!
//! A write decides on one view, and tries again on a newer one if the log refuses its command. An
//! `Attempt` holds what one such try knows. The write path runs the strategy's steps through it,
//! and admission uses it too: a plug-in gets the same input as a strategy, and the result of a
//! webhook must be reset as the client's object was.
use crate::authorization;
use crate::resource::{ResourceRequest, metadata};
use api::admission::request::{AdmissionRequest, Operation};
use api::authorization::AuthorizationAttributes;
use api::kinds;
use api::kinds::core::service::allocation::depends_on_addresses;
use api::kinds::strategy::Allocation;
use api::status::{Cause, Status};
use api::validation::errors::RuleSet;
use serde_json::Value;
use store::view::View;

/// A request, together with the view and the stored object on which it now decides.
#[derive(Clone, Copy)]
pub(crate) struct Attempt<'a> {
    pub request: &'a ResourceRequest,
    pub view: &'a View,
    pub operation: Operation,
    /// Whether the request, or the transaction to which it belongs, is a dry run.
    pub dry_run: bool,
    /// The stored object; `None` for a new one.
    pub old: Option<&'a Value>,
}

impl<'a> Attempt<'a> {
    /// Describes an attempt. `dry_run` is the option of the request itself.
    #[must_use]
    pub(crate) fn new(
        request: &'a ResourceRequest,
        view: &'a View,
        operation: Operation,
        dry_run: bool,
        old: Option<&'a Value>,
    ) -> Self {
        let dry_run = dry_run || request.draft.as_ref().is_some_and(|draft| draft.is_dry_run);
        Self { request, view, operation, dry_run, old }
    }

    /// Undoes the changes to `object` that the request may not make, and sets the defaults.
    ///
    /// # Errors
    /// 400 for metadata of the wrong type, 422 for a new finalizer of a deleted object.
    pub(crate) fn reset(&self, object: &mut Value) -> Result<(), Status> {
        let kind = &self.request.kind;
        let subresource = self.request.target.subresource.as_str();
        match self.old {
            // A subresource such as `/status` takes only its own fields from the request. For
            // `/scale`, the caller has already put the replicas into a copy of the stored object.
            Some(old) if !matches!(subresource, "" | "scale") => {
                *object = self.merge_subresource(old, object);
            }
            Some(old) => {
                metadata::keep_server_fields(kind, old, object)?;
                self.run(kinds::strategy(kind).reset_fields, object);
                metadata::check_no_new_finalizers(kind, old, object)?;
            }
            None => {
                metadata::reset_for_create(kind, object)?;
                self.run(kinds::strategy(kind).reset_fields, object);
            }
        }
        kinds::default(kind, object);
        Ok(())
    }

    /// Lets the kind complete an object that has passed mutating admission (Kubernetes'
    /// `PrepareForCreate` and `PrepareForUpdate`).
    ///
    /// # Errors
    /// The refusal of the kind's strategy.
    pub(crate) fn prepare(&self, object: &mut Value) -> Result<(), Status> {
        self.run(kinds::strategy(&self.request.kind).prepare, object)
    }

    /// Fills in the addresses and ports of a valid object, and returns those that are new. Nothing
    /// is reserved yet: the object's command does that.
    ///
    /// # Errors
    /// If a requested value cannot be used, or no value is free.
    pub(crate) fn allocate(&self, object: &mut Value) -> Result<Vec<Allocation>, Status> {
        let Some(allocate) = kinds::strategy(&self.request.kind).allocate else {
            return Ok(Vec::new());
        };
        let allocated = self.run(|input, object| allocate(input, object, rt::random), object);
        let is_check = self.request.state.config.rules == RuleSet::Kubernetes;
        match allocated {
            // The cluster for which the object is checked may have other ranges, or IPv6.
            Err(error)
                if is_check
                    && !error.causes.is_empty()
                    && error.causes.iter().all(depends_on_addresses) =>
            {
                for Cause { field, .. } in &error.causes {
                    let warning =
                        format!("{field}: is valid only if the cluster's ranges allow it");
                    self.request.origin.admission.warn(&warning);
                }
                Ok(Vec::new())
            }
            // A refused reservation would tell a reader what another namespace's Service has.
            Ok(_) if self.request.draft.as_ref().is_some_and(|draft| draft.is_untried()) => {
                Ok(Vec::new())
            }
            allocated => allocated,
        }
    }

    /// Runs one step that changes the object, such as a function of its strategy.
    pub(crate) fn run<T>(
        &self,
        step: impl FnOnce(&AdmissionRequest<'_>, &mut Value) -> T,
        object: &mut Value,
    ) -> T {
        let name = self.name(object).to_owned();
        self.with_request(&name, |input| step(input, object))
    }

    /// Returns `old` with the fields of `requested` that the request's subresource may change.
    fn merge_subresource(&self, old: &Value, requested: &Value) -> Value {
        let ResourceRequest { kind, target, .. } = self.request;
        let strategy = kinds::strategy(kind).subresource(&target.subresource);
        let mut new = old.clone();
        self.run(|input, new| (strategy.copy_fields)(input, requested, new), &mut new);
        copy_metadata(&mut new, requested, strategy.metadata);
        (strategy.reset_fields)(old, &mut new);
        new
    }

    /// Returns the object's name: that of the URL, or for a collection's URL that in the object.
    pub(crate) fn name<'b>(&'b self, object: &'b Value) -> &'b str {
        let in_url = self.request.target.name.as_str();
        if in_url.is_empty() { metadata::text(self.old.unwrap_or(object), "name") } else { in_url }
    }

    /// Calls `step` with the attempt in the form that the pure functions of `api` take.
    pub(crate) fn with_request<T>(
        &self,
        name: &str,
        step: impl FnOnce(&AdmissionRequest<'_>) -> T,
    ) -> T {
        let request = self.request;
        let authorize = |attributes: &AuthorizationAttributes<'_>| {
            let view = request.view_of_rights(self.view);
            authorization::authorize_at(&request.state, &view, &request.user, attributes).is_ok()
        };
        step(&AdmissionRequest {
            operation: self.operation,
            kind: &request.kind,
            subresource: &request.target.subresource,
            namespace: &request.target.namespace,
            name,
            user: &request.user,
            from_loopback: request.http.from.is_some_and(|from| from.to_canonical().is_loopback()),
            now: request.state.member().now(),
            dry_run: self.dry_run,
            old: self.old,
            cluster: self.view,
            may: &authorize,
        })
    }
}

/// Copies these maps or lists of the metadata from `new`; removes those that `new` lacks.
fn copy_metadata(object: &mut Value, new: &Value, fields: &[&str]) {
    let Some(meta) = object.get_mut("metadata").and_then(Value::as_object_mut) else { return };
    for field in fields {
        let requested = new.get("metadata").and_then(|meta| meta.get(*field));
        match requested.filter(|requested| requested.is_object() || requested.is_array()) {
            Some(requested) => meta.insert((*field).into(), requested.clone()),
            None => meta.remove(*field),
        };
    }
}
