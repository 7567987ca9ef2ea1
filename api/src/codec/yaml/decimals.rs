//! Numbers such as `08`, which begin like an octal number but are none. Kubernetes reads them as
//! decimal numbers, and serde-saphyr would read them as strings.
use serde_saphyr::granit_parser::{Parser, ScalarStyle};
use std::borrow::Cow;

/// Returns the document without the leading zeros of these numbers. All lines keep their numbers.
pub(super) fn without_leading_zeros(document: &str) -> Cow<'_, str> {
    // Most documents have no such word, and need not be parsed twice.
    let is_separator = |letter: char| letter.is_whitespace() || ",:[]{}".contains(letter);
    if !document.split(is_separator).any(|word| decimal(word).is_some()) {
        return Cow::Borrowed(document);
    }

    let mut changed = String::new();
    let mut copied = 0;
    // The parser of the document's values reports a syntax error.
    for (event, span) in Parser::new_from_str(document).map_while(Result::ok) {
        if let (Some((text, ScalarStyle::Plain { .. })), None) = (event.scalar(), event.tag())
            && let Some(number) = decimal(text)
            && let Some(range) = span.byte_range()
        {
            changed += &document[copied..range.start];
            changed += &number;
            copied = range.end;
        }
    }
    Cow::Owned(changed + &document[copied..])
}

/// Returns `-89` for `-08_9`, and `None` for any word that is not such a number.
fn decimal(word: &str) -> Option<String> {
    let digits = word.strip_prefix(['-', '+']).unwrap_or(word);
    let sign = &word[..word.len() - digits.len()];
    let is_decimal = digits.starts_with('0')
        && digits.bytes().all(|byte| byte.is_ascii_digit() || byte == b'_')
        && digits.contains(['8', '9']);
    is_decimal.then(|| format!("{sign}{}", digits.replace('_', "").trim_start_matches('0')))
}
