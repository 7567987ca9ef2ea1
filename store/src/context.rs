//! The input of a decision by a controller or the scheduler.
use crate::view::View;
use model::revision::Millis;

/// Everything that a decision may depend on, apart from its key.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// The objects that the decision reads.
    pub view: &'a View,
    /// The time against which the decision compares deadlines.
    pub now: Millis,
}

impl<'a> Context<'a> {
    /// Takes the time from the view's newest log entry, so that the decision can be reproduced from
    /// the log.
    #[must_use]
    pub fn of(view: &'a View) -> Self {
        Self { view, now: view.time() }
    }
}
