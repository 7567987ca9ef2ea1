//! CPU time and memory limits for one input, as a function of its length.
use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Base time limit. It allows for an instrumented, unoptimized build on a busy machine, where the
/// first OpenAPI request takes 150 ms.
const MILLIS: u64 = 1_000;
/// The base time limit of the target `expression`. With instrumentation, CEL's parser needs 0.3 ms
/// for each byte of a deeply nested list, and an input has up to 4 KiB.
const EXPRESSION_MILLIS: u64 = 4_000;
/// Additional time per input byte.
const MICROS_A_BYTE: u64 = 4;
/// Base limit of peak memory, in bytes.
const MEMORY: usize = 32 * 1024 * 1024;
/// Additional memory per input byte.
const MEMORY_A_BYTE: usize = 512;

#[global_allocator]
static COUNTED: Counted = Counted;
static ALLOCATED: AtomicUsize = AtomicUsize::new(0);
static PEAK: AtomicUsize = AtomicUsize::new(0);

struct Counted;

fn more(size: usize) {
    PEAK.fetch_max(ALLOCATED.fetch_add(size, Relaxed) + size, Relaxed);
}

// SAFETY: every call is forwarded to the system allocator; this type only updates counters.
unsafe impl GlobalAlloc for Counted {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        more(layout.size());
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        ALLOCATED.fetch_sub(layout.size(), Relaxed);
        unsafe { System.dealloc(at, layout) }
    }

    unsafe fn realloc(&self, at: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        more(size);
        ALLOCATED.fetch_sub(layout.size(), Relaxed);
        unsafe { System.realloc(at, layout, size) }
    }
}

/// Runs the target and panics if the input exceeds a limit.
pub fn within(run: fn(&[u8]), bytes: &[u8]) {
    let before = micros();
    let allocated = ALLOCATED.load(Relaxed);
    PEAK.store(allocated, Relaxed);
    run(bytes);
    let took = micros() - before;
    let peak = PEAK.load(Relaxed).saturating_sub(allocated);
    let length = bytes.len() as u64;
    let is_expression = std::env::var_os("RUTTER_FUZZ").is_some_and(|name| name == "expression");
    let millis = if is_expression { EXPRESSION_MILLIS } else { MILLIS };
    let micros_max = millis * 1_000 + MICROS_A_BYTE * length;
    let memory_max = MEMORY + MEMORY_A_BYTE * bytes.len();
    if std::env::var_os("RUTTER_FUZZ_COST").is_some() {
        eprintln!("{length} bytes: {took} us, peak memory {peak} bytes");
    }
    assert!(took <= micros_max, "{length} bytes took {took} us; the limit is {micros_max}");
    assert!(
        peak <= memory_max,
        "{length} bytes needed {peak} bytes of memory; the limit is {memory_max}"
    );
}

/// CPU time of all threads of this process, so that other processes do not affect it.
fn micros() -> u64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer refers to a local timespec.
    unsafe { libc::clock_gettime(libc::CLOCK_PROCESS_CPUTIME_ID, &mut time) };
    time.tv_sec.unsigned_abs() * 1_000_000 + time.tv_nsec.unsigned_abs() / 1_000
}
