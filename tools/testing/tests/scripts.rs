//! The Makefile says what a machine lacks, and CI refuses a skip that is not listed.
use std::assert_matches;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

fn empty_dir(name: &str) -> PathBuf {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    // The first run finds no directory.
    let _ = fs::remove_dir_all(&dir);
    fs::create_dir_all(&dir).expect("a directory");
    dir
}

/// A directory for `PATH` that has no compiler and no apt, and pretends this system and Rust.
fn machine(system: &str, rust: &str) -> PathBuf {
    let dir = empty_dir(&format!("{system}-{rust}"));
    let link = "for name in make sed sort cut id grep expand; do ln -s $(command -v $name) .; done";
    assert!(
        Command::new("sh").args(["-ec", link]).current_dir(&dir).status().expect("runs").success()
    );
    for (name, answer) in [("uname", system), ("rustc", &format!("rustc {rust}")), ("cargo", "")] {
        fs::write(dir.join(name), format!("#!/bin/sh\necho {answer}\n")).expect("writes");
        fs::set_permissions(dir.join(name), fs::Permissions::from_mode(0o755)).expect("a mode");
    }
    dir
}

/// Data, build output and installation are all in `machine`, so no target can remove real ones.
fn make(machine: &Path, target: &str) -> Output {
    let variables = ["PATH", "HOME", "RUTTER_DIR", "PREFIX"].map(|name| (name, machine));
    let mut make = Command::new(machine.join("make"));
    make.arg(target).env_clear().envs(variables).current_dir(ROOT).output().expect("make runs")
}

#[test]
fn each_target_says_in_one_line_what_the_machine_lacks() {
    for (machine, expected, unaffected) in [
        (machine("Darwin", "1.999.0"), "needs Linux, and this is Darwin", &["help"][..]),
        (machine("Linux", "1.63.0"), "or later, and this is 1.63.0", &["help", "uninstall"]),
        (machine("Linux", "1.999.0"), "there is no apt here", &["help", "uninstall", "clean"]),
    ] {
        let help = String::from_utf8(make(&machine, "help").stdout).expect("text");
        let targets: Vec<_> =
            help.lines().filter_map(|line| line.split_whitespace().nth(1)).collect();
        assert!(targets.contains(&"up") && targets.contains(&"dist"), "{help}");

        for target in targets.into_iter().filter(|target| !unaffected.contains(target)) {
            let output = make(&machine, target);
            let printed = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
            let own: Vec<_> = printed.lines().filter(|line| !line.starts_with("make: ")).collect();
            assert!(!output.status.success(), "{target}");
            assert_matches!(own[..], [line] if line.contains(expected), "{target}: {printed}");
        }
    }
}

#[test]
fn only_the_listed_skips_are_allowed() {
    const SKIP: &str = "node second: the test needs root";
    let dir = empty_dir("skips");
    let report = "<testcase name=\"first\" classname=\"node\">\n</testcase>\n\
        <testcase name=\"second\" classname=\"node\">\n<system-err>\n\
        SKIPPED: the test needs root\n";
    fs::write(dir.join("report"), report).expect("writes");
    fs::write(dir.join("same"), format!("# A reason.\n\n{SKIP}\n")).expect("writes");
    fs::write(dir.join("other"), "\nnode second: the test needs runc\n").expect("writes");

    for (list, passes) in [("", true), ("same", true), ("other", false), ("absent", false)] {
        let mut script = Command::new(format!("{ROOT}/tools/scripts/skipped-tests"));
        let output = script.arg("report").env("ALLOWED_SKIPS", list).current_dir(&dir).output();
        let output = output.expect("the script runs");
        assert_eq!(output.status.success(), passes, "{list}");
        assert!(output.stdout.ends_with(format!("  {SKIP}\n").as_bytes()), "{output:?}");
    }
}
