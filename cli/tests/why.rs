//! `rutter why`, `rutter verify` and preemption, with stock kubectl on a real cluster.
use crate::cluster::{Cluster, any_kubectl, rutter, text};
use serde_json::{Value, json};
use std::process::Command;
use testing::{eventually, seen};

/// The exit code of an answer with a problem.
const UNHEALTHY: i32 = 5;
/// A pod that its node has not started yet is no problem for two minutes.
const STARTING: i32 = 0;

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
        cluster.kubectl(&["get", "pod", pod, &output]) == value
    });
}

fn assert_why(cluster: &Cluster, arguments: &str, code: i32, phrases: &[&str]) -> String {
    assert_prints(cluster, &format!("why {arguments}"), code, phrases)
}

fn run(cluster: &Cluster, arguments: &str) -> std::process::Output {
    let mut command = Command::new(rutter());
    command.args(arguments.split_whitespace()).env("KUBECONFIG", cluster.kubeconfig());
    command.output().expect("runs")
}

fn assert_prints(cluster: &Cluster, arguments: &str, code: i32, phrases: &[&str]) -> String {
    let output = run(cluster, arguments);
    let printed = text(&output.stdout) + &text(&output.stderr);
    println!("$ rutter {arguments}\n{printed}");
    assert_eq!(output.status.code(), Some(code));
    for phrase in phrases {
        assert!(printed.contains(phrase), "{phrase:?} is missing");
    }
    printed
}

/// Runs the command with which an explanation ends.
fn repair(cluster: &Cluster, explanation: &str) {
    let command = explanation.lines().last().and_then(|line| line.strip_prefix("  rutter "));
    assert_prints(cluster, &format!("{} --yes", command.expect("a command")), 0, &[]);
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
        cluster.kubectl(&["get", "nodes", "-o=jsonpath={..taints}"]).is_empty()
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
        STARTING,
        &["bound by the built-in scheduler", "Feasible nodes (2 of 3", "Insufficient cpu  small"],
    );
    assert_why(
        &cluster,
        "pod/huge",
        UNHEALTHY,
        &["0/3 nodes are available", "NodeUnschedulable", "What would have to change"],
    );
    assert_why(&cluster, "pod/gated", UNHEALTHY, &["for a node", "example.com/approval"]);
    assert_why(&cluster, "pod/pinned", STARTING, &["created with spec.nodeName"]);
    assert_why(&cluster, "pod/foreign", UNHEALTHY, &["for a node", "custom"]);
    create(
        &cluster,
        &[json!({
            "apiVersion": "v1", "kind": "Binding",
            "metadata": {"name": "foreign"},
            "target": {"name": "small"},
        })],
    );
    assert_why(&cluster, "pod/foreign", STARTING, &["has the scheduler custom, and was bound by"]);
    assert_why(
        &cluster,
        "pod/web -n kube-system",
        1,
        &["pod/web", "kube-system", "oldest kept moment"],
    );
    assert_why(&cluster, "pod web -o json", STARTING, &[r#""node":"large""#]);
    assert_why(&cluster, "node large", UNHEALTHY, &["is cordoned", "spec.unschedulable"]);

    create(&cluster, &[pod("train", "10", json!({}))]);
    await_field(&cluster, "train", ".status.conditions[0].reason", "Unschedulable");
    let phrases = ["uncordon large", "changed node/large", "The cause:", "To repair it"];
    let explanation = assert_why(&cluster, "train", UNHEALTHY, &phrases);
    tenants_learn_only_what_they_may_read(&cluster);
    repair(&cluster, &explanation);
    await_field(&cluster, "train", ".spec.nodeName", "large");
}

/// Asks with stock kubectl about the pod `train`, which waits for the cordoned node `large`.
fn tenants_learn_only_what_they_may_read(cluster: &Cluster) {
    let path = cluster.path("question.json");
    let question = json!({
        "apiVersion": "history.rutter.dev/v1", "kind": "Explanation",
        "spec": {"object": "pod/train"},
    });
    std::fs::write(&path, question.to_string()).expect("writes");
    let request =
        ["create", "--as=ann", "--validate=false", "-o=json", "-f", &path.to_string_lossy()];

    cluster.kubectl(&["create", "rolebinding", "view", "--clusterrole=view", "--user=ann"]);
    let refusal = text(&cluster.try_kubectl(&any_kubectl(), &request).stderr);
    assert!(refusal.contains("forbidden"), "{refusal}");

    cluster.kubectl(&["create", "rolebinding", "edit", "--clusterrole=edit", "--user=ann"]);
    let answer = cluster.kubectl(&request);
    assert!(answer.contains("0/3 nodes") && answer.contains("may not read nodes"), "{answer}");
    assert!(!answer.contains("large"), "{answer}");

    cluster.kubectl(&["create", "clusterrole", "nodes", "--verb=get,list", "--resource=nodes"]);
    for role in ["nodes", "edit"] {
        cluster.kubectl(&[
            "create",
            "clusterrolebinding",
            role,
            "--clusterrole",
            role,
            "--user=ann",
        ]);
    }
    assert!(cluster.kubectl(&request).contains("node/large"));
}

#[test]
fn a_pod_of_higher_priority_replaces_a_running_pod_and_both_are_explained() {
    let mut cluster = Cluster::start(19843, &["--members", "1", "--nodes", "1"]);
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
        &["was bound by the built-in scheduler", "Feasible nodes (1 of 1"],
    );
    assert_why(&cluster, "pod/low", UNHEALTHY, &["PreemptionByScheduler"]);
    cluster.kubectl(&[
        "patch",
        "pod",
        "low",
        "--type=merge",
        "-p",
        r#"{"metadata":{"finalizers":null}}"#,
    ]);
    eventually("the victim is deleted", || {
        seen(cluster.kubectl(&["get", "pods", "-o=name"]), |now| now == "pod/high\n")
    });
    assert_why(
        &cluster,
        "pod/low",
        UNHEALTHY,
        &["no longer exists", "scheduler deleted pod/low", "created pod/high"],
    );
    create(&cluster, &[pod("low", "1m", json!({"terminationGracePeriodSeconds": 1}))]);
    await_field(&cluster, "low", ".status.phase", "Running");
    cluster.kubectl(&["delete", "pod", "low"]);
    let explanation =
        assert_why(&cluster, "pod/low", UNHEALTHY, &["rutter restore -n default pod/low"]);
    assert!(!explanation.contains("Preempt"), "that was an earlier pod");

    a_crash_is_repaired_with_the_command_of_its_explanation(&cluster);
    cluster.stop();
    let verify = format!("verify --dir {}", cluster.home().display());
    let all = assert_prints(&cluster, &verify, 0, &["none differs"]);
    assert!(!all.contains("skipped") && !all.contains("made 0 "));
    assert_prints(&cluster, &format!("{verify} --since now"), 0, &["made 0 decisions"]);
    let stopped = format!("pod/low --dir {}", cluster.home().display());
    assert_why(&cluster, &stopped, UNHEALTHY, &["no longer exists"]);
}

fn a_crash_is_repaired_with_the_command_of_its_explanation(cluster: &Cluster) {
    let mut template = pod("", "1m", json!({"terminationGracePeriodSeconds": 1}));
    template["spec"]["containers"][0]["envFrom"] = json!([{"configMapRef": {"name": "web"}}]);
    let labels = json!({"app": "web"});
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
        "spec": {
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": template["spec"]},
        },
    });
    cluster.kubectl(&["create", "configmap", "web", "--from-literal=PORT=18080"]);
    create(cluster, &[deployment]);
    cluster.kubectl(&["rollout", "status", "deployment/web"]);

    let group = "--as-group=system:masters";
    cluster.kubectl(&["patch", "cm/web", "--as=bob", group, "-p", r#"{"data":{"PORT":"web"}}"#]);
    cluster.kubectl(&["rollout", "restart", "deployment/web", "--as=alice", group]);
    eventually("the new pod has crashed", || {
        text(&run(cluster, "why").stdout).contains("not a port")
    });
    let phrases = [
        "container c exits with 1",
        r#"| PORT is "web""#,
        "alice changed deployment/web",
        "The last good run",
        "bob changed configmap/web",
        "data.PORT: 18080 -> web",
    ];
    let explanation = assert_why(cluster, "deployment/web", UNHEALTHY, &phrases);
    assert!(!explanation.contains("probably"));
    repair(cluster, &explanation);
    assert_eq!(cluster.kubectl(&["get", "cm/web", "-o=jsonpath={.data.PORT}"]), "18080");
}
