//! Reads and validates the certificates of TLS Secrets.
use api::typed::core_v1::Secret;
use model::revision::Millis;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use serde::{Deserialize, Serialize};
use x509_parser::certificate::X509Certificate;
use x509_parser::time::ASN1Time;

/// Bytes of a chain and its key. Every configuration contains them.
const PEM_BYTES_MAX: usize = 32 * 1024;

/// A certificate chain and its private key, in PEM.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TlsCertificate {
    pub chain: String,
    pub key: String,
}

/// The time in which clients accept a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Validity {
    pub(crate) start: Millis,
    pub(crate) end: Millis,
}

impl Validity {
    fn of(certificate: &X509Certificate<'_>) -> Self {
        let millis = |time: ASN1Time| Millis(time.timestamp().max(0).unsigned_abs() * 1_000);
        let validity = certificate.validity();
        Self { start: millis(validity.not_before), end: millis(validity.not_after) }
    }
}

/// Why a certificate cannot be served. The texts appear in Events, so they never quote the input.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertificateError {
    #[error("cannot generate a certificate: {0}")]
    Generate(#[from] rcgen::Error),
    #[error("{0} is missing")]
    Missing(&'static str),
    #[error("tls.crt and tls.key have more than {PEM_BYTES_MAX} bytes")]
    TooLarge,
    #[error("tls.crt is not a PEM certificate")]
    ChainNotPem,
    /// The first certificate of the chain has the number 1.
    #[error("certificate {number} in tls.crt is malformed")]
    Malformed { number: usize },
    #[error("the certificate expired at {}", .0.rfc3339())]
    Expired(Millis),
    #[error("tls.key is not an unencrypted PEM key")]
    KeyNotPem,
    #[error("tls.key is not an RSA key of 2048 to 4096 bits, or P-256, P-384, P-521 or Ed25519")]
    UnsupportedKey,
    #[error("tls.key does not match the first certificate in tls.crt")]
    KeyMismatch,
}

impl std::fmt::Debug for TlsCertificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsCertificate").field("chain", &self.chain).finish_non_exhaustive()
    }
}

impl TlsCertificate {
    /// Generates a self-signed certificate for `host`.
    ///
    /// # Errors
    /// If the name is not ASCII or the system's random generator fails.
    pub fn self_signed(host: &str) -> Result<Self, CertificateError> {
        // rcgen's default is P-384, which makes each handshake slower.
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let certificate = rcgen::CertificateParams::new([host.to_owned()])?.self_signed(&key)?;
        Ok(Self { chain: certificate.pem(), key: key.serialize_pem() })
    }

    /// Generates the certificate for hosts that have none.
    pub(super) fn fallback() -> Result<Self, CertificateError> {
        Self::self_signed("ingress.invalid")
    }

    /// Reads `tls.crt` and `tls.key`.
    ///
    /// # Errors
    /// If either is missing, malformed or too large, they do not match, or the certificate has
    /// expired at `now`.
    pub fn from_secret(secret: Secret<'_>, now: Millis) -> Result<Self, CertificateError> {
        let read = |name| {
            let bytes = secret.data().get(name).and_then(api::format::base64::decode);
            bytes
                .map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
                .ok_or(CertificateError::Missing(name))
        };
        let certificate = Self { chain: read("tls.crt")?, key: read("tls.key")? };
        if certificate.chain.len() + certificate.key.len() > PEM_BYTES_MAX {
            return Err(CertificateError::TooLarge);
        }
        for (number, der) in (1..).zip(&certificate.parse()?.cert) {
            let parsed = x509_parser::parse_x509_certificate(der);
            let (_, parsed) = parsed.or(Err(CertificateError::Malformed { number }))?;
            let end = Validity::of(&parsed).end;
            if number == 1 && end < now {
                return Err(CertificateError::Expired(end));
            }
        }
        Ok(certificate)
    }

    /// Returns the validity of the chain's first certificate, or `None` if that is malformed.
    pub(crate) fn validity(&self) -> Option<Validity> {
        // `from_secret` reports a chain that is no PEM.
        let der = CertificateDer::from_pem_slice(self.chain.as_bytes()).ok()?;
        // It also reports a malformed certificate.
        let (_, leaf) = x509_parser::parse_x509_certificate(&der).ok()?;
        Some(Validity::of(&leaf))
    }

    /// Converts the certificate for rustls.
    ///
    /// # Errors
    /// If chain or key is malformed, or they do not match.
    pub fn parse(&self) -> Result<CertifiedKey, CertificateError> {
        let chain: Result<Vec<_>, _> =
            CertificateDer::pem_slice_iter(self.chain.as_bytes()).collect();
        let chain =
            chain.ok().filter(|chain| !chain.is_empty()).ok_or(CertificateError::ChainNotPem)?;
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes())
            .or(Err(CertificateError::KeyNotPem))?;
        let key = https::PROVIDER
            .key_provider
            .load_private_key(key)
            .or(Err(CertificateError::UnsupportedKey))?;
        let (_, leaf) = x509_parser::parse_x509_certificate(&chain[0])
            .or(Err(CertificateError::Malformed { number: 1 }))?;
        if key.public_key().is_none_or(|public| *public != *leaf.public_key().raw) {
            return Err(CertificateError::KeyMismatch);
        }
        Ok(CertifiedKey::new(chain, key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::format::base64::encode;
    use serde_json::json;

    #[test]
    fn an_invalid_tls_secret_is_rejected_with_its_reason() {
        let [good, other] =
            ["a", "b"].map(|host| TlsCertificate::self_signed(host).expect("a certificate"));
        let read = |chain: &str, key: &str, now: u64| {
            let data =
                json!({"tls.crt": encode(chain.as_bytes()), "tls.key": encode(key.as_bytes())});
            TlsCertificate::from_secret(Secret::new(&json!({"data": data})), Millis(now))
        };
        assert_eq!(read(&good.chain, &good.key, 0), Ok(good.clone()));
        let garbage = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        for (result, expected) in [
            (TlsCertificate::from_secret(Secret::new(&json!({})), Millis(0)), "tls.crt is missing"),
            (read(&good.chain.repeat(100), &good.key, 0), "more than 32768 bytes"),
            (read("text", &good.key, 0), "not a PEM certificate"),
            (read(&good.chain, &good.chain, 0), "not an unencrypted PEM key"),
            (
                read(&good.chain, &garbage.replace("CERTIFICATE", "PRIVATE KEY"), 0),
                "not an RSA key",
            ),
            (read(&good.chain, &other.key, 0), "does not match"),
            (read(garbage, &good.key, 0), "certificate 1 in"),
            (read(&(good.chain.clone() + garbage), &good.key, 0), "certificate 2 in"),
            (read(&good.chain, &good.key, u64::MAX), "expired at 4096-"),
        ] {
            assert!(
                result.as_ref().is_err_and(|error| error.to_string().contains(expected)),
                "{expected}: {result:?}"
            );
        }
    }
}
