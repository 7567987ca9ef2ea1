//! Object UIDs. The fold derives them from the log position; they are not random.

/// A 128-bit identity, printed as a UUID (RFC 9562, version 8: derived from the log position).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Uid(pub u128);

impl Uid {
    /// Reads the printed form.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let dashes = [8, 13, 18, 23];
        if text.len() != 36 || dashes.iter().any(|&at| text.as_bytes()[at] != b'-') {
            return None;
        }
        let digits: String = text.chars().filter(|c| *c != '-').collect();
        (digits.len() == 32).then(|| u128::from_str_radix(&digits, 16).ok().map(Self)).flatten()
    }
}

impl std::fmt::Display for Uid {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Each write formats several uids, and `write!` pads one character at a time.
        let mut text = *b"00000000-0000-0000-0000-000000000000";
        let digits = text.iter_mut().rev().filter(|letter| **letter != b'-');
        for (position, digit) in digits.enumerate() {
            *digit = b"0123456789abcdef"[(self.0 >> (4 * position)) as usize & 15];
        }
        f.write_str(str::from_utf8(&text).map_err(|_| std::fmt::Error)?)
    }
}

impl std::fmt::Debug for Uid {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}
