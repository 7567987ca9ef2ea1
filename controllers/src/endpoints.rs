//! The Endpoints controller: maintains the Endpoints of each Service that has a selector, for
//! clients that do not read EndpointSlices. They list only the Service's first IP family.
use crate::framework::controller::Controller;
use crate::framework::objects::ObjectError;
use crate::framework::selectors::{of_labels, selected};
use crate::framework::service_endpoints::{
    PodEndpoint, TargetPorts, json_array, push_json, services_affected_by,
};
use crate::framework::writes::{create, put_with_field, remove, replace};
use crate::limits::{ENDPOINTS_ADDRESSES, ENDPOINTS_PORTS};
use api::kinds::core::pod::summary::ReadyCondition;
use api::kinds::core::service::families::served_families;
use api::typed::ServiceType;
use api::typed::core_v1::{EndpointPort, Endpoints, Namespace, Pod, Service};
use model::command::Write;
use model::decision::Decision;
use model::object::key::Key;
use model::object::{Object, raw};
use model::watch_event::WatchEvent;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use store::context::Context;
use store::view::View;

const MANAGER_LABEL: &str = "endpoints.kubernetes.io/managed-by";
const MANAGER: &str = "endpoint-controller";
const HEADLESS: &str = "service.kubernetes.io/headless";
/// The annotation with the time of the pod or Service change that caused the last update.
const TRIGGERED: &str = "endpoints.kubernetes.io/last-change-trigger-time";
/// The annotation of an Endpoints object from which addresses were left out.
const OVER_CAPACITY: &str = "endpoints.kubernetes.io/over-capacity";
/// Marks Endpoints that are used for leader election and need no Service.
const LEADER: &str = "control-plane.alpha.kubernetes.io/leader";

/// Keys are Services, including deleted ones.
pub(crate) const CONTROLLER: Controller = Controller { name: "endpoints", keys, all, decide };

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    match &*object.key.resource {
        Service::RESOURCE => vec![object.key.clone()],
        Endpoints::RESOURCE => {
            let key = Key::new(Service::RESOURCE, &object.key.namespace, &object.key.name);
            if view.get_key(&key).is_some() { vec![key] } else { Vec::new() }
        }
        // Changes of the slices cannot stand in for these events. A pod can come and go between two
        // decisions about the slices, and be listed here meanwhile.
        Pod::RESOURCE => services_affected_by(event, view),
        _ => Vec::new(),
    }
}

fn all(view: &View) -> Vec<Key> {
    let services = view.list(Service::RESOURCE, None).map(|object| object.key.clone());
    let ours = view
        .list(Endpoints::RESOURCE, None)
        .filter(|object| object.facet.label(MANAGER_LABEL) == Some(MANAGER));
    let left =
        ours.map(|object| Key::new(Service::RESOURCE, &object.key.namespace, &object.key.name));
    services.chain(left.filter(|key| view.get_key(key).is_none())).collect()
}

/// Reconciles the Endpoints with the Service's name. They have no owner reference, so this
/// controller also deletes them after their Service.
fn decide(Context { view, .. }: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let known = view.get(Endpoints::RESOURCE, &key.namespace, &key.name);
    let Some(object) = view.get_key(key) else {
        let left = known.filter(|known| {
            Endpoints::new(&known.value()).metadata().annotations().get(LEADER).is_none()
        });
        return Ok(Decision::one(
            left.map(|left| remove(left)).into_iter().collect(),
            "the Service was deleted",
        ));
    };

    let value = object.value();
    let service = Service::new(&value);
    if object.facet.deleting.is_some() || service.spec().r#type() == ServiceType::ExternalName {
        return Ok(Decision::idle());
    }
    let Some(selector) = of_labels(service.spec().selector()) else {
        return Ok(Decision::idle());
    };
    let namespace = view.get(Namespace::RESOURCE, "", &key.namespace);
    if known.is_none() && namespace.is_some_and(|namespace| namespace.facet.deleting.is_some()) {
        return Ok(Decision::idle());
    }

    let pods = selected(view, Pod::RESOURCE, &key.namespace, &selector);
    Ok(Decision::one(
        reconcile(view, known.map(AsRef::as_ref), service, &pods)?.into_iter().collect(),
        "",
    ))
}

/// Returns the write that makes the Endpoints list `pods`, or `None` if `known`, the stored object,
/// already does. The subsets are compared and written as bytes, because decoding them would take
/// most of the decision.
fn reconcile(
    view: &View,
    known: Option<&Object>,
    service: Service<'_>,
    pods: &[&Arc<Object>],
) -> Result<Option<Write>, ObjectError> {
    let (subsets, is_truncated) = subsets(view, service, pods);
    let labels = labels(service);

    // The stored metadata is the starting point, so the annotations of other writers stay.
    let metadata = match known {
        Some(known) => Endpoints::FIELD.metadata().decode(known),
        None => {
            let metadata = service.metadata();
            json!({"name": metadata.name(), "namespace": metadata.namespace()})
        }
    };
    let mut value = json!({"apiVersion": "v1", "kind": "Endpoints"});
    Endpoints::FIELD.metadata().set(&mut value, metadata);

    // The comparison comes before the trigger time is computed. That time depends on its stored
    // value, so comparing whole objects would find a change after each update.
    let old = known.map(|_| Endpoints::new(&value));
    let is_current = known.zip(old).is_some_and(|(known, old)| {
        subsets_json(known) == subsets
            && old.metadata().labels().json().as_object() == Some(&labels)
            && old.metadata().annotations().get(OVER_CAPACITY).is_some() == is_truncated
    });
    if is_current {
        return Ok(None);
    }

    let triggered = triggered(old, service, pods);
    Endpoints::FIELD.metadata().labels().set(&mut value, labels);
    set_annotation(&mut value, TRIGGERED, triggered.as_deref());
    set_annotation(&mut value, OVER_CAPACITY, is_truncated.then_some("truncated"));

    // An object without subsets omits the field.
    match known {
        _ if subsets != b"[]" => {
            put_with_field(Endpoints::RESOURCE, known, &value, ("subsets", &subsets))
        }
        Some(known) => replace(known, &value),
        None => create(Endpoints::RESOURCE, &value).map(Some),
    }
}

/// Returns the JSON of the stored subsets. A missing or null field reads as an empty list.
fn subsets_json(endpoints: &Object) -> &[u8] {
    let json = raw::get(&endpoints.bytes, &Endpoints::FIELD.subsets());
    json.filter(|json| *json != b"null").unwrap_or(b"[]")
}

/// Sets or removes an annotation. An empty map is removed too.
fn set_annotation(endpoints: &mut Value, key: &str, new: Option<&str>) {
    let annotations = Endpoints::FIELD.metadata().annotations();
    match new {
        Some(new) => annotations.insert(endpoints, key, new),
        None => annotations.remove_key(endpoints, key),
    }
    if Endpoints::new(endpoints).metadata().annotations().is_empty() {
        annotations.remove(endpoints);
    }
}

/// Returns the Service's labels plus the `managed-by` and `headless` labels.
fn labels(service: Service<'_>) -> Map<String, Value> {
    let mut labels = service.metadata().labels().json().as_object().cloned().unwrap_or_default();
    labels.remove(HEADLESS);
    labels.insert(MANAGER_LABEL.into(), MANAGER.into());
    if matches!(service.spec().cluster_ip(), "" | "None") {
        labels.insert(HEADLESS.into(), "".into());
    }
    labels
}

/// Returns the trigger time: the Service's creation time for new Endpoints, otherwise the newest
/// readiness change after the previous trigger time. Two changes in one update get the later time.
fn triggered(
    old: Option<Endpoints<'_>>,
    service: Service<'_>,
    pods: &[&Arc<Object>],
) -> Option<String> {
    let Some(old) = old else {
        return Some(service.metadata().creation_timestamp().as_str().unwrap_or("").to_owned());
    };
    let previous = old.metadata().annotations().get(TRIGGERED).unwrap_or("");
    let conditions: Vec<_> = pods.iter().map(|pod| ReadyCondition::of(pod)).collect();
    let times = conditions.iter().filter_map(ReadyCondition::changed_at);
    times.filter(|time| *time > previous).max().map(str::to_owned)
}

/// Groups the pods' addresses by their common ports, and returns the canonical JSON. It keeps at
/// most `ENDPOINTS_ADDRESSES` addresses, ready ones first, and also returns whether it left any
/// out.
///
/// Suppose that a Service targets the port 53 and the named port `http`, which is 80 in the pod A
/// and 8080 in the pod B. That gives three subsets: A and B with 53, A with 80, and B with 8080.
fn subsets(view: &View, service: Service<'_>, pods: &[&Arc<Object>]) -> (Vec<u8>, bool) {
    // The pods are sorted, so that equal contents give equal bytes.
    let publish = service.spec().publish_not_ready_addresses();
    let family = served_families(view, service)[0];
    let listed = pods.iter().filter_map(|pod| PodEndpoint::of(view, pod, family));
    let mut listed: Vec<_> = listed.filter(|pod| publish || !pod.is_terminating()).collect();
    listed.sort_by_key(|pod| (pod.ip, pod.pod.uid));

    // Find the pods that have each named port. A pod is represented by its position in `listed`.
    let targets = TargetPorts::of(service);
    let mut by_target: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for (at, pod) in listed.iter().enumerate() {
        for target in targets.resolve(pod) {
            by_target.entry(target).or_default().push(at);
        }
    }

    // Ports with the same pods share a subset.
    let mut groups: BTreeMap<Vec<usize>, Vec<_>> = BTreeMap::new();
    for (target, members) in by_target {
        groups.entry(members).or_default().push(target);
    }

    // All pods have the numbered ports. A headless Service lists its pods even without any port.
    let needs_no_port = service.spec().ports().is_empty() && service.spec().cluster_ip() == "None";
    if needs_no_port || targets.numbered().next().is_some() {
        groups.entry((0..listed.len()).collect()).or_default();
    }

    // Encode the addresses. The ready ones of all subsets come first, so that the limit drops
    // unready ones before them. Each subset is the JSON of its fields, with a comma before each.
    let mut subsets = vec![Vec::new(); groups.len()];
    let mut capacity = ENDPOINTS_ADDRESSES;
    let name = service.metadata().name();
    for (field, ready) in [(r#","addresses":"#, true), (r#","notReadyAddresses":"#, false)] {
        for (subset, members) in subsets.iter_mut().zip(groups.keys()) {
            let pods = members.iter().map(|at| &listed[*at]);
            let pods = pods.filter(|pod| (publish || pod.ready.is_true()) == ready);
            let kept: Vec<_> = pods.take(capacity).collect();
            capacity -= kept.len();
            if !kept.is_empty() {
                subset.extend_from_slice(field.as_bytes());
                subset.extend(json_array(kept, |pod, out| push_address(name, pod, out)));
            }
        }
    }
    let is_truncated = groups.keys().map(Vec::len).sum::<usize>() > ENDPOINTS_ADDRESSES;

    // Add the ports to each subset that has addresses. An object with more ports than the limit
    // cannot be stored anyway, so the limit only bounds the work.
    let mut capacity = ENDPOINTS_PORTS;
    let used = subsets.into_iter().zip(groups).filter(|(fields, _)| !fields.is_empty());
    let json = json_array(used, |(fields, (members, named)), out| {
        let numbered = (members.len() == listed.len()).then(|| targets.numbered());
        let named = named.into_iter().flat_map(|(name, number)| targets.named(name, number));
        let ports = sorted_ports(numbered.into_iter().flatten().chain(named).take(capacity));
        capacity -= ports.len();
        out.push(b'{');
        // The first field needs no comma before it.
        out.extend_from_slice(&fields[1..]);
        if !ports.is_empty() {
            push_json(out, r#","ports":"#, ports);
        }
        out.push(b'}');
    });
    (json, is_truncated)
}

/// Sorts ports by name. Unlike in a slice, an empty name is omitted.
fn sorted_ports(ports: impl Iterator<Item = Value>) -> Vec<Value> {
    let mut ports: Vec<Value> = ports.collect();
    for port in &mut ports {
        if EndpointPort::new(port).name().is_empty() {
            EndpointPort::FIELD.name().remove(port);
        }
    }
    ports.sort_by_cached_key(|port| EndpointPort::new(port).name().to_owned());
    ports
}

/// Appends the canonical JSON of a pod's address.
fn push_address(service: &str, pod: &PodEndpoint<'_>, out: &mut Vec<u8>) {
    out.push(b'{');
    pod.push_hostname(service, out);
    push_json(out, r#""ip":"#, pod.ip);
    out.push(b',');
    pod.push_target(out);
    out.push(b'}');
}
