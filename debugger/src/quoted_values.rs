//! Removes the values that may hold credentials from a refusal of the API.
//!
//! The API quotes what it refuses, as Kubernetes does: a whole template, if that is immutable.
//! Rutter's logs and reports have other readers than the object has, so they only name the field.
use model::redaction::REDACTED;
use serde_json::{Deserializer, Value};

const BEFORE_VALUE: [&str; 3] = ["Invalid value: ", "Duplicate value: ", "Unsupported value: "];
/// The API cuts a value after 1,000 bytes, or before the character that crosses that limit.
const CUT_AT: usize = 997;
/// The text of a field is private if its path has one of these, unless it is a name.
const PRIVATE_PATHS: [&str; 8] =
    ["pass", "secret", "token", "credential", "apikey", ".args", ".command", "].value:"];

/// Returns `message` without its maps and lists, and without the texts of private fields.
#[must_use]
pub fn redact(message: &str) -> String {
    let message = String::from_iter(message.split_inclusive('\n').map(redact_difference));
    let mut shown = String::new();
    let mut rest = message.as_str();
    while let Some((at, words)) =
        BEFORE_VALUE.iter().filter_map(|words| Some((rest.find(words)?, words))).min()
    {
        let field = rest[..at].split_whitespace().next_back().unwrap_or_default().to_lowercase();
        let is_private =
            PRIVATE_PATHS.iter().any(|part| field.contains(part)) && !field.ends_with("name:");
        shown += &rest[..at + words.len()];
        rest = &rest[at + words.len()..];
        if rest.starts_with(['{', '[']) || is_private && rest.starts_with('"') {
            shown += REDACTED;
            rest = after_value(rest);
        }
    }
    shown + rest
}

/// A refused update of a pod has a line for the old and the new value of each field.
fn redact_difference(line: &str) -> String {
    let is_difference = line.starts_with("- \t") || line.starts_with("+ \t");
    match line.split_once(": ") {
        Some((field, value)) if is_difference && value.starts_with(['{', '[']) => {
            format!("{field}: {REDACTED}\n")
        }
        _ => line.into(),
    }
}

/// Returns what follows the JSON with which `text` begins, even if that is cut.
fn after_value(text: &str) -> &str {
    let mut values = Deserializer::from_str(text).into_iter::<Value>();
    let whole = values.next().and_then(Result::ok).map(|_| values.byte_offset());
    // A quotation mark of a later sentence may seem to close a text that is cut.
    let end = whole.filter(|end| *end < CUT_AT);
    let rest = &text[end.unwrap_or_else(|| text.ceil_char_boundary(CUT_AT))..];
    if end.is_some() { rest } else { rest.find(": ").map_or("", |at| &rest[at..]) }
}

#[cfg(test)]
mod tests {
    use super::redact;
    use api::validation::errors::FieldErrors;
    use serde_json::json;

    #[test]
    fn a_refusal_keeps_its_field_and_its_reason() {
        for (field, value, shown) in [
            ("spec.template", json!({"args": ["a: canary"]}), "***"),
            ("spec.template", json!({"args": vec!["a: canäry"; 200]}), "***"),
            ("spec.adminPassword", json!("canary"), "***"),
            ("spec.containers[0].env[0].value", json!("canary"), "***"),
            ("spec.secretName", json!("login"), "\"login\""),
            ("spec.replicas", json!(-2), "-2"),
        ] {
            let mut errors = FieldErrors::default();
            errors.invalid(field, &value, "field is immutable");
            let twice = |cause: &str| format!("[{field}: {cause}, {field}: {cause}]");
            let expected = format!("Invalid value: {shown}: field is immutable");
            assert_eq!(redact(&twice(&errors.causes[0].message)), twice(&expected));
        }
    }
}
