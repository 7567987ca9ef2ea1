//! The verifier of `Trust::Authorities`. As Go's, it also accepts a server whose certificate is
//! itself one of the authorities or has the CA flag, which is what `openssl req -x509` makes.
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{
    WebPkiServerVerifier, verify_server_cert_signed_by_trust_anchor, verify_server_name,
};
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, ServerName,
    SignatureVerificationAlgorithm, UnixTime,
};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct BundleVerifier {
    pub chains: Arc<WebPkiServerVerifier>,
    pub roots: Arc<rustls::RootCertStore>,
    pub authorities: Vec<CertificateDer<'static>>,
}

impl ServerCertVerifier for BundleVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.chains.verify_server_cert(certificate, intermediates, name, ocsp, now) {
            // `Other` says that the certificate is a CA. The dates are checked before both errors.
            Err(Error::InvalidCertificate(
                CertificateError::Other(_) | CertificateError::UnknownIssuer,
            )) if self.authorities.iter().any(|authority| **authority == **certificate) => {
                verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            Err(error @ Error::InvalidCertificate(CertificateError::Other(_))) => {
                let copy = CertificateDer::from(without_ca_flag(certificate).ok_or(error)?);
                let all = crate::ecdsa::PROVIDER.signature_verification_algorithms.all.iter();
                let all: Vec<_> = all
                    .map(|&algorithm| OfOriginal { algorithm, original: certificate, copy: &copy })
                    .collect();
                let all: Vec<&dyn SignatureVerificationAlgorithm> =
                    all.iter().map(|one| one as _).collect();
                verify_server_cert_signed_by_trust_anchor(
                    &ParsedCertificate::try_from(&copy)?,
                    &self.roots,
                    intermediates,
                    now,
                    &all,
                )?;
                verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            result => result,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

/// webpki refuses a server with this flag, so it makes all its other checks on a copy without it.
fn without_ca_flag(certificate: &[u8]) -> Option<Vec<u8>> {
    const BASIC_CONSTRAINTS: [u8; 5] = [0x06, 3, 0x55, 0x1d, 0x13];
    const CRITICAL: [u8; 3] = [0x01, 1, 0xff];
    let start = certificate
        .windows(BASIC_CONSTRAINTS.len())
        .position(|bytes| bytes == BASIC_CONSTRAINTS)?;
    let rest = &certificate[start + BASIC_CONSTRAINTS.len()..];
    // An octet string with a sequence that begins with `TRUE` (RFC 5280, section 4.2.1.9).
    let [0x04, _, 0x30, _, 0x01, 1, 0xff, after @ ..] =
        rest.strip_prefix(&CRITICAL).unwrap_or(rest)
    else {
        return None;
    };
    Some([&certificate[..certificate.len() - after.len() - 1], &[0], after].concat())
}

/// Verifies the signature of a copy on the bytes that its issuer has signed.
#[derive(Debug)]
struct OfOriginal<'a> {
    algorithm: &'a dyn SignatureVerificationAlgorithm,
    original: &'a [u8],
    copy: &'a [u8],
}

impl SignatureVerificationAlgorithm for OfOriginal<'_> {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        // The signed part follows the certificate's tag and length.
        let start = (3..=4).find(|start| self.copy[*start..].starts_with(message));
        let signed = start.map_or(message, |start| &self.original[start..][..message.len()]);
        self.algorithm.verify_signature(key, signed, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}
