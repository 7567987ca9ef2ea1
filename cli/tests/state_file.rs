//! A real node restarts and reboots without a member, and has no Secret on its disk.
use crate::fault_scripts::run;
use testing::{Need, require};

fn check(runtime: &str) {
    if require(&[Need::Containers, Need::Program("python3"), Need::Program("setpriv")]) {
        run("state_file.py", &[runtime]);
    }
}

#[test]
fn a_node_saves_no_secret_and_starts_no_deleted_pod_of_a_stateful_set() {
    check("oci");
}

#[test]
fn a_node_that_may_not_mount_saves_no_secret_either() {
    check("process");
}
