//! Measures work as the bytes that a thread allocates, which no other load on the machine changes.
use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

thread_local! {
    static ALLOCATED: Cell<usize> = const { Cell::new(0) };
    static LIMIT: Cell<usize> = const { Cell::new(usize::MAX) };
}

struct Counting;

// SAFETY: every call is forwarded to the system allocator, or fails.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATED.set(ALLOCATED.get() + layout.size());
        if ALLOCATED.get() > LIMIT.get() {
            LIMIT.set(usize::MAX);
            return std::ptr::null_mut();
        }
        // SAFETY: the caller's guarantees are those that the system allocator needs.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        // SAFETY: `at` came from the system allocator.
        unsafe { System.dealloc(at, layout) }
    }
}

/// Returns the result of `run`, and the bytes that it allocated. An allocation beyond `bytes_max`
/// fails and ends the test, because unbounded work would not return.
pub fn measure<T>(bytes_max: usize, run: impl FnOnce() -> T) -> (T, usize) {
    ALLOCATED.set(0);
    LIMIT.set(bytes_max);
    let result = run();
    LIMIT.set(usize::MAX);
    (result, ALLOCATED.get())
}
