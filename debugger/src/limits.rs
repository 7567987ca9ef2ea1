//! The limits on the work and the size of one answer.
use std::time::Duration;

/// The changes that a scan reads from the history at a time.
pub const SCAN_PAGE: usize = 64;
/// The changes that one scan reads, including those that the caller may not see.
pub const SCAN_CHANGES_MAX: usize = 20_000;
/// The bytes of the objects that one scan reads.
pub const SCAN_BYTES_MAX: usize = 128 << 20;

/// A pause of this length ends an operation.
pub const OPERATION_PAUSE: Duration = Duration::from_secs(5);
/// The changes of one operation.
pub const OPERATION_CHANGES_MAX: usize = 4_096;
/// The bytes of their objects.
pub const OPERATION_BYTES_MAX: usize = 64 << 20;

/// The characters of a value in an answer. Of a longer one, the part that differs is kept.
pub const VALUE_CHARS_MAX: usize = 4_096;
/// The characters of a value in a sentence.
pub const SENTENCE_VALUE_CHARS_MAX: usize = 60;

/// The objects, and the namespaces, among which a similar name is searched.
pub const SIMILAR_NAMES_MAX: usize = 2_000;
/// The characters of two names that are compared.
pub const SIMILAR_CHARS_MAX: usize = 64;
/// The deletions among which a similar name or a deleted kind is searched.
pub const DELETIONS_SEARCHED_MAX: usize = 128;
