//! Reads and validates the certificates of TLS Secrets.
use model::revision::Millis;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Bytes of a chain and its key. Every configuration contains them.
const PEM_BYTES_MAX: usize = 32 * 1024;

/// A certificate chain and its private key, in PEM.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TlsCertificate {
    pub chain: String,
    pub key: String,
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
    pub fn self_signed(host: &str) -> Result<Self, String> {
        let made = rcgen::generate_simple_self_signed([host.to_owned()]);
        let made = made.map_err(|error| format!("cannot generate a certificate: {error}"))?;
        Ok(Self { chain: made.cert.pem(), key: made.signing_key.serialize_pem() })
    }

    /// Generates the certificate for hosts that have none.
    pub(super) fn fallback() -> Result<Self, String> {
        Self::self_signed("ingress.invalid")
    }

    /// Reads `tls.crt` and `tls.key`.
    ///
    /// # Errors
    /// If either is missing, malformed or too large, they do not match, or the certificate has
    /// expired at `now`.
    pub fn from_secret(secret: &Value, now: Millis) -> Result<Self, String> {
        let read = |name: &str| {
            let bytes = secret["data"][name].as_str().and_then(api::format::base64::decode);
            bytes
                .map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
                .ok_or(format!("{name} is missing"))
        };
        let certificate = Self { chain: read("tls.crt")?, key: read("tls.key")? };
        if certificate.chain.len() + certificate.key.len() > PEM_BYTES_MAX {
            return Err(format!("tls.crt and tls.key have more than {PEM_BYTES_MAX} bytes"));
        }
        for (number, der) in (1..).zip(&certificate.parse()?.cert) {
            let parsed = x509_parser::parse_x509_certificate(der);
            let (_, parsed) =
                parsed.map_err(|_| format!("certificate {number} in tls.crt is malformed"))?;
            let end =
                Millis(u64::try_from(parsed.validity().not_after.timestamp()).unwrap_or(0) * 1_000);
            if number == 1 && end < now {
                return Err(format!("the certificate expired at {}", end.rfc3339()));
            }
        }
        Ok(certificate)
    }

    /// Converts the certificate for rustls.
    ///
    /// # Errors
    /// If chain or key is malformed, or they do not match. Errors appear in Events, so they never
    /// quote the input.
    pub fn parse(&self) -> Result<CertifiedKey, &'static str> {
        let chain: Result<Vec<_>, _> =
            CertificateDer::pem_slice_iter(self.chain.as_bytes()).collect();
        let chain = chain
            .ok()
            .filter(|chain| !chain.is_empty())
            .ok_or("tls.crt is not a PEM certificate")?;
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes())
            .or(Err("tls.key is not an unencrypted PEM key"))?;
        let key = rustls::crypto::ring::sign::any_supported_type(&key).or(Err(
            "tls.key is not an RSA key of 2048 to 4096 bits, or a P-256, P-384 or Ed25519 key",
        ))?;
        let (_, leaf) = x509_parser::parse_x509_certificate(&chain[0])
            .or(Err("certificate 1 in tls.crt is malformed"))?;
        if key.public_key().is_none_or(|public| *public != *leaf.public_key().raw) {
            return Err("tls.key does not match the first certificate in tls.crt");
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
    fn each_defect_of_a_secret_is_named() {
        let [good, other] =
            ["a", "b"].map(|host| TlsCertificate::self_signed(host).expect("a certificate"));
        let read = |chain: &str, key: &str, now: u64| {
            let data =
                json!({"tls.crt": encode(chain.as_bytes()), "tls.key": encode(key.as_bytes())});
            TlsCertificate::from_secret(&json!({"data": data}), Millis(now))
        };
        assert_eq!(read(&good.chain, &good.key, 0), Ok(good.clone()));
        let garbage = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        for (result, expected) in [
            (TlsCertificate::from_secret(&json!({}), Millis(0)), "tls.crt is missing"),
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
                result.as_ref().is_err_and(|error| error.contains(expected)),
                "{expected}: {result:?}"
            );
        }
    }
}
