//! Counts the bytes that all threads allocate. nextest gives each test a process of its own.
use mimalloc::MiMalloc;
use std::alloc::{GlobalAlloc, Layout};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// An allocation beyond this fails and ends the test, because unbounded work would not return.
const LIVE_BYTES_MAX: usize = 4 << 30;

#[global_allocator]
static ALLOCATOR: Counting = Counting;
static TOTAL: AtomicUsize = AtomicUsize::new(0);
static LIVE: AtomicUsize = AtomicUsize::new(0);
static PEAK: AtomicUsize = AtomicUsize::new(0);

struct Counting;

// SAFETY: every call is forwarded to mimalloc, or fails.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        TOTAL.fetch_add(layout.size(), Relaxed);
        let live = LIVE.fetch_add(layout.size(), Relaxed) + layout.size();
        if live > PEAK.load(Relaxed) {
            PEAK.store(live, Relaxed);
        }
        // SAFETY: the caller's guarantees are those that mimalloc needs.
        if live > LIVE_BYTES_MAX { std::ptr::null_mut() } else { unsafe { MiMalloc.alloc(layout) } }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        LIVE.fetch_sub(layout.size(), Relaxed);
        // SAFETY: `at` came from mimalloc.
        unsafe { MiMalloc.dealloc(at, layout) }
    }
}

#[derive(Clone, Copy)]
pub struct Cost {
    /// All bytes that were allocated, and the most that were in use at one time.
    pub total: usize,
    pub peak: usize,
    pub time: std::time::Duration,
}

pub async fn measure<T>(work: impl Future<Output = T>) -> (T, Cost) {
    let began = rt::now();
    let total = TOTAL.load(Relaxed);
    let live = LIVE.load(Relaxed);
    PEAK.store(live, Relaxed);
    let result = work.await;
    let total = TOTAL.load(Relaxed) - total;
    (
        result,
        Cost { total, peak: PEAK.load(Relaxed).saturating_sub(live), time: rt::now().since(began) },
    )
}
