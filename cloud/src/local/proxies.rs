//! The load balancers of the local cloud: a TCP proxy for each port, on an address in 127.0.0.0/8.
//!
//! A proxy applies source ranges, and asks the health check port for each connection. Pods see it
//! as their client. A load balancer is refused if it has a UDP or SCTP port, a port that a process
//! holds on all addresses, or without root a port below 1024. All of them together have at most
//! 1,000 ports.
use super::state::Balancer;
use crate::provider::CloudError;
use rt::IgnoreError as _;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// The most ports of all load balancers. Each needs a file descriptor.
const PORTS_MAX: usize = 1_000;
/// How long a target has to pass the health check and accept.
const CONNECT_WAIT: Duration = Duration::from_secs(3);
/// The pause after `accept` has failed.
const ACCEPT_PAUSE: Duration = Duration::from_millis(200);

/// The open ports. Dropping a sender closes its port.
#[derive(Default)]
pub(super) struct Proxies(BTreeMap<SocketAddrV4, watch::Sender<Arc<Balancer>>>);

/// Ports that are bound, but not served yet.
pub(super) type Bound = Vec<(SocketAddrV4, TcpListener)>;

impl Proxies {
    /// Binds the ports that `balancer` lacks.
    pub(super) fn bind(&self, balancer: &Balancer) -> Result<Bound, CloudError> {
        let missing = Vec::from_iter(ports(balancer).filter(|port| !self.0.contains_key(port)));
        if self.0.len() + missing.len() > PORTS_MAX {
            let limit = format!("all load balancers together may have {PORTS_MAX} ports");
            return Err(CloudError::Refused(limit));
        }
        let listen = |address| {
            let listener = std::net::TcpListener::bind(address)?;
            listener.set_nonblocking(true)?;
            TcpListener::from_std(listener)
        };
        let bind = |address| match listen(address) {
            Ok(listener) => Ok((address, listener)),
            Err(error) => Err(CloudError::Refused(format!("cannot listen on {address}: {error}"))),
        };
        missing.into_iter().map(bind).collect()
    }

    /// Serves exactly the ports of `balancer` on its address. Established connections continue.
    pub(super) fn serve(&mut self, balancer: &Balancer, bound: Bound) {
        let balancer = Arc::new(balancer.clone());
        for (address, listener) in bound {
            let (sender, receiver) = watch::channel(balancer.clone());
            rt::spawn("load balancer", accept(listener, address.port(), receiver));
            self.0.insert(address, sender);
        }
        self.0.retain(|address, _| {
            *address.ip() != balancer.address || balancer.node_ports.contains_key(&address.port())
        });
        for sender in ports(&balancer).filter_map(|port| self.0.get(&port)) {
            sender.send_replace(balancer.clone());
        }
    }

    pub(super) fn is_serving(&self, balancer: &Balancer) -> bool {
        ports(balancer).all(|port| self.0.contains_key(&port))
    }

    pub(super) fn close(&mut self, ip: Ipv4Addr) {
        self.0.retain(|address, _| *address.ip() != ip);
    }
}

fn ports(balancer: &Balancer) -> impl Iterator<Item = SocketAddrV4> {
    balancer.node_ports.keys().map(|port| SocketAddrV4::new(balancer.address, *port))
}

async fn accept(listener: TcpListener, port: u16, balancer: watch::Receiver<Arc<Balancer>>) {
    let mut changes = balancer.clone();
    let closed = async {
        // The only error is that the sender was dropped, which closes the port.
        while changes.changed().await.is_ok() {}
    };
    let accepting = async {
        loop {
            match listener.accept().await {
                Ok((client, _)) => {
                    let balancer = balancer.borrow().clone();
                    rt::spawn("load balancer connection", forward(client, port, balancer));
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection, will retry");
                    rt::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    };
    rt::race(closed, accepting).await;
}

/// Forwards to the first target that accepts, beginning with a random one.
async fn forward(mut client: TcpStream, port: u16, balancer: Arc<Balancer>) -> Option<()> {
    let source = client.peer_addr().ok()?.ip();
    let admits =
        |range: &String| range.parse().is_ok_and(|net: ipnet::IpNet| net.contains(&source));
    if !balancer.source_ranges.is_empty() && !balancer.source_ranges.iter().any(admits) {
        return None;
    }

    let node_port = *balancer.node_ports.get(&port)?;
    let first = (rt::random() as usize).checked_rem(balancer.targets.len())?;
    for target in balancer.targets[first..].iter().chain(&balancer.targets[..first]) {
        let connecting = connect(*target, node_port, balancer.health_check_port);
        if let Some(Some(mut node)) = rt::timeout(CONNECT_WAIT, connecting).await {
            client
                .set_nodelay(true)
                .and(node.set_nodelay(true))
                .ignore_error("a failure only costs latency");
            // A reset keeps the other peer from taking a part of the data for the whole.
            if tokio::io::copy_bidirectional(&mut client, &mut node).await.is_err() {
                for stream in [client, node] {
                    stream.set_zero_linger().ignore_error("an open socket accepts this option");
                }
            }
            return Some(());
        }
    }
    None
}

/// Connects to a target if it is healthy. A real load balancer would check at intervals.
async fn connect(ip: IpAddr, node_port: u16, health_check_port: Option<u16>) -> Option<TcpStream> {
    if let Some(port) = health_check_port {
        let mut check = TcpStream::connect((ip, port)).await.ok()?;
        check.write_all(b"GET /healthz HTTP/1.0\r\n\r\n").await.ok()?;
        let mut status_line = *b"HTTP/1.x 000";
        check.read_exact(&mut status_line).await.ok()?;
        if !status_line.ends_with(b" 200") {
            return None;
        }
    }
    // Without root, node ports are open only on 127.0.0.1.
    let addresses = [(ip, node_port).into(), (Ipv4Addr::LOCALHOST, node_port).into()];
    TcpStream::connect(&addresses[..]).await.ok()
}
