//! A member starts from a directory whose log has format 1.
//!
//! `directories/format-1.tar.gz` is never written again. It has the only member of a cluster with a
//! ConfigMap, a Secret and a Deployment. Its authority serves only this test, and expires in 2035.
use crate::cluster::machines::Machines;
use crate::cluster::members::{replay, tool};
use crate::cluster::text;
use serde_json::{Value, json};
use testing::eventually;

/// What the old program's `rutter replay` printed.
const OLD_REVISION: &str = "211";
const OLD_HASH: &str = "3311318c794328116f3ca64f16494f45";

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
        let segments =
            files.filter(|file| file.file_name().to_string_lossy().starts_with("segment"));
        segments.map(|file| file.metadata().expect("a file").len()).sum::<u64>()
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

#[test]
fn an_old_directory_continues_in_format_2() {
    let mut members = Machines::new(18_610, &[]);
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/directories/format-1.tar.gz");
    let into = members.dir.path().display().to_string();
    tool(&["tar", "--no-same-owner", "-xzf", archive, "-C", &into]).expect("unpacks");
    let old_hash = |members: &Machines| {
        replay(&members.home("m1"), &["--to", OLD_REVISION]).expect("replays")["hash"].clone()
    };
    assert_eq!(old_hash(&members), OLD_HASH);

    members.begin("m1", &[]);
    assert_eq!(kubectl(&members, "get configmap settings -o jsonpath={.data.mode}"), "fast");
    members.join("m2", "m1");
    members.join("m3", "m1");
    members.create("m1", "large", 1, 10_000);
    let repeated = members.rutter("m2", &["member", "upgrade"]);
    assert_eq!(repeated, json!({"format": 2, "previousFormat": 2}));
    assert_eq!(identity(&members, "m2")["format"], 2);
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
    assert_eq!(status(&members)["format"], 2);
}
