//! Members on a disk that another program fills, a log that outgrows its disk, the limit of a
//! namespace, and the only member with damaged history.
use crate::cluster::machines::Machines;
use crate::cluster::{Cluster, any_kubectl, rutter, text};
use std::path::Path;
use testing::{Need, eventually, require, seen};

/// Starts m1 alone on a file system of this size, of which the returned file takes `used_bytes`.
/// Returns `None` without root.
fn alone_on_tmpfs(port: u16, size: &str, used_bytes: usize) -> Option<(Machines, std::fs::File)> {
    if !require(&[Need::Mounts]) {
        return None;
    }
    let mut members = Machines::new(port, &[]);
    members.mount("m1", &["-t", "tmpfs", "-o", &format!("size={size}"), "tmpfs"]).expect("mounts");
    let mut used = tempfile::tempfile_in(members.home("m1")).expect("a file without a name");
    std::io::Write::write_all(&mut used, &vec![1; used_bytes]).expect("writes");
    members.begin("m1", &["--found"]);
    Some((members, used))
}

/// Takes all free space of the disk of `directory`.
pub(crate) fn fill(directory: &Path) {
    let file = std::fs::File::options().create(true).append(true).open(directory.join("hog"));
    let copied = std::io::copy(&mut std::io::repeat(1), &mut file.expect("opens"));
    assert_eq!(copied.map_err(|error| error.kind()), Err(std::io::ErrorKind::StorageFull));
}

/// Runs kubectl against m1. Returns its output, or else its error.
fn kubectl(members: &Machines, line: &str) -> Result<String, String> {
    let output = members.try_kubectl("m1", &line.split(' ').collect::<Vec<_>>(), "");
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

#[test]
fn a_member_on_a_full_disk_serves_reads_and_deletions_and_then_all_writes_again() {
    let Some((mut members, _used)) = alone_on_tmpfs(18_660, "32m", 0) else { return };
    assert_eq!(members.create("m1", "a", 3, 100).len(), 3);
    let finalizer = r#"patch configmap a-1 -p {"metadata":{"finalizers":["example.com/x"]}}"#;
    kubectl(&members, finalizer).expect("patches");

    fill(&members.home("m1"));
    eventually("a creation is refused", || members.create("m1", "b", 10, 20_000).is_empty());
    let refusal = eventually("the refusal is explained", || {
        kubectl(&members, &format!("create configmap c{}", rt::random())).err()
    });
    assert!(refusal.contains("the disk of a member is full"), "{refusal}");
    let status = members.try_rutter("m1", &["status"]);
    assert!(!status.status.success() && text(&status.stdout).contains("disk-full"));

    // The other program takes every byte that becomes free, also while the member restarts.
    kubectl(&members, "delete configmap a-0").expect("deletes");
    members.kill("m1");
    fill(&members.home("m1"));
    members.start("m1");
    members.await_ready("m1");
    fill(&members.home("m1"));
    kubectl(&members, "delete configmap a-1 --wait=false").expect("begins the deletion");
    kubectl(&members, r#"patch configmap a-1 -p {"metadata":{"finalizers":null}}"#)
        .expect("ends it");
    let names = members.names("m1");
    assert_eq!(names.iter().filter(|name| name.starts_with("a-")).collect::<Vec<_>>(), ["a-2"]);

    std::fs::remove_file(members.home("m1").join("hog")).expect("it exists");
    eventually("writes succeed again", || kubectl(&members, "create configmap d"));
    assert_eq!(members.ended("m1"), None);
}

#[test]
fn a_log_that_outgrows_its_disk_loses_its_oldest_history() {
    let Some((mut members, _used)) = alone_on_tmpfs(18_620, "64m", 42 << 20) else { return };
    // Each round writes a megabyte, and the state stays small. Each character has six random bits,
    // so even the compressed history would need 24 MB, and the disk has 23 MB.
    for _ in 0..32 {
        let bytes = (0..125_000).flat_map(|_| rt::random().to_le_bytes());
        let value: String = bytes.map(|byte| char::from(b'0' + byte % 64)).collect();
        let object = serde_json::json!({
            "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "large"},
            "data": {"v": value},
        });
        eventually("the write is taken", || {
            kubectl(&members, "delete configmap large --ignore-not-found").expect("deletes");
            let arguments = ["create", "--validate=false", "-f", "-"];
            members.try_kubectl("m1", &arguments, &object.to_string()).status.success()
        });
    }
    let error =
        kubectl(&members, "get --raw /asof/1/api/v1/namespaces").expect_err("it is deleted");
    assert!(error.contains("the oldest revision is"), "{error}");
    assert_eq!(members.ended("m1"), None);
}

#[test]
fn the_limit_of_a_namespace_stops_its_controllers_and_no_other_namespace() {
    let mut members = Machines::new(18_630, &["--namespace-bytes", "1MiB"]);
    members.begin("m1", &["--found"]);
    let container = serde_json::json!({"name": "c", "image": "i", "args": ["x".repeat(100_000)]});
    let labels = serde_json::json!({"app": "a"});
    let set = serde_json::json!({
        "apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": {"name": "large"},
        "spec": {
            "replicas": 200, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}},
        },
    });
    let created =
        members.try_kubectl("m1", &["create", "--validate=false", "-f", "-"], &set.to_string());
    assert!(created.status.success(), "{}", text(&created.stderr));

    eventually("the controller is refused", || {
        seen(members.printed("m1"), |now| now.contains("namespace default would exceed"))
    });
    let event = eventually("an Event says why", || {
        let line = "get events --field-selector involvedObject.name=large --no-headers";
        kubectl(&members, line).ok().filter(|events| events.contains("InsufficientStorage"))
    });
    assert!(event.contains("namespace default would exceed"), "{event}");
    let pods = kubectl(&members, "get pods -o name").expect("lists");
    assert!(pods.lines().count() <= 9, "{pods}");
    assert!(members.create("m1", "b", 20, 60_000).len() < 16);
    kubectl(&members, "-n kube-public create configmap other").expect("it has its own limit");
    kubectl(&members, "delete replicaset large --cascade=foreground").expect("deletes");
}

#[test]
fn the_only_member_serves_and_replays_after_a_bit_has_flipped_in_its_history() {
    let mut members = Machines::new(18_640, &[]);
    members.begin("m1", &["--found"]);
    assert_eq!(members.create("m1", "a", 20, 20_000).len(), 20);
    let past = members.rutter("m1", &["status"])["members"][0]["revision"].clone();
    kubectl(&members, "delete configmap a-3").expect("deletes");
    members.stop("m1");

    let path = members.home("m1").join("log/segment-0000000000000001.log");
    let mut bytes = std::fs::read(&path).expect("reads");
    let at = bytes.windows(5).position(|window| window == b"\"a-3\"").expect("the object is there");
    bytes[at] ^= 1;
    std::fs::write(&path, bytes).expect("writes");

    members.start("m1");
    members.await_ready("m1");
    assert_eq!(members.create("m1", "b", 1, 10), ["b-0"]);
    let error = kubectl(&members, &format!("get --raw /asof/{past}/api/v1/configmaps"));
    assert!(
        error.as_ref().is_err_and(|error| error.contains("(Expired)") && error.contains("damaged")),
        "{error:?}"
    );
    kubectl(&members, "get --raw /asof/1/api/v1/configmaps").expect("it is before the damage");
    let metrics = kubectl(&members, "get --raw /metrics").expect("reads");
    assert!(!metrics.contains("rutter_history_damaged_entries 0"), "{metrics}");
    assert!(members.printed("m1").contains("old entries of the log cannot be read"));

    let log = eventually("the log goes on after a base snapshot", || {
        Some(members.try_rutter("m1", &["log", "--entries", "--since", "0"]))
            .filter(|log| log.status.code() == Some(6))
    });
    assert!(text(&log.stdout).contains("default/b-0") && text(&log.stderr).contains("damaged"));
    let (revision, hash) = members.agree("m1", 1);
    members.stop("m1");
    // The index has the intact changes, so these commands must read the log itself.
    std::fs::remove_dir_all(members.home("m1").join("index")).expect("it exists");
    let offline = |line: &str, code| {
        let mut command = std::process::Command::new(rutter());
        command.args(line.split(' ')).arg("--output=json").arg("--dir").arg(members.home("m1"));
        let output = command.output().expect("rutter runs");
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
        let last = text(&output.stderr).lines().last().map(str::to_owned).unwrap_or_default();
        assert!(code == 0 || last.contains("damaged"), "{line}: {output:?}");
        text(&output.stdout)
    };
    let replayed = offline(&format!("replay --at {revision}"), 6);
    let replayed: serde_json::Value = serde_json::from_str(&replayed).expect("JSON");
    assert_eq!(
        (&replayed["hash"], replayed["skipped"].as_array().map(Vec::len)),
        (&hash.into(), Some(1))
    );
    let listed = offline("log configmaps", 6);
    assert!(listed.contains("configmap/b-0") && listed.contains("configmap/a-0"), "{listed}");
    offline("blame configmap/b-0", 0);
    offline("blame configmap/a-9", 1);
}

#[test]
fn status_and_why_say_that_a_limit_drops_the_events_of_pods() {
    let flags = ["--members", "1", "--runtime", "process", "--namespace-bytes", "1MiB"];
    let cluster = Cluster::start(18_670, &flags);
    cluster.kubectl(&["cordon", "n1"]);
    cluster.kubectl(&["run", "web", "--image=rutter.dev/hello"]);
    let mut number = 0;
    for bytes in [100_000, 10_000, 1_000, 1] {
        let value = format!("--from-literal=a={}", "x".repeat(bytes));
        let mut is_created = true;
        while is_created {
            number += 1;
            let create = ["create", "configmap", &format!("c{number}"), &value];
            is_created = cluster.try_kubectl(&any_kubectl(), &create).status.success();
        }
    }

    // The pod's start has Events.
    cluster.kubectl(&["uncordon", "n1"]);
    let printed = |command: &str| {
        let mut line = std::process::Command::new(rutter());
        text(&line.arg(command).arg("--dir").arg(cluster.home()).output().expect("runs").stdout)
    };
    for command in ["why", "status"] {
        eventually(command, || {
            seen(printed(command), |text| {
                text.contains("may be missing") && text.contains("--namespace-bytes")
            })
        });
    }
}

#[test]
fn a_member_whose_output_cannot_be_written_runs_and_fails_as_usual() {
    let mut members = Machines::new(18_650, &[]);
    let output = members.dir.path().join("m1.out");
    std::os::unix::fs::symlink("/dev/full", &output).expect("links");
    members.begin("m1", &["--found"]);
    std::fs::remove_file(output).expect("it exists");
    assert_eq!(members.create("m1", "a", 1, 10), ["a-0"]);
    members.stop("m1");

    let full = std::fs::File::create("/dev/full").expect("opens");
    let failed = std::process::Command::new(rutter()).arg("no-such-command").stderr(full).status();
    assert_eq!(failed.expect("rutter runs").code(), Some(2));
}
