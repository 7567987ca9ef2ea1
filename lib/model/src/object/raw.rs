//! Finds parts of canonical JSON without decoding it. Canonical JSON has no white space and sorted
//! fields, so equal values have equal bytes. Other input gives `None` or meaningless slices, but
//! never a panic.

/// Returns the JSON of the value at `path`. Field names are compared as they are encoded.
#[must_use]
pub fn get<'a>(json: &'a [u8], path: &[&str]) -> Option<&'a [u8]> {
    let mut rest = json;
    for step in path {
        rest = rest.strip_prefix(b"{")?;
        loop {
            let name = take_name(&mut rest)?;
            if name == step.as_bytes() {
                break;
            }
            take_value(&mut rest)?;
        }
    }
    take_value(&mut rest)
}

/// Iterates over the names (without quotes) and values of an object. Any other value has none.
pub fn fields(json: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    let mut rest = json.strip_prefix(b"{").unwrap_or_default();
    std::iter::from_fn(move || Some((take_name(&mut rest)?, take_value(&mut rest)?)))
}

/// Iterates over the items of an array. Any other value has none.
pub fn items(json: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = json.strip_prefix(b"[").unwrap_or_default();
    std::iter::from_fn(move || {
        rest = rest.strip_prefix(b",").unwrap_or(rest);
        take_value(&mut rest)
    })
}

/// Consumes `"name":` and a comma before it. Returns `None` at the end of the object.
pub(super) fn take_name<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let text = rest.strip_prefix(b",").unwrap_or(rest).strip_prefix(b"\"")?;
    let (name, after) = text.split_at(closing_quote(text, 0));
    *rest = after.strip_prefix(b"\":")?;
    Some(name)
}

/// Consumes one value. Returns `None` at the end of an array.
pub(super) fn take_value<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let mut at = 0;
    let mut depth = 0_usize;
    // These loops index the slice, because test builds do not inline `get` and would spend most of
    // a bind there.
    while at < rest.len() {
        match rest[at] {
            b'"' => at = closing_quote(rest, at + 1),
            b'{' | b'[' => depth += 1,
            b'}' | b']' | b',' if depth == 0 => break,
            b'}' | b']' => depth -= 1,
            _ => {}
        }
        at += 1;
    }
    let (value, after) = rest.split_at_checked(at)?;
    *rest = after;
    (at > 0).then_some(value)
}

/// Returns the position of the quote that ends a string, or the length of `text` if there is none.
fn closing_quote(text: &[u8], mut at: usize) -> usize {
    while at < text.len() {
        if let Some(word) = text[at..].first_chunk() {
            let plain = plain_bytes(*word);
            at += plain;
            if plain == word.len() {
                continue;
            }
        }
        match text[at] {
            b'"' => return at,
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
    text.len()
}

/// Counts the bytes before the first quote or backslash.
#[inline]
const fn plain_bytes(word: [u8; 8]) -> usize {
    const ONES: u64 = u64::MAX / 0xff;
    let word = u64::from_le_bytes(word);
    let quotes = word ^ (ONES * b'"' as u64);
    let backslashes = word ^ (ONES * b'\\' as u64);
    // The lowest zero byte is the first whose highest bit the subtraction turns on.
    let zeros =
        (quotes.wrapping_sub(ONES) & !quotes) | (backslashes.wrapping_sub(ONES) & !backslashes);
    (zeros & (ONES << 7)).trailing_zeros() as usize / 8
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_string_ends_at_its_quote_wherever_its_escapes_are() {
        for special in ["", "\"", "\\", "\\\"", "#]", "\u{a2}\u{71c}"] {
            for (before, after) in
                (0..20).flat_map(|before| (0..10).map(move |after| (before, after)))
            {
                let text = json!(format!("{}{special}{}", "x".repeat(before), "}".repeat(after)));
                let json = json!({"a": text, "b": 1}).to_string();
                assert_eq!(get(json.as_bytes(), &["a"]), Some(text.to_string().as_bytes()));
                assert_eq!(get(json.as_bytes(), &["b"]), Some(&b"1"[..]));
            }
        }
    }
}
