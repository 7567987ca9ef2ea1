//! Reads one list of changes from the history index, newest first.
use crate::history::index::reader::IndexReader;
use crate::history::index::rows::{self, Version};
pub(crate) use crate::history::index::rows::{Posting, Term};
use crate::history::index::storage::IndexError;
use crate::history::query::Scope;
use crate::limits::INDEX_SCAN_ROWS_MAX;
use model::revision::Revision;
use std::collections::VecDeque;

/// The changes of one term, or the versions of one object.
pub(crate) struct Postings {
    prefix: Vec<u8>,
    is_of_object: bool,
    after: Revision,
    /// The newest revision that is not read yet.
    through: Revision,
    /// The changes that were read from the index and not returned yet, newest first.
    ahead: VecDeque<Posting>,
    /// The rows of the next scan. Most reads need only the first.
    rows: usize,
}

impl Postings {
    /// Lists the changes after `after` up to `through`.
    pub(crate) fn of_term(term: Term<'_>, after: Revision, through: Revision) -> Self {
        let mut prefix = Vec::new();
        term.put(&mut prefix);
        Self { prefix, is_of_object: false, after, through, ahead: VecDeque::new(), rows: 1 }
    }

    /// Like `of_term`. It ignores a name, unless the scope is one object.
    pub(crate) fn of_scope(scope: &Scope, after: Revision, through: Revision) -> Self {
        let term = match (scope.resource.as_deref(), scope.namespace.as_deref()) {
            (None, None) => Term::All,
            (Some(resource), None) => Term::Resource(resource),
            (None, Some(namespace)) => Term::Namespace(namespace),
            (Some(resource), Some(namespace)) => Term::ResourceInNamespace(resource, namespace),
        };
        let postings = Self::of_term(term, after, through);
        match scope.key() {
            Some(key) => {
                Self { prefix: rows::versions_prefix(&key), is_of_object: true, ..postings }
            }
            None => postings,
        }
    }

    pub(crate) fn next(
        &mut self,
        reader: &mut IndexReader<'_>,
    ) -> Result<Option<Posting>, IndexError> {
        self.read_ahead(reader)?;
        Ok(self.ahead.pop_front())
    }

    /// The next changes, as far as they are read already.
    pub(crate) fn upcoming(&self) -> impl Iterator<Item = Posting> {
        self.ahead.iter().copied()
    }

    /// Whether the list has `revision`. Each call must name an older one.
    pub(crate) fn has(
        &mut self,
        reader: &mut IndexReader<'_>,
        revision: Revision,
    ) -> Result<bool, IndexError> {
        self.ahead.drain(..self.ahead.partition_point(|posting| posting.revision > revision));
        if self.through > revision {
            self.through = revision;
            self.rows = 1;
        }
        self.read_ahead(reader)?;
        Ok(self.ahead.front().is_some_and(|posting| posting.revision == revision))
    }

    /// Fills `ahead` from the next rows, if it is empty. Each scan reads four times as many rows as
    /// the one before, so a short read stays cheap and a long one needs few scans.
    fn read_ahead(&mut self, reader: &mut IndexReader<'_>) -> Result<(), IndexError> {
        if !self.ahead.is_empty() || self.through <= self.after {
            return Ok(());
        }
        let Self { prefix, is_of_object, after, ahead, .. } = self;
        let through = std::mem::replace(&mut self.through, *after);
        let is_wanted =
            |posting: &Posting| *after < posting.revision && posting.revision <= through;
        let mut rows_left = self.rows;
        let mut unread = None;
        reader.scan(prefix, &rows::with_descending(prefix.clone(), through.0), |key, value| {
            let first = rows::revision_after(prefix, key)?;

            // A row of an object has one version. A row of a term has many changes, oldest first.
            if *is_of_object {
                let flags = Version::decode(value)?.flags;
                let posting = Posting { revision: first, flags, created: Revision(0) };
                ahead.extend(Some(posting).filter(is_wanted));
            } else {
                ahead.extend(Posting::decode(first, value)?.into_iter().rev().filter(is_wanted));
            }
            rows_left -= 1;
            if rows_left == 0 {
                unread = Some(Revision(first.0.saturating_sub(1)));
            }
            Ok(rows_left > 0 && first > *after)
        })?;
        self.through = unread.unwrap_or(self.after);
        self.rows = INDEX_SCAN_ROWS_MAX.min(self.rows * 4);
        Ok(())
    }
}
