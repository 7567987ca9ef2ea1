//! Why the configuration of an external authenticator is unusable. No message quotes a value that
//! may be a credential.

#[derive(Debug, thiserror::Error)]
pub enum AuthenticatorError {
    /// A field breaks a rule. The text names both.
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Yaml(#[source] api::codec::yaml::YamlError),
    #[error("jwt[{number}]: {source}")]
    Issuer { number: usize, source: Box<Self> },
    #[error("{path}: compilation failed: {source}")]
    Expression { path: String, source: cel::CompileError },
    #[error("{field}-data is not valid base64")]
    Base64 { field: &'static str },
    /// The key itself may stand in the place of the path.
    #[error("cannot read the file of {field}: {source}")]
    File { field: &'static str, source: Box<dyn std::error::Error + Send + Sync> },
    #[error(transparent)]
    Tls(#[from] https::TlsError),
}
