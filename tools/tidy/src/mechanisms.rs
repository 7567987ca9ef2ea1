//! Mechanisms that are easy to write again have one place.
use crate::repository::{assert_none, code_lines, crate_folders};
use crate::{read, root};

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

/// CI builds lib/model with its feature `testing`, so only a release build would find such a call.
#[test]
fn production_code_does_not_use_the_feature_testing_of_the_model() {
    let gates = code_lines(&["lib/model"], |line| line.contains(r#"feature = "testing""#));
    assert_eq!(gates.len(), 8, "add each new item of the feature to this test: {gates:?}");

    let folders = crate_folders();
    let folders: Vec<&str> = folders.iter().map(String::as_str).collect();
    let mut found = code_lines(&folders, |line| line.contains("encode_version_1"));
    found.retain(|location| !location.starts_with("lib/model/src/record"));
    assert_none(&found, "only tests may call this function");

    let mut found = code_lines(&folders, |line| line.contains("ExpectedMarks"));
    found.retain(|location| !location.starts_with("lib/model/src/marks.rs"));
    assert_none(&found, "only tests may expect marks");
}

/// The simulator's report must not name a test that has moved or no longer expects its mark.
#[test]
fn each_tested_mark_is_named_by_its_test() {
    let list = read(&root().join("simulation/tested-marks.txt"));
    for line in list.lines().filter(|line| !line.starts_with('#')) {
        let (mark, file) = line.split_once(' ').expect("a line has a mark and a file");
        let text = read(&root().join(file));
        // A file of production code has the mark itself before its tests.
        let tests =
            if file.contains("tests") { Some(&*text) } else { text.split("mod tests {").nth(1) };
        assert!(
            tests.is_some_and(|tests| tests.contains(&format!("\"{mark}\""))),
            "no test in {file} expects {mark}: correct simulation/tested-marks.txt"
        );
    }
}
