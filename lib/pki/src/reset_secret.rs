//! The secret of QUIC's stateless reset (RFC 9000, section 10.3), which the authority derives.

/// A member's reset secret. It is unique to the member and the same after every restart.
#[derive(Clone, Copy)]
pub struct ResetSecret(pub [u8; 32]);

impl ResetSecret {
    /// Returns the hexadecimal form, which is sent and stored.
    #[must_use]
    pub fn text(&self) -> String {
        blake3::Hash::from_bytes(self.0).to_hex().to_string()
    }

    /// Parses the hexadecimal form.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        blake3::Hash::from_hex(text).ok().map(|bytes| Self(*bytes.as_bytes()))
    }
}
