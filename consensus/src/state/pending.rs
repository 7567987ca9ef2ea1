//! Callers that wait for the outcome of a command, by command id. The local state machine completes
//! them when it applies the command. So a caller on any member can read its own write, and outcomes
//! never cross the network.
use model::command::{CommandId, Outcome};
use parking_lot::{Mutex, MutexGuard};
use rt::IgnoreError as _;
use std::collections::BTreeMap;
use tokio::sync::oneshot;

#[derive(Default)]
pub(crate) struct PendingCommands {
    waiting: Mutex<BTreeMap<CommandId, Vec<oneshot::Sender<Outcome>>>>,
}

/// A caller waiting for a command's outcome. Dropping it cancels the wait.
pub(crate) struct PendingCommand<'a> {
    pending: &'a PendingCommands,
    id: CommandId,
    pub(crate) outcome: oneshot::Receiver<Outcome>,
}

impl PendingCommands {
    /// Registers a caller for the outcome of the command `id`.
    pub(crate) fn wait(&self, id: CommandId) -> PendingCommand<'_> {
        let (sender, outcome) = oneshot::channel();
        self.lock().entry(id).or_default().push(sender);
        PendingCommand { pending: self, id, outcome }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }

    /// Gives the outcome to all callers that wait for it. The last one needs no clone.
    pub(crate) fn complete(&self, id: CommandId, outcome: Outcome) {
        let Some(mut waiting) = self.lock().remove(&id) else { return };
        let last = waiting.pop();
        for sender in waiting {
            sender.send(outcome.clone()).ignore_error("the caller may have cancelled its wait");
        }
        if let Some(sender) = last {
            sender.send(outcome).ignore_error("the caller may have cancelled its wait");
        }
    }

    /// Returns the ids of all commands that have a waiting caller.
    pub(crate) fn ids(&self) -> Vec<CommandId> {
        self.lock().keys().copied().collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<CommandId, Vec<oneshot::Sender<Outcome>>>> {
        self.waiting.lock()
    }
}

impl Drop for PendingCommand<'_> {
    fn drop(&mut self) {
        self.outcome.close();
        let mut waiting = self.pending.lock();
        if let Some(senders) = waiting.get_mut(&self.id) {
            senders.retain(|sender| !sender.is_closed());
            if senders.is_empty() {
                waiting.remove(&self.id);
            }
        }
    }
}
