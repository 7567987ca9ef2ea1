//! The names and key usages by which a certificate identifies a member or a node.
use crate::error::PkiError;
use x509_parser::certificate::X509Certificate;

/// The extended key usage (RFC 5280, 4.2.1.12) of members' certificates. A
/// CertificateSigningRequest cannot request it, so a certificate from the API never identifies a
/// member. Arc 2.25 needs no registration (X.667).
pub const MEMBER_PURPOSE: [u64; 3] = [2, 25, 7_461_182_639_054_417_283];
/// Kubernetes' user name prefix and group for nodes.
pub const NODE_PREFIX: &str = "system:node:";
pub const NODE_GROUP: &str = "system:nodes";
/// The extended key usage of the certificate that a node gets for its join token. Only this
/// certificate may create the Node object, so a deleted node needs a new token.
pub const NEW_NODE_PURPOSE: [u64; 3] = [2, 25, 5_082_663_107_549_216_904];

/// Whether the certificate has this extended key usage.
#[must_use]
pub fn has_key_usage(certificate: &X509Certificate<'_>, purpose: [u64; 3]) -> bool {
    let usage = certificate.extended_key_usage().ok().flatten();
    let same =
        |oid: &x509_parser::oid_registry::Oid<'_>| oid.iter().is_some_and(|arcs| arcs.eq(purpose));
    usage.is_some_and(|usage| usage.value.other.iter().any(same))
}

/// Whether a verified certificate (DER) is one that a node got with its token.
#[must_use]
pub fn is_new_node(certificate: &[u8]) -> bool {
    let parsed = x509_parser::parse_x509_certificate(certificate);
    parsed.is_ok_and(|(_, parsed)| has_key_usage(&parsed, NEW_NODE_PURPOSE))
}

/// Validates the name of a node or member, which is used in certificates and object names.
///
/// # Errors
/// If it is not a DNS-1123 subdomain, or is too long.
pub fn check_name(name: &str) -> Result<(), PkiError> {
    let good = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-' || c == '.';
    let edge = |c: Option<char>| c.is_some_and(|c| c.is_ascii_lowercase() || c.is_ascii_digit());
    let fits = name.len() <= crate::limits::NAME_BYTES_MAX
        && name.chars().all(good)
        && !name.contains("..");
    if fits && edge(name.chars().next()) && edge(name.chars().last()) {
        return Ok(());
    }
    let max = crate::limits::NAME_BYTES_MAX;
    Err(PkiError::Name(format!(
        "`{name}` is not a valid name: use at most {max} characters of a-z, 0-9, '-' and '.', \
         beginning and ending with a letter or digit"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_names_must_be_dns_subdomains() {
        for good in ["a", "n1", "node-1.zone-a", "0"] {
            assert_eq!(check_name(good), Ok(()));
        }
        for bad in ["", "-a", "a-", "A", "a_b", "a..b", ".a", "a/b", "ä", &"x".repeat(64), "a\nb"]
        {
            assert!(check_name(bad).is_err(), "{bad}");
        }
    }
}
