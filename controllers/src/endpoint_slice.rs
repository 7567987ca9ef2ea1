//! The EndpointSlice controller: lists the pods and ports of each Service that has a selector. It
//! ignores slices of other managers.
use crate::framework::controller::Controller;
use crate::framework::objects::EncodeError;
use crate::framework::owner_references::{controlled, controller_key, controller_reference};
use crate::framework::pods::generate_name;
use crate::framework::selectors::of_labels;
use crate::framework::service_endpoints::target;
use crate::framework::writes::{create, remove, replace};
use crate::limits::SLICE_ENDPOINTS;
use api::kinds::conditions::{find, is_true};
use api::kinds::core::pod::conditions::POD_READY;
use api::typed::core_v1::Service;
use api::typed::{self, FromJson};
use api::unstructured::{at, flag, list, number, text};
use model::command::Write;
use model::decision::Decision;
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::object::key::Key;
use model::watch_event::WatchEvent;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use store::context::Context;
use store::view::View;

const RESOURCE: &str = "services";
const SLICES: &str = "endpointslices.discovery.k8s.io";
const SERVICE_LABEL: &str = "kubernetes.io/service-name";
const MANAGER_LABEL: &str = "endpointslice.kubernetes.io/managed-by";
const MANAGER: &str = "endpointslice-controller.k8s.io";

pub(crate) const CONTROLLER: Controller = Controller { name: "endpoint_slice", keys, all, decide };

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    let states = || [Some(object), event.before.as_ref()].into_iter().flatten();
    match &*object.key.resource {
        RESOURCE => vec![object.key.clone()],
        SLICES => states()
            .find_map(|slice| controller_key(slice, "Service", RESOURCE))
            .into_iter()
            .collect(),
        "pods" => {
            // A pod without an IP address is in no slice.
            if states().all(|pod| pod.facet.field("status.podIP").is_none()) {
                return Vec::new();
            }
            let services = view.list(RESOURCE, Some(&object.key.namespace));
            let selects = |service: &&Arc<Object>| {
                let selector = of_labels(typed::Map::from_json(
                    &Service::FIELD.spec().selector().decode(service),
                ));
                selector.is_some_and(|selector| states().any(|pod| selector.matches(&pod.facet)))
            };
            services.filter(selects).map(|service| service.key.clone()).collect()
        }
        _ => Vec::new(),
    }
}

fn all(view: &View) -> Vec<Key> {
    view.list(RESOURCE, None).map(|object| object.key.clone()).collect()
}

fn decide(Context { view, .. }: Context<'_>, key: &Key) -> Result<Decision, EncodeError> {
    let Some(object) = view.get_key(key).filter(|object| object.facet.deleting.is_none()) else {
        return Ok(Decision::idle());
    };
    let service = object.value();
    if text(&service, "/spec/type") == "ExternalName" {
        return Ok(Decision::idle());
    }
    let Some(selector) = of_labels(Service::new(&service).spec().selector()) else {
        return Ok(Decision::idle());
    };
    let pods = view.list("pods", Some(&key.namespace)).filter(|pod| selector.matches(&pod.facet));
    // A named target port can differ between pods. Each set of port numbers has its own slices.
    let mut groups: BTreeMap<String, (Vec<Value>, Vec<Value>)> = BTreeMap::new();
    for pod in pods {
        let pod = pod.value();
        if let Some(endpoint) = endpoint(view, &service, &pod) {
            let ports = ports(&service, &pod);
            let signature = Value::from(ports.clone()).to_string();
            groups.entry(signature).or_insert_with(|| (ports, Vec::new())).1.push(endpoint);
        }
    }
    if groups.is_empty() {
        // A Service without endpoints has an empty slice, so readers can see that it was
        // reconciled.
        groups.insert(String::new(), (Vec::new(), Vec::new()));
    }
    let slices: Vec<&Arc<Object>> = controlled(view, SLICES, object)
        .into_iter()
        .filter(|slice| {
            slice.facet.label(MANAGER_LABEL) == Some(MANAGER) && slice.facet.deleting.is_none()
        })
        .collect();
    let writes = reconcile(view, object, &service, groups, &slices)?;
    Ok(Decision::one(writes, ""))
}

/// Puts each group's endpoints into slices of at most `SLICE_ENDPOINTS`, changing as few slices as
/// it can: an endpoint stays where it is.
fn reconcile(
    view: &View,
    object: &Arc<Object>,
    service: &Value,
    groups: BTreeMap<String, (Vec<Value>, Vec<Value>)>,
    slices: &[&Arc<Object>],
) -> Result<Vec<Write>, EncodeError> {
    let mut writes = Vec::new();
    let mut spare: Vec<&Arc<Object>> = slices.to_vec();
    let mut count = 0;
    for (ports, endpoints) in groups.into_values() {
        let mut left: BTreeMap<String, Value> = endpoints
            .into_iter()
            .map(|endpoint| (text(&endpoint, "/targetRef/uid").to_owned(), endpoint))
            .collect();
        let (own, others) =
            spare.into_iter().partition(|slice| list(&slice.value(), "/ports") == ports);
        spare = others;
        let own: Vec<&Arc<Object>> = own;
        let mut kept: Vec<(&Arc<Object>, Vec<Value>)> = Vec::new();
        for slice in own {
            let contents = list(&slice.value(), "/endpoints")
                .iter()
                .filter_map(|old| {
                    let stale = injected(Bug::EndpointsNotRemoved).then(|| old.clone());
                    left.remove(text(old, "/targetRef/uid")).or(stale)
                })
                .collect();
            kept.push((slice, contents));
        }
        let mut new = left.into_values();
        for (_, contents) in &mut kept {
            let capacity = SLICE_ENDPOINTS.saturating_sub(contents.len());
            contents.extend(new.by_ref().take(capacity));
        }
        let empty_ones = kept.iter().filter(|(_, contents)| contents.is_empty()).count();
        let all_empty = empty_ones == kept.len();
        for (at, (slice, contents)) in kept.iter().enumerate() {
            // Delete empty slices, but keep one if all are empty.
            if contents.is_empty() && !(all_empty && at == 0) {
                writes.push(remove(slice));
            } else {
                let name = slice.key.name.to_string();
                writes.extend(replace(
                    slice,
                    &slice_value(object, service, &name, &ports, contents, Some(&slice.value())),
                )?);
            }
        }
        loop {
            let contents: Vec<Value> = new.by_ref().take(SLICE_ENDPOINTS).collect();
            if contents.is_empty() && !kept.is_empty() {
                break;
            }
            let prefix = format!("{}-", object.key.name);
            let name =
                generate_name(view, SLICES, &object.key.namespace, &prefix, object.uid, &mut count);
            let more = !contents.is_empty();
            writes.push(create(
                SLICES,
                &slice_value(object, service, &name, &ports, &contents, None),
            )?);
            if !more || new.len() == 0 {
                break;
            }
        }
    }
    writes.extend(spare.into_iter().map(|slice| remove(slice)));
    Ok(writes)
}

fn slice_value(
    object: &Object,
    service: &Value,
    name: &str,
    ports: &[Value],
    endpoints: &[Value],
    old: Option<&Value>,
) -> Value {
    let mut labels = at(service, "/metadata/labels").as_object().cloned().unwrap_or_default();
    labels.insert(SERVICE_LABEL.into(), (*object.key.name).into());
    labels.insert(MANAGER_LABEL.into(), MANAGER.into());
    let headless = text(service, "/spec/clusterIP") == "None";
    if headless {
        labels.insert("service.kubernetes.io/headless".into(), "".into());
    }
    let generation = old.map_or(1, |old| {
        let same = list(old, "/endpoints") == endpoints && list(old, "/ports") == ports;
        number(old, "/metadata/generation").unwrap_or(1) + i64::from(!same)
    });
    json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {
            "name": name, "generateName": format!("{}-", object.key.name),
            "namespace": &*object.key.namespace, "labels": labels, "generation": generation,
            "ownerReferences": [controller_reference("v1", "Service", object)],
        },
        "ports": ports, "endpoints": endpoints,
    })
}

/// Returns the pod's endpoint, or `None` if the pod has no IP address or has finished.
fn endpoint(view: &View, service: &Value, pod: &Value) -> Option<Value> {
    let address = text(pod, "/status/podIP");
    let phase = text(pod, "/status/phase");
    if address.is_empty() || matches!(phase, "Succeeded" | "Failed") {
        return None;
    }
    let terminating = !at(pod, "/metadata/deletionTimestamp").is_null();
    let publish = flag(service, "/spec/publishNotReadyAddresses");
    let serving = find(pod, POD_READY).is_some() && is_true(pod, POD_READY);
    let mut endpoint = json!({
        "addresses": [address],
        "conditions": {
            "ready": publish || (serving && !terminating), "serving": serving || publish,
            "terminating": terminating,
        },
        "nodeName": text(pod, "/spec/nodeName"),
        "targetRef": {
            "kind": "Pod", "namespace": text(pod, "/metadata/namespace"),
            "name": text(pod, "/metadata/name"), "uid": text(pod, "/metadata/uid"),
        },
    });
    let node = view.get("nodes", "", text(pod, "/spec/nodeName"));
    if let Some(zone) = node.and_then(|node| node.facet.label("topology.kubernetes.io/zone")) {
        endpoint["zone"] = zone.into();
    }
    let hostname = text(pod, "/spec/hostname");
    if !hostname.is_empty() && text(pod, "/spec/subdomain") == text(service, "/metadata/name") {
        endpoint["hostname"] = hostname.into();
    }
    Some(endpoint)
}

/// Resolves the Service's target ports for this pod, omitting named ports that the pod lacks.
fn ports(service: &Value, pod: &Value) -> Vec<Value> {
    let mut ports: Vec<Value> =
        list(service, "/spec/ports").iter().filter_map(|port| target(port, pod)).collect();
    ports.sort_by_cached_key(Value::to_string);
    ports
}
