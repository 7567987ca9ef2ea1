//! Finds the endpoints of a webhook or an aggregated API server, and connects to one (Kubernetes'
//! `util/proxy/proxy.go`). A member needs no route to pods: it reaches them through their nodes.
use super::client::{Address, CallError};
use crate::http::request::Duplex;
use crate::interfaces::nodes::Nodes;
use api::typed::ServiceType;
use api::typed::core_v1::{Pod, Service};
use api::typed::discovery_v1::{self, EndpointSlice};
use consensus::Member;
use https::DialError;
use messages::{PodStream, StreamKind};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use store::view::View;

/// The resources that `find` reads.
pub(crate) const RESOURCES: [&str; 2] = [Service::RESOURCE, EndpointSlice::RESOURCE];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Endpoint {
    Pod { namespace: Arc<str>, name: Arc<str>, port: u16 },
    Host { host: Arc<str>, port: u16 },
}

/// Returns the ready endpoints of `address`: at least one.
pub(crate) fn find(view: &View, address: &Address) -> Result<Vec<Endpoint>, CallError> {
    let (namespace, name, port) = match address {
        Address::Service { namespace, name, port } => (namespace, &**name, *port),
        Address::Host { host, port } => {
            return Ok(vec![Endpoint::Host { host: host.clone(), port: *port }]);
        }
    };
    let service = view.get(Service::RESOURCE, namespace, name);
    let service = service.ok_or_else(|| CallError::NoService(name.into()))?.value();
    let spec = Service::new(&service).spec();
    if spec.r#type() == ServiceType::ExternalName {
        return Ok(vec![Endpoint::Host { host: spec.external_name().into(), port }]);
    }
    let is_tcp = |protocol: &str| matches!(protocol, "" | "TCP");
    let service_port =
        spec.ports().iter().find(|one| one.port() == Some(port.into()) && is_tcp(one.protocol()));
    let port_name =
        service_port.ok_or_else(|| CallError::NoPort { name: name.into(), port })?.name();

    let mut found = Vec::new();
    for slice in view.list(EndpointSlice::RESOURCE, Some(namespace)) {
        if slice.facet.label("kubernetes.io/service-name") != Some(name) {
            continue;
        }
        let slice = slice.value();
        let slice = EndpointSlice::new(&slice);
        let port = slice.ports().iter().find(|one| one.name() == port_name);
        let Some(port) = port.and_then(|one| u16::try_from(one.port()?).ok()) else { continue };
        let ready = slice.endpoints().iter().filter(|one| one.conditions().ready() != Some(false));
        found.extend(ready.filter_map(|one| endpoint(namespace, one, port)));
    }
    if found.is_empty() { Err(CallError::NoEndpoints(name.into())) } else { Ok(found) }
}

/// A slice can only name a pod of its own namespace.
fn endpoint(namespace: &Arc<str>, one: discovery_v1::Endpoint<'_>, port: u16) -> Option<Endpoint> {
    let target = one.target_ref();
    if target.kind() == "Pod"
        && (target.namespace().is_empty() || target.namespace() == &**namespace)
    {
        let namespace = namespace.clone();
        let name = target.name().into();
        return Some(Endpoint::Pod { namespace, name, port });
    }
    Some(Endpoint::Host { host: one.addresses().first()?.into(), port })
}

impl Endpoint {
    /// Opens a TCP connection.
    pub(crate) async fn connect(
        &self,
        member: &Member,
        nodes: Option<&dyn Nodes>,
    ) -> Result<Box<dyn Duplex>, CallError> {
        let (namespace, name, port) = match self {
            Self::Pod { namespace, name, port } => (namespace, name, *port),
            Self::Host { host, port } => return connect_to_host(member, host, *port).await,
        };
        let failed = |source| CallError::Pod { name: name.to_string(), source };
        let nodes =
            nodes.ok_or_else(|| failed("this API server is not connected to nodes".into()))?;
        let pod = member.view().get(Pod::RESOURCE, namespace, name).cloned();
        let pod = pod.ok_or_else(|| failed("not found".into()))?;
        let node = pod.facet.field("spec.nodeName").filter(|node| !node.is_empty());
        let node = node.ok_or_else(|| failed("no node is assigned".into()))?;

        let stream = PodStream {
            namespace: namespace.to_string(),
            pod: name.to_string(),
            uid: pod.uid.to_string(),
            what: StreamKind::Proxy { port },
        };
        nodes.open(node, stream).await.map_err(|status| failed(Box::new(status)))
    }
}

/// Resolves the name once, so that the address that is checked is the address that is used.
async fn connect_to_host(
    member: &Member,
    host: &str,
    port: u16,
) -> Result<Box<dyn Duplex>, CallError> {
    let addresses = tokio::net::lookup_host((host, port)).await;
    let unresolved = |source| CallError::Lookup { host: host.into(), source };
    let mut failure = unresolved(io::Error::other("no such host"));
    let mut allowed = Vec::new();
    for address in addresses.map_err(unresolved)? {
        match refusal(address.ip(), || serves_on_loopback(member)) {
            Some(reason) => failure = CallError::Dial { address, source: io::Error::other(reason) },
            None => allowed.push(address),
        }
    }
    if allowed.is_empty() {
        return Err(failure);
    }

    match https::dial_addresses(&allowed).await {
        Ok(stream) => Ok(Box::new(stream)),
        Err(DialError { address, source }) => Err(CallError::Dial { address, source }),
    }
}

/// Why a member does not connect to `address`. Services of the machine and of its cloud trust
/// their callers because of these addresses.
fn refusal(address: IpAddr, loopback_allowed: impl FnOnce() -> bool) -> Option<&'static str> {
    let address = address.to_canonical();
    let link_local = match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    if link_local || address.is_multicast() || address.is_unspecified() {
        return Some("link-local, multicast and unspecified addresses are not allowed");
    }
    (address.is_loopback() && !loopback_allowed())
        .then_some("a loopback address is only allowed if the API has such an address too")
}

/// Whether all members give clients a loopback address, as with `rutter up`, or have no address.
fn serves_on_loopback(member: &Member) -> bool {
    member.members().iter().all(|entry| match entry.info.api.parse::<SocketAddr>() {
        Ok(api) => api.ip().is_loopback(),
        Err(_) => entry.info.api.is_empty() || entry.info.api.starts_with("localhost:"),
    })
}

#[cfg(test)]
mod tests {
    use super::refusal;

    #[test]
    fn addresses_of_the_machine_and_of_its_cloud_are_refused() {
        let refused = |address: &str, loopback: bool| {
            refusal(address.parse().expect("an address"), || loopback).is_some()
        };
        for address in ["169.254.169.254", "::ffff:169.254.0.1", "fe80::1", "224.0.0.1", "::"] {
            assert!(refused(address, true), "{address}");
        }
        for address in ["127.0.0.2", "::1", "::ffff:127.0.0.1"] {
            assert!(refused(address, false) && !refused(address, true), "{address}");
        }
        assert!(!refused("10.0.0.1", false) && !refused("fd00::1", false));
    }
}
