//! A pod or an image decides how deep its directories are, so the agent never recurses into them.
use crate::read;
use crate::repository::{assert_none, production_sources, relative};

/// The ingress proxy is exempt: it runs in a pod, and removes only its own files.
const CRATES: [&str; 2] = ["node", "node/linux"];

#[test]
fn the_agent_removes_no_directory_recursively() {
    let mut found = Vec::new();
    for path in CRATES.iter().flat_map(|folder| production_sources(folder)) {
        for (number, line) in (1..).zip(read(&path).lines()) {
            if line.contains("remove_dir_all") {
                found.push(format!("{}:{number}", relative(&path)));
            }
        }
    }
    assert_none(&found, "remove_dir_all overflows the stack in a deep tree; use tree::remove");
}
