//! The admission chain, which lets plug-ins, policies and webhooks change or refuse a request.
//!
//! A write passes the chain twice. The mutating pass may change the object, and the validating pass
//! sees the final, valid object. The module `write` runs its other steps before, between and after
//! the two. Each pass runs the built-in plug-ins first, and then the policies and webhooks, which
//! are called *dynamic* admission because objects in the cluster configure them. Most plug-ins are
//! in `api::admission`; those here parse certificates or may read the log.
//!
//! These rules must stay true:
//! - A policy or webhook can change no more than the client can, so its result is reset as the
//!   client's object was.
//! - Both passes of an attempt use the same policies and webhooks: those of the attempt's view.
//! - If no policy or webhook can apply to a request, the chain does not copy its object.
pub(crate) mod certificates;
mod dynamic;
pub(crate) mod lookups;
pub(crate) mod namespace_lifecycle;
pub mod node_restriction;
mod options;
mod patch;

use crate::attempt::Attempt;
use crate::extension::admission::cache::Loaded;
use crate::limits::WEBHOOK_WRITE_ATTEMPTS;
use crate::resource::{MODIFIED, ResourceRequest, metadata, scale};
use api::admission::attributes::Attributes;
use api::admission::configuration::{Configuration, Pass};
use api::admission::matching::{Action, Labels, Target};
use api::admission::request::{Operation, Plugin};
use api::admission::{
    cloud_node, default_ingress_class, default_storage_class, default_toleration_seconds,
    deny_service_external_ips, limit_ranger, persistent_volume_claim_resize, pod_security,
    pod_topology_labels, priority, runtime_class, service_account,
    storage_object_in_use_protection, taint_nodes_by_condition,
};
use api::status::Status;
use dynamic::{DynamicAdmission, Mutations};
use serde_json::Value;
use std::borrow::Cow;
use std::sync::{Arc, OnceLock};
use store::view::View;

/// The plug-ins that Kubernetes 1.35 enables, in its order (`kubeapiserver/options/plugins.go`),
/// and some more, such as DenyServiceExternalIPs, PodNodeSelector, PodTolerationRestriction and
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
    &priority::LIMITED_SCOPES,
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
    &api::admission::approval::PLUGIN,
];

/// The plug-ins that `ServerConfig::disabled_plugins` may name.
pub fn plugin_names() -> impl Iterator<Item = &'static str> {
    ORDER.iter().map(|plugin| plugin.name)
}

/// Runs both passes of admission for one attempt of a request.
pub(crate) struct AdmissionChain<'a> {
    attempt: Attempt<'a>,
    /// The plug-ins that run, in their order.
    plugins: Cow<'static, [&'static Plugin]>,
    /// The webhooks and policies, if a rule of theirs covers the request.
    loaded: OnceLock<Option<Arc<Loaded>>>,
}

impl<'a> AdmissionChain<'a> {
    /// Returns the chain for a client's request, with all plug-ins that are not disabled.
    #[must_use]
    pub(crate) fn new(attempt: Attempt<'a>) -> Self {
        let mut plugins = Cow::Borrowed(ORDER);
        for name in &attempt.request.state.config.disabled_plugins {
            plugins.to_mut().retain(|plugin| plugin.name != name);
        }
        if let Some(draft) = attempt.request.draft.as_ref().filter(|draft| draft.is_untried()) {
            plugins.to_mut().retain(|plugin| !draft.skips_plugin(plugin.name));
        }
        Self { attempt, plugins, loaded: OnceLock::new() }
    }

    /// Returns the chain for the write of a controller or a node, to which fewer plug-ins apply.
    #[must_use]
    pub(crate) fn for_question(attempt: Attempt<'a>) -> Self {
        Self { attempt, plugins: api::admission::SHARED.as_slice().into(), loaded: OnceLock::new() }
    }

    /// Runs the mutating pass. Returns the names of the policies and webhooks that changed the
    /// object. For a deletion, `object` is null.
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
        let has_plugins = self.stores_object() || self.attempt.operation == Operation::Delete;
        let warnings = if has_plugins { self.validate_with_plugins(object)? } else { Vec::new() };
        if let Some(loaded) = self.applicable(|configuration| &configuration.validating, object) {
            Box::pin(self.validate_dynamically(loaded, object)).await?;
        }
        Ok(warnings)
    }

    /// Runs `mutate` without its first run of the plug-ins. They still run after a policy or a
    /// webhook has changed the object.
    ///
    /// # Errors
    /// As `mutate`.
    pub(crate) async fn mutate_after_plugins(
        &self,
        object: &mut Value,
    ) -> Result<Vec<String>, Status> {
        match self.applicable(|configuration| &configuration.mutating, object) {
            Some(loaded) => self.mutate_dynamically(loaded, object).await,
            None => Ok(Vec::new()),
        }
    }

    /// Runs only the policies and webhooks of `validate`.
    ///
    /// # Errors
    /// As `validate`.
    pub(crate) async fn validate_after_plugins(&self, object: &Value) -> Result<(), Status> {
        match self.applicable(|configuration| &configuration.validating, object) {
            Some(loaded) => self.validate_dynamically(loaded, object).await,
            None => Ok(()),
        }
    }

    /// Runs only the plug-ins of `validate`, and returns their warnings.
    ///
    /// # Errors
    /// The first plug-in's rejection.
    pub(crate) fn validate_with_plugins(&self, object: &Value) -> Result<Vec<String>, Status> {
        let response = self.attempt.with_request(self.attempt.name(object), |admission| {
            api::admission::validate(&self.plugins, admission, object)
        });
        Ok(response?.warnings)
    }

    /// Whether a rule of a webhook or a policy covers this kind of request.
    pub(crate) fn is_dynamic(&self) -> bool {
        self.loaded().is_some()
    }

    /// Runs the mutating plug-ins, which apply only to an object that will be stored.
    fn mutate_with_plugins(&self, object: &mut Value) -> Result<(), Status> {
        if !self.stores_object() {
            return Ok(());
        }
        self.attempt.run(
            |admission, object| api::admission::admit(&self.plugins, admission, object),
            object,
        )
    }

    /// Runs the mutating policies and webhooks, and returns the names of those that changed
    /// `object`.
    ///
    /// After a change, the plug-ins run again. For example, a container that a webhook has added
    /// still needs the default limits of its namespace. A second and last round then runs the
    /// policies and webhooks that have asked for reinvocation.
    async fn mutate_dynamically(
        &self,
        loaded: &Loaded,
        object: &mut Value,
    ) -> Result<Vec<String>, Status> {
        let dynamic = DynamicAdmission::new(self.attempt.request, self.attempt.view, loaded);
        let mut mutations = Mutations::default();
        let mut attributes = self.attributes(object)?;
        if dynamic.mutate(&mut attributes, &mut mutations).await? {
            self.adopt(attributes.object.clone(), object)?;
            self.mutate_with_plugins(object)?;

            // A change by a plug-in is also a reason to call those webhooks again.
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
        self.attempt.request.origin.admission.set_changed_by(mutations.changed_by.clone());
        Ok(mutations.changed_by)
    }

    async fn validate_dynamically(&self, loaded: &Loaded, object: &Value) -> Result<(), Status> {
        let dynamic = DynamicAdmission::new(self.attempt.request, self.attempt.view, loaded);
        dynamic.validate(&self.attributes(object)?).await
    }

    /// Returns the webhooks and policies of the view, if a rule of theirs covers the request. They
    /// never see the writes of a forecast.
    fn loaded(&self) -> Option<&Loaded> {
        if self.attempt.request.draft.as_ref().is_some_and(|draft| draft.is_forecast) {
            return None;
        }
        let load =
            || self.attempt.request.state.admission.covering(self.attempt.view, self.action());
        self.loaded.get_or_init(load).as_deref()
    }

    /// Returns the webhooks and policies, if one of `pass` may apply to this object. Unlike the
    /// exact match, which needs `attributes`, this test copies no object.
    fn applicable(&self, pass: fn(&Configuration) -> &Pass, object: &Value) -> Option<&Loaded> {
        let loaded = self.loaded()?;
        let target = Target {
            action: self.action(),
            namespace: &self.attempt.request.target.namespace,
            name: self.attempt.name(object),
            labels: Labels::Object(object),
            old_labels: self.attempt.old.map_or(Labels::None, Labels::Object),
        };
        // A Scale does not have the labels of its object.
        let applies =
            self.is_scale() || pass(&loaded.configuration).could_apply(&target, self.attempt.view);
        applies.then_some(loaded)
    }

    fn action(&self) -> Action<'_> {
        let ResourceRequest { kind, target, .. } = self.attempt.request;
        Action { operation: self.attempt.operation, kind, subresource: &target.subresource }
    }

    /// Copies the request and its objects into the input of policies and webhooks.
    fn attributes(&self, object: &Value) -> Result<Attributes, Status> {
        let ResourceRequest { kind, target, user, .. } = self.attempt.request;
        let is_deletion = self.attempt.operation == Operation::Delete;
        Ok(Attributes {
            operation: self.attempt.operation,
            request_kind: kind.clone(),
            kind: kind.clone(),
            subresource: target.subresource.clone(),
            namespace: target.namespace.clone(),
            name: self.attempt.name(object).to_owned(),
            user: user.clone(),
            dry_run: self.attempt.dry_run,
            options: options::of(
                self.attempt.request,
                self.attempt.operation,
                self.attempt.dry_run,
            )?,
            object: if is_deletion { Value::Null } else { self.shown(object) },
            old_object: self.attempt.old.map_or(Value::Null, |old| self.shown(old)),
        })
    }

    /// Returns `object` as webhooks and policies see it. For `/scale`, they see a Scale.
    fn shown(&self, object: &Value) -> Value {
        if self.is_scale() { scale::to_scale(self.attempt.request, object) } else { object.clone() }
    }

    /// Takes the result of policies and webhooks back into `object`, which is the reverse of
    /// `shown`. The reset ensures that they change no more than the client can.
    fn adopt(&self, shown: Value, object: &mut Value) -> Result<(), Status> {
        *object = if self.is_scale() {
            scale::with_replicas(self.attempt.request, object, &shown)?
        } else {
            shown
        };
        if self.stores_object() { self.attempt.reset(object) } else { Ok(()) }
    }

    fn is_scale(&self) -> bool {
        self.attempt.request.target.subresource == "scale"
    }

    /// Whether the request's object will be stored. That is false for a deletion, and for a body
    /// such as an Eviction or the options of an exec.
    fn stores_object(&self) -> bool {
        let ResourceRequest { kind, target, .. } = self.attempt.request;
        match self.attempt.operation {
            Operation::Create => target.subresource.is_empty() && kind.stored(),
            Operation::Update => true,
            Operation::Delete | Operation::Connect => false,
        }
    }
}

/// Whether a rule of a webhook or a policy covers `operation` on the resource of the request.
pub(crate) fn is_dynamic(request: &ResourceRequest, view: &View, operation: Operation) -> bool {
    AdmissionChain::new(Attempt::new(request, view, operation, false, None)).is_dynamic()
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
    let chain = AdmissionChain::new(Attempt::new(request, &view, Operation::Create, dry_run, None));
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
