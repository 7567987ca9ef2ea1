//! The scripts of CI: the choice of a part, the memory of a failed part, the check that each test
//! has a part, and the lints that run within the build.
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use testing::{Need, require};

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts");

/// A directory with the real script `parts`. The scripts that it calls are those of the test.
struct Project(PathBuf);

impl Project {
    fn new(name: &str) -> Self {
        let project = Self(Path::new(env!("CARGO_TARGET_TMPDIR")).join(name));
        // The first run finds no directory.
        let _ = fs::remove_dir_all(&project.0);
        let scripts = project.0.join("tools/scripts");
        fs::create_dir_all(&scripts).expect("a directory");
        for name in ["parts", "steps.sh"] {
            symlink(Path::new(SCRIPTS).join(name), scripts.join(name)).expect("a link");
        }
        project
    }

    fn write_script(&self, name: &str, code: &str) {
        let path = self.0.join("tools/scripts").join(name);
        fs::write(&path, format!("#!/bin/bash\n{code}\n")).expect("writes");
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("a mode");
    }

    /// Runs a command line. Returns its standard output, or its standard error if it fails.
    fn shell(&self, line: &str) -> Result<String, String> {
        let mut shell = Command::new("bash");
        shell.args(["-ec", line]).current_dir(&self.0).env("SCRIPTS", SCRIPTS);
        // The run of CI that contains this test must not see its failures and times.
        shell.env("XDG_STATE_HOME", &self.0).env("TMPDIR", &self.0).env_remove("RUTTER_TIMES");
        shell.env("GIT_DIR", self.0.join(".git")).env("GIT_CONFIG_GLOBAL", "/dev/null");
        let output = shell.output().expect("bash runs");
        if output.status.success() {
            Ok(String::from_utf8_lossy(&output.stdout).into_owned())
        } else {
            Err(String::from_utf8_lossy(&output.stderr).into_owned())
        }
    }

    fn parts(&self, arguments: &str) -> Result<String, String> {
        self.shell(&format!("tools/scripts/parts {arguments}"))
    }

    /// The date is fixed, so that each run of a test has the same hashes.
    fn commit(&self, message: &str) {
        let line = format!(
            "export GIT_{{AUTHOR,COMMITTER}}_DATE=2027-01-01T00:00:00Z; git init -q
            git -c user.name=a -c user.email=a@example.com commit --allow-empty -m '{message}'"
        );
        self.shell(&line).expect("git commits");
    }
}

#[test]
fn each_commit_chooses_one_part_and_its_message_can_add_others() {
    if !require(&[Need::Program("git")]) {
        return;
    }
    let project = Project::new("chosen-part");
    let mut chosen = BTreeSet::new();
    for _ in 0..48 {
        project.commit("Change");
        let part = project.parts("choose").expect("a part");
        assert_eq!(project.parts("choose").as_ref(), Ok(&part), "the choice is repeatable");
        chosen.insert(part);
    }
    assert_eq!(Vec::from_iter(chosen), Vec::from_iter((1..=8).map(|part| format!("{part}\n"))));

    project.commit("Change\n\nA reason.\nTest-part: 1 2 always\nTest-part: 3 4 5 6 7 8");
    assert_eq!(project.parts("choose").as_deref(), Ok("1\n2\n3\n4\n5\n6\n7\n8\n"));
    project.commit("Change\n\nTest-part: 9");
    assert!(project.parts("choose").expect_err("it is refused").contains("no part '9'"));
}

#[test]
fn a_failed_or_killed_part_is_chosen_until_it_passes() {
    let project = Project::new("failed-part");
    for (tests, suites) in [("false", "true"), ("true", "false"), ("kill -9 $PPID", "true")] {
        project.write_script("test", "true");
        project.write_script("compat", "true");
        project.parts("run 3 always").expect("the part passes");
        assert_eq!(project.parts("choose 1").as_deref(), Ok("1\n"));

        project.write_script("test", &format!("[ $2 != 3 ] || {tests}"));
        project.write_script("compat", &format!("[ $# = 1 ] || {suites}"));
        project.parts("run 3 always").expect_err("the part fails");
        project.parts("run always").expect("another part passes");
        assert_eq!(project.parts("choose 1").as_deref(), Ok("1\n3\n"), "{tests}, {suites}");
    }
}

#[test]
fn a_part_without_suites_runs_none() {
    let project = Project::new("no-suites");
    project.write_script("test", "echo part $2");
    project.write_script("compat", "false");
    assert!(project.parts("run 8").expect("the part passes").contains("\npart 8\n"));
    project.parts("run 8 always").expect_err("the other part has a suite");
}

#[test]
fn a_test_or_a_suite_without_a_part_is_reported() {
    if !require(&[Need::Program("python3")]) {
        return;
    }
    let project = Project::new("no-part");
    let list_suites = "CARGO_TARGET_DIR=$PWD \"$SCRIPTS/compat\" --list";
    // Each group has one test, which has the name of the group.
    let list_tests = |all| format!("if [ $2 = all ]; then printf '%s\\n' {all}; else echo $2; fi");
    project.write_script("compat", list_suites);
    project.write_script("test", &list_tests("default always 1 2 3 4"));
    project.parts("check").expect("each real suite has a part");

    project.write_script("test", &list_tests("default always 1 2 3 4 forgotten"));
    let error = project.parts("check").expect_err("a test has no part");
    assert!(error.contains("tests belong to no part") && error.ends_with("\nforgotten\n"));

    project.write_script("compat", &format!("{list_suites}; echo forgotten"));
    let error = project.parts("check").expect_err("a suite has no part");
    assert!(error.contains("suites belong to no part") && error.ends_with("\nforgotten\n"));
}

#[test]
fn the_build_of_ci_refuses_what_clippy_or_rustdoc_finds() {
    // rustup has the program `clippy-driver` even if Clippy is not installed, so look for the file.
    let project = Project::new("lints");
    let sysroot = project.shell("rustc --print sysroot").expect("rustc runs");
    if !require(&[Need::File(&format!("{}/bin/clippy-driver", sysroot.trim()), "clippy")]) {
        return;
    }
    let manifest = "[workspace]\n[package]\nname = 'a'\nedition = '2024'\n[lib]\npath = 'a.rs'";
    fs::write(project.0.join("Cargo.toml"), manifest).expect("writes");
    let build = "rm -rf built; export RUSTC_WORKSPACE_WRAPPER=$SCRIPTS/rustc-with-lints
        cargo build --offline --lib --tests --target-dir built";

    for (code, finding) in [
        ("/// See [`one`].\npub fn one() -> u8 { 1 }", None),
        ("/// See [`two`].\npub fn one() -> u8 { 1 }", Some("unresolved link to `two`")),
        ("pub fn one() -> u8 { return 1; }", Some("needless_return")),
        ("#[test] fn one() { return; }", Some("needless_return")),
        ("fn one() {}", Some("never used")),
    ] {
        fs::write(project.0.join("a.rs"), code).expect("writes");
        match (project.shell(build), finding) {
            (Ok(_), None) => {}
            (Err(error), Some(finding)) => assert!(error.contains(finding), "{error}"),
            (result, _) => panic!("{code}: {result:?}"),
        }
    }
}

#[test]
fn the_ten_slowest_tests_are_listed_in_order() {
    let project = Project::new("slowest");
    let case = |seconds| format!("<testcase name=\"t\" classname=\"c\" time=\"{seconds}.2\">\n");
    fs::write(project.0.join("report"), (1..=12).map(case).collect::<String>()).expect("writes");

    let listed = project.shell("\"$SCRIPTS/slowest-tests\" report").expect("the script runs");
    let expected: Vec<_> = (3..=12).rev().map(|seconds| format!("{seconds:6} s  c t")).collect();
    assert_eq!(Vec::from_iter(listed.lines()), expected);
}
