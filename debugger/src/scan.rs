//! Reads the changes that the caller may see, newest first, with bounded work and memory.
use crate::limits::{SCAN_BYTES_MAX, SCAN_CHANGES_MAX, SCAN_PAGE};
use crate::past::Past;
use api::status::Status;
use model::revision::Revision;
use store::history::query::{ChangeQuery, RecordedChange};

/// The readable changes that match a query. The query's limit counts only those.
pub struct Scan<'a> {
    past: Past<'a>,
    /// Selects the changes that are not consumed yet.
    query: ChangeQuery,
    page: std::vec::IntoIter<RecordedChange>,
    is_last_page: bool,
    changes_read: usize,
    bytes_read: usize,
}

impl<'a> Scan<'a> {
    #[must_use]
    pub fn new(past: Past<'a>, query: ChangeQuery) -> Self {
        let page = Vec::new().into_iter();
        Self { past, query, page, is_last_page: false, changes_read: 0, bytes_read: 0 }
    }

    /// Returns the `through` of a query for the rest, or `None` if all matches were read. A scan
    /// ends early when it has read too much.
    #[must_use]
    pub fn rest(&self) -> Option<Revision> {
        (!self.is_last_page || self.page.len() > 0).then_some(self.query.through)
    }

    fn read_page(&mut self) -> Result<(), Status> {
        // The first page is small if few changes are wanted, because they are usually readable.
        let limit = self.query.limit.saturating_add(self.changes_read).min(SCAN_PAGE);
        self.is_last_page = true;
        let page = self.past.changes(&ChangeQuery { limit, ..self.query.clone() })?;
        self.is_last_page = page.len() < limit;
        self.page = page.into_iter();
        Ok(())
    }
}

impl Iterator for Scan<'_> {
    type Item = Result<RecordedChange, Status>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.query.limit > 0
            && self.changes_read < SCAN_CHANGES_MAX
            && self.bytes_read < SCAN_BYTES_MAX
        {
            if self.page.len() == 0
                && !self.is_last_page
                && let Err(error) = self.read_page()
            {
                return Some(Err(error));
            }
            let change = self.page.next()?;
            self.query.through = Revision(change.event.revision.0 - 1);
            self.changes_read += 1;
            self.bytes_read += bytes_of(&change);
            if self.past.access.may_read(&change.event.object) {
                self.query.limit -= 1;
                return Some(Ok(change));
            }
        }
        None
    }
}

/// Returns the size of the object before and after a change.
#[must_use]
pub fn bytes_of(change: &RecordedChange) -> usize {
    let event = &change.event;
    event.object.bytes.len() + event.before.as_ref().map_or(0, |before| before.bytes.len())
}
