//! Errors of certificates and join tokens. Each message is one line.

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PkiError {
    /// A local certificate or key cannot be used.
    #[error("the certificate cannot be used: {0}; join again with a new token")]
    Certificate(String),
    /// A certificate request that cannot be read or signed.
    #[error("the request cannot be {0}")]
    Request(String),
    /// The name of a member or node is invalid.
    #[error("{0}")]
    Name(String),
    /// A join token that cannot be used.
    #[error("the join token cannot be used: {0}")]
    Token(String),
}

impl PkiError {
    /// The error for a certificate or key that is no PEM. It replaces the parser's error, which
    /// quotes a line, and that may be a whole key.
    #[must_use]
    pub fn not_pem(subject: &str) -> Self {
        Self::Certificate(format!("{subject} is not valid PEM"))
    }
}
