//! No credential reaches an error, a log, an Event, the audit file, a mirror or git.
use crate::cluster::{rutter, text};
use crate::fault_scripts::run;
use std::path::Path;
use std::process::Command;
use testing::{Need, require};

#[test]
fn no_output_repeats_a_credential_and_no_mirror_gets_a_pods_password() {
    if require(&[Need::Containers, Need::Program("python3"), Need::Program("openssl")]) {
        run("marked_credentials.py", &[]);
    }
}

#[test]
fn git_ignores_the_keys_of_a_local_cluster_and_no_file_of_the_user() {
    if !require(&[Need::Program("git")]) {
        return;
    }
    let project = tempfile::tempdir().expect("a directory");
    let run = |program: &Path, arguments: &[&str]| {
        Command::new(program).args(arguments).current_dir(&project).output().expect("it runs")
    };
    let is_ignored = |path| run("git".as_ref(), &["check-ignore", path]).status.success();
    assert!(run("git".as_ref(), &["init"]).status.success());

    // The directory is prepared before the port is found to be in use.
    let listener = std::net::TcpListener::bind("127.0.0.1:27311").expect("a port");
    let port = listener.local_addr().expect("an address").port().to_string();
    for dir in [".rutter", "."] {
        let output = run(&rutter(), &["up", "--nodes", "0", "--dir", dir, "--api-port", &port]);
        assert!(text(&output.stderr).contains("is not free"), "{output:?}");
    }
    for path in [".rutter/m1.log", ".rutter/kubeconfig", "kubeconfig", "members/m1/authority.key"] {
        assert!(is_ignored(path), "{path}");
    }
    assert!(!is_ignored("main.go"));
}
