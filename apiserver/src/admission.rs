//! The admission chain. Every write passes the plug-ins twice: the mutating pass may change the
//! object, and the validating pass sees the final, valid object. Most plug-ins are in
//! `api::admission`; those here parse certificates or may read the log.
pub(crate) mod certificates;
pub(crate) mod namespace_lifecycle;
pub mod node_restriction;

use crate::authorization;
use crate::request::metadata;
use crate::request::resource::ResourceRequest;
use api::admission::request::{AdmissionRequest, Operation, Plugin};
use api::admission::{
    cloud_node, default_ingress_class, default_storage_class, default_toleration_seconds,
    deny_service_external_ips, limit_ranger, persistent_volume_claim_resize, pod_security,
    pod_topology_labels, priority, runtime_class, service_account,
    storage_object_in_use_protection, taint_nodes_by_condition,
};
use api::authorization::AuthorizationAttributes;
use api::status::Status;
use serde_json::Value;
use store::view::View;

/// The plug-ins that Kubernetes 1.35 enables, in its order (`kubeapiserver/options/plugins.go`),
/// DenyServiceExternalIPs, and NodeRestriction, which comes early so that it sees an object before
/// any plug-in changes it. ResourceQuota runs last and is not listed, because its charges are part
/// of the command (`write/quota.rs`). Policies and webhooks belong at the end of each pass.
const ORDER: &[&Plugin] = &[
    &namespace_lifecycle::PLUGIN,
    &node_restriction::PLUGIN,
    &limit_ranger::PLUGIN,
    &service_account::PLUGIN,
    &taint_nodes_by_condition::PLUGIN,
    &cloud_node::PLUGIN,
    &pod_security::PLUGIN,
    &priority::PLUGIN,
    &default_toleration_seconds::PLUGIN,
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

/// Builds the `AdmissionRequest` of one write, for the plug-ins and for the kind's strategy.
pub(crate) struct AdmissionChain<'a> {
    pub request: &'a ResourceRequest,
    pub view: &'a View,
    pub operation: Operation,
    pub dry_run: bool,
    /// The stored object; `None` for a new one.
    pub old: Option<&'a Value>,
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
        Self { request, view, operation, dry_run, old }
    }

    /// Runs the mutating pass.
    ///
    /// # Errors
    /// The first plug-in's rejection.
    pub(crate) fn mutate(&self, object: &mut Value) -> Result<(), Status> {
        self.run(|admission, object| api::admission::admit(ORDER, admission, object), object)
    }

    /// Runs the validating pass and returns its warnings. For a deletion, `object` is the stored
    /// object.
    ///
    /// # Errors
    /// The first plug-in's rejection.
    pub(crate) fn validate(&self, object: &Value) -> Result<Vec<String>, Status> {
        let response = self.with_request(self.name(object), |admission| {
            api::admission::validate(ORDER, admission, object)
        });
        Ok(response?.warnings)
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

    fn name<'b>(&'b self, object: &'b Value) -> &'b str {
        let in_url = self.request.target.name.as_str();
        if in_url.is_empty() { metadata::text(object, "name") } else { in_url }
    }

    fn with_request<T>(&self, name: &str, step: impl FnOnce(&AdmissionRequest<'_>) -> T) -> T {
        let request = self.request;
        let authorize = |attributes: &AuthorizationAttributes<'_>| {
            authorization::authorize_at(&request.state, self.view, &request.user, attributes)
                .is_ok()
        };
        step(&AdmissionRequest {
            operation: self.operation,
            kind: &request.kind,
            subresource: &request.target.subresource,
            namespace: &request.target.namespace,
            name,
            user: &request.user,
            from_loopback: request.http.from.is_some_and(|from| from.to_canonical().is_loopback()),
            now: rt::wall(),
            dry_run: self.dry_run,
            old: self.old,
            cluster: self.view,
            may: &authorize,
        })
    }
}
