//! Stock kube-proxy in its nftables mode, with a scripted API server.
//! `cli/tests/network/proxies.rs` runs it against a member.
use crate::test_network::thread;
use contracts::service::{NODE, Objects};
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use testing::{Need, Process, require};

/// Where `tools/scripts/install` puts it, below the build output.
const PROGRAM: &str = "conda/kubernetes-node-1.34/bin/kube-proxy";

/// The resources that kube-proxy watches, with their versions and kinds.
const RESOURCES: [(&str, &str, &str); 4] = [
    ("services", "v1", "Service"),
    ("endpointslices", "discovery.k8s.io/v1", "EndpointSlice"),
    ("nodes", "v1", "Node"),
    ("servicecidrs", "networking.k8s.io/v1", "ServiceCIDR"),
];

/// All watch events so far, each with its kind.
type Events = Arc<(Mutex<Vec<(&'static str, Value)>>, Condvar)>;

pub(crate) struct KubeProxy {
    _process: Process,
    _dir: tempfile::TempDir,
    events: Events,
    next_port: AtomicU16,
}

impl KubeProxy {
    /// Starts it in the current network namespace, unless it is not installed.
    pub(crate) fn start() -> Option<Self> {
        let program = testing::tool(PROGRAM);
        if !require(&[Need::Tool(PROGRAM)]) {
            return None;
        }
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let server = format!("http://{}", listener.local_addr().expect("an address"));
        let events = Events::default();
        let served = events.clone();
        thread(move || {
            for (stream, events) in listener.incoming().flatten().zip(std::iter::repeat(served)) {
                // An error means that kube-proxy has exited.
                thread(move || drop(serve(stream, &events)));
            }
        });

        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("configuration");
        let configuration = json!({
            "apiVersion": "kubeproxy.config.k8s.io/v1alpha1", "kind": "KubeProxyConfiguration",
            "mode": "nftables", "nftables": {"minSyncPeriod": "1ms"}, "hostnameOverride": "here",
            // The limit of conntrack belongs to the whole machine.
            "conntrack": {"maxPerCore": 0}, "oomScoreAdj": 0,
        });
        std::fs::write(&file, configuration.to_string()).expect("writes");
        let process =
            Command::new(program).args(["--master", &server, "--config"]).arg(file).spawn();
        let process = Process(process.expect("kube-proxy starts"));
        Some(Self { _process: process, _dir: dir, events, next_port: AtomicU16::new(32_000) })
    }

    /// Replaces or deletes the Service `test/web`. Then it adds another Service, and returns its
    /// `healthCheckNodePort`: when that reports an endpoint, kube-proxy has applied both.
    pub(crate) fn update(&self, objects: Option<&Objects>) -> u16 {
        let port = self.next_port.fetch_add(1, Ordering::Relaxed);
        let name = format!("marker-{port}");
        let labels = json!({"kubernetes.io/service-name": name});
        let metadata = json!({"namespace": "test", "name": name, "labels": labels});
        let ports = json!([{"port": port, "protocol": "TCP", "name": ""}]);
        let spec = json!({
            "type": "LoadBalancer", "clusterIP": "10.96.9.9", "ports": ports,
            "externalTrafficPolicy": "Local", "healthCheckNodePort": port,
        });
        let slice = json!({
            "metadata": metadata, "addressType": "IPv4", "ports": ports,
            "endpoints": [{"addresses": ["10.244.9.9"], "nodeName": "here"}],
        });

        let mut events = self.events.0.lock().expect("no thread has panicked");
        let event = |change: &str, object: &Value| json!({"type": change, "object": object});
        match objects {
            Some(Objects { service, slice }) => events.extend([
                ("Service", event("MODIFIED", service)),
                ("EndpointSlice", event("MODIFIED", slice)),
            ]),
            None => {
                let web = |(kind, event): &&(&str, Value)| {
                    *kind == "Service" && event["object"]["metadata"]["name"] == "web"
                };
                let last = events.iter().rfind(web).expect("the Service was created");
                let deleted = event("DELETED", &last.1["object"]);
                events.push(("Service", deleted));
            }
        }
        events.push(("Service", event("ADDED", &json!({"metadata": metadata, "spec": spec}))));
        events.push(("EndpointSlice", event("ADDED", &slice)));
        self.events.1.notify_all();
        port
    }
}

/// Answers one request. Lists have only the Node, and a watch begins with the first event.
fn serve(mut stream: TcpStream, events: &Events) -> std::io::Result<()> {
    let lines = BufReader::new(&stream).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let request = head.first().map_or("", String::as_str);
    let asked = RESOURCES.iter().find(|(name, ..)| request.contains(&format!("/{name}?")));
    let Some((_, version, kind)) = asked else {
        return stream.write_all(b"HTTP/1.0 404 Not Found\r\n\r\n");
    };
    stream.write_all(b"HTTP/1.0 200 OK\r\ncontent-type: application/json\r\n\r\n")?;
    if !request.contains("watch=true") {
        let status = json!({"addresses": [{"type": "InternalIP", "address": NODE}]});
        let node =
            (*kind == "Node").then(|| json!({"metadata": {"name": "here"}, "status": status}));
        let list = json!({
            "apiVersion": version, "kind": format!("{kind}List"),
            "metadata": {"resourceVersion": "1"}, "items": Vec::from_iter(node),
        });
        return stream.write_all(list.to_string().as_bytes());
    }

    for index in 0.. {
        let all = events.0.lock().expect("no thread has panicked");
        let all = events.1.wait_while(all, |all| all.len() <= index);
        let (of_kind, mut event) = all.expect("no thread has panicked")[index].clone();
        if of_kind == *kind {
            event["object"]["apiVersion"] = (*version).into();
            event["object"]["kind"] = (*kind).into();
            event["object"]["metadata"]["resourceVersion"] = (index + 2).to_string().into();
            stream.write_all(format!("{event}\n").as_bytes())?;
        }
    }
    Ok(())
}
