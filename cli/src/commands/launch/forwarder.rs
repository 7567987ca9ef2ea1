//! Lets the load balancers of a cluster in a container answer on localhost.
//!
//! An engine publishes ports only when it creates a container. So this process runs beside it,
//! listens on the port of each load balancer, and passes each connection to the relay inside, after
//! two bytes with the port. It also renews the credentials of the user's context.
use crate::client::ApiClient;
use crate::commands::clusters::{FORWARDS, PortForward};
use crate::failure::Failure;
use crate::kubeconfig;
use crate::named::container::ClusterContainer;
use crate::named::slot::{RELAY_OFFSET, SPARE_OFFSETS};
use crate::named::{NamedCluster, background, context, unwritable};
use api::kinds::networking::ingress::route_table::{PROXY_NAME, PROXY_NAMESPACE};
use api::typed::core_v1::Service;
use futures::StreamExt as _;
use futures::future::{AbortHandle, abortable};
use hyper::Method;
use loopback::forwarding::next_connection;
use rt::durable::{self, Readers};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

const SERVICES: &str = "/api/v1/services";
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The certificate of the kubeconfig is renewed days before it expires.
const RENEW_EVERY: Duration = Duration::from_secs(3600);

/// A port on localhost. Dropping it closes the listener, and lets its connections finish.
struct ForwardedPort {
    local: u16,
    accepting: AbortHandle,
}

/// Runs until `rutter down`.
pub(super) async fn run(dir: &Path) -> Result<(), Failure> {
    let cluster = NamedCluster::in_dir(dir)?;
    let container = cluster
        .as_ref()
        .and_then(ClusterContainer::of)
        .ok_or_else(|| Failure::new("this cluster runs in no container", "leave out --forward"))?;
    let _announcement = background::announce(dir)?;

    let mut ports = BTreeMap::new();
    let mut renewed = rt::wall();
    loop {
        // The wall clock also counts the time in which a laptop has slept.
        if rt::wall().since(renewed) > RENEW_EVERY {
            renewed = rt::wall();
            if let Err(error) =
                container.copy_kubeconfig().and_then(|()| context::renew(container.cluster))
            {
                tracing::warn!(%error, "cannot renew the context; will retry");
            }
        }
        let following = rt::timeout(RENEW_EVERY, follow_services(container.cluster, &mut ports));
        if let Some(Err(error)) = following.await {
            tracing::debug!(%error, "cannot read the Services; will retry");
            rt::sleep(RETRY_PAUSE).await;
        }
    }
}

/// Opens the ports of the present load balancers, and returns at the next change of a Service.
async fn follow_services(
    cluster: &NamedCluster,
    ports: &mut BTreeMap<u16, ForwardedPort>,
) -> Result<(), Failure> {
    let target = ApiClient::new(&kubeconfig::read(&cluster.dir.join("kubeconfig"))?)?;
    let mut connection = target.connect().await?;
    let list = connection.json(Method::GET, SERVICES, None).await?;
    let wanted = load_balancer_ports(&list);
    ports.retain(|port, _| wanted.contains_key(port));
    for &port in wanted.keys() {
        if !ports.contains_key(&port) {
            ports.extend(listen(cluster.api_port(), port).await.map(|opened| (port, opened)));
        }
    }

    let describe = |(port, service): (u16, String)| PortForward {
        service,
        port,
        local_port: ports.get(&port).map(|opened| opened.local),
    };
    let text = json!(Vec::from_iter(wanted.into_iter().map(describe))).to_string();
    durable::write(&cluster.dir.join(FORWARDS), text.as_bytes(), Readers::Owner)
        .map_err(|error| unwritable(&cluster.dir, &error))?;

    let revision = list["metadata"]["resourceVersion"].as_str().unwrap_or_default();
    let path = format!("{SERVICES}?watch=true&resourceVersion={revision}");
    let watch = connection.open(Method::GET, &path, None).await?;
    if !watch.status().is_success() {
        rt::sleep(RETRY_PAUSE).await;
    }
    // An event, an error and the end all lead to a new list.
    https::body::pieces(watch.into_body()).next().await;
    Ok(())
}

/// The TCP ports of the load balancers that have an address, each with its `NAMESPACE/NAME`.
fn load_balancer_ports(list: &Value) -> BTreeMap<u16, String> {
    let mut ports = BTreeMap::new();
    for service in api::unstructured::items(list, "items").iter().map(Service::new) {
        if service.status().load_balancer().ingress().iter().next().is_none() {
            continue;
        }
        // The engine publishes the ports of the ingress proxy.
        let metadata = service.metadata();
        if (metadata.namespace(), metadata.name()) == (PROXY_NAMESPACE, PROXY_NAME) {
            continue;
        }
        let name = format!("{}/{}", service.metadata().namespace(), service.metadata().name());
        let all = api::unstructured::items(service.json(), "/spec/ports").iter();
        let numbers = all.filter(|port| port["protocol"] == "TCP").map(|port| &port["port"]);
        // The server has validated each number.
        let numbers = numbers.filter_map(|number| u16::try_from(number.as_u64()?).ok());
        ports.extend(numbers.map(|number| (number, name.clone())));
    }
    ports
}

/// Listens on `port`, or on a spare one if another program has it or it needs root.
async fn listen(api_port: u16, port: u16) -> Option<ForwardedPort> {
    for local in [port].into_iter().chain(SPARE_OFFSETS.map(|offset| api_port + offset)) {
        let Ok(listener) = TcpListener::bind((Ipv4Addr::LOCALHOST, local)).await else { continue };
        let (task, accepting) = abortable(accept(listener, api_port + RELAY_OFFSET, port));
        rt::spawn("forwarded port", task);
        return Some(ForwardedPort { local, accepting });
    }
    None
}

async fn accept(listener: TcpListener, relay_port: u16, port: u16) {
    loop {
        let client = next_connection(&listener).await;
        rt::spawn("forwarded connection", async move {
            if let Err(error) = forward(client, relay_port, port).await {
                tracing::debug!(port, %error, "a connection to a load balancer has broken");
            }
        });
    }
}

async fn forward(mut client: TcpStream, relay_port: u16, port: u16) -> std::io::Result<()> {
    let mut relay = TcpStream::connect((Ipv4Addr::LOCALHOST, relay_port)).await?;
    client.set_nodelay(true)?;
    relay.set_nodelay(true)?;
    relay.write_u16(port).await?;
    copy_bidirectional(&mut client, &mut relay).await.map(drop)
}

impl Drop for ForwardedPort {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}
