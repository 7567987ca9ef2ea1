//! A real cluster in the local cloud: zones, a load balancer, and nodes that come and go.
use super::get;
use crate::cluster::Cluster;
use cloud::grpc::{CloudEndpoint, GrpcCloud};
use cloud::provider::{CloudError, CloudProvider as _};
use serde_json::{Value, json};
use std::assert_matches;
use testing::eventually;

const ZONE: &str = "topology.kubernetes.io/zone";
const PORT: u16 = 18_086;

fn kubectl(cluster: &Cluster, line: &str) -> String {
    cluster.kubectl(&Vec::from_iter(line.split(' ')))
}

/// Waits until `kubectl get` prints these words, in any order.
fn await_words(cluster: &Cluster, arguments: &str, expected: &[&str]) {
    eventually(&format!("kubectl get {arguments} prints {expected:?}"), || {
        let printed = kubectl(cluster, &format!("get {arguments}"));
        let mut words = Vec::from_iter(printed.split_whitespace());
        words.sort_unstable();
        words == expected
    });
}

fn listed(cluster: &Cluster, kind: &str, field: &str) -> Vec<Value> {
    let list = cluster.rutter(&["cloud", "list"]);
    list[kind].as_array().expect("a list").iter().map(|item| item[field].clone()).collect()
}

/// Creates two pods. Each needs its own node, and the zones must have about as many.
fn deploy(cluster: &Cluster) {
    let labels = json!({"app": "web"});
    let per = |key: &str| json!({"topologyKey": key, "labelSelector": {"matchLabels": labels}});
    let mut spread = per(ZONE);
    spread["maxSkew"] = 1.into();
    spread["whenUnsatisfiable"] = "DoNotSchedule".into();
    let apart =
        json!({"requiredDuringSchedulingIgnoredDuringExecution": [per("kubernetes.io/hostname")]});
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
        "spec": {"replicas": 2, "selector": {"matchLabels": labels}, "template": {
            "metadata": {"labels": labels},
            "spec": {
                "containers": [{"name": "web", "image": "rutter.dev/hello",
                    "ports": [{"name": "http", "containerPort": 8080}]}],
                "topologySpreadConstraints": [spread], "affinity": {"podAntiAffinity": apart},
            },
        }},
    });
    let path = cluster.path("web.json");
    std::fs::write(&path, deployment.to_string()).expect("writes");
    kubectl(cluster, &format!("create --validate=false -f {}", path.display()));
}

/// The groups describe the agents, and a machine without a group cannot be deleted.
async fn check_provider(cluster: &Cluster) {
    let endpoint = CloudEndpoint::Unix(cluster.home().join("cloud/socket"));
    let cloud = GrpcCloud::new(endpoint).expect("a socket needs no files");
    let group = cloud.describe("c").await.expect("the provider runs").groups.remove(0);
    let node: Value = serde_json::from_str(&kubectl(cluster, "get node n1 -o json")).expect("JSON");
    assert_eq!(node["status"]["allocatable"], json!(group.allocatable));
    for (key, value) in group.labels {
        assert_eq!(node["metadata"]["labels"][&key], value, "{key}");
    }

    let name = cluster.status()["cluster"].as_str().expect("an ID").to_owned();
    let provider_id = node["spec"]["providerID"].as_str().unwrap_or_default();
    let id = provider_id.strip_prefix("local://").expect("the Node has a provider ID");
    let deleted = cloud.delete_instance(&name, id).await;
    assert_matches!(deleted, Err(CloudError::Refused(_)));
}

#[tokio::test]
async fn a_cluster_has_zones_and_load_balancers_and_adds_and_removes_nodes() {
    let flags = "--members=1 --cloud=local --group-nodes-max=1 --group-idle-seconds=1";
    let cluster = Cluster::start(18_843, &Vec::from_iter(flags.split(' ')));
    let zones = format!("-o jsonpath={{..metadata.labels.{}}}", ZONE.replace('.', r"\."));
    let running = format!("pods --field-selector=status.phase=Running {zones}");
    deploy(&cluster);
    let expose = format!("--type=LoadBalancer --port={PORT} --target-port=http");
    kubectl(&cluster, &format!("expose deployment web {expose}"));
    await_words(&cluster, &format!("nodes {zones}"), &["zone-a", "zone-b"]);
    await_words(&cluster, &running, &["zone-a", "zone-b"]);
    check_provider(&cluster).await;

    let address = eventually("the load balancer answers", || {
        let address = kubectl(&cluster, "get service web -o jsonpath={.status..ip}");
        get(&address, PORT).filter(|page| page.contains("on node")).map(|_| address)
    });
    assert_eq!(listed(&cluster, "loadBalancers", "address"), [&*address]);

    kubectl(&cluster, "scale deployment web --replicas=5");
    await_words(&cluster, &running, &["zone-a", "zone-a", "zone-b", "zone-b"]);
    eventually("the fifth pod gets no node", || {
        kubectl(&cluster, "get events").contains("NotTriggerScaleUp")
    });
    assert_eq!(listed(&cluster, "machines", "id").len(), 4, "each group has one machine");

    cluster.rutter(&["cloud", "stop", "n2"]);
    kubectl(&cluster, "delete deployment,service web");
    assert_eq!(listed(&cluster, "loadBalancers", "address"), [""; 0]);
    eventually("the load balancer closes", || get(&address, PORT).is_none());
    await_words(&cluster, "nodes -o name", &["node/n1", "node/n2"]);
    assert_eq!(listed(&cluster, "machines", "machine"), ["n1", "n2"]);
    let mounts = std::fs::read_to_string("/proc/self/mounts").expect("reads");
    let added = cluster.home().join("nodes/zone-");
    assert!(!mounts.contains(&*added.to_string_lossy()), "{mounts}");
    eventually("the Node of the stopped machine is tainted", || {
        let taints = kubectl(&cluster, "get node n2 -o jsonpath={.spec.taints}");
        taints.contains("node.cloudprovider.kubernetes.io/shutdown")
    });
}
