//! The admission chain. Every write passes the plug-ins twice: the mutating pass may change the
//! object, and the validating pass sees the final, valid object. Most plug-ins are in
//! `api::admission`; those here parse certificates or may read the log. Webhooks run at the end of
//! each pass (`dynamic`).
pub(crate) mod cache;
pub(crate) mod certificates;
mod dynamic;
pub(crate) mod namespace_lifecycle;
pub mod node_restriction;
mod options;
mod patch;
pub(crate) mod question;
mod review;
mod webhook;

use crate::authorization;
use crate::encoding::scale;
use crate::limits::WEBHOOK_WRITE_ATTEMPTS;
use crate::request::metadata;
use crate::request::resource::{MODIFIED, ResourceRequest};
use api::admission::attributes::Attributes;
use api::admission::configuration::{Configuration, Pass};
use api::admission::matching::{Action, Labels, Target};
use api::admission::request::{AdmissionRequest, Operation, Plugin};
use api::admission::{
    cloud_node, default_ingress_class, default_storage_class, default_toleration_seconds,
    deny_service_external_ips, limit_ranger, persistent_volume_claim_resize, pod_security,
    pod_topology_labels, priority, runtime_class, service_account,
    storage_object_in_use_protection, taint_nodes_by_condition,
};
use api::authorization::AuthorizationAttributes;
use api::kinds;
use api::status::Status;
use cache::Loaded;
use dynamic::{DynamicAdmission, Mutations};
use serde_json::Value;
use std::borrow::Cow;
use std::sync::{Arc, OnceLock};
use store::view::View;

/// The plug-ins that Kubernetes 1.35 enables, in its order (`kubeapiserver/options/plugins.go`),
/// and four more: DenyServiceExternalIPs, PodNodeSelector, PodTolerationRestriction and
/// NodeRestriction. The last comes early so that it sees an object before any plug-in changes it.
/// ResourceQuota runs last and is not listed, because its charges are part of the command
/// (`write/quota.rs`).
const ORDER: &[&Plugin] = &[
    &namespace_lifecycle::PLUGIN,
    &node_restriction::PLUGIN,
    &limit_ranger::PLUGIN,
    &service_account::PLUGIN,
    &taint_nodes_by_condition::PLUGIN,
    &cloud_node::PLUGIN,
    &pod_security::PLUGIN,
    &api::admission::pod_node_selector::PLUGIN,
    &priority::PLUGIN,
    &default_toleration_seconds::PLUGIN,
    &api::admission::pod_toleration_restriction::PLUGIN,
    &default_storage_class::PLUGIN,
    &storage_object_in_use_protection::PLUGIN,
    &persistent_volume_claim_resize::PLUGIN,
    &runtime_class::PLUGIN,
    &certificates::APPROVAL,
    &certificates::SIGNING,
    &certificates::SUBJECT,
    &default_ingress_class::PLUGIN,
    &deny_service_external_ips::PLUGIN,
    &api::admission::ingress::PLUGIN,
    &pod_topology_labels::PLUGIN,
];

/// The plug-ins that `ServerConfig::disabled_plugins` may name.
pub fn plugin_names() -> impl Iterator<Item = &'static str> {
    ORDER.iter().map(|plugin| plugin.name)
}

/// Runs both passes for one attempt of a request, and builds the `AdmissionRequest` for the
/// plug-ins and for the kind's strategy.
pub(crate) struct AdmissionChain<'a> {
    pub request: &'a ResourceRequest,
    pub view: &'a View,
    pub operation: Operation,
    pub dry_run: bool,
    /// The stored object; `None` for a new one.
    pub old: Option<&'a Value>,
    plugins: Cow<'static, [&'static Plugin]>,
    /// The webhooks and policies, if a rule of theirs covers the request.
    loaded: OnceLock<Option<Arc<Loaded>>>,
}

impl<'a> AdmissionChain<'a> {
    /// The chain for an update of `old`, or for a create if there is none.
    #[must_use]
    pub fn new(
        request: &'a ResourceRequest,
        view: &'a View,
        dry_run: bool,
        old: Option<&'a Value>,
    ) -> Self {
        let operation = if old.is_some() { Operation::Update } else { Operation::Create };
        Self::of(request, view, operation, dry_run, old)
    }

    #[must_use]
    pub fn of(
        request: &'a ResourceRequest,
        view: &'a View,
        operation: Operation,
        dry_run: bool,
        old: Option<&'a Value>,
    ) -> Self {
        let dry_run = dry_run || request.draft.as_ref().is_some_and(|draft| draft.is_dry_run);
        let mut plugins = Cow::Borrowed(ORDER);
        for name in &request.state.config.disabled_plugins {
            plugins.to_mut().retain(|plugin| plugin.name != name);
        }
        Self { request, view, operation, dry_run, old, plugins, loaded: OnceLock::new() }
    }

    /// Undoes the changes to `object` that the request may not make, and sets the defaults.
    ///
    /// # Errors
    /// 400 for metadata of the wrong type, 422 for a new finalizer of a deleted object.
    pub(crate) fn reset(&self, object: &mut Value) -> Result<(), Status> {
        let kind = &self.request.kind;
        let subresource = self.request.target.subresource.as_str();
        match self.old {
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

    /// Runs the mutating pass. Returns the names of the webhooks that changed the object. For a
    /// deletion, `object` is null.
    ///
    /// # Errors
    /// The first rejection. That of a webhook names it.
    pub(crate) async fn mutate(&self, object: &mut Value) -> Result<Vec<String>, Status> {
        self.mutate_with_plugins(object)?;
        match self.applicable(|configuration| &configuration.mutating, object) {
            Some(loaded) => Box::pin(self.mutate_dynamically(loaded, object)).await,
            None => Ok(Vec::new()),
        }
    }

    /// Runs the validating pass and returns the warnings of the plug-ins; those of webhooks are in
    /// the request's `AdmissionRecord`. For a deletion, `object` is the stored object.
    ///
    /// # Errors
    /// The first rejection. That of a webhook names it.
    pub(crate) async fn validate(&self, object: &Value) -> Result<Vec<String>, Status> {
        let has_plugins = self.stores_object() || self.operation == Operation::Delete;
        let warnings = if has_plugins { self.validate_with_plugins(object)? } else { Vec::new() };
        if let Some(loaded) = self.applicable(|configuration| &configuration.validating, object) {
            Box::pin(self.validate_dynamically(loaded, object)).await?;
        }
        Ok(warnings)
    }

    /// The part of `validate` that needs no webhook or policy.
    ///
    /// # Errors
    /// The first plug-in's rejection.
    pub(crate) fn validate_with_plugins(&self, object: &Value) -> Result<Vec<String>, Status> {
        let response = self.with_request(self.name(object), |admission| {
            api::admission::validate(&self.plugins, admission, object)
        });
        Ok(response?.warnings)
    }

    /// Whether a rule of a webhook or a policy covers this kind of request.
    pub(crate) fn is_dynamic(&self) -> bool {
        self.loaded().is_some()
    }

    /// Runs one step that changes the object, such as a function of its strategy.
    pub fn run<T>(
        &self,
        step: impl FnOnce(&AdmissionRequest<'_>, &mut Value) -> T,
        object: &mut Value,
    ) -> T {
        let name = self.name(object).to_owned();
        self.with_request(&name, |admission| step(admission, object))
    }

    fn mutate_with_plugins(&self, object: &mut Value) -> Result<(), Status> {
        if !self.stores_object() {
            return Ok(());
        }
        self.run(
            |admission, object| api::admission::admit(&self.plugins, admission, object),
            object,
        )
    }

    /// After a change, the plug-ins run again, and so do the webhooks that ask for it.
    async fn mutate_dynamically(
        &self,
        loaded: &Loaded,
        object: &mut Value,
    ) -> Result<Vec<String>, Status> {
        let dynamic = DynamicAdmission::new(self.request, self.view, loaded);
        let mut mutations = Mutations::default();
        let mut attributes = self.attributes(object)?;
        if dynamic.mutate(&mut attributes, &mut mutations).await? {
            self.adopt(attributes.object.clone(), object)?;
            self.mutate_with_plugins(object)?;

            let shown = self.shown(object);
            if shown != attributes.object {
                mutations.outdate();
            }
            attributes.object = shown;
            mutations.round += 1;
            if dynamic.mutate(&mut attributes, &mut mutations).await? {
                self.adopt(attributes.object, object)?;
            }
        }
        self.request.origin.admission.set_changed_by(mutations.changed_by.clone());
        Ok(mutations.changed_by)
    }

    async fn validate_dynamically(&self, loaded: &Loaded, object: &Value) -> Result<(), Status> {
        let dynamic = DynamicAdmission::new(self.request, self.view, loaded);
        dynamic.validate(&self.attributes(object)?).await
    }

    fn loaded(&self) -> Option<&Loaded> {
        if self.request.draft.as_ref().is_some_and(|draft| draft.is_forecast) {
            return None;
        }
        let load = || self.request.state.admission.covering(self.view, self.action());
        self.loaded.get_or_init(load).as_deref()
    }

    /// The webhooks and policies, if one of `pass` may apply. It copies no object.
    fn applicable(&self, pass: fn(&Configuration) -> &Pass, object: &Value) -> Option<&Loaded> {
        let loaded = self.loaded()?;
        let target = Target {
            action: self.action(),
            namespace: &self.request.target.namespace,
            name: self.name(object),
            labels: Labels::Object(object),
            old_labels: self.old.map_or(Labels::None, Labels::Object),
        };
        // A Scale does not have the labels of its object.
        let applies =
            self.is_scale() || pass(&loaded.configuration).could_apply(&target, self.view);
        applies.then_some(loaded)
    }

    fn action(&self) -> Action<'_> {
        let ResourceRequest { kind, target, .. } = self.request;
        Action { operation: self.operation, kind, subresource: &target.subresource }
    }

    fn attributes(&self, object: &Value) -> Result<Attributes, Status> {
        let ResourceRequest { kind, target, user, .. } = self.request;
        let is_deletion = self.operation == Operation::Delete;
        Ok(Attributes {
            operation: self.operation,
            request_kind: kind.clone(),
            kind: kind.clone(),
            subresource: target.subresource.clone(),
            namespace: target.namespace.clone(),
            name: self.name(object).to_owned(),
            user: user.clone(),
            dry_run: self.dry_run,
            options: options::of(self.request, self.operation, self.dry_run)?,
            object: if is_deletion { Value::Null } else { self.shown(object) },
            old_object: self.old.map_or(Value::Null, |old| self.shown(old)),
        })
    }

    /// `object` as webhooks and policies see it.
    fn shown(&self, object: &Value) -> Value {
        if self.is_scale() { scale::to_scale(self.request, object) } else { object.clone() }
    }

    /// The reverse of `shown`. A webhook can change no more than the client can.
    fn adopt(&self, shown: Value, object: &mut Value) -> Result<(), Status> {
        *object = if self.is_scale() {
            scale::with_replicas(self.request, object, &shown)?
        } else {
            shown
        };
        if self.stores_object() { self.reset(object) } else { Ok(()) }
    }

    fn is_scale(&self) -> bool {
        self.request.target.subresource == "scale"
    }

    /// False for a deletion, and for a body such as an Eviction or the options of an exec.
    fn stores_object(&self) -> bool {
        let ResourceRequest { kind, target, .. } = self.request;
        match self.operation {
            Operation::Create => target.subresource.is_empty() && kind.stored(),
            Operation::Update => true,
            Operation::Delete | Operation::Connect => false,
        }
    }

    /// Returns `old` with the fields of `requested` that the request's subresource may change.
    fn merge_subresource(&self, old: &Value, requested: &Value) -> Value {
        let ResourceRequest { kind, target, .. } = self.request;
        let strategy = kinds::strategy(kind).subresource(&target.subresource);
        let mut new = old.clone();
        self.run(|admission, new| (strategy.copy_fields)(admission, requested, new), &mut new);
        copy_metadata(&mut new, requested, strategy.metadata);
        (strategy.reset_fields)(old, &mut new);
        new
    }

    fn name<'b>(&'b self, object: &'b Value) -> &'b str {
        let in_url = self.request.target.name.as_str();
        if in_url.is_empty() { metadata::text(self.old.unwrap_or(object), "name") } else { in_url }
    }

    fn with_request<T>(&self, name: &str, step: impl FnOnce(&AdmissionRequest<'_>) -> T) -> T {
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

/// Runs webhooks and policies on a body that is not stored: a Binding, an Eviction, a TokenRequest
/// or a review.
///
/// # Errors
/// Their refusal.
pub(crate) async fn admit_body(
    request: &ResourceRequest,
    dry_run: bool,
    body: &mut Value,
) -> Result<(), Status> {
    let view = request.state.member().view();
    let chain = AdmissionChain::new(request, &view, dry_run, None);
    if !chain.is_dynamic() {
        return Ok(());
    }
    // Clients may leave these fields out, and webhooks need them to decode the body.
    if let Some(kind) = request.kind.subresource(&request.target.subresource) {
        let separator = if kind.group.is_empty() { "" } else { "/" };
        body["apiVersion"] = format!("{}{separator}{}", kind.group, kind.version).into();
        body["kind"] = (*kind.kind).into();
    } else {
        metadata::check_type_meta(&request.kind, body)?;
    }
    metadata::set_namespace(request, body)?;

    chain.mutate(body).await?;
    chain.validate(body).await.map(drop)
}

/// Limits how often one request asks its webhooks again after conflicts. `attempt` counts from 1.
///
/// # Errors
/// 409 if there were too many attempts.
pub(crate) fn check_attempt(request: &ResourceRequest, attempt: usize) -> Result<(), Status> {
    if attempt > WEBHOOK_WRITE_ATTEMPTS && request.origin.admission.webhook_called() {
        return Err(request.conflict(MODIFIED));
    }
    Ok(())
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
