//! Gives a Service a finalizer before the leader asks the cloud for its load balancer, so that the
//! Service stays until that is deleted again (upstream: the cloud's `service` controller).
use crate::cloud::node::changes_provider;
use crate::framework::controller::Controller;
use crate::framework::objects::ObjectError;
use crate::framework::writes::{drop_finalizer, has_finalizer, replace, without_finalizer};
use api::cloud::{self, FINALIZER};
use api::kinds::core::service::guards;
use api::typed::ServiceType;
use api::typed::core_v1::{LoadBalancerIngress, Service};
use model::command::Write;
use model::decision::Decision;
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::object::key::Key;
use model::watch_event::WatchEvent;
use store::context::Context;
use store::view::View;

/// A key is a Service.
pub(crate) const CONTROLLER: Controller =
    Controller { name: "cloud_load_balancer", keys, all, decide };

/// Whether the Service should get a load balancer from the cloud provider. One with a guard that
/// the provider would never see gets none.
#[must_use]
pub fn asks_for_one(service: &Object) -> bool {
    names_no_other(service) && guards::unapplied(Service::new(&service.value())).is_none()
}

/// Whether the Service asks for a load balancer, and names no other implementation.
pub(crate) fn names_no_other(service: &Object) -> bool {
    let has_class = || Service::FIELD.spec().load_balancer_class().decode(service).is_string();
    service.facet.field("spec.type") == Some(ServiceType::LoadBalancer.as_str())
        && service.facet.deleting.is_none()
        && (!has_class() || injected(Bug::LoadBalancerClassIgnored))
}

/// Whether the Service may have a load balancer in the cloud.
#[must_use]
pub fn is_claimed(service: &Object) -> bool {
    has_finalizer(service, FINALIZER)
}

/// Removes the finalizer and the addresses of a load balancer that is deleted. The entries of the
/// built-in load balancer, which list ports, stay.
#[must_use]
pub fn release(service: &Object) -> Option<Write> {
    if service.facet.deleting.is_some() {
        return drop_finalizer(service, FINALIZER);
    }
    let mut value = without_finalizer(service.value(), FINALIZER);
    let field = Service::FIELD.status().load_balancer().ingress();
    let is_builtin = |entry: &LoadBalancerIngress<'_>| entry.ports().json().is_array();
    let kept = field.get(&value).iter().filter(is_builtin).map(|entry| entry.json().clone());
    let kept = kept.collect();
    field.set_items(&mut value, kept);
    // The stored object was encoded, so a smaller one can be encoded too.
    replace(service, &value).ok().flatten()
}

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    if &*object.key.resource == Service::RESOURCE && needs_decision(view, object) {
        vec![object.key.clone()]
    } else if cloud::is_setting(&object.key) && changes_provider(event) {
        all(view)
    } else {
        Vec::new()
    }
}

fn all(view: &View) -> Vec<Key> {
    let services = view.list(Service::RESOURCE, None);
    services
        .filter(|service| needs_decision(view, service))
        .map(|service| service.key.clone())
        .collect()
}

/// Whether the Service must lose its finalizer because the cloud is off, or must get one.
fn needs_decision(view: &View, service: &Object) -> bool {
    if is_claimed(service) {
        cloud::settings(view).is_none()
    } else {
        asks_for_one(service) && cloud::has_load_balancers(view)
    }
}

fn decide(Context { view, .. }: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let Some(service) = view.get_key(key).filter(|service| needs_decision(view, service)) else {
        return Ok(Decision::idle());
    };
    // Nobody calls the provider now. If it is switched on again, the load balancer is used again,
    // or deleted as one without a Service.
    if is_claimed(service) {
        return Ok(Decision::one(release(service).into_iter().collect(), "the cloud is off"));
    }
    let mut value = service.value();
    Service::FIELD.metadata().finalizers().push(&mut value, FINALIZER);
    let writes = replace(service, &value)?.into_iter().collect();
    Ok(Decision::one(writes, "the cloud provides the load balancer"))
}
