//! Lists the changes of a history.
use crate::history::History;
use crate::history::index::IndexError;
use crate::history::index::postings::{Posting, Postings, Term};
use crate::history::index::reader::IndexReader;
use crate::history::query::{
    Authors, ChangeQuery, DamagedWindow, Page, RecordedChange, Scope, is_client,
};
use crate::history::walk::Collector;
use crate::limits::{
    INDEX_AHEAD_CHANGES_MAX, INDEX_WATCH_BYTES, INDEX_WATCH_REVISIONS, PAGE_BYTES_MAX,
};
use crate::log_replay::HistoryError;
use crate::watch::Batch;
use model::revision::Revision;
use model::watch_event::WatchEvent;
use std::collections::VecDeque;
use std::sync::Arc;

impl History {
    /// Reads the next events in `scope` after a revision, oldest first and without a gap, and the
    /// revision up to which they reach. It builds no state, and returns `None` if the index cannot
    /// answer. The call blocks.
    #[must_use]
    pub fn indexed_events(&self, scope: &Scope, after: Revision) -> Option<Batch> {
        self.read_index(|reader| {
            if !reader.coverage.has(after.next()) {
                return Err(IndexError::NotCovered);
            }

            // The index lists changes newest first, but a watch needs them oldest first. So a
            // bounded range of revisions is collected, and then read in reverse.
            let mut through =
                reader.coverage.view.revision.min(Revision(after.0 + INDEX_WATCH_REVISIONS));
            let mut postings = Postings::of_scope(scope, after, through);
            let mut revisions = Vec::new();
            while let Some(posting) = postings.next(reader)? {
                revisions.push(posting.revision);
            }

            let mut events = Vec::new();
            let mut bytes = 0;
            for revision in revisions.into_iter().rev() {
                let write = reader.write_of(revision)?;
                if scope.contains(&write.key) {
                    let event = reader.event_of(revision, &write)?;
                    bytes += bytes_of(&event);
                    events.push(Arc::new(event));
                }
                if bytes >= INDEX_WATCH_BYTES {
                    through = revision;
                    break;
                }
            }
            Ok(Batch { events, through })
        })
    }

    /// Returns the retained changes that match, newest first. Only the query bounds the work and
    /// the memory. The call blocks.
    ///
    /// # Errors
    /// If the log cannot be read, or if a damaged part of it may hold one of the changes.
    pub fn changes(&self, query: &ChangeQuery) -> Result<Vec<RecordedChange>, HistoryError> {
        let Page { items, damage, .. } = self.readable_changes(query)?;
        let Some(DamagedWindow { after, through }) = damage else { return Ok(items) };

        // The search may have gone on into the damage after it had found all that was asked for.
        let newer = items.iter().take_while(|change| change.event.revision > through);
        if newer.count() < query.limit {
            return Err(HistoryError::Unreadable { after, through });
        }
        Ok(items)
    }

    /// Like `changes`, but goes on past damaged parts of the log, and names the newest of them.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub fn readable_changes(
        &self,
        query: &ChangeQuery,
    ) -> Result<Page<RecordedChange>, HistoryError> {
        let mut rest = query.clone();
        let mut all = Page { items: Vec::new(), unexamined: None, damage: None };
        while rest.limit > 0 {
            let page = self.search(&rest, &|_| true)?;
            rest.limit -= page.items.len();
            all.items.extend(page.items);
            all.damage = all.damage.or(page.damage);
            let Some(unexamined) = page.unexamined else { break };
            rest.through = unexamined;
        }
        Ok(all)
    }

    /// Like `readable_changes`, but `wanted` selects before the limit applies, and the page ends
    /// early after a bounded amount of work or memory. `wanted` sees the changes in any order.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub fn search(
        &self,
        query: &ChangeQuery,
        wanted: &dyn Fn(&RecordedChange) -> bool,
    ) -> Result<Page<RecordedChange>, HistoryError> {
        let matches = Matches {
            query,
            wanted,
            found: Vec::new(),
            window: VecDeque::new(),
            bytes: 0,
            dropped: None,
            author: None,
            excluded: Vec::new(),
            prepared: None,
        };
        self.walk(query.after, query.through, matches)
    }
}

/// Collects one page of the changes that match a query.
struct Matches<'a> {
    query: &'a ChangeQuery,
    wanted: &'a dyn Fn(&RecordedChange) -> bool,
    /// The matches of the finished windows, newest first.
    found: Vec<RecordedChange>,
    /// The newest matches of the current window, newest first.
    window: VecDeque<RecordedChange>,
    /// The bytes of the objects in both lists.
    bytes: usize,
    /// The newest match that did not fit into the page. The next page begins there.
    dropped: Option<Revision>,
    /// Lists of the index that rule a change out, so that its entry need not be read.
    author: Option<Postings>,
    excluded: Vec<Postings>,
    /// The oldest change that `read_ahead` has considered.
    prepared: Option<Revision>,
}

impl Matches<'_> {
    /// Returns false if the index alone rules the change out, which saves a read of the log.
    fn may_match(
        &mut self,
        reader: &mut IndexReader<'_>,
        Posting { revision, flags, .. }: Posting,
    ) -> Result<bool, IndexError> {
        let has_author = match (&self.query.authors, &mut self.author) {
            (Authors::All, _) => true,
            (Authors::Clients, _) => flags.is_of_client,
            (Authors::User(_), Some(own)) => flags.is_of_client && own.has(reader, revision)?,
            (Authors::User(user), None) => flags.is_of_client == is_client(user),
        };
        if !has_author || (self.query.only_deletions && !flags.is_deletion) {
            return Ok(false);
        }
        for excluded in &mut self.excluded {
            if excluded.has(reader, revision)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the page exceeds a limit. One change may have any size, so that paging always
    /// advances.
    fn is_overfull(&self) -> bool {
        let count = self.found.len() + self.window.len();
        count > self.query.limit || (count > 1 && self.bytes > PAGE_BYTES_MAX)
    }
}

impl Collector for Matches<'_> {
    type Item = RecordedChange;

    fn postings(&mut self, after: Revision, through: Revision) -> Postings {
        let ChangeQuery { scope, authors, without_resources, .. } = self.query;
        let list = |term| Postings::of_term(term, after, through);
        self.excluded = without_resources.iter().map(|name| list(Term::Resource(name))).collect();
        self.author = match authors {
            Authors::User(user) if is_client(user) => Some(list(Term::Client(user))),
            Authors::All | Authors::Clients | Authors::User(_) => None,
        };

        // In a search of the whole cluster, the user's own list is the shortest one to follow.
        if *scope == Scope::default()
            && let Some(of_author) = self.author.take()
        {
            return of_author;
        }
        Postings::of_scope(scope, after, through)
    }

    /// Reads the next entries in parallel if the query is about one object. The versions of one
    /// object are far apart in the log, and most of them are wanted.
    fn read_ahead(
        &mut self,
        reader: &mut IndexReader<'_>,
        postings: &Postings,
    ) -> Result<(), IndexError> {
        let ChangeQuery { scope, authors, only_deletions, limit, .. } = self.query;
        let Some(next) = postings.upcoming().next() else { return Ok(()) };
        let is_prepared = self.prepared.is_some_and(|oldest| oldest <= next.revision);
        if is_prepared || *only_deletions || scope.key().is_none() {
            return Ok(());
        }

        let count = INDEX_AHEAD_CHANGES_MAX.min(limit - self.found.len());
        let upcoming: Vec<_> = postings.upcoming().take(count).collect();
        self.prepared = upcoming.last().map(|posting| posting.revision);
        let is_wanted =
            |posting: &&Posting| posting.flags.is_of_client || matches!(authors, Authors::All);
        let wanted = upcoming.iter().filter(is_wanted).map(|posting| posting.revision);
        reader.read_ahead(&wanted.collect::<Vec<_>>())
    }

    fn visit_posting(
        &mut self,
        reader: &mut IndexReader<'_>,
        posting: Posting,
    ) -> Result<(), IndexError> {
        if !self.may_match(reader, posting)? {
            return Ok(());
        }
        let revision = posting.revision;
        let write = reader.write_of(revision)?;
        let command = reader.command_of(revision)?;
        if self.query.selects(&write.key, &command) {
            let event = Arc::new(reader.event_of(revision, &write)?);
            self.visit(RecordedChange { event, command: Arc::new(command) });
        }
        Ok(())
    }

    fn visit(&mut self, change: RecordedChange) {
        if !self.query.matches(&change.event, &change.command) || !(self.wanted)(&change) {
            return;
        }

        // A window arrives oldest first, but the page must keep its newest matches.
        self.bytes += bytes_of(&change.event);
        self.window.push_front(change);
        while self.is_overfull()
            && let Some(oldest) = self.window.pop_back()
        {
            self.bytes -= bytes_of(&oldest.event);
            self.dropped = Some(oldest.event.revision);
        }
    }

    fn end_window(&mut self) -> Option<Revision> {
        self.found.extend(self.window.drain(..));
        self.dropped
    }

    fn is_full(&self) -> bool {
        self.found.len() >= self.query.limit || self.dropped.is_some()
    }

    fn into_items(self) -> Vec<RecordedChange> {
        self.found
    }
}

fn bytes_of(event: &WatchEvent) -> usize {
    event.object.bytes.len() + event.before.as_ref().map_or(0, |before| before.bytes.len())
}
