//! Secrets at rest with real processes: rotation and forgetting while members die, are down and
//! join, and the operator's own keys.
use crate::cluster::machines::Machines;
use crate::cluster::members::replay;
use crate::cluster::text;
use api::format::base64::encode;
use serde_json::{Value, json};
use std::path::Path;
use testing::eventually;

const PASSWORD: &str = "correct-horse-battery";

fn create(members: &Machines, by: &str, count: usize) {
    let item = |number| {
        json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": {"name": format!("s{number}")},
            "stringData": {"password": PASSWORD},
        })
    };
    let items: Vec<_> = (0..count).map(item).collect();
    let list = json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string();
    let output = members.try_kubectl(by, &["apply", "--validate=false", "-f", "-"], &list);
    assert!(output.status.success(), "{}", text(&output.stderr));
}

fn await_passwords(members: &Machines, by: &str, count: usize) {
    let line = ["get", "secrets", "-o", "jsonpath={.items[*].data.password}"];
    eventually(&format!("{by} serves the passwords"), || {
        let output = members.try_kubectl(by, &line, "");
        let expected = vec![encode(PASSWORD.as_bytes()); count].join(" ");
        output.status.success().then(|| assert_eq!(text(&output.stdout), expected))
    });
}

/// The number of files below `path` that hold `wanted`.
fn files_with(path: &Path, wanted: &str) -> usize {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| files_with(&entry.path(), wanted)).sum(),
        Err(_) => usize::from(text(&std::fs::read(path).unwrap_or_default()).contains(wanted)),
    }
}

fn key_file(members: &Machines, name: &str) -> String {
    std::fs::read_to_string(members.home(name).join("encryption.yaml")).unwrap_or_default()
}

fn assert_refused(members: &Machines, line: &[&str], expected: &str) {
    let output = members.try_rutter("m1", line);
    assert!(text(&output.stderr).contains(expected), "{line:?}: {}", text(&output.stderr));
    assert!(!output.status.success());
}

#[test]
fn keys_are_rotated_and_forgotten_while_members_die_and_join() {
    let mut members = Machines::new(23_110, &[]);
    members.found();
    create(&members, "m2", 20);
    let (revision, _) = members.agree("m1", 3);
    members.kill("m3");

    let refused = members.try_kubectl("m2", &["delete", "--raw", "/rutter/v1/secrets/rotate"], "");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("MethodNotAllowed"));

    // The command only starts the rotation, and another leader finishes it.
    let started =
        members.try_kubectl("m2", &["create", "--raw", "/rutter/v1/secrets/rotate", "-f", "-"], "");
    let started: Value = serde_json::from_slice(&started.stdout).expect("the rotation starts");
    assert_eq!(started["lacking"], json!(["m3"]));
    members.kill("m1");
    assert_eq!(members.try_rutter("m2", &["status"]).status.code(), Some(5));
    members.start("m1");
    members.await_ready("m1");
    let key = members.rutter("m1", &["secrets", "rotate"])["key"].take();
    let forgotten = members.try_rutter("m2", &["secrets", "forget"]);
    assert_eq!(forgotten.status.code(), Some(6), "m3 still has the keys");
    let forgotten: Value = serde_json::from_slice(&forgotten.stdout).expect("JSON");
    assert_eq!(
        (&forgotten["forgotten"][1], &forgotten["silent"]),
        (&started["key"], &json!(["m3"]))
    );

    members.start("m3");
    members.join("m4", "m1");
    let first = forgotten["forgotten"][0].as_str().expect("an id");
    for name in ["m1", "m2", "m3", "m4"] {
        await_passwords(&members, name, 20);
        eventually("the key is deleted", || !key_file(&members, name).contains(first));
        assert!(key_file(&members, name).contains(key.as_str().expect("an id")));
    }
    let path = format!("/asof/{revision}/api/v1/namespaces/default/secrets/s0");
    let past = text(&members.try_kubectl("m1", &["get", "--raw", &path], "").stdout);
    assert!(past.contains(r#""data":{"password":""}"#), "{past}");

    let (revision, hash) = members.agree("m1", 4);
    for name in ["m1", "m2", "m3", "m4"] {
        members.stop(name);
    }
    assert!(files_with(members.dir.path(), "f:password") >= 4, "the search reads the logs");
    assert_eq!(files_with(members.dir.path(), PASSWORD), 0);
    assert_eq!(files_with(members.dir.path(), &encode(PASSWORD.as_bytes())), 0);
    // A member that stops leaves the Service `kubernetes`, which adds revisions.
    let replayed = replay(&members.home("m1"), &["--at", &revision.to_string()])
        .expect("the log replays without its keys");
    assert_eq!((&replayed["revision"], &replayed["hash"]), (&json!(revision), &json!(hash)));
}

#[test]
fn the_operators_keys_are_used_and_never_written() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("keys.yaml");
    let configure = |provider: &str, bytes: &[u8]| {
        let key = |byte: &u8| json!({"name": "k", "secret": encode(&[*byte; 32])});
        let providers = json!([{provider: {"keys": bytes.iter().map(key).collect::<Vec<_>>()}}]);
        let config = json!({
            "apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
            "resources": [{"resources": ["secrets"], "providers": providers}],
        });
        std::fs::write(&file, config.to_string()).expect("writes");
    };
    let mut members =
        Machines::new(23_120, &["--encryption-provider-config", &file.to_string_lossy()]);
    configure("kms", &[1]);
    members.start("m1");
    assert!(members.await_failure("m1", 1).contains("the provider kms is not supported"));
    configure("aesgcm", &[1]);
    members.begin("m1", &["--found"]);
    create(&members, "m1", 2);
    assert_eq!(members.rutter("m1", &["secrets", "rotate"])["new"], false);

    // With another key of the same name, nothing is served wrongly and nothing is lost.
    members.kill("m1");
    configure("aesgcm", &[2]);
    members.begin("m1", &[]);
    assert_refused(&members, &["status"], "is missing, so Secrets fail");
    configure("aesgcm", &[2, 1]);
    assert_eq!(members.rutter("m1", &["secrets", "rotate"])["new"], true);
    assert_eq!(members.rutter("m1", &["secrets", "forget"])["provided"], true);
    configure("aesgcm", &[1, 2]);
    assert_refused(&members, &["secrets", "rotate"], "was forgotten");

    members.kill("m1");
    configure("aescbc", &[2]);
    members.begin("m1", &[]);
    await_passwords(&members, "m1", 2);
    assert_eq!(members.rutter("m1", &["status"])["problems"], json!([]));
    assert_eq!(files_with(members.dir.path(), &encode(&[2; 32])), 0);
    assert_eq!(files_with(members.dir.path(), &encode(PASSWORD.as_bytes())), 0);
}
