//! Builds field paths for error messages, such as `spec.ports[0].name`. Paths are truncated,
//! because clients can send very long keys.
use crate::limits::FIELD_PATH_BYTES_MAX;

/// Truncates `text` to the maximum length of a field path.
pub fn truncate(mut text: String) -> String {
    if text.len() > FIELD_PATH_BYTES_MAX {
        let mut end = FIELD_PATH_BYTES_MAX;
        while !text.is_char_boundary(end) {
            end -= 1;
        }
        text.truncate(end);
        text.shrink_to_fit();
    }
    text
}

/// Appends `.name` to `path`.
pub fn member(path: &str, name: &str) -> String {
    match path {
        "" => truncate(name.to_owned()),
        path if path.len() >= FIELD_PATH_BYTES_MAX => path.to_owned(),
        path => truncate([path, ".", name].concat()),
    }
}

/// Appends the index `[at]` to `path`.
pub fn item(path: &str, at: usize) -> String {
    truncate([path, "[", &at.to_string(), "]"].concat())
}
