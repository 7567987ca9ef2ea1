//! Escapes control characters in printed text.

/// Makes text from a cluster safe to print within a line: a tenant chooses many names and messages,
/// and could otherwise forge lines or control the terminal. The escapes are those of JSON.
pub(crate) fn escape(text: &str) -> String {
    escape_except(text, &[])
}

/// As `escape`, but leaves the characters `kept` as they are.
pub(crate) fn escape_except(text: &str, kept: &[char]) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        // Unicode's line separators, and the characters that change the direction of text.
        let is_layout = matches!(
            character,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
        );
        if kept.contains(&character) || !(character.is_control() || is_layout) {
            escaped.push(character);
        } else if character == '\n' {
            escaped += "\\n";
        } else {
            escaped += &format!("\\u{:04x}", u32::from(character));
        }
    }
    escaped
}
