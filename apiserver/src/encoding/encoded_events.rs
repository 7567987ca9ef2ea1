//! Caches encoded watch events, so that an event is encoded once for all watchers that use the same
//! format. Each format's cache is bounded in entries and bytes.
use crate::limits::{ENCODED_EVENTS_BYTES_MAX, ENCODED_EVENTS_MAX};
use bytes::Bytes;
use model::revision::Revision;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

/// The revision, the event type, and for tables (which show ages) the current second; otherwise 0.
pub type EventKey = (Revision, &'static str, u64);

/// The most recent events in one format.
#[derive(Debug, Default)]
pub struct EncodedEvents {
    cache: Mutex<CachedEvents>,
}

#[derive(Debug, Default)]
struct CachedEvents {
    frames: BTreeMap<EventKey, Arc<OnceLock<Bytes>>>,
    bytes: usize,
}

impl EncodedEvents {
    /// Returns the encoded event. The first caller encodes it while concurrent callers wait.
    pub fn get(self: &Arc<Self>, key: EventKey, make: impl FnOnce() -> Bytes) -> Bytes {
        if Arc::strong_count(self) < 2 {
            // No other watcher uses this format.
            return make();
        }
        let slot = self.cache.lock().frames.entry(key).or_default().clone();
        let mut made = false;
        let frame = slot.get_or_init(|| {
            made = true;
            make()
        });
        if made {
            self.cache.lock().count(&key, &slot, frame.len());
        }
        frame.clone()
    }
}

impl CachedEvents {
    /// Accounts for a newly encoded event and evicts the oldest ones.
    fn count(&mut self, key: &EventKey, slot: &Arc<OnceLock<Bytes>>, bytes: usize) {
        if self.frames.get(key).is_some_and(|cache| Arc::ptr_eq(cache, slot)) {
            self.bytes += bytes;
        }
        while self.frames.len() > ENCODED_EVENTS_MAX || self.bytes > ENCODED_EVENTS_BYTES_MAX {
            let Some((_, evicted)) = self.frames.pop_first() else { return };
            // An event that is still being encoded has not been counted.
            self.bytes = self.bytes.saturating_sub(evicted.get().map_or(0, Bytes::len));
        }
    }
}

/// One cache for each format that has an open watch.
#[derive(Debug, Default)]
pub struct EncodedEventCache {
    formats: Mutex<BTreeMap<String, Weak<EncodedEvents>>>,
}

impl EncodedEventCache {
    /// Returns the shared cache of the format `name`.
    #[must_use]
    pub fn for_format(&self, name: String) -> Arc<EncodedEvents> {
        let mut formats = self.formats.lock();
        if let Some(known) = formats.get(&name).and_then(Weak::upgrade) {
            return known;
        }
        formats.retain(|_, frames| frames.strong_count() > 0);
        let made = Arc::new(EncodedEvents::default());
        formats.insert(name, Arc::downgrade(&made));
        made
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_made_once_for_all_and_bounded() {
        let formats = EncodedEventCache::default();
        let one = formats.for_format("a".into());
        let other = formats.for_format("a".into());
        assert!(Arc::ptr_eq(&one, &other) && !Arc::ptr_eq(&one, &formats.for_format("b".into())));
        let key = (Revision(7), "ADDED", 0);
        let first = one.get(key, || Bytes::from_static(b"x"));
        assert_eq!(other.get(key, || unreachable!("the event is cached")), first);
        for revision in 8..20 {
            one.get((Revision(revision), "ADDED", 0), || {
                vec![0; ENCODED_EVENTS_BYTES_MAX / 4].into()
            });
        }
        let cache = one.cache.lock();
        assert!(
            cache.frames.len() == 4 && cache.bytes <= ENCODED_EVENTS_BYTES_MAX,
            "{} {}",
            cache.frames.len(),
            cache.bytes
        );
        assert!(cache.frames.keys().all(|(revision, ..)| revision.0 >= 16), "the newest are kept");
    }

    #[test]
    fn nothing_is_cached_for_a_single_watcher() {
        let formats = EncodedEventCache::default();
        let one = formats.for_format("a".into());
        one.get((Revision(7), "ADDED", 0), || Bytes::from_static(b"x"));
        assert!(one.cache.lock().frames.is_empty());
        drop(one);
        drop(formats.for_format("b".into()));
        assert_eq!(formats.formats.lock().len(), 1, "unused formats are removed");
    }
}
