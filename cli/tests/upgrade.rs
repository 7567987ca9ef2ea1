//! A member starts from a directory of each format, and its leader migrates the older ones.
//!
//! The archives in `directories` are never written again. Each has the only member of a cluster,
//! and from version 0.2.0 on also a node. Their keys serve only these tests, and some of their
//! credentials expire late in 2034.
use crate::cluster::machines::Machines;
use crate::cluster::members::{replay, tool};
use crate::cluster::{rutter, text};
use serde_json::{Value, json};
use testing::{Need, eventually, require};

/// What `rutter replay` printed when the directory of format 1 was written.
const OLD_REVISION: &str = "211";
const OLD_HASH: &str = "3311318c794328116f3ca64f16494f45";

fn unpack(members: &Machines, name: &str) {
    let archive = format!("{}/tests/directories/{name}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    let into = members.dir.path().display().to_string();
    tool(&["tar", "--no-same-owner", "-xzf", &archive, "-C", &into]).expect("unpacks");
}

fn kubectl(members: &Machines, line: &str) -> String {
    let output = members.try_kubectl("m1", &line.split(' ').collect::<Vec<_>>(), "");
    assert!(output.status.success(), "kubectl {line}: {}", text(&output.stderr));
    text(&output.stdout)
}

/// The status also when the cluster is degraded.
fn status(members: &Machines) -> Value {
    serde_json::from_slice(&members.try_rutter("m1", &["status"]).stdout).expect("JSON")
}

/// Changes one value of a ConfigMap of 10 KB a few times. Returns the bytes that the log grew.
fn bytes_of_updates(members: &Machines, round: &str) -> u64 {
    let size = || {
        let files = std::fs::read_dir(members.home("m1").join("log")).expect("a log").flatten();
        // Only the last segment grows. The member may compress the others meanwhile.
        let is_segment = |name: &str| name.starts_with("segment") && name.ends_with(".log");
        let segments = files.filter(|file| is_segment(&file.file_name().to_string_lossy()));
        let last = segments.max_by_key(std::fs::DirEntry::file_name).expect("a segment");
        last.metadata().expect("a file").len()
    };
    let before = size();
    for number in 0..8 {
        kubectl(members, &format!("label configmap large-0 --overwrite round={round}{number}"));
    }
    size() - before
}

fn identity(members: &Machines, name: &str) -> Value {
    let bytes = std::fs::read(members.home(name).join("identity.json")).expect("an identity");
    serde_json::from_slice(&bytes).expect("JSON")
}

/// Waits until the leader has raised the format, and the member's directory names it.
fn await_format_3(members: &Machines, name: &str) {
    eventually("the directory names format 3", || {
        (identity(members, name)["format"] == 3).then_some(())
    });
}

#[test]
fn a_cluster_of_format_1_continues_in_format_3() {
    let mut members = Machines::new(18_610, &[]);
    unpack(&members, "format-1");
    let old_hash = |members: &Machines| {
        replay(&members.home("m1"), &["--at", OLD_REVISION]).expect("replays")["hash"].clone()
    };
    assert_eq!(old_hash(&members), OLD_HASH);

    members.begin("m1", &[]);
    assert_eq!(kubectl(&members, "get configmap settings -o jsonpath={.data.mode}"), "fast");
    members.join("m2", "m1");
    members.join("m3", "m1");
    members.create("m1", "large", 1, 10_000);
    await_format_3(&members, "m1");
    await_format_3(&members, "m2");
    let spliced = bytes_of_updates(&members, "spliced");
    assert!(spliced < 8 * 10_000 * 2 / 3, "{spliced} bytes");
    let password = kubectl(&members, "get secret login -o jsonpath={.data.password}");
    assert_eq!(password, api::format::base64::encode(b"before-the-upgrade"));
    eventually("the status says until when plain text remains", || {
        let notices = status(&members)["notices"].to_string();
        let parts = ["as plain text until retention has deleted revision", "which is due at 20"];
        parts.iter().all(|part| notices.contains(part)).then_some(())
    });

    // A log with both versions replays, and a member restarts from it.
    members.kill("m1");
    assert_eq!(old_hash(&members), OLD_HASH);
    members.begin("m1", &[]);
    members.agree("m1", 3);
    let upgrade = members.rutter("m2", &["member", "upgrade"]);
    assert_eq!(upgrade, json!({"format": 3, "previousFormat": 3}));
}

/// The member was killed with SIGKILL, some writes after a checkpoint. The files beside its
/// directory have the answers of version 0.1.0.
#[test]
fn a_cluster_of_format_2_continues_in_format_3_with_the_same_workloads() {
    let mut members = Machines::new(18_615, &[]);
    unpack(&members, "0.1.0");
    let [old_replay, workloads, token] = ["replay.json", "workloads.txt", "reader.token"]
        .map(|name| std::fs::read_to_string(members.home(name)).expect("a file"));
    let new = replay(&members.home("m1"), &[]).expect("replays");
    let old: Value = serde_json::from_str(&old_replay).expect("JSON");
    assert_eq!(json!({"revision": new["revision"], "hash": new["hash"]}), old);
    assert_eq!(identity(&members, "m1")["format"], 2, "reading migrates nothing");

    members.begin("m1", &[]);
    await_format_3(&members, "m1");
    let password = kubectl(&members, "get secret login -o jsonpath={.data.password}");
    assert_eq!(password, api::format::base64::encode(b"before-the-upgrade"));
    let thing = "get thing a -o jsonpath={.size},{.metadata.managedFields[*].manager}";
    assert_eq!(kubectl(&members, thing), "3,owner");
    kubectl(&members, &format!("config set-credentials reader --token {}", token.trim()));
    let mode = kubectl(&members, "--user reader get configmap settings -o jsonpath={.data.mode}");
    assert_eq!(mode, "fast");
    let history = text(&members.try_rutter("m1", &["log", "configmap/settings"]).stdout);
    assert!(history.contains("slow") && history.contains("fast"), "{history}");

    // The controllers see each workload again, and roll none of them out.
    for name in ["deployment/web", "statefulset/db", "daemonset/agent"] {
        kubectl(&members, &format!("patch {name} -p {}", json!({"spec": {"minReadySeconds": 1}})));
        kubectl(&members, &format!("wait {name} --for jsonpath={{.status.observedGeneration}}=2"));
    }
    assert_eq!(kubectl(&members, "get replicasets,controllerrevisions,pods -o name"), workloads);

    members.join("m2", "m1");
    members.join("m3", "m1");
    members.agree("m1", 3);
    assert_eq!(status(&members)["format"], 3);
}

#[test]
fn a_member_and_a_node_of_version_0_2_0_continue_after_a_power_loss() {
    if require(&[Need::Containers, Need::Program("python3")]) {
        crate::fault_scripts::run("golden_node.py", &["0.2.0"]);
    }
}

#[test]
fn reading_a_log_that_was_cut_gives_a_warning() {
    let members = Machines::new(18_619, &[]);
    unpack(&members, "0.1.0");
    let warning = |code| {
        let mut command = std::process::Command::new(rutter());
        let output = command.args(["replay", "--dir"]).arg(members.home("m1")).output();
        let output = output.expect("rutter runs");
        assert_eq!(output.status.code(), Some(code));
        text(&output.stderr)
    };
    assert_eq!(warning(0), "");

    let segment = members.home("m1").join("log/segment-0000000000000002.log");
    tool(&["truncate", "-s", "1000", &segment.display().to_string()]).expect("cuts");
    assert!(warning(6).contains("deleted or cut"), "{}", warning(6));
}
