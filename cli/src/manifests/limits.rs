//! The limits on the manifests of one command. docs/guides/operations/configuration.md states them.

/// The text for `apply` and `forecast apply`. One request holds 3 MiB of compact JSON, and
/// indentation and comments make a file several times larger.
pub(super) const CHANGE_TEXT_BYTES_MAX: usize = 16 << 20;
/// The text for `check` and for test clusters. It holds 10,000 pods as `kubectl get` prints them.
pub(super) const TEXT_BYTES_MAX: usize = 64 << 20;
/// The part of that text that pipes and kustomizations may have. They do not tell their size, so
/// this much is in memory before they are refused.
pub(super) const PIPED_BYTES_MAX: usize = 32 << 20;
/// The files and directories of one command. Empty ones have no bytes, but each takes time.
pub(super) const PATHS_MAX: usize = 50_000;
/// The memory that the objects of `check` may need in any case, and for each byte of their text.
/// Objects need 10 to 50 times their text, so only aliases reach the sum.
pub(super) const MEMORY_BYTES_MIN: usize = 32 << 20;
pub(super) const MEMORY_PER_TEXT_BYTE_MAX: usize = 64;
/// The files with problems that one error names.
pub(super) const NAMED_PROBLEMS_MAX: usize = 20;
