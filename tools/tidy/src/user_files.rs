//! A file that a user supplies may have a byte order mark, be UTF-16, or never end. `rt::input`
//! handles that, and `std::fs` does not.
use crate::repository::{assert_none, code_lines};

/// The code that opens the paths of flags and settings. The rest of node/linux reads the files of
/// the kernel and of the agent.
const CRATES: [&str; 7] =
    ["cli", "cloud", "control", "lib/client", "lib/https", "lib/recorder", "lib/testbed"];

/// The files that read only what Rutter, a child process or the system has written.
const ALLOWED: [&str; 14] = [
    "cli/src/child.rs",
    "cli/src/commands/backup/staging.rs",
    "cli/src/commands/cloud/agents.rs",
    "cli/src/commands/clusters.rs",
    "cli/src/commands/console.rs",
    "cli/src/commands/record.rs",
    "cli/src/commands/up/",
    "cli/src/local_time.rs",
    "cli/src/named.rs",
    "cli/src/os/linux/volume_files.rs",
    "cloud/src/local/state.rs",
    "control/src/directory.rs",
    "lib/testbed/src/races/trial.rs",
    "lib/testbed/src/supervisor/subreaper.rs",
];

#[test]
fn the_files_of_users_are_read_within_a_limit_and_in_any_encoding() {
    let reads_directly =
        |line: &str| line.contains("fs::read(") || line.contains("read_to_string(");
    let mut found = code_lines(&CRATES, reads_directly);
    found.retain(|location| !ALLOWED.iter().any(|allowed| location.starts_with(allowed)));
    assert_none(&found, "use rt::input");
}
