//! The limits of the answers about one author.

/// The newest revisions whose authors are compared with a name that is short or misspelt.
pub const AUTHOR_REVISIONS_MAX: u64 = 20_000;
/// The service accounts of one name that are tested for changes.
pub const NAMESAKES_MAX: usize = 32;
/// The bindings in which an author without changes is looked up.
pub const BINDINGS_SEARCHED_MAX: usize = 10_000;
/// The authors that the error about an ambiguous name lists.
pub const CANDIDATES_SHOWN_MAX: usize = 8;
/// The accesses of one answer. Repetitions count once.
pub const ACCESSES_MAX: usize = 1_000;
/// The gaps in the record of accesses that one answer names.
pub const GAPS_SHOWN_MAX: usize = 8;
/// The changes that the preview of an undo lists with their authors. It counts the others.
pub const SELECTED_SHOWN_MAX: usize = 200;
/// The revisions in the list of one undo.
pub const LISTED_REVISIONS_MAX: usize = 1_000;
