//! A node finds out whether its machine can start pods, and falls back or is not Ready.
use crate::cluster::{Cluster, PLAIN_PROCESSES, User, any_kubectl, rutter, text};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use testing::{Need, eventually, require};

const BROKEN_NFT: User = User::RootAfter("mount --bind /bin/false $(command -v nft)");
const READ_ONLY_CGROUPS: User = User::RootAfter(
    "for dir in $(findmnt -nlo TARGET -t cgroup,cgroup2); do mount -o remount,bind,ro $dir; done",
);

fn run_a_pod(cluster: &Cluster) {
    cluster.kubectl(&["create", "deployment", "hello", "--image=rutter.dev/hello"]);
    cluster.kubectl(&["rollout", "status", "deployment/hello", "--timeout=90s"]);
}

#[test]
fn a_local_cluster_runs_processes_if_a_container_fails() {
    if !require(&[Need::Containers]) {
        return;
    }
    for user in [BROKEN_NFT, READ_ONLY_CGROUPS] {
        let cluster = Cluster::start_as(user, 17_863);
        let printed = cluster.printed();
        let notice = format!("{PLAIN_PROCESSES} (a trial container failed: ");
        assert!(printed.contains(&notice), "{printed}");
        run_a_pod(&cluster);
        assert!(!cluster.home().join("nodes/n1/trial").exists());
    }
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
