//! An upgrade from the directory of a member that commit 1da808d wrote.
//!
//! `directories/format-1.tar.gz` is never written again. It has the only member of a cluster with a
//! ConfigMap, a Secret and a Deployment. Its authority serves only this test, and expires in 2035.
use crate::cluster::members::{Members, replay, tool};
use crate::cluster::{eventually, text};
use serde_json::{Value, json};

/// What the old program's `rutter replay` printed.
const OLD_REVISION: &str = "211";
const OLD_HASH: &str = "3311318c794328116f3ca64f16494f45";

fn kubectl(members: &Members, line: &str) -> String {
    let output = members.try_kubectl("m1", &line.split(' ').collect::<Vec<_>>(), "");
    assert!(output.status.success(), "kubectl {line}: {}", text(&output.stderr));
    text(&output.stdout)
}

/// The status also when the cluster is degraded.
fn status(members: &Members) -> Value {
    serde_json::from_slice(&members.try_rutter("m1", &["status"]).stdout).expect("JSON")
}

/// Changes one value of a ConfigMap of 10 KB a few times. Returns the bytes that the log grew.
fn bytes_of_updates(members: &Members, round: &str) -> u64 {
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

fn identity(members: &Members, name: &str) -> Value {
    let bytes = std::fs::read(members.home(name).join("identity.json")).expect("an identity");
    serde_json::from_slice(&bytes).expect("JSON")
}

#[test]
fn an_old_directory_keeps_its_format_until_the_operator_raises_it() {
    let mut members = Members::new(18_610, &[]);
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/directories/format-1.tar.gz");
    let into = members.dir.path().display().to_string();
    tool(&["tar", "--no-same-owner", "-xzf", archive, "-C", &into]).expect("unpacks");
    let old_hash = |members: &Members| {
        replay(&members.home("m1"), &["--to", OLD_REVISION]).expect("replays")["hash"].clone()
    };
    assert_eq!(old_hash(&members), OLD_HASH);

    // This version serves the old objects, and writes nothing that the old one cannot read.
    members.begin("m1", &[]);
    assert_eq!(kubectl(&members, "get configmap settings -o jsonpath={.data.mode}"), "fast");
    members.join("m2", "m1");
    members.join("m3", "m1");
    members.create("m1", "large", 1, 10_000);
    let whole = bytes_of_updates(&members, "whole");
    let before = status(&members);
    assert_eq!((&before["format"], &before["members"][2]["formatMax"]), (&json!(1), &json!(2)));
    assert!(before["notices"].to_string().contains("run `rutter member upgrade`"), "{before}");
    assert_eq!(identity(&members, "m1")["entered"], true);

    // A member that does not answer may run the old version.
    members.stop("m3", false);
    let refused = members.try_rutter("m1", &["member", "upgrade"]);
    let printed = text(&refused.stdout) + &text(&refused.stderr);
    assert!(!refused.status.success());
    assert!(printed.contains("keeps format 1, because m3 does not answer"), "{printed}");
    members.begin("m3", &[]);
    members.agree("m1", 3);

    // A call to m3 may still wait for the process that was stopped.
    let raised = eventually("the format is raised", || {
        let output = members.try_rutter("m2", &["member", "upgrade"]);
        output.status.success().then(|| serde_json::from_slice::<Value>(&output.stdout))
    });
    assert_eq!(raised.expect("JSON"), json!({"format": 2, "previousFormat": 1}));
    let repeated = members.rutter("m2", &["member", "upgrade"]);
    assert_eq!(repeated, json!({"format": 2, "previousFormat": 2}));
    eventually("each directory refuses the old version", || {
        ["m1", "m2", "m3"].iter().all(|name| identity(&members, name)["format"] == 2).then_some(())
    });
    let spliced = bytes_of_updates(&members, "spliced");
    assert!(spliced < whole * 2 / 3, "{spliced} bytes, and {whole} before");
    let password = kubectl(&members, "get secret login -o jsonpath={.data.password}");
    assert_eq!(password, api::format::base64::encode(b"before-the-upgrade"));
    eventually("the status says until when plain text remains", || {
        status(&members)["notices"].to_string().contains("as plain text until").then_some(())
    });

    // A log with both versions replays, and a member restarts from it.
    members.stop("m1", true);
    assert_eq!(old_hash(&members), OLD_HASH);
    members.begin("m1", &[]);
    members.agree("m1", 3);
    assert_eq!(status(&members)["format"], 2);
}
