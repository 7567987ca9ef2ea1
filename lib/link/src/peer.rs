//! Identifies a session's peer from its certificate, which TLS has already verified.
use crate::error::LinkError;
use model::reserved_names::MEMBER_PREFIX;
use pki::subject::{MEMBER_PURPOSE, NODE_GROUP, NODE_PREFIX, has_key_usage};
use rustls_pki_types::CertificateDer;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Peer {
    /// The peer has no certificate and may only send a join request.
    Anonymous,
    Member(String),
    Node(String),
}

impl Peer {
    /// Reads the subject of a verified certificate.
    ///
    /// # Errors
    /// If it names neither a member nor a node. User certificates are valid only for the API.
    pub fn of_certificate(certificate: &CertificateDer<'_>) -> Result<Self, LinkError> {
        let unreadable =
            |why: String| LinkError::ForeignCluster(format!("it cannot be parsed: {why}"));
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate)
            .map_err(|why| unreadable(why.to_string()))?;
        let subject = parsed.subject();
        let name = subject
            .iter_common_name()
            .next()
            .and_then(|name| name.as_str().ok())
            .unwrap_or_default();
        let is_node = subject.iter_organization().any(|group| group.as_str() == Ok(NODE_GROUP));
        if let Some(name) = name.strip_prefix(MEMBER_PREFIX) {
            if !has_key_usage(&parsed, MEMBER_PURPOSE) {
                return Err(LinkError::ForeignCluster(format!(
                    "it names member `{name}` but lacks the key usage of members"
                )));
            }
            return Ok(Self::Member(name.to_owned()));
        }
        match name.strip_prefix(NODE_PREFIX) {
            Some(name) if is_node => Ok(Self::Node(name.to_owned())),
            _ => Err(LinkError::ForeignCluster(format!("`{name}` is neither a member nor a node"))),
        }
    }
}

impl std::fmt::Display for Peer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Anonymous => f.write_str("a peer without a certificate"),
            Self::Member(name) => write!(f, "member {name}"),
            Self::Node(name) => write!(f, "node {name}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn a_malformed_certificate_is_rejected() {
        let garbage = CertificateDer::from(vec![0x30, 0x82, 0xff]);
        assert_matches!(Peer::of_certificate(&garbage), Err(LinkError::ForeignCluster(_)));
    }
}
