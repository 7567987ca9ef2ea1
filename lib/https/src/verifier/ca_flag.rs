//! webpki refuses a server whose certificate has the CA flag. So it gets a copy without the flag,
//! and algorithms that verify the issuer's signature on the original.
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm};

/// Returns a copy of a certificate (DER) that differs at most in the CA flag.
pub(super) fn cleared(certificate: &[u8]) -> Vec<u8> {
    let has_flag =
        x509_parser::parse_x509_certificate(certificate).is_ok_and(|(_, parsed)| parsed.is_ca());
    let copy = if has_flag { without_ca_flag(certificate) } else { None };
    copy.unwrap_or_else(|| certificate.to_vec())
}

/// Returns all algorithms, for a chain in which `copy` stands for `original`.
pub(super) fn algorithms<'a>(original: &'a [u8], copy: &'a [u8]) -> Vec<OfOriginal<'a>> {
    let all = crate::ecdsa::PROVIDER.signature_verification_algorithms.all;
    all.iter().map(|&algorithm| OfOriginal { algorithm, original, copy }).collect()
}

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
pub(super) struct OfOriginal<'a> {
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
