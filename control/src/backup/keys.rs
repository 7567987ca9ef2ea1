//! Seals a member's key files with a passphrase: PBKDF2-HMAC-SHA256 (RFC 8018) and AES-256-GCM.
use crate::directory::recovery::KeyFiles;
use crate::limits::{PASSPHRASE_ITERATIONS, PASSPHRASE_ITERATIONS_MAX};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::pbkdf2;
use ring::rand::{SecureRandom as _, SystemRandom};
use serde::{Deserialize, Serialize};
use std::num::NonZeroU32;

const SALT_BYTES: usize = 16;

/// The content of `keys.json`. All its fields are authenticated.
#[derive(Serialize, Deserialize)]
pub(crate) struct SealedKeys {
    pub(crate) cluster: String,
    /// The keys fit the state before the log entry with this index.
    pub(crate) next: u64,
    iterations: NonZeroU32,
    /// Base64.
    salt: String,
    /// Base64 of nonce, ciphertext and tag.
    files: String,
}

/// A key that was derived from a passphrase, which is slow on purpose.
pub(crate) struct SealingKey {
    key: LessSafeKey,
    iterations: NonZeroU32,
    salt: Vec<u8>,
}

/// Identifies the files without revealing them.
pub(crate) fn digest(files: &KeyFiles) -> String {
    blake3::hash(serde_json::json!(files).to_string().as_bytes()).to_string()
}

impl SealingKey {
    /// Derives a key with a new salt.
    pub(crate) fn new(passphrase: &str) -> Self {
        Self::derive(passphrase, PASSPHRASE_ITERATIONS, random::<SALT_BYTES>().to_vec())
    }

    fn derive(passphrase: &str, iterations: NonZeroU32, salt: Vec<u8>) -> Self {
        let algorithm = pbkdf2::PBKDF2_HMAC_SHA256;
        let mut key = [0; 32];
        pbkdf2::derive(algorithm, iterations, &salt, passphrase.as_bytes(), &mut key);
        let key = UnboundKey::new(&AES_256_GCM, &key).expect("AES-256 has keys of 32 bytes");
        Self { key: LessSafeKey::new(key), iterations, salt }
    }

    /// Encrypts the files, and binds them to the cluster and to the log index `next`.
    pub(crate) fn seal(&self, cluster: &str, next: u64, files: &KeyFiles) -> SealedKeys {
        let nonce = random::<NONCE_LEN>();
        let mut text = serde_json::json!(files).to_string().into_bytes();
        let unique = Nonce::assume_unique_for_key(nonce);
        self.key
            .seal_in_place_append_tag(unique, associated(cluster, next), &mut text)
            .expect("the files are far smaller than the limit of AES-GCM");
        SealedKeys {
            cluster: cluster.to_owned(),
            next,
            iterations: self.iterations,
            salt: STANDARD.encode(&self.salt),
            files: STANDARD.encode([&nonce[..], &text].concat()),
        }
    }
}

impl SealedKeys {
    /// Decrypts the files, and also returns the key that can seal them again. Returns `None` if the
    /// passphrase is wrong or a field was changed.
    pub(crate) fn open(&self, passphrase: &str) -> Option<(SealingKey, KeyFiles)> {
        // A stored backup may be sealed with the byte order mark of the passphrase's file as the
        // first character, and the same file must still open it.
        self.open_with(passphrase).or_else(|| self.open_with(&format!("\u{feff}{passphrase}")))
    }

    fn open_with(&self, passphrase: &str) -> Option<(SealingKey, KeyFiles)> {
        if self.iterations.get() > PASSPHRASE_ITERATIONS_MAX {
            return None;
        }
        let key =
            SealingKey::derive(passphrase, self.iterations, STANDARD.decode(&self.salt).ok()?);
        let mut bytes = STANDARD.decode(&self.files).ok()?;
        let (nonce, text) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let text = key.key.open_in_place(nonce, associated(&self.cluster, self.next), text).ok()?;
        let files = serde_json::from_slice(text).ok()?;
        Some((key, files))
    }
}

fn associated(cluster: &str, next: u64) -> Aad<String> {
    Aad::from(format!("{cluster} {next}"))
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the kernel supplies random numbers");
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_were_sealed_with_a_byte_order_mark_open_without_it() {
        let key = SealingKey::derive("\u{feff}right", NonZeroU32::MIN, vec![1]);
        let sealed = key.seal("c1", 7, &KeyFiles::new());
        assert!(sealed.open("right").is_some());
        assert!(sealed.open("wrong").is_none());
    }

    #[test]
    fn keys_open_only_with_their_passphrase_and_unchanged_fields() {
        let files = KeyFiles::from([("authority.key".into(), "private".into())]);
        let key = SealingKey::derive("right", NonZeroU32::MIN, vec![1]);
        let sealed = || key.seal("c1", 7, &files);
        assert_eq!(sealed().open("right").map(|(_, files)| files), Some(files.clone()));
        assert_ne!(sealed().files, sealed().files, "each seal has its own nonce");

        assert!(sealed().open("wrong").is_none());
        for changed in [
            SealedKeys { next: 8, ..sealed() },
            SealedKeys { cluster: "c2".into(), ..sealed() },
            SealedKeys { files: String::new(), ..sealed() },
            SealedKeys { iterations: NonZeroU32::MAX, ..sealed() },
        ] {
            assert!(changed.open("right").is_none());
        }
    }
}
