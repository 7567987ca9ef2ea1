//! A Service proxy that needs no root: forwards TCP node ports to endpoints in round-robin order. It listens only on
//! 127.0.0.1, and only on ports that have endpoints.
use super::table::{Endpoint, Protocol, ServicePort, service_ports};
use super::{ProxyFuture, ServiceProxy};
use crate::limits::{SERVICE_ACCEPT_WAIT, SERVICE_CONNECT_WAIT, SERVICE_FORWARDS_MAX};
use crate::network::address::Cidr;
use futures::future::{Either, select};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, oneshot};

type Endpoints = Arc<Mutex<Vec<Endpoint>>>;

/// The listener of one node port.
struct PortListener {
    endpoints: Endpoints,
    stop: oneshot::Sender<()>,
    ended: rt::JoinHandle<()>,
}

pub struct Userspace {
    open: tokio::sync::Mutex<BTreeMap<u16, PortListener>>,
    forwards: Arc<Semaphore>,
}

impl Default for Userspace {
    fn default() -> Self {
        Self::new()
    }
}

impl Userspace {
    #[must_use]
    pub fn new() -> Self {
        Self { open: tokio::sync::Mutex::default(), forwards: Arc::new(Semaphore::new(SERVICE_FORWARDS_MAX)) }
    }

    /// The error lists the ports that cannot be bound; all others are served.
    async fn serve(&self, wanted: BTreeMap<u16, Vec<Endpoint>>) -> Result<(), String> {
        let mut open = self.open.lock().await;
        let removed: Vec<u16> = open.keys().filter(|port| !wanted.contains_key(port)).copied().collect();
        for closing in removed.iter().filter_map(|port| open.remove(port)).collect::<Vec<_>>() {
            // Wait, so that the port is free on return. Established connections continue.
            let _ = closing.stop.send(());
            let _ = closing.ended.await;
        }
        let mut failed = Vec::new();
        for (port, endpoints) in wanted {
            if let Some(open) = open.get(&port) {
                *open.endpoints.lock().map_err(|_| "the lock of a Service's endpoints is poisoned")? = endpoints;
                continue;
            }
            match TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await {
                Ok(listener) => {
                    let endpoints = Arc::new(Mutex::new(endpoints));
                    let (stop, stopped) = oneshot::channel();
                    let task = accept(listener, endpoints.clone(), stopped, self.forwards.clone());
                    let ended = rt::spawn("service port", task);
                    open.insert(port, PortListener { endpoints, stop, ended });
                }
                Err(error) => failed.push(format!("{port} ({error})")),
            }
        }
        if failed.is_empty() { Ok(()) } else { Err(format!("cannot listen on node ports: {}", failed.join(", "))) }
    }
}

impl ServiceProxy for Userspace {
    fn apply<'a>(&'a self, services: &'a [Value], slices: &'a [Value]) -> ProxyFuture<'a> {
        Box::pin(self.serve(wanted(&service_ports(services, slices, ""))))
    }

    fn remove<'a>(&'a self) -> ProxyFuture<'a> {
        Box::pin(self.serve(BTreeMap::new()))
    }

    /// Pods use the host's network with this proxy.
    fn set_pod_ranges(&self, _: &[Cidr]) {}

    fn name(&self) -> &'static str {
        "userspace"
    }
}

/// The endpoints of each node port. Clients are always local, so all endpoints qualify.
fn wanted(servers: &[ServicePort]) -> BTreeMap<u16, Vec<Endpoint>> {
    let mut wanted = BTreeMap::new();
    for service_port in servers
        .iter()
        .filter(|service_port| service_port.protocol == Protocol::Tcp && !service_port.endpoints.is_empty())
    {
        if let Some(port) = service_port.node_port {
            wanted.entry(port).or_insert_with(|| service_port.endpoints.clone());
        }
    }
    wanted
}

async fn accept(
    listener: TcpListener,
    endpoints: Endpoints,
    mut stopped: oneshot::Receiver<()>,
    forwards: Arc<Semaphore>,
) {
    let mut rotation: usize = 0;
    loop {
        let accepted = match select(&mut stopped, std::pin::pin!(listener.accept())).await {
            Either::Left(_) => return,
            Either::Right((accepted, _)) => accepted,
        };
        let client = match accepted {
            Ok((client, _)) => client,
            Err(error) => {
                tracing::debug!(%error, "cannot accept a connection on a node port, will retry");
                rt::sleep(Duration::from_millis(SERVICE_ACCEPT_WAIT)).await;
                continue;
            }
        };
        // Close connections above the limit.
        let Ok(permit) = forwards.clone().try_acquire_owned() else { continue };
        let mut targets = endpoints.lock().map(|endpoints| endpoints.clone()).unwrap_or_default();
        let first = rotation.checked_rem(targets.len()).unwrap_or(0);
        targets.rotate_left(first);
        rotation = rotation.wrapping_add(1);
        rt::spawn("service forward", async move {
            forward(client, &targets).await;
            drop(permit);
        });
    }
}

/// Forwards to the first target that accepts the connection.
async fn forward(mut client: TcpStream, targets: &[Endpoint]) {
    for target in targets {
        let connect = TcpStream::connect((target.ip, target.port));
        if let Some(Ok(mut upstream)) = rt::timeout(Duration::from_millis(SERVICE_CONNECT_WAIT), connect).await {
            // An error concerns only the two peers.
            let _ = tokio::io::copy_bidirectional(&mut client, &mut upstream).await;
            return;
        }
    }
}
