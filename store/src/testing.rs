//! Builds commands and views for the tests of this crate and of the crates above it.
use crate::apply::{Applied, apply};
use crate::state::State;
use crate::view::View;
use model::command::{Command, CommandId, Entry, Write};
use model::revision::{Millis, Revision};

/// Returns a command of the user `test`, without a cause, a revision read or a note.
#[must_use]
pub fn command(id: u128, writes: Vec<Write>) -> Command {
    Command {
        id: CommandId(id),
        actor: "test".into(),
        agent: "test".into(),
        cause: Revision(0),
        read: Revision(0),
        read_index: 0,
        note: "".into(),
        writes,
    }
}

/// Folds writes into a state, without a log or a member. It starts empty.
#[derive(Clone, Debug, Default)]
pub struct ViewBuilder {
    state: State,
}

impl ViewBuilder {
    /// Applies `writes` as one command, in a new entry with the timestamp `time`.
    pub fn apply(&mut self, time: Millis, writes: Vec<Write>) -> Applied {
        let index = self.state.view.index + 1;
        let entry = Entry::new(time, 1, vec![command(index.into(), writes)]);
        apply(&mut self.state, index, &entry)
    }

    /// Returns the view after all writes so far.
    #[must_use]
    pub fn view(&self) -> View {
        self.state.view()
    }
}
