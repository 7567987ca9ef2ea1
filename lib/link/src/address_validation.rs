//! QUIC address validation (RFC 9000, section 8.1). Under load, each new peer must return a Retry
//! token, so spoofed packets cannot use up the handshake slots. A token is valid for seconds, and
//! only in the process that issued it.
use quinn::crypto::HandshakeTokenKey;
use quinn::{ServerConfig, TimeSource};
use ring::hkdf::{HKDF_SHA256, Salt};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// Derives the key of Retry tokens from a random seed.
pub(crate) fn key(seed: &[u8; 32]) -> Arc<dyn HandshakeTokenKey> {
    Arc::new(Salt::new(HKDF_SHA256, b"rutter 1 address validation").extract(seed))
}

/// Makes Retry tokens expire by the clock of `rt`.
pub(crate) fn use_runtime_clock(config: &mut ServerConfig) {
    config.time_source(Arc::new(TokenClock));
}

struct TokenClock;

impl TimeSource for TokenClock {
    fn now(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(rt::wall().0)
    }
}
