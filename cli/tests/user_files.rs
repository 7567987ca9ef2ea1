//! The real program reads each kind of file in each encoding, and refuses one that is too large.
use crate::fault_scripts::run;
use testing::{Need, require};

fn check(table: &str) {
    if require(&[Need::Networks, Need::Program("python3")]) {
        run("user_files.py", &[table]);
    }
}

#[test]
fn each_kind_of_file_is_read_in_each_encoding() {
    check("encodings");
}

#[test]
fn input_past_a_limit_is_refused_with_little_memory() {
    check("limits");
}

#[test]
fn manifests_come_from_kustomizations_and_a_bad_file_hides_no_other() {
    check("manifests");
}
