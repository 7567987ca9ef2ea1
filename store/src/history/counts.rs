//! Counts the changes of a history for each minute.
use crate::history::History;
use crate::history::index::IndexError;
use crate::history::index::postings::{Posting, Postings, Term};
use crate::history::index::reader::IndexReader;
use crate::history::query::{ChangeFlags, MinuteCounts, Page, RecordedChange};
use crate::history::walk::Collector;
use crate::limits::PAGE_MINUTES_MAX;
use crate::log_replay::HistoryError;
use model::revision::{Millis, Revision};

const MINUTE_MS: u64 = 60_000;

impl History {
    /// Counts the retained changes after `after` up to `through`, in one namespace or all. Minutes
    /// without a change are left out, and two pages may share a minute. The call blocks.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub fn counts_by_minute(
        &self,
        namespace: Option<&str>,
        after: Revision,
        through: Revision,
    ) -> Result<Page<MinuteCounts>, HistoryError> {
        self.walk(after, through, Counter { namespace, minutes: Vec::new(), window: Vec::new() })
    }
}

struct Counter<'a> {
    namespace: Option<&'a str>,
    /// The minutes of the finished windows, newest first.
    minutes: Vec<MinuteCounts>,
    /// The minutes of the current window, oldest first.
    window: Vec<MinuteCounts>,
}

impl Collector for Counter<'_> {
    type Item = MinuteCounts;

    fn postings(&mut self, after: Revision, through: Revision) -> Postings {
        Postings::of_term(self.namespace.map_or(Term::All, Term::Namespace), after, through)
    }

    fn visit_posting(
        &mut self,
        reader: &mut IndexReader<'_>,
        Posting { revision, flags, .. }: Posting,
    ) -> Result<(), IndexError> {
        add(&mut self.minutes, one_change(revision, reader.time_of(revision)?, flags));
        Ok(())
    }

    fn visit(&mut self, RecordedChange { event, command }: RecordedChange) {
        if self.namespace.is_none_or(|namespace| namespace == &*event.object.key.namespace) {
            let flags = ChangeFlags::of(&event, &command.actor);
            add(&mut self.window, one_change(event.revision, event.time, flags));
        }
    }

    fn end_window(&mut self) -> Option<Revision> {
        for counts in self.window.drain(..).rev() {
            add(&mut self.minutes, counts);
        }
        None
    }

    fn is_full(&self) -> bool {
        self.minutes.len() >= PAGE_MINUTES_MAX
    }

    fn into_items(self) -> Vec<MinuteCounts> {
        self.minutes
    }
}

impl MinuteCounts {
    /// Counts `change` in the last of `minutes`, or in a further one.
    pub fn count(minutes: &mut Vec<Self>, change: &RecordedChange) {
        let flags = ChangeFlags::of(&change.event, &change.command.actor);
        add(minutes, one_change(change.event.revision, change.event.time, flags));
    }
}

fn one_change(revision: Revision, time: Millis, flags: ChangeFlags) -> MinuteCounts {
    MinuteCounts {
        minute: Millis(time.0 - time.0 % MINUTE_MS),
        first: revision,
        of_clients: flags.is_of_client.into(),
        of_components: (!flags.is_of_client).into(),
        warnings: flags.is_warning.into(),
    }
}

/// Adds `more` to the last of `minutes` if both are of the same minute, and otherwise appends it.
fn add(minutes: &mut Vec<MinuteCounts>, more: MinuteCounts) {
    match minutes.last_mut() {
        Some(counts) if counts.minute == more.minute => {
            counts.first = counts.first.min(more.first);
            counts.of_clients += more.of_clients;
            counts.of_components += more.of_components;
            counts.warnings += more.warnings;
        }
        _ => minutes.push(more),
    }
}
