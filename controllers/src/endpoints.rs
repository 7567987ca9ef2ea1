//! The Endpoints controller: maintains the Endpoints of each Service that has a selector, for
//! clients that do not read EndpointSlices.
use crate::framework::controller::Controller;
use crate::framework::objects::EncodeError;
use crate::framework::owner_references::controller_key;
use crate::framework::selectors::of_labels;
use crate::framework::service_endpoints::target;
use crate::framework::writes::{create, remove, replace};
use crate::limits::ENDPOINTS_ADDRESSES;
use api::kinds::conditions::{find, is_true};
use api::kinds::core::pod::conditions::POD_READY;
use api::typed::core_v1::Service;
use api::unstructured::{at, flag, list, set, text, unset};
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

const SERVICES: &str = "services";
const RESOURCE: &str = "endpoints";
const SLICES: &str = "endpointslices.discovery.k8s.io";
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
        SERVICES => vec![object.key.clone()],
        RESOURCE => {
            let key = Key::new(SERVICES, &object.key.namespace, &object.key.name);
            if view.get_key(&key).is_some() { vec![key] } else { Vec::new() }
        }
        // Every relevant pod change also changes a slice, so pod events need not be matched a
        // second time.
        SLICES => controller_key(object, "Service", SERVICES).into_iter().collect(),
        _ => Vec::new(),
    }
}

fn all(view: &View) -> Vec<Key> {
    let services = view.list(SERVICES, None).map(|object| object.key.clone());
    let ours = view
        .list(RESOURCE, None)
        .filter(|object| object.facet.label(MANAGER_LABEL) == Some(MANAGER));
    let left = ours.map(|object| Key::new(SERVICES, &object.key.namespace, &object.key.name));
    services.chain(left.filter(|key| view.get_key(key).is_none())).collect()
}

fn decide(Context { view, .. }: Context<'_>, key: &Key) -> Result<Decision, EncodeError> {
    let known = view.get(RESOURCE, &key.namespace, &key.name);
    let Some(object) = view.get_key(key) else {
        let left =
            known.filter(|known| at(&known.value(), "/metadata/annotations").get(LEADER).is_none());
        return Ok(Decision::one(
            left.map(|left| remove(left)).into_iter().collect(),
            "the Service was deleted",
        ));
    };
    let service = object.value();
    if object.facet.deleting.is_some() || text(&service, "/spec/type") == "ExternalName" {
        return Ok(Decision::idle());
    }
    let Some(selector) = of_labels(Service::new(&service).spec().selector()) else {
        return Ok(Decision::idle());
    };
    let namespace = view.get("namespaces", "", &key.namespace);
    if known.is_none() && namespace.is_some_and(|namespace| namespace.facet.deleting.is_some()) {
        return Ok(Decision::idle());
    }
    let pods: Vec<Value> = view
        .list("pods", Some(&key.namespace))
        .filter(|pod| selector.matches(&pod.facet))
        .map(|pod| pod.value())
        .collect();
    Ok(Decision::one(reconcile(known, &service, &pods)?.into_iter().collect(), ""))
}

fn reconcile(
    known: Option<&Arc<Object>>,
    service: &Value,
    pods: &[Value],
) -> Result<Option<Write>, EncodeError> {
    let mut subsets = subsets(service, pods);
    let over = truncate(&mut subsets);
    let labels = labels(service);
    let old = known.map(|known| known.value());
    if let Some(old) = &old
        && list(old, "/subsets") == subsets
        && at(old, "/metadata/labels").as_object() == Some(&labels)
        && at(old, "/metadata/annotations").get(OVER_CAPACITY).is_some() == over
    {
        return Ok(None);
    }
    let mut value = old.clone().unwrap_or_else(|| {
        json!({
            "apiVersion": "v1", "kind": "Endpoints",
            "metadata": {
                "name": text(service, "/metadata/name"),
                "namespace": text(service, "/metadata/namespace"),
            },
        })
    });
    set(&mut value, &["metadata", "labels"], labels);
    put(
        &mut value,
        &["metadata", "annotations", TRIGGERED],
        triggered(old.as_ref(), service, pods),
    );
    put(
        &mut value,
        &["metadata", "annotations", OVER_CAPACITY],
        over.then(|| "truncated".to_owned()),
    );
    if at(&value, "/metadata/annotations").as_object().is_some_and(Map::is_empty) {
        unset(&mut value, &["metadata", "annotations"]);
    }
    if subsets.is_empty() {
        unset(&mut value, &["subsets"]);
    } else {
        set(&mut value, &["subsets"], subsets);
    }
    Ok(match known {
        Some(known) => replace(known, &value)?,
        None => Some(create(RESOURCE, &value)?),
    })
}

fn put(value: &mut Value, path: &[&str], new: Option<String>) {
    match new {
        Some(new) => set(value, path, new),
        None => unset(value, path),
    }
}

/// Returns the Service's labels plus the `managed-by` and `headless` labels.
fn labels(service: &Value) -> Map<String, Value> {
    let mut labels = at(service, "/metadata/labels").as_object().cloned().unwrap_or_default();
    labels.remove(HEADLESS);
    labels.insert(MANAGER_LABEL.into(), MANAGER.into());
    if matches!(text(service, "/spec/clusterIP"), "" | "None") {
        labels.insert(HEADLESS.into(), "".into());
    }
    labels
}

/// Returns the trigger time: the Service's creation time for new Endpoints, otherwise the newest
/// readiness change after the previous trigger time. Two changes in one update get the later time.
fn triggered(old: Option<&Value>, service: &Value, pods: &[Value]) -> Option<String> {
    let Some(old) = old else {
        return Some(text(service, "/metadata/creationTimestamp").to_owned());
    };
    let previous =
        text(at(old, "/metadata/annotations").get(TRIGGERED).unwrap_or(&Value::Null), "");
    let times = pods
        .iter()
        .filter_map(|pod| find(pod, POD_READY))
        .map(|ready| text(ready, "/lastTransitionTime"));
    times.filter(|time| *time > previous).max().map(str::to_owned)
}

/// An address and whether it is ready, by address and uid of its pod.
type Addresses = BTreeMap<(String, String), (Value, bool)>;

/// Groups the pods' addresses by their common ports.
fn subsets(service: &Value, pods: &[Value]) -> Vec<Value> {
    let publish = flag(service, "/spec/publishNotReadyAddresses");
    let mut by_port: BTreeMap<String, (Option<Value>, Addresses)> = BTreeMap::new();
    for pod in pods {
        let Some(address) = address(service, pod, publish) else { continue };
        let ready = publish || is_true(pod, POD_READY);
        let name = (text(&address, "/ip").to_owned(), text(&address, "/targetRef/uid").to_owned());
        let wanted = list(service, "/spec/ports");
        let mut ports: Vec<Option<Value>> =
            wanted.iter().filter_map(|port| target(port, pod)).map(Some).collect();
        if wanted.is_empty() && text(service, "/spec/clusterIP") == "None" {
            ports.push(None);
        }
        for mut port in ports {
            if let Some(port) =
                port.as_mut().and_then(Value::as_object_mut).filter(|port| port["name"] == "")
            {
                port.remove("name");
            }
            let signature = port
                .as_ref()
                .map(|port| format!("{} {port}", text(port, "/name")))
                .unwrap_or_default();
            let group = by_port.entry(signature).or_insert_with(|| (port, Addresses::new()));
            group.1.insert(name.clone(), (address.clone(), ready));
        }
    }
    // Ports with the same addresses share a subset.
    let mut groups: BTreeMap<Vec<(String, String)>, (Vec<Value>, Addresses)> = BTreeMap::new();
    for (port, addresses) in by_port.into_values() {
        let names = addresses.keys().cloned().collect();
        groups.entry(names).or_insert_with(|| (Vec::new(), addresses)).0.extend(port);
    }
    groups.into_values().map(|(ports, addresses)| subset(ports, addresses)).collect()
}

fn subset(ports: Vec<Value>, addresses: Addresses) -> Value {
    let mut subset = Map::new();
    for (member, wanted) in [("addresses", true), ("notReadyAddresses", false)] {
        let some: Vec<Value> = addresses
            .values()
            .filter(|(_, ready)| *ready == wanted)
            .map(|(address, _)| address.clone())
            .collect();
        if !some.is_empty() {
            subset.insert(member.into(), some.into());
        }
    }
    if !ports.is_empty() {
        subset.insert("ports".into(), ports.into());
    }
    subset.into()
}

/// Returns the pod's address. Returns `None` if it has no IP, has finished, or is terminating and
/// `publish` is false.
fn address(service: &Value, pod: &Value, publish: bool) -> Option<Value> {
    let ip = text(pod, "/status/podIP");
    let terminating = !at(pod, "/metadata/deletionTimestamp").is_null();
    if ip.is_empty()
        || matches!(text(pod, "/status/phase"), "Succeeded" | "Failed")
        || (terminating && !publish)
    {
        return None;
    }
    let mut address = json!({"ip": ip, "nodeName": text(pod, "/spec/nodeName"),
        "targetRef": {"kind": "Pod", "namespace": text(pod, "/metadata/namespace"),
            "name": text(pod, "/metadata/name"), "uid": text(pod, "/metadata/uid")}});
    let hostname = text(pod, "/spec/hostname");
    if !hostname.is_empty() && text(pod, "/spec/subdomain") == text(service, "/metadata/name") {
        address["hostname"] = hostname.into();
    }
    Some(address)
}

/// Keeps at most `ENDPOINTS_ADDRESSES` addresses, ready ones first. Returns whether any was
/// removed.
fn truncate(subsets: &mut Vec<Value>) -> bool {
    let mut capacity = ENDPOINTS_ADDRESSES;
    let mut over = false;
    for member in ["addresses", "notReadyAddresses"] {
        for subset in subsets.iter_mut().filter_map(Value::as_object_mut) {
            let Some(addresses) = subset.get_mut(member).and_then(Value::as_array_mut) else {
                continue;
            };
            over |= addresses.len() > capacity;
            addresses.truncate(capacity);
            capacity -= addresses.len();
            if addresses.is_empty() {
                subset.remove(member);
            }
        }
    }
    subsets.retain(|subset| {
        subset.get("addresses").is_some() || subset.get("notReadyAddresses").is_some()
    });
    over
}
