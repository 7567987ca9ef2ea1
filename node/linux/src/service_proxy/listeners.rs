//! The TCP ports on which the agent itself listens for Services, and the handler of each
//! `healthCheckNodePort`.
use crate::limits::{SERVICE_ACCEPT_WAIT, SERVICE_CONNECT_WAIT, SERVICE_HEALTH_CHECKS_MAX};
use futures::future::{BoxFuture, Either, select};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use nix::sys::socket::{setsockopt, sockopt};
use node::service_proxy::UnservedPort;
use node::service_proxy::table::{PortTable, Protocol, ServicePort};
use rt::IgnoreError as _;
use serde_json::json;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{Mutex, Semaphore, watch};

/// Serves one connection. The last argument counts the earlier connections to the same listener.
pub(super) type Handler = fn(TcpStream, Arc<ServicePort>, usize) -> BoxFuture<'static, ()>;

/// The addresses to listen on, for each Service.
pub(super) type WantedListeners = BTreeMap<String, Vec<(SocketAddr, Arc<ServicePort>)>>;

/// Which Services a table has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TableExtent {
    /// All: any other is removed.
    Whole,
    /// Some: the others stay.
    Part,
}

/// A set of listeners with one handler.
pub(super) struct Listeners {
    handler: Handler,
    wanted: Mutex<WantedListeners>,
    /// Dropping a sender stops its task.
    open: Mutex<BTreeMap<SocketAddr, (watch::Sender<Arc<ServicePort>>, rt::JoinHandle<()>)>>,
    connections: Arc<Semaphore>,
}

impl Listeners {
    pub(super) fn new(handler: Handler, connections_max: usize) -> Self {
        Self {
            handler,
            wanted: Mutex::default(),
            open: Mutex::default(),
            connections: Arc::new(Semaphore::new(connections_max)),
        }
    }

    /// Replaces the addresses of these Services, and returns those among them that cannot be bound.
    pub(super) async fn set(
        &self,
        services: WantedListeners,
        extent: TableExtent,
    ) -> Vec<UnservedPort> {
        let mut wanted = self.wanted.lock().await;
        let mut is_changed = extent == TableExtent::Whole;
        if is_changed {
            wanted.clear();
        }
        for (service, addresses) in &services {
            is_changed |= wanted.remove(service).is_some() || !addresses.is_empty();
            if !addresses.is_empty() {
                wanted.insert(service.clone(), addresses.clone());
            }
        }
        if !is_changed {
            return Vec::new();
        }

        let mut unserved = self.listen(wanted.values().flatten().cloned().collect()).await;
        unserved.retain(|port| services.contains_key(&port.service));
        unserved
    }

    /// Listens on exactly these addresses, and returns those that cannot be bound. Established
    /// connections continue.
    async fn listen(&self, wanted: BTreeMap<SocketAddr, Arc<ServicePort>>) -> Vec<UnservedPort> {
        let mut open = self.open.lock().await;
        let closing: Vec<_> =
            open.extract_if(.., |address, _| !wanted.contains_key(address)).collect();
        for (_, (sender, task)) in closing {
            drop(sender);
            // Wait, so that the port is free on return.
            task.await.ignore_error("a task that has failed has closed its port too");
        }
        let mut unserved = Vec::new();
        for (address, port) in wanted {
            if let Some((sender, _)) = open.get(&address) {
                sender.send_replace(port);
                continue;
            }
            match bound_socket(address)
                .and_then(|socket| socket.listen(nix::libc::SOMAXCONN as u32))
            {
                Ok(listener) => {
                    let (sender, receiver) = watch::channel(port);
                    let task = accept(listener, receiver, self.handler, self.connections.clone());
                    open.insert(address, (sender, rt::spawn("service port", task)));
                }
                Err(error) => {
                    unserved.push(UnservedPort::new(&port.service, Protocol::Tcp, address, &error))
                }
            }
        }
        unserved
    }
}

/// Opens a TCP socket for the family of `address`, and for no other. With SO_REUSEADDR, connections
/// in TIME_WAIT do not hold the port.
pub(super) fn bound_socket(address: SocketAddr) -> std::io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if address.is_ipv6() {
        setsockopt(&socket, sockopt::Ipv6V6Only, &true)?;
    }
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

async fn accept(
    listener: TcpListener,
    mut port: watch::Receiver<Arc<ServicePort>>,
    handler: Handler,
    connections: Arc<Semaphore>,
) {
    let mut count: usize = 0;
    loop {
        let accepted = match select(pin!(port.changed()), pin!(listener.accept())).await {
            Either::Left((Ok(()), _)) => continue,
            Either::Left((Err(_), _)) => return,
            Either::Right((accepted, _)) => accepted,
        };
        let client = match accepted {
            Ok((client, _)) => client,
            Err(error) => {
                tracing::debug!(
                    %error, "cannot accept a connection on the port of a Service, will retry"
                );
                rt::sleep(SERVICE_ACCEPT_WAIT).await;
                continue;
            }
        };
        // Close connections above the limit.
        let Ok(permit) = connections.clone().try_acquire_owned() else { continue };
        let serving = handler(client, port.borrow().clone(), count);
        count = count.wrapping_add(1);
        rt::spawn("service connection", async move {
            serving.await;
            drop(permit);
        });
    }
}

/// Answers every HTTP request to a `healthCheckNodePort` as kube-proxy does: 200 if the node has a
/// ready endpoint, otherwise 503.
pub(super) struct HealthChecks(Listeners);

impl Default for HealthChecks {
    fn default() -> Self {
        Self(Listeners::new(
            |client, port, _| Box::pin(answer_health_check(client, port)),
            SERVICE_HEALTH_CHECKS_MAX,
        ))
    }
}

impl HealthChecks {
    /// They listen on all addresses of the machine, or on `only`.
    pub(super) fn wanted(table: &PortTable, only: Option<IpAddr>) -> WantedListeners {
        let listener = |ports: &[ServicePort]| {
            // The ports of a Service share its check. The one with the most endpoints answers it.
            let checks = ports.iter().filter_map(|port| Some((port.health_check?, port)));
            let (check, port) = checks.max_by_key(|(check, _)| check.ready)?;
            let ip = only.unwrap_or(port.family.unspecified());
            Some((SocketAddr::new(ip, check.port), Arc::new(port.clone())))
        };
        let mut wanted = WantedListeners::new();
        for (service, ports) in table {
            let by_family = ports.chunk_by(|first, second| first.family == second.family);
            wanted.insert(service.clone(), by_family.filter_map(listener).collect());
        }
        wanted
    }

    /// See [`Listeners::set`].
    pub(super) async fn set(
        &self,
        services: WantedListeners,
        extent: TableExtent,
    ) -> Vec<UnservedPort> {
        self.0.set(services, extent).await
    }
}

async fn answer_health_check(client: TcpStream, port: Arc<ServicePort>) {
    let ready = port.health_check.map_or(0, |check| check.ready);
    let (namespace, name) = port.service.split_once('/').unwrap_or_default();
    let body = json!({
        "service": {"namespace": namespace, "name": name},
        "localEndpoints": ready, "serviceProxyHealthy": true,
    });
    let respond = service_fn(move |_| {
        let response = hyper::Response::builder()
            .status(if ready > 0 { 200 } else { 503 })
            .header("content-type", "application/json")
            .header("x-load-balancing-endpoint-weight", ready);
        std::future::ready(response.body(body.to_string()))
    });
    let serving =
        http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(client), respond);
    let served = rt::timeout(SERVICE_CONNECT_WAIT, serving).await;
    served.transpose().ignore_error("the error concerns only this client");
}
