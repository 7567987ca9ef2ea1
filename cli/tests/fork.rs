//! `rutter forecast`, reading a backup or a stopped directory, and `rutter fork`, with one real
//! cluster and its copy.
use crate::cluster::{Cluster, any_kubectl, rutter, text};
use serde_json::{Value, json};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use testing::eventually;

const PASSPHRASE: (&str, &str) = ("RUTTER_BACKUP_PASSPHRASE", "correct horse");

/// Runs `rutter` in the cluster's folder, and returns its exit code and all that it has printed.
fn run(cluster: &Cluster, environment: &[(&str, &str)], line: &str) -> (i32, String) {
    let kubectl = any_kubectl().display().to_string();
    let words = line.split(' ').map(|word| if word == "kubectl" { &kubectl } else { word });
    let mut command = Command::new(rutter());
    command.args(words).current_dir(cluster.path("")).env("KUBECONFIG", cluster.kubeconfig());
    let output = command.envs(environment.iter().copied()).output().expect("rutter runs");
    let printed = text(&output.stderr) + &text(&output.stdout);
    println!("$ rutter {line}\n{printed}");
    (output.status.code().unwrap_or(-1), printed)
}

fn expect(cluster: &Cluster, line: &str, code: i32, phrases: &[&str]) -> String {
    let (exit, printed) = run(cluster, &[PASSPHRASE], line);
    assert_eq!(exit, code);
    for phrase in phrases {
        assert!(printed.contains(phrase), "{phrase:?} is missing");
    }
    printed
}

fn apply(cluster: &Cluster, objects: &[Value]) {
    let path = cluster.path("objects.json");
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
    std::fs::write(&path, list.to_string()).expect("writes");
    cluster.kubectl(&["apply", "--validate=false", "-f", &path.to_string_lossy()]);
}

fn web(replicas: u64) -> Value {
    let container = json!({
        "name": "web", "image": "rutter.dev/hello", "imagePullPolicy": "IfNotPresent",
        "envFrom": [{"secretRef": {"name": "login"}}],
        "readinessProbe": {"httpGet": {"port": 8080}, "periodSeconds": 1},
    });
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
        "spec": {
            "replicas": replicas, "selector": {"matchLabels": {"app": "web"}},
            "template": {
                "metadata": {"labels": {"app": "web"}}, "spec": {"containers": [container]},
            },
        },
    })
}

/// A second node without an agent, and a webhook that refuses each new ConfigMap and Deployment.
fn add_node_and_webhook(cluster: &Cluster, webhook: &TcpListener) {
    let size = json!({"cpu": "2500m", "memory": "8Gi", "pods": "110"});
    let node = json!({
        "apiVersion": "v1", "kind": "Node", "metadata": {"name": "n2"},
        "status": {"capacity": size, "conditions": [{"type": "Ready", "status": "True"}]},
    });
    let rule = json!({
        "apiGroups": ["", "apps"], "apiVersions": ["v1"], "operations": ["CREATE", "UPDATE"],
        "resources": ["configmaps", "deployments"],
    });
    let hook = json!({
        "name": "guard.example.com", "rules": [rule], "sideEffects": "None",
        "admissionReviewVersions": ["v1"], "failurePolicy": "Fail", "timeoutSeconds": 1,
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "default"}},
        "clientConfig": {"url": format!("https://{}/", webhook.local_addr().expect("an address"))},
    });
    let configuration = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": "guard"}, "webhooks": [hook],
    });
    let lease = json!({
        "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": {"name": "n2", "namespace": "kube-node-lease"},
        "spec": {"holderIdentity": "n2", "leaseDurationSeconds": 3_600},
    });
    apply(cluster, &[lease, node, configuration]);
    eventually("no taints", || {
        cluster.kubectl(&["get", "nodes", "-o=jsonpath={..taints}"]).is_empty()
    });
}

/// The name, node, address, restarts and readiness of each pod.
fn pods(cluster: &Cluster) -> String {
    let fields = "{.metadata.name} {.spec.nodeName} {.status.podIP} \
                  {.status.containerStatuses[0]['restartCount', 'ready']}";
    cluster.kubectl(&["get", "pods", &format!("-o=jsonpath={{range .items[*]}}{fields};{{end}}")])
}

fn await_ready_on(cluster: &Cluster, node: &str) {
    eventually("two ready pods", || {
        let pods = pods(cluster);
        let counts = [";", " true;", &format!(" {node} ")].map(|part| pods.matches(part).count());
        testing::seen(counts, |now| *now == [2; 3])
    });
}

fn password(cluster: &Cluster) -> String {
    cluster.kubectl(&["get", "secret", "login", "-o=jsonpath={.data.PASSWORD}"])
}

fn check_forecasts(cluster: &Cluster) {
    let fields = "-o=jsonpath={.items[*].metadata.uid} {.items[*].metadata.generation} \
                  {.items[*].spec.unschedulable}";
    let state = || cluster.kubectl(&["get", "deploy,pods,nodes", fields]);
    let before = state();
    expect(
        cluster,
        "forecast drain n1",
        0,
        &["Nothing is changed. If n1 were drained now:\n  deployment/web: 2 pods would move to \
             n2; 1 of 2 would be ready meanwhile, which its budget allows\nNot asked: the \
             admission webhooks of guard.\n"],
    );
    expect(cluster, "forecast lose n1", 0, &["2 pods would move to n2 after 5 min"]);
    expect(cluster, "forecast drain n7", 1, &["n7", "the nearest name is node/n"]);
    let scaled = cluster.rutter(&["forecast", "scale", "deploy/web", "5"]);
    assert_eq!(scaled["workloads"][0]["ready"], json!({"now": 2, "lowest": 2, "afterwards": 5}));

    let mut large = web(2);
    large["spec"]["template"]["spec"]["containers"][0]["resources"]["requests"]["cpu"] = 999.into();
    std::fs::write(cluster.path("large.json"), large.to_string()).expect("writes");
    expect(cluster, "forecast apply -f large.json", 5, &["would stay pending", "Insufficient cpu"]);
    expect(cluster, "forecast delete deploy/web", 0, &["were deleted", "2 pods would stop"]);
    assert_eq!(state(), before);

    // The admin of a namespace sees its pods, and nothing of nodes and webhooks.
    cluster.kubectl(&["create", "rolebinding", "ann", "--clusterrole=admin", "--user=ann"]);
    let ask = |spec: Value| {
        let body = json!({"apiVersion": "history.rutter.dev/v1", "kind": "Forecast", "spec": spec});
        let path = cluster.path("forecast.json");
        std::fs::write(&path, body.to_string()).expect("writes");
        let line =
            ["create", "--as=ann", "--validate=false", "-o=json", "-f", &path.to_string_lossy()];
        let output = cluster.try_kubectl(&any_kubectl(), &line);
        text(&output.stdout) + &text(&output.stderr)
    };
    let own = ask(json!({"scale": {"object": "deployment/web", "replicas": 3}}));
    assert!(own.contains("1 pod would start") && !own.contains("guard"), "{own}");
    let foreign = ask(json!({"drain": "n1"}));
    assert!(foreign.contains("NotFound") && !foreign.contains("web"), "{foreign}");
}

fn check_reading(cluster: &Cluster, dir: &str) {
    let on = |line: &str| line.replace("DIR", dir);
    expect(cluster, &on("forecast drain n1 --dir DIR"), 0, &["counts as now", "move to n2"]);
    expect(cluster, &on("log deployment/web --dir DIR"), 0, &["kubectl", "created"]);
    let secret = on("asof --dir DIR now -- kubectl get secret login -o=jsonpath={.data}");
    expect(cluster, &secret, 0, &["aHVudGVyMg=="]);
}

fn check_running(cluster: &Cluster) {
    let forked = expect(cluster, "fork --from home --to copy", 0, &["2 hollow nodes"]);
    assert!(!forked.contains("key is missing"));
    let copy = forked.split(' ').find(|word| word.contains("rutter-copy-")).expect("a path");
    assert!(!Path::new(copy).exists());
    expect(cluster, "replay --at now -o yaml", 0, &["---\n", "\nhash: "]);
    expect(cluster, "verify --dir home --since now", 0, &["none differs"]);

    expect(cluster, "log --entries --since 1h --until now", 0, &["having read revision"]);
    expect(cluster, "diff 1h", 0, &["+ deployment/web"]);
    expect(cluster, "log", 0, &["objects without a namespace changed too"]);
    let context = cluster.kubectl(&["config", "current-context"]);
    expect(cluster, &format!("token --context {}", context.trim()), 0, &[]);
    expect(cluster, "status --context none", 1, &["get-contexts"]);
}

fn files(dir: &Path) -> String {
    let listing = Command::new("find").arg(dir).args(["-printf", "%p %s %T@\n"]).output();
    text(&listing.expect("find runs").stdout)
}

#[test]
fn a_fork_of_a_backup_does_what_was_forecast_and_calls_no_webhook() {
    let mut cluster = Cluster::start(20743, &["--members", "1"]);
    cluster.kubectl(&["create", "secret", "generic", "login", "--from-literal=PASSWORD=hunter2"]);
    apply(&cluster, &[web(2)]);
    await_ready_on(&cluster, "n1");
    cluster.kubectl(&["create", "pdb", "web", "--selector=app=web", "--min-available=1"]);
    let webhook = TcpListener::bind("127.0.0.1:0").expect("a port");
    add_node_and_webhook(&cluster, &webhook);
    check_forecasts(&cluster);

    let original = pods(&cluster);
    let revision = cluster.status()["revision"].clone();
    cluster.kubectl(&["create", "namespace", "later"]);
    expect(&cluster, "backup --to backup", 0, &[]);
    check_running(&cluster);
    cluster.stop();
    let unread = [files(&cluster.path("home/members")), files(&cluster.path("backup"))];
    for dir in ["backup", "home", "home/members/m1"] {
        check_reading(&cluster, dir);
    }
    expect(
        &cluster,
        "mark never -n kube-system --dir home",
        1,
        &["no cluster runs in this directory"],
    );
    expect(&cluster, "undo deploy/web --yes --dir home", 1, &["no cluster runs in this directory"]);
    expect(&cluster, "fork --from backup --to home", 1, &["home is not empty"]);
    let (code, keyless) = run(&cluster, &[], "fork --from backup --to keyless");
    assert_eq!(code, 6, "the fork lacks values that the backup has");
    assert!(keyless.contains("because their key is missing: 1."));

    let dir = tempfile::tempdir().expect("a directory");
    let line = format!("fork --from backup --at {revision} --to {}/home", dir.path().display());
    expect(&cluster, &line, 0, &["2 hollow nodes", "not call the admission webhooks of guard"]);
    assert_eq!([files(&cluster.path("home/members")), files(&cluster.path("backup"))], unread);

    let fork = Cluster::start_in(dir, 20753, &["--members", "1"]);
    eventually("hollow nodes", || {
        let runtimes = fork.kubectl(&["get", "nodes", "-o=jsonpath={..containerRuntimeVersion}"]);
        runtimes.matches("://hollow").count() == 2
    });
    fork.kubectl(&["create", "configmap", "unguarded"]);
    assert!(!fork.kubectl(&["get", "namespaces"]).contains("later"));
    assert_eq!(password(&fork), "aHVudGVyMg==");
    assert_eq!(fork.kubectl(&["get", "node", "n2", "-o=jsonpath={..allocatable.cpu}"]), "2500m");
    eventually("the pods go on", || pods(&fork) == original);
    let old_user = format!("--kubeconfig={}", cluster.kubeconfig().display());
    let line = [&old_user, "--server=https://127.0.0.1:20753", "get", "nodes"];
    assert!(text(&fork.try_kubectl(&any_kubectl(), &line).stderr).contains("certificate"));

    fork.kubectl(&["drain", "n1", "--timeout=60s"]);
    await_ready_on(&fork, "n2");
    fork.kubectl(&["create", "job", "once", "--image=registry.example.com/none"]);
    fork.kubectl(&["wait", "--for=condition=complete", "job/once"]);
    webhook.set_nonblocking(true).expect("sets");
    assert!(webhook.accept().is_err(), "nobody has called the webhook");
}
