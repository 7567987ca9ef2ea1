//! The key that signs service account tokens with ES256 (RFC 7518).
//!
//! Every member derives the seed from the cluster's CA key. So all members have the same signing
//! key without storing or replicating it, and read access to Secrets, the log or a backup does not
//! allow forging tokens. The cost: the key can only be rotated together with the CA.
//!
//! Signatures are deterministic (RFC 6979), which keeps simulations reproducible.
use super::keys::PublicKey;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use p256::ecdsa::signature::Signer as _;
use p256::ecdsa::{Signature, SigningKey};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};

pub struct Signer {
    key: SigningKey,
    public: PublicKey,
    /// The encoded JWT header.
    head: String,
}

impl Signer {
    /// Derives the key from the secret `seed`.
    #[must_use]
    pub fn from_seed(seed: &[u8; 32]) -> Self {
        let mut candidate = *seed;
        loop {
            // About one in 2^32 digests is not a valid key.
            let next = digest(&SHA256, &candidate);
            candidate.copy_from_slice(next.as_ref());
            let Ok(key) = SigningKey::from_slice(&candidate) else { continue };
            let mut point = [0; 65];
            let encoded = key.verifying_key().to_sec1_point(false);
            if encoded.as_bytes().len() == point.len() {
                point.copy_from_slice(encoded.as_bytes());
            }
            let public = PublicKey::p256(point);
            let head = json!({"alg": "ES256", "kid": public.id});
            return Self { key, public, head: URL_SAFE_NO_PAD.encode(head.to_string()) };
        }
    }

    /// A random key, for a standalone server.
    #[must_use]
    pub fn random() -> Self {
        let mut seed = [0; 32];
        for part in seed.as_chunks_mut().0 {
            *part = rt::random().to_le_bytes();
        }
        Self::from_seed(&seed)
    }

    /// The public key.
    #[must_use]
    pub fn key(&self) -> &PublicKey {
        &self.public
    }

    /// The text with which all tokens of this key begin.
    #[must_use]
    pub fn header(&self) -> &str {
        &self.head
    }

    /// Returns a signed JWT with these claims.
    #[must_use]
    pub fn sign(&self, claims: &Value) -> String {
        let signed = format!("{}.{}", self.head, URL_SAFE_NO_PAD.encode(claims.to_string()));
        let signature: Signature = self.key.sign(signed.as_bytes());
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature.to_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_seed_gives_the_same_key_and_signature() {
        let one = Signer::from_seed(&[7; 32]);
        let again = Signer::from_seed(&[7; 32]);
        let claims = json!({"a": 1});
        assert_eq!((one.key(), one.sign(&claims)), (again.key(), again.sign(&claims)));
        assert_ne!(one.key(), Signer::from_seed(&[8; 32]).key());
    }
}
