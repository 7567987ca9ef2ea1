//! `rutter simulate --from`: simulated clusters start from the log of a real, stopped member and
//! run under faults.
#![allow(clippy::disallowed_methods, reason = "a test of real processes waits in real time")]

use crate::cluster::{Cluster, rutter, text};
use serde_json::{Value, json};
use std::path::Path;
use std::process::{Command, Output};
use testing::eventually;

fn simulate(dir: &Path, line: &str) -> Output {
    let mut command = Command::new(rutter());
    command.arg("simulate").args(line.split(' ')).arg("--from").arg(dir);
    command.output().expect("rutter runs")
}

/// One Deployment that runs, and one that fits on no node.
fn deployments() -> String {
    let of = |name: &str, cpu: &str| {
        let container = json!({
            "name": "c", "image": "rutter.dev/hello",
            "resources": {"requests": {"cpu": cpu}},
        });
        json!({
            "apiVersion": "apps/v1", "kind": "Deployment",
            "metadata": {"name": name},
            "spec": {
                "selector": {"matchLabels": {"app": name}},
                "template": {
                    "metadata": {"labels": {"app": name}},
                    "spec": {"containers": [container]},
                },
            },
        })
    };
    json!({"apiVersion": "v1", "kind": "List", "items": [of("runs", "10m"), of("never", "9999")]})
        .to_string()
}

#[test]
fn a_simulation_continues_the_log_of_a_real_cluster() {
    let mut cluster = Cluster::start(18_520, &["--nodes", "2", "--runtime", "process"]);
    let file = cluster.path("deployments.json");
    std::fs::write(&file, deployments()).expect("writes");
    cluster.kubectl(&["create", "--validate=false", "-f", &file.display().to_string()]);
    eventually("one of them runs", || {
        let all: Value =
            serde_json::from_str(&cluster.kubectl(&["get", "deployment", "runs", "-o", "json"]))
                .ok()?;
        (all["status"]["availableReplicas"] == 1).then_some(())
    });
    let member = cluster.home().join("members/m2");
    let refused = simulate(&member, "--runs 1 --for 1s");
    assert!(text(&refused.stderr).contains("stop the member first"), "{}", text(&refused.stderr));
    cluster.stop();

    let output = simulate(&member, "--runs 3 --seed 1 --for 10s --twice --output json");
    let err = text(&output.stderr);
    let out = text(&output.stdout);
    assert!(output.status.success(), "{err}\n{out}");
    assert!(
        err.contains("2 nodes; 3 objects had not converged"),
        "the Deployment `never`, its ReplicaSet and its pod: {err}"
    );
    let report: Value = serde_json::from_str(&out).expect("JSON");
    assert!(report["seeds"] == 3 && report["faults"].as_u64() > Some(0), "{report}");

    // The backup's objects and history are still present.
    let left = cluster.path("left");
    let output = simulate(&member, &format!("--runs 1 --seed 2 --for 5s --log {}", left.display()));
    assert!(output.status.success(), "{}", text(&output.stderr));
    let log = Command::new(rutter())
        .args(["log", "--entries", "--output", "json", "--dir"])
        .arg(left.join("m3"))
        .output();
    let log = text(&log.expect("rutter runs").stdout);
    let made = |line: &&str| {
        let line: Value = serde_json::from_str(line).expect("an entry is JSON");
        let commands = line["commands"].as_array().into_iter().flatten();
        let mut changes =
            commands.flat_map(|command| command["changes"].as_array().into_iter().flatten());
        changes.any(|change| {
            change["key"] == "deployments.apps/default/never" && change["act"] == "added"
        })
    };
    assert_eq!(
        log.lines().filter(made).count(),
        1,
        "the entry that created the Deployment is kept"
    );
    let replay = |dir: &Path| cluster.rutter(&["replay", "--dir", &dir.display().to_string()]);
    let real = replay(&member);
    let simulated = replay(&left.join("m1"));
    assert!(
        simulated["revision"].as_u64() > real["revision"].as_u64(),
        "the simulation continued the log: {simulated}"
    );
    // The loss may cause a problem, so the exit code does not count.
    let lost =
        cluster.try_rutter(&["forecast", "lose", "n1", "--dir", &left.display().to_string()]);
    let forecast: serde_json::Value = serde_json::from_slice(&lost.stdout).expect("a forecast");
    assert!(forecast["revision"].as_u64() > real["revision"].as_u64(), "{forecast}");
    let revision = real["revision"].to_string();
    let there = cluster.rutter(&[
        "replay",
        "--dir",
        &left.join("m3").display().to_string(),
        "--at",
        &revision,
    ]);
    assert_eq!(
        there["hash"], real["hash"],
        "at the last revision of the backup the state is the backup's"
    );
}
