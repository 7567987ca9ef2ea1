//! Recognizes a request whose first try was written, although its answer did not reach the client.
//!
//! A client confirms a preview by sending back its digest, which ends with the revision of that
//! preview. The command's note has this digest, so only the caller's later changes are searched.
use super::messages::TransactionStatus;
use crate::past::Past;
use crate::scan::{Scan, ScanStep};
use api::status::Status;
use model::note::Note;
use model::revision::Revision;
use store::history::query::{Authors, ChangeQuery, RecordedChange, Scope};

/// Separates the hash of a digest from its revision.
const SEPARATOR: char = '@';

/// Returns the digest of a preview of this revision.
#[must_use]
pub fn digest(hash: &str, revision: Revision) -> String {
    format!("{hash}{SEPARATOR}{revision}")
}

/// Whether two digests are those of the same result.
#[must_use]
pub fn is_same_result(one: &str, other: &str) -> bool {
    one.split(SEPARATOR).next() == other.split(SEPARATOR).next()
}

/// Returns the answer to a repeated request, if `user` has written the preview with this digest.
///
/// # Errors
/// 503 if the log cannot be read.
pub fn find(past: Past<'_>, user: &str, digest: &str) -> Result<Option<TransactionStatus>, Status> {
    let revision = digest.split_once(SEPARATOR).and_then(|(_, revision)| revision.parse().ok());
    let Some(after) = revision.map(Revision) else { return Ok(None) };
    let authors = Authors::User(user.into());
    let query = ChangeQuery { after, authors, ..ChangeQuery::newest(Scope::default(), 1) };
    let has_digest = |change: &RecordedChange| match Note::parse(&change.command.note) {
        Note::Request(note) => note.digest.as_deref() == Some(digest),
        _ => false,
    };

    // If the search ends early, the digest still keeps the plan from being written twice.
    let ScanStep::Change(change) = Scan::filtered(past, query, &has_digest).step()? else {
        return Ok(None);
    };
    Ok(Some(TransactionStatus {
        digest: digest.into(),
        revisions: Some([change.command.first.0, change.command.last.0]),
        ..TransactionStatus::default()
    }))
}
