//! The parts of a pod's endpoint that EndpointSlices and Endpoints have in common.
use crate::framework::fields;
use api::typed::core_v1::{Pod, Service, ServicePort};
use serde_json::{Value, json};

/// Resolves one Service port for a pod. Returns `None` if the pod lacks the named port.
pub(crate) fn target(port: ServicePort<'_>, pod: Pod<'_>) -> Option<Value> {
    let protocol = protocol_or_tcp(port.protocol());
    let number = match port.target_port().json() {
        Value::String(name) => {
            let containers = pod.spec().containers().iter().chain(pod.spec().init_containers());
            let mut ports = containers.flat_map(|container| container.ports());
            ports
                .find(|port| port.name() == name && protocol_or_tcp(port.protocol()) == protocol)?
                .container_port()?
        }
        Value::Number(number) => number.as_i64().filter(|number| *number > 0)?,
        _ => port.port()?,
    };

    let mut target = json!({"name": port.name(), "port": number, "protocol": protocol});
    fields::copy(ServicePort::FIELD.app_protocol(), port.json(), &mut target);
    Some(target)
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
