//! Mirrors user-written Endpoints of Services without a selector into EndpointSlices, so that nodes
//! route to them (KEP-752). It honours the label `skip-mirror` and ignores slices of other
//! managers.
use crate::framework::controller::Controller;
use crate::framework::fields;
use crate::framework::objects::ObjectError;
use crate::framework::owner_references::{controlled, controller_key, controller_reference};
use crate::framework::pods::generate_name;
use crate::framework::selectors::has_selector;
use crate::framework::service_endpoints::ports_json;
use crate::framework::writes::{Writes, create, remove, replace};
use crate::limits::ENDPOINTS_ADDRESSES;
use api::typed::core_v1::{EndpointAddress, EndpointPort, Endpoints, Service};
use api::typed::discovery_v1::EndpointSlice;
use api::typed::{AddressType, FromJson};
use core::net::IpAddr;
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::watch_event::WatchEvent;
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};
use store::context::Context;
use store::view::View;

const MANAGER_LABEL: &str = "endpointslice.kubernetes.io/managed-by";
const MANAGER: &str = "endpointslicemirroring-controller.k8s.io";
const SKIP: &str = "endpointslice.kubernetes.io/skip-mirror";
/// The annotation of an Endpoints object that is the lock of a leader election.
const LEADER: &str = "control-plane.alpha.kubernetes.io/leader";
/// Annotations that are not copied to the slices.
const NOT_COPIED: [&str; 2] = [
    "endpoints.kubernetes.io/last-change-trigger-time",
    "kubectl.kubernetes.io/last-applied-configuration",
];

pub(crate) const CONTROLLER: Controller =
    Controller { name: "endpoint_slice_mirroring", keys, all, decide };

fn keys(event: &WatchEvent, _view: &View) -> Vec<Key> {
    let key = &event.object.key;
    match &*key.resource {
        Endpoints::RESOURCE => vec![key.clone()],
        Service::RESOURCE => vec![Key::new(Endpoints::RESOURCE, &key.namespace, &key.name)],
        EndpointSlice::RESOURCE => {
            controller_key(&event.object, Endpoints::KIND, Endpoints::RESOURCE)
                .into_iter()
                .collect()
        }
        _ => Vec::new(),
    }
}

fn all(view: &View) -> Vec<Key> {
    view.list(Endpoints::RESOURCE, None).map(|object| object.key.clone()).collect()
}

/// Gives an Endpoints object one slice for each combination of address family and ports, because a
/// slice has only one of each. Its other slices are deleted.
fn decide(context: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let view = context.view;
    // The garbage collector deletes the slices of deleted Endpoints.
    let Some(object) = view.get_key(key).filter(|object| object.facet.deleting.is_none()) else {
        return Ok(Decision::idle());
    };

    // Most Endpoints belong to a Service with a selector, and need no decoding. They read as empty,
    // so a Service that gets a selector loses its mirrored slices below.
    let service = view.get(Service::RESOURCE, &key.namespace, &key.name);
    let is_manual = service.is_some_and(|service| !has_selector(service));
    let value = if is_manual { object.value() } else { Value::Null };
    let source = Endpoints::new(&value);

    // Index the stored slices like the groups, so that a group updates its slice in place.
    let mut spare: BTreeMap<_, VecDeque<&Object>> = BTreeMap::new();
    for slice in controlled(view, EndpointSlice::RESOURCE, object) {
        if slice.facet.label(MANAGER_LABEL) == Some(MANAGER) && slice.facet.deleting.is_none() {
            let family = AddressType::from_json(&EndpointSlice::FIELD.address_type().decode(slice));
            spare.entry((family, ports_json(slice).to_vec())).or_default().push_back(slice);
        }
    }

    let mut writes = Writes::default();
    // `generate_name` counts its attempts here, so that each new slice gets another name.
    let mut count = 0;
    // Endpoints with the label `skip-mirror`, or that record a leader election, get no slices.
    let wanted = if is_mirrored(object, source) { groups(source) } else { BTreeMap::new() };
    for (group, (ports, endpoints)) in wanted {
        // The next decision continues. No spare slice is deleted yet, because it may belong to a
        // group that has not had its turn.
        if writes.is_full() {
            return Ok(Decision::one(writes.list, ""));
        }
        let family = group.0;
        let make = |name: &str, generation: i64| {
            slice(object, source, name, family, (&ports, &endpoints), generation)
        };
        match spare.get_mut(&group).and_then(VecDeque::pop_front) {
            Some(known) => {
                // This write does not pass the API server, which would count the generation.
                let old = known.value();
                let old = EndpointSlice::new(&old);
                let changed = old.endpoints().as_slice() != endpoints;
                let generation = old.metadata().generation().unwrap_or(1) + i64::from(changed);
                writes.put(replace(known, &make(&known.key.name, generation))?);
            }
            None => {
                let prefix = format!("{}-", key.name);
                let name = generate_name(
                    context,
                    EndpointSlice::RESOURCE,
                    &key.namespace,
                    &prefix,
                    object.uid,
                    &mut count,
                );
                writes.put(Some(create(EndpointSlice::RESOURCE, &make(&name, 1))?));
            }
        }
    }

    // No group has taken the remaining slices.
    let mut writes = writes.list;
    writes.extend(spare.into_values().flatten().map(remove));
    Ok(Decision::one(writes, ""))
}

fn is_mirrored(object: &Object, source: Endpoints<'_>) -> bool {
    object.facet.label(SKIP) != Some("true")
        && source.metadata().annotations().get(LEADER).is_none()
}

/// The ports and the endpoints of each wanted slice, by its address family and the JSON of its
/// ports.
type Groups = BTreeMap<(AddressType, Vec<u8>), (Vec<Value>, Vec<Value>)>;

/// Groups the addresses by family and ports.
fn groups(source: Endpoints<'_>) -> Groups {
    let mut groups = Groups::new();
    for subset in source.subsets() {
        let ports: Vec<Value> = subset.ports().iter().map(port).collect();
        let mut v4 = Vec::new();
        let mut v6 = Vec::new();
        let ready = subset.addresses().iter().map(|address| (address, true));
        let not_ready = subset.not_ready_addresses().iter().map(|address| (address, false));
        // An invalid address is not mirrored, as in Kubernetes.
        let valid = ready.chain(not_ready).filter_map(|(address, ready)| {
            Some((address, address.ip().parse::<IpAddr>().ok()?, ready))
        });
        for (address, ip, ready) in valid.take(ENDPOINTS_ADDRESSES) {
            let family = if ip.is_ipv6() { &mut v6 } else { &mut v4 };
            family.push(endpoint(address, ip, ready));
        }
        for (family, endpoints) in [(AddressType::IPv4, v4), (AddressType::IPv6, v6)] {
            if !endpoints.is_empty() {
                let group = groups.entry((family, Value::from(&*ports).to_string().into_bytes()));
                group.or_insert_with(|| (ports.clone(), Vec::new())).1.extend(endpoints);
            }
        }
    }
    groups
}

fn port(port: EndpointPort<'_>) -> Value {
    let protocol = EndpointPort::FIELD.protocol().json(port.json());
    let mut own = json!({"name": port.name(), "port": port.port(), "protocol": protocol});
    fields::copy(EndpointPort::FIELD.app_protocol(), port.json(), &mut own);
    own
}

fn endpoint(address: EndpointAddress<'_>, ip: IpAddr, ready: bool) -> Value {
    let mut endpoint = json!({"addresses": [ip.to_string()], "conditions": {"ready": ready}});
    fields::copy(EndpointAddress::FIELD.hostname(), address.json(), &mut endpoint);
    fields::copy(EndpointAddress::FIELD.node_name(), address.json(), &mut endpoint);
    fields::copy(EndpointAddress::FIELD.target_ref(), address.json(), &mut endpoint);
    endpoint
}

/// Builds a slice with the labels and annotations of `source`, which is the JSON of `object`.
fn slice(
    object: &Object,
    source: Endpoints<'_>,
    name: &str,
    family: AddressType,
    (ports, endpoints): (&[Value], &[Value]),
    generation: i64,
) -> Value {
    let own = &*object.key.name;
    let mut labels = source.metadata().labels().json().as_object().cloned().unwrap_or_default();
    labels.insert("kubernetes.io/service-name".into(), own.into());
    labels.insert(MANAGER_LABEL.into(), MANAGER.into());
    let mut annotations =
        source.metadata().annotations().json().as_object().cloned().unwrap_or_default();
    annotations.retain(|name, _| !NOT_COPIED.contains(&name.as_str()));
    let mut slice = json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
        "addressType": family.as_str(),
        "metadata": {
            "name": name, "generateName": format!("{own}-"), "namespace": &*object.key.namespace,
            "labels": labels, "generation": generation,
            "ownerReferences": [
                controller_reference(Endpoints::API_VERSION, Endpoints::KIND, object)
            ],
        },
        "ports": ports, "endpoints": endpoints,
    });
    if !annotations.is_empty() {
        EndpointSlice::FIELD.metadata().annotations().set(&mut slice, annotations);
    }
    slice
}
