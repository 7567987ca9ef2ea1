//! The one way to discard a `Result`. Lints and `tools/tidy` forbid the forms that give no reason,
//! so a search for `ignore_error` lists the errors that Rutter does not act on.

/// Discards a result whose error does not matter.
pub trait IgnoreError {
    /// Drops the result. `reason` is only for the reader, like the text of an `expect`: it says why
    /// nothing is lost and nobody is misled if the operation has failed.
    fn ignore_error(self, reason: &'static str);
}

impl<T, E> IgnoreError for Result<T, E> {
    #[inline]
    fn ignore_error(self, _reason: &'static str) {}
}
