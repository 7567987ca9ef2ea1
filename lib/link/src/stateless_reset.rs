//! QUIC stateless reset (RFC 9000, section 10.3), with a secret that survives restarts. A restarted
//! member uses it to end its old sessions at once; otherwise peers would wait for the idle timeout.
use crate::steering::SocketRole;
use pki::reset_secret::ResetSecret;
use quinn::EndpointConfig;
use quinn::crypto::{CryptoError, HmacKey};
use std::sync::Arc;

/// Bytes of a signature; QUIC takes the first sixteen.
const SIGNATURE_BYTES: usize = 32;

struct ResetKey([u8; SIGNATURE_BYTES]);

impl HmacKey for ResetKey {
    fn sign(&self, data: &[u8], out: &mut [u8]) {
        let signature = blake3::keyed_hash(&self.0, data);
        let length = out.len().min(SIGNATURE_BYTES);
        out[..length].copy_from_slice(&signature.as_bytes()[..length]);
    }

    fn signature_len(&self) -> usize {
        SIGNATURE_BYTES
    }

    fn verify(&self, data: &[u8], signature: &[u8]) -> Result<(), CryptoError> {
        let right: &[u8; SIGNATURE_BYTES] = signature.try_into().map_err(|_| CryptoError)?;
        // Compared in constant time.
        if blake3::keyed_hash(&self.0, data) == *right { Ok(()) } else { Err(CryptoError) }
    }
}

/// Returns an endpoint configuration that can reset connections from before a restart.
pub(crate) fn endpoint(secret: ResetSecret, role: SocketRole) -> EndpointConfig {
    let mut config = EndpointConfig::new(Arc::new(ResetKey(secret.0)));
    config.cid_generator(move || Box::new(role));
    config
}
