//! A Service proxy that needs no root: forwards TCP connections to endpoints in round-robin order.
//! It opens node ports on 127.0.0.1 and load balancer ports on the node's address, and only while
//! they have endpoints.
use super::listeners::{HealthChecks, Listeners, TableExtent, WantedListeners};
use crate::dns::server::is_local;
use crate::limits::{SERVICE_CONNECT_WAIT, SERVICE_FORWARDS_MAX};
use api::pod_range::Cidr;
use node::service_proxy::table::{Endpoint, PortTable, Protocol, ServicePort, port_table};
use node::service_proxy::{ProxyFuture, ServiceProxy, UnservedPort};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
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
            let proxied = |ip: &&Ipv4Addr| {
                is_local(**ip) && !port.endpoints.contains(&Endpoint { ip: **ip, port: port.port })
            };
            let addresses = port
                .balancer_addresses
                .iter()
                .filter(proxied)
                .map(|ip| SocketAddrV4::new(*ip, port.port));
            if port.protocol == Protocol::Tcp {
                let node_port =
                    port.node_port.map(|number| SocketAddrV4::new(Ipv4Addr::LOCALHOST, number));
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
        unserved.extend(self.health_checks.set(HealthChecks::wanted(table), extent).await);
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
async fn forward(mut client: TcpStream, port: Arc<ServicePort>, count: usize) {
    let (Ok(SocketAddr::V4(peer)), Ok(SocketAddr::V4(own))) =
        (client.peer_addr(), client.local_addr())
    else {
        return;
    };
    if own.port() == port.port && !port.admits(*peer.ip()) {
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
        if let Some(Ok(mut upstream)) = rt::timeout(SERVICE_CONNECT_WAIT, connect).await {
            // An error concerns only the two peers.
            let _ = client.set_nodelay(true).and(upstream.set_nodelay(true));
            let _ = tokio::io::copy_bidirectional(&mut client, &mut upstream).await;
            return;
        }
    }
}
