//! The parts of a pod's endpoint that EndpointSlices and Endpoints have in common.
use crate::framework::fields;
use api::typed::core_v1::{Pod, Service, ServicePort};
use api::typed::discovery_v1::EndpointSlice;
use model::object::{Object, raw};
use serde_json::{Value, json};
use std::collections::BTreeMap;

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
    pub(crate) fn resolve(&self, pod: Pod<'_>) -> BTreeMap<PortName<'a>, i64> {
        let mut numbers = BTreeMap::new();
        let containers = pod.spec().containers().iter().chain(pod.spec().init_containers());
        for port in containers.flat_map(|container| container.ports()) {
            let name = (port.name(), protocol_or_tcp(port.protocol()));
            if let Some(known) = self.find(name)
                && let Some(number) = port.container_port()
            {
                numbers.entry(known).or_insert(number);
            }
        }
        numbers
    }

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

/// Returns the pod's IP address, unless it has none or has finished.
pub(crate) fn live_ip(pod: Pod<'_>) -> Option<&str> {
    let ip = pod.status().pod_ip();
    (!ip.is_empty() && !pod.status().phase().is_terminal()).then_some(ip)
}

/// Returns the pod's host name, if the Service is its subdomain.
pub(crate) fn hostname<'a>(service: Service<'_>, pod: Pod<'a>) -> Option<&'a str> {
    let hostname = pod.spec().hostname();
    (!hostname.is_empty() && pod.spec().subdomain() == service.metadata().name())
        .then_some(hostname)
}

pub(crate) fn target_ref(pod: Pod<'_>) -> Value {
    let metadata = pod.metadata();
    json!({
        "kind": Pod::KIND, "namespace": metadata.namespace(), "name": metadata.name(),
        "uid": metadata.uid(),
    })
}
