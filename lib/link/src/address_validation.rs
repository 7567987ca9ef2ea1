//! QUIC address validation (RFC 9000, section 8.1). Under load, each new peer must return a Retry
//! token, so spoofed packets cannot use up the handshake slots. A token is valid for seconds, and
//! only in the process that issued it.
use quinn::crypto::HandshakeTokenKey;
use quinn::{ServerConfig, TimeSource};
use ring::hkdf::{HKDF_SHA256, Salt};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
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

/// Counts the handshakes that are under way.
#[derive(Clone, Default)]
pub(crate) struct HandshakeCounter(Arc<AtomicUsize>);

/// Counts as one handshake until it is dropped.
pub(crate) struct HandshakeGuard(HandshakeCounter);

impl HandshakeCounter {
    /// Registers a handshake. Returns its guard and the new count.
    pub(crate) fn begin(&self) -> (HandshakeGuard, usize) {
        let before = self.0.fetch_add(1, Ordering::Relaxed);
        (HandshakeGuard(self.clone()), before + 1)
    }
}

impl Drop for HandshakeGuard {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}
