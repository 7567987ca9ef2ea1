//! Tries the paths that pods use, from a probe pod on the node's real bridge.
//!
//! The DNS server and the members can be down while the network works. So such a path counts as
//! broken only if the machine itself reaches the server, and the probe pod fails both before and
//! after that. An outage of the API therefore never makes a node unready.
use super::netns;
use super::probe_pods::{PROBE_PORT, ProbePods};
use crate::limits::PATH_WAIT;
use crate::nft;
use api::pod_range::Cidr;
use futures::future::join_all;
use model::ip_family::IpFamily;
use node::network::NetworkError;
use node::network::nft::NftError;
use simple_dns::{CLASS, Name, Packet, Question, TYPE};
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use tokio::net::{TcpStream, UdpSocket};

/// What a pod calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Path {
    Pod,
    Service,
    Dns,
    Api,
}

impl Path {
    /// The object of "pods cannot reach".
    pub(crate) fn noun(self) -> &'static str {
        match self {
            Self::Pod => "another pod",
            Self::Service => "a Service",
            Self::Dns => "DNS",
            Self::Api => "the API",
        }
    }
}

/// The servers that the node offers to its pods.
#[derive(Clone, Debug, Default)]
pub(crate) struct Destinations {
    /// The ranges of the cluster IPs.
    pub(crate) service_ranges: Vec<Cidr>,
    /// The node's own DNS server, and the cluster's domain; `None` if pods use another server.
    pub(crate) dns: Option<(SocketAddr, String)>,
    pub(crate) api: Option<ApiAddresses>,
}

#[derive(Clone, Debug)]
pub(crate) struct ApiAddresses {
    /// The cluster IP of the Service `kubernetes`.
    pub(crate) service: SocketAddr,
    /// The members to which it leads, at the addresses that this machine uses.
    pub(crate) members: Vec<SocketAddr>,
}

/// One exchange with a server.
#[derive(Clone)]
enum ProbeCall {
    Connect(SocketAddr),
    /// A query for the SOA record of this domain, which the server answers itself.
    Query(SocketAddr, String),
}

/// Writes the rules of the probe Service into the pod network's table. That Service leads from the
/// client to the server, with the first address of the Services' range, which no Service can have.
///
/// # Errors
/// If nft fails.
pub(crate) async fn write_probe_service(
    table: &str,
    pods: &ProbePods,
    service_ranges: &[Cidr],
) -> Result<(), NftError> {
    let mut script = String::new();
    for (client, server) in address_pairs(pods) {
        let Some(service) = probe_service(server, service_ranges) else { continue };
        let ip = nft::keyword(IpFamily::of(server));
        let chain = format!("{ip} {table} probe_service");
        // The mark asks for masquerading, which the reply needs without br_netfilter.
        script += &format!(
            "add table {ip} {table}
            add chain {chain} {{ type nat hook prerouting priority -120; }}
            flush chain {chain}
            add rule {chain} {ip} saddr {client} {ip} daddr {service} {} dnat to {server}\n",
            nft::MARK
        );
    }
    nft::apply(&script).await
}

/// Returns the paths that are broken.
///
/// # Errors
/// If the probe pod's namespace cannot be entered.
pub(crate) async fn find_broken(
    pods: &ProbePods,
    destinations: &Destinations,
) -> Result<BTreeSet<Path>, NetworkError> {
    let mut calls = Vec::new();
    for (_, server) in address_pairs(pods) {
        calls.push((Path::Pod, ProbeCall::Connect((server, PROBE_PORT).into())));
        let service = probe_service(server, &destinations.service_ranges);
        calls
            .extend(service.map(|ip| (Path::Service, ProbeCall::Connect((ip, PROBE_PORT).into()))));
    }
    let query = destinations.dns.clone().map(|(server, domain)| ProbeCall::Query(server, domain));
    calls.extend(query.clone().map(|query| (Path::Dns, query)));
    calls.extend(destinations.api.iter().map(|api| (Path::Api, ProbeCall::Connect(api.service))));

    let answers = from_pod(pods, calls.iter().map(|(_, call)| call.clone()).collect()).await?;
    let failed = calls.iter().zip(answers).filter(|(_, is_answered)| !is_answered);
    let mut broken: BTreeSet<Path> = failed.map(|((path, _), _)| *path).collect();
    for listener in &pods.listeners {
        // The connections have served their purpose, and would fill the queue.
        while listener.accept().is_ok() {}
    }

    let dns = async {
        match query {
            Some(query) if broken.contains(&Path::Dns) => {
                is_cut_off(pods, vec![query.clone()], query).await
            }
            _ => Ok(false),
        }
    };
    let api = async {
        match &destinations.api {
            Some(ApiAddresses { service, members }) if broken.contains(&Path::Api) => {
                let members = members.iter().copied().map(ProbeCall::Connect).collect();
                is_cut_off(pods, members, ProbeCall::Connect(*service)).await
            }
            _ => Ok(false),
        }
    };
    let (dns, api) = futures::future::try_join(dns, api).await?;
    broken.retain(|path| match path {
        Path::Pod | Path::Service => true,
        Path::Dns => dns,
        Path::Api => api,
    });
    Ok(broken)
}

/// Whether the machine reaches all `servers`, while the pod's `call`, which leads to one of them,
/// still fails. If one is down, that explains the failure.
async fn is_cut_off(
    pods: &ProbePods,
    servers: Vec<ProbeCall>,
    call: ProbeCall,
) -> Result<bool, NetworkError> {
    if servers.is_empty() || make_all(servers).await.contains(&false) {
        return Ok(false);
    }
    Ok(from_pod(pods, vec![call]).await?.contains(&false))
}

/// The addresses of the client and of the server, in each family.
fn address_pairs(pods: &ProbePods) -> impl Iterator<Item = (IpAddr, IpAddr)> {
    let [client, server] =
        [&pods.client, &pods.server].map(|pod| pods.ranges.pod_addresses(pod.ip));
    client.into_iter().zip(server)
}

fn probe_service(server: IpAddr, ranges: &[Cidr]) -> Option<IpAddr> {
    ranges.iter().find(|range| range.family().has(server)).map(|range| range.network())
}

async fn from_pod(pods: &ProbePods, calls: Vec<ProbeCall>) -> Result<Vec<bool>, NetworkError> {
    netns::inside(Some(&pods.client.namespace()), || async { Ok(make_all(calls).await) }).await
}

/// Returns for each call whether it was answered in time. Each has a new socket, because a firewall
/// lets the packets of a known connection pass.
async fn make_all(calls: Vec<ProbeCall>) -> Vec<bool> {
    let answers = join_all(calls.into_iter().map(|call| rt::timeout(PATH_WAIT, make(call)))).await;
    answers.iter().map(|answer| matches!(answer, Some(Ok(())))).collect()
}

async fn make(call: ProbeCall) -> io::Result<()> {
    match call {
        // A reset frees the connection's entry in the kernel's table soonest.
        ProbeCall::Connect(server) => TcpStream::connect(server).await?.set_zero_linger(),
        ProbeCall::Query(server, domain) => {
            let mut query = Packet::new_query(0);
            let name = Name::new_unchecked(&domain);
            query.questions.push(Question::new(name, TYPE::SOA.into(), CLASS::IN.into(), false));
            let socket = UdpSocket::bind((IpFamily::of(server.ip()).unspecified(), 0)).await?;
            socket.connect(server).await?;
            socket.send(&query.build_bytes_vec().map_err(io::Error::other)?).await?;
            socket.recv(&mut [0; 512]).await.map(drop)
        }
    }
}
