//! Content hashes that replace names and specifications as keys. They are cheap to compare, and
//! equal on all members.

/// 128 bits of BLAKE3.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Id(u64, u64);

impl Id {
    /// Hashes a list. Each part is preceded by its length, so `ab, c` differs from `a, bc`.
    pub(crate) fn of<P: AsRef<[u8]>>(parts: impl IntoIterator<Item = P>) -> Self {
        let mut text = Vec::with_capacity(256);
        for part in parts {
            text.extend_from_slice(&(part.as_ref().len() as u32).to_le_bytes());
            text.extend_from_slice(part.as_ref());
        }
        Self::of_text(text)
    }

    pub(crate) fn of_text(text: impl AsRef<[u8]>) -> Self {
        let hash = blake3::hash(text.as_ref());
        let (words, _) = hash.as_bytes().as_chunks();
        Self(u64::from_le_bytes(words[0]), u64::from_le_bytes(words[1]))
    }

    pub(crate) fn bytes(self) -> [u8; 16] {
        (u128::from(self.0) << 64 | u128::from(self.1)).to_le_bytes()
    }
}
