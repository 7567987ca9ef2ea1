//! Short, stable names for links, chains and sets, whose own names are limited in length.

/// The first hexadecimal digits of the text's SHA-256.
pub(crate) fn hex_digits(text: &str, count: usize) -> String {
    let digest = node::image::digest_of(text.as_bytes());
    digest.trim_start_matches("sha256:")[..count].to_owned()
}
