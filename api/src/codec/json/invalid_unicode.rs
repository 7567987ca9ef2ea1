//! Replaces invalid UTF-8 and unpaired surrogates in JSON with U+FFFD, as Go's decoder does.
use std::borrow::Cow;

const REPLACEMENT: &[u8] = "\u{fffd}".as_bytes();

/// Returns the text with each invalid character replaced. It does not check the JSON syntax.
pub(super) fn replace(bytes: &[u8]) -> Cow<'_, [u8]> {
    // Only the escapes that begin in this way can be surrogates.
    if str::from_utf8(bytes).is_ok_and(|text| !text.contains("\\ud") && !text.contains("\\uD")) {
        return bytes.into();
    }

    let mut out = Vec::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        replace_surrogates(chunk.valid().as_bytes(), &mut out);
        for _ in chunk.invalid() {
            out.extend_from_slice(REPLACEMENT);
        }
    }
    out.into()
}

fn replace_surrogates(mut rest: &[u8], out: &mut Vec<u8>) {
    while let Some(at) = rest.iter().position(|byte| *byte == b'\\') {
        out.extend_from_slice(&rest[..at]);
        rest = &rest[at..];
        let taken = match (unit(rest), rest.get(6..).and_then(unit)) {
            (Some(0xd800..0xdc00), Some(0xdc00..0xe000)) => 12,
            (Some(0xd800..0xe000), _) => {
                out.extend_from_slice(REPLACEMENT);
                rest = &rest[6..];
                continue;
            }
            (Some(_), _) => 6,
            (None, _) => rest.len().min(2),
        };
        out.extend_from_slice(&rest[..taken]);
        rest = &rest[taken..];
    }
    out.extend_from_slice(rest);
}

/// Returns the UTF-16 code unit of a leading `\u1234` escape.
fn unit(text: &[u8]) -> Option<u32> {
    let digits = std::str::from_utf8(text.strip_prefix(b"\\u")?.get(..4)?).ok()?;
    digits
        .bytes()
        .all(|digit| digit.is_ascii_hexdigit())
        .then(|| u32::from_str_radix(digits, 16).ok())?
}

#[cfg(test)]
mod tests {
    use super::replace;

    #[test]
    fn invalid_utf8_and_lone_surrogates_are_replaced() {
        for (text, want) in [
            (&b"\"a\xff\xfeb\""[..], "\"a\u{fffd}\u{fffd}b\""),
            (b"\"\\ud800\"", "\"\u{fffd}\""),
            (b"\"\\uD800\"", "\"\u{fffd}\""),
            (b"\"\\udc00\\ud800x\"", "\"\u{fffd}\u{fffd}x\""),
            (b"\"\\ud83d\\ude00\"", "\"\\ud83d\\ude00\""),
            (b"\"\\\\ud800\\n\\u00e4\"", "\"\\\\ud800\\n\\u00e4\""),
            (b"\"\\", "\"\\"),
            (b"\"\\u12", "\"\\u12"),
        ] {
            assert_eq!(str::from_utf8(&replace(text)).expect("UTF-8"), want);
        }
    }
}
