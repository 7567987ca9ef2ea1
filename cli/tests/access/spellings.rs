//! No spelling of a request reaches a handler that its usual spelling is denied. The requests come
//! from `tools/testing/spellings.py`, because `make compat` sends the same ones to kube-apiserver.
use super::Member;
use std::process::Command;
use testing::{Need, require};

#[test]
fn no_spelling_reaches_a_handler_that_the_usual_spelling_is_denied() {
    if !require(&[Need::Program("python3")]) {
        return;
    }
    let member = Member::found(&[]);
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../tools/testing/spellings.py");
    let kubeconfig = member.machines.config(member.name);
    let status = Command::new("python3").args(["-B", script]).arg(kubeconfig).status();
    assert!(status.expect("python3 runs").success(), "the output names the requests");
}
