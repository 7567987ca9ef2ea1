//! Caches encoded watch events, so that an event is encoded once for all watchers that use the same format. Each
//! format's cache is bounded in entries and bytes.
use crate::limits::{FRAMES_BYTES_MAX, FRAMES_MAX};
use api::revision::Revision;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

/// The revision, the event type, and for tables (which show ages) the current second; otherwise 0.
pub type Which = (Revision, &'static str, u64);

/// The most recent events in one format.
#[derive(Debug, Default)]
pub struct EncodedEvents {
    kept: Mutex<Kept>,
}

#[derive(Debug, Default)]
struct Kept {
    frames: BTreeMap<Which, Arc<OnceLock<Bytes>>>,
    bytes: usize,
}

impl EncodedEvents {
    /// Returns the encoded event. The first caller encodes it while concurrent callers wait.
    pub fn get(self: &Arc<Self>, which: Which, make: impl FnOnce() -> Bytes) -> Bytes {
        if Arc::strong_count(self) < 2 {
            // No other watcher uses this format.
            return make();
        }
        let slot = lock(&self.kept).frames.entry(which).or_default().clone();
        let mut made = false;
        let frame = slot.get_or_init(|| {
            made = true;
            make()
        });
        if made {
            lock(&self.kept).count(&which, &slot, frame.len());
        }
        frame.clone()
    }
}

impl Kept {
    /// Accounts for a newly encoded event and evicts the oldest ones.
    fn count(&mut self, which: &Which, slot: &Arc<OnceLock<Bytes>>, bytes: usize) {
        if self.frames.get(which).is_some_and(|kept| Arc::ptr_eq(kept, slot)) {
            self.bytes += bytes;
        }
        while self.frames.len() > FRAMES_MAX || self.bytes > FRAMES_BYTES_MAX {
            let Some((_, gone)) = self.frames.pop_first() else { return };
            // An event that is still being encoded has not been counted.
            self.bytes = self.bytes.saturating_sub(gone.get().map_or(0, Bytes::len));
        }
    }
}

/// One cache for each format that has an open watch.
#[derive(Debug, Default)]
pub struct EncodedEventCache {
    forms: Mutex<BTreeMap<String, Weak<EncodedEvents>>>,
}

impl EncodedEventCache {
    /// Returns the shared cache of the format `name`.
    #[must_use]
    pub fn of(&self, name: String) -> Arc<EncodedEvents> {
        let mut forms = lock(&self.forms);
        if let Some(known) = forms.get(&name).and_then(Weak::upgrade) {
            return known;
        }
        forms.retain(|_, frames| frames.strong_count() > 0);
        let made = Arc::new(EncodedEvents::default());
        forms.insert(name, Arc::downgrade(&made));
        made
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_made_once_for_all_and_bounded() {
        let forms = EncodedEventCache::default();
        let (one, other) = (forms.of("a".into()), forms.of("a".into()));
        assert!(Arc::ptr_eq(&one, &other) && !Arc::ptr_eq(&one, &forms.of("b".into())));
        let which = (Revision(7), "ADDED", 0);
        let first = one.get(which, || Bytes::from_static(b"x"));
        assert_eq!(other.get(which, || unreachable!("the event is cached")), first);
        for revision in 8..20 {
            one.get((Revision(revision), "ADDED", 0), || vec![0; FRAMES_BYTES_MAX / 4].into());
        }
        let kept = lock(&one.kept);
        assert!(kept.frames.len() == 4 && kept.bytes <= FRAMES_BYTES_MAX, "{} {}", kept.frames.len(), kept.bytes);
        assert!(kept.frames.keys().all(|(revision, ..)| revision.0 >= 16), "the newest are kept");
    }

    #[test]
    fn who_watches_alone_keeps_nothing() {
        let forms = EncodedEventCache::default();
        let one = forms.of("a".into());
        one.get((Revision(7), "ADDED", 0), || Bytes::from_static(b"x"));
        assert!(lock(&one.kept).frames.is_empty());
        drop(one);
        drop(forms.of("b".into()));
        assert_eq!(lock(&forms.forms).len(), 1, "unused formats are removed");
    }
}
