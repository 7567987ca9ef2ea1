//! Foreign text never becomes part of a command that Rutter prints. The script has the details.
use crate::cluster::rutter;
use std::process::Command;
use testing::{Need, require};

#[test]
fn printed_commands_pass_hostile_text_as_data_in_each_shell() {
    if !require(&[Need::Program("python3"), Need::Program("zsh")]) {
        return;
    }
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scripts/pasted_commands.py");
    let status = Command::new("python3").args(["-B", script]).arg(rutter()).status();
    assert!(status.expect("python3 runs").success(), "the output names the commands");
}
