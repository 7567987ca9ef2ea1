//! The built-in load balancer: gives each Service of type LoadBalancer the addresses of nodes
//! (upstream: the service controller of a cloud provider).
//!
//! All Services share these addresses, so each port needs a claim. One command creates the claims
//! and lists the ports in the Service's status. A node opens only the ports that the status lists,
//! and only on its own address.
mod addresses;
pub mod ports;

use crate::cloud::load_balancer::names_no_other;
use crate::framework::controller::Controller;
use crate::framework::events;
use crate::framework::objects::ObjectError;
use crate::framework::writes::{remove, replace};
use crate::limits::{BALANCER_PAUSE_MAX, BALANCER_PAUSE_MIN};
use api::cloud;
use api::event_recorder::KubernetesEvent;
use api::kinds::conditions::{self, StatusCondition};
use api::kinds::core::service::allocation::PORTS;
use api::kinds::core::service::guards;
use api::kinds::networking::ingress::annotations::{GUARD_NOT_APPLIED, IGNORE_GUARDS};
use api::parts::{self, Choice, Part};
use api::typed::ServiceType;
use api::typed::core_v1::{Endpoints, LoadBalancerIngress, Namespace, Node, Service};
use api::typed::discovery_v1::EndpointSlice;
use api::typed::meta_v1::Condition;
use model::command::Write;
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::watch_event::{EventType, WatchEvent};
use serde_json::{Value, json};
use store::context::Context;
use store::view::View;

/// The condition that says whether all ports of a Service are served, and why not.
pub const CONDITION: &str = "rutter.dev/LoadBalancerReady";
/// The reason of the condition and of the Event if a port is refused.
const REFUSED: &str = "PortUnavailable";
/// The reason of the condition while the Service waits for its pods.
pub(crate) const NO_ENDPOINT: &str = "NoReadyEndpoint";
/// The reason of the condition and of the Event if another writer keeps removing the addresses.
const CLEARED: &str = "StatusCleared";

/// A key is a Service, which may be deleted.
pub(crate) const CONTROLLER: Controller =
    Controller { name: "service_load_balancer", keys, all, decide };

fn is_load_balancer(service: &Object) -> bool {
    service.facet.field("spec.type") == Some(ServiceType::LoadBalancer.as_str())
}

/// Returns the Services whose addresses or ports the event may change.
fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    let key = &event.object.key;
    let before = event.before.as_deref();
    let deleted = event.event_type == EventType::Deleted;
    match &*key.resource {
        // A Service that has changed to another type must release its ports.
        Service::RESOURCE if is_load_balancer(object) || before.is_some_and(is_load_balancer) => {
            vec![key.clone()]
        }
        // Under `externalTrafficPolicy: Local`, the addresses follow the endpoints.
        EndpointSlice::RESOURCE => {
            let name = object.facet.label(addresses::SERVICE_LABEL).unwrap_or_default();
            let service = view
                .get(Service::RESOURCE, &key.namespace, name)
                .filter(|service| is_load_balancer(service));
            service.map(|service| service.key.clone()).into_iter().collect()
        }
        // Nodes change often, but matter only if their usable address comes, goes or changes.
        Node::RESOURCE => {
            let services = load_balancers(view);
            let unchanged =
                || !deleted && before.and_then(addresses::of_node) == addresses::of_node(object);
            if services.is_empty() || unchanged() { Vec::new() } else { services }
        }
        // A pending Service waits for a claim's deletion, and its condition names the claim's
        // holder.
        PORTS => load_balancers(view).into_iter().filter(|key| has_refusal(view, key)).collect(),
        // This object lists the ports of the members, which no Service may get.
        Endpoints::RESOURCE if (&*key.namespace, &*key.name) == ("default", "kubernetes") => {
            load_balancers(view)
        }
        // A namespace's labels decide whether its Services may get the ports of ingress.
        Namespace::RESOURCE => view
            .list(Service::RESOURCE, Some(&key.name))
            .filter(|service| is_load_balancer(service))
            .map(|service| service.key.clone())
            .collect(),
        // The settings can switch this load balancer off, or hand its Services to a cloud.
        _ if cloud::is_setting(key) => load_balancers(view),
        _ => Vec::new(),
    }
}

/// Whether the status of the Service at `key` reports a refused port.
fn has_refusal(view: &View, key: &Key) -> bool {
    view.get_key(key).is_some_and(|service| service.mentions(&Service::FIELD.status(), REFUSED))
}

fn load_balancers(view: &View) -> Vec<Key> {
    view.list_by_field(Service::RESOURCE, "spec.type", ServiceType::LoadBalancer.as_str())
        .map(|service| service.key.clone())
        .collect()
}

fn all(view: &View) -> Vec<Key> {
    load_balancers(view).into_iter().chain(ports::holders(view)).collect()
}

/// Serves a Service, or removes the status and the claims of one that is no longer served.
fn decide(context: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let view = context.view;
    let release = || ports::claims(view, key).map(remove);
    let Some(object) = view.get_key(key) else {
        return Ok(Decision::one(release().collect(), "the Service was deleted"));
    };
    let mut service = object.value();
    if let Some(guard) = unapplied_guard(view, object, Service::new(&service)) {
        return close(context, object, service, guard);
    }

    if let Some(reason) = reason_to_ignore(view, object, Service::new(&service)) {
        let was_served =
            conditions::find(&service, CONDITION).is_some() || release().next().is_some();
        if !was_served {
            return Ok(Decision::idle());
        }
        let writes = clear_status(object, service)?.into_iter().chain(release());
        return Ok(Decision::one(writes.collect(), reason));
    }

    match back_off(context, object, &mut service)? {
        Some(pause) => Ok(pause),
        None => serve(context, object, service),
    }
}

/// Returns the annotation that keeps Rutter from giving the Service a load balancer, whether its
/// own or one from its cloud provider. Another implementation may understand the annotation.
fn unapplied_guard(view: &View, object: &Object, service: Service<'_>) -> Option<&'static str> {
    let is_from_cloud = cloud::has_load_balancers(view) && names_no_other(object);
    if !is_from_cloud && reason_to_ignore(view, object, service).is_some() {
        return None;
    }
    guards::unapplied(service)
}

/// Takes the addresses and ports from a Service with a guard that cannot be applied, and says so.
fn close(
    Context { view, now, .. }: Context<'_>,
    object: &Object,
    mut service: Value,
    guard: &str,
) -> Result<Decision, ObjectError> {
    let message = &format!(
        "The Service gets no load balancer, because the annotation {guard} restricts access in a \
         way that Rutter cannot apply: use spec.loadBalancerSourceRanges instead, or set the \
         annotation {IGNORE_GUARDS} to \"true\" to serve the Service without it"
    );
    let reason = GUARD_NOT_APPLIED;
    remove_own_entries(&mut service);
    let condition = StatusCondition { kind: CONDITION, status: "False", reason, message };
    conditions::put(&mut service, condition, now, false);

    let event = KubernetesEvent { component: "service-controller", warning: true, reason, message };
    let mut writes = Vec::from_iter(replace(object, &service)?);
    writes.extend(ports::claims(view, &object.key).map(remove));
    writes.extend(events::write_once(view, &service, event, now));
    Ok(Decision::one(writes, message))
}

/// Returns why this controller does not serve the Service, or `None` if it does.
fn reason_to_ignore(view: &View, object: &Object, service: Service<'_>) -> Option<&'static str> {
    if !is_load_balancer(object) || object.facet.deleting.is_some() {
        Some("the Service no longer needs a load balancer")
    } else if Part::LoadBalancer.choice(view.get_key(&parts::key())) != Choice::Builtin {
        Some("the built-in load balancer is off")
    } else if cloud::has_load_balancers(view) {
        Some("the cloud provides the load balancer")
    } else if !service.spec().load_balancer_class().is_empty() || has_foreign_entries(service) {
        // Overwriting another controller's addresses would make both controllers write for ever.
        Some("another controller provides the load balancer")
    } else {
        None
    }
}

/// Whether another controller has written an address. This controller's entries have a fixed form,
/// and always come with its condition.
fn has_foreign_entries(service: Service<'_>) -> bool {
    let mut entries = service.status().load_balancer().ingress().iter();
    entries
        .any(|entry| !is_own_entry(entry) || conditions::find(service.json(), CONDITION).is_none())
}

fn is_own_entry(entry: LoadBalancerIngress<'_>) -> bool {
    entry.ip_mode() == "Proxy" && entry.ports().json().is_array()
}

/// Pauses if another writer has removed addresses that were just written, so that the two do not
/// overwrite each other at full speed. Returns `None` if the Service may be served now.
///
/// The condition holds the state of the pause. Within limits, the pause is as long as the Service
/// is old, so it grows without a counter.
fn back_off(
    Context { view, now, .. }: Context<'_>,
    object: &Object,
    service: &mut Value,
) -> Result<Option<Decision>, ObjectError> {
    let Some(condition) = conditions::find(service, CONDITION).map(Condition::new) else {
        return Ok(None);
    };
    let since = view.timer_start(condition.last_transition_time().millis().unwrap_or_default());

    // An earlier decision has begun a pause.
    if condition.reason() == CLEARED {
        let end = since + since.since(object.created).clamp(BALANCER_PAUSE_MIN, BALANCER_PAUSE_MAX);
        return Ok((now < end).then(|| Decision { wake_at: Some(end), ..Decision::idle() }));
    }

    // This controller writes a true condition only together with addresses.
    let was_cleared = condition.status().is_true()
        && Service::new(service).status().load_balancer().ingress().is_empty();
    if !was_cleared {
        return Ok(None);
    }

    let message = "another writer has removed the addresses; if another load balancer serves this \
        Service, set load-balancer to off in the ConfigMap kube-system/parts";
    conditions::put(
        service,
        StatusCondition { kind: CONDITION, status: "False", reason: CLEARED, message },
        now,
        false,
    );

    // If the addresses had lasted for a while, they are restored at once. `serve` then makes the
    // condition true again, with a new time, from which a second removal is measured.
    if now.since(since) > BALANCER_PAUSE_MIN {
        return Ok(None);
    }

    let event = KubernetesEvent {
        component: "service-controller",
        warning: true,
        reason: CLEARED,
        message,
    };
    let writes =
        replace(object, service)?.into_iter().chain(events::write(view, service, event, now));
    Ok(Some(Decision::one(writes.collect(), message)))
}

/// Claims the Service's ports, and writes its addresses and its condition. All this is one command,
/// so the status never lists a port as open that another Service has claimed first.
fn serve(
    Context { view, now, .. }: Context<'_>,
    object: &Object,
    mut service: Value,
) -> Result<Decision, ObjectError> {
    // The ports come first, because a Service that gets no port stays pending, without addresses.
    let assignment = ports::assign(view, &object.key, Service::new(&service))?;
    let addresses = if assignment.status.is_empty() {
        Vec::new()
    } else {
        addresses::of_service(view, Service::new(&service))
    };

    let (status, reason, message) = if !assignment.refusals.is_empty() {
        ("False", REFUSED, assignment.refusals.join("; "))
    } else if addresses.is_empty() && addresses::lacks_endpoints(view, Service::new(&service)) {
        let message =
            "no pod is ready, and under externalTrafficPolicy Local only their nodes answer";
        ("False", NO_ENDPOINT, message.to_owned())
    } else if addresses.is_empty() {
        (
            "False",
            "NoReadyNode",
            format!("no node is Ready and without the label {}", addresses::EXCLUDE_LABEL),
        )
    } else {
        (
            "True",
            "EnsuredLoadBalancer",
            "the ports are claimed on the addresses of nodes".to_owned(),
        )
    };

    // The stored condition is read before it is replaced, so that each refusal gets only one Event.
    let repeated = conditions::find(&service, CONDITION)
        .is_some_and(|condition| Condition::new(condition).message() == message);

    // The mode is `Proxy`, so a node forwards only its own address. With `VIP`, every node would
    // intercept the traffic to whatever address another node reports.
    let entry = |address| json!({"ip": address, "ipMode": "Proxy", "ports": assignment.status});
    let entries = addresses.iter().map(entry).collect();
    Service::FIELD.status().load_balancer().ingress().set_items(&mut service, entries);
    // `false` leaves out `lastUpdateTime`, which the conditions of a Service do not have.
    conditions::put(
        &mut service,
        StatusCondition { kind: CONDITION, status, reason, message: &message },
        now,
        false,
    );

    let mut writes: Vec<Write> =
        replace(object, &service)?.into_iter().chain(assignment.writes).collect();
    if !assignment.refusals.is_empty() && !repeated {
        let event = KubernetesEvent {
            component: "service-controller",
            warning: true,
            reason,
            message: &message,
        };
        writes.extend(events::write(view, &service, event, now));
    }
    Ok(Decision::one(writes, message))
}

/// Removes this controller's addresses and its condition.
fn clear_status(object: &Object, mut service: Value) -> Result<Option<Write>, ObjectError> {
    remove_own_entries(&mut service);
    let status = Service::new(&service).status();
    let conditions = status.conditions().iter().filter(|condition| condition.r#type() != CONDITION);
    let conditions = conditions.map(|condition| condition.json().clone()).collect();
    Service::FIELD.status().conditions().set_items(&mut service, conditions);
    replace(object, &service)
}

fn remove_own_entries(service: &mut Value) {
    let field = Service::FIELD.status().load_balancer().ingress();
    let others = field.get(service).iter().filter(|entry| !is_own_entry(*entry));
    let others = others.map(|entry| entry.json().clone()).collect();
    field.set_items(service, others);
}
