//! The pod network across hosts (network namespaces), with the OCI runtime. Pods must reach pods,
//! Services and other hosts while processes are killed and nodes are replaced.
#![allow(clippy::disallowed_methods, reason = "a test of real processes waits in real time")]

mod cni;
mod proxies;
mod ranges;

use crate::cluster::{any_kubectl, rutter, text};
use crate::hosts::topology::Topology;
use cli::client;
use cli::kubeconfig;
use hyper::Method;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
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
    topology: Topology,
    dir: tempfile::TempDir,
    running: BTreeMap<&'static str, Child>,
    /// Each pod's network namespace and IP address, by name.
    pods: BTreeMap<&'static str, (NetworkNamespace, String)>,
}

impl Hosts {
    /// Creates the hosts and starts the member. `None` without root.
    fn new() -> Option<Self> {
        Self::founded_with(&[])
    }

    fn founded_with(flags: &[&str]) -> Option<Self> {
        let topology = Topology::open(&["m1", "n1", "n2", "n3"])?;
        for host in ["n1", "n2", "n3"] {
            // A machine without a default route sends nothing to a Service's address.
            topology.run(host, || must("ip route add default dev eth0"));
        }
        let dir = tempfile::tempdir().expect("a directory");
        let mut machines = Self { topology, dir, running: BTreeMap::new(), pods: BTreeMap::new() };
        machines.member(&[&["--found"], flags].concat());
        Some(machines)
    }

    /// Runs kubectl on the member's host; its output if it succeeds.
    fn kubectl(&self, arguments: &str) -> Option<String> {
        let mut command = Command::new(any_kubectl());
        command
            .args(arguments.split_whitespace())
            .env("KUBECONFIG", self.kubeconfig())
            .env("HOME", self.dir.path());
        let output = self.topology.run("m1", move || command.output()).expect("kubectl runs");
        output.status.success().then(|| text(&output.stdout))
    }

    /// Waits for a node condition of this type and an event with this reason that both contain the
    /// text.
    fn reports(&self, condition: &str, reason: &str, message: &str) {
        let conditions = format!(
            "get nodes -o \
             jsonpath={{.items[*].status.conditions[?(@.type==\"{condition}\")].message}}"
        );
        for asked in [conditions, format!("get events -A --field-selector reason={reason}")] {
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

    fn home(&self, host: &str) -> PathBuf {
        self.dir.path().join(host)
    }

    fn kubeconfig(&self) -> PathBuf {
        self.home("m1").join("admin.kubeconfig")
    }

    fn printed(&self, host: &str) -> String {
        std::fs::read_to_string(self.dir.path().join(format!("{host}.out"))).unwrap_or_default()
    }

    /// Starts `rutter` on the host and waits until it reports that it is serving.
    fn start(&mut self, host: &'static str, arguments: &[&str]) {
        let path = self.dir.path().join(format!("{host}.out"));
        let printed = File::options().append(true).create(true).open(path).expect("a file");
        let mut command = Command::new(rutter());
        command
            .args(arguments)
            .arg("--dir")
            .arg(self.home(host))
            .env_remove("KUBECONFIG")
            .stdin(Stdio::null());
        command.stdout(printed.try_clone().expect("a file")).stderr(printed);
        let mut child =
            self.topology.run(host, move || command.spawn()).expect("the process starts");
        eventually(&format!("{host} serves"), || {
            let (ended, printed) =
                (child.try_wait().expect("the child can be polled"), self.printed(host));
            assert_eq!(ended, None, "{printed}");
            (printed.contains("serves the API") || printed.contains("runs pods")).then_some(())
        });
        self.running.insert(host, child);
    }

    fn member(&mut self, more: &[&str]) {
        let address = self.topology.address("m1").to_owned();
        let (api, link) = (format!("{address}:6443"), format!("{address}:6543"));
        self.start(
            "m1",
            &[&["control", "--name", "m1", "--api", &api, "--link", &link], more].concat(),
        );
    }

    fn node(&mut self, host: &'static str, name: &str) {
        self.node_with(host, name, &[]);
    }

    fn node_with(&mut self, host: &'static str, name: &str, flags: &[&str]) {
        let mut command = Command::new(rutter());
        command
            .args(["token", "--role", "node", "--output", "json", "--kubeconfig"])
            .arg(self.kubeconfig());
        let output = self.topology.run("m1", move || command.output()).expect("rutter runs");
        assert!(output.status.success(), "{}", text(&output.stderr));
        let token: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        let file = self.dir.path().join(format!("{host}.token"));
        std::fs::write(&file, token["token"].as_str().expect("a token")).expect("writes");
        let (join, file) =
            (format!("{}:6543", self.topology.address("m1")), file.display().to_string());
        let arguments = ["node", "--name", name, "--join", &join, "--token-file", &file];
        self.start(host, &[&arguments, flags].concat());
    }

    fn kill(&mut self, host: &str) {
        let mut child = self.running.remove(host).expect("the process runs");
        child.kill().and_then(|()| child.wait()).expect("the process exits");
    }

    fn purge(&self, host: &str) {
        let mut command = Command::new(rutter());
        command.args(["purge", "--dir"]).arg(self.home(host));
        let output = self.topology.run(host, move || command.output()).expect("rutter runs");
        assert!(output.status.success() || std::thread::panicking(), "{}", text(&output.stderr));
    }

    fn ask(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Value, String> {
        let config = kubeconfig::read(&self.kubeconfig()).map_err(|error| error.to_string())?;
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
        let sandboxes = std::fs::read_dir(self.home(host).join("sandboxes")).expect("sandboxes");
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
            let (ip, own) = (self.ip(to), self.ip(from));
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

impl Drop for Hosts {
    fn drop(&mut self) {
        let hosts: Vec<&str> = self.running.keys().copied().collect();
        for host in hosts {
            self.kill(host);
            if std::thread::panicking() {
                let printed = self.printed(host);
                let lines: Vec<&str> = printed.lines().collect();
                eprintln!("--- {host}\n{}", lines[lines.len().saturating_sub(30)..].join("\n"));
            }
        }
        for host in ["n1", "n2", "n3"].into_iter().filter(|host| self.home(host).exists()) {
            self.purge(host);
        }
    }
}

/// Serves TCP and UDP on port 9000. Each response has the pod's name, the peer's address, and
/// padding.
fn answer(name: &'static str) {
    let tcp = TcpListener::bind("0.0.0.0:9000").expect("a port");
    let udp = UdpSocket::bind("0.0.0.0:9000").expect("a port");
    std::thread::spawn(move || {
        while let Ok((mut stream, peer)) = tcp.accept() {
            let _ = write!(stream, "{name} {}\n{}", peer.ip(), "x".repeat(LARGE));
        }
    });
    std::thread::spawn(move || {
        let mut buffer = [0; 2_000];
        while let Ok((_, peer)) = udp.recv_from(&mut buffer) {
            let _ = udp
                .send_to(format!("{name} {}\n{}", peer.ip(), "x".repeat(3_000)).as_bytes(), peer);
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
    let socket = UdpSocket::bind("0.0.0.0:0").expect("a socket");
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
    let Some(mut machines) = Hosts::new() else { return };
    machines.node("n1", "n1");
    machines.node("n2", "n2");
    println!("a route to the new node after {:?}", machines.routed("n1", true));
    machines.create_service();
    machines.pod("one", "n1", "n1");
    machines.pod("two", "n2", "n2");
    println!("{:?}: two pods run", started.elapsed());
    machines.await_both_endpoints();
    machines.assert_connectivity("at first", [("one", "n1"), ("two", "n2")]);
    machines.kill("m1");
    machines.assert_connectivity("without a member", [("one", "n1"), ("two", "n2")]);
    machines.kill("n1");
    machines.assert_connectivity("without an agent", [("one", "n1"), ("two", "n2")]);
    println!("{:?}: killed, and still reached", started.elapsed());
    machines.member(&[]);
    machines.start("n1", &["node", "--name", "n1"]);
    // Another host takes over a deleted node's name. The old host's pods still run, but must be cut
    // off.
    machines.kill("n2");
    eventually("the Node is deleted", || {
        machines.ask(Method::DELETE, "/api/v1/nodes/n2", None).ok()
    });
    println!("no route to the deleted node after {:?}", machines.routed("n1", false));
    eventually("the pod of the old machine is unreachable", || {
        machines.in_pod("two", || tcp(machines.ip("one"), 9000)).err()
    });
    eventually("the pod is deleted", || {
        machines.ask(Method::GET, &format!("{PODS}/two"), None).err()
    });
    machines.node("n3", "n2");
    println!("a route to the replaced node after {:?}", machines.routed("n1", true));
    machines.pod("three", "n2", "n3");
    eventually("the Service leads to the new pod", || {
        let answers: Vec<Answer> =
            (0..20).map(|_| machines.in_pod("one", || udp(SERVICE, 80))).collect();
        answers.into_iter().flatten().any(|answer| answer.0 == "three")
    });
    machines.assert_connectivity("on another machine", [("one", "n1"), ("three", "n3")]);
    println!("{:?}: another machine has the name", started.elapsed());
}

#[test]
fn the_documented_application_answers_from_two_machines() {
    let Some(mut machines) = Hosts::new() else { return };
    machines.node("n1", "n1");
    machines.node("n2", "n2");
    let taints = "get nodes n1 n2 -o jsonpath={.items[*].spec.taints}";
    eventually("both nodes take pods", || {
        machines.kubectl(taints).filter(|taints| !taints.contains("key"))
    });
    let block = include_str!("../../docs/getting-started/machines.md")
        .rsplit("```")
        .nth(1)
        .expect("its last block");
    let lines: Vec<&str> =
        block.lines().filter_map(|line| line.strip_prefix("kubectl ")?.split('#').next()).collect();
    let (ask, before) = lines.split_last().expect("commands");
    before.iter().for_each(|line| drop(machines.kubectl(line).expect(line)));
    for node in [" n1", " n2"] {
        eventually(&format!("a pod of{node} answers"), || {
            machines.kubectl(ask).filter(|page| page.contains(node))
        });
    }
}

#[test]
fn a_node_reports_what_impairs_its_network_in_a_condition_and_an_event() {
    let Some(mut machines) = Hosts::new() else { return };
    let _taken =
        machines.topology.run("n1", || UdpSocket::bind("0.0.0.0:53")).expect("the port is free");
    machines.topology.run("n2", || {
        must("nft add table ip firewall");
        must("nft add chain ip firewall input { type filter hook input priority 0 ; }");
        must("nft add rule ip firewall input udp dport 8472 drop");
    });
    machines.topology.run("n3", || must("ip address add 10.244.2.77/24 dev eth0"));
    for node in ["n1", "n2", "n3"] {
        machines.node(node, node);
        let range = format!("get node {node} -o jsonpath={{.spec.podCIDR}}");
        eventually("the node has a range", || {
            machines.kubectl(&range).filter(|range| !range.is_empty())
        });
    }
    machines.reports("DNSUnavailable", "DNSImpaired", "53");
    machines.reports("NetworkUnavailable", "NetworkImpaired", "10.244.2.0/24");
    machines.reports("NetworkUnavailable", "NetworkImpaired", "8472");
}

#[test]
fn purge_leaves_nothing_of_a_node_that_never_ran_a_pod() {
    let Some(mut machines) = Hosts::new() else { return };
    let traces = |machines: &Hosts| {
        let line = "nft list tables; ip -brief link | cut -d ' ' -f 1; ip -4 address | grep inet; \
            ip route";
        text(
            &machines
                .topology
                .run("n1", || Command::new("sh").args(["-c", line]).output())
                .expect("sh runs")
                .stdout,
        )
    };
    let before = traces(&machines);
    machines.node("n1", "n1");
    let written = |now: &String| now.contains("rutter_services") && now.contains("rutter_routes");
    eventually("the node has written its rules", || Some(traces(&machines)).filter(written));
    machines.kill("n1");
    machines.purge("n1");
    assert_eq!(traces(&machines), before);
}
