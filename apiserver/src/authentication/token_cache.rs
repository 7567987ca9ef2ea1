//! A bounded cache of authentication results. It stores digests, never tokens.
use crate::limits::CACHED_TOKENS_MAX;
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use std::collections::BTreeMap;
use std::time::Duration;

/// SHA-256 of a token.
type Digest = [u8; 32];

/// Results by token, each with an expiry time.
pub struct TokenCache<T> {
    entries: Mutex<BTreeMap<Digest, (rt::Instant, T)>>,
}

impl<T> Default for TokenCache<T> {
    fn default() -> Self {
        Self { entries: Mutex::default() }
    }
}

impl<T: Clone> TokenCache<T> {
    #[must_use]
    pub fn get(&self, token: &str) -> Option<T> {
        // Tokens can be long: hash before taking the lock.
        let digest = token_digest(token);
        let entries = self.entries.lock();
        entries.get(&digest).filter(|(until, _)| *until > rt::now()).map(|(_, value)| value.clone())
    }

    /// Stores a result. A full cache evicts expired entries, or else an arbitrary one.
    pub fn insert(&self, token: &str, value: T, lifetime: Duration) {
        let now = rt::now();
        let digest = token_digest(token);
        let mut entries = self.entries.lock();
        if entries.len() >= CACHED_TOKENS_MAX {
            entries.retain(|_, (until, _)| *until > now);
        }
        if entries.len() >= CACHED_TOKENS_MAX {
            entries.pop_first();
        }
        entries.insert(digest, (now.after(lifetime), value));
    }
}

fn token_digest(token: &str) -> Digest {
    let mut bytes = [0; 32];
    bytes.copy_from_slice(digest(&SHA256, token.as_bytes()).as_ref());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_cache_is_bounded_and_entries_expire() {
        let cache = TokenCache::default();
        for number in 0..CACHED_TOKENS_MAX + 10 {
            cache.insert(&number.to_string(), number, Duration::from_secs(60));
        }
        assert_eq!(cache.entries.lock().len(), CACHED_TOKENS_MAX);
        assert_eq!(cache.get(&(CACHED_TOKENS_MAX + 9).to_string()), Some(CACHED_TOKENS_MAX + 9));
        cache.insert("gone", 0, Duration::ZERO);
        assert_eq!(cache.get("gone"), None);
    }
}
