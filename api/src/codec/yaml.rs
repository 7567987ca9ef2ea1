//! Reads YAML and JSON as Kubernetes does (`sigs.k8s.io/yaml` on `go.yaml.in/yaml/v2`), and prints
//! YAML.
//!
//! Users write their files against Go's reader, which follows neither YAML 1.1 nor 1.2 exactly. So
//! its values are the right ones here, and `make compat` compares with it. A document passes three
//! steps: `events` parses it, `tree` stores and measures it, and `values` builds the JSON. No value
//! exists before the whole document is known to be within its limits.
//!
//! The functions here read the first document of a text. `manifests` reads all of them.
mod decode;
mod error;
mod events;
mod field_lines;
mod print;
mod scalars;
mod size;
#[cfg(test)]
mod tests;
mod texts;
mod tree;
mod values;

pub use decode::decode;
pub use error::{Limit, YamlCause, YamlError};
pub use field_lines::FieldLines;
pub use print::print;
pub use scalars::boolean;
pub use texts::{Content, Node};

pub(super) use size::{Limits, Size};

use crate::codec::json;
use crate::status::Status;
use events::LineEnds;
use model::json::memory;
use model::json::parsed::Parsed;
use model::limits::{DECODED_DOCUMENT_BYTES_MAX, REQUEST_BYTES_MAX};
use serde_json::Value;
use tree::Tree;
use values::Built;

/// Parses the body of a request, in UTF-8 or UTF-16.
///
/// # Errors
/// 400 if `bytes` do not begin with a valid document, or exceed a limit.
pub fn parse(bytes: &[u8]) -> Result<Parsed, Status> {
    let bad = |error: &dyn std::fmt::Display| {
        Status::bad_request(format!("error converting YAML to JSON: yaml: {error}"))
    };
    if is_like_json(bytes) {
        memory::check(bytes).map_err(|error| bad(&error))?;
    }
    if let Some(parsed) = as_json(bytes) {
        return Ok(parsed);
    }

    let text = model::text::decode(bytes).map_err(|error| bad(&error))?;
    let limits = Limits::of_body(bytes.len());
    build(&text, &limits).map(|built| built.parsed).map_err(|error| bad(&error))
}

/// Parses a file of configuration, such as a kubeconfig. A file without a document is null.
///
/// # Errors
/// If `text` does not begin with a valid document, or exceeds a limit.
pub fn parse_file(text: &str) -> Result<Parsed, YamlError> {
    match as_json(text.as_bytes()) {
        Some(parsed) => Ok(parsed),
        None => build(text, &Limits::CONFIGURATION).map(|built| built.parsed),
    }
}

/// Like [`parse_file`], but scalars keep their text, and maps their order and repeated keys.
///
/// # Errors
/// As [`parse_file`].
pub fn parse_texts(text: &str) -> Result<Node, YamlError> {
    texts::build(&parse_alone(text, &Limits::CONFIGURATION)?)
}

/// Returns the line and the name of each duplicate key of a body that [`parse`] has accepted.
#[must_use]
pub fn duplicate_keys(body: &[u8]) -> Vec<(usize, String)> {
    let text = model::text::decode_lossy(body);
    let built = build(&text, &Limits::of_body(body.len()));
    // `parse` has reported any error.
    built.map_or_default(|built| built.duplicate_lines)
}

/// Splits a file before each line that begins with `---`, as kubectl does. Documents may be empty.
pub fn documents(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let end = text.find("\n---").map_or(text.len(), |at| at + 1);
        let document;
        (document, text) = text.split_at(end);
        (!document.is_empty()).then_some(document)
    })
}

/// Parses a document of a manifest with the YAML parser, and adds its size to `spent`.
pub(super) fn read(text: &str, limits: &Limits, spent: &mut Size) -> Result<Parsed, YamlError> {
    values::build(&parse_manifest(text, limits, spent)?).map(|built| built.parsed)
}

/// Like [`read`], but builds no value.
pub(super) fn measure(text: &str, limits: &Limits, spent: &mut Size) -> Result<(), YamlError> {
    parse_manifest(text, limits, spent).map(drop)
}

/// Refuses an object that no request could have, before its values are built. Only a list of
/// objects may be larger.
fn parse_manifest(text: &str, limits: &Limits, spent: &mut Size) -> Result<Tree, YamlError> {
    let mut after = *spent;
    let tree = Tree::parse(text, LineEnds::Unix, limits, &mut after)?;
    let is_too_large = after.text_bytes - spent.text_bytes > REQUEST_BYTES_MAX
        || after.memory_bytes - spent.memory_bytes > DECODED_DOCUMENT_BYTES_MAX;
    if is_too_large && !tree.has_root_key("items") {
        return Err(too_large_object(tree.line(0)));
    }
    *spent = after;
    Ok(tree)
}

pub(super) fn too_large_object(line: usize) -> YamlError {
    let message = format!(
        "with any aliases expanded, this object is larger than the limit of {} MiB as JSON or {} \
         MiB in memory; divide it, or keep its data in a volume",
        REQUEST_BYTES_MAX >> 20,
        DECODED_DOCUMENT_BYTES_MAX >> 20
    );
    YamlError::new(YamlCause::Limit, line, message)
}

/// Gives the numbers of JSON the form in which kubectl sends them, so that `2.0` is an integer.
pub(super) fn normalize_numbers(value: &mut Value) {
    match value {
        Value::Number(number) if !number.is_i64() => {
            if let Some(normal) = number.as_f64().and_then(scalars::number) {
                *number = normal;
            }
        }
        Value::Array(items) => items.iter_mut().for_each(normalize_numbers),
        Value::Object(fields) => fields.values_mut().for_each(normalize_numbers),
        _ => {}
    }
}

fn build(text: &str, limits: &Limits) -> Result<Built, YamlError> {
    values::build(&parse_alone(text, limits)?)
}

/// Parses a document that shares its limits with no other.
fn parse_alone(text: &str, limits: &Limits) -> Result<Tree, YamlError> {
    Tree::parse(text, LineEnds::AsWritten, limits, &mut Size::default())
}

fn is_like_json(bytes: &[u8]) -> bool {
    bytes.trim_ascii_start().starts_with(b"{")
}

/// Clients often send JSON as YAML, and the JSON parser is ten times faster. Errors and the lines
/// of duplicates still come from the YAML parser.
fn as_json(bytes: &[u8]) -> Option<Parsed> {
    if !is_like_json(bytes) {
        return None;
    }
    let mut parsed = json::read(bytes).ok().filter(|parsed| parsed.duplicates.is_empty())?;
    normalize_numbers(&mut parsed.value);
    Some(parsed)
}
