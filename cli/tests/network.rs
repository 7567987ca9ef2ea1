//! The pod network across hosts (network namespaces), with the OCI runtime. Pods must reach pods,
//! Services and other hosts while processes are killed and nodes are replaced.
#![allow(clippy::disallowed_methods, reason = "a test of real processes waits in real time")]

mod cni;
mod families;
mod proxies;
mod ranges;

use crate::cluster::machines::Machines;
use crate::cluster::text;
use crate::cluster::topology::Topology;
use cli::client;
use cli::kubeconfig;
use hyper::Method;
use model::ip_family::{IpFamilies, IpFamily};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};
use testing::eventually;
use testing::netns::{NetworkNamespace, must};

const PODS: &str = "/api/v1/namespaces/default/pods";
const SERVICE: &str = "10.96.7.7";
const HOST_PORT: u16 = 9001;
/// A response of this size arrives only if the pods' MTU accounts for the tunnel.
const LARGE: usize = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(2);

struct Hosts {
    machines: Machines,
    topology: Arc<Topology>,
    /// Each pod's network namespace and IP address, by name.
    pods: BTreeMap<&'static str, (NetworkNamespace, String)>,
}

impl Hosts {
    /// Creates the hosts and starts the member. `None` without root.
    fn new() -> Option<Self> {
        Self::founded_with(&[])
    }

    fn founded_with(flags: &[&str]) -> Option<Self> {
        Self::with_families(IpFamilies::Ipv4, flags)
    }

    fn with_families(families: IpFamilies, flags: &[&str]) -> Option<Self> {
        let mut machines = Machines::on_hosts_with(&["m1", "n1", "n2", "n3"], families)?;
        let topology = machines.topology.clone();
        for host in ["n1", "n2", "n3"] {
            // A machine without a default route sends nothing to a Service's address.
            for family in families.iter() {
                let all = family.unspecified();
                topology.run(host, || must(&format!("ip route add {all}/0 dev eth0")));
            }
        }
        machines.begin("m1", &[&["--found"], flags].concat());
        Some(Self { machines, topology, pods: BTreeMap::new() })
    }

    /// Runs kubectl on the member's host; its output if it succeeds.
    fn kubectl(&self, arguments: &str) -> Option<String> {
        let output =
            self.machines.try_kubectl("m1", &Vec::from_iter(arguments.split_whitespace()), "");
        output.status.success().then(|| text(&output.stdout))
    }

    /// Waits for a node condition of this type and an event with this reason that both contain the
    /// text.
    fn reports(&self, condition: &str, reason: &str, message: &str) {
        let conditions = format!(
            "get nodes -o \
             jsonpath={{.items[*].status.conditions[?(@.type==\"{condition}\")].message}}"
        );
        let events = format!("get events -A --field-selector reason={reason}");
        // The Event about policies only refers to the condition, which may name a tenant's policy.
        let in_event = if reason == "NetworkPolicyImpaired" { condition } else { message };
        for (asked, message) in [(conditions, message), (events, in_event)] {
            eventually(&format!("{asked} prints {message}"), || {
                self.kubectl(&asked).filter(|printed| printed.contains(message))
            });
        }
    }

    /// Waits until the host has, or no longer has, a route to another host's pods. Returns the time
    /// waited.
    fn routed(&self, host: &str, expected: bool) -> Duration {
        let started = Instant::now();
        eventually("the routes change", || {
            let routes = self
                .topology
                .run(host, || Command::new("ip").arg("route").output())
                .expect("ip runs");
            (text(&routes.stdout).contains(" via ") == expected).then(|| started.elapsed())
        })
    }

    fn node(&mut self, host: &'static str, name: &str) {
        self.node_with(host, name, &[]);
    }

    fn node_with(&mut self, host: &'static str, name: &str, flags: &[&str]) {
        self.machines.join_node(host, &["m1"], &[&["--name", name], flags].concat());
    }

    fn ask(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Value, String> {
        let config =
            kubeconfig::read(&self.machines.config("m1")).map_err(|error| error.to_string())?;
        let target = client::ApiClient::new(&config).map_err(|error| error.to_string())?;
        self.topology.run("m1", || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .expect("a runtime");
            let ask = async { target.connect().await?.json(method, path, body).await };
            runtime.block_on(ask).map_err(|error| error.to_string())
        })
    }

    /// Runs a pod on the node and starts the test servers in its network namespace.
    fn pod(&mut self, name: &'static str, node: &str, host: &str) {
        let container = json!({
            "name": "c", "image": "rutter.dev/hello",
            "ports": [{"containerPort": 9000, "hostPort": HOST_PORT}],
        });
        let spec = json!({
            "nodeName": node, "terminationGracePeriodSeconds": 1,
            "containers": [container],
        });
        let pod = json!({"metadata": {"name": name, "labels": {"app": "web"}}, "spec": spec});
        eventually("the pod is created", || self.ask(Method::POST, PODS, Some(&pod)).ok());
        let ip = eventually("the pod runs", || {
            let pod = self.ask(Method::GET, &format!("{PODS}/{name}"), None).ok()?;
            let ready = pod["status"]["conditions"]
                .as_array()?
                .iter()
                .any(|one| one["type"] == "Ready" && one["status"] == "True");
            ready.then(|| pod["status"]["podIP"].as_str().map(str::to_owned)).flatten()
        });
        let network = self.namespace_of_pod(host);
        let inside = NetworkNamespace::of(File::open(network).expect("the pod's network"));
        inside.run(|| answer(name));
        self.pods.insert(name, (inside, ip));
    }

    /// Creates the Service `web` for all pods.
    fn create_service(&self) {
        let ports = json!([
            {"name": "tcp", "port": 80, "targetPort": 9000},
            {"name": "udp", "port": 80, "targetPort": 9000, "protocol": "UDP"},
        ]);
        let service = json!({
            "metadata": {"name": "web"},
            "spec": {"clusterIP": SERVICE, "selector": {"app": "web"}, "ports": ports},
        });
        self.ask(Method::POST, "/api/v1/namespaces/default/services", Some(&service))
            .expect("a Service");
    }

    fn await_both_endpoints(&self) {
        for pod in self.pods.keys() {
            eventually("the Service leads to both", || {
                let answers = (0..20).map_while(|_| self.in_pod(pod, || udp(SERVICE, 80)).ok());
                let names: BTreeSet<String> = answers.map(|answer| answer.0).collect();
                names.len() == 2
            });
        }
    }

    /// The network namespace of the host's only pod.
    fn namespace_of_pod(&self, host: &str) -> PathBuf {
        let sandboxes =
            std::fs::read_dir(self.machines.home(host).join("sandboxes")).expect("sandboxes");
        let mut namespaces = sandboxes.flatten().filter_map(|sandbox| {
            let record = std::fs::read(sandbox.path().join("sandbox.json")).ok()?;
            Some(PathBuf::from(serde_json::from_slice::<Value>(&record).ok()?["netns"].as_str()?))
        });
        namespaces.find(|path| path.exists()).expect("one pod a node")
    }

    fn in_pod<T: Send>(&self, name: &str, body: impl FnOnce() -> T + Send) -> T {
        self.pods[name].0.run(body)
    }

    fn ip(&self, name: &str) -> &str {
        &self.pods[name].1
    }

    /// Asserts that both pods and their hosts reach the other pod and the Service over TCP and UDP,
    /// with the expected source addresses.
    fn assert_connectivity(&self, what: &str, pods: [(&str, &str); 2]) {
        for ((from, host), (to, other)) in [(pods[0], pods[1]), (pods[1], pods[0])] {
            let ip = self.ip(to);
            let own = self.ip(from);
            let seen = |source: &str| Ok((to.to_owned(), source.to_owned()));
            assert_eq!(self.in_pod(from, || tcp(ip, 9000)), seen(own), "{what}: {from} to {to}");
            assert_eq!(self.in_pod(from, || udp(ip, 9000)), seen(own), "{what}: {from} to {to}");
            let gateway = format!("{}.1", own.rsplit_once('.').expect("an address").0);
            assert_eq!(
                self.topology.run(host, || tcp(ip, 9000)),
                seen(&gateway),
                "{what}: the machine of {from} to {to}"
            );
            let by_host_port = self.in_pod(from, || tcp(self.topology.address(other), HOST_PORT));
            assert_eq!(
                by_host_port.map(|answer| answer.0).as_deref(),
                Ok(to),
                "{what}: {from} to a host port"
            );
            let lookup = ["nslookup", "-type=a", "web.default.svc.cluster.local", &gateway];
            let found = self
                .in_pod(from, || Command::new("busybox").args(lookup).output())
                .expect("busybox runs");
            assert!(
                text(&found.stdout).contains(SERVICE),
                "{what}: {from} asks for the name: {found:?}"
            );
            for ask in [tcp, udp] {
                let answers: BTreeSet<_> = (0..20)
                    .map(|_| self.in_pod(from, || ask(SERVICE, 80)).expect("an answer"))
                    .collect();
                assert!(
                    answers.contains(&(to.to_owned(), own.to_owned())) && answers.len() == 2,
                    "{what}: {answers:?}"
                );
                let answers = (0..20)
                    .map(|_| self.topology.run(host, || ask(SERVICE, 80)).expect("an answer").0);
                assert_eq!(
                    answers.collect::<BTreeSet<_>>().len(),
                    2,
                    "{what}: the machine of {from} to the Service"
                );
            }
        }
    }
}

/// Serves TCP and UDP on port 9000. Each response has the pod's name, the peer's address, and
/// padding.
fn answer(name: &'static str) {
    // A socket for IPv6 accepts both families.
    let any =
        [IpFamily::Ipv6, IpFamily::Ipv4].map(|family| SocketAddr::new(family.unspecified(), 9000));
    let tcp = TcpListener::bind(&any[..]).expect("a port");
    let udp = UdpSocket::bind(&any[..]).expect("a port");
    std::thread::spawn(move || {
        while let Ok((mut stream, peer)) = tcp.accept() {
            let _ = write!(stream, "{name} {}\n{}", peer.ip().to_canonical(), "x".repeat(LARGE));
        }
    });
    std::thread::spawn(move || {
        let mut buffer = [0; 2_000];
        while let Ok((_, peer)) = udp.recv_from(&mut buffer) {
            let _ = udp.send_to(
                format!("{name} {}\n{}", peer.ip().to_canonical(), "x".repeat(3_000)).as_bytes(),
                peer,
            );
        }
    });
}

type Answer = Result<(String, String), String>;

fn read(printed: &[u8], rest: usize) -> Answer {
    let printed = text(printed);
    let (line, more) = printed.split_once('\n').ok_or("no line")?;
    assert_eq!(more.len(), rest);
    line.split_once(' ')
        .map(|(name, peer)| (name.to_owned(), peer.to_owned()))
        .ok_or_else(|| line.to_owned())
}

fn tcp(ip: &str, port: u16) -> Answer {
    let address = SocketAddr::new(ip.parse().expect("an address"), port);
    let mut printed = Vec::new();
    let asked = TcpStream::connect_timeout(&address, TIMEOUT).and_then(|mut stream| {
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.read_to_end(&mut printed)
    });
    asked.map_err(|error| error.to_string()).and_then(|_| read(&printed, LARGE))
}

fn udp(ip: &str, port: u16) -> Answer {
    let mut printed = [0; 4_000];
    let socket =
        UdpSocket::bind(if ip.contains(':') { "[::]:0" } else { "0.0.0.0:0" }).expect("a socket");
    let asked = socket.connect((ip, port)).and_then(|()| {
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.send(&[0; 1_900])?;
        socket.recv(&mut printed)
    });
    asked.map_err(|error| error.to_string()).and_then(|count| read(&printed[..count], 3_000))
}

#[test]
fn pods_of_all_hosts_share_one_network() {
    let started = Instant::now();
    let Some(mut hosts) = Hosts::new() else { return };
    hosts.node("n1", "n1");
    hosts.node("n2", "n2");
    println!("a route to the new node after {:?}", hosts.routed("n1", true));
    hosts.create_service();
    hosts.pod("one", "n1", "n1");
    hosts.pod("two", "n2", "n2");
    println!("{:?}: two pods run", started.elapsed());
    hosts.await_both_endpoints();
    hosts.assert_connectivity("at first", [("one", "n1"), ("two", "n2")]);
    hosts.machines.kill("m1");
    hosts.assert_connectivity("without a member", [("one", "n1"), ("two", "n2")]);
    hosts.machines.kill("n1");
    hosts.assert_connectivity("without an agent", [("one", "n1"), ("two", "n2")]);
    println!("{:?}: killed, and still reached", started.elapsed());
    hosts.machines.begin("m1", &[]);
    hosts.machines.serve("n1", &["node", "--name", "n1"]);
    // Another host takes over a deleted node's name. The old host's pods still run, but must be cut
    // off.
    hosts.machines.kill("n2");
    eventually("the Node is deleted", || hosts.ask(Method::DELETE, "/api/v1/nodes/n2", None).ok());
    println!("no route to the deleted node after {:?}", hosts.routed("n1", false));
    eventually("the pod of the old machine is unreachable", || {
        hosts.in_pod("two", || tcp(hosts.ip("one"), 9000)).err()
    });
    eventually("the pod is deleted", || hosts.ask(Method::GET, &format!("{PODS}/two"), None).err());
    hosts.node("n3", "n2");
    println!("a route to the replaced node after {:?}", hosts.routed("n1", true));
    hosts.pod("three", "n2", "n3");
    eventually("the Service leads to the new pod", || {
        let answers: Vec<Answer> =
            (0..20).map(|_| hosts.in_pod("one", || udp(SERVICE, 80))).collect();
        answers.into_iter().flatten().any(|answer| answer.0 == "three")
    });
    hosts.assert_connectivity("on another machine", [("one", "n1"), ("three", "n3")]);
    println!("{:?}: another machine has the name", started.elapsed());
}

#[test]
fn the_documented_application_answers_from_two_machines() {
    let Some(mut hosts) = Hosts::new() else { return };
    hosts.node("n1", "n1");
    hosts.node("n2", "n2");
    let taints = "get nodes n1 n2 -o jsonpath={.items[*].spec.taints}";
    eventually("both nodes take pods", || {
        hosts.kubectl(taints).filter(|taints| !taints.contains("key"))
    });
    let block = include_str!("../../docs/getting-started/machines.md")
        .rsplit("```")
        .nth(1)
        .expect("its last block");
    let lines: Vec<&str> =
        block.lines().filter_map(|line| line.strip_prefix("kubectl ")?.split('#').next()).collect();
    let (ask, before) = lines.split_last().expect("commands");
    before.iter().for_each(|line| drop(hosts.kubectl(line).expect(line)));
    for node in [" n1", " n2"] {
        eventually(&format!("a pod of{node} answers"), || {
            hosts.kubectl(ask).filter(|page| page.contains(node))
        });
    }
}

#[test]
fn a_node_reports_what_impairs_its_network_in_a_condition_and_an_event() {
    let Some(mut hosts) = Hosts::new() else { return };
    let _taken =
        hosts.topology.run("n1", || UdpSocket::bind("0.0.0.0:53")).expect("the port is free");
    hosts.topology.run("n2", || {
        must("nft add table ip firewall");
        must("nft add chain ip firewall input { type filter hook input priority 0 ; }");
        must("nft add rule ip firewall input udp dport 8472 drop");
    });
    hosts.topology.run("n3", || must("ip address add 10.244.2.77/24 dev eth0"));
    for node in ["n1", "n2", "n3"] {
        hosts.node(node, node);
        let range = format!("get node {node} -o jsonpath={{.spec.podCIDR}}");
        eventually("the node has a range", || {
            hosts.kubectl(&range).filter(|range| !range.is_empty())
        });
    }
    hosts.reports("DNSUnavailable", "DNSImpaired", "53");
    hosts.reports("NetworkUnavailable", "NetworkImpaired", "10.244.2.0/24");
    hosts.reports("NetworkUnavailable", "NetworkImpaired", "8472");
}

#[test]
fn purge_leaves_nothing_of_a_node_that_never_ran_a_pod() {
    let Some(mut hosts) = Hosts::new() else { return };
    let traces = |hosts: &Hosts| {
        let line = "nft list tables; ip -brief link | cut -d ' ' -f 1; ip -4 address | grep inet; \
            ip route";
        text(
            &hosts
                .topology
                .run("n1", || Command::new("sh").args(["-c", line]).output())
                .expect("sh runs")
                .stdout,
        )
    };
    let before = traces(&hosts);
    hosts.node("n1", "n1");
    let written = |now: &String| now.contains("rutter_services") && now.contains("rutter_routes");
    eventually("the node has written its rules", || Some(traces(&hosts)).filter(written));
    hosts.machines.kill("n1");
    hosts.machines.purge("n1");
    assert_eq!(traces(&hosts), before);
}
