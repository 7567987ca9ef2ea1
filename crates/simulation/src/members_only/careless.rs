//! What a member does carelessly, if that is the bug that is planted: nothing otherwise.
use api::injected_bugs::{Bug, injected};
use consensus::Careless;

pub(crate) fn careless() -> Careless {
    Careless {
        acknowledges_before_flush: injected(Bug::AcknowledgesBeforeFlush),
        forgets_votes: injected(Bug::ForgetsVotes),
        folds_twice: injected(Bug::FoldsTwice),
        trusts_unfinished_checkpoints: injected(Bug::TrustsUnfinishedCheckpoints),
    }
}
