//! Decides when a certificate must be renewed. The caller provides the time.
//!
//! Every ten seconds, a member compares both ends of the API's certificate and of
//! `admin.kubeconfig` with the cluster's time. So a boot in 1970 or a year ahead heals when the
//! clock is set. The CA and a member's certificate for link are valid since 1970 and have no end,
//! so link works with any clock. The latter is issued at each start. A node with an expired
//! certificate starts its saved pods, and proves its key to a member to get a new one.
use crate::limits::{NODE_DAYS, NODE_RENEWAL_DAYS};
use crate::subject::is_new_node;
use model::revision::Millis;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use std::time::Duration;

const DAY_MS: u64 = 24 * 3_600 * 1_000;

/// Both ends of a certificate's lifetime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    pub begins: Millis,
    pub ends: Millis,
}

impl Validity {
    /// Reads a certificate (DER); `None` if it is malformed.
    pub fn of_der(der: &[u8]) -> Option<Self> {
        let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
        let millis = |seconds: i64| Millis(u64::try_from(seconds).unwrap_or(0) * 1_000);
        let validity = parsed.validity();
        let begins = validity.not_before.timestamp();
        let ends = validity.not_after.timestamp();
        Some(Self { begins: millis(begins), ends: millis(ends) })
    }

    /// Whether the certificate is valid at `now`, and for longer than `left`.
    #[must_use]
    pub fn lasts(self, now: Millis, left: Duration) -> bool {
        self.begins <= now && now + left < self.ends
    }
}

/// Reads the first certificate of `certificate_pem`; `None` if it is malformed.
#[must_use]
pub fn validity(certificate_pem: &str) -> Option<Validity> {
    Validity::of_der(&CertificateDer::from_pem_slice(certificate_pem.as_bytes()).ok()?)
}

/// Returns the expiry of a certificate (PEM), or `None` if it is malformed.
#[must_use]
pub fn expires(certificate_pem: &str) -> Option<Millis> {
    validity(certificate_pem).map(|valid| valid.ends)
}

/// Whether the first CA of `authority_pem` has signed the certificate (PEM).
#[must_use]
pub fn is_signed_by(certificate_pem: &str, authority_pem: &str) -> bool {
    let verify = || {
        let own = CertificateDer::from_pem_slice(certificate_pem.as_bytes()).ok()?;
        let authority = CertificateDer::from_pem_slice(authority_pem.as_bytes()).ok()?;
        let (_, own) = x509_parser::parse_x509_certificate(&own).ok()?;
        let (_, authority) = x509_parser::parse_x509_certificate(&authority).ok()?;
        own.verify_signature(Some(authority.public_key())).ok()
    };
    verify().is_some()
}

/// Whether a node should renew its certificate (PEM): it expires soon, came with the join token, or
/// has the longer lifetime that earlier versions issued.
#[must_use]
pub fn node_is_due(certificate_pem: &str, now: Millis) -> bool {
    let new = CertificateDer::from_pem_slice(certificate_pem.as_bytes())
        .is_ok_and(|der| is_new_node(&der));
    let left = expires(certificate_pem).map_or(0, |end| end.0.saturating_sub(now.0));
    new || !(NODE_RENEWAL_DAYS * DAY_MS..=NODE_DAYS * DAY_MS).contains(&left)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authority::{Authority, CertificateSubject};

    #[test]
    fn a_nodes_certificate_is_renewed_in_time() {
        let now = Millis(1_800_000_000_000);
        let authority = Authority::generate("c", now).expect("founds");
        let issue = |holder: CertificateSubject| {
            authority.issue(&holder, now).expect("issues").certificate_pem
        };
        let name = "n1".to_owned();
        let days = |days: u64| Millis(now.0 + days * DAY_MS);
        let own = issue(CertificateSubject::Node { name: name.clone() });
        assert_eq!(expires(&own), Some(days(NODE_DAYS)));
        assert!(
            !node_is_due(&own, now) && !node_is_due(&own, days(9)) && node_is_due(&own, days(11))
        );
        assert!(node_is_due(&own, days(99)) && node_is_due("garbage", now));
        assert!(node_is_due(&issue(CertificateSubject::NewNode { name: name.clone() }), now));
        assert!(
            node_is_due(&issue(CertificateSubject::Member { name }), now),
            "a certificate that is valid for years is renewed"
        );
    }
}
