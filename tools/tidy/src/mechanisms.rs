//! Mechanisms that are easy to write again have one place.
use crate::repository::{assert_none, code_lines, crate_folders};

/// The place of each mechanism, and texts that only an implementation of it contains.
const MECHANISMS: [(&str, &[&str]); 7] = [
    ("api/src/format/shell.rs", &[r#", r"'\''")"#, r#", "'\\''")"#]),
    ("lib/https/src/connection.rs", &["::handshake(", ".handshake(TokioIo", "SendRequest"]),
    ("lib/https/src/spdy.rs", &["SYN_STREAM"]),
    ("lib/grpc/", &["application/grpc", "grpc-status", "#[prost(string"]),
    ("lib/rt/src/monitor/", &["# TYPE "]),
    ("lib/rt/src/print.rs", &["macro_rules! println", "macro_rules! eprintln"]),
    (
        "api/src/unstructured.rs",
        &[
            "Value, field: &str) -> &'a [Value]",
            "Value) -> &[Value]",
            "fn text<'a>(value: &'a Value",
            "fn text(value: &Value) -> &str",
        ],
    ),
];

#[test]
fn each_mechanism_has_one_place() {
    let folders = crate_folders();
    let folders: Vec<&str> = folders.iter().map(String::as_str).collect();
    for (place, texts) in MECHANISMS {
        let mut found = code_lines(&folders, |line| texts.iter().any(|text| line.contains(text)));
        found.retain(|location| !location.starts_with(place));
        assert_none(&found, &format!("use {place}"));
    }
}
