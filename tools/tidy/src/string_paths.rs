//! Counts the places that name a field of a JSON value by a string, which the compiler cannot
//! check. Such code should use a typed view (`api/src/typed.rs`).
//!
//! A literal that builds a new value (`json!`) is not counted, and neither is a struct that serde
//! decodes.
use crate::repository::{crate_folders, production_sources, relative};
use crate::tokens::{Token, tokens};
use crate::{read, root};
use std::collections::BTreeSet;

/// Most remaining paths read JSON that has no view, such as OCI and CNI documents.
const STRING_PATHS_MAX: usize = 150;
const CRATES: [&str; 4] = ["controllers", "control", "node", "scheduler"];

#[test]
fn fields_are_read_through_typed_views() {
    let fields = field_names();
    let mut folders = crate_folders();
    folders.retain(|folder| CRATES.iter().any(|name| folder.split('/').next() == Some(name)));

    let mut found = Vec::new();
    for path in folders.iter().flat_map(|folder| production_sources(folder)) {
        for token in string_paths(&tokens(&read(&path)), &fields) {
            found.push(format!("{}:{}: {}", relative(&path), token.line, token.text));
        }
    }

    println!("{}\n{} string paths", found.join("\n"), found.len());
    assert!(found.len() <= STRING_PATHS_MAX, "use a typed view: at most {STRING_PATHS_MAX} paths");
}

#[test]
fn each_form_of_a_string_path_counts_once() {
    let fields = field_names();
    for (code, expected) in [
        (r#"pod["status"]["phase"]"#, 1),
        (r#"config["ociVersion"]"#, 1),
        (r#"list(pod)[0]["name"]"#, 1),
        (r#"text(&value, "/spec/podManagementPolicy")"#, 1),
        (r#"at(&value, &format!("/metadata/{field}"))"#, 1),
        (r#"set(&mut pod, &["metadata", "name"], name)"#, 1),
        (r#"pod.get("spec")"#, 1),
        (r#"text(container, "imagePullPolicy")"#, 1),
        (r#"pod.status().phase()"#, 0),
        (r#"json!({"metadata": {"name": name}})"#, 0),
        (r#"Path::new("/sys/fs/cgroup")"#, 0),
        (r#"for verb in ["get", "list"] {}"#, 0),
    ] {
        assert_eq!(string_paths(&tokens(code), &fields).len(), expected, "{code}");
    }
}

/// The JSON names of the fields of all built-in kinds.
fn field_names() -> BTreeSet<String> {
    let table = read(&root().join("api/data/fields.txt"));
    table.lines().filter_map(|line| Some(line.split('\t').nth(2)?.to_owned())).collect()
}

/// Returns the first literal of each path.
fn string_paths<'a>(tokens: &'a [Token], fields: &BTreeSet<String>) -> Vec<&'a Token> {
    let text = |at: usize, offset: isize| {
        at.checked_add_signed(offset).and_then(|at| tokens.get(at)).map_or("", |token| &token.text)
    };
    let is_path = |at: &usize| {
        let at = *at;
        let Some(literal) = text(at, 0).strip_prefix('"').and_then(|rest| rest.strip_suffix('"'))
        else {
            return false;
        };
        if let Some(pointer) = literal.strip_prefix('/') {
            return pointer.split('/').next().is_some_and(|first| fields.contains(first));
        }
        if text(at, -1) == "[" {
            let before = text(at, -2);
            let continues_a_path = before == "]" && text(at, -3).starts_with('"');
            let follows_a_value = !matches!(before, "in" | "mut" | "return")
                && before.ends_with(|last: char| last.is_alphanumeric() || "_)]?".contains(last));
            return !continues_a_path && (follows_a_value || fields.contains(literal));
        }
        // An argument of a function, such as `get("spec")`. The parentheses of a macro follow a
        // `!`.
        let function =
            tokens[at].parent.filter(|open| text(*open, 0) == "(").map(|open| text(open, -1));
        let reads_a_field = |name| {
            matches!(name, "get" | "get_mut" | "remove" | "entry" | "insert" | "contains_key")
                && text(at, -1) == "("
                || matches!(name, "text" | "number" | "flag" | "items" | "field")
                || name.starts_with(char::is_alphabetic) && literal.contains(char::is_uppercase)
        };
        fields.contains(literal) && function.is_some_and(reads_a_field)
    };
    (0..tokens.len()).filter(is_path).map(|at| &tokens[at]).collect()
}
