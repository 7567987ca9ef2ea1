//! A lock-free cell for the newest value. It has slots, each with a count of its readers. It uses
//! only atomics, so that `tests/loom_publish.rs` can check every interleaving of this file.
//!
//! A reader increments the count of the slot `newest`, checks that `newest` is unchanged, clones
//! the value and decrements the count. The writer claims another slot without readers by
//! compare-and-swap, writes it, and then updates `newest`. A reader that finds a claimed or
//! unpublished slot starts again. Several writers would be safe, but the order of their values
//! would be undefined.
#[cfg(feature = "loom")]
use loom::{
    cell::UnsafeCell,
    hint::spin_loop,
    sync::atomic::{AtomicUsize, Ordering},
};
#[cfg(not(feature = "loom"))]
use std::{
    hint::spin_loop,
    sync::atomic::{AtomicUsize, Ordering},
};

/// There are more slots than readers that are likely to clone at once. loom uses two, to bound its
/// search.
const SLOTS: usize = if cfg!(feature = "loom") { 2 } else { 32 };

/// Set in `Slot::readers` while the writer has the slot.
const CLAIMED: usize = 1 << (usize::BITS - 1);

/// Holds the newest value.
#[derive(Debug)]
pub(crate) struct Latest<T> {
    newest: AtomicUsize,
    slots: [Slot<T>; SLOTS],
}

#[derive(Debug)]
struct Slot<T> {
    readers: AtomicUsize,
    value: UnsafeCell<Option<T>>,
}

/// Has the interface of loom's cell: only a closure can access the value.
#[cfg(not(feature = "loom"))]
#[derive(Debug)]
struct UnsafeCell<T>(std::cell::UnsafeCell<T>);

#[cfg(not(feature = "loom"))]
impl<T> UnsafeCell<T> {
    fn new(value: T) -> Self {
        Self(std::cell::UnsafeCell::new(value))
    }

    fn with<R>(&self, body: impl FnOnce(*const T) -> R) -> R {
        body(self.0.get())
    }

    fn with_mut<R>(&self, body: impl FnOnce(*mut T) -> R) -> R {
        body(self.0.get())
    }
}

// SAFETY: the values are reached through `get` and `set` alone. Both go through `readers`: any
// number of threads may clone a value at once (hence `T: Sync`), or one may replace it and drop the
// old one (hence `T: Send`), never both.
unsafe impl<T: Send + Sync> Sync for Latest<T> {}

impl<T: Clone> Latest<T> {
    pub(crate) fn new(value: T) -> Self {
        let slots = std::array::from_fn(|_| Slot {
            readers: AtomicUsize::new(0),
            value: UnsafeCell::new(None),
        });
        let latest = Self { newest: AtomicUsize::new(0), slots };
        latest.set(value);
        latest
    }

    /// Returns the newest value. A thread never gets an older value than it got before.
    pub(crate) fn get(&self) -> T {
        loop {
            // Acquire: pairs with the release in `set`, so that the slot is seen as it was when it
            // became the newest, or later.
            let at = self.newest.load(Ordering::Acquire);
            // If the writer has reused the slot, the increment acquires its release, so this thread
            // also sees that `newest` changed. If `newest` still names the slot, its value is
            // published.
            if let Some(counted) = ReadGuard::into(&self.slots[at])
                && self.newest.load(Ordering::Acquire) == at
                && let Some(value) = counted.clone_value()
            {
                return value;
            }
            spin_loop();
        }
    }

    /// Replaces the newest value.
    pub(crate) fn set(&self, value: T) {
        let newest = self.newest.load(Ordering::Relaxed);
        let mut at = newest;
        loop {
            at = (at + 1) % SLOTS;
            if at != newest && self.slots[at].claim() {
                break;
            }
            spin_loop();
        }
        let slot = &self.slots[at];
        let old = slot.value.with_mut(|cell| {
            // SAFETY: the slot is claimed, so readers do not access the value and no other writer
            // can claim it.
            unsafe { (*cell).replace(value) }
        });
        // Release: a reader that finds the slot unclaimed sees the complete value.
        slot.readers.fetch_sub(CLAIMED, Ordering::Release);
        self.newest.store(at, Ordering::Release);
        // Drop the old value last, so that freeing it delays no reader.
        drop(old);
    }
}

impl<T> Slot<T> {
    fn claim(&self) -> bool {
        // Acquire: the clones of all earlier readers happen before this write.
        self.readers.compare_exchange(0, CLAIMED, Ordering::AcqRel, Ordering::Relaxed).is_ok()
    }
}

/// Registers a reader of an unclaimed slot. Dropping it decrements the count, even if a clone
/// panics.
struct ReadGuard<'a, T>(&'a Slot<T>);

impl<'a, T> ReadGuard<'a, T> {
    fn into(slot: &'a Slot<T>) -> Option<Self> {
        let counted = Self(slot);
        // Acquire: pairs with the writer's release of its claim. If claimed, the drop of `counted`
        // takes the count back.
        let before = slot.readers.fetch_add(1, Ordering::Acquire);
        (before & CLAIMED == 0).then_some(counted)
    }
}

impl<T: Clone> ReadGuard<'_, T> {
    fn clone_value(&self) -> Option<T> {
        self.0.value.with(|cell| {
            // SAFETY: the slot was unclaimed when this guard was created, and cannot be claimed
            // until the guard is dropped.
            unsafe { (*cell).clone() }
        })
    }
}

impl<T> Drop for ReadGuard<'_, T> {
    fn drop(&mut self) {
        // Release: pairs with the writer's claim.
        self.0.readers.fetch_sub(
            1,
            if cfg!(feature = "weakened") { Ordering::Relaxed } else { Ordering::Release },
        );
    }
}

#[cfg(all(test, not(feature = "loom")))]
mod tests {
    use super::Latest;
    use std::sync::Arc;

    #[test]
    fn readers_never_go_back_and_nothing_leaks() {
        let first = Arc::new(0_u64);
        let latest = Latest::new(first.clone());
        std::thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(|| {
                    let mut seen = 0;
                    while seen < 20_000 {
                        let now = *latest.get();
                        assert!(now >= seen, "{now} after {seen}");
                        seen = now;
                    }
                });
            }
            for value in 1..=20_000 {
                latest.set(Arc::new(value));
            }
        });
        drop(latest);
        assert_eq!(Arc::strong_count(&first), 1);
    }
}
