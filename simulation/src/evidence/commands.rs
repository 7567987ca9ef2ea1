//! Derives from the log, for each command, its actor, the view that it read and the changes that it
//! made.
use crate::evidence::log::{LogEvidence, Reference};
use model::command::Outcome;
use model::revision::Revision;
use model::watch_event::WatchEvent;
use std::sync::Arc;
use store::view::View;

/// One command that took effect.
#[derive(Clone, Debug)]
pub struct AppliedCommand {
    pub actor: Box<str>,
    pub agent: Box<str>,
    pub note: Box<str>,
    /// The view that the actor read.
    pub read: View,
    pub changes: Vec<Arc<WatchEvent>>,
}

/// Returns the view of the last entry whose revision is at most `revision`.
pub(crate) fn view_at(reference: &Reference, revision: Revision) -> View {
    let mut low = 0;
    let mut high = reference.last + 1;
    while low + 1 < high {
        // Revisions never decrease from one entry to the next.
        let middle = low.midpoint(high);
        if reference.at(middle).revision() > revision { high = middle } else { low = middle }
    }
    reference.at(low)
}

/// Returns the commands of the final log that changed something, in order.
#[must_use]
pub fn read(evidence: &LogEvidence) -> Vec<AppliedCommand> {
    let reference = &evidence.reference;
    let mut commands = Vec::new();
    let mut through = 0;
    for record in evidence.final_log().iter() {
        let Some(entry) = &record.entry else { continue };
        for command in &entry.commands {
            let mut outcomes = reference.commands.get(&command.id).into_iter().flatten();
            let here =
                outcomes.find(|(index, _)| *index == record.index).map(|(_, outcome)| outcome);
            let Some(Outcome::Done { first, last, .. }) = here else { continue };
            // A retried command repeats its first outcome, which was already handled.
            if last < first || first.0 <= through {
                continue;
            }
            through = last.0;
            let (found, begun) = reference.begun;
            // The view that this command read is older than the backup.
            if command.read.0 < begun {
                continue;
            }
            let skipped =
                usize::try_from(first.0 - 1 - begun).unwrap_or(usize::MAX).saturating_add(found);
            let count = usize::try_from(last.0 + 1 - first.0).unwrap_or(0);
            commands.push(AppliedCommand {
                actor: command.actor.clone(),
                agent: command.agent.clone(),
                note: command.note.clone(),
                read: view_at(reference, command.read),
                changes: reference.events.iter().skip(skipped).take(count).cloned().collect(),
            });
        }
    }
    commands
}
