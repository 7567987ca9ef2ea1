//! Losing, replacing and removing members of a running cluster, by command or automatically by
//! `rutter up`. No write may be lost, no second cluster may be founded, and a removed member must
//! stop with a message.

use crate::cluster::{Cluster, agreed, rutter, text};
use serde_json::Value;
use std::path::Path;
use std::process::{Command, Output};
use testing::{eventually, seen};

/// Runs `rutter` without checking its exit code.
fn run(cluster: &Cluster, line: &str) -> Output {
    let mut command = Command::new(rutter());
    command
        .args(line.split(' '))
        .env("KUBECONFIG", cluster.kubeconfig())
        .current_dir(cluster.dir());
    command.output().expect("rutter runs")
}

/// Asserts that the command fails with `code` and an error line that contains the expected text.
fn assert_fails(cluster: &Cluster, line: &str, code: i32, expected: &str) {
    let output = run(cluster, line);
    let printed = text(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "rutter {line}: {printed}");
    let last = printed.trim_end().lines().last().unwrap_or_default();
    assert!(
        last.starts_with("rutter: ") && last.contains(expected) && last.contains("; "),
        "rutter {line}: {printed}"
    );
}

/// The members' ids by name, once `many` vote and all have the same state.
fn ids(cluster: &Cluster, many: usize) -> Vec<(String, u64)> {
    eventually("all members agree", || {
        let output = run(cluster, "status --output json");
        let status: Value = serde_json::from_slice(&output.stdout).ok()?;
        agreed(&status, many)?;
        let members = status["members"].as_array()?.iter();
        let ids = members.map(|member| {
            let votes = member["voter"] == true && member["health"] == "healthy";
            votes.then_some((member["name"].as_str()?.to_owned(), member["id"].as_u64()?))
        });
        let mut ids: Vec<(String, u64)> = ids.collect::<Option<_>>()?;
        ids.sort();
        Some(ids)
    })
}

fn named(ids: &[(&str, u64)]) -> Vec<(String, u64)> {
    ids.iter().map(|(name, id)| ((*name).to_owned(), *id)).collect()
}

fn assert_exist(cluster: &Cluster, names: &[&str]) {
    let all = cluster.kubectl(&["get", "configmaps", "-o", "name"]);
    for name in names {
        assert!(all.contains(&format!("configmap/{name}")), "{name} is lost: {all}");
    }
}

/// Overwrites the middle of the largest log segment.
fn damage(log: &Path) {
    let segments = std::fs::read_dir(log).expect("a log").flatten().map(|entry| entry.path());
    let first = segments
        .filter(|path| path.is_file())
        .max_by_key(|path| path.metadata().map_or(0, |meta| meta.len()));
    let first = first.expect("a segment");
    let length = std::fs::metadata(&first).expect("the file exists").len();
    let file = std::fs::OpenOptions::new().write(true).open(&first).expect("opens");
    std::os::unix::fs::FileExt::write_all_at(&file, &[0xa5; 64], length / 2).expect("writes");
}

#[test]
fn members_are_lost_replaced_and_removed() {
    let mut cluster = Cluster::start(17973, &["--nodes", "0"]);
    cluster.kubectl(&["create", "configmap", "one"]);
    assert_eq!(ids(&cluster, 3), named(&[("m1", 1), ("m2", 2), ("m3", 3)]));
    let name = cluster.status()["cluster"].clone();
    assert_fails(&cluster, "member replace m9", 1, "there is no member");
    assert_fails(&cluster, "member remove m9", 1, "m1, m2, m3");
    assert_fails(&cluster, "member replace m2", 1, "--force");

    // The founder loses its disk and is killed. `rutter up` replaces it with a new member of the
    // same cluster.
    let founder = cluster.members().into_iter().find(|(name, ..)| name == "m1").expect("m1").1;
    std::fs::remove_dir_all(cluster.home().join("members/m1")).expect("the path exists");
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(founder), nix::sys::signal::Signal::SIGKILL)
        .expect("killed");
    eventually("m1 is replaced", || ids(&cluster, 3).contains(&("m1".into(), 4)));
    cluster.kubectl(&["create", "configmap", "two"]);
    assert_exist(&cluster, &["one", "two"]);

    // Replace a running member by command.
    let done = cluster.rutter(&["member", "replace", "m2", "--force"]);
    assert_eq!(
        (&done["replaced"], &done["previousId"], &done["id"]),
        (&"m2".into(), &2.into(), &5.into()),
        "{done}"
    );
    assert_eq!(ids(&cluster, 3), named(&[("m1", 4), ("m2", 5), ("m3", 3)]));
    assert!(
        cluster.home().join("members/m2.old/identity.json").exists(),
        "the old directory is kept for inspection"
    );

    // A member with a corrupt log is replaced automatically when it fails to restart.
    let log = cluster.home().join("members/m3/log");
    damage(&log);
    let pid = cluster.members().into_iter().find(|(name, ..)| name == "m3").expect("m3").1;
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), nix::sys::signal::Signal::SIGKILL)
        .expect("killed");
    eventually("m3 is replaced", || ids(&cluster, 3).contains(&("m3".into(), 6)));
    assert_exist(&cluster, &["one", "two"]);

    // A removed member stops with a message and is not restarted.
    cluster.rutter(&["member", "remove", "m3"]);
    let printed = || std::fs::read_to_string(cluster.path("up.out")).unwrap_or_default();
    eventually("m3 has stopped", || {
        seen(printed(), |now| now.contains("m3 will not be restarted: "))
    });
    let log = std::fs::read_to_string(cluster.home().join("m3.log")).expect("a log");
    assert!(
        log.lines().last().is_some_and(|line| line.contains("was removed from cluster")),
        "{log}"
    );
    assert_eq!(ids(&cluster, 2), named(&[("m1", 4), ("m2", 5)]));
    let home = cluster.home().display().to_string();
    let again = format!(
        "control --name m3 --dir {home}/members/m3 --api 127.0.0.1:17976 --link 127.0.0.1:18076"
    );
    assert_fails(&cluster, &again, 3, "member m3 was removed from cluster");
    assert_exist(&cluster, &["one", "two"]);

    // `rutter up` restores three members after a directory was lost while it was stopped.
    cluster.stop();
    std::fs::remove_dir_all(cluster.home().join("members/m3")).expect("the path exists");
    cluster.up();
    cluster.kubectl(&["create", "configmap", "three"]);
    let members = ids(&cluster, 3);
    assert_eq!(members.iter().map(|(name, _)| &**name).collect::<Vec<_>>(), ["m1", "m2", "m3"]);
    cluster.stop();
    std::fs::remove_dir_all(cluster.home().join("members/m1")).expect("the path exists");
    cluster.up();
    eventually("three members", || ids(&cluster, 3).len() == 3);
    assert_exist(&cluster, &["one", "two", "three"]);
    assert_eq!(cluster.status()["cluster"], name, "it is the same cluster");

    check_lost_log(&mut cluster);
}

/// A member that has its identity but lost its log must neither found a cluster nor vote.
fn check_lost_log(cluster: &mut Cluster) {
    cluster.stop();
    let log = cluster.home().join("members/m2/log");
    for segment in
        std::fs::read_dir(&log).expect("a log").flatten().filter(|entry| entry.path().is_file())
    {
        std::fs::remove_file(segment.path()).expect("the path exists");
    }
    let home = cluster.home().display().to_string();
    let alone = format!(
        "control --name m2 --dir {home}/members/m2 --api 127.0.0.1:17975 --link 127.0.0.1:18075"
    );
    assert_fails(cluster, &alone, 4, "the log of this member is missing");
    cluster.up();
    eventually("three members", || ids(cluster, 3).len() == 3);
    assert_exist(cluster, &["one", "two", "three"]);
    // The members stop one after another, so later revisions may not reach all of them.
    let (revision, hash) = eventually("all members agree", || agreed(&cluster.status(), 3));
    cluster.stop();
    let members = cluster.home().join("members");
    for member in ["m1", "m2", "m3"] {
        let dir = members.join(member).display().to_string();
        let replay = cluster.rutter(&["replay", "--dir", &dir, "--at", &revision.to_string()]);
        assert_eq!(replay["revision"], revision, "{member}: {replay}");
        assert_eq!(replay["hash"], hash, "{member}: {replay}");
    }
    let single = format!("up --dir {home}/members/m1 --api-port {} --nodes 0", cluster.port);
    assert_fails(cluster, &single, 1, "the directory of a single member");
    std::fs::remove_dir_all(members).expect("the path exists");
    let up = format!("up --dir {home} --api-port {} --nodes 0", cluster.port);
    assert_fails(cluster, &up, 1, "no member is left");
}
