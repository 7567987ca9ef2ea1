//! The EndpointSlice controller: lists the pods and ports of each Service that has a selector. It
//! ignores slices of other managers.
use crate::framework::controller::Controller;
use crate::framework::fields;
use crate::framework::objects::EncodeError;
use crate::framework::owner_references::{controlled, controller_key, controller_reference};
use crate::framework::pods::generate_name;
use crate::framework::selectors::of_labels;
use crate::framework::service_endpoints::{TargetPorts, hostname, live_ip, ports_json, target_ref};
use crate::framework::writes::{Writes, create, remove, replace};
use crate::limits::SLICE_ENDPOINTS;
use api::kinds::conditions::is_true;
use api::kinds::core::pod::conditions::POD_READY;
use api::typed::core_v1::{Node, Pod, Service};
use api::typed::discovery_v1::{Endpoint, EndpointSlice};
use api::typed::{FromJson, List, Map, ServiceType};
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

const SERVICE_LABEL: &str = "kubernetes.io/service-name";
const MANAGER_LABEL: &str = "endpointslice.kubernetes.io/managed-by";
const MANAGER: &str = "endpointslice-controller.k8s.io";

pub(crate) const CONTROLLER: Controller = Controller { name: "endpoint_slice", keys, all, decide };

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    let states = || [Some(object), event.before.as_ref()].into_iter().flatten();
    match &*object.key.resource {
        Service::RESOURCE => vec![object.key.clone()],
        EndpointSlice::RESOURCE => states()
            .find_map(|slice| controller_key(slice, Service::KIND, Service::RESOURCE))
            .into_iter()
            .collect(),
        Pod::RESOURCE => {
            // A pod without an IP address is in no slice.
            if states().all(|pod| pod.facet.field("status.podIP").is_none()) {
                return Vec::new();
            }
            let services = view.list(Service::RESOURCE, Some(&object.key.namespace));
            let selects = |service: &&Arc<Object>| {
                let labels = Service::FIELD.spec().selector().decode(service);
                let selector = of_labels(Map::from_json(&labels));
                selector.is_some_and(|selector| states().any(|pod| selector.matches(&pod.facet)))
            };
            services.filter(selects).map(|service| service.key.clone()).collect()
        }
        _ => Vec::new(),
    }
}

fn all(view: &View) -> Vec<Key> {
    view.list(Service::RESOURCE, None).map(|object| object.key.clone()).collect()
}

fn decide(context: Context<'_>, key: &Key) -> Result<Decision, EncodeError> {
    let view = context.view;
    let Some(object) = view.get_key(key).filter(|object| object.facet.deleting.is_none()) else {
        return Ok(Decision::idle());
    };
    let value = object.value();
    let service = Service::new(&value);
    if service.spec().r#type() == ServiceType::ExternalName {
        return Ok(Decision::idle());
    }
    let Some(selector) = of_labels(service.spec().selector()) else {
        return Ok(Decision::idle());
    };
    let pods =
        view.list(Pod::RESOURCE, Some(&key.namespace)).filter(|pod| selector.matches(&pod.facet));
    // A named target port can differ between pods. Each set of port numbers has its own slices.
    let targets = TargetPorts::of(service);
    let mut groups: BTreeMap<_, Vec<Value>> = BTreeMap::new();
    for pod in pods {
        let pod = pod.value();
        if let Some(endpoint) = endpoint(view, service, Pod::new(&pod)) {
            groups.entry(targets.resolve(Pod::new(&pod))).or_default().push(endpoint);
        }
    }

    let mut sync = SliceSync::new(context, object, service);
    if groups.is_empty() {
        // A Service without endpoints has an empty slice, so readers can see that it was
        // reconciled.
        sync.reconcile(&[], Vec::new())?;
    }
    for (numbers, endpoints) in groups {
        if sync.writes.is_full() {
            return Ok(Decision::one(sync.writes.list, ""));
        }
        let named = numbers.into_iter().flat_map(|(name, number)| targets.named(name, number));
        let mut ports: Vec<Value> = targets.numbered().chain(named).collect();
        ports.sort_by_cached_key(Value::to_string);
        sync.reconcile(&ports, endpoints)?;
    }
    let mut writes = sync.writes.list;
    writes.extend(sync.spare.into_values().flatten().map(remove));
    Ok(Decision::one(writes, ""))
}

/// One decision about the slices of one Service.
struct SliceSync<'a> {
    context: Context<'a>,
    object: &'a Object,
    service: Service<'a>,
    /// The slices that no group of endpoints has taken yet, by the JSON of their ports.
    spare: BTreeMap<&'a [u8], Vec<&'a Object>>,
    writes: Writes,
    /// The number of generated names.
    count: u64,
}

impl<'a> SliceSync<'a> {
    fn new(context: Context<'a>, object: &'a Object, service: Service<'a>) -> Self {
        let mut spare: BTreeMap<_, Vec<&Object>> = BTreeMap::new();
        for slice in controlled(context.view, EndpointSlice::RESOURCE, object) {
            if slice.facet.label(MANAGER_LABEL) == Some(MANAGER) && slice.facet.deleting.is_none() {
                spare.entry(ports_json(slice)).or_default().push(slice);
            }
        }
        Self { context, object, service, spare, writes: Writes::default(), count: 0 }
    }

    /// Puts endpoints with the same ports into slices of at most `SLICE_ENDPOINTS`, changing as few
    /// slices as it can: an endpoint stays where it is. It stops when the command is full.
    fn reconcile(&mut self, ports: &[Value], endpoints: Vec<Value>) -> Result<(), EncodeError> {
        let (object, service) = (self.object, self.service);
        let mut left: BTreeMap<String, Value> = endpoints
            .into_iter()
            .map(|endpoint| (Endpoint::new(&endpoint).target_ref().uid().to_owned(), endpoint))
            .collect();
        let own = self.spare.remove(Value::from(ports).to_string().as_bytes()).unwrap_or_default();
        let mut kept: Vec<(&Object, Vec<Value>)> = Vec::new();
        for slice in own {
            let old = EndpointSlice::FIELD.endpoints().decode(slice);
            let contents = List::<Endpoint<'_>>::from_json(&old).iter().filter_map(|old| {
                let stale = injected(Bug::EndpointsNotRemoved).then(|| old.json().clone());
                left.remove(old.target_ref().uid()).or(stale)
            });
            kept.push((slice, contents.collect()));
        }
        let mut new = left.into_values();
        for (_, contents) in &mut kept {
            let capacity = SLICE_ENDPOINTS.saturating_sub(contents.len());
            contents.extend(new.by_ref().take(capacity));
        }

        let all_empty = kept.iter().all(|(_, contents)| contents.is_empty());
        for (at, (slice, contents)) in kept.iter().enumerate() {
            if self.writes.is_full() {
                return Ok(());
            }
            // Delete empty slices, but keep one if all are empty.
            if contents.is_empty() && !(all_empty && at == 0) {
                self.writes.put(Some(remove(slice)));
            } else {
                let (name, old) = (&slice.key.name, slice.value());
                let old = Some(EndpointSlice::new(&old));
                let new = slice_value(object, service, name, ports, contents, old);
                self.writes.put(replace(slice, &new)?);
            }
        }

        let mut has_slice = !kept.is_empty();
        while (new.len() > 0 || !has_slice) && !self.writes.is_full() {
            let contents: Vec<Value> = new.by_ref().take(SLICE_ENDPOINTS).collect();
            let prefix = format!("{}-", object.key.name);
            let name = generate_name(
                self.context,
                EndpointSlice::RESOURCE,
                &object.key.namespace,
                &prefix,
                object.uid,
                &mut self.count,
            );
            let slice = slice_value(object, service, &name, ports, &contents, None);
            self.writes.put(Some(create(EndpointSlice::RESOURCE, &slice)?));
            has_slice = true;
        }
        Ok(())
    }
}

fn slice_value(
    object: &Object,
    service: Service<'_>,
    name: &str,
    ports: &[Value],
    endpoints: &[Value],
    old: Option<EndpointSlice<'_>>,
) -> Value {
    let mut labels = service.metadata().labels().json().as_object().cloned().unwrap_or_default();
    labels.insert(SERVICE_LABEL.into(), (*object.key.name).into());
    labels.insert(MANAGER_LABEL.into(), MANAGER.into());
    let headless = service.spec().cluster_ip() == "None";
    if headless {
        labels.insert("service.kubernetes.io/headless".into(), "".into());
    }
    let generation = old.map_or(1, |old| {
        let same = old.endpoints().as_slice() == endpoints && old.ports().as_slice() == ports;
        old.metadata().generation().unwrap_or(1) + i64::from(!same)
    });
    let mut slice = json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {
            "name": name, "generateName": format!("{}-", object.key.name),
            "namespace": &*object.key.namespace, "labels": labels, "generation": generation,
            "ownerReferences": [controller_reference(Service::API_VERSION, Service::KIND, object)],
        },
        "ports": ports, "endpoints": endpoints,
    });
    if let Some(old) = old {
        // Webhooks and other controllers may have added these.
        let metadata = EndpointSlice::FIELD.metadata();
        fields::copy(metadata.annotations(), old.json(), &mut slice);
        fields::copy(metadata.finalizers(), old.json(), &mut slice);
    }
    slice
}

/// Returns the pod's endpoint, or `None` if the pod has no IP address or has finished.
fn endpoint(view: &View, service: Service<'_>, pod: Pod<'_>) -> Option<Value> {
    let address = live_ip(pod)?;
    let terminating = pod.metadata().deletion_timestamp().is_set();
    let publish = service.spec().publish_not_ready_addresses();
    let serving = is_true(pod.json(), POD_READY);
    let mut endpoint = json!({
        "addresses": [address],
        "conditions": {
            "ready": publish || (serving && !terminating), "serving": serving || publish,
            "terminating": terminating,
        },
        "nodeName": pod.spec().node_name(),
        "targetRef": target_ref(pod),
    });

    let node = view.get(Node::RESOURCE, "", pod.spec().node_name());
    let zone = node.and_then(|node| node.facet.label("topology.kubernetes.io/zone"));
    Endpoint::FIELD.zone().set_or_remove(&mut endpoint, zone);
    Endpoint::FIELD.hostname().set_or_remove(&mut endpoint, hostname(service, pod));
    Some(endpoint)
}
