//! Object UIDs. The author of a create may choose one; otherwise the fold derives it.
use crate::revision::Millis;
use serde_json::Value;

/// A 128-bit identity, printed as a UUID (RFC 9562, version 8).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Uid(pub u128);

/// The uid and creation time that the author of a new object has chosen, so that admission could
/// see them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The author guarantees that no other object ever has it.
    pub uid: Uid,
    /// `creationTimestamp`, in seconds since the epoch.
    pub second: u64,
}

impl Identity {
    /// Drops the fraction of the second.
    #[must_use]
    pub fn new(uid: Uid, now: Millis) -> Self {
        Self { uid, second: now.0 / 1_000 }
    }

    /// The reverse of `write_to`.
    #[must_use]
    pub fn read(object: &Value) -> Option<Self> {
        let text = |field: &str| object["metadata"][field].as_str();
        Some(Self::new(Uid::parse(text("uid")?)?, Millis::parse(text("creationTimestamp")?)?))
    }

    /// Sets both fields in the metadata, which must be a JSON object.
    pub fn write_to(self, object: &mut Value) {
        let metadata = &mut object["metadata"];
        metadata["uid"] = self.uid.to_string().into();
        metadata["creationTimestamp"] = Millis(self.second.saturating_mul(1_000)).rfc3339().into();
    }

    /// `Object::created` for an entry of this time. Within the chosen second it follows the order
    /// of the log. It is never after the entry, even if the author's clock is ahead.
    #[must_use]
    pub fn created(self, entry: Millis) -> Millis {
        entry.min(Millis(self.second.saturating_mul(1_000).saturating_add(999)))
    }
}

impl Uid {
    /// Hashes a unique input. Existing logs depend on this function, so it must not change.
    #[must_use]
    pub fn derive(input: &[u8]) -> Self {
        let mut half = [0; 16];
        half.copy_from_slice(&blake3::hash(input).as_bytes()[..16]);
        // These bits are the UUID's version and variant.
        Self(u128::from_be_bytes(half) & !(0xf << 76) & !(0x3 << 62) | (0x8 << 76) | (0x2 << 62))
    }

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_creation_time_stays_in_the_chosen_second_unless_that_is_after_the_entry() {
        let identity = Identity::new(Uid(1), Millis(5_400));
        let created = [5_450, 9_000, 3_000].map(|entry| identity.created(Millis(entry)).0);
        assert_eq!(created, [5_450, 5_999, 3_000]);
    }
}
