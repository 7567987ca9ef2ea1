//! Full, read-only and corrupt disks. The member waits or stops with a one-line error, and never
//! serves wrong data. The others continue, no acknowledged write is lost, and the member recovers
//! or is replaced.

use crate::cluster;
use crate::cluster::machines::Machines;
use crate::cluster::members::{replay, tool};
use std::path::{Path, PathBuf};
use testing::{Need, require, require_for};

/// Writes until the member exits. Returns the acknowledged names and the member's error line.
fn write_until_it_ends(members: &mut Machines, name: &str, prefix: &str) -> (Vec<String>, String) {
    let mut acknowledged = Vec::new();
    for round in 0..100 {
        acknowledged.extend(members.create("m1", &format!("{prefix}-{round}"), 25, 20_000));
        if let Some(code) = members.ended(name) {
            let printed = members.printed(name);
            let message: Vec<&str> =
                printed.lines().filter(|line| line.starts_with("rutter: ")).collect();
            assert_eq!((code, message.len()), (1, 1), "{printed}");
            return (acknowledged, message[0].to_owned());
        }
    }
    panic!("{name} still runs: {}", members.printed(name));
}

fn assert_all_exist(members: &Machines, by: &str, acknowledged: &[String]) {
    let there = members.names(by);
    let lost: Vec<&String> = acknowledged.iter().filter(|name| !there.contains(name)).collect();
    assert!(lost.is_empty(), "{by} has lost {lost:?}");
}

#[test]
fn a_leader_with_a_full_disk_transfers_its_leadership_and_catches_up_with_space() {
    if !require(&[Need::Mounts]) {
        return;
    }
    let mut members = Machines::new(18_240, &[]);
    members.mount("m1", &["-t", "tmpfs", "-o", "size=16m", "tmpfs"]).expect("mounts");
    members.found();
    crate::space::fill(&members.home("m1"));
    let mut acknowledged = members.create("m2", "first", 10, 20_000);
    testing::eventually("another member leads", || {
        let metrics = members.try_kubectl("m1", &["get", "--raw", "/metrics"], "");
        let metrics = cluster::text(&metrics.stdout);
        let has = |start: &str| metrics.lines().any(|line| line.starts_with(start));
        has("rutter_leader 0") && !has("rutter_disk_full 0")
    });
    testing::eventually("writes are taken", || {
        members.create("m2", &format!("probe-{}", rt::random()), 1, 10).pop()
    });

    // This is more than the reserve of m1.
    let more = members.create("m2", "more", 50, 20_000);
    assert_eq!(more.len(), 50, "the other members serve");
    acknowledged.extend(more);
    std::fs::remove_file(members.home("m1").join("hog")).expect("it exists");
    members.agree("m2", 3);
    assert_all_exist(&members, "m1", &acknowledged);
    assert_eq!(members.ended("m1"), None);
}

#[test]
fn a_disk_that_turns_read_only_stops_one_member_and_loses_nothing() {
    if !require(&[Need::LoopDevices, Need::Program("mkfs.ext4")]) {
        return;
    }
    let mut members = Machines::new(18_210, &[]);
    let image = members.dir.path().join("image").display().to_string();
    let made = tool(&["truncate", "-s", "256M", &image])
        .and_then(|()| tool(&["mkfs.ext4", "-q", "-F", &image]));
    made.and_then(|()| members.mount("m2", &["-o", "loop", &image])).expect("mounts a disk");
    members.found();
    let mut acknowledged = members.create("m1", "first", 20, 100);
    // ext4 does the same when its device fails.
    let home = members.home("m2").display().to_string();
    tool(&["mount", "-o", "remount,abort", &home]).expect("the file system becomes read-only");
    let (more, message) = write_until_it_ends(&mut members, "m2", "before");
    println!("{message}");
    // A sync that runs at that moment fails with an I/O error instead.
    let has_failed_sync = message.contains("the disk failed: ") && message.contains("os error 5)");
    assert!(message.contains("read-only") || has_failed_sync, "{message}");
    assert!(message.contains("start the member again"), "{message}");
    acknowledged.extend(more);
    acknowledged.extend(members.create("m1", "after", 20, 100));
    assert_all_exist(&members, "m3", &acknowledged);
    members.start("m2");
    let message = members.await_failure("m2", 1);
    assert!(message.to_lowercase().contains("read-only"), "{message}");
    // The read-only directory can still be replayed.
    let replayed =
        replay(&members.home("m2"), &[]).expect("replays from a disk that cannot be written");
    assert!(replayed["revision"].as_u64() > Some(20), "{replayed}");
    tool(&["umount", &home]).expect("unmounts");
    // Clear the error flag in the file system.
    let _ = tool(&["e2fsck", "-f", "-y", &image]);
    tool(&["mount", "-o", "loop", &image, &home]).expect("mounts again");
    members.start("m2");
    members.await_ready("m2");
    members.agree("m1", 3);
    assert_all_exist(&members, "m2", &acknowledged);
}

/// The last segment of a member's log.
fn segment(home: &Path) -> PathBuf {
    let entries =
        std::fs::read_dir(home.join("log")).expect("a log").flatten().map(|entry| entry.path());
    let segments =
        entries.filter(|path| path.extension().is_some_and(|extension| extension == "log"));
    segments.max().expect("a segment")
}

fn flip(path: &Path, at: usize) {
    let mut bytes = std::fs::read(path).expect("reads");
    bytes[at] ^= 0x10;
    std::fs::write(path, bytes).expect("writes");
}

#[test]
fn a_damaged_log_is_refused_and_the_member_replaced() {
    let mut members = Machines::new(18_220, &[]);
    members.found();
    let acknowledged = members.create("m1", "a", 50, 1_000);
    assert_eq!(acknowledged.len(), 50);
    members.agree("m1", 3);
    // A clean stop would write a checkpoint, after which these entries are only history.
    members.kill("m2");
    let path = segment(&members.home("m2"));
    let whole = std::fs::read(&path).expect("reads");
    // Corrupt the middle, the last write, and the last bytes. All of them were durable.
    for at in [whole.len() / 2, whole.len() - 300, whole.len() - 40] {
        flip(&path, at);
        members.start("m2");
        let message = members.await_failure("m2", 4);
        println!("{message}");
        let name = path.file_name().expect("a name").to_string_lossy();
        assert!(
            message.contains(&*name) && message.contains("is damaged at byte"),
            "byte {at}: {message}"
        );
        assert!(message.contains("rutter member replace m2"), "byte {at}: {message}");
        assert!(!members.printed("m2").contains("serves the API"), "the member never served");
        flip(&path, at);
    }
    assert_eq!(std::fs::read(&path).expect("reads"), whole, "reading changed nothing");
    // A torn write after the synced end is not corruption: it is truncated.
    std::fs::write(&path, [&whole[..], &[1; 10]].concat()).expect("writes");
    members.start("m2");
    members.await_ready("m2");
    members.agree("m1", 3);
    assert_all_exist(&members, "m2", &acknowledged);
    // Permanent corruption: one command replaces the member.
    members.kill("m2");
    flip(&segment(&members.home("m2")), whole.len() / 2);
    let replaced = members.rutter("m1", &["member", "replace", "m2"]);
    assert_eq!(replaced["replaces"], "m2", "{replaced}");
    std::fs::rename(members.home("m2"), members.home("m2-damaged")).expect("kept for inspection");
    members.join_with("m2", "m1", &replaced);
    members.agree("m1", 3);
    assert_all_exist(&members, "m2", &acknowledged);
}

#[test]
fn a_shortened_log_replays_after_a_kill_and_without_its_checkpoint() {
    let mut members = Machines::new(18_230, &["--keep-bytes", "1MiB"]);
    members.found();
    let mut acknowledged = members.create("m1", "a", 100, 1_000);
    // Write far more than the retention limit, so that every member deletes its oldest entries.
    for round in 0..12 {
        acknowledged.extend(members.create("m1", &format!("b{round}"), 25, 20_000));
    }
    for name in ["m1", "m2", "m3"] {
        assert_oldest_entries_are_deleted(&members, name);
    }
    // Replace m3 with a new member that never had the oldest entries.
    members.kill("m3");
    members.rutter("m1", &["member", "remove", "m3"]);
    members.join("m4", "m1");
    acknowledged.extend(members.create("m4", "c", 10, 100));
    let (revision, hash) = members.agree("m1", 3);
    for name in ["m1", "m2", "m4"] {
        members.kill(name);
    }
    let to = revision.to_string();
    for name in ["m1", "m2", "m4"] {
        let replayed = replay(&members.home(name), &["--at", &to]).expect("replays after kill -9");
        assert_eq!(
            (replayed["revision"].as_u64(), replayed["hash"].as_str()),
            (Some(revision), Some(&*hash)),
            "{name}"
        );
        assert!(
            replayed["from"].as_u64() > Some(0),
            "the replay starts from a snapshot: {replayed}"
        );
        let early =
            replay(&members.home(name), &["--at", "1"]).expect_err("the revision is not retained");
        assert!(early.contains("the first revision that is kept is"), "{early}");
        std::fs::remove_dir_all(members.home(name).join("state"))
            .expect("the checkpoint is deleted");
    }
    assert_read_only_copy_replays(&mut members, &to, &hash);
    for name in ["m1", "m2", "m4"] {
        members.start(name);
    }
    for name in ["m1", "m2", "m4"] {
        members.await_ready(name);
    }
    let (_, after) = members.agree("m4", 3);
    assert_all_exist(&members, "m4", &acknowledged);
    println!("hash {hash} before, {after} after");
    // The leader may have changed, but the state at that revision is the same on all members.
    for name in ["m1", "m2", "m4"] {
        let past = members.try_kubectl(
            name,
            &["get", "--raw", &format!("/asof/{to}/api/v1/configmaps")],
            "",
        );
        assert!(past.status.success(), "{name}: {}", cluster::text(&past.stderr));
        members.stop(name);
        let replayed = replay(&members.home(name), &["--at", &to]).expect("replays");
        assert_eq!(replayed["hash"].as_str(), Some(&*hash), "{name}");
    }
}

fn assert_oldest_entries_are_deleted(members: &Machines, name: &str) {
    testing::eventually(&format!("{name} has shortened its log"), || {
        let log = members.try_rutter(name, &["log", "--entries", "--since", "0", "--until", "2"]);
        let printed = cluster::text(&log.stderr);
        (!log.status.success())
            .then(|| assert!(printed.contains("the oldest available revision is"), "{printed}"))
    });
    let log = members.try_rutter(name, &["log", "--entries"]);
    let lines = cluster::text(&log.stdout);
    assert!(
        log.status.success() && lines.lines().count() > 3,
        "the retained entries are printed: {}",
        cluster::text(&log.stderr)
    );
    let past = members.try_kubectl(name, &["get", "--raw", "/asof/1/api/v1/namespaces"], "");
    let printed = cluster::text(&past.stderr);
    assert!(!past.status.success() && printed.contains("the oldest revision is"), "{printed}");
}

/// Replays a read-only copy of the log of m1 up to the revision `to`.
fn assert_read_only_copy_replays(members: &mut Machines, to: &str, hash: &str) {
    if require_for("the read-only copy", &[Need::Mounts]) {
        members.mount("copy", &["-t", "tmpfs", "tmpfs"]).expect("mounts");
        let from = members.home("m1").display().to_string();
        let copy = members.home("copy").display().to_string();
        tool(&["cp", "-r", &format!("{from}/log"), &copy]).expect("copies");
        tool(&["mount", "-o", "remount,ro", &copy]).expect("remounts");
        let replayed = replay(&members.home("copy"), &["--at", to])
            .expect("replays a copy that cannot be written");
        assert_eq!(replayed["hash"].as_str(), Some(hash));
    }
}
