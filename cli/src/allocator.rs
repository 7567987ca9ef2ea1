//! The program's allocator, and its settings for a member.
use libmimalloc_sys::{mi_option_set_default, mi_option_t};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// `mi_option_purge_delay`, for which the bindings have no constant.
const PURGE_DELAY: mi_option_t = 15;

/// Keeps freed memory for a second instead of 10 ms, unless `MIMALLOC_PURGE_DELAY` is set. A busy
/// member would otherwise return the buffers of each entry to the kernel, and take page faults for
/// the next entry.
///
/// # Safety
/// No other thread may run, because mimalloc's options have no lock.
pub(crate) unsafe fn delay_purges() {
    // SAFETY: the caller is the only thread.
    unsafe { mi_option_set_default(PURGE_DELAY, 1_000) };
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_option_has_the_documented_default_of_the_purge_delay() {
        // SAFETY: no test changes an option.
        assert_eq!(unsafe { libmimalloc_sys::mi_option_get(super::PURGE_DELAY) }, 10);
    }
}
