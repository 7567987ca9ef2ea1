//! Runs the generated test of undo and restore in `scripts/repairs/`, on a cluster with the real
//! controllers and hollow nodes. That script says how to run further seeds.
use crate::cluster::{any_kubectl, rutter};
use std::path::Path;
use std::process::Command;
use testing::{Need, require};

#[test]
fn a_random_repair_changes_only_what_it_previews_and_brings_back_the_earlier_state() {
    run(&["1", "2"]);
}

#[test]
fn printed_repairs_do_the_same_and_stop_at_a_colleagues_change() {
    run(&["--printed", "1"]);
}

fn run(arguments: &[&str]) {
    if !require(&[Need::Program("python3")]) {
        return;
    }
    let dir = tempfile::tempdir().expect("a directory");
    if Path::new(&any_kubectl()).is_absolute() {
        std::os::unix::fs::symlink(any_kubectl(), dir.path().join("kubectl")).expect("links");
    }
    let path = format!("{}:{}", dir.path().display(), std::env::var("PATH").unwrap_or_default());
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scripts/repairs/generated.py");
    let status = Command::new(rutter())
        .args(["test", "run", "--", "python3", "-B", script])
        .arg(rutter())
        .args(arguments)
        .current_dir(&dir)
        .env("PATH", path)
        .status();
    assert!(status.expect("rutter starts").success(), "the output has the story of the seed");
}
