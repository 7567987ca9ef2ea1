//! Image references and digests.
mod error;
pub mod reference;

pub use error::ImageError;

use data_encoding::HEXLOWER;
use sha2::{Digest as _, Sha256};

#[must_use]
pub fn digest_of(bytes: &[u8]) -> String {
    digest_text(&Sha256::digest(bytes))
}

/// Formats a hash as `sha256:HEX`.
#[must_use]
pub fn digest_text(digest: &[u8]) -> String {
    format!("sha256:{}", HEXLOWER.encode(digest))
}

/// Returns the hex digits of a sha256 digest, validated so that they are safe as a file name.
pub fn hex(digest: &str) -> Result<&str, ImageError> {
    digest
        .strip_prefix("sha256:")
        .filter(|hex| {
            hex.len() == 64
                && hex.bytes().all(|byte| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte))
        })
        .ok_or_else(|| ImageError::InvalidDigest(digest.to_owned()))
}
