//! Turns the bytes of a user's file into text, by the WHATWG Encoding Standard's "decode".
use std::borrow::Cow;

/// Bytes that are no text.
#[derive(Debug, thiserror::Error)]
#[error("line {line} is not valid {encoding}; save the file as UTF-8")]
pub struct NotText {
    /// The line with the first invalid byte, from 1.
    pub line: usize,
    encoding: &'static str,
}

/// Returns the text without its byte order mark. The bytes are UTF-8, unless the mark says UTF-16,
/// which Windows PowerShell writes for `>`.
///
/// # Errors
/// If a byte is invalid. A replacement character would silently change a name or a password.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    let (text, encoding, has_errors) = encoding_rs::UTF_8.decode(bytes);
    if !has_errors {
        return Ok(text);
    }
    let valid = text.split(char::REPLACEMENT_CHARACTER).next().unwrap_or_default();
    Err(NotText { line: valid.matches('\n').count() + 1, encoding: encoding.name() })
}

/// As [`decode`], but invalid bytes become replacement characters. Only for formats in which those
/// cannot become part of a value.
#[must_use]
pub fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    encoding_rs::UTF_8.decode(bytes).0
}
