//! `rutter apply`, `undo` and `restore` on a real cluster, with stock kubectl and helm.
#![allow(clippy::disallowed_methods, reason = "a test of real processes waits in real time")]

use crate::cluster::{Cluster, rutter, text};
use crate::helm::helm;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use testing::eventually;

const SHOP: &str = "
{apiVersion: v1, kind: ConfigMap, metadata: {name: web}, data: {MODE: good, LOG_LEVEL: info}}
---
{apiVersion: v1, kind: Secret, metadata: {name: db}, stringData: {password: hunter2}}
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {selector: {app: db}, ports: [port: 80]}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: db, image: rutter.dev/hello, volumeMounts: [{name: v, mountPath: /data}]}]
      volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]
---
{apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {team: shop}}}
";

#[test]
fn changes_a_helm_upgrade_and_a_namespace_are_taken_back() {
    let cluster = Cluster::start(18_471, &["--members", "1"]);
    apply_asks_first(&cluster);
    undo_a_field(&cluster);
    wait_for_the_effect(&cluster);
    restore_a_namespace_with_its_data(&cluster);
    for minor in [35, 32] {
        undo_helm(&cluster, minor);
    }
}

const DATABASE: &str = "
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  persistentVolumeClaimRetentionPolicy: {whenScaled: Delete}
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: db, image: rutter.dev/hello, volumeMounts: [{name: v, mountPath: /data}]}]
  volumeClaimTemplates:
  - metadata: {name: v}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
";

#[test]
fn a_stateful_set_gets_back_its_data_and_loses_none_without_force() {
    let cluster = Cluster::start(18_473, &["--members", "1"]);
    let cluster = &cluster;
    let agent =
        |line: &str| kubectl(cluster, &format!("--as=agent --as-group=system:masters {line}"));
    let volume =
        || kubectl(cluster, "get pvc v-db-0 --ignore-not-found -o jsonpath={.spec.volumeName}");
    let await_pod = |is_wanted: &dyn Fn(String) -> bool| {
        eventually("the claim has its volume", || is_wanted(volume()));
        let state = "{.metadata.deletionTimestamp}{.status.phase}";
        let state = format!("get pod db-0 --ignore-not-found -o jsonpath={state}");
        eventually("the pod runs", || kubectl(cluster, &state) == "Running");
        let directory = format!("get pv {} -o jsonpath={{.spec.local.path}}", volume());
        PathBuf::from(kubectl(cluster, &directory)).join("orders")
    };
    transcript(cluster, "apply -f - --yes", DATABASE);
    let file = await_pod(&|name| !name.is_empty());
    let first = volume();
    std::fs::write(&file, "42").expect("the volume exists");
    let assert_data_is_back = || {
        assert_eq!(await_pod(&|name| name == first), file);
        assert_eq!(std::fs::read_to_string(&file).expect("the data is back"), "42");
    };

    agent("scale sts db --replicas=0");
    eventually("the volume is deleted", || kubectl(cluster, "get pv -o name").is_empty());
    let undone = transcript(cluster, "undo sts/db --yes", "");
    assert!(undone.contains("create     persistentvolumeclaim/v-db-N"), "{undone}");
    assert_data_is_back();

    transcript(cluster, "mark before", "");
    agent("delete pvc v-db-0 --wait=false");
    agent("delete pod db-0");
    let newer = await_pod(&|name| !name.is_empty() && name != first);
    std::fs::write(&newer, "7").expect("the volume exists");
    transcript(cluster, "undo --by agent --since before --yes", "");
    assert_data_is_back();
    assert_eq!(std::fs::read_to_string(newer).expect("the newer data is kept"), "7");

    agent("scale sts db --replicas=2");
    eventually("the second claim is bound", || {
        kubectl(cluster, "get pvc").matches("Bound").count() == 2
    });
    let refused = transcript(cluster, "undo sts/db --yes", "");
    let conflict = "conflict   persistentvolumeclaim/v-db-N  would be deleted with its data";
    assert!(
        refused.contains(conflict) && refused.contains("then       delete pod/db-N"),
        "{refused}"
    );
    assert_eq!(kubectl(cluster, "get sts db -o jsonpath={.spec.replicas}"), "2");
}

/// Runs `rutter` with `input`, and returns all that it prints, with `N` for each number and time.
fn transcript(cluster: &Cluster, line: &str, input: &str) -> String {
    let mut command = Command::new(rutter());
    command.args(line.split(' ')).arg("--kubeconfig").arg(cluster.kubeconfig());
    command.current_dir(cluster.dir());
    let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let mut child = child.expect("rutter starts");
    child.stdin.take().expect("a pipe").write_all(input.as_bytes()).expect("the input is written");
    let output = child.wait_with_output().expect("rutter ends");
    let out = text(&output.stdout);
    let err = text(&output.stderr);
    println!("$ rutter {line}\n{out}{err}");
    assert_eq!(output.status.success(), err.is_empty());

    let mut masked = String::new();
    for letter in (out + &err).chars() {
        if !letter.is_ascii_digit() {
            masked.push(letter);
        } else if !masked.ends_with('N') {
            masked.push('N');
        }
    }
    masked.replace("N-N-N ", "").replace("N:N:N", "N")
}

fn kubectl(cluster: &Cluster, line: &str) -> String {
    cluster.kubectl(&line.split(' ').collect::<Vec<_>>())
}

fn apply_asks_first(cluster: &Cluster) {
    std::fs::write(cluster.path("shop.yaml"), SHOP).expect("the file is written");
    let shown = "  create     namespace/shop
  create     configmap/web
  create     secret/db
  create     service/db
  create     persistentvolumeclaim/data
  create     deployment/db
Write these N objects as one change? [y/N] ";
    let refused = transcript(cluster, "apply -n shop -f shop.yaml", "n\n");
    assert_eq!(refused, format!("{shown}rutter: nothing was changed; answer y, or add --yes\n"));
    assert_eq!(kubectl(cluster, "get namespace shop --ignore-not-found"), "");
    let written = transcript(cluster, "apply -n shop -f shop.yaml", "y\n");
    assert_eq!(written, format!("{shown}Written as revision N; `rutter undo N` takes it back.\n"));
    assert!(transcript(cluster, "apply -n shop -f - --yes", SHOP).starts_with("Nothing to write"));
}

fn undo_a_field(cluster: &Cluster) {
    let patch = |user: &str, data: &str| {
        let who = format!("--as={user} --as-group=system:masters");
        let revision = "-o jsonpath={.metadata.resourceVersion}";
        kubectl(cluster, &format!("patch -n shop cm web {who} {revision} -p {{\"data\":{data}}}"))
    };
    let bad = patch("bob", r#"{"MODE":"fast","LOG_LEVEL":"debug"}"#);
    patch("carol", r#"{"LOG_LEVEL":"trace"}"#);
    assert_eq!(
        transcript(cluster, &format!("undo -n shop {bad}"), ""),
        "Take back N, written by kubernetes-admin as bob with kubectl-N.N at N:
  conflict   configmap/web  data.LOG_LEVEL: debug -> trace by kubernetes-admin as carol at N \
(revision N)
With --force, all of this would be written:
  update     configmap/web  data.LOG_LEVEL: trace -> info
  update     configmap/web  data.MODE: fast -> good
rutter: nothing was written, because of the conflicts; add --force to write the whole plan
"
    );
    assert_eq!(
        transcript(cluster, &format!("undo -n shop {bad} --field data.MODE"), "y\n"),
        "Take back N, written by kubernetes-admin as bob with kubectl-N.N at N:
  update     configmap/web  data.MODE: fast -> good
Write this? [y/N] Written as revision N; `rutter undo N` takes it back.
"
    );
    let data = kubectl(cluster, "get -n shop cm web -o jsonpath={.data}");
    assert_eq!(data, r#"{"LOG_LEVEL":"trace","MODE":"good"}"#);
}

fn wait_for_the_effect(cluster: &Cluster) {
    let set = |mode: &str| {
        let bob = "--as=bob --as-group=system:masters";
        kubectl(cluster, &format!("label -n lab cm web {bob} --overwrite mode={mode}"));
    };
    kubectl(cluster, "create namespace lab");
    kubectl(cluster, "create -n lab configmap web");
    set("good");
    transcript(cluster, "mark -n default start", "");
    set("bad");

    let mut undo = Command::new(rutter());
    undo.args("undo -n lab cm/web --yes --wait --settle 90s".split(' '));
    undo.env("KUBECONFIG", cluster.kubeconfig()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut undo = undo.spawn().expect("rutter starts");
    let mut lines = BufReader::new(undo.stdout.take().expect("a pipe")).lines();
    assert!(lines.any(|line| line.expect("a line").contains("no problem now")));
    set("bad");
    let error = text(&undo.wait_with_output().expect("rutter ends").stderr);
    assert!(error.contains("written again by kubernetes-admin as bob"), "{error}");

    let nowhere = r#"--overrides={"spec":{"nodeSelector":{"disk":"none"}}}"#;
    kubectl(cluster, &format!("run -n lab stuck --image=rutter.dev/hello {nowhere}"));
    let innocent = transcript(cluster, "undo -n lab cm/web --yes --wait --timeout 0s", "");
    assert!(innocent.contains("rutter: not healed: pod/stuck"), "{innocent}");

    let all = transcript(cluster, "undo -n lab start..now --yes --wait --settle 0s -o json", "");
    assert!(all.contains("pod/stuck") && all.contains(r#""result":"healed""#), "{all}");
    kubectl(cluster, "delete -n lab configmap web");
    let restored = transcript(cluster, "restore -n lab cm/web --yes --wait --settle 0s", "");
    assert!(restored.ends_with("Healed.\n"), "{restored}");

    // The undo does not help the client of a Service in another namespace.
    kubectl(cluster, "create -n lab service clusterip ledger --tcp=80");
    kubectl(cluster, "run -n lab ledger --image=rutter.dev/hello --labels=app=ledger");
    kubectl(cluster, "wait -n lab pod/ledger --for=condition=Ready --timeout=60s");
    kubectl(cluster, "set selector -n lab service ledger app=other");
    let client = "--restart=Never --command -- /rutter hello ledger.lab:80";
    kubectl(cluster, &format!("run client --image=rutter.dev/hello {client}"));
    eventually("the client fails", || kubectl(cluster, "get pod client").contains("Error"));
    set("bad");
    let distant = transcript(cluster, "undo -n lab cm/web --yes --wait --timeout 0s", "");
    assert!(distant.contains("rutter why -n default pod/client"), "{distant}");
    kubectl(cluster, "delete pod client");
}

fn restore_a_namespace_with_its_data(cluster: &Cluster) {
    let await_pod = || kubectl(cluster, "rollout status -n shop deployment/db --timeout=90s");
    let kept = || {
        let fields = "{.items[*].spec.clusterIP}{.items[*].data}{.items[*].metadata.name}";
        kubectl(cluster, &format!("get -n shop service,secret,replicaset,pv -o jsonpath={fields}"))
    };
    await_pod();
    let directory = kubectl(cluster, "get pv -o jsonpath={.items[0].spec.local.path}");
    let file = PathBuf::from(directory).join("orders");
    std::fs::write(&file, "42").expect("the volume exists");
    let before = kept();
    kubectl(cluster, "delete namespace shop");
    eventually("the volume is deleted", || kubectl(cluster, "get pv -o name").is_empty());
    assert!(!file.exists());

    let restored = transcript(cluster, "restore -n shop namespace/shop", "y\n");
    let is_generated = |line: &&str| line.contains("/db-") || line.contains("/pvc-");
    let lines = restored.lines().filter(|line| !is_generated(line));
    assert_eq!(
        lines.collect::<Vec<_>>().join("\n"),
        "Restore namespace/shop as it was before kubernetes-admin deleted it at N (revision N):
  create     namespace/shop
  create     serviceaccount/default
  create     configmap/web
  create     deployment/db
  create     persistentvolumeclaim/data
  create     secret/db
  create     service/db
  then       create configmap/kube-root-ca.crt
  then       create endpoints/db
  data       the data of persistentvolumeclaim/data comes back, unless its node was short of disk \
space
Write these N objects as one change? [y/N] Written as revision N; `rutter undo N` takes it back."
    );
    assert!(restored.contains("then       create pod/db-"), "{restored}");
    await_pod();
    assert_eq!(std::fs::read_to_string(file).expect("the data is back"), "42");
    assert_eq!(kept(), before);
}

fn undo_helm(cluster: &Cluster, minor: u32) {
    let state = || {
        let fields = "{.spec.replicas},{.spec.template.spec.containers[0].env[0].value}";
        let deployment = kubectl(cluster, &format!("get deployment ship -o jsonpath={fields}"));
        let releases = "{range.items[*]}{.metadata.labels.version}={.metadata.labels.status},{end}";
        deployment
            + ","
            + &kubectl(cluster, &format!("get secrets -l owner=helm -o jsonpath={releases}"))
    };
    helm(cluster, minor, "install ship chart");
    helm(cluster, minor, "upgrade ship chart --set replicas=2,greeting=hello --wait --timeout 90s");
    assert_eq!(state(), "2,hello,1=superseded,2=deployed,");
    let undone = transcript(cluster, "undo --yes", "");
    assert!(undone.contains("deployment/ship  spec.replicas: N -> N"), "{undone}");
    assert_eq!(state(), "1,ahoy,1=deployed,");

    // Helm goes on from there, and its apply has no conflict.
    helm(cluster, minor, "upgrade ship chart --set greeting=again");
    helm(cluster, minor, "uninstall ship");
    transcript(cluster, "undo --yes", "");
    assert_eq!(state(), "1,again,1=superseded,2=deployed,");
    helm(cluster, minor, "uninstall ship");
}
