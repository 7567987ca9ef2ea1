//! The forms of ECDSA that Go has and ring does not: P-521, and each curve with SHA-512.
use p256::ecdsa::signature::hazmat::PrehashVerifier as _;
use p521::ecdsa::signature::Signer as _;
use p521::pkcs8::DecodePrivateKey as _;
use ring::digest::{self, SHA256, SHA384, SHA512};
use rustls::SignatureScheme;
use rustls::crypto::{CryptoProvider, KeyProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::alg_id::{
    ECDSA_P256, ECDSA_P384, ECDSA_P521, ECDSA_SHA256, ECDSA_SHA384, ECDSA_SHA512,
};
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer,
};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use std::sync::{Arc, LazyLock};

/// The first three can sign a handshake. TLS 1.3 uses only the first.
static MORE: [&dyn SignatureVerificationAlgorithm; 5] = [
    &Ecdsa { curve: ECDSA_P521, id: ECDSA_SHA512, hash: &SHA512 },
    &Ecdsa { curve: ECDSA_P384, id: ECDSA_SHA512, hash: &SHA512 },
    &Ecdsa { curve: ECDSA_P256, id: ECDSA_SHA512, hash: &SHA512 },
    &Ecdsa { curve: ECDSA_P521, id: ECDSA_SHA384, hash: &SHA384 },
    &Ecdsa { curve: ECDSA_P521, id: ECDSA_SHA256, hash: &SHA256 },
];

/// The algorithms of ring alone.
///
/// rustls deprecates this provider because it has no post-quantum key exchange. Its successor,
/// aws-lc-rs, would add a large C library to every build.
#[must_use]
#[expect(deprecated, reason = "see above")]
pub fn ring_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// ring, with these algorithms after its own.
pub static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
    let ring = ring_provider();
    let WebPkiSupportedAlgorithms { all, mapping } = ring.signature_verification_algorithms;
    let scheme = (SignatureScheme::ECDSA_NISTP521_SHA512, &MORE[..3]);
    let signature_verification_algorithms = WebPkiSupportedAlgorithms {
        all: [all, &MORE].concat().leak(),
        mapping: [mapping, &[scheme]].concat().leak(),
    };
    Arc::new(CryptoProvider { signature_verification_algorithms, key_provider: &Keys, ..ring })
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

#[derive(Debug)]
struct Keys;

impl KeyProvider for Keys {
    fn load_private_key(
        &self,
        der: PrivateKeyDer<'static>,
    ) -> Result<Arc<dyn SigningKey>, rustls::Error> {
        rustls::crypto::ring::sign::any_supported_type(&der).or_else(|error| {
            let der = der.secret_der();
            let key = p521::SecretKey::from_pkcs8_der(der)
                .or_else(|_| p521::SecretKey::from_sec1_der(der));
            Ok(Arc::new(P521Key(key.or(Err(error))?.into())))
        })
    }
}

#[derive(Clone, Debug)]
struct P521Key(p521::ecdsa::SigningKey);

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme()).then(|| Box::new(self.clone()) as _)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(public_key_to_spki(&ECDSA_P521, self.0.verifying_key().to_sec1_point(false)))
    }

    fn algorithm(&self) -> rustls::SignatureAlgorithm {
        rustls::SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let signature: p521::ecdsa::Signature = self.0.sign(message);
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP521_SHA512
    }
}
