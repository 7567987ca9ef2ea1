//! The program's allocator, and its settings for a member and for an agent.
//!
//! It is mimalloc, because glibc's allocator would take a third of a member's time. Huge pages are
//! off, because they would double the memory of an empty member. mimalloc keeps freed memory for a
//! second, which suits a busy member.
use libmimalloc_sys::{mi_collect, mi_malloc, mi_option_purge_delay, mi_option_set_default};
use mimalloc::MiMalloc;
use std::alloc::{GlobalAlloc, Layout};

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// `MiMalloc` always asks for an alignment, which doubles the instructions of a small allocation.
struct Allocator;

// SAFETY: all blocks are mimalloc's, and each of those is aligned to a word at least.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if layout.align() <= size_of::<usize>() {
            // SAFETY: any size is allowed.
            return unsafe { mi_malloc(layout.size()) }.cast();
        }
        // SAFETY: the caller's contract is the same.
        unsafe { MiMalloc.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's contract is the same.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller's contract is the same.
        unsafe { MiMalloc.dealloc(block, layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller's contract is the same.
        unsafe { MiMalloc.realloc(block, layout, size) }
    }
}

/// Returns freed memory to the kernel at once, unless `MIMALLOC_PURGE_DELAY` is set. After any
/// delay, a thread returns its memory only when it allocates or frees much again. So an idle agent
/// would keep what its last burst of work has needed.
///
/// # Safety
/// No other thread may run, because mimalloc's options have no lock.
pub(crate) unsafe fn purge_at_once() {
    // SAFETY: the caller is the only thread.
    unsafe { mi_option_set_default(mi_option_purge_delay, 0) };
}

/// Returns the free memory of this thread to the kernel now.
pub(crate) fn return_free_memory() {
    // SAFETY: it may be called at any time, and touches no block that is in use.
    unsafe { mi_collect(true) };
}

/// Makes glibc, which allocates for RocksDB, return large blocks to the kernel. By default it
/// raises this threshold, and then keeps the buffers of each checkpoint (mallopt(3)).
///
/// # Safety
/// No other thread may run.
pub(crate) unsafe fn return_large_blocks() {
    #[cfg(target_env = "gnu")]
    // SAFETY: the caller is the only thread.
    unsafe {
        nix::libc::mallopt(nix::libc::M_MMAP_THRESHOLD, 128 * 1024);
    }
}
