//! Formats values as Go's `fmt` does, so that messages equal Kubernetes' byte for byte.
use serde_json::Value;

/// Formats like `%q`: in quotes, with unprintable characters escaped.
#[must_use]
pub fn quoted(text: &str) -> String {
    use std::fmt::Write as _;
    let mut out = String::with_capacity(text.len() + 2);
    out.push('"');
    for c in text.chars() {
        let named = match c {
            '"' => "\\\"",
            '\\' => "\\\\",
            '\n' => "\\n",
            '\t' => "\\t",
            '\r' => "\\r",
            '\u{7}' => "\\a",
            '\u{8}' => "\\b",
            '\u{b}' => "\\v",
            '\u{c}' => "\\f",
            _ => "",
        };
        if !named.is_empty() {
            out.push_str(named);
            continue;
        }
        let code = u32::from(c);
        let written = match c {
            '\u{0}'..='\u{1f}' | '\u{7f}' => write!(out, "\\x{code:02x}"),
            _ if c.is_control() || (c.is_whitespace() && c != ' ') => write!(out, "\\u{code:04x}"),
            _ => write!(out, "{c}"),
        };
        written.expect("a String accepts every write");
    }
    out.push('"');
    out
}

/// Formats decoded JSON like `%v`: `map[a:[1 <nil>]]`.
#[must_use]
pub fn format_value(value: &Value) -> String {
    let joined = |parts: Vec<String>| parts.join(" ");
    match value {
        Value::Null => "<nil>".into(),
        Value::String(text) => text.clone(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        Value::Array(items) => format!("[{}]", joined(items.iter().map(format_value).collect())),
        Value::Object(fields) => {
            let mut fields: Vec<_> = fields.iter().collect();
            fields.sort_by_key(|(name, _)| *name);
            let parts =
                fields.into_iter().map(|(name, value)| format!("{name}:{}", format_value(value)));
            format!("map[{}]", joined(parts.collect()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{format_value, quoted};
    use serde_json::json;

    #[test]
    fn a_value_is_printed_as_go_prints_it() {
        let value = json!({"b": [1, null, "x y"], "a": {"c": true}});
        assert_eq!(format_value(&value), "map[a:map[c:true] b:[1 <nil> x y]]");
    }

    #[test]
    fn unprintable_characters_are_escaped_as_in_go() {
        for (text, want) in [
            ("plain", r#""plain""#),
            ("a\u{1}b\u{7f}", r#""a\x01b\x7f""#),
            ("\"\\\n", r#""\"\\\n""#),
            ("\u{7}\u{85}é\u{2028}", r#""\a\u0085é\u2028""#),
        ] {
            assert_eq!(quoted(text), want);
        }
    }
}
