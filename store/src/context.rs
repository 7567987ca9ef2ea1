//! The input of a decision by a controller or the scheduler.
use crate::view::View;
use model::answers::{Answers, NO_ANSWERS};
use model::revision::Millis;

/// Everything that a decision may depend on, apart from its key.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// The objects that the decision reads.
    pub view: &'a View,
    /// The time against which the decision compares deadlines.
    pub now: Millis,
    /// What admission webhooks and policies have said about the writes of this key.
    pub answers: &'a Answers,
    /// Since when the leader has worked without an outage, or `Millis::EPOCH` if that is unknown.
    /// The log does not record it, so it may only hold a command back, and never change or cause
    /// one.
    pub leading_since: Millis,
}

impl<'a> Context<'a> {
    /// Takes the time from the view's newest log entry, so that the decision can be reproduced from
    /// the log.
    #[must_use]
    pub fn of(view: &'a View) -> Self {
        Self::at(view, view.time())
    }

    /// Creates a context for the time `now`, without answers of webhooks or policies.
    #[must_use]
    pub fn at(view: &'a View, now: Millis) -> Self {
        Self { view, now, answers: &NO_ANSWERS, leading_since: Millis::EPOCH }
    }
}
