//! `rutter why` and preemption, with stock kubectl on a real cluster.
use crate::cluster::{Cluster, any_kubectl, eventually, rutter, text};
use serde_json::{Value, json};
use std::process::Command;

fn create(cluster: &Cluster, objects: &[Value]) {
    let path = cluster.path("objects.json");
    std::fs::write(
        &path,
        json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string(),
    )
    .expect("writes");
    cluster.kubectl(&["create", "--validate=false", "-f", &path.to_string_lossy()]);
}

fn pod(name: &str, cpu: &str, mut spec: Value) -> Value {
    spec["containers"] = json!([{
        "name": "c", "image": "rutter.dev/hello", "imagePullPolicy": "IfNotPresent",
        "resources": {"requests": {"cpu": cpu}},
    }]);
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})
}

fn await_field(cluster: &Cluster, pod: &str, path: &str, value: &str) {
    let output = format!("--output=jsonpath={{{path}}}");
    eventually(&format!("{pod}{path} is {value}"), || {
        (cluster.kubectl(&["get", "pod", pod, &output]) == value).then_some(())
    });
}

fn assert_why(cluster: &Cluster, arguments: &str, code: i32, phrases: &[&str]) {
    let mut command = Command::new(rutter());
    let output = command
        .arg("why")
        .args(arguments.split(' '))
        .env("KUBECONFIG", cluster.kubeconfig())
        .output()
        .expect("runs");
    let printed = text(&output.stdout) + &text(&output.stderr);
    println!("$ rutter why {arguments}\n{printed}");
    assert_eq!(output.status.code(), Some(code));
    for phrase in phrases {
        assert!(printed.contains(phrase), "{phrase:?} is missing");
    }
}

#[test]
fn bound_and_pending_pods_are_explained_to_authorized_users() {
    let cluster = Cluster::start(19743, &["--members", "1", "--nodes", "0"]);
    let nodes = [("small", "1"), ("medium", "4"), ("large", "16")].map(|(name, cpu)| {
        json!({
            "apiVersion": "v1", "kind": "Node",
            "metadata": {"name": name},
            "status": {
                "capacity": {"cpu": cpu, "memory": "8Gi", "pods": "10"},
                "conditions": [{"type": "Ready", "status": "True"}],
            },
        })
    });
    create(&cluster, &nodes);
    eventually("no taints", || {
        cluster.kubectl(&["get", "nodes", "-o=jsonpath={..taints}"]).is_empty().then_some(())
    });
    let objects = [
        pod("web", "2", json!({})),
        pod("huge", "20", json!({})),
        pod("gated", "1", json!({"schedulingGates": [{"name": "example.com/approval"}]})),
        pod("pinned", "0", json!({"nodeName": "small"})),
        pod("foreign", "1", json!({"schedulerName": "custom"})),
    ];
    create(&cluster, &objects);
    await_field(&cluster, "web", ".spec.nodeName", "large");
    // A bound pod is explained as of its bind, and a waiting pod as of now.
    cluster.kubectl(&["cordon", "large"]);
    assert_why(
        &cluster,
        "pod/web",
        0,
        &["bound to node large", "Feasible nodes (2 of 3", "Insufficient cpu  small"],
    );
    assert_eq!(cluster.rutter(&["why", "web"])["explanation"]["node"], "large");
    assert_why(
        &cluster,
        "pod/huge",
        0,
        &["0/3 nodes are available", "NodeUnschedulable", "What would have to change"],
    );
    assert_why(&cluster, "pod/gated", 0, &["not bound", "example.com/approval"]);
    assert_why(&cluster, "pod/pinned", 0, &["created it with spec.nodeName"]);
    assert_why(&cluster, "pod/foreign", 0, &["not bound", "custom"]);
    create(
        &cluster,
        &[json!({
            "apiVersion": "v1", "kind": "Binding",
            "metadata": {"name": "foreign"},
            "target": {"name": "small"},
        })],
    );
    assert_why(
        &cluster,
        "pod/foreign",
        0,
        &["bound it through the API", "Its scheduler is custom"],
    );
    assert_why(
        &cluster,
        "pod/web -n kube-system",
        1,
        &["not found", "kubectl get pods -n kube-system"],
    );
    assert_why(&cluster, "pod web -o json", 0, &[r#""node":"large""#]);
    assert_why(&cluster, "node/large", 2, &["only pods"]);
    assert_why(&cluster, "node large", 2, &["only pods"]);

    cluster.kubectl(&["create", "clusterrole", "nodes", "--verb=list", "--resource=nodes"]);
    let request = ["get", "--as=ann", "--raw=/rutter/v1/why/pods/default/web"];
    for (missing, binding, role) in [
        ("pods", "rolebinding", "view"),
        ("nodes", "clusterrolebinding", "nodes"),
        ("moments", "rolebinding", "edit"),
    ] {
        let refusal = text(&cluster.try_kubectl(&any_kubectl(), &request).stderr);
        assert!(refusal.contains(&format!("resource {missing:?}")), "{refusal}");
        cluster.kubectl(&["create", binding, role, "--clusterrole", role, "--user=ann"]);
    }
    assert!(cluster.kubectl(&request).contains("large"));
}

#[test]
fn a_pod_of_higher_priority_replaces_a_running_pod_and_both_are_explained() {
    let cluster = Cluster::start(19843, &["--members", "1", "--nodes", "1"]);
    let cpu = cluster.kubectl(&["get", "nodes", "-o=jsonpath={..allocatable.cpu}"]);
    let most = format!(
        "{}m",
        api::quantity::Quantity::parse(&cpu).expect("a quantity").thousandths() * 6 / 10
    );
    for (name, priority, finalizers) in
        [("low", -1_000, json!(["example.com/keep"])), ("high", -500, json!([]))]
    {
        let class = json!({
            "apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass",
            "metadata": {"name": name},
            "value": priority,
        });
        let mut pod = pod(
            name,
            &most,
            json!({"priorityClassName": name, "terminationGracePeriodSeconds": 1}),
        );
        pod["metadata"]["finalizers"] = finalizers;
        create(&cluster, &[class, pod]);
        await_field(&cluster, name, ".status.phase", "Running");
    }
    assert_why(
        &cluster,
        "pod/high",
        0,
        &["The built-in scheduler bound it", "Feasible nodes (1 of 1"],
    );
    assert_why(&cluster, "pod/low", 0, &["PreemptionByScheduler"]);
    cluster.kubectl(&[
        "patch",
        "pod",
        "low",
        "--type=merge",
        "-p",
        r#"{"metadata":{"finalizers":null}}"#,
    ]);
    eventually("the victim is deleted", || {
        (cluster.kubectl(&["get", "pods", "-o=name"]) == "pod/high\n").then_some(())
    });
    assert_why(&cluster, "pod/low", 0, &["no longer exists", "Preempted by pod high on node"]);
    create(&cluster, &[pod("low", "1m", json!({"terminationGracePeriodSeconds": 1}))]);
    await_field(&cluster, "low", ".status.phase", "Running");
    cluster.kubectl(&["delete", "pod", "low"]);
    assert_why(&cluster, "pod/low", 1, &["not found"]);
}
