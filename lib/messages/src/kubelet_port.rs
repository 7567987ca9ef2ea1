//! What a node asks the member for the clients of its kubelet port. Each request has its own
//! stream.
use core::net::IpAddr;
use serde::{Deserialize, Serialize};

/// It is not `Debug`, because it may hold a token.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum PortRequest {
    /// A serving certificate for a public key (PEM).
    #[serde(rename_all = "camelCase")]
    Certificate { public_key: String, address: IpAddr },
    /// Whether the client may get this subresource of the Node (Kubernetes: a TokenReview and a
    /// SubjectAccessReview).
    Review { credential: Credential, subresource: Subresource },
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Credential {
    Token(String),
    /// A client certificate (DER) that the node has verified.
    Certificate(Vec<u8>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Subresource {
    Metrics,
    Stats,
    Healthz,
    Proxy,
}

impl Subresource {
    /// The subresources of `nodes` of which the client needs one.
    #[must_use]
    pub fn names(self) -> &'static [&'static str] {
        match self {
            Self::Metrics => &["metrics"],
            Self::Stats => &["stats"],
            Self::Healthz => &["healthz", "proxy"],
            Self::Proxy => &["proxy"],
        }
    }
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum PortResponse {
    /// PEM.
    Certificate(String),
    Reviewed(Access),
    /// Why the member cannot answer.
    Refused(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Access {
    Allowed,
    Forbidden { user: String },
    Unauthenticated,
}
