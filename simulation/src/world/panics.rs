//! Captures the messages of panicking tasks. The panic hook stays silent only for panics that are
//! caught here.
use std::cell::Cell;
use std::panic::AssertUnwindSafe;
use std::sync::Once;

thread_local! {
    static CATCHING: Cell<bool> = const { Cell::new(false) };
    static LAST: Cell<Option<String>> = const { Cell::new(None) };
}

/// Returns the message of a panic that the last `body` has caught itself, as controllers do.
pub(crate) fn take_handled() -> Option<String> {
    LAST.take()
}

/// Runs `body` and returns its panic message as the error.
pub(crate) fn catch<T>(body: impl FnOnce() -> T) -> Result<T, String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            if CATCHING.get() {
                LAST.set(Some(info.to_string()));
            } else {
                before(info);
            }
        }));
    });
    CATCHING.set(true);
    let result = std::panic::catch_unwind(AssertUnwindSafe(body));
    CATCHING.set(false);
    result.map_err(|_| LAST.take().unwrap_or_else(|| "the panic has no message".into()))
}
