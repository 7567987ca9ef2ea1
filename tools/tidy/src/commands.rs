//! A printed command gets its values through `api::format::shell`, and not through `format!`.
use crate::read;
use crate::repository::{assert_none, code_of, crate_folders, production_sources, relative};

const PROGRAMS: [&str; 3] = ["rutter ", "kubectl ", "helm "];
/// The files whose commands have only values that no tenant and no recorded cluster can choose.
const EXEMPT: [&str; 9] = [
    // Names of members and of joining nodes, which `pki::subject` has checked.
    "control/src/error.rs",
    "control/src/join_tokens.rs",
    "control/src/link_server.rs",
    "control/src/operator/health.rs",
    // The role of a token.
    "lib/link/src/join.rs",
    // Seeds.
    "simulation/src/report/text.rs",
    // Texts of several lines. Each of their values is quoted first.
    "cli/src/commands/member.rs",
    "cli/src/commands/simulate.rs",
    "cli/src/commands/up.rs",
];

#[test]
fn no_value_is_formatted_into_a_command() {
    let mut found = Vec::new();
    for path in crate_folders().iter().flat_map(|folder| production_sources(folder)) {
        let name = relative(&path);
        if !EXEMPT.contains(&name.as_str()) && !name.starts_with("tools/") {
            let commands = formatted_commands(&code_of(&read(&path)));
            found.extend(commands.iter().map(|command| format!("{name}: {command}")));
        }
    }
    assert_none(&found, "build the command with api::format::shell::Command");
}

#[test]
fn formatted_commands_are_found_but_not_sentences() {
    for (code, expected) in [
        (r#"format!("see `rutter why {name}`")"#, 1),
        ("format!(\"see `kubectl describe \\\n    node {}`\")", 1),
        (r#"format!("  rutter why {}", name)"#, 1),
        (r#"format!("See all: rutter log --dir {}", dir)"#, 1),
        (r#"format!("`rutter log` lists {name}")"#, 0),
        (r#"format!("cannot find the rutter executable: {error}")"#, 0),
        (r#"if line.starts_with("rutter undo") { f(); }"#, 0),
    ] {
        assert_eq!(formatted_commands(code).len(), expected, "{code}");
    }
}

/// The commands in the strings of `code` that have a placeholder.
fn formatted_commands(code: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (at, _) in PROGRAMS.iter().flat_map(|program| code.match_indices(program)) {
        let command = code[at..].split(['`', '"']).next().unwrap_or_default();
        let begins_command = code[..at].trim_end_matches(' ').ends_with(['`', '"', ':']);
        // `rutter {version}` begins a sentence.
        let has_verb = command.split(' ').nth(1).is_some_and(|verb| !verb.starts_with('{'));
        if begins_command && has_verb && command.contains('{') {
            found.push(command.to_owned());
        }
    }
    found
}
