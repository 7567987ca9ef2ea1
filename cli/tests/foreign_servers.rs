//! Rutter reaches other people's servers where Go's programs do: through the proxies of an office,
//! and although they are busy or slow. `kubeconfigs.rs` has the proxies of a kubeconfig.
use crate::cluster::machines::Machines;
use crate::cluster::{Cluster, User, any_kubectl, rutter};
use parking_lot::Mutex;
use std::io;
use std::process::Command;
use std::sync::Arc;
use testing::{Need, eventually, require};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

const PORT: u16 = 27_330;
/// The port of both the registry and the proxy, which `OFFICE` repeats.
const REGISTRY_PORT: u16 = 27_329;
const OFFICE: &str = "hosts=$(mktemp)
    echo 127.0.0.1 localhost a.corp.test b.port.test c.port.test d.dot.test far.test >$hosts
    mount --bind $hosts /etc/hosts
    rm $hosts
    unset HTTP_PROXY
    export http_proxy=user:secret@127.0.0.1:27329 ALL_PROXY=socks5://127.0.0.1:1
    export HTTPS_PROXY=$http_proxy
    export NO_PROXY='*.corp.test,b.port.test:27329,c.port.test:1,.dot.test'";

#[test]
fn the_recorder_survives_the_faults_that_kubectl_survives() {
    if !require(&[Need::Program("python3")]) {
        return;
    }
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scripts/faulty_source.py");
    let status = Command::new("python3").arg(script).args([rutter(), any_kubectl()]).status();
    assert!(status.expect("python3 runs").success(), "the output names the cases");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_chooses_the_proxy_of_a_registry_as_containerd_does() {
    if !require(&[Need::Containers]) {
        return;
    }
    let listener = TcpListener::bind(("127.0.0.1", REGISTRY_PORT)).await.expect("a port");
    let requests = Arc::new(Mutex::new(Vec::new()));
    let noted = requests.clone();
    rt::spawn("registry and proxy", async move {
        while let Ok((stream, _)) = listener.accept().await {
            rt::spawn("request", refuse(stream, noted.clone()));
        }
    });

    let direct = ["a.corp.test", "b.port.test", "d.dot.test", "localhost"];
    let proxied = ["c.port.test", "far.test"];
    let hosts = [&direct[..], &proxied].concat();
    let mut flags = ["--members=1", "--disable=ingress", "--disable-default-registry-endpoint"]
        .map(String::from)
        .to_vec();
    for host in &hosts {
        flags.push(format!("--registry={host}:{REGISTRY_PORT}=http://{host}:{REGISTRY_PORT}"));
    }
    flags.push("--registry=secure.test=https://secure.test:5000".into());
    let machines = Machines::new(PORT, &Vec::from_iter(flags.iter().map(String::as_str)));
    let mut cluster = Cluster { machines, port: PORT, user: User::RootAfter(OFFICE) };
    cluster.up();

    for (number, host) in hosts.iter().enumerate() {
        let image = format!("--image={host}:{REGISTRY_PORT}/{host}");
        cluster.kubectl(&["run", &format!("pod-{number}"), &image]);
    }
    cluster.kubectl(&["run", "secure", "--image=secure.test/a"]);

    for host in hosts {
        let path = format!("/v2/{host}/");
        let line = eventually(host, || {
            requests.lock().iter().find(|line: &&String| line.contains(&path)).cloned()
        });
        let has_whole_url = line.contains(&format!(" http://{host}:{REGISTRY_PORT}{path}"));
        assert_eq!(has_whole_url, proxied.contains(&host), "{line}");
    }
    let refusal = format!("the proxy http://127.0.0.1:{REGISTRY_PORT} answered 403 Forbidden");
    let events = eventually("the Event of the refused tunnel", || {
        let events = cluster.kubectl(&["get", "events"]);
        if events.contains(&refusal) { Ok(events) } else { Err(events) }
    });
    assert!(!events.contains("user:secret"), "{events}");
}

/// Notes the first line of a request, and answers 403.
async fn refuse(stream: TcpStream, requests: Arc<Mutex<Vec<String>>>) -> io::Result<()> {
    let mut lines = BufReader::new(stream).lines();
    let first = lines.next_line().await?;
    requests.lock().extend(first);
    while lines.next_line().await?.is_some_and(|line| !line.is_empty()) {}
    lines.get_mut().write_all(b"HTTP/1.1 403 Forbidden\r\nconnection: close\r\n\r\n").await
}
