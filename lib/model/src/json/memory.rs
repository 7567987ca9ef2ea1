//! Estimates the memory that JSON needs once it is parsed, without parsing it.
//!
//! A limit on the length of a text says little about that memory: the seven bytes `{"":0},` become
//! a map of more than 600 bytes. So text from a client or another server is checked here first.
//! Objects in the log are not checked, because earlier versions have stored them without a limit.
use crate::limits::DECODED_DOCUMENT_BYTES_MAX;
use serde::de::{DeserializeOwned, Error as _};

/// The first node of a `BTreeMap`, which has space for eleven fields. An empty map has no node.
pub const MAP_BYTES: usize = 640;
/// A value has 32 bytes, and a list that has just doubled its capacity is half empty. The name of a
/// field counts as one more value.
pub const VALUE_BYTES: usize = 64;
/// The first allocation of a list, which has space for four values.
const LIST_BYTES: usize = 128;
/// No byte of valid JSON needs more memory than this. The worst text repeats `{"":`.
pub const EXPANSION_MAX: usize = MAP_BYTES / 4 + 1;

/// Returns the bytes that a `Value` for `text` needs. If the text is malformed, the result covers
/// the part that a parser reads before it fails.
#[must_use]
pub fn estimate(text: &[u8]) -> usize {
    let mut total = text.len();
    let mut previous = b' ';
    let mut rest = text.iter().copied();
    while let Some(byte) = rest.next() {
        if byte.is_ascii_whitespace() {
            continue;
        }
        total += match (previous, byte) {
            // The colon of the first field adds the rest of `MAP_BYTES`.
            (b'{', b'"') => MAP_BYTES - VALUE_BYTES,
            (b'[', b']') => 0,
            (b'[', _) => LIST_BYTES,
            (_, b',' | b':') => VALUE_BYTES,
            _ => 0,
        };
        if byte == b'"' {
            skip_string(&mut rest);
        }
        previous = byte;
    }
    total
}

/// Checks that `text` may be parsed.
///
/// # Errors
/// If it would need more than `DECODED_DOCUMENT_BYTES_MAX`.
pub fn check(text: &[u8]) -> Result<(), serde_json::Error> {
    check_within(text, DECODED_DOCUMENT_BYTES_MAX)
}

/// As `check`, with another limit.
///
/// # Errors
/// If `text` would need more than `bytes_max`.
pub fn check_within(text: &[u8], bytes_max: usize) -> Result<(), serde_json::Error> {
    // Nearly all texts are too short to reach the limit, and need not be read.
    if text.len() <= bytes_max / EXPANSION_MAX {
        return Ok(());
    }
    let needed = estimate(text);
    if needed <= bytes_max {
        return Ok(());
    }
    Err(serde_json::Error::custom(format!(
        "the document has too many values: decoding it needs {} MiB of memory, and the limit is \
         {} MiB",
        needed.div_ceil(1 << 20),
        bytes_max >> 20
    )))
}

/// Parses `text` if it passes `check`.
///
/// # Errors
/// If it is malformed, or would need too much memory.
pub fn parse<T: DeserializeOwned>(text: &[u8]) -> Result<T, serde_json::Error> {
    check(text)?;
    serde_json::from_slice(text)
}

/// Consumes a string up to its closing quote.
fn skip_string(rest: &mut impl Iterator<Item = u8>) {
    while let Some(byte) = rest.next() {
        match byte {
            b'"' => return,
            b'\\' => {
                rest.next();
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_structure_outside_of_strings_counts() {
        for (text, expected) in [
            (r#""{\"a\": [1, 2]}""#, 0),
            (r#"["\\", "["]"#, LIST_BYTES + VALUE_BYTES),
            ("[ ]", 0),
            ("{ }", 0),
            ("[[0]]", 2 * LIST_BYTES),
            (r#"{ "": 0}"#, MAP_BYTES),
            (r#"{"a": 0, "b": 0}"#, MAP_BYTES + 2 * VALUE_BYTES),
        ] {
            assert_eq!(estimate(text.as_bytes()), text.len() + expected, "{text}");
        }
    }

    #[test]
    fn the_worst_texts_stay_within_the_largest_expansion() {
        for start in ["[", r#"{"":"#, r#"[{"":"#] {
            let text = start.repeat(1_000);
            assert!(estimate(text.as_bytes()) <= text.len() * EXPANSION_MAX, "{start}");
        }
    }
}
