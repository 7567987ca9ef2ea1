//! An optional hook around each poll of a simulated task. Tests use it to detect simulated code
//! that reads a real clock.
use std::sync::OnceLock;

static HOOK: OnceLock<fn(bool)> = OnceLock::new();

/// Installs the hook for the whole process. It is called on the run's thread, with `true` before
/// each poll and `false` after it.
pub fn install(hook: fn(bool)) {
    // Only the first hook is kept.
    let _ = HOOK.set(hook);
}

pub(crate) fn within<T>(body: impl FnOnce() -> T) -> T {
    let Some(hook) = HOOK.get() else { return body() };
    hook(true);
    let done = body();
    hook(false);
    done
}
