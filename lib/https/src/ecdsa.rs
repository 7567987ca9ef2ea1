//! The forms of ECDSA that Go verifies and ring does not: P-521, and each curve with SHA-512.
use p256::ecdsa::signature::hazmat::PrehashVerifier as _;
use ring::digest::{self, SHA256, SHA384, SHA512};
use rustls::SignatureScheme;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::alg_id::{
    ECDSA_P256, ECDSA_P384, ECDSA_P521, ECDSA_SHA256, ECDSA_SHA384, ECDSA_SHA512,
};
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm};
use std::sync::{Arc, LazyLock};

/// The first three can sign a handshake. TLS 1.3 uses only the first.
static MORE: [&dyn SignatureVerificationAlgorithm; 5] = [
    &Ecdsa { curve: ECDSA_P521, id: ECDSA_SHA512, hash: &SHA512 },
    &Ecdsa { curve: ECDSA_P384, id: ECDSA_SHA512, hash: &SHA512 },
    &Ecdsa { curve: ECDSA_P256, id: ECDSA_SHA512, hash: &SHA512 },
    &Ecdsa { curve: ECDSA_P521, id: ECDSA_SHA384, hash: &SHA384 },
    &Ecdsa { curve: ECDSA_P521, id: ECDSA_SHA256, hash: &SHA256 },
];

/// ring, with these algorithms after its own.
pub(crate) static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
    let ring = rustls::crypto::ring::default_provider();
    let WebPkiSupportedAlgorithms { all, mapping } = ring.signature_verification_algorithms;
    let scheme = (SignatureScheme::ECDSA_NISTP521_SHA512, &MORE[..3]);
    let signature_verification_algorithms = WebPkiSupportedAlgorithms {
        all: [all, &MORE].concat().leak(),
        mapping: [mapping, &[scheme]].concat().leak(),
    };
    Arc::new(CryptoProvider { signature_verification_algorithms, ..ring })
});

#[derive(Debug)]
struct Ecdsa {
    curve: AlgorithmIdentifier,
    id: AlgorithmIdentifier,
    hash: &'static digest::Algorithm,
}

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let hash = digest::digest(self.hash, message);
        macro_rules! verify {
            ($curve:ident) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(key).and_then(|key| {
                    let signature = $curve::ecdsa::Signature::from_der(signature)?;
                    key.verify_prehash(hash.as_ref(), &signature)
                })
            };
        }
        let verified = match self.curve {
            ECDSA_P256 => verify!(p256),
            ECDSA_P384 => verify!(p384),
            _ => verify!(p521),
        };
        verified.or(Err(InvalidSignature))
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.curve
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.id
    }
}
