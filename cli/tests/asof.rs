//! `rutter asof` with stock kubectl on a real cluster, at a revision before the objects were
//! deleted.

use crate::cluster::{Cluster, any_kubectl, rutter, text};
use std::process::{Command, Output};
use testing::eventually;

/// kubectl's arguments, the expected exit code, and text that the output must contain.
const COMMANDS: &[(&str, i32, &str)] = &[
    ("get configmaps", 0, "was"),
    ("get namespaces -o wide", 0, "shop"),
    ("get configmap was -o jsonpath={.data.a}", 0, "1"),
    ("describe configmap was", 0, "Name:         was"),
    ("get configmaps --watch --request-timeout=3s", 0, "was"),
    ("auth can-i list pods", 0, "yes"),
    ("auth can-i delete pods", 1, "no - the past cannot be changed"),
    ("delete configmap was", 1, "the past cannot be changed"),
    ("get configmap never", 1, "NotFound"),
];

fn as_of(cluster: &Cluster, when: &str, command: &[&str]) -> Output {
    let mut rutter = Command::new(rutter());
    rutter.args(["asof", when, "--"]).args(command);
    rutter
        .env("KUBECONFIG", cluster.kubeconfig())
        .env("HOME", cluster.dir())
        .env("TMPDIR", cluster.dir());
    rutter.output().expect("rutter runs")
}

fn metric(cluster: &Cluster, name: &str) -> u64 {
    let metrics = cluster.kubectl(&["get", "--raw", "/metrics"]);
    let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    value.unwrap_or_else(|| panic!("{name} is not reported"))
}

#[test]
fn asof_runs_a_client_against_a_past_revision() {
    let mut cluster = Cluster::start(18643, &["--members", "1", "--nodes", "0"]);
    cluster.kubectl(&["create", "namespace", "shop"]);
    cluster.kubectl(&["create", "configmap", "was", "--from-literal=a=1"]);
    let then =
        cluster.kubectl(&["get", "configmap", "was", "-o", "jsonpath={.metadata.resourceVersion}"]);
    cluster.kubectl(&["delete", "configmap/was", "namespace/shop"]);
    // The member rebuilds a deleted index, and then reads the past through it.
    cluster.stop();
    std::fs::remove_dir_all(cluster.home().join("members/m1/index")).expect("it has an index");
    cluster.up();
    let revision: u64 = then.trim().parse().expect("a revision");
    eventually("the index is rebuilt", || {
        metric(&cluster, "rutter_history_indexed_revision") > revision
    });
    let kubectl = any_kubectl().display().to_string();
    for (line, code, expected) in COMMANDS {
        let command: Vec<&str> = [kubectl.as_str()].into_iter().chain(line.split(' ')).collect();
        let output = as_of(&cluster, &then, &command);
        let printed = format!("{}{}", text(&output.stdout), text(&output.stderr));
        assert!(
            output.status.code() == Some(*code) && printed.contains(expected),
            "{line}: {}\n{printed}",
            output.status
        );
    }
    assert!(metric(&cluster, "rutter_history_index_reads_total") >= COMMANDS.len() as u64);
    let now = as_of(&cluster, "now", &[&kubectl, "get", "configmaps"]);
    assert!(now.status.success() && !text(&now.stdout).contains("was"), "{}", text(&now.stdout));
    let own = rutter().display().to_string();
    let token = as_of(&cluster, &then, &[&own, "token"]);
    assert!(
        !token.status.success() && text(&token.stderr).contains("the past cannot be changed"),
        "{}",
        text(&token.stderr)
    );
    let why = as_of(&cluster, &then, &[&own, "why", "configmap/was"]);
    let printed = text(&why.stdout);
    assert!(printed.contains("configmap/was") && !printed.contains("no longer exists"), "{why:?}");
    assert!(as_of(&cluster, &then, &[&own, "asof", "now", "--", "true"]).status.success());
    for (when, command, code, expected) in [
        ("999999999", "true", 1, "is in the future"),
        ("2999-01-01T00:00:00Z", "true", 1, "is in the future"),
        ("soon", "true", 2, "invalid moment"),
        ("0", "true", 1, "the oldest revision is 1, written at 2"),
        ("2020-01-01T00:00:00Z", "true", 1, "2020-01-01T00:00:00Z is outside the retained history"),
        ("now", "no-such-program", 127, "not found"),
        ("now", "false", 1, ""),
    ] {
        let output = as_of(&cluster, when, &[command]);
        let printed = text(&output.stderr);
        assert!(
            output.status.code() == Some(code) && printed.contains(expected),
            "{when} {command}: {printed}"
        );
    }
    let left = std::fs::read_dir(cluster.dir()).expect("a directory").flatten();
    let left: Vec<_> = left
        .filter(|entry| entry.file_name().to_string_lossy().starts_with("rutter-asof"))
        .collect();
    assert!(left.is_empty(), "{left:?}");
}

/// `kubectl proxy` and `get --raw` drop the path of the server's URL, as `$BARE` does here.
#[test]
fn no_client_reaches_the_present() {
    let cluster = Cluster::start(18653, &["--members", "1", "--nodes", "0"]);
    let create = "create configmap prices --from-literal=tea=old -o=jsonpath={..resourceVersion}";
    let then = cluster.kubectl(&Vec::from_iter(create.split(' ')));
    cluster.kubectl(&["patch", "configmap", "prices", "-p", r#"{"data": {"tea": "newer"}}"#]);
    let prelude = format!(
        r#"kubectl() {{ '{}' "$@"; }}; rutter() {{ '{}' "$@"; }}
        BARE="--server=$(kubectl config view -o 'jsonpath={{..server}}' | cut -d/ -f1-3)"
        MAP=/api/v1/namespaces/default/configmaps/prices"#,
        any_kubectl().display(),
        rutter().display()
    );

    for (line, succeeds, expected) in [
        ("kubectl get --raw $MAP", true, r#""tea":"old""#),
        ("kubectl $BARE get --raw $MAP", true, r#""tea":"old""#),
        ("kubectl $BARE get --raw /asof/-0s$MAP", false, "only revisions up to"),
        ("kubectl $BARE get --raw /rutter/v1/log", false, "has no past"),
        ("kubectl $BARE delete configmap prices", false, "the past cannot be changed"),
        ("kubectl $BARE get --raw /api/v1/namespaces/default/pods/p/exec", false, "not available"),
        ("kubectl --token=guess get --raw $MAP", false, "logged in"),
        ("kubectl --as=carol get configmap prices", false, r#"User "carol""#),
        ("rutter log configmap/prices --until now", true, "created"),
        ("rutter asof now -- sh -c 'cat $KUBECONFIG'", true, &format!(r#"/asof/{then}""#)),
        ("rutter kubeconfig", false, "a kubeconfig for the present"),
        ("grep client-key $KUBECONFIG", false, ""),
    ] {
        let output = as_of(&cluster, &then, &["sh", "-c", &format!("{prelude}\n{line}")]);
        let printed = format!("{}{}", text(&output.stdout), text(&output.stderr));
        assert_eq!(output.status.success(), succeeds, "{line}: {printed}");
        assert!(printed.contains(expected) && !printed.contains("> newer"), "{line}: {printed}");
    }
    assert_eq!(
        cluster.kubectl(&["get", "configmap", "prices", "-o=jsonpath={.data.tea}"]),
        "newer"
    );
}

#[test]
fn an_invalid_moment_or_a_missing_cluster_is_reported() {
    let dir = tempfile::tempdir().expect("a directory");
    for (when, code, expected) in [("a/b", 2, "invalid moment"), ("15m", 1, "rutter up")] {
        let mut command = Command::new(rutter());
        command.args(["asof", when, "--", "true"]).current_dir(dir.path()).env_remove("KUBECONFIG");
        command.env("HOME", dir.path()).env_remove("XDG_STATE_HOME");
        let output = command.output().expect("rutter runs");
        let printed = text(&output.stderr);
        assert!(
            output.status.code() == Some(code) && printed.contains(expected),
            "{when}: {printed}"
        );
    }
}
