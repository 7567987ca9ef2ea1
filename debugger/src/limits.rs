//! The limits on the work and the size of one answer.
use std::time::Duration;

/// The changes in the first page of a scan. Each further page is twice as large.
pub const SCAN_FIRST_PAGE: usize = 32;
/// The pages of one scan: about 32,000 changes.
pub const SCAN_PAGES_MAX: u32 = 10;
/// The pages of one scan that may end at the history's limit of work or memory.
pub const SCAN_SHORT_PAGES_MAX: u32 = 4;
/// The bytes of the objects that one scan reads.
pub const SCAN_BYTES_MAX: usize = 128 << 20;

/// A pause of this length ends an operation.
pub const OPERATION_PAUSE: Duration = Duration::from_secs(5);
/// An operation may last for this many times `OPERATION_PAUSE`, before and after a revision.
pub const OPERATION_STEPS_MAX: usize = 256;
/// The changes of one operation.
pub const OPERATION_CHANGES_MAX: usize = 4_096;
/// The bytes of their objects.
pub const OPERATION_BYTES_MAX: usize = 64 << 20;

/// The items of one page of a list.
pub const PAGE_ITEMS_MAX: usize = 500;
/// A page ends when its items have this many bytes.
pub const PAGE_BYTES_MAX: usize = 8 << 20;
/// The deletions of one page for which the request is searched.
pub const REQUESTERS_MAX: usize = 64;
/// The lines of an object in `blame`.
pub const BLAME_LINES_MAX: usize = 20_000;
/// The changed fields of one object in an answer.
pub const FIELDS_MAX: usize = 100;
/// The changed fields of one object in a sentence.
pub const SENTENCE_FIELDS_MAX: usize = 4;
/// The characters of a program's name.
pub const PROGRAM_CHARS_MAX: usize = 40;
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
