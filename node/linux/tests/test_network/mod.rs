//! A test network: a node, its pods and an external host, each in a network namespace that ends
//! with the test. The machine's own network is not changed.
use crate::cni::Plugins;
use api::pod_range::Cidr;
use node::network::PodNetwork;
use node::runtime::SandboxSpec;
use node::service_proxy::ServiceProxy;
use node::service_proxy::table::service_ports;
use node_linux::network::bridge::Bridge;
use node_linux::service_proxy::nftables::Nftables;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use testing::netns::{NetworkNamespace, is_supported, must};

pub(crate) const NODE: &str = "192.0.2.1";
pub(crate) const EXTERNAL: &str = "192.0.2.2";
const RANGE: &str = "10.244.201.0/24";
const PATIENCE: Duration = Duration::from_millis(1500);

/// The server's name and the client address that it saw.
pub(crate) type Answer = Result<(String, String), String>;

/// A thread that inherits the namespace of the one that starts it.
#[expect(clippy::disallowed_methods, reason = "a network namespace belongs to a thread")]
pub(crate) fn thread(body: impl FnOnce() + Send + 'static) {
    std::thread::spawn(body);
}

/// Opens the Service proxy of a new agent.
pub(crate) type OpenProxy = fn() -> Box<dyn ServiceProxy>;

pub(crate) const NFTABLES: OpenProxy = || Box::new(Nftables::new("test"));

pub(crate) struct TestNetwork {
    dir: tempfile::TempDir,
    /// The id in the names of the pod network's tables.
    agent: String,
    /// They replace the bridge.
    plugins: Option<Plugins>,
    network: Box<dyn PodNetwork>,
    open_proxy: OpenProxy,
    services: Box<dyn ServiceProxy>,
    node: NetworkNamespace,
    outside: NetworkNamespace,
    pods: Vec<(NetworkNamespace, String)>,
}

impl TestNetwork {
    /// Prints the reason and returns `None` if this machine cannot run the test network.
    pub(crate) fn open(pods: u8) -> Option<Self> {
        Self::open_with(pods, None)
    }

    pub(crate) fn open_with(pods: u8, plugins: Option<Plugins>) -> Option<Self> {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        if !is_supported() {
            return None;
        }
        let number = format!("{}x{}", std::process::id(), NUMBER.fetch_add(1, Ordering::Relaxed));
        let dir = tempfile::tempdir().expect("a directory");
        let node = NetworkNamespace::create();
        let outside = NetworkNamespace::create();
        node.run(|| {
            must("ip link set lo up");
            must(&format!("ip link add out type veth peer name eth0 netns {}", outside.path()));
            must(&format!("ip address add {NODE}/24 dev out"));
            must("ip link set out up");
        });
        outside.run(|| {
            must("ip link set lo up");
            must(&format!("ip address add {EXTERNAL}/24 dev eth0"));
            must("ip link set eth0 up");
            // Route the cluster's external addresses to the node.
            must(&format!("ip route add 192.0.2.64/26 via {NODE}"));
        });
        node.run(|| must(&format!("ip route add default via {EXTERNAL}")));
        let agent = format!("test{number}");
        let (network, services) = interfaces(dir.path(), &agent, plugins.as_ref(), NFTABLES);
        let mut net = Self {
            dir,
            agent,
            plugins,
            open_proxy: NFTABLES,
            network,
            services,
            node,
            outside,
            pods: Vec::new(),
        };
        net.show_bridge("1");
        for _ in 0..pods {
            net.start(&SandboxSpec::default());
        }
        Some(net)
    }

    pub(crate) fn open_with_proxy(pods: u8, open_proxy: OpenProxy) -> Option<Self> {
        let mut net = Self::open(pods)?;
        net.open_proxy = open_proxy;
        net.restart_agent();
        Some(net)
    }

    /// Forgets all that is not on the machine, as a restart of the agent does.
    pub(crate) fn restart_agent(&mut self) {
        (self.network, self.services) =
            interfaces(self.dir.path(), &self.agent, self.plugins.as_ref(), self.open_proxy);
    }

    pub(crate) fn set_source_checks(&self, enabled: bool) {
        self.network.set_source_checks(enabled);
        self.restore();
    }

    /// Adds the pod `pod-N`.
    pub(crate) fn start(&mut self, spec: &SandboxSpec) {
        let network = &self.network;
        let index = self.pods.len();
        let attached = self
            .node
            .run(|| wait(network.attach(&format!("pod-{index}"), spec)))
            .expect("a pod's network");
        let namespace =
            NetworkNamespace::of(File::open(attached.netns).expect("the pod's namespace"));
        namespace.run(move || listen(&format!("pod-{index}")));
        self.pods.push((namespace, attached.ips[0].clone()));
    }

    /// Detaches the pod from the network.
    pub(crate) fn stop(&self, index: usize) {
        self.node.run(|| wait(self.network.detach(&format!("pod-{index}")))).expect("detaches");
    }

    pub(crate) fn pod(&self, index: usize) -> String {
        self.pods[index].1.clone()
    }

    pub(crate) fn in_pod<T: Send>(&self, index: usize, body: impl FnOnce() -> T + Send) -> T {
        self.pods[index].0.run(body)
    }

    pub(crate) fn in_node<T: Send>(&self, body: impl FnOnce() -> T + Send) -> T {
        self.node.run(body)
    }

    pub(crate) fn outside<T: Send>(&self, body: impl FnOnce() -> T + Send) -> T {
        self.outside.run(body)
    }

    pub(crate) fn apply(&self, services: &[Value], slices: &[Value]) {
        self.node
            .run(|| wait(self.services.apply(&service_ports(services, slices, "here"))))
            .expect("applies");
    }

    /// Restores deleted rules, as the agent does periodically.
    pub(crate) fn restore(&self) {
        self.node.run(|| wait(self.services.restore())).expect("the rules of services");
        self.node.run(|| wait(self.network.restore())).expect("the rules of pods");
    }

    pub(crate) fn remove(&self) {
        self.node.run(|| wait(self.services.remove())).expect("removes");
    }

    pub(crate) fn nft(&self, arguments: &[&str]) -> String {
        let output =
            self.node.run(|| Command::new("nft").args(arguments).output()).expect("nft runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    pub(crate) fn hide_bridge(&self) {
        self.show_bridge("0");
    }

    /// Sets the sysctl in this namespace. Without br_netfilter it does not exist, and bridged
    /// traffic bypasses netfilter.
    fn show_bridge(&self, value: &str) {
        let path = Path::new("/proc/sys/net/bridge/bridge-nf-call-iptables");
        self.node.run(|| {
            if path.exists() {
                std::fs::write(path, value).expect("sets it")
            }
        });
    }
}

fn interfaces(
    dir: &Path,
    agent: &str,
    plugins: Option<&Plugins>,
    open_proxy: OpenProxy,
) -> (Box<dyn PodNetwork>, Box<dyn ServiceProxy>) {
    let network: Box<dyn PodNetwork> = match plugins {
        Some(plugins) => Box::new(plugins.network(RANGE)),
        None => Box::new(Bridge::new(dir, agent, "test")),
    };
    network.set_pod_cidr(RANGE).expect("a range");
    let services = open_proxy();
    services.set_pod_ranges(&[Cidr::parse(RANGE).expect("a range")]);
    (network, services)
}

impl Drop for TestNetwork {
    fn drop(&mut self) {
        let network = &self.network;
        self.node.run(|| wait(network.purge()));
        assert!(!self.dir.path().join("network").exists() || std::thread::panicking());
    }
}

pub(crate) fn wait<F: Future>(future: F) -> F::Output {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime")
        .block_on(future)
}

/// Replies with its name and the client's address on TCP port 8080 and UDP port 5353, until the
/// process exits.
pub(crate) fn listen(name: &str) {
    let tcp = TcpListener::bind("0.0.0.0:8080").expect("a port");
    let udp = UdpSocket::bind("0.0.0.0:5353").expect("a port");
    let first = name.to_owned();
    let second = name.to_owned();
    thread(move || {
        while let Ok((mut stream, peer)) = tcp.accept() {
            let _ = stream.write_all(format!("{first} {}", peer.ip()).as_bytes());
        }
    });
    thread(move || {
        let mut buffer = [0; 64];
        while let Ok((_, peer)) = udp.recv_from(&mut buffer) {
            let _ = udp.send_to(format!("{second} {}", peer.ip()).as_bytes(), peer);
        }
    });
}

fn answer(text: &str) -> Answer {
    text.split_once(' ')
        .map(|(name, peer)| (name.to_owned(), peer.to_owned()))
        .ok_or_else(|| format!("unexpected response: {text}"))
}

fn describe(error: &std::io::Error) -> String {
    match error.kind() {
        // A local process gets EPERM when the host rejects its datagram.
        ErrorKind::ConnectionRefused | ErrorKind::PermissionDenied => "refused".into(),
        ErrorKind::TimedOut | ErrorKind::WouldBlock => "silence".into(),
        _ => error.to_string(),
    }
}

pub(crate) fn ask_tcp(ip: &str, port: u16) -> Answer {
    let address = SocketAddr::new(ip.parse().expect("an address"), port);
    let mut text = String::new();
    let asked = TcpStream::connect_timeout(&address, PATIENCE).and_then(|mut stream| {
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.read_to_string(&mut text)
    });
    asked.map_err(|error| describe(&error)).and_then(|_| answer(&text))
}

pub(crate) fn ask_udp(ip: &str, port: u16) -> Answer {
    again(&udp(ip, port))
}

pub(crate) fn udp(ip: &str, port: u16) -> UdpSocket {
    let socket = UdpSocket::bind("0.0.0.0:0").expect("a socket");
    socket.connect((ip, port)).expect("an address");
    socket.set_read_timeout(Some(PATIENCE)).expect("a wait");
    socket
}

/// Sends a request on an existing socket.
pub(crate) fn again(socket: &UdpSocket) -> Answer {
    let mut buffer = [0; 64];
    let asked = socket.send(b"who").and_then(|_| socket.recv(&mut buffer));
    asked
        .map_err(|error| describe(&error))
        .and_then(|length| answer(&String::from_utf8_lossy(&buffer[..length])))
}

/// Counts each distinct result. All requests must succeed.
pub(crate) fn count<T: Ord, E: std::fmt::Debug>(
    times: usize,
    ask: impl Fn() -> Result<T, E>,
) -> BTreeMap<T, usize> {
    let mut found = BTreeMap::new();
    for _ in 0..times {
        *found.entry(ask().expect("an answer")).or_insert(0) += 1;
    }
    found
}

/// Counts the replies of each server.
pub(crate) fn answers(times: usize, ask: impl Fn() -> Answer) -> BTreeMap<String, usize> {
    count(times, || ask().map(|answer| answer.0))
}
