//! A node finds out whether its machine can start pods, and never gives up containers if not.
use crate::cluster::{Cluster, PLAIN_PROCESSES, User, any_kubectl, rutter, text};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use testing::{Need, eventually, require};

const BROKEN_NFT: User = User::RootAfter("mount --bind /bin/false $(command -v nft)");
const NO_RUNC: User = User::RootAfter(
    "for dir in /usr/sbin /usr/bin /usr/local/sbin /usr/local/bin; do
     [ ! -e $dir/runc ] || mount --bind /dev/null $dir/runc; done",
);
const READ_ONLY_CGROUPS: User = User::RootAfter(
    "for dir in $(findmnt -nlo TARGET -t cgroup,cgroup2); do mount -o remount,bind,ro $dir; done",
);

fn run_a_pod(cluster: &Cluster) {
    cluster.kubectl(&["create", "deployment", "hello", "--image=rutter.dev/hello"]);
    cluster.kubectl(&["rollout", "status", "deployment/hello", "--timeout=90s"]);
}

#[test]
fn up_fails_with_the_remedy_if_root_cannot_start_containers() {
    if !require(&[Need::Containers]) {
        return;
    }
    let failed_trial = "containers need runc, nft and writable cgroups";
    let table = [
        (NO_RUNC, "apt-get install runc"),
        (BROKEN_NFT, failed_trial),
        (READ_ONLY_CGROUPS, failed_trial),
    ];
    for (user, remedy) in table {
        let dir = tempfile::tempdir().expect("a directory");
        let mut up = user.command(Path::new("timeout"));
        up.arg("100").arg(rutter()).args(["up", "--members=1", "--api-port=17863", "--dir"]);
        let output = up.arg(dir.path()).output().expect("rutter runs");
        let mut purge = Command::new(rutter());
        purge.args(["purge", "--dir"]).arg(dir.path()).output().expect("rutter runs");

        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert!(text(&output.stderr).contains(remedy), "{output:?}");
    }
}

#[test]
fn only_up_falls_back_to_plain_processes() {
    if !require(&[Need::Root, Need::Program("setpriv")]) {
        return;
    }
    let cluster = Cluster::start(17_353, &["--members", "1", "--nodes", "0"]);
    let token = cluster.rutter(&["token", "--role", "node"]);

    let mut node = User::ContainerRoot.command(Path::new("timeout"));
    node.arg("60").arg(rutter()).args(["node", "--name=n1", "--join=127.0.0.1:17454", "--dir"]);
    node.arg(cluster.path("n1")).env("RUTTER_TOKEN", token["token"].as_str().expect("a token"));
    let error = text(&node.env_remove("RUTTER_RUNTIME").output().expect("rutter runs").stderr);
    assert!(error.contains("cannot run containers: root may not mount here"), "{error}");
}

#[test]
fn a_node_that_has_run_containers_falls_back_only_after_a_purge_and_up_says_so() {
    if !require(&[Need::Containers]) {
        return;
    }
    let mut cluster = Cluster::start(17_873, &["--members", "1"]);
    cluster.stop();

    let mut node = User::ContainerRoot.command(Path::new("timeout"));
    node.arg("60").arg(rutter()).args(["node", "--name", "n1", "--dir"]);
    let output = node.arg(cluster.home().join("nodes/n1")).output().expect("rutter runs");
    let error = text(&output.stderr);
    assert!(error.contains("cannot run containers: root may not mount here"), "{error}");

    for user in [User::ContainerRoot, User::Own] {
        cluster.rutter(&["purge", "--dir", "home"]);
        cluster.user = user;
        cluster.up();
        assert_eq!(cluster.printed().contains(PLAIN_PROCESSES), user == User::ContainerRoot);
        cluster.stop();
    }
}

#[test]
fn a_node_is_not_ready_while_no_pod_can_start() {
    if !require(&[Need::Containers]) {
        return;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let runc = dir.path().join("runc");
    let broken = dir.path().join("runc.broken");
    let script =
        "#!/bin/sh\n[ \"$1\" != --version ] && [ -e $0.broken ] && exit 7\nexec runc \"$@\"";
    std::fs::write(&runc, script).expect("writes");
    std::fs::set_permissions(&runc, std::fs::Permissions::from_mode(0o755)).expect("a mode");
    let handler = format!("--runtime-handler=runc={}", runc.display());
    let mut cluster = Cluster::start_in(dir, 17_883, &["--members", "1", &handler]);

    // At the agent's start.
    std::fs::write(&broken, "").expect("writes");
    assert_eq!(cluster.kill(&["node"]), 1);
    await_ready_condition(&cluster, "False no pod can start: ");
    let log = std::fs::read_to_string(cluster.home().join("n1.log")).expect("reads");
    assert!(log.contains("node n1 runs no pods until this is solved: "), "{log}");
    std::fs::remove_file(&broken).expect("removes");
    await_ready_condition(&cluster, "True");

    // While the agent runs.
    std::fs::write(&broken, "").expect("writes");
    cluster.kubectl(&["run", "first", "--image=rutter.dev/hello"]);
    await_ready_condition(&cluster, "False no pod can start: ");
    std::fs::remove_file(&broken).expect("removes");
    run_a_pod(&cluster);
}

fn await_ready_condition(cluster: &Cluster, beginning: &str) {
    let path = r#"jsonpath={.status.conditions[?(@.type=="Ready")]['status','message']}"#;
    eventually(beginning, || {
        let output = cluster.try_kubectl(&any_kubectl(), &["get", "node", "n1", "-o", path]);
        text(&output.stdout).starts_with(beginning)
    });
}
