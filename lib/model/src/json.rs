//! Parses JSON that nests deeper than `serde_json` allows, up to a limit.
pub mod depth;
pub mod memory;
pub mod parsed;
pub(crate) mod write;

use crate::limits::JSON_DEPTH_MAX;
use parsed::{DocumentSeed, Parsed};
use serde::de::DeserializeSeed as _;
use serde_json::Value;

/// Parses JSON that Rutter wrote, which may nest deeper than `serde_json` allows. Returns `None` if
/// it is invalid.
#[must_use]
pub fn value(bytes: &[u8]) -> Option<Value> {
    // One check of the whole text is faster than one of each string.
    decode(str::from_utf8(bytes).ok()?).ok()
}

/// As `value`, with the error. It also reads the deepest object inside a list or a watch event.
///
/// # Errors
/// If `text` is not one JSON value, or nests too deeply.
pub fn decode(text: &str) -> Result<Value, serde_json::Error> {
    serde_json::from_str(text).or_else(|_| Ok(parse(text.as_bytes(), JSON_DEPTH_MAX + 4)?.value))
}

/// Parses one JSON value, and lists its duplicate fields.
///
/// # Errors
/// If `bytes` are not one JSON value, or nest too deeply.
pub fn parse_nested(bytes: &[u8]) -> Result<Parsed, serde_json::Error> {
    parse(bytes, JSON_DEPTH_MAX - 1)
}

fn parse(bytes: &[u8], levels: usize) -> Result<Parsed, serde_json::Error> {
    let mut deserializer = serde_json::Deserializer::from_slice(bytes);
    let parsed = DocumentSeed { levels }.deserialize(&mut deserializer)?;
    deserializer.end()?;
    Ok(parsed)
}
