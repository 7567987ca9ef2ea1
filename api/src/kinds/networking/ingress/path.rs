//! The forms of a request's path. A proxy and the server behind it must agree on which rule a path
//! belongs to, although servers decode and split paths in different ways.
//!
//! The endpoint gets the path as the client sent it. A request gets 400 if its path is ambiguous,
//! or if its lenient form gets another route.
use data_encoding::HEXLOWER_PERMISSIVE;
use percent_encoding::{percent_decode_str, percent_encode_byte};
use std::borrow::Cow;

/// Returns the form in which rules and requests are compared: repeated slashes are one, and exactly
/// the bytes that need it are percent-encoded, in upper case (RFC 3986, sections 3.3 and 6.2.2).
#[must_use]
pub fn normalize(path: &str) -> Cow<'_, str> {
    if path.bytes().all(is_literal) && !path.contains("//") {
        return path.into();
    }
    let mut normal = String::with_capacity(path.len());
    for byte in decode(path) {
        match byte {
            b'/' if normal.ends_with('/') => {}
            _ if is_literal(byte) => normal.push(byte.into()),
            _ => normal.push_str(percent_encode_byte(byte)),
        }
    }
    normal.into()
}

/// Decodes the escapes of a path. A `%` that starts no escape stands for itself.
#[must_use]
pub fn decode(path: &str) -> Vec<u8> {
    percent_decode_str(path).collect()
}

/// Returns a normalized path as some servers read it, if that differs: servlet containers drop the
/// `;parameters` of each segment, and servers on Windows take a backslash for a slash.
#[must_use]
pub fn lenient(normal: &str) -> Option<String> {
    if !normal.contains(';') && !normal.contains("%5C") {
        return None;
    }
    let slashes = normal.replace("%5C", "/");
    let merged = normalize(&slashes);
    let segments = merged.split('/').map(|segment| segment.split(';').next().unwrap_or(segment));
    Some(segments.collect::<Vec<_>>().join("/"))
}

/// Whether a request with this path must be refused, because a server could resolve it to a path
/// of another rule. That is a path with a segment `.` or `..` in any form, with an invalid escape
/// or NUL, or with parameters that have no segment or hide a separator.
#[must_use]
pub fn is_ambiguous(path: &str) -> bool {
    let is_dot = |segment: &str| matches!(segment, "." | "..");
    if !path.contains(['%', ';', '\\']) {
        return path.split('/').any(is_dot);
    }
    let bad_escape = path
        .match_indices('%')
        .any(|(at, _)| escaped_byte(&path.as_bytes()[at..]).is_none_or(|byte| byte == 0));
    let mut parameters = path.split('/').filter_map(|segment| Some(segment.split_once(';')?.1));
    let hidden_separator =
        parameters.any(|text| decode(text).iter().any(|byte| matches!(byte, b'/' | b'\\')));
    let directories = path.rsplit_once('/').map_or("", |(directories, _)| directories);
    let normal = normalize(path);
    bad_escape
        || hidden_separator
        || directories.contains("/;")
        || lenient(&normal).as_deref().unwrap_or(&normal).split('/').any(is_dot)
}

fn is_literal(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"/-._~!$&'()*+,;=:@".contains(&byte)
}

/// Returns the byte of the escape at the start of `text`.
fn escaped_byte(text: &[u8]) -> Option<u8> {
    let digits = text.strip_prefix(b"%")?.get(..2)?;
    HEXLOWER_PERMISSIVE.decode(digits).ok()?.pop()
}
