//! Commands find their cluster without flags, `--dir` means the same everywhere, and a merged
//! kubeconfig works with kubectl.
use crate::cluster::{Cluster, any_kubectl, rutter, text};
use std::process::Command;

/// Runs a shell line as the cluster's user in another terminal: its output, or its error output if
/// it fails.
fn shell(cluster: &Cluster, line: &str) -> Result<String, String> {
    let mut command = Command::new("sh");
    command
        .args(["-c", line])
        .current_dir("/")
        .env_remove("KUBECONFIG")
        .env_remove("XDG_STATE_HOME");
    command.env("HOME", cluster.dir()).env("rutter", rutter()).env("kubectl", any_kubectl());
    let output = command.output().expect("sh runs");
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

#[track_caller]
fn prints(cluster: &Cluster, line: &str, expected: &str) {
    let printed = shell(cluster, line);
    assert!(
        printed.as_ref().is_ok_and(|printed| printed.contains(expected)),
        "{line}: {printed:?}"
    );
}

#[track_caller]
fn fails(cluster: &Cluster, line: &str, expected: &str) {
    let printed = shell(cluster, line);
    assert!(
        printed.as_ref().is_err_and(|printed| printed.contains(expected)),
        "{line}: {printed:?}"
    );
}

#[test]
fn commands_find_the_cluster_from_any_directory() {
    let mut cluster = Cluster::start(14443, &["--members", "1", "--runtime", "process"]);
    cluster.kubectl(&["create", "configmap", "found"]);
    for (verb, expected) in [
        ("status", "leader m1"),
        ("log", "found"),
        ("image list", "no images"),
        ("member list", "m1"),
    ] {
        prints(&cluster, &format!("$rutter {verb}"), expected);
        prints(&cluster, &format!("cd; $rutter {verb} --dir home"), expected);
    }
    prints(&cluster, "$rutter log --dir ~/home/members/m1", "found");
    prints(&cluster, ". ~/home/env; rutter status && $kubectl get configmaps", "found");

    let mut other = Cluster::start(14463, &["--members", "1", "--nodes", "0"]);
    prints(&cluster, &format!("ln -s {} ~/.local/state/rutter/other", other.home().display()), "");
    fails(&cluster, "$rutter status", "several clusters");
    other.kill(&["up", "control"]);
    prints(&cluster, "$rutter log", "found");

    cluster.stop();
    prints(&cluster, "$rutter log --entries --dir ~/home", "found");
    prints(&cluster, "$rutter log --entries --dir ~/home/members/m1", "found");
    prints(&cluster, "$rutter replay --dir ~/home", "state hash");
}

#[test]
fn a_merged_kubeconfig_keeps_the_existing_entries() {
    let cluster = Cluster::start(14483, &["--members", "1", "--nodes", "0"]);
    let view = |path: &str| format!("$kubectl config view --raw -o 'jsonpath={{{path}}}'");
    let own = "$kubectl config set-credentials kubernetes-admin --token=0123 && \
        $kubectl config set-context no --user=kubernetes-admin && $kubectl config use-context no";
    prints(&cluster, own, "Switched");
    prints(&cluster, ". ~/home/env; rutter kubeconfig --merge", "use-context no");
    prints(&cluster, "$kubectl config set-context --current --namespace=kube-system", "modified");
    prints(
        &cluster,
        "$rutter kubeconfig | $rutter kubeconfig --merge --kubeconfig /dev/stdin",
        ".kube/config",
    );
    prints(&cluster, "$kubectl get services", "kube-dns");
    assert_eq!(shell(&cluster, &view(".users[*].user.token")).as_deref(), Ok("0123"));
    assert_eq!(
        shell(&cluster, "$kubectl config get-contexts -o name | cut -c 1-7").as_deref(),
        Ok("no\nrutter-\n")
    );
    prints(&cluster, "stat -c %a ~/.kube/config", "600");

    prints(
        &cluster,
        "export KUBECONFIG=~/new/file; $rutter kubeconfig --merge && $kubectl get namespaces",
        "default",
    );
    prints(&cluster, ": >~/empty; KUBECONFIG=~/empty $rutter kubeconfig --merge", "empty");
    for bad in ["{", "- a", "users: 7", "kind: Pod"] {
        std::fs::write(cluster.path("bad"), bad).expect("writes");
        fails(&cluster, "KUBECONFIG=~/bad $rutter kubeconfig --merge", "was not changed");
        assert_eq!(std::fs::read_to_string(cluster.path("bad")).expect("reads"), bad);
    }
}
