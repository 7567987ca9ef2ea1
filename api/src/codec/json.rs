//! Parses JSON bodies, with limits on depth and memory, and detection of duplicate fields.
mod invalid_unicode;

use crate::status::Status;
use model::json::parsed::Parsed;
use model::json::{memory, parse_nested};
use model::limits::STRICT_ERRORS_MAX;

/// Parses a JSON body.
///
/// # Errors
/// 400 if `bytes` are not one JSON value, nest too deeply, or have too many values.
pub fn parse(bytes: &[u8]) -> Result<Parsed, Status> {
    read(bytes).map_err(|why| {
        Status::bad_request(format!("couldn't get version/kind; json parse error: {why}"))
    })
}

/// Like [`parse`]. Invalid Unicode becomes U+FFFD, as in Go.
///
/// # Errors
/// The syntax error with its line and column, or the limit that the values exceed. The message
/// quotes nothing of `bytes`.
pub fn read(bytes: &[u8]) -> Result<Parsed, String> {
    memory::check(bytes).map_err(|error| error.to_string())?;

    read_unmeasured(bytes).map_err(|error| {
        // This is the text of Go's decoder, by which users search for an empty or a cut body.
        if error.is_eof() { "unexpected end of JSON input".to_owned() } else { error.to_string() }
    })
}

/// Like [`read`], for a caller that has a limit on memory of its own.
pub(super) fn read_unmeasured(bytes: &[u8]) -> Result<Parsed, serde_json::Error> {
    parse_nested(&invalid_unicode::replace(bytes))
}

/// Sorts strict decoding errors (`unknown field "…"`, `duplicate field "…"`) by position in the
/// document, as Kubernetes does, and truncates them to the limit. If the body is not JSON, the
/// order is unchanged.
#[must_use]
pub fn in_document_order(bytes: &[u8], mut errors: Vec<String>) -> Vec<String> {
    if errors.len() < 2 {
        return errors;
    }
    let paths: Vec<String> = errors.iter().map(|message| quoted_path(message).to_owned()).collect();
    let mut positions = positions::FieldPositions::of(&paths);
    let mut deserializer = serde_json::Deserializer::from_slice(bytes);
    if serde::de::DeserializeSeed::deserialize(&mut positions, &mut deserializer).is_ok() {
        // The second occurrence is the duplicate.
        errors.sort_by_cached_key(|message| {
            positions.nth(quoted_path(message), usize::from(message.starts_with("duplicate")))
        });
    }
    errors.truncate(STRICT_ERRORS_MAX);
    errors
}

fn quoted_path(message: &str) -> &str {
    message.split_once('"').map_or("", |(_, rest)| rest.trim_end_matches('"'))
}

mod positions {
    use model::limits::FIELD_PATH_BYTES_MAX;
    use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
    use std::collections::{BTreeMap, BTreeSet};
    use std::fmt::{self, Write as _};

    /// Finds the positions of some field paths in a document.
    pub(super) struct FieldPositions<'p> {
        /// The path of the current value.
        path: String,
        /// The number of fields read so far.
        count: usize,
        lengths: BTreeSet<usize>,
        /// The first two positions of each path.
        found: BTreeMap<&'p str, Vec<usize>>,
    }

    impl<'p> FieldPositions<'p> {
        pub(super) fn of(wanted: &'p [String]) -> Self {
            let lengths = wanted.iter().map(String::len).collect();
            let found = wanted.iter().map(|path| (path.as_str(), Vec::new())).collect();
            Self { path: String::new(), count: 0, lengths, found }
        }

        /// Returns the position of `path` after skipping `skip` occurrences, or `usize::MAX` if
        /// there is none.
        pub(super) fn nth(&self, path: &str, skip: usize) -> usize {
            self.found
                .get(path)
                .and_then(|positions| positions.get(skip))
                .copied()
                .unwrap_or(usize::MAX)
        }

        fn note(&mut self) {
            self.count += 1;
            if self.lengths.contains(&self.path.len())
                && let Some(positions) = self.found.get_mut(self.path.as_str())
                && positions.len() < 2
            {
                positions.push(self.count);
            }
        }
    }

    impl<'de> DeserializeSeed<'de> for &mut FieldPositions<'_> {
        type Value = ();

        fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
            deserializer.deserialize_any(self)
        }
    }

    impl<'de> Visitor<'de> for &mut FieldPositions<'_> {
        type Value = ();

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a JSON value")
        }

        fn visit_bool<E>(self, _: bool) -> Result<(), E> {
            Ok(())
        }

        fn visit_i64<E>(self, _: i64) -> Result<(), E> {
            Ok(())
        }

        fn visit_u64<E>(self, _: u64) -> Result<(), E> {
            Ok(())
        }

        fn visit_f64<E>(self, _: f64) -> Result<(), E> {
            Ok(())
        }

        fn visit_str<E>(self, _: &str) -> Result<(), E> {
            Ok(())
        }

        fn visit_unit<E>(self) -> Result<(), E> {
            Ok(())
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
            let length = self.path.len();
            let mut at = 0_usize;
            loop {
                write!(self.path, "[{at}]").expect("a String accepts every write");
                let item = list.next_element_seed(&mut *self)?;
                self.path.truncate(length);
                if item.is_none() {
                    return Ok(());
                }
                at += 1;
            }
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
            let length = self.path.len();
            while let Some(name) = map.next_key::<String>()? {
                if length > 0 {
                    self.path.push('.');
                }
                self.path.push_str(&name);
                self.note();
                if self.path.len() > FIELD_PATH_BYTES_MAX {
                    map.next_value::<IgnoredAny>()?;
                } else {
                    map.next_value_seed(&mut *self)?;
                }
                self.path.truncate(length);
            }
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{in_document_order, parse};
    use model::limits::JSON_DEPTH_MAX;
    use proptest::prelude::*;
    use serde_json::Value;
    use serde_json::json;

    #[test]
    fn duplicate_fields_are_reported_and_the_last_wins() {
        let parsed = parse(br#"{"a":{"b":1,"b":2,"l":[{"x":1},{"x":1,"x":null}]},"a2":1,"a2":3}"#)
            .expect("JSON");
        assert_eq!(parsed.value, json!({"a": {"b": 2, "l": [{"x": 1}, {"x": null}]}, "a2": 3}));
        assert_eq!(parsed.duplicates, ["a.b", "a.l[1].x", "a2"]);
    }

    #[test]
    fn warnings_are_in_document_order() {
        let body =
            br#"{"metadata":{"name":"st","foo":1},"dta":{"a":"b"},"data":{"a":"1","a":"2"}}"#;
        let errors = vec![
            "duplicate field \"data.a\"".into(),
            "unknown field \"dta\"".into(),
            "unknown field \"metadata.foo\"".into(),
        ];
        assert_eq!(
            in_document_order(body, errors),
            [
                "unknown field \"metadata.foo\"",
                "unknown field \"dta\"",
                "duplicate field \"data.a\""
            ]
        );
    }

    /// The body is large enough that searching it once per error would be noticeably slow.
    #[test]
    fn warnings_of_a_long_body_are_limited() {
        let fields: Vec<String> =
            (0..20_000).map(|at| format!("\"m{at}\":0,\"m{at}\":0")).collect();
        let body = format!("{{\"{}\":{{{}}}}}", "x".repeat(300), fields.join(","));
        let parsed = parse(body.as_bytes()).expect("JSON");
        assert_eq!(parsed.duplicates.len(), model::limits::STRICT_ERRORS_MAX);
        let errors = (0..20_000)
            .rev()
            .map(|at| format!("unknown field \"{}.m{at}\"", "x".repeat(300)))
            .collect();
        let errors = in_document_order(body.as_bytes(), errors);
        assert_eq!(errors.len(), model::limits::STRICT_ERRORS_MAX);
        assert!(errors[1].ends_with(".m1\""), "{}", errors[1]);
        let long = format!("{{\"{}\":{{\"a\":0,\"a\":0}}}}", "x".repeat(1_000_000));
        let duplicates = parse(long.as_bytes()).expect("JSON").duplicates;
        assert!(
            duplicates.len() == 1 && duplicates[0].len() <= model::limits::FIELD_PATH_BYTES_MAX
        );
    }

    #[test]
    fn numbers_keep_their_64_bits() {
        assert_eq!(
            parse(b"[9223372036854775807,-1,1.5]").expect("JSON").value,
            json!([i64::MAX, -1, 1.5])
        );
    }

    #[test]
    fn nesting_depth_is_limited() {
        for levels in
            [0, 99, 100, 101, 127, 128, 200, 201, JSON_DEPTH_MAX - 1, JSON_DEPTH_MAX, 100_000]
        {
            let lists = "[".repeat(levels) + "7" + &"]".repeat(levels);
            let fields = "{\"a\":".repeat(levels) + "7" + &"}".repeat(levels);
            let twice = format!("{{\"b\":{fields},\"b\":{fields}}}");
            for text in [lists, fields] {
                let parsed = parse(text.as_bytes());
                assert_eq!(parsed.is_ok(), levels < JSON_DEPTH_MAX, "{levels}");
                let Ok(parsed) = parsed else { continue };
                assert_eq!(model::json::depth::measure(&parsed.value).0, levels);
                assert_eq!(parsed.value.to_string(), text);
                assert_eq!(model::json::value(text.as_bytes()), Some(parsed.value));
            }
            if levels + 1 < JSON_DEPTH_MAX {
                assert_eq!(parse(twice.as_bytes()).expect("JSON").duplicates, ["b"]);
            }
        }
        let inner = "[".repeat(150) + "{\"a\":1,\"a\":2}" + &"]".repeat(150);
        let duplicates = parse(inner.as_bytes()).expect("JSON").duplicates;
        assert_eq!(duplicates, ["[0]".repeat(150) + ".a"]);
    }

    #[test]
    fn invalid_unicode_is_replaced() {
        for text in [&b"{\"a\": \"x\xff\"}"[..], b"{\"a\": \"x\\ud800\"}"] {
            assert_eq!(parse(text).expect("JSON").value, json!({"a": "x\u{fffd}"}));
        }
        assert_eq!(
            parse(b"{\"a\xff\"").expect_err("no JSON").message,
            "couldn't get version/kind; json parse error: unexpected end of JSON input"
        );
    }

    #[test]
    fn invalid_json_is_a_bad_request() {
        let deep = "[".repeat(100_000);
        for text in ["{bad", "", "{}{}", "{\"a\":}", deep.as_str(), "nul"] {
            assert_eq!(parse(text.as_bytes()).expect_err("no JSON").code, 400);
        }
    }

    #[test]
    fn a_syntax_error_has_its_position_and_quotes_nothing() {
        assert_eq!(
            parse(b"{\"password\":\n xyz}").expect_err("no JSON").message,
            "couldn't get version/kind; json parse error: expected value at line 2 column 2"
        );
    }

    proptest! {
        #[test]
        fn parse_agrees_with_serde_json(
            bytes in proptest::collection::vec(any::<u8>(), 0..64),
            text in "[\\[\\]{}:,\"a0-9. ]{0,40}",
        ) {
            for bytes in [bytes.as_slice(), text.as_bytes()] {
                let plain = serde_json::from_slice::<Value>(bytes).ok();
                let parsed = parse(bytes).ok().map(|parsed| parsed.value);
                // `parse` also accepts invalid Unicode.
                prop_assert!(plain.is_none() || parsed == plain, "{:?}", bytes);
            }
        }
    }
}
