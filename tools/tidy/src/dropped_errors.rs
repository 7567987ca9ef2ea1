//! Production code drops no error without a reason. Clippy finds `let _ =` and `.ok();`, because it
//! knows the types. This module keeps those lints on, and finds the forms that they miss.
use crate::repository::{assert_none, crate_folders, production_sources, relative};
use crate::tokens::{Token, tokens};
use crate::{read, root};

/// The lints of a workspace also apply to tests, so each crate turns these on itself.
const LINTS: &str =
    "#![cfg_attr(not(test), warn(clippy::let_underscore_must_use, clippy::unused_result_ok))]";

#[test]
fn each_production_crate_has_the_lints_for_dropped_errors() {
    let mut found = Vec::new();
    for folder in production_crates() {
        for name in ["src/lib.rs", "src/main.rs", "lib.rs"] {
            let path = root().join(&folder).join(name);
            if path.exists() && !read(&path).contains(LINTS) {
                found.push(relative(&path));
            }
        }
    }
    assert_none(&found, &format!("add the line {LINTS}"));
}

#[test]
fn no_error_is_skipped_or_ends_a_loop_without_a_reason() {
    let mut found = Vec::new();
    for path in production_crates().iter().flat_map(|folder| production_sources(folder)) {
        let lines = unexplained_lines(&read(&path));
        found.extend(lines.iter().map(|line| format!("{}:{line}", relative(&path))));
    }
    assert_none(
        &found,
        "handle the error, use `rt::IgnoreError`, or say in a comment above the statement why the \
         error does not matter",
    );
}

#[test]
fn dropped_errors_are_found_unless_a_comment_explains_them() {
    for (code, expected) in [
        ("while let Ok(line) = read() {}", 1),
        ("while let Some(Ok(line)) = lines.next() {}", 1),
        ("while send().is_ok() {}", 1),
        ("while matches!(read(), Ok(1..)) {}", 1),
        ("match x { 1 => _ = write(), }", 1),
        ("drop(file.sync_all());", 1),
        ("drop(task.await);", 1),
        ("lines.map_while(Result::ok);", 1),
        ("texts.filter_map(|text| text.parse().ok());", 1),
        ("for entry in read_dir(path)?.flatten() {}", 1),
        ("// Another statement.\nf();\nwhile let Ok(line) = read() {}", 1),
        ("// The only error is an empty queue.\nwhile let Ok(item) = queue.try_recv() {}", 0),
        ("// Other files have other names.\nlet ids = names\n.filter_map(Result::ok);", 0),
        ("while let Some(line) = read()? { if line.is_ok() {} }", 0),
        ("drop(guard); drop((a, b)); let _ = &moved; options.flatten();", 0),
    ] {
        assert_eq!(unexplained_lines(&format!("{{\n{code}\n}}")).len(), expected, "{code}");
    }
}

fn production_crates() -> Vec<String> {
    let mut folders = crate_folders();
    folders.retain(|folder| folder != "simulation" && !folder.starts_with("tools/"));
    folders
}

/// The lines that may drop an error, and whose statement has no comment above or within it.
fn unexplained_lines(code: &str) -> Vec<usize> {
    let tokens = tokens(code);
    let lines: Vec<&str> = code.lines().collect();
    let mut found = Vec::new();
    for at in (1..tokens.len()).filter(|at| drops_error(&tokens, *at)) {
        // Lines count from 1, so this range begins with the line above the statement.
        let above = tokens[statement_start(&tokens, at)].line.saturating_sub(2);
        let statement = &lines[above..tokens[at].line];
        if !statement.iter().any(|line| line.trim_start().starts_with("// ")) {
            found.push(tokens[at].line);
        }
    }
    found
}

/// Whether one of the forms that can drop an error begins with the token `at`.
fn drops_error(tokens: &[Token], at: usize) -> bool {
    let text = |at: usize| tokens.get(at).map_or("", |token| token.text.as_str());
    match text(at) {
        "_" => text(at + 1) == "=" && !matches!(text(at - 1), "let" | "const" | ":"),
        "while" => {
            let mut condition = tokens[at..].iter().take_while(|token| token.text != "{");
            condition.any(|token| matches!(token.text.as_str(), "Ok" | "is_ok" | "is_ok_and"))
        }
        // The argument is the result of a call, and not a variable or a tuple of variables.
        "drop" if text(at + 1) == "(" && text(at + 2) != "(" => {
            matches!(text(tokens[at + 1].end - 1), ")" | "await")
        }
        "filter_map" | "flat_map" | "map_while" if text(at + 1) == "(" => {
            (at..tokens[at + 1].end).any(|argument| text(argument) == "ok")
        }
        "flatten" => (statement_start(tokens, at)..at).any(|before| text(before) == "read_dir"),
        _ => false,
    }
}

fn statement_start(tokens: &[Token], at: usize) -> usize {
    let is_boundary = |token: &Token| matches!(token.text.as_str(), ";" | "{" | "}");
    tokens[..at].iter().rposition(is_boundary).map_or(0, |boundary| boundary + 1)
}
