//! Lists the changes of a history.
use crate::history::History;
use crate::history::query::{ChangeQuery, Page, RecordedChange};
use crate::history::walk::Collector;
use crate::limits::PAGE_BYTES_MAX;
use crate::log_replay::HistoryError;
use model::revision::Revision;
use std::collections::VecDeque;

impl History {
    /// Returns the retained changes that match, newest first, without those in damaged parts of the
    /// log. Only the query bounds the work and the memory. The call blocks.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub fn changes(&self, query: &ChangeQuery) -> Result<Vec<RecordedChange>, HistoryError> {
        let mut rest = query.clone();
        let mut changes = Vec::new();
        while rest.limit > 0 {
            let page = self.search(&rest, &|_| true)?;
            rest.limit -= page.items.len();
            changes.extend(page.items);
            let Some(unexamined) = page.unexamined else { break };
            rest.through = unexamined;
        }
        Ok(changes)
    }

    /// Like `changes`, but `wanted` selects before the limit applies, and the page ends early after
    /// a bounded amount of work or memory. `wanted` sees the changes in no particular order.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub fn search(
        &self,
        query: &ChangeQuery,
        wanted: &dyn Fn(&RecordedChange) -> bool,
    ) -> Result<Page<RecordedChange>, HistoryError> {
        let (found, window) = Default::default();
        let matches = Matches { query, wanted, found, window, bytes: 0, dropped: None };
        self.walk(query.after, query.through, matches)
    }
}

struct Matches<'a> {
    query: &'a ChangeQuery,
    wanted: &'a dyn Fn(&RecordedChange) -> bool,
    /// Newest first.
    found: Vec<RecordedChange>,
    /// The newest matches of the current window, newest first.
    window: VecDeque<RecordedChange>,
    /// The bytes of the objects in both lists.
    bytes: usize,
    dropped: Option<Revision>,
}

impl Matches<'_> {
    fn is_overfull(&self) -> bool {
        let count = self.found.len() + self.window.len();
        count > self.query.limit || (count > 1 && self.bytes > PAGE_BYTES_MAX)
    }
}

impl Collector for Matches<'_> {
    type Item = RecordedChange;

    fn visit(&mut self, change: RecordedChange) {
        if !self.query.matches(&change.event, &change.command) || !(self.wanted)(&change) {
            return;
        }
        self.bytes += bytes_of(&change);
        self.window.push_front(change);
        while self.is_overfull()
            && let Some(oldest) = self.window.pop_back()
        {
            self.bytes -= bytes_of(&oldest);
            self.dropped = Some(oldest.event.revision);
        }
    }

    fn end_window(&mut self) -> Option<Revision> {
        self.found.extend(self.window.drain(..));
        self.dropped
    }

    fn is_full(&self) -> bool {
        self.found.len() >= self.query.limit
    }

    fn into_items(self) -> Vec<RecordedChange> {
        self.found
    }
}

fn bytes_of(RecordedChange { event, .. }: &RecordedChange) -> usize {
    event.object.bytes.len() + event.before.as_ref().map_or(0, |before| before.bytes.len())
}
