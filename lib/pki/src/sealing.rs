//! Encrypts a secret for one member (ECIES: P-256, BLAKE3 and ChaCha20-Poly1305). A member's key is
//! independent of the CA, so a holder of the CA's key cannot read the secret.
use crate::authority::random_seed;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use p256::{PublicKey, SecretKey};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};

/// A member's private key, in base64.
#[derive(Clone, Serialize, Deserialize)]
pub struct SealingKey(String);

impl SealingKey {
    #[must_use]
    pub fn generate() -> Self {
        Self(STANDARD.encode(random_secret().to_bytes()))
    }

    /// The public key in base64; `None` if the private key is damaged.
    #[must_use]
    pub fn public(&self) -> Option<String> {
        Some(STANDARD.encode(self.secret()?.public_key().to_sec1_bytes()))
    }

    /// Decrypts the result of `seal`; `None` if it is altered, or for another key.
    #[must_use]
    pub fn open(&self, sealed: &str) -> Option<String> {
        let (ephemeral, text) = sealed.split_once('.')?;
        let key = shared_key(&self.secret()?, ephemeral, ephemeral)?;
        let mut text = STANDARD.decode(text).ok()?;
        let plain = key.open_in_place(nonce(), Aad::empty(), &mut text).ok()?;
        String::from_utf8(plain.to_vec()).ok()
    }

    fn secret(&self) -> Option<SecretKey> {
        SecretKey::from_slice(&STANDARD.decode(&self.0).ok()?).ok()
    }
}

/// Encrypts `secret` for the owner of `public`; `None` if that is not a public key.
#[must_use]
pub fn seal(secret: &str, public: &str) -> Option<String> {
    let own = random_secret();
    let ephemeral = STANDARD.encode(own.public_key().to_sec1_bytes());
    let mut text = secret.as_bytes().to_vec();
    let key = shared_key(&own, public, &ephemeral)?;
    key.seal_in_place_append_tag(nonce(), Aad::empty(), &mut text).ok()?;
    Some(format!("{ephemeral}.{}", STANDARD.encode(text)))
}

fn random_secret() -> SecretKey {
    loop {
        // About one in 2^32 seeds is not a valid key.
        if let Ok(secret) = SecretKey::from_slice(&random_seed()) {
            return secret;
        }
    }
}

fn shared_key(own: &SecretKey, other: &str, ephemeral: &str) -> Option<LessSafeKey> {
    let other = PublicKey::from_sec1_bytes(&STANDARD.decode(other).ok()?).ok()?;
    let shared = (other.to_projective() * *own.to_nonzero_scalar()).to_affine();
    let shared = PublicKey::from_affine(shared).ok()?.to_sec1_bytes();
    let key = blake3::derive_key("rutter 1 sealing", &[&shared[..], ephemeral.as_bytes()].concat());
    Some(LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, &key).ok()?))
}

/// Each key encrypts one message.
fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_recipient_opens_an_unaltered_secret() {
        let ours = SealingKey::generate();
        let other = SealingKey::generate();
        let sealed = seal("secret", &ours.public().expect("a key")).expect("seals");
        assert_eq!(ours.open(&sealed).as_deref(), Some("secret"));
        assert_eq!(other.open(&sealed), None);
        assert_eq!(ours.open(&sealed.replace('.', ".AAAA")), None);
        assert_eq!(seal("secret", "AAAA"), None);
    }
}
