//! The parts of a pod's endpoint that EndpointSlices and Endpoints have in common.
use crate::framework::fields;
use crate::framework::pods::{is_minor_update, phase};
use crate::framework::selectors::{has_labels, has_selector};
use api::kinds::core::endpoints::is_special_address;
use api::kinds::core::pod::summary::{PodNames, ReadyCondition, pod_ips};
use api::kinds::selectable_fields::SELECTOR;
use api::typed::core_v1::{Node, Service, ServicePort};
use api::typed::discovery_v1::EndpointSlice;
use api::validation::names;
use core::net::IpAddr;
use model::injected_bugs::{Bug, injected};
use model::ip_family::IpFamily;
use model::object::key::Key;
use model::object::{Object, raw};
use model::watch_event::WatchEvent;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::view::View;

/// Returns the Services whose endpoints the event of a pod can change.
pub(crate) fn services_affected_by(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    let states = || [Some(object), event.before.as_ref()].into_iter().flatten();
    // A pod without an IP address is no endpoint.
    if states().all(|pod| pod.facet.field("status.podIP").is_none()) {
        return Vec::new();
    }
    if is_minor_update(event) && states().all(|pod| has_same_address(pod, object)) {
        return Vec::new();
    }

    // A pod with new labels must also leave the Services that selected its old labels.
    let relabeled = states().find(|pod| pod.facet.labels != object.facet.labels);
    let relabeled = relabeled.filter(|_| !injected(Bug::RelabeledPodKeepsEndpoint));
    services_of([object].into_iter().chain(relabeled), view)
}

/// Returns the Services that select any of these pods.
pub(crate) fn services_of<'a>(
    pods: impl Iterator<Item = &'a Arc<Object>>,
    view: &View,
) -> Vec<Key> {
    let mut keys = BTreeSet::new();
    for pod in pods {
        for service in view.list_selecting(Service::RESOURCE, pod) {
            if has_labels(pod, SELECTOR.of(service).as_bytes()) && has_selector(service) {
                keys.insert(service.key.clone());
            }
        }
    }
    keys.into_iter().collect()
}

/// Whether two states of a pod have the same IP address, host name and named ports.
fn has_same_address(pod: &Object, other: &Object) -> bool {
    pod_ips(pod).eq(pod_ips(other)) && PodNames::of(pod) == PodNames::of(other)
}

/// The name and the protocol of a container port.
pub(crate) type PortName<'a> = (&'a str, &'a str);

/// The ports of a Service by their targets. Only named targets differ between pods, so the work for
/// a pod does not grow with the ports of the Service.
pub(crate) struct TargetPorts<'a> {
    numbered: Vec<(ServicePort<'a>, i64)>,
    named: BTreeMap<PortName<'a>, Vec<ServicePort<'a>>>,
}

impl<'a> TargetPorts<'a> {
    pub(crate) fn of(service: Service<'a>) -> Self {
        let mut targets = Self { numbered: Vec::new(), named: BTreeMap::new() };
        for port in service.spec().ports() {
            let number = match port.target_port().json() {
                Value::String(name) => {
                    let name = (name.as_str(), protocol_or_tcp(port.protocol()));
                    targets.named.entry(name).or_default().push(port);
                    continue;
                }
                Value::Number(number) => number.as_i64().filter(|number| *number > 0),
                _ => port.port(),
            };
            targets.numbered.extend(number.map(|number| (port, number)));
        }
        targets
    }

    /// Returns the number of each named target that the pod has.
    pub(crate) fn resolve(&self, pod: &PodEndpoint<'_>) -> BTreeMap<PortName<'a>, i64> {
        let mut numbers = BTreeMap::new();
        if self.named.is_empty() {
            return numbers;
        }
        for (name, protocol, number) in pod.names.ports() {
            if let Some(known) = self.find((name, protocol_or_tcp(protocol))) {
                numbers.entry(known).or_insert(number);
            }
        }
        numbers
    }

    /// Returns `name` if a port of the Service targets it. The result borrows from the Service, so
    /// it outlives the pod's name.
    fn find(&self, name: PortName<'_>) -> Option<PortName<'a>> {
        let named: &BTreeMap<PortName<'_>, Vec<ServicePort<'a>>> = &self.named;
        let port = named.get(&name)?.first()?;
        Some((port.target_port().json().as_str()?, protocol_or_tcp(port.protocol())))
    }

    /// Builds the endpoint ports that all pods have.
    pub(crate) fn numbered(&self) -> impl Iterator<Item = Value> {
        self.numbered.iter().map(|(port, number)| endpoint_port(*port, *number))
    }

    /// Builds the endpoint ports of the pods that give the target `name` this number.
    pub(crate) fn named(&self, name: PortName<'a>, number: i64) -> impl Iterator<Item = Value> {
        self.named.get(&name).into_iter().flatten().map(move |port| endpoint_port(*port, number))
    }
}

fn endpoint_port(port: ServicePort<'_>, number: i64) -> Value {
    let protocol = protocol_or_tcp(port.protocol());
    let mut target = json!({"name": port.name(), "port": number, "protocol": protocol});
    fields::copy(ServicePort::FIELD.app_protocol(), port.json(), &mut target);
    target
}

/// Returns the JSON of a slice's ports, which is equal for equal ports.
pub(crate) fn ports_json(slice: &Object) -> &[u8] {
    let ports = raw::get(&slice.bytes, &EndpointSlice::FIELD.ports());
    ports.filter(|ports| *ports != b"null").unwrap_or(b"[]")
}

pub(crate) fn protocol_or_tcp(protocol: &str) -> &str {
    if protocol.is_empty() { "TCP" } else { protocol }
}

/// A pod that has a usable IP address and has not finished. All parts come from its facet, and are
/// written as canonical JSON: a tree for each pod of a Service would take most of a decision.
pub(crate) struct PodEndpoint<'a> {
    pub(crate) pod: &'a Object,
    pub(crate) ip: &'a str,
    pub(crate) node: &'a str,
    pub(crate) ready: ReadyCondition<'a>,
    names: PodNames<'a>,
}

impl<'a> PodEndpoint<'a> {
    /// Returns `None` if the pod has finished or has no usable address of this family.
    pub(crate) fn of(view: &View, pod: &'a Object, family: IpFamily) -> Option<Self> {
        let (ip, address) = pod_ips(pod).find_map(|ip| Some((ip, family.parse_address(ip)?)))?;
        let node = pod.facet.field("spec.nodeName").unwrap_or_default();
        if phase(pod).is_terminal() || !can_be_endpoint(view, ip, address, node) {
            return None;
        }
        Some(Self { pod, ip, node, ready: ReadyCondition::of(pod), names: PodNames::of(pod) })
    }

    pub(crate) fn is_terminating(&self) -> bool {
        self.pod.facet.deleting.is_some()
    }

    /// Appends the field `hostname` and a comma, if the Service is the pod's subdomain.
    pub(crate) fn push_hostname(&self, service: &str, out: &mut Vec<u8>) {
        if let Some(hostname) = self.names.hostname_in(service)
            && names::label(hostname).is_empty()
        {
            push_json(out, r#""hostname":"#, hostname);
            out.push(b',');
        }
    }

    /// Appends the fields `nodeName` and `targetRef`.
    pub(crate) fn push_target(&self, out: &mut Vec<u8>) {
        if !self.node.is_empty() {
            push_json(out, r#""nodeName":"#, self.node);
            out.push(b',');
        }
        push_json(out, r#""targetRef":{"kind":"Pod","name":"#, &*self.pod.key.name);
        push_json(out, r#","namespace":"#, &*self.pod.key.namespace);
        push_json(out, r#","uid":"#, format_args!("{}", self.pod.uid));
        out.push(b'}');
    }
}

/// Whether a pod with this address and node passes the validation of an endpoint.
///
/// The writer of a pod's status can name any address. One that no client could put into an
/// endpoint, such as that of a cloud's metadata service, would make the whole object invalid. Only
/// that pod is left out, so that the Service keeps its other endpoints. The list of endpoints is
/// not validated again, because decoding it would cost more than the whole decision.
fn can_be_endpoint(view: &View, ip: &str, address: IpAddr, node: &str) -> bool {
    if address != address.to_canonical() {
        return false;
    }
    if !node.is_empty() && !names::subdomain(node).is_empty() {
        return false;
    }
    if !address.is_loopback() {
        return !is_special_address(ip);
    }
    // On a machine without a network, the node and its processes share a loopback address.
    let addresses = Node::FIELD.status().addresses();
    view.get(Node::RESOURCE, "", node)
        .is_some_and(|node| node.mentions(&addresses, &format!("\"{ip}\"")))
}

/// Appends `prefix` and the JSON of `value`.
pub(crate) fn push_json(out: &mut Vec<u8>, prefix: &str, value: impl serde::Serialize) {
    out.extend_from_slice(prefix.as_bytes());
    serde_json::to_writer(out, &value).expect("the callers' values have a JSON form");
}

/// Returns a JSON array whose items `push` appends.
pub(crate) fn json_array<T>(
    items: impl IntoIterator<Item = T>,
    mut push: impl FnMut(T, &mut Vec<u8>),
) -> Vec<u8> {
    let mut out = vec![b'['];
    for item in items {
        if out.len() > 1 {
            out.push(b',');
        }
        push(item, &mut out);
    }
    out.push(b']');
    out
}
