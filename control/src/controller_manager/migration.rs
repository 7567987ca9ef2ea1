//! Submits the commands of `controllers::migration` at the beginning of a term.
use crate::leader::submit_decision;
use crate::limits::MIGRATION_ROUNDS_MAX;
use crate::submit::Actor;
use consensus::Leader;
use model::command::Command;
use model::decision::{Decision, ProposedCommand};
use model::revision::Revision;
use reconciler::MEMBER_ACTOR;
use store::view::View;

const ACTOR: Actor<'static> = Actor { actor: MEMBER_ACTOR, agent: "migration" };

/// The commands that one view needs.
pub(super) struct MigrationRound {
    read: Revision,
    decision: Decision,
}

impl MigrationRound {
    /// Reads all objects of several resources, so it must not run on a thread that Raft needs.
    pub(super) fn of(view: &View) -> Self {
        Self { read: view.revision(), decision: controllers::migration::decide(view) }
    }

    /// Submits this round and those that follow from it. It gives up after a few, because a cluster
    /// that has no space for the migration needs its controllers to free some.
    pub(super) async fn complete(mut self, leader: &Leader) {
        for _ in 0..MIGRATION_ROUNDS_MAX {
            if self.decision.commands.is_empty() {
                return;
            }
            self.submit(leader).await;

            let Some(view) = leader.confirm().await else { return };
            // This fails only while the member is stopping.
            let Ok(next) = rt::blocking("migration", move || Self::of(&view)).await else { return };
            self = next;
        }
        let commands = self.decision.commands.len();
        if commands > 0 {
            tracing::warn!(commands, "the migration is incomplete, will retry in the next term");
        }
    }

    /// The next round repeats a command that has failed or was refused.
    async fn submit(self, leader: &Leader) {
        let commands = self.decision.commands.len();
        tracing::info!(commands, "migrating the objects of an earlier version");
        for ProposedCommand { writes, note } in self.decision.commands {
            let command = Command { note: note.into(), ..ACTOR.command(self.read, writes) };
            let result = submit_decision(leader, vec![command]).await.pop();
            if !leader.is_current() {
                return;
            }
            if let Some(Err(error)) = result {
                tracing::warn!(%error, "a command of the migration failed, will retry");
            }
        }
    }
}
