//! The Endpoints controller: maintains the Endpoints of each Service that has a selector, for
//! clients that do not read EndpointSlices.
use crate::framework::controller::Controller;
use crate::framework::objects::EncodeError;
use crate::framework::owner_references::controller_key;
use crate::framework::selectors::of_labels;
use crate::framework::service_endpoints::{TargetPorts, hostname, live_ip, target_ref};
use crate::framework::writes::{create, remove, replace};
use crate::limits::{ENDPOINTS_ADDRESSES, ENDPOINTS_PORTS};
use api::kinds::conditions::{find, is_true};
use api::kinds::core::pod::conditions::POD_READY;
use api::typed::ServiceType;
use api::typed::core_v1::{
    EndpointAddress, EndpointPort, EndpointSubset, Endpoints, Namespace, Pod, PodCondition, Service,
};
use api::typed::discovery_v1::EndpointSlice;
use model::command::Write;
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::watch_event::WatchEvent;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use store::context::Context;
use store::view::View;

const MANAGER_LABEL: &str = "endpoints.kubernetes.io/managed-by";
const MANAGER: &str = "endpoint-controller";
const HEADLESS: &str = "service.kubernetes.io/headless";
/// The time of the pod or Service change that caused the last update.
const TRIGGERED: &str = "endpoints.kubernetes.io/last-change-trigger-time";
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
        // Every relevant pod change also changes a slice, so pod events need not be matched a
        // second time.
        EndpointSlice::RESOURCE => {
            controller_key(object, Service::KIND, Service::RESOURCE).into_iter().collect()
        }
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

fn decide(Context { view, .. }: Context<'_>, key: &Key) -> Result<Decision, EncodeError> {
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
    let pods: Vec<Value> = view
        .list(Pod::RESOURCE, Some(&key.namespace))
        .filter(|pod| selector.matches(&pod.facet))
        .map(|pod| pod.value())
        .collect();
    let pods: Vec<Pod<'_>> = pods.iter().map(Pod::new).collect();
    Ok(Decision::one(reconcile(known, service, &pods)?.into_iter().collect(), ""))
}

fn reconcile(
    known: Option<&Arc<Object>>,
    service: Service<'_>,
    pods: &[Pod<'_>],
) -> Result<Option<Write>, EncodeError> {
    let (subsets, over) = subsets(service, pods);
    let labels = labels(service);
    let stored = known.map(|known| known.value());
    let old = stored.as_ref().map(Endpoints::new);
    if let Some(old) = old
        && old.subsets().as_slice() == subsets
        && old.metadata().labels().json().as_object() == Some(&labels)
        && old.metadata().annotations().get(OVER_CAPACITY).is_some() == over
    {
        return Ok(None);
    }
    let mut value = stored.clone().unwrap_or_else(|| {
        let metadata = service.metadata();
        json!({
            "apiVersion": "v1", "kind": "Endpoints",
            "metadata": {"name": metadata.name(), "namespace": metadata.namespace()},
        })
    });
    Endpoints::FIELD.metadata().labels().set(&mut value, labels);
    set_annotation(&mut value, TRIGGERED, triggered(old, service, pods));
    set_annotation(&mut value, OVER_CAPACITY, over.then_some("truncated"));
    Endpoints::FIELD.subsets().set_items(&mut value, subsets);
    match known {
        Some(known) => replace(known, &value),
        None => create(Endpoints::RESOURCE, &value).map(Some),
    }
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
fn triggered<'a>(
    old: Option<Endpoints<'_>>,
    service: Service<'a>,
    pods: &[Pod<'a>],
) -> Option<&'a str> {
    let Some(old) = old else {
        return Some(service.metadata().creation_timestamp().as_str().unwrap_or(""));
    };
    let previous = old.metadata().annotations().get(TRIGGERED).unwrap_or("");
    let times = pods
        .iter()
        .filter_map(|pod| find(pod.json(), POD_READY))
        .filter_map(|ready| PodCondition::new(ready).last_transition_time().as_str());
    times.filter(|time| *time > previous).max()
}

/// Groups the pods' addresses by their common ports. It keeps at most `ENDPOINTS_ADDRESSES`
/// addresses, ready ones first, and also returns whether it left out any.
fn subsets(service: Service<'_>, pods: &[Pod<'_>]) -> (Vec<Value>, bool) {
    let publish = service.spec().publish_not_ready_addresses();
    let mut listed: Vec<(Pod<'_>, Value)> =
        pods.iter().filter_map(|&pod| Some((pod, address(service, pod, publish)?))).collect();
    listed.sort_by_key(|(pod, _)| (pod.status().pod_ip(), pod.metadata().uid()));
    let is_ready: Vec<bool> =
        listed.iter().map(|(pod, _)| publish || is_true(pod.json(), POD_READY)).collect();

    // Ports with the same pods share a subset. A pod is its position in `listed`.
    let targets = TargetPorts::of(service);
    let mut by_target: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for (at, (pod, _)) in listed.iter().enumerate() {
        for target in targets.resolve(*pod) {
            by_target.entry(target).or_default().push(at);
        }
    }
    let mut groups: BTreeMap<Vec<usize>, Vec<_>> = BTreeMap::new();
    for (target, members) in by_target {
        groups.entry(members).or_default().push(target);
    }
    let needs_no_port = service.spec().ports().is_empty() && service.spec().cluster_ip() == "None";
    if needs_no_port || targets.numbered().next().is_some() {
        groups.entry((0..listed.len()).collect()).or_default();
    }

    let mut subsets = vec![json!({}); groups.len()];
    let mut capacity = ENDPOINTS_ADDRESSES;
    let fields = EndpointSubset::FIELD;
    for (field, ready) in [(fields.addresses(), true), (fields.not_ready_addresses(), false)] {
        for (subset, members) in subsets.iter_mut().zip(groups.keys()) {
            let kept = members.iter().filter(|at| is_ready[**at] == ready).take(capacity);
            let addresses: Vec<Value> = kept.map(|at| listed[*at].1.clone()).collect();
            capacity -= addresses.len();
            field.set_items(subset, addresses);
        }
    }
    let over = groups.keys().map(Vec::len).sum::<usize>() > ENDPOINTS_ADDRESSES;

    let is_used = |subset: &Value| *subset != json!({});
    let mut capacity = ENDPOINTS_PORTS;
    let used = subsets.iter_mut().zip(groups).filter(|(subset, _)| is_used(subset));
    for (subset, (members, named)) in used {
        let numbered = (members.len() == listed.len()).then(|| targets.numbered());
        let named = named.into_iter().flat_map(|(name, number)| targets.named(name, number));
        let ports = sorted_ports(numbered.into_iter().flatten().chain(named).take(capacity));
        capacity -= ports.len();
        fields.ports().set_items(subset, ports);
    }
    subsets.retain(is_used);
    (subsets, over)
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

/// Returns the pod's address. Returns `None` if it has no IP, has finished, or is terminating and
/// `publish` is false.
fn address(service: Service<'_>, pod: Pod<'_>, publish: bool) -> Option<Value> {
    let ip = live_ip(pod)?;
    if pod.metadata().deletion_timestamp().is_set() && !publish {
        return None;
    }
    let mut address =
        json!({"ip": ip, "nodeName": pod.spec().node_name(), "targetRef": target_ref(pod)});
    EndpointAddress::FIELD.hostname().set_or_remove(&mut address, hostname(service, pod));
    Some(address)
}
