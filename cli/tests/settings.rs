//! Runs the scripts that start real clusters from a configuration file.
use crate::fault_scripts::run;
use testing::{Need, require};

#[test]
fn each_setting_of_the_file_takes_effect() {
    if require(&[Need::Containers, Need::Busybox, Need::Program("python3")]) {
        run("settings.py", &[]);
    }
}

#[test]
fn a_node_pulls_from_real_registries_with_its_own_credentials_and_certificates() {
    let programs = ["python3", "openssl", "curl", "docker-registry"].map(Need::Program);
    if require(&[Need::Containers, Need::Busybox]) && require(&programs) {
        run("registries.py", &[]);
    }
}

#[test]
fn a_release_gives_each_pod_a_small_shim() {
    if require(&[Need::Containers, Need::Program("python3"), Need::Program("objcopy")]) {
        run("small_shim.py", &[]);
    }
}
