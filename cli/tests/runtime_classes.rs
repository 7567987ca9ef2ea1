//! RuntimeClasses in a real cluster: a pod in gVisor beside one of runc.
use crate::cluster::Cluster;
use serde_json::json;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;
use testing::{Need, eventually, require, seen};

/// The page of the Service `name`, through its cluster IP.
fn page(cluster: &Cluster, name: &str) -> String {
    let ip = cluster.kubectl(&["get", "service", name, "-o", "jsonpath={.spec.clusterIP}"]);
    let address = SocketAddr::new(ip.parse().expect("an address"), 8080);
    eventually("the Service answers", || {
        let mut stream = TcpStream::connect_timeout(&address, Duration::from_secs(2)).ok()?;
        stream.write_all(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n").ok()?;
        let mut page = String::new();
        stream.read_to_string(&mut page).ok().map(|_| page)
    })
}

#[test]
fn a_runtime_class_selects_the_handler_of_a_pod() {
    if !require(&[Need::Containers, Need::Program("runsc")]) {
        return;
    }
    let handler = "gvisor=runsc --ignore-cgroups";
    let cluster = Cluster::start(17_961, &["--members", "1", "--runtime-handler", handler]);
    let get = |object: &str, path: &str| {
        cluster.kubectl(&["get", object, "-o", &format!("jsonpath={path}")])
    };
    assert_eq!(get("node/n1", "{.status.runtimeHandlers[*].name}").trim(), "gvisor runc");

    let names = ["gvisor", "runc", "kata"];
    let classes = names.map(|name| {
        json!({
            "apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass",
            "metadata": {"name": format!("class-{name}")}, "handler": name,
        })
    });
    let file = cluster.home().join("classes.json");
    let list = json!({"apiVersion": "v1", "kind": "List", "items": classes});
    std::fs::write(&file, list.to_string()).expect("writes");
    cluster.kubectl(&["create", "--validate=false", "-f", &file.display().to_string()]);
    for name in names {
        let class = json!({"spec": {"runtimeClassName": format!("class-{name}")}});
        let overrides = format!("--overrides={class}");
        let image = "--image=rutter.dev/hello";
        cluster.kubectl(&["run", name, image, "--port=8080", "--expose", &overrides]);
    }

    for name in ["gvisor", "runc"] {
        let pod = format!("pod/{name}");
        cluster.kubectl(&["wait", "--for=condition=Ready", &pod, "--timeout=90s"]);
        assert!(page(&cluster, name).contains(&format!("Hello from pod {name}")));
        eventually("the pod logs its start", || {
            seen(cluster.kubectl(&["logs", name]), |now| now.contains("hello from pod"))
        });
        assert!(cluster.kubectl(&["exec", name, "--", "rutter", "--version"]).contains("rutter"));
    }
    let sandboxes = std::fs::read_dir(cluster.home().join("nodes/n1/sandboxes")).expect("lists");
    assert_eq!(sandboxes.flatten().filter(|dir| dir.path().join("gvisor").exists()).count(), 1);
    eventually("the status names the missing handler", || {
        let message = get("pod/kata", "{.status.containerStatuses[0].state.waiting.message}");
        message.contains("--runtime-handler kata=COMMAND")
    });
}
