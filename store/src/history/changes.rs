//! Lists the changes of a history.
use crate::history::History;
use crate::history::query::{ChangeQuery, CommandHeader, RecordedChange, Scope};
use crate::log_replay::HistoryError;
use crate::view::View;
use model::command::Outcome;
use model::revision::Revision;
use std::collections::VecDeque;
use std::sync::Arc;

impl History {
    /// Returns the retained changes that match, newest first. The call blocks.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub fn changes(&self, query: &ChangeQuery) -> Result<Vec<RecordedChange>, HistoryError> {
        let mut replay = self.replay_before(query.after.max(self.oldest()).next())?;
        let mut found = VecDeque::new();
        while replay.state().view.revision < query.through {
            let Some(entry) = replay.step()? else { break };
            let mut events = entry.events.into_iter().peekable();
            for (command, outcome) in entry.commands.into_iter().zip(entry.outcomes) {
                let Outcome::Done { first, last, .. } = outcome else { continue };
                let command = Arc::new(CommandHeader::new(command, first, last));
                while let Some(event) = events.next_if(|one| (first..=last).contains(&one.revision))
                {
                    if query.matches(&event, &command) {
                        found.push_front(RecordedChange { event, command: command.clone() });
                        found.truncate(query.limit);
                    }
                }
            }
        }
        Ok(found.into())
    }

    /// Like `view_at`, but the view is exact only for the objects in `scopes`.
    ///
    /// # Errors
    /// `NotRetained` if the revision is too old.
    pub fn scoped_view_at(
        &self,
        revision: Revision,
        _scopes: &[Scope],
    ) -> Result<Option<View>, HistoryError> {
        self.view_at(revision)
    }
}
