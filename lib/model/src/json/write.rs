//! Writes the same bytes as `serde_json`, which looks at the bytes of a string one at a time.
use serde_json::Value;

/// Appends the compact JSON of `value`.
pub(crate) fn value(out: &mut Vec<u8>, value: &Value) {
    match value {
        Value::String(text) => string(out, text),
        Value::Array(items) if !items.is_empty() => {
            for (at, item) in items.iter().enumerate() {
                out.push(if at == 0 { b'[' } else { b',' });
                self::value(out, item);
            }
            out.push(b']');
        }
        Value::Object(fields) if !fields.is_empty() => {
            for (at, (name, field)) in fields.iter().enumerate() {
                out.push(if at == 0 { b'{' } else { b',' });
                string(out, name);
                out.push(b':');
                self::value(out, field);
            }
            out.push(b'}');
        }
        _ => serde_json::to_writer(out, value).expect("writing to memory succeeds"),
    }
}

/// Appends the JSON of `text`.
pub(crate) fn string(out: &mut Vec<u8>, text: &str) {
    let bytes = text.as_bytes();
    // Without an early exit, the compiler tests many bytes at once. Test builds inline no iterator.
    let mut escapes = false;
    let mut at = 0;
    while at < bytes.len() {
        escapes |= (bytes[at] < b' ') | (bytes[at] == b'"') | (bytes[at] == b'\\');
        at += 1;
    }
    if escapes {
        return serde_json::to_writer(out, text).expect("writing to memory succeeds");
    }
    out.reserve(bytes.len() + 2);
    out.push(b'"');
    out.extend_from_slice(bytes);
    out.push(b'"');
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn the_bytes_are_those_of_serde_json() {
        for character in ('\0'..='\u{ff}').chain(['\u{2028}', '\u{1f600}']) {
            let text = format!("{}{character}", "x".repeat(character as usize % 70));
            let value =
                json!({&text: [text, {}, [], [null, 1, -2.5, true]], "": {"a": "", "b": 0}});
            let mut out = Vec::new();
            super::value(&mut out, &value);
            assert_eq!(out, value.to_string().as_bytes());
        }
    }
}
