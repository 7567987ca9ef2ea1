//! SHA-256 digests as text, from which Kubernetes derives names and ids.
use data_encoding::HEXLOWER;
use sha2::{Digest as _, Sha256};

/// The SHA-256 of the concatenated parts, as 64 hexadecimal digits in lower case.
#[must_use]
pub fn sha256_hex(parts: &[&str]) -> String {
    HEXLOWER.encode(&Sha256::digest(parts.concat()))
}
