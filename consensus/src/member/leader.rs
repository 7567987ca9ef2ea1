//! What a member can do as the leader of one term.
use super::{Backend, Leader};
use crate::history::Watch;
use crate::submit::{Proposer, SubmitError};
use model::command::{Command, CommandId, Outcome};
use model::revision::{Millis, Revision};
use model::watch_event::WatchEvent;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::Duration;
use store::view::View;
use store::watch::{RevisionTooOld, WatchFilter};

impl Leader {
    /// The term in which the member led when the handle was made.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.term
    }

    /// Whether the member still leads in that term, as far as it knows.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.member.leading() == Some(self.term)
    }

    /// Returns a view with all acknowledged writes, if a majority confirms that the member still
    /// leads in that term.
    pub async fn confirm(&self) -> Option<Arc<View>> {
        let view = self.member.linearizable().await.ok()?;
        self.is_current().then_some(view)
    }

    /// Waits until no follower has a newer view, and returns false if that takes over `wait_max`.
    ///
    /// A follower can apply an entry and acknowledge its writes before the leader has applied it.
    /// After this call, the view has all acknowledged writes unless another leader was elected.
    /// The call sends no message, and usually does not wait.
    pub async fn catch_up(&self, wait_max: Duration) -> bool {
        let shared = &self.member.shared;
        let announced = shared.announced_commit.load(SeqCst);
        shared.applied.reached() >= announced
            || rt::timeout(wait_max, shared.applied.wait(announced)).await.is_some()
    }

    /// Returns the member's newest view, as `Member::view` does.
    #[must_use]
    pub fn view(&self) -> Arc<View> {
        self.member.view()
    }

    /// Returns the cluster's time, as `Member::now` does.
    #[must_use]
    pub fn now(&self) -> Millis {
        self.member.now()
    }

    /// The ids of the members to which clients should be sent, at least one. A new leader needs a
    /// few round trips to learn of the others, so those in `assumed` count unless they object.
    #[must_use]
    pub fn serving_members(&self, assumed: BTreeSet<u64>) -> BTreeSet<u64> {
        let mut ids = self.member.node().map(|node| node.serving_followers()).unwrap_or_default();
        let service = &self.member.shared.service;
        let others = assumed.into_iter().filter(|id| *id != self.member.id());
        ids.extend(others.filter(|id| service.last_report(*id) != Some(false)));
        if ids.is_empty() || !service.is_withdrawn.load(Relaxed) {
            ids.insert(self.member.id());
        }
        ids
    }

    /// Returns the member's metrics and problems.
    #[must_use]
    pub fn monitor(&self) -> &rt::monitor::Monitor {
        self.member.monitor()
    }

    /// Subscribes to changes of the leader.
    #[must_use]
    pub fn leadership(&self) -> super::LeadershipWatch {
        self.member.leadership()
    }

    /// Watches the changes after the revision `after`, as `Member::watch` does.
    ///
    /// # Errors
    /// If the revision is no longer retained.
    pub fn watch(&self, filter: WatchFilter, after: Revision) -> Result<Watch, RevisionTooOld> {
        self.member.watch(filter, after)
    }

    /// Returns the last events up to `through` that are in memory, at most `max`, oldest first.
    #[must_use]
    pub fn last_events(&self, through: Revision, max: usize) -> Vec<Arc<WatchEvent>> {
        self.member.shared.hub.last_events(through, max)
    }

    /// Like `Member::submit`, but in that term or not at all. A busy leader may delay the command
    /// by a few milliseconds, to put it into one entry with others.
    ///
    /// # Errors
    /// `Unavailable` if the member no longer leads in that term.
    pub async fn submit(&self, command: Command) -> Result<Outcome, SubmitError> {
        match &self.member.kind {
            Backend::Raft(node) => node.submit(command, Proposer::PacedInTerm(self.term)).await,
            Backend::Standalone(standalone) => standalone.submit(&self.member.shared, command),
        }
    }

    /// Submits a client's command in that term or not at all, and without delay. Returns `None` if
    /// the term has ended, and the command has changed nothing and never will.
    ///
    /// An outcome proves that no later leader had written anything when the call began, because a
    /// committed entry precedes all entries of later terms.
    ///
    /// # Errors
    /// As `Member::submit`.
    pub async fn submit_or_cancel(&self, command: Command) -> Result<Option<Outcome>, SubmitError> {
        let Backend::Raft(node) = &self.member.kind else {
            return self.member.submit(command).await.map(Some);
        };
        let id = command.id;
        match node.submit(command, Proposer::InTerm(self.term)).await {
            Err(SubmitError::Unavailable(_)) if !self.is_current() => Ok(None),
            Err(unknown @ SubmitError::Unknown(_)) if !self.is_current() => {
                // If the cancellation fails for any reason, the command may still be applied.
                self.cancel(id).await.or(Err(unknown))
            }
            result => result.map(Some),
        }
    }

    /// Makes sure that the command `id` is not applied from now on. Returns its outcome if it was
    /// refused or has changed something before.
    ///
    /// The log applies each id once. So an empty command with the same id either gets the outcome
    /// of the first command, or takes its place.
    async fn cancel(&self, id: CommandId) -> Result<Option<Outcome>, SubmitError> {
        let empty = Command {
            id,
            actor: "system:rutter:control".into(),
            agent: "cancellation".into(),
            ..Command::default()
        };
        Ok(match self.member.submit(empty).await? {
            Outcome::Done { first, last, .. } if last < first => {
                model::mark!("cancellation-overtook-command");
                None
            }
            outcome => {
                model::mark!("command-overtook-cancellation");
                Some(outcome)
            }
        })
    }

    /// Like `submit` for independent commands, which share as few log entries as possible. Returns
    /// one result for each command, in order.
    pub async fn submit_all(&self, commands: Vec<Command>) -> Vec<Result<Outcome, SubmitError>> {
        let count = commands.len();
        let results = match &self.member.kind {
            Backend::Raft(node) => {
                node.submit_all(commands, Proposer::PacedInTerm(self.term)).await
            }
            Backend::Standalone(standalone) => commands
                .into_iter()
                .map(|command| standalone.submit(&self.member.shared, command))
                .collect(),
        };
        assert_eq!(results.len(), count, "each command has one result");
        results
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::Member;
    use model::command::{Change, Condition, Write};
    use model::object::Body;
    use model::object::facet::Facet;
    use model::object::key::Key;

    #[tokio::test]
    async fn a_late_cancellation_returns_the_outcome_of_the_command() {
        let _marks = model::marks::ExpectedMarks::new(&["command-overtook-cancellation"]);
        let leader = Member::standalone().as_leader().expect("a standalone member leads");
        let object =
            serde_json::json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "a"}});
        let write = Write {
            key: Key::new("nodes", "", "a"),
            condition: Condition::Absent,
            change: Change::Put(Body::new(&object, Facet::default()).expect("a body")),
        };
        leader.submit(store::testing::command(7, vec![write])).await.expect("it is in the log");
        let written = leader.view().revision();

        let outcome = leader.cancel(CommandId(7)).await.expect("it is in the log");
        let expected = Outcome::Done { first: written, last: written, objects: Vec::new() };
        assert_eq!(outcome, Some(expected));
    }
}
