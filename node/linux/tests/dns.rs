//! Queries the real DNS server process from a pod, the node and an external host. Each test has its
//! own namespaces. Needs root, nft and ip.
use crate::test_network;
use crate::test_network::{EXTERNAL, NODE, TestNetwork, thread};
use api::pod_range::Cidr;
use contracts::dns::{DnsFixture, OWN};
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::{getsockopt, sockopt};
use nix::unistd::Pid;
use node::dns::DnsError;
use node::dns::{ClusterDns as _, DnsInputs};
use node::service_objects::{ServiceMap, service_map};
use node_linux::dns::supervisor::DnsSupervisor;
use node_linux::limits::DNS_CONNECTIONS_MAX;
use node_linux::shim::protocol;
use serde_json::{Value, json};
use simple_dns::rdata::{A, RData};
use simple_dns::{CLASS, Name, Packet, PacketFlag, QCLASS, QTYPE, Question, ResourceRecord, TYPE};
use std::future::Future;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use testing::eventually_within;

const WEB: &str = "web.shop.svc.cluster.local";

/// A node's directory, whose name server ends with the test.
struct Node(tempfile::TempDir);

impl Node {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(
            dir.path().join("resolv.conf"),
            format!("nameserver {OWN}\nnameserver {EXTERNAL}\n"),
        )
        .expect("writes");
        Self(dir)
    }

    fn names(&self) -> DnsSupervisor {
        let binary = Path::new(env!("CARGO_BIN_EXE_rutter-test-programs"));
        DnsSupervisor::new(self.0.path(), binary, &self.0.path().join("resolv.conf"), "test", false)
    }

    fn pid(&self) -> Option<Pid> {
        let stream = protocol::connect(&self.0.path().join("dns")).ok()?;
        Some(Pid::from_raw(getsockopt(&stream, sockopt::PeerCredentials).ok()?.pid()))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(pid) = self.pid() {
            let _ = kill(pid, Signal::SIGKILL);
        }
    }
}

/// Runs the future on a runtime whose threads are in the node's namespace.
fn run<T: Send>(net: &TestNetwork, work: impl Future<Output = T> + Send) -> T {
    let runtime = || {
        tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime")
    };
    net.in_node(|| runtime().block_on(work))
}

fn known(address: &str, settings: Option<Value>) -> DnsInputs {
    let service = |name: &str, spec: Value| {
        json!({
            "metadata": {"namespace": "shop", "name": name},
            "spec": spec,
        })
    };
    let services = vec![
        service("web", json!({"clusterIP": address})),
        service("many", json!({"clusterIP": "None"})),
        service("out", json!({"type": "ExternalName", "externalName": "www.example.com"})),
    ];
    let endpoints: Vec<Value> =
        (1..=200).map(|n| json!({"addresses": [format!("10.244.9.{n}")]})).collect();
    let slice = json!({
        "metadata": {"namespace": "shop", "labels": {"kubernetes.io/service-name": "many"}},
        "endpoints": endpoints,
    });
    let range = Cidr::parse(&format!("{OWN}/24")).ok();
    let services = service_map(&services, &[slice]);
    DnsInputs { domain: "cluster.local".into(), range, services, settings }
}

fn question(name: &str) -> Vec<u8> {
    let mut packet = Packet::new_query(77);
    packet.set_flags(PacketFlag::RECURSION_DESIRED);
    let name = Name::new(name).expect("a name");
    packet.questions.push(Question::new(
        name,
        QTYPE::TYPE(TYPE::A),
        QCLASS::CLASS(CLASS::IN),
        false,
    ));
    packet.build_bytes_vec().expect("a question")
}

/// The number of addresses, the first one, and whether the response is truncated.
fn read(reply: &[u8]) -> (usize, String, bool) {
    let packet = Packet::parse(reply).expect("an answer");
    assert_eq!(packet.id(), 77);
    let address = |record: &ResourceRecord| {
        if let RData::A(one) = &record.rdata { Some(Ipv4Addr::from(one.address)) } else { None }
    };
    let found: Vec<Ipv4Addr> = packet.answers.iter().filter_map(address).collect();
    let first = found.first().map_or_else(|| format!("{:?}", packet.rcode()), Ipv4Addr::to_string);
    (found.len(), first, packet.has_flags(PacketFlag::TRUNCATION))
}

fn udp(name: &str) -> Option<(usize, String, bool)> {
    let socket = test_network::udp(OWN, 53);
    let mut buffer = [0; 4_096];
    let length = socket.send(&question(name)).and_then(|_| socket.recv(&mut buffer)).ok()?;
    Some(read(&buffer[..length]))
}

fn tcp(name: &str) -> Option<(usize, String, bool)> {
    let at = SocketAddr::new(OWN.parse().expect("an address"), 53);
    let mut stream = TcpStream::connect_timeout(&at, Duration::from_secs(2)).ok()?;
    let question = question(name);
    let mut length = [0; 2];
    stream.write_all(&[&(question.len() as u16).to_be_bytes(), &question[..]].concat()).ok()?;
    stream.read_exact(&mut length).ok()?;
    let mut reply = vec![0; usize::from(u16::from_be_bytes(length))];
    stream.read_exact(&mut reply).ok()?;
    Some(read(&reply))
}

fn is(address: &str) -> Option<(usize, String, bool)> {
    Some((1, address.to_owned(), false))
}

/// An upstream server that answers every query with `address`.
fn upstream(port: u16, address: Ipv4Addr) {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)).expect("a port");
    thread(move || {
        let mut buffer = [0; 512];
        while let Ok((length, client)) = socket.recv_from(&mut buffer) {
            let mut packet = Packet::parse(&buffer[..length]).expect("a question").into_reply();
            let name = packet.questions[0].qname.clone();
            packet.answers.push(ResourceRecord::new(
                name,
                CLASS::IN,
                60,
                RData::A(A::from(address)),
            ));
            socket.send_to(&packet.build_bytes_vec().expect("an answer"), client).expect("sends");
        }
    });
}

struct Server<'a> {
    net: &'a TestNetwork,
    node: &'a Node,
    names: DnsSupervisor,
}

impl DnsFixture for Server<'_> {
    async fn apply(&self, inputs: &DnsInputs) -> Result<Option<String>, DnsError> {
        self.names.apply(inputs).await
    }

    async fn update(&self, changed: &ServiceMap) -> Result<Option<String>, DnsError> {
        self.names.update(changed).await
    }

    async fn remove(&self) -> Result<(), DnsError> {
        self.names.remove().await
    }

    /// Puts a file in the place of the server's directory, so that no configuration can be saved.
    fn set_broken(&self, broken: bool) {
        let [dir, aside] = ["dns", "aside"].map(|name| self.node.0.path().join(name));
        let done = match broken {
            true => std::fs::rename(&dir, aside).and_then(|()| std::fs::write(&dir, "")),
            false => std::fs::remove_file(&dir).and_then(|()| std::fs::rename(aside, &dir)),
        };
        done.expect("the node's directory is writable");
    }

    fn resolve(&self, name: &str) -> Option<String> {
        self.net.in_pod(0, || udp(name)).map(|(_, first, _)| first)
    }
}

#[test]
fn the_dns_server_passes_the_contract() {
    let Some(net) = TestNetwork::open(1) else { return };
    let node = Node::new();
    run(&net, async {
        contracts::dns::check(&Server { net: &net, node: &node, names: node.names() }).await
    });
}

#[test]
fn new_records_resolve_although_they_cannot_be_saved() {
    let Some(net) = TestNetwork::open(1) else { return };
    let node = Node::new();
    run(&net, async {
        let server = Server { net: &net, node: &node, names: node.names() };
        server.apply(&known("10.96.0.7", None)).await.expect("starts");
        let file = node.0.path().join("dns").join(node_linux::dns::server::CONFIG_FILE);
        std::fs::remove_file(&file)
            .and_then(|()| std::fs::create_dir(&file))
            .expect("a directory blocks the file");
        let error =
            server.apply(&known("10.96.0.8", None)).await.expect_err("the file cannot be written");
        assert!(error.to_string().contains("names still resolve"), "{error}");
        assert_eq!(net.in_pod(0, || udp(WEB)), is("10.96.0.8"));
    });
}

#[test]
fn pods_and_the_host_resolve_names_and_other_clients_do_not() {
    let Some(net) = TestNetwork::open(1) else { return };
    let node = Node::new();
    net.outside(|| {
        // The external host has a route to the server, but gets no response.
        let route = ["route", "add", "10.244.201.0/24", "via", NODE];
        assert!(Command::new("ip").args(route).status().expect("ip runs").success());
        upstream(53, Ipv4Addr::new(203, 0, 113, 1));
        upstream(5300, Ipv4Addr::new(203, 0, 113, 2));
    });
    run(&net, async {
        let names = node.names();
        assert_eq!(names.apply(&known("10.96.0.7", None)).await.expect("succeeds"), None);
        for ask in [udp, tcp] {
            assert_eq!(
                (net.in_pod(0, || ask(WEB)), net.in_node(|| ask(WEB))),
                (is("10.96.0.7"), is("10.96.0.7"))
            );
            assert_eq!(
                net.in_pod(0, || ask("nobody.shop.svc.cluster.local")),
                Some((0, "NameError".into(), false))
            );
            assert_eq!(net.outside(|| ask(WEB)), None);
        }
        let connect = |_| TcpStream::connect((OWN, 53)).expect("a connection");
        let _idle: Vec<_> = net.in_node(|| (0..DNS_CONNECTIONS_MAX).map(connect).collect());
        assert_eq!(net.in_pod(0, || tcp(WEB)), is("10.96.0.7"), "another client fills the limit");
        let (some, _, cut) =
            net.in_pod(0, || udp("many.shop.svc.cluster.local")).expect("an answer");
        assert!(some > 20 && cut, "{some}");
        assert_eq!(net.in_pod(0, || tcp("many.shop.svc.cluster.local")).expect("an answer").0, 200);
        // The first server in `resolv.conf` is this server itself, and is skipped.
        assert_eq!(net.in_pod(0, || udp("example.com")), is("203.0.113.1"));
        assert_eq!(net.in_pod(0, || udp("out.shop.svc.cluster.local")), is("203.0.113.1"));
        let stubs =
            json!({"data": {"stubDomains": format!("{{\"corp\": [\"{EXTERNAL}:5300\"]}}")}});
        assert_eq!(names.apply(&known("10.96.0.8", Some(stubs))).await.expect("succeeds"), None);
        assert_eq!(net.in_pod(0, || udp("db.corp")), is("203.0.113.2"));
        assert_eq!(net.in_pod(0, || udp(WEB)), is("10.96.0.8"));
        names.remove().await.expect("ends it");
        assert_eq!((net.in_pod(0, || udp(WEB)), node.pid()), (None, None));
    });
}

#[test]
fn the_dns_server_outlives_the_agent_and_is_restarted_when_killed() {
    let Some(net) = TestNetwork::open(1) else { return };
    let node = Node::new();
    run(&net, async { node.names().apply(&known("10.96.0.7", None)).await }).expect("starts");
    let pid = node.pid().expect("it runs");
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("it runs");
    assert!(
        status.contains("Uid:\t65534\t65534\t65534\t65534")
            && status.contains("CapEff:\t0000000000000000"),
        "{status}"
    );
    assert_eq!(net.in_pod(0, || udp(WEB)), is("10.96.0.7"), "the agent is gone");
    run(&net, async {
        let names = node.names();
        names.apply(&known("10.96.0.9", None)).await.expect("tells it");
        // These changes exceed the size at which the file is rewritten.
        for address in ["10.96.0.7"; 200].into_iter().chain(["10.96.0.8"]) {
            names.update(&known(address, None).services).await.expect("updates");
        }
        let file = node.0.path().join("dns").join(node_linux::dns::server::CONFIG_FILE);
        let lines = std::fs::read_to_string(file).expect("it exists").lines().count();
        assert!((2..200).contains(&lines), "{lines}");
        assert_eq!((net.in_pod(0, || udp(WEB)), node.pid()), (is("10.96.0.8"), Some(pid)));
        kill(pid, Signal::SIGKILL).expect("kills it");
        back(&net).await;
    });
    // The new agent has not received anything from a member yet.
    kill(node.pid().expect("it runs"), Signal::SIGKILL).expect("kills it");
    run(&net, async {
        let _names = node.names();
        back(&net).await;
    });
}

async fn back(net: &TestNetwork) {
    let answers = || std::future::ready(net.in_pod(0, || udp(WEB)) == is("10.96.0.8"));
    eventually_within(Duration::from_secs(5), "the server answers again", answers).await;
}

#[test]
fn a_port_in_use_and_a_missing_address_are_reported() {
    let Some(net) = TestNetwork::open(1) else { return };
    let node = Node::new();
    run(&net, async {
        let names = node.names();
        let elsewhere =
            DnsInputs { range: Cidr::parse("10.244.202.0/24").ok(), ..known("10.96.0.7", None) };
        let error = names.apply(&elsewhere).await.expect_err("the address is not there");
        assert!(
            error
                .to_string()
                .contains("the DNS address 10.244.202.1 is not assigned to this host yet"),
            "{error}"
        );
        let others = (
            UdpSocket::bind("0.0.0.0:53").expect("free"),
            TcpListener::bind("0.0.0.0:53").expect("free"),
        );
        let remark =
            names.apply(&known("10.96.0.7", None)).await.expect("it serves").expect("a remark");
        assert!(
            remark.contains("port 53 of 10.244.201.1 is in use by another program"),
            "{remark}"
        );
        for ask in [udp, tcp] {
            assert_eq!(
                (net.in_pod(0, || ask(WEB)), net.in_node(|| ask(WEB))),
                (is("10.96.0.7"), is("10.96.0.7"))
            );
        }
        let kept = net.in_pod(0, || test_network::udp(OWN, 53));
        let ask_again = || kept.send(&question(WEB)).and_then(|_| kept.recv(&mut [0; 512]));
        ask_again().expect("the query is redirected");
        drop(others);
        assert_eq!(
            names.update(&ServiceMap::new()).await.expect("succeeds"),
            None,
            "the port is free again"
        );
        assert_eq!(net.in_pod(0, || udp(WEB)), is("10.96.0.7"));
        ask_again().expect("a client that keeps its socket follows the server to port 53");
        assert!(!net.nft(&["list", "ruleset"]).contains("rutter_names"));
        names.remove().await.expect("ends it");
    });
}
