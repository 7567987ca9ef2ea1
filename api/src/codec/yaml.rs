//! Converts between YAML and JSON values. Only the first document of a stream is read.
mod decimals;
mod field_lines;
mod lines;

pub use field_lines::FieldLines;
pub use lines::duplicate_lines;

use crate::codec::json;
use crate::status::Status;
use model::json::parsed::Parsed;
use model::json::{depth, memory};
use model::limits::{
    REQUEST_BYTES_MAX, YAML_ALIAS_EVENTS_MAX, YAML_DEPTH_MAX, YAML_EXPANSION_MAX,
    YAML_FILE_ALIAS_EVENTS_MAX, YAML_FILE_NODES_MAX, YAML_NODES_MAX,
};
use serde_json::Value;

/// Why a document cannot be parsed. The message quotes none of its text.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct YamlError {
    pub message: String,
    /// The line in the document, from 1, if the parser names one.
    pub line: Option<usize>,
}

impl YamlError {
    fn new(message: &dyn std::fmt::Display) -> Self {
        Self { message: message.to_string(), line: None }
    }
}

/// Parses a YAML body.
///
/// # Errors
/// 400 if `bytes` are not one YAML document, or nest too deeply.
pub fn parse(bytes: &[u8]) -> Result<Parsed, Status> {
    let bad = |error: &dyn std::fmt::Display| {
        Status::bad_request(format!("error converting YAML to JSON: {error}"))
    };
    if is_like_json(bytes) {
        memory::check(bytes).map_err(|error| bad(&error))?;
    }
    parse_within(bytes, YAML_NODES_MAX, YAML_ALIAS_EVENTS_MAX).map_err(|error| bad(&error))
}

/// Parses one document of a user's own file, which may be much larger than a body.
///
/// # Errors
/// As [`parse`].
pub fn parse_file(text: &str) -> Result<Parsed, YamlError> {
    parse_within(text.as_bytes(), YAML_FILE_NODES_MAX, YAML_FILE_ALIAS_EVENTS_MAX)
}

fn is_like_json(bytes: &[u8]) -> bool {
    bytes.trim_ascii_start().starts_with(b"{")
}

fn parse_within(
    bytes: &[u8],
    nodes_max: usize,
    alias_events_max: usize,
) -> Result<Parsed, YamlError> {
    // Clients often send JSON as YAML, and the JSON parser is ten times faster. Syntax errors
    // still come from the YAML parser.
    if is_like_json(bytes)
        && let Ok(parsed) = json::read(bytes)
        && parsed.duplicates.is_empty()
    {
        return Ok(parsed);
    }

    let text = std::str::from_utf8(bytes).map_err(|error| YamlError::new(&error))?;
    // A file may be larger than a request.
    let expanded_max = REQUEST_BYTES_MAX.clamp(bytes.len(), bytes.len() * YAML_EXPANSION_MAX);
    let options = serde_saphyr::options! {
        duplicate_keys: serde_saphyr::DuplicateKeyPolicy::PassThrough,
        with_snippet: false,
        // Kubernetes reads YAML 1.1, so manifests write the mode of a file as `0644`.
        legacy_octal_numbers: true,
        budget: serde_saphyr::budget! {
            max_nodes: nodes_max,
            max_events: 4 * nodes_max,
            max_depth: YAML_DEPTH_MAX,
            max_documents: 1,
            max_total_scalar_bytes: expanded_max,
        },
        alias_limits: serde_saphyr::alias_limits! {
            max_total_replayed_events: alias_events_max,
        },
    };
    let document = decimals::without_leading_zeros(first_document(text));
    let parsed: Parsed =
        serde_saphyr::from_str_with_options(&document, options).map_err(|error| {
            let line = error.location().and_then(|place| usize::try_from(place.line()).ok());
            if !exceeds_limit(&error) {
                return YamlError { message: describe(&error), line };
            }
            let message = format!(
                "with its aliases expanded, this document may have {expanded_max} bytes of text, \
                 {nodes_max} nodes, {alias_events_max} of them from aliases, and \
                 {YAML_DEPTH_MAX} levels: {error}"
            );
            YamlError { message, line }
        })?;
    if !depth::readable(&parsed.value) {
        return Err(YamlError::new(&"it nests too deeply"));
    }
    Ok(parsed)
}

/// A document may have passwords, so only those messages of the parser are used that quote nothing.
fn describe(error: &serde_saphyr::Error) -> String {
    use serde_saphyr::Error;
    let problem = match error {
        Error::AliasError { error, .. } => return describe(error),
        Error::ExternalMessage { .. }
        | Error::Eof { .. }
        | Error::Unexpected { .. }
        | Error::MultipleDocuments { .. }
        | Error::MergeValueNotMapOrSeqOfMaps { .. }
        | Error::InvalidBinaryBase64 { .. }
        | Error::InvalidScalar { .. }
        | Error::FoldedBlockScalarMustIndentContent { .. }
        | Error::UnknownAnchor { .. } => return error.to_string(),
        Error::NonFiniteFloat { .. } | Error::FloatUnderflow { .. } => {
            "a value without quotes is read as a number that JSON cannot hold"
        }
        _ => "a value has no form in JSON",
    };
    match error.location() {
        Some(place) => format!("{problem} at line {}, column {}", place.line(), place.column()),
        None => problem.into(),
    }
}

fn exceeds_limit(error: &serde_saphyr::Error) -> bool {
    use serde_saphyr::Error;
    match error {
        Error::AliasError { error, .. } => exceeds_limit(error),
        error => matches!(error, Error::Budget { .. } | Error::AliasReplayLimitExceeded { .. }),
    }
}

/// Splits a stream into its documents, which may be empty.
pub fn documents(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let is_mark = |at: &usize| text[at + 3..].chars().next().is_none_or(char::is_whitespace);
        let next = text.match_indices("\n---").map(|(at, _)| at + 1).find(is_mark);
        let document;
        (document, text) = text.split_at(next.unwrap_or(text.len()));
        (!document.is_empty()).then_some(document)
    })
}

/// Returns the first document of a stream. Go's decoder also ignores the others.
fn first_document(text: &str) -> &str {
    let mark = |line: &str, mark: &str| {
        line.strip_prefix(mark).is_some_and(|rest| rest.is_empty() || rest.starts_with([' ', '\t']))
    };
    let mut begun = false;
    let mut at = 0;
    for line in text.split_inclusive('\n') {
        let bare = line.trim_end();
        if begun && (mark(bare, "---") || mark(bare, "...")) {
            return &text[..at];
        }
        begun |= !bare.is_empty() && !bare.starts_with(['#', '%']) && bare != "---";
        at += line.len();
    }
    text
}

/// Encodes a value as YAML.
///
/// # Errors
/// 500 if the value has no YAML form.
pub fn print(value: &Value) -> Result<String, Status> {
    serde_saphyr::to_string(value)
        .map_err(|error| Status::internal(format!("the object has no YAML form: {error}")))
}

#[cfg(test)]
mod tests {
    use super::{parse, print};
    use proptest::prelude::*;
    use serde_json::{Value, json};

    #[test]
    fn a_manifest_is_read() {
        let text = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: y1}\ndata:\n  port: \
            \"80\"\n  on: \"true\"\n  text: |\n    a\n    b\n";
        let value = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "y1"},
            "data": {"port": "80", "on": "true", "text": "a\nb\n"}});
        assert_eq!(parse(text.as_bytes()).expect("YAML").value, value);
        assert_eq!(
            parse(b"spec:\n  replicas: 3\n  cpu: 1.5\n  x: null\n  paused: false\n")
                .expect("YAML")
                .value,
            json!({"spec": {"replicas": 3, "cpu": 1.5, "x": null, "paused": false}})
        );
        assert_eq!(parse(b"a: 1\na: 2\n").expect("YAML").duplicates, ["a"]);
        for many in [
            "a: 1\n---\nb: 2\n",
            "# x\n---\na: 1\n...\n[broken",
            "--- {a: 1}\n--- {b: 2}",
            "\n---\na: 1\r\n---\r\nb: 2",
        ] {
            assert_eq!(parse(many.as_bytes()).expect("YAML").value, json!({"a": 1}), "{many}");
        }
        assert_eq!(
            parse(b"a: |\n  x\n  ---\n  y\n").expect("YAML").value,
            json!({"a": "x\n---\ny\n"})
        );
    }

    /// The right values are those that kubectl 1.35 sends.
    #[test]
    fn numbers_and_booleans_are_those_of_yaml_1_1() {
        let text = "[0644, -0644, 0o644, 00, 0x1F, 0b101, 1_000, '0644', 1:30, y, No, on, 0.0.0.0]";
        let right =
            json!([420, -420, 420, 0, 31, 5, 1000, "0644", "1:30", true, false, true, "0.0.0.0"]);
        assert_eq!(parse(text.as_bytes()).expect("YAML").value, right);
    }

    #[test]
    fn a_number_with_a_leading_zero_that_cannot_be_octal_is_decimal() {
        assert_eq!(parse(b"089").expect("YAML").value, json!(89));
        let text = "\u{feff}é: [08, -009, +0_8, &n 019, *n, '08', !!str 08, 08a, a 08] # 08\n\
            block: |\n  08\n\
            last: 09";
        let right = json!({
            "é": [8, -9, 8, 19, 19, "08", "08", "08a", "a 08"], "block": "08\n", "last": 9,
        });
        assert_eq!(parse(text.as_bytes()).expect("YAML").value, right);
        assert_eq!(super::parse_file("a: 08\nb: c: 08").expect_err("two keys").line, Some(2));
    }

    #[test]
    fn bad_yaml_is_a_bad_request() {
        let bomb = "a: &a [x,x,x,x,x,x,x,x,x,x]\nb: &b [*a,*a,*a,*a,*a,*a,*a,*a,*a,*a]\nc: &c \
            [*b,*b,*b,*b,*b,*b,*b,*b,*b,*b]\n\
                    d: &d [*c,*c,*c,*c,*c,*c,*c,*c,*c,*c]\ne: &e [*d,*d,*d,*d,*d,*d,*d,*d,*d,*d]\n\
                    f: &f [*e,*e,*e,*e,*e,*e,*e,*e,*e,*e]\n\
                    g: &g [*f,*f,*f,*f,*f,*f,*f,*f,*f,*f]\n";
        let nine = ["*a"; 9].join(",");
        let many: String = (0..1_300).map(|at| format!("m{at}: [{nine}]\n")).collect();
        let aliases = format!("a: &a x\n{many}");
        for text in ["a: [", "a: b: c", bomb, &aliases] {
            assert_eq!(parse(text.as_bytes()).expect_err(text).code, 400);
        }
        assert!(parse(&[0xff, 0xfe, 0x00]).is_err());
        assert!(parse("[".repeat(2_000).as_bytes()).is_err());
    }

    fn values() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            "[ -~\n]{0,12}".prop_map(Value::from),
            prop_oneof!["yes", "1", "null", "~", "0x1f", "0644", "1e3", "- a", "a: b"]
                .prop_map(Value::from)
        ];
        leaf.prop_recursive(3, 24, 4, |inner| {
            prop_oneof![
                proptest::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
                proptest::collection::btree_map("[a-z.$]{1,6}", inner, 0..4)
                    .prop_map(|fields| Value::Object(fields.into_iter().collect())),
            ]
        })
    }

    proptest! {
        #[test]
        fn printed_yaml_round_trips(value in values()) {
            let text = print(&value).expect("a value");
            prop_assert_eq!(parse(text.as_bytes()).expect("our own YAML").value, value, "{}", text);
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..80)) {
            let _ = parse(&bytes);
        }
    }

    #[test]
    fn the_refusal_of_an_expansion_names_the_limit() {
        let text = format!("[&a {}{}]", "a".repeat(500_000), ", *a".repeat(8));
        let message = parse(text.as_bytes()).map(drop).expect_err("too large").message.clone();
        assert!(message.contains("may have 3145728 bytes"), "{message}");
    }
}
