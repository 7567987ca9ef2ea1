//! The EndpointSlice controller: lists the pods and ports of each Service that has a selector. It
//! ignores slices of other managers.
//!
//! The pods are grouped by their port numbers, and each group fills its own slices. Nodes receive
//! each slice that changes, so an endpoint stays in its slice, and a slice is added only when the
//! others of its group are full. Endpoints are built and compared as bytes of canonical JSON, so a
//! change of one pod decodes no other pod.
use crate::framework::controller::Controller;
use crate::framework::fields;
use crate::framework::objects::ObjectError;
use crate::framework::owner_references::{controlled, controller_key, controller_reference};
use crate::framework::pods::generate_name;
use crate::framework::selectors::{of_labels, selected};
use crate::framework::service_endpoints::{
    PodEndpoint, TargetPorts, json_array, ports_json, push_json, services_affected_by, services_of,
};
use crate::framework::writes::{Writes, put_with_field, remove};
use crate::limits::SLICE_ENDPOINTS;
use api::kinds::core::service::families::served_families;
use api::typed::ServiceType;
use api::typed::core_v1::{Node, Pod, Service};
use api::typed::discovery_v1::{Endpoint, EndpointSlice};
use model::command::Write;
use model::decision::Decision;
use model::injected_bugs::{Bug, injected};
use model::ip_family::IpFamily;
use model::object::key::Key;
use model::object::{Object, raw};
use model::watch_event::{EventType, WatchEvent};
use serde_json::{Value, json};
use std::borrow::Cow;
use std::collections::BTreeMap;
use store::context::Context;
use store::view::View;

const SERVICE_LABEL: &str = "kubernetes.io/service-name";
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
const MANAGER_LABEL: &str = "endpointslice.kubernetes.io/managed-by";
const MANAGER: &str = "endpointslice-controller.k8s.io";
/// Capacity for an endpoint, so that it is usually allocated once.
const ENDPOINT_BYTES: usize = 320;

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
        Pod::RESOURCE => services_affected_by(event, view),
        // Each endpoint has the zone of its node.
        Node::RESOURCE if changes_zone(event) => {
            services_of(view.list_by_field(Pod::RESOURCE, "spec.nodeName", &object.key.name), view)
        }
        _ => Vec::new(),
    }
}

/// Whether a Node gets another zone, or comes or goes with one.
fn changes_zone(event: &WatchEvent) -> bool {
    let other = event.before.as_ref().filter(|_| event.event_type == EventType::Modified);
    event.object.facet.label(ZONE_LABEL) != other.and_then(|node| node.facet.label(ZONE_LABEL))
}

fn all(view: &View) -> Vec<Key> {
    view.list(Service::RESOURCE, None).map(|object| object.key.clone()).collect()
}

/// Makes the slices of a Service list the pods that it selects. Each group of pods takes the stored
/// slices with its ports, and the slices that no group takes are deleted.
fn decide(context: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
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

    let pods = selected(view, Pod::RESOURCE, &key.namespace, &selector);
    // A named target port can differ between pods. Each family and set of port numbers has its own
    // slices.
    let targets = TargetPorts::of(service);
    let mut groups: BTreeMap<_, Vec<PodEndpoint<'_>>> = BTreeMap::new();
    let mut sync = SliceSync::new(context, object, service);
    for family in served_families(view, service) {
        let known = groups.len();
        for endpoint in pods.iter().filter_map(|pod| PodEndpoint::of(view, pod, family)) {
            groups.entry((family, targets.resolve(&endpoint))).or_default().push(endpoint);
        }
        if groups.len() == known {
            // A family without endpoints has an empty slice, so readers can see that it was
            // reconciled.
            sync.reconcile(family, &[], &[])?;
        }
    }

    for ((family, numbers), endpoints) in groups {
        // The next decision continues. No spare slice is deleted yet, because it may belong to a
        // group that has not had its turn.
        if sync.writes.is_full() {
            return Ok(Decision::one(sync.writes.list, ""));
        }
        let named = numbers.into_iter().flat_map(|(name, number)| targets.named(name, number));
        let mut ports: Vec<Value> = targets.numbered().chain(named).collect();
        ports.sort_by_cached_key(Value::to_string);
        sync.reconcile(family, &ports, &endpoints)?;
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
    /// The slices that no group of endpoints has taken yet, by family and the JSON of their ports.
    spare: BTreeMap<(IpFamily, Vec<u8>), Vec<&'a Object>>,
    writes: Writes,
    /// The number of generated names.
    count: u64,
}

impl<'a> SliceSync<'a> {
    fn new(context: Context<'a>, object: &'a Object, service: Service<'a>) -> Self {
        let mut spare: BTreeMap<_, Vec<&Object>> = BTreeMap::new();
        for slice in controlled(context.view, EndpointSlice::RESOURCE, object) {
            if slice.facet.label(MANAGER_LABEL) == Some(MANAGER) && slice.facet.deleting.is_none() {
                let address_type = raw::get(&slice.bytes, &EndpointSlice::FIELD.address_type());
                let family =
                    if address_type == Some(b"\"IPv6\"") { IpFamily::Ipv6 } else { IpFamily::Ipv4 };
                spare.entry((family, ports_json(slice).to_vec())).or_default().push(slice);
            }
        }
        Self { context, object, service, spare, writes: Writes::default(), count: 0 }
    }

    /// Puts endpoints with the same ports into slices of at most `SLICE_ENDPOINTS`, changing as few
    /// slices as it can: an endpoint stays where it is. It stops when the command is full.
    fn reconcile(
        &mut self,
        family: IpFamily,
        ports: &[Value],
        pods: &[PodEndpoint<'_>],
    ) -> Result<(), ObjectError> {
        // These are the endpoints that have no slice yet. The key is the pod's uid as JSON, so that
        // the bytes of a stored endpoint can be looked up without decoding.
        let mut left: BTreeMap<Vec<u8>, Cow<'_, [u8]>> = pods
            .iter()
            .map(|pod| (format!("\"{}\"", pod.pod.uid).into_bytes(), self.endpoint(pod).into()))
            .collect();

        // Each stored slice keeps the pods that it lists, in their current state, and loses those
        // that are no longer endpoints. `spare` has the stored slices that no group has taken yet,
        // by their ports.
        let own = self
            .spare
            .remove(&(family, Value::from(ports).to_string().into_bytes()))
            .unwrap_or_default();
        let mut kept: Vec<(OldSlice<'_>, Vec<_>)> = Vec::new();
        for object in own {
            let endpoints = raw::get(&object.bytes, &EndpointSlice::FIELD.endpoints());
            let endpoints = endpoints.filter(|json| *json != b"null").unwrap_or(b"[]");
            let contents = raw::items(endpoints).filter_map(|old| {
                let stale = injected(Bug::EndpointsNotRemoved).then_some(old.into());
                let uid = raw::get(old, &Endpoint::FIELD.target_ref().uid());
                uid.and_then(|uid| left.remove(uid)).or(stale)
            });
            kept.push((OldSlice { object, endpoints }, contents.collect()));
        }

        // New endpoints first fill the free places of these slices.
        let mut new = left.into_values();
        for (_, contents) in &mut kept {
            let capacity = SLICE_ENDPOINTS.saturating_sub(contents.len());
            contents.extend(new.by_ref().take(capacity));
        }

        assert!(
            new.len() == 0 || kept.iter().all(|(_, all)| all.len() >= SLICE_ENDPOINTS),
            "a slice is added only when the others are full"
        );

        // Write the stored slices. One that has not changed gives no write.
        let all_empty = kept.iter().all(|(_, contents)| contents.is_empty());
        for (at, (old, contents)) in kept.iter().enumerate() {
            if self.writes.is_full() {
                return Ok(());
            }
            // Delete empty slices, but keep one if all are empty: it shows readers that the Service
            // was reconciled.
            let is_placeholder = all_empty && at == 0;
            if contents.is_empty() && !is_placeholder {
                self.writes.put(Some(remove(old.object)));
            } else {
                self.writes.put(self.write(
                    &old.object.key.name,
                    family,
                    ports,
                    contents,
                    Some(old),
                )?);
            }
        }

        // The remaining endpoints get new slices. A Service without any slice gets an empty one.
        let mut has_slice = !kept.is_empty();
        while (new.len() > 0 || !has_slice) && !self.writes.is_full() {
            let contents: Vec<_> = new.by_ref().take(SLICE_ENDPOINTS).collect();
            let name = generate_name(
                self.context,
                EndpointSlice::RESOURCE,
                &self.object.key.namespace,
                &format!("{}-", self.object.key.name),
                self.object.uid,
                &mut self.count,
            );
            self.writes.put(self.write(&name, family, ports, &contents, None)?);
            has_slice = true;
        }
        Ok(())
    }

    /// Returns the write of a slice, or `None` if it equals `old`, which has the same ports.
    ///
    /// The slice is built anew from the Service. Its endpoints are already JSON, and are inserted
    /// as bytes at the end, because decoding them would take most of the decision.
    fn write(
        &self,
        name: &str,
        family: IpFamily,
        ports: &[Value],
        endpoints: &[Cow<'_, [u8]>],
        old: Option<&OldSlice<'_>>,
    ) -> Result<Option<Write>, ObjectError> {
        let object = self.object;
        let service = self.service;

        // A slice has the Service's labels. The controller's own come last, so that they win.
        let mut labels =
            service.metadata().labels().json().as_object().cloned().unwrap_or_default();
        labels.insert(SERVICE_LABEL.into(), (*object.key.name).into());
        labels.insert(MANAGER_LABEL.into(), MANAGER.into());
        if service.spec().cluster_ip() == "None" {
            labels.insert("service.kubernetes.io/headless".into(), "".into());
        }

        let endpoints = json_array(endpoints, |json, out| out.extend_from_slice(json));

        // This write does not pass the API server, so the controller counts the generation itself.
        let generation = old.map_or(1, |old| {
            old.object.facet.generation.max(1) + u64::from(old.endpoints != endpoints)
        });
        let mut slice = json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
            "addressType": family.as_str(),
            "metadata": {
                "name": name, "generateName": format!("{}-", object.key.name),
                "namespace": &*object.key.namespace, "labels": labels, "generation": generation,
                "ownerReferences":
                    [controller_reference(Service::API_VERSION, Service::KIND, object)],
            },
            "ports": ports,
        });

        let old = old.map(|old| old.object);
        if let Some(old) = old {
            // Webhooks and other controllers may have added these.
            let metadata = EndpointSlice::FIELD.metadata();
            let old = json!({"metadata": metadata.decode(old)});
            fields::copy(metadata.annotations(), &old, &mut slice);
            fields::copy(metadata.finalizers(), &old, &mut slice);
        }
        put_with_field(EndpointSlice::RESOURCE, old, &slice, ("endpoints", &endpoints))
    }

    /// Returns the hints that say which clients should prefer an endpoint, according to
    /// `trafficDistribution` (KEP-4444, KEP-3015).
    fn hints(&self, node: &str, zone: Option<&str>) -> Option<Value> {
        let node = match self.service.spec().traffic_distribution() {
            "PreferSameNode" => Some(node).filter(|name| !name.is_empty()),
            "PreferSameZone" | "PreferClose" => None,
            _ => return None,
        };
        // A label may be empty, but the name in a hint may not.
        let zone = zone.filter(|name| !name.is_empty());
        let lists = [("forNodes", node), ("forZones", zone)].into_iter();
        let lists = lists.filter_map(|(list, name)| Some((list, json!([{"name": name?}]))));
        node.or(zone).map(|_| lists.collect())
    }

    /// Returns the canonical JSON of a pod's endpoint. The fields must stay in alphabetical order.
    fn endpoint(&self, pod: &PodEndpoint<'_>) -> Vec<u8> {
        let publish = self.service.spec().publish_not_ready_addresses();
        let serving = pod.ready.is_true();
        let terminating = pod.is_terminating();
        let mut out = Vec::with_capacity(ENDPOINT_BYTES);
        push_json(&mut out, r#"{"addresses":"#, [pod.ip]);
        push_json(&mut out, r#","conditions":{"ready":"#, publish || (serving && !terminating));
        push_json(&mut out, r#","serving":"#, publish || serving);
        push_json(&mut out, r#","terminating":"#, terminating);
        out.extend_from_slice(b"},");

        let node = self.context.view.get(Node::RESOURCE, "", pod.node);
        let zone = node.and_then(|node| node.facet.label(ZONE_LABEL));
        if let Some(hints) = self.hints(pod.node, zone) {
            push_json(&mut out, r#""hints":"#, hints);
            out.push(b',');
        }
        pod.push_hostname(&self.object.key.name, &mut out);
        pod.push_target(&mut out);
        if let Some(zone) = zone {
            push_json(&mut out, r#","zone":"#, zone);
        }
        out.push(b'}');
        out
    }
}

/// A stored slice, and the JSON of its endpoints.
struct OldSlice<'a> {
    object: &'a Object,
    endpoints: &'a [u8],
}
