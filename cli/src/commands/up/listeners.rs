//! The ports that `rutter up` opens for programs on the user's machine.
//!
//! They listen on loopback. In a container, the engine connects from outside, so they listen on all
//! addresses. Those without authentication then refuse all but the engine, so that neither a pod
//! nor another container can push an image.
use crate::failure::Failure;
use api::pod_range::Cidr;
use loopback::forwarding::next_connection;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use tokio::io::{AsyncReadExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream, UdpSocket};

/// Docker Desktop and `podman machine` connect from these networks of their virtual machines.
const DESKTOP_NETWORKS: [&str; 2] = ["192.168.65.0/24", "192.168.127.0/24"];

/// Where `rutter up` runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Surroundings {
    Machine,
    Container,
}

impl Surroundings {
    pub(super) fn detect() -> Self {
        if crate::named::container::is_inside() { Self::Container } else { Self::Machine }
    }

    pub(super) async fn listen(self, port: u16) -> Result<TcpListener, Failure> {
        let ip = if self == Self::Container { Ipv4Addr::UNSPECIFIED } else { Ipv4Addr::LOCALHOST };
        TcpListener::bind((ip, port)).await.map_err(|error| {
            Failure::new(
                format!("port {port} is not free: {error}"),
                "stop the program that uses it, or choose another with --api-port",
            )
        })
    }
}

/// Waits for a connection from the user's machine, or from the cluster's node.
pub(super) async fn next_local_connection(listener: &TcpListener) -> TcpStream {
    loop {
        let connection = next_connection(listener).await;
        // A connection without addresses has ended already.
        let (Ok(peer), Ok(own)) = (connection.peer_addr(), connection.local_addr()) else {
            continue;
        };
        let peer = peer.ip();
        let mut desktops = DESKTOP_NETWORKS.into_iter().filter_map(Cidr::parse_any);
        if peer.is_loopback()
            || peer == own.ip()
            || desktops.any(|network| network.holds(peer))
            || gateway().await.is_ok_and(|gateway| gateway == peer)
        {
            return connection;
        }
        tracing::debug!(%peer, "refusing a connection that is not from the user's machine");
    }
}

/// Passes each connection to that port of the node which its first two bytes name. The forwarder
/// outside the container reaches load balancers in this way.
pub(super) async fn serve_relay(listener: TcpListener) {
    loop {
        let client = next_local_connection(&listener).await;
        rt::spawn("relayed connection", async move {
            if let Err(error) = relay(client).await {
                tracing::debug!(%error, "a connection to a load balancer has broken");
            }
        });
    }
}

async fn relay(mut client: TcpStream) -> io::Result<()> {
    let port = client.read_u16().await?;
    // The kernel chooses the node's address as the source, and no packet is sent.
    let probe = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?;
    probe.connect((gateway().await?, port)).await?;
    let mut node = TcpStream::connect((probe.local_addr()?.ip(), port)).await?;
    client.set_nodelay(true)?;
    node.set_nodelay(true)?;
    copy_bidirectional(&mut client, &mut node).await.map(drop)
}

/// It is read for each connection, because a container can move to another network while it runs.
async fn gateway() -> io::Result<IpAddr> {
    let gateway = node_linux::network::default_gateway().await.map_err(io::Error::other)?;
    gateway.ok_or_else(|| io::ErrorKind::NetworkUnreachable.into())
}
