//! The input of every answer: a log's history, its newest view, and what the caller may read.
use api::kinds::registry::KindRegistry;
use api::status::Status;
use model::object::Object;
use model::object::key::Key;
use model::revision::{Millis, Revision};
use std::sync::Arc;
use store::history::History;
use store::history::query::{ChangeQuery, RecordedChange, Scope};
use store::log::error::LogError;
use store::log_replay::HistoryError;
use store::view::View;

/// What the caller may learn. Nothing of an object that it may not read today appears in an answer:
/// no name, no value and no author.
pub trait ReadAccess {
    /// Whether the caller may read this version of an object, which may be past or deleted.
    fn may_read(&self, object: &Object) -> bool;
    /// Decrypts a Secret, and returns any other object as it is. `None` if its key is forgotten.
    /// The values of a Secret may be compared and written back, but never shown.
    fn open(&self, object: &Arc<Object>) -> Option<Arc<Object>>;
}

/// The history up to one view. Its reads block, and are not filtered by `access`, because decisions
/// must be made again on whole views.
#[derive(Clone, Copy)]
pub struct Past<'a> {
    pub history: &'a History,
    pub present: &'a View,
    /// The kinds of `present`.
    pub kinds: &'a KindRegistry,
    /// The cluster's time.
    pub now: Millis,
    pub access: &'a dyn ReadAccess,
}

impl Past<'_> {
    /// Returns the matching changes up to `present`, newest first.
    ///
    /// # Errors
    /// 503 if the log cannot be read.
    pub fn changes(&self, query: &ChangeQuery) -> Result<Vec<RecordedChange>, Status> {
        let through = query.through.min(self.present.revision());
        self.history.changes(&ChangeQuery { through, ..query.clone() }).map_err(unreadable)
    }

    /// Returns the object as it was at `revision`, if it existed.
    ///
    /// # Errors
    /// 410 if the revision is no longer retained; 503 if the log cannot be read.
    pub fn object_at(&self, key: &Key, revision: Revision) -> Result<Option<Arc<Object>>, Status> {
        Ok(self.view_at(revision, &[Scope::object(key)])?.get_key(key).cloned())
    }

    /// Returns a view that is exact for the objects in `scopes`. Its cost follows their size.
    ///
    /// # Errors
    /// 400 if the revision does not exist; 410 if it is no longer retained; 503 if the log cannot
    /// be read.
    pub fn view_at(&self, revision: Revision, scopes: &[Scope]) -> Result<View, Status> {
        let newest = self.present.revision();
        if revision == newest {
            return Ok(self.present.clone());
        }
        let missing = || {
            Status::bad_request(format!("there is no revision {revision}; the newest is {newest}"))
        };
        if revision > newest {
            return Err(missing());
        }
        self.history.scoped_view_at(revision, scopes).map_err(unreadable)?.ok_or_else(missing)
    }
}

/// 410 for history that is deleted or damaged, and otherwise 503.
#[must_use]
pub fn unreadable(error: HistoryError) -> Status {
    match error {
        HistoryError::NotRetained { .. } | HistoryError::Log(LogError::NotRetained { .. }) => {
            Status::new(410, "Expired", error.to_string())
        }
        error if error.damaged() => Status::new(410, "Expired", error.to_string()),
        error => Status::unavailable(format!("the past cannot be read: {error}")),
    }
}
