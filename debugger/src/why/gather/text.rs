//! Searches the messages and the settings that the evidence is about.

/// Whether `text` has `name`, and not only as a part of a longer name.
pub(crate) fn mentions(text: &str, name: &str) -> bool {
    let continues = |letter: char| letter.is_alphanumeric() || "-_".contains(letter);
    !name.is_empty()
        && text.match_indices(name).any(|(at, _)| {
            !text[..at].ends_with(continues) && !text[at + name.len()..].starts_with(continues)
        })
}

/// The longest beginning of `text` that has at most `bytes`.
pub(crate) fn prefix(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_whole_names_are_mentioned() {
        for (text, expected) in
            [("db", true), ("http://db.shop:80", true), ("mongodb db-0 DB", false), ("", false)]
        {
            assert_eq!(super::mentions(text, "db"), expected, "{text}");
        }
    }
}
