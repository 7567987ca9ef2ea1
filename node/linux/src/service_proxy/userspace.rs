//! A Service proxy that needs no root: forwards TCP connections to endpoints in round-robin order.
//! It opens node ports on 127.0.0.1 and load balancer ports on the node's address, and only while
//! they have endpoints.
use super::listeners::{HealthChecks, Listeners, TableExtent, WantedListeners};
use crate::dns::server::is_local;
use crate::limits::{SERVICE_CONNECT_WAIT, SERVICE_FORWARDS_MAX};
use api::pod_range::Cidr;
use node::service_proxy::table::{Endpoint, PortTable, Protocol, ServicePort, port_table};
use node::service_proxy::{ProxyFuture, ServiceProxy, UnservedPort};
use rt::IgnoreError as _;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tokio::net::TcpStream;

pub struct Userspace {
    listeners: Listeners,
    health_checks: HealthChecks,
}

impl Default for Userspace {
    fn default() -> Self {
        Self::new()
    }
}

impl Userspace {
    #[must_use]
    pub fn new() -> Self {
        let listeners = Listeners::new(
            |client, port, count| Box::pin(forward(client, port, count)),
            SERVICE_FORWARDS_MAX,
        );
        Self { listeners, health_checks: HealthChecks::default() }
    }

    async fn serve(&self, table: &PortTable, extent: TableExtent) -> Vec<UnservedPort> {
        let mut wanted: WantedListeners =
            table.keys().map(|service| (service.clone(), Vec::new())).collect();
        let mut unserved = Vec::new();
        for port in table.values().flatten().filter(|port| !port.endpoints.is_empty()) {
            // A pod that listens on the Service's own port answers without a proxy.
            let proxied = |ip: &&IpAddr| {
                is_local(**ip) && !port.endpoints.contains(&Endpoint { ip: **ip, port: port.port })
            };
            let addresses = port
                .balancer_addresses
                .iter()
                .filter(proxied)
                .map(|ip| SocketAddr::new(*ip, port.port));
            if port.protocol == Protocol::Tcp {
                let node_port =
                    port.node_port.map(|number| SocketAddr::new(port.family.loopback(), number));
                let shared = Arc::new(port.clone());
                let listeners = addresses.chain(node_port).map(|address| (address, shared.clone()));
                wanted.entry(port.service.clone()).or_default().extend(listeners);
            } else {
                let error = std::io::Error::other(
                    "the userspace proxy forwards only TCP; run the agent as root, with \
                     containers and another proxy",
                );
                unserved.extend(addresses.map(|address| {
                    UnservedPort::new(&port.service, port.protocol, address, &error)
                }));
            }
        }
        unserved.extend(self.listeners.set(wanted, extent).await);
        unserved.extend(self.health_checks.set(HealthChecks::wanted(table, None), extent).await);
        unserved
    }
}

impl ServiceProxy for Userspace {
    fn apply<'a>(&'a self, table: &'a [ServicePort]) -> ProxyFuture<'a, Vec<UnservedPort>> {
        Box::pin(async move { Ok(self.serve(&port_table(table), TableExtent::Whole).await) })
    }

    fn update<'a>(&'a self, changed: &'a PortTable) -> ProxyFuture<'a, Vec<UnservedPort>> {
        Box::pin(async move { Ok(self.serve(changed, TableExtent::Part).await) })
    }

    fn remove<'a>(&'a self) -> ProxyFuture<'a> {
        Box::pin(async move { self.apply(&[]).await.map(drop) })
    }

    /// This proxy treats pods like any other client.
    fn set_pod_ranges(&self, _: &[Cidr]) {}

    fn shares_machine_with(&self, node: &str) -> bool {
        super::presence::is_announced(node)
    }

    fn hides_clients(&self) -> bool {
        true
    }

    fn name(&self) -> &'static str {
        "userspace"
    }
}

/// Forwards to the first endpoint that accepts the connection, beginning with the one whose turn it
/// is.
async fn forward(client: TcpStream, port: Arc<ServicePort>, count: usize) {
    let (Ok(peer), Ok(own)) = (client.peer_addr(), client.local_addr()) else {
        return;
    };
    if own.port() == port.port && !port.admits(peer.ip()) {
        return;
    }
    // Processes of this machine reach all endpoints, whatever `externalTrafficPolicy` says.
    let targets = if peer.ip() == own.ip() {
        &port.endpoints
    } else {
        port.endpoints_for(port.external_policy)
    };
    let (later, first) = targets.split_at(count.checked_rem(targets.len()).unwrap_or(0));
    for target in first.iter().chain(later) {
        let connect = TcpStream::connect((target.ip, target.port));
        if let Some(Ok(upstream)) = rt::timeout(SERVICE_CONNECT_WAIT, connect).await {
            return relay(client, upstream).await;
        }
    }
}

/// Copies in both directions. If one connection breaks, the other is reset, so that its peer does
/// not take a part of the data for the whole.
async fn relay(mut client: TcpStream, mut upstream: TcpStream) {
    for stream in [&client, &upstream] {
        stream.set_nodelay(true).ignore_error("the connection is only slower without it");
    }
    if tokio::io::copy_bidirectional(&mut client, &mut upstream).await.is_err() {
        for stream in [client, upstream] {
            stream.set_zero_linger().ignore_error("an open socket accepts this option");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_reset_of_an_endpoint_reaches_the_client() {
        use tokio::io::AsyncReadExt as _;
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let pair = async || {
            let near = TcpStream::connect(address).await.expect("connects");
            (near, listener.accept().await.expect("accepts").0)
        };
        let (mut client, accepted) = pair().await;
        let (upstream, endpoint) = pair().await;

        endpoint.set_zero_linger().expect("sets the option");
        drop(endpoint);
        relay(accepted, upstream).await;
        assert!(client.read(&mut [0]).await.is_err());
    }
}
