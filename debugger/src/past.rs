//! The input of every answer: a log's history, its newest view, and what the caller may read.
use api::kinds::registry::KindRegistry;
use api::status::{Reason, Status};
use model::object::Object;
use model::object::key::Key;
use model::revision::{Millis, Revision};
use std::sync::Arc;
use store::history::History;
use store::history::query::{ChangeQuery, MinuteCounts, Page, Point, RecordedChange, Scope};
use store::log::error::LogError;
use store::log_replay::HistoryError;
use store::view::View;

/// The resource of `history.rutter.dev` on which `create` allows bringing back the values of
/// Secrets that other users have removed. Of the default roles, only `cluster-admin` has it.
pub const SECRET_RESTORES: &str = "secretrestores";

/// What the caller may learn. Nothing of an object that it may not read today appears in an answer:
/// no name, no value and no author.
pub trait ReadAccess {
    /// Whether the caller may read this version of an object, which may be past or deleted.
    fn may_read(&self, object: &Object) -> bool;
    /// Whether the caller may read every object of the cluster. `false` only costs time.
    fn may_read_all(&self) -> bool {
        false
    }
    /// Whether the caller has the right [`SECRET_RESTORES`] in the namespace.
    fn may_restore_any_secret(&self, _namespace: &str) -> bool {
        false
    }
    /// Says which members may have served execs or reads that are not in the log, in sentences
    /// without a full stop. The log alone does not tell which members exist, and which are down.
    fn unrecorded_accesses(&self) -> Vec<String> {
        Vec::new()
    }
    /// Decrypts a Secret, and returns any other object as it is. `None` if its key is forgotten.
    /// The values of a Secret may be compared and written back, but never shown.
    fn open(&self, object: &Arc<Object>) -> Option<Arc<Object>>;
}

/// May read everything.
pub struct FullAccess;

impl ReadAccess for FullAccess {
    fn may_read_all(&self) -> bool {
        true
    }

    fn may_read(&self, _: &Object) -> bool {
        true
    }

    fn may_restore_any_secret(&self, _: &str) -> bool {
        true
    }

    fn open(&self, object: &Arc<Object>) -> Option<Arc<Object>> {
        Some(object.clone())
    }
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
    /// Returns the matching changes up to `present`, newest first. Only the query bounds the work
    /// and the memory, so use `search` if a client chooses the query.
    ///
    /// # Errors
    /// 410 if a damaged part of the log may hold one of them, and 503 if the log cannot be read.
    pub fn changes(&self, query: &ChangeQuery) -> Result<Vec<RecordedChange>, Status> {
        let through = query.through.min(self.present.revision());
        self.history.changes(&ChangeQuery { through, ..query.clone() }).map_err(unreadable)
    }

    /// Like `changes`, but without those in damaged parts of the log. It serves to look up a name
    /// or a time, where a missing change can only make the lookup find nothing.
    ///
    /// # Errors
    /// 503 if the log cannot be read.
    pub fn readable_changes(&self, query: &ChangeQuery) -> Result<Vec<RecordedChange>, Status> {
        let through = query.through.min(self.present.revision());
        let page = self.history.readable_changes(&ChangeQuery { through, ..query.clone() });
        Ok(page.map_err(unreadable)?.items)
    }

    /// Like `readable_changes`, but `wanted` selects before the limit applies, and the page ends
    /// early after a bounded amount of work or memory. `wanted` sees the changes in any order.
    ///
    /// # Errors
    /// 503 if the log cannot be read.
    pub fn search(
        &self,
        query: &ChangeQuery,
        wanted: &dyn Fn(&RecordedChange) -> bool,
    ) -> Result<Page<RecordedChange>, Status> {
        let through = query.through.min(self.present.revision());
        self.history.search(&ChangeQuery { through, ..query.clone() }, wanted).map_err(unreadable)
    }

    /// Counts the changes of the revisions after `after` up to `through`, in one namespace or all.
    ///
    /// # Errors
    /// 503 if the log cannot be read.
    pub fn counts_by_minute(
        &self,
        namespace: Option<&str>,
        after: Revision,
        through: Revision,
    ) -> Result<Page<MinuteCounts>, Status> {
        let through = through.min(self.present.revision());
        self.history.counts_by_minute(namespace, after, through).map_err(unreadable)
    }

    /// Returns the revision that was the newest at `time`.
    ///
    /// # Errors
    /// 410 if the time is no longer retained; 503 if the log cannot be read.
    pub fn revision_at_time(&self, time: Millis) -> Result<Revision, Status> {
        if time >= self.present.time() {
            return Ok(self.present.revision());
        }
        let revision = self.history.revision_at_time(time).map_err(unreadable)?;
        Ok(revision.min(self.present.revision()))
    }

    /// Like `view_at`, after the log entry `index`. With a command's `read_index` it is the view of
    /// that decision, including its time.
    ///
    /// # Errors
    /// As `view_at`.
    pub fn view_at_index(&self, index: u64, scopes: &[Scope]) -> Result<View, Status> {
        let newest = self.present.index();
        if index == newest {
            return Ok(self.present.clone());
        }
        let missing = || {
            Status::bad_request(format!("there is no log entry {index}; the newest is {newest}"))
        };
        if index > newest {
            return Err(missing());
        }
        let view = self.history.scoped_view(Point::Index(index), scopes);
        view.map_err(unreadable)?.ok_or_else(missing)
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
        let view = self.history.scoped_view(Point::Revision(revision), scopes);
        view.map_err(unreadable)?.ok_or_else(missing)
    }
}

/// 410 for history that is deleted or damaged, and otherwise 503.
#[must_use]
pub fn unreadable(error: HistoryError) -> Status {
    match error {
        HistoryError::NotRetained { .. } | HistoryError::Log(LogError::NotRetained { .. }) => {
            Status::new(410, Reason::Expired, error.to_string())
        }
        error if error.damaged() => Status::new(410, Reason::Expired, error.to_string()),
        error => Status::unavailable(format!("the past cannot be read: {error}")),
    }
}
