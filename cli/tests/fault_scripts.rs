//! Runs the scripts in `scripts/`, which inject faults with a TUN device, signals and a loop disk.
use crate::cluster::{any_kubectl, rutter};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use testing::{Need, require};

/// Runs a script in namespaces of its own, with a scratch directory as its first argument.
pub(crate) fn run(script: &str, arguments: &[&str]) {
    let dir = tempfile::tempdir().expect("a directory");
    symlink(rutter(), dir.path().join("rutter")).expect("links");
    if Path::new(&any_kubectl()).is_absolute() {
        symlink(any_kubectl(), dir.path().join("kubectl")).expect("links");
    }
    let path = format!("{}:{}", dir.path().display(), std::env::var("PATH").unwrap_or_default());
    let status = Command::new("unshare")
        .args(["--net", "--pid", "--mount-proc", "--kill-child"])
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts").join(script))
        .arg(dir.path())
        .args(arguments)
        .env("PATH", path)
        .status();
    let logs = || Command::new("sh").args(["-c", "tail -n 20 *.log"]).current_dir(&dir).status();
    assert!(status.expect("unshare runs").success(), "{:?}", logs());
}

#[test]
fn members_serve_with_held_delayed_and_dropped_packets() {
    let tun = Need::File("/dev/net/tun", "the kernel module tun");
    if require(&[Need::Networks, tun, Need::Program("python3"), Need::Program("haproxy")]) {
        run("member_faults.py", &["2"]);
    }
}

#[test]
fn members_and_nodes_work_after_power_cuts() {
    if require(&[
        Need::Networks,
        Need::LoopDevices,
        Need::Program("python3"),
        Need::Program("mkfs.ext4"),
    ]) {
        run("power_cuts.py", &["1"]);
    }
}

#[test]
fn each_stream_delivers_all_bytes_or_fails_whichever_hop_breaks() {
    if require(&[Need::Networks, Need::Program("python3")]) {
        run("broken_streams.py", &["1"]);
    }
}

#[test]
fn a_toleration_begins_anew_after_each_kind_of_outage_of_the_members() {
    if require(&[Need::Networks, Need::Program("python3")]) {
        run("returning_members.py", &[]);
    }
}

#[test]
fn a_command_that_has_left_something_out_exits_with_6() {
    if require(&[Need::Networks, Need::Program("python3")]) {
        run("incomplete_results.py", &[]);
    }
}

#[test]
fn an_authors_accesses_are_listed_whichever_member_has_served_them() {
    if require(&[Need::Networks, Need::Program("python3"), Need::Program("openssl")]) {
        run("accesses.py", &[]);
    }
}

#[test]
fn one_undo_takes_back_an_assistants_work_and_keeps_a_colleagues() {
    if require(&[Need::Networks, Need::Program("python3")]) {
        run("one_author.py", &[]);
    }
}
