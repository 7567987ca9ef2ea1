//! Submits commands to the log. Any member accepts them and batches them; the leader proposes the
//! batch, and a follower forwards it. While an outcome is unknown, the command is retried with the
//! same id. A command that may have been applied is never reported as refused.
//!
//! A caller registers for its command's outcome, and puts the command into a queue. One task, the
//! `Batcher`, turns all waiting commands into one entry. The outcome never comes from the leader's
//! answer, but from this member's own state machine. So when `submit` returns an outcome, this
//! member's view has the write.
//!
//! Retries are safe because the fold applies each id once. A command that depends on what only a
//! leader knows names its term (`Proposer`), and is never forwarded to a later leader.
mod pace;
pub(crate) mod timestamps;

use crate::limits::{
    BATCH_BYTES_LARGE, BATCH_BYTES_MAX, COMMAND_BYTES_MAX, FORWARD_WAIT_MAX,
    LARGE_BATCHES_IN_FLIGHT_MAX, PACED_WRITES_MAX, QUEUE_COMMANDS_MAX, RARE_DELAY, RARE_TIMEOUT,
    RETRY_PAUSE, SUBMIT_TIMEOUT,
};
use crate::raft::network::Peers;
use crate::raft::state_machine::Raft;
use crate::rpc::codec::{Request, Response};
use crate::state::sizes::priority::NODE_ACTOR;
use crate::state::{Leadership, MemberState};
use crate::submit::timestamps::Timestamps;
use crate::types::{Record, Term, Types};
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, Stream, StreamExt};
use model::command::{Command, Entry, Outcome};
use model::injected_bugs::{Bug, injected};
use model::limits::{COMMAND_WRITES_MAX, ENTRY_COMMANDS_MAX};
use model::record;
use model::revision::Millis;
use openraft::impls::ProgressResponder;
use openraft_rt::WatchReceiver;
use pace::EntryPace;
use rt::IgnoreError as _;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use store::splicing::as_stored;
use tokio::sync::{mpsc, oneshot};

/// Why the outcome of a forwarded command is unknown if its leader has not answered.
const LEADER_LOST: &str = "the leader was lost";

/// The reason why a command has no outcome.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubmitError {
    /// The command was not applied and never will be: there is no leader, or the member is
    /// stopping.
    #[error("not accepted, try again: {0}")]
    Unavailable(String),
    /// The command may have been applied, or may still be. Submit it again with the same id to
    /// learn its outcome.
    #[error("accepted, but its outcome is unknown; ask again with the same id: {0}")]
    Unknown(String),
    /// The command exceeds a size limit.
    #[error("too large, split it: {0}")]
    TooLarge(String),
    /// The command was not applied, because a disk is full or the state has reached a limit.
    #[error("{0}")]
    NoSpace(String),
}

/// Which leader may put a command into the log.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Proposer {
    /// The command follows each change of the leader.
    AnyLeader,
    /// Only this member, while it leads in that term.
    InTerm(u64),
    /// As `InTerm`, but no client waits, so the command may be delayed to share an entry.
    PacedInTerm(u64),
}

impl Proposer {
    /// Whether the command needs a term in which this member no longer leads.
    fn has_lost_term(self, lead: Leadership) -> bool {
        match self {
            Self::AnyLeader => false,
            Self::InTerm(term) | Self::PacedInTerm(term) => !lead.here || lead.term != term,
        }
    }
}

/// The result of one attempt to append commands to the log.
#[derive(Clone, Debug)]
pub(crate) enum ProposalResult {
    /// The leader has applied the commands, at or before log index `index`.
    Applied { index: u64 },
    /// This attempt has not put the commands into the log, and never will.
    NotAccepted(String),
    /// This attempt may have put the commands into the log.
    Unknown(String),
}

/// Commands that arrived together and go into the same entry.
struct QueuedCommands {
    commands: Vec<Command>,
    bytes: usize,
    proposer: Proposer,
    /// When the commands arrived, if another member has forwarded them. They are not forwarded a
    /// second time.
    forwarded_at: Option<rt::Instant>,
    result: oneshot::Sender<ProposalResult>,
}

impl QueuedCommands {
    /// Whether the commands are the leader's own or reports of nodes, so that no client waits.
    fn can_wait(&self) -> bool {
        matches!(self.proposer, Proposer::PacedInTerm(_))
            || self.commands.iter().all(|command| command.actor.starts_with(NODE_ACTOR))
    }

    /// Why member `me` can neither propose nor forward these commands under `lead`.
    fn refusal(&self, me: u64, lead: Leadership, now: rt::Instant) -> Option<&'static str> {
        // The member that has forwarded them has given up, but cannot say so if it is cut off.
        if self.forwarded_at.is_some_and(|arrival| now.since(arrival) > FORWARD_WAIT_MAX) {
            return Some("the commands have waited too long for the leader");
        }
        if self.proposer.has_lost_term(lead) {
            return Some("this member no longer leads in that term");
        }
        match lead.leader {
            _ if lead.here => None,
            None => Some("there is no leader"),
            Some(leader) if leader == me => Some("the leader is not ready yet"),
            Some(_) => self.forwarded_at.map(|_| "this member is not the leader"),
        }
    }
}

/// The handle for submitting commands.
#[derive(Clone)]
pub(crate) struct Submitter {
    shared: Arc<MemberState>,
    queue: mpsc::Sender<QueuedCommands>,
}

impl Submitter {
    /// Starts the submit task of a member.
    pub(crate) fn start(me: u64, shared: Arc<MemberState>, raft: Raft, peers: Peers) -> Self {
        let (queue, receiver) = mpsc::channel(QUEUE_COMMANDS_MAX);
        let batcher = Batcher {
            me,
            shared: shared.clone(),
            raft,
            peers,
            queue: receiver,
            taken: VecDeque::new(),
            pace: EntryPace::default(),
            timestamps: Timestamps::default(),
        };
        rt::spawn("submit", batcher.run());
        Self { shared, queue }
    }

    /// Puts the command into the log and waits for its outcome in this member's own view.
    pub(crate) async fn submit(
        &self,
        command: Command,
        proposer: Proposer,
    ) -> Result<Outcome, SubmitError> {
        let began = rt::now();
        let result = self.submit_after(&[], &command, proposer).await;
        self.shared.metrics.submitted(began, &result);
        result
    }

    /// Submits independent commands in groups that each fit into one entry. Returns their results
    /// in order.
    pub(crate) async fn submit_all(
        &self,
        commands: &[Command],
        proposer: Proposer,
    ) -> Vec<Result<Outcome, SubmitError>> {
        join_all(groups(commands).map(|group| self.submit_group(group, proposer)))
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    /// Submits commands that fit into one entry, and returns their results in order. It waits only
    /// for the last one, because the others are applied before it.
    async fn submit_group(
        &self,
        group: &[Command],
        proposer: Proposer,
    ) -> Vec<Result<Outcome, SubmitError>> {
        let Some((last, earlier)) = group.split_last() else { return Vec::new() };
        let waiters: Vec<_> =
            earlier.iter().map(|command| self.shared.pending.wait(command.id)).collect();
        let began = rt::now();
        let last = self.submit_after(earlier, last, proposer).await;
        self.shared.metrics.submitted(began, &last);
        // Outcomes arrive in the order of the entry, unless a snapshot has replaced the entry.
        let missing = |_| {
            last.as_ref()
                .err()
                .cloned()
                .unwrap_or_else(|| SubmitError::Unknown("the leader was lost".into()))
        };
        let mut results: Vec<_> = waiters
            .into_iter()
            .map(|mut waiter| waiter.outcome.try_recv().map_err(missing))
            .collect();
        results.push(last);
        results
    }

    /// Submits `command`, with the commands `earlier` before it in the same entry, and waits until
    /// this member has applied it. `earlier` are independent commands that only share the entry:
    /// each succeeds or is refused on its own, and the caller collects their outcomes. `proposer`
    /// says whether any leader may log them, or only this member in one term.
    ///
    /// It repeats the attempt until the deadline, for example during an election. That is safe
    /// because the fold applies each id once. If it gives up, the error is `Unavailable` only if no
    /// attempt can have reached the log, and otherwise `Unknown`. If any command exceeds a limit,
    /// the error is `TooLarge`, and none is submitted.
    async fn submit_after(
        &self,
        earlier: &[Command],
        command: &Command,
        proposer: Proposer,
    ) -> Result<Outcome, SubmitError> {
        let commands = || earlier.iter().chain([command]);
        let bytes = commands().map(checked_size).sum::<Result<usize, _>>()?;
        let stored = as_stored(commands(), &self.shared.published.view());
        let ends_early = model::rare_branch!("submit-times-out-early");
        let deadline = rt::now().after(if ends_early { RARE_TIMEOUT } else { SUBMIT_TIMEOUT });
        // The wait begins before the first attempt, so that no outcome is missed.
        let mut waiter = self.shared.pending.wait(command.id);
        let mut leaderships = self.shared.leaderships();
        // Once an attempt may have reached the log, no later refusal proves that the command
        // failed.
        let mut unknown = None;
        let mut refusal = "there is no leader".to_owned();
        loop {
            let lead = *leaderships.borrow_and_update();
            if let Some(reason) = self.shared.unhealthy_reason() {
                return Err(give_up(unknown, reason));
            }
            if proposer.has_lost_term(lead) {
                model::mark!("proposer-lost-its-term");
                return Err(give_up(unknown, "this member no longer leads in that term".into()));
            }

            // Make one attempt. The outcome may arrive before the leader's answer, or although that
            // answer is lost, so the two are awaited together.
            if lead.leader.is_some() {
                // `None` says that no other member has forwarded these commands, so this member
                // may still forward them to the leader.
                let result = self.enqueue(stored.clone(), bytes, proposer, None);
                let outcome = (&mut waiter.outcome).map(Progress::Outcome);
                let result = rt::race(outcome, result.map(Progress::Proposal));
                match rt::timeout(deadline.since(rt::now()), result).await {
                    Some(Progress::Outcome(Ok(outcome))) => return Ok(outcome),
                    // The entry is committed, so it will reach this member unless the network is
                    // partitioned.
                    Some(Progress::Proposal(ProposalResult::Applied { index })) => {
                        model::mark!(
                            "command-committed-after-unknown-attempt",
                            if unknown.is_some()
                        );
                        unknown = Some(format!(
                            "the command is committed at log index {index}, which this member has \
                             not reached"
                        ));
                        if let Some(Ok(outcome)) =
                            rt::timeout(deadline.since(rt::now()), &mut waiter.outcome).await
                        {
                            return Ok(outcome);
                        }
                    }
                    Some(Progress::Proposal(ProposalResult::NotAccepted(error))) => refusal = error,
                    Some(Progress::Proposal(ProposalResult::Unknown(error))) => {
                        unknown = Some(error)
                    }
                    Some(Progress::Outcome(Err(_))) => {
                        return Err(SubmitError::Unknown("this member is stopping".into()));
                    }
                    None => unknown = Some("no answer in time".into()),
                }
            }

            let left = deadline.since(rt::now());
            if left.is_zero() || model::rare_branch!("submit-gives-up-between-attempts") {
                model::mark!("submit-ended-with-unknown-outcome", if unknown.is_some());
                model::mark!(
                    "submit-ended-after-leader-was-lost",
                    if unknown.as_deref() == Some(LEADER_LOST)
                );
                return Err(give_up(unknown, refusal));
            }
            // An earlier attempt may still be committed during the pause.
            let outcome = (&mut waiter.outcome).map(Result::ok);
            let pause = rt::race(outcome, leaderships.changed().map(|_| None));
            if let Some(Some(outcome)) = rt::timeout(left.min(RETRY_PAUSE), pause).await {
                model::mark!("outcome-arrived-between-attempts");
                return Ok(outcome);
            }
        }
    }

    /// Proposes commands that another member forwarded.
    pub(crate) async fn forwarded(
        &self,
        commands: Vec<Command>,
        proposer: Proposer,
    ) -> ProposalResult {
        let mut bytes = 0;
        for command in &commands {
            match checked_size(command) {
                Ok(weight) => bytes += weight,
                Err(error) => return ProposalResult::NotAccepted(error.to_string()),
            }
        }
        if commands.is_empty() || commands.len() > ENTRY_COMMANDS_MAX {
            return ProposalResult::NotAccepted(format!(
                "a batch cannot have {} commands",
                commands.len()
            ));
        }
        if bytes > COMMAND_BYTES_MAX {
            return ProposalResult::NotAccepted(format!("a batch cannot have {bytes} bytes"));
        }
        self.enqueue(commands, bytes, proposer, Some(rt::now())).await
    }

    /// Passes commands to the submit task, and returns the result of that one attempt. A full queue
    /// refuses them at once.
    fn enqueue(
        &self,
        commands: Vec<Command>,
        bytes: usize,
        proposer: Proposer,
        forwarded_at: Option<rt::Instant>,
    ) -> BoxFuture<'static, ProposalResult> {
        let (result, receiver) = oneshot::channel();
        let group = QueuedCommands { commands, bytes, proposer, forwarded_at, result };
        match self.queue.try_send(group) {
            Err(mpsc::error::TrySendError::Full(_)) => {
                futures::future::ready(ProposalResult::NotAccepted(format!(
                    "the queue is full: {QUEUE_COMMANDS_MAX} commands are waiting"
                )))
                .boxed()
            }
            Err(mpsc::error::TrySendError::Closed(_)) => futures::future::ready(
                ProposalResult::NotAccepted("this member is stopping".into()),
            )
            .boxed(),
            Ok(()) => receiver
                .map(|result| {
                    result.unwrap_or_else(|_| {
                        ProposalResult::Unknown("this member is stopping".into())
                    })
                })
                .boxed(),
        }
    }
}

/// Splits commands into groups that fit into one entry. A command that is too large stays alone, so
/// that only it fails.
fn groups(mut commands: &[Command]) -> impl Iterator<Item = &[Command]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fitting = commands.iter().take(ENTRY_COMMANDS_MAX).take_while(|command| {
            bytes += checked_size(command).unwrap_or(COMMAND_BYTES_MAX);
            bytes <= BATCH_BYTES_MAX
        });
        let count = fitting.count().max(1);
        commands.split_off(..count)
    })
}

/// What a caller learns first after it has queued a command.
enum Progress {
    /// This member has applied the command. An error means that the member is stopping.
    Outcome(Result<Outcome, oneshot::error::RecvError>),
    /// The leader has answered the proposal.
    Proposal(ProposalResult),
}

/// Returns the error of a command without an outcome. One attempt with an unknown result outweighs
/// all refusals.
fn give_up(unknown: Option<String>, refusal: String) -> SubmitError {
    match unknown {
        Some(error) => SubmitError::Unknown(error),
        None => SubmitError::Unavailable(refusal),
    }
}

/// Returns the command's bytes in the log, and checks the limits.
fn checked_size(command: &Command) -> Result<usize, SubmitError> {
    let bytes = record::command_size(command);
    if bytes > COMMAND_BYTES_MAX {
        return Err(SubmitError::TooLarge(format!(
            "{bytes} bytes, of {COMMAND_BYTES_MAX} allowed"
        )));
    }
    if command.writes.len() > COMMAND_WRITES_MAX {
        let many = command.writes.len();
        return Err(SubmitError::TooLarge(format!(
            "{many} writes, of {COMMAND_WRITES_MAX} allowed"
        )));
    }
    Ok(bytes)
}

type InFlightBatch = BoxFuture<'static, ()>;

/// The submit task.
struct Batcher {
    me: u64,
    shared: Arc<MemberState>,
    raft: Raft,
    peers: Peers,
    queue: mpsc::Receiver<QueuedCommands>,
    /// Commands that have left the queue, but are in no batch yet.
    taken: VecDeque<QueuedCommands>,
    pace: EntryPace,
    timestamps: Timestamps,
}

impl Batcher {
    /// Sends batch after batch until the queue is closed. Commands that arrive while a batch is in
    /// flight form the next one, so batches grow with the load.
    async fn run(mut self) {
        let mut in_flight: FuturesUnordered<InFlightBatch> = FuturesUnordered::new();
        loop {
            if self.taken.is_empty() {
                let Some(first) = self.next(&mut in_flight).await else { break };
                self.taken.push_back(first);
                self.collect(&mut in_flight).await;
            }
            self.pace.count_entry(rt::now());
            if in_flight.is_empty() {
                self.timestamps.reset();
            }
            let lead = self.shared.leadership();
            let batch = self.gather(lead);
            let large = batch.iter().map(|group| group.bytes).sum::<usize>() >= BATCH_BYTES_LARGE;
            if model::rare_branch!("batch-delayed") {
                rt::sleep(RARE_DELAY).await;
            }
            in_flight.extend(self.send(lead, batch).await);
            // An entry costs as much CPU as a dozen commands, so the next one collects commands
            // until this one is applied.
            let may_overlap = large && !self.timestamps.is_jumping();
            while in_flight.len() >= if may_overlap { LARGE_BATCHES_IN_FLIGHT_MAX } else { 1 } {
                in_flight.next().await;
            }
        }
        while in_flight.next().await.is_some() {}
    }

    /// Waits for the next commands, and polls the batches in flight meanwhile.
    async fn next(
        &mut self,
        in_flight: &mut FuturesUnordered<InFlightBatch>,
    ) -> Option<QueuedCommands> {
        poll_fn(|context| {
            while let Poll::Ready(Some(())) = Pin::new(&mut *in_flight).poll_next(context) {}
            self.queue.poll_recv(context)
        })
        .await
    }

    /// Takes more commands until the pace allows an entry, a client's command arrives, or there are
    /// enough for an entry.
    async fn collect(&mut self, in_flight: &mut FuturesUnordered<InFlightBatch>) {
        let pause = self.pace.pause(rt::now());
        if pause.is_zero() || !self.shared.leadership().here {
            return;
        }
        let collecting = async {
            let mut writes = 0;
            let mut bytes = 0;
            while let Some(last) = self.taken.back().filter(|last| last.can_wait()) {
                writes += last.commands.iter().map(|command| command.writes.len()).sum::<usize>();
                bytes += last.bytes;
                if writes >= PACED_WRITES_MAX || bytes >= BATCH_BYTES_LARGE {
                    return;
                }
                let Some(group) = self.next(in_flight).await else { return };
                self.taken.push_back(group);
            }
        };
        rt::timeout(pause, collecting).await;
    }

    /// Collects as many waiting commands as fit into one entry. Refuses those that
    /// cannot be sent under `lead`.
    fn gather(&mut self, lead: Leadership) -> Vec<QueuedCommands> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        let mut commands = 0;
        let now = rt::now();
        while let Some(group) = self.taken.pop_front().or_else(|| self.queue.try_recv().ok()) {
            // Its caller has given up. On a leader that was cut off, that may have been hours ago.
            if group.result.is_closed() && !injected(Bug::TimedOutCommandSent) {
                model::mark!("abandoned-command-dropped");
                continue;
            }
            if let Some(error) = group.refusal(self.me, lead, now) {
                model::mark!(
                    "forwarded-command-reached-non-leader",
                    if group.forwarded_at.is_some() && !lead.here
                );
                notify(vec![group.result], &ProposalResult::NotAccepted(error.into()));
                continue;
            }
            bytes += group.bytes;
            commands += group.commands.len();
            if !batch.is_empty() && (bytes > BATCH_BYTES_MAX || commands > ENTRY_COMMANDS_MAX) {
                model::mark!("entry-batch-full");
                self.taken.push_front(group);
                break;
            }
            batch.push(group);
            if model::rare_branch!("entry-of-one-submission") {
                break;
            }
        }
        batch
    }

    /// Proposes a batch, or forwards it to the leader; `None` if it is empty or was refused at
    /// once.
    async fn send(
        &mut self,
        lead: Leadership,
        batch: Vec<QueuedCommands>,
    ) -> Option<InFlightBatch> {
        let mut commands = Vec::new();
        let mut callers = Vec::with_capacity(batch.len());
        for group in batch {
            commands.extend(group.commands);
            callers.push(group.result);
        }
        if callers.is_empty() {
            None
        } else if lead.here {
            self.propose(lead.term, commands, callers).await
        } else {
            Some(self.forward(lead, lead.leader?, commands, callers))
        }
    }

    /// Adds the timestamp and proposes the commands to Raft as one entry.
    ///
    /// It returns as soon as Raft has received the entry, so entries keep the order of their
    /// timestamps. The returned future waits until the entry is applied, and then tells the
    /// callers. The result is `None` if Raft has not taken the entry, and the callers know that
    /// already.
    async fn propose(
        &mut self,
        term: u64,
        commands: Vec<Command>,
        callers: Vec<oneshot::Sender<ProposalResult>>,
    ) -> Option<InFlightBatch> {
        let entry = self.timestamps.entry(&self.shared, term, commands);
        let bytes = record::encode(&entry);
        let (responder, receiver) = ProgressResponder::<Types, _>::complete_only();
        // Raft refuses the entry in a later term, in which its commands may be out of date.
        let write = self
            .raft
            .write(Record { time: entry.time, bytes })
            .with_leader(Term::new(term))
            .responder(responder);
        if let Err(error) = write.await {
            notify(callers, &ProposalResult::Unknown(error.to_string()));
            return None;
        }

        let flight = async move {
            let result = match receiver.await {
                Ok(Ok(done)) => ProposalResult::Applied { index: done.log_id.index },
                // The entry may have reached other members, so its outcome is unknown after any
                // error.
                Ok(Err(error)) => {
                    model::mark!("leadership-lost-before-commit");
                    tracing::debug!(
                        %error,
                        "lost leadership before an entry was committed; its commands are retried"
                    );
                    ProposalResult::Unknown(
                        "this member lost leadership before the command was committed".into(),
                    )
                }
                Err(_) => ProposalResult::Unknown("Raft stopped".into()),
            };
            notify(callers, &result);
        };
        Some(flight.boxed())
    }

    /// Sends a follower's commands to the leader as one record, and returns a future that tells the
    /// callers the result. The record has no time and no term, because the leader sets both.
    fn forward(
        &self,
        lead: Leadership,
        leader: u64,
        commands: Vec<Command>,
        callers: Vec<oneshot::Sender<ProposalResult>>,
    ) -> InFlightBatch {
        let entry = Entry::new(Millis(0), 0, commands);
        let record = record::encode(&entry);
        let ends_early = model::rare_branch!("forward-times-out-early");
        let limit = if ends_early { RARE_TIMEOUT } else { FORWARD_WAIT_MAX };
        let response = self.peers.call_id(leader, &Request::Forward { epoch: None, record }, limit);
        let shared = self.shared.clone();
        let flight = async move {
            // A dead leader never answers, and the callers can retry as soon as there is a new one.
            let response = shared.until_leader_changes(lead, response).await;
            model::mark!("leader-changed-during-forward", if response.is_none());
            let result = match response.unwrap_or_else(|| Ok(Response::Unknown(LEADER_LOST.into())))
            {
                Ok(Response::Forwarded { index }) => ProposalResult::Applied { index },
                Ok(Response::NotAccepted(error)) => ProposalResult::NotAccepted(error),
                Ok(Response::Removed) => {
                    ProposalResult::NotAccepted("this member was removed".into())
                }
                Ok(Response::Unknown(error)) if injected(Bug::LostForwardCalledRefused) => {
                    ProposalResult::NotAccepted(error)
                }
                Ok(Response::Unknown(error) | Response::Refused(error)) => {
                    ProposalResult::Unknown(error)
                }
                Ok(_) => ProposalResult::Unknown("the leader sent an unexpected response".into()),
                Err(error) if error.delivered() => ProposalResult::Unknown(error.to_string()),
                Err(error) => ProposalResult::NotAccepted(error.to_string()),
            };
            notify(callers, &result);
        };
        flight.boxed()
    }
}

fn notify(callers: Vec<oneshot::Sender<ProposalResult>>, result: &ProposalResult) {
    for caller in callers {
        caller
            .send(result.clone())
            .ignore_error("the caller may have received its outcome already");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_refuses_forwarded_commands_whose_sender_has_given_up() {
        let arrival = rt::Instant(0);
        let group = QueuedCommands {
            commands: Vec::new(),
            bytes: 0,
            proposer: Proposer::AnyLeader,
            forwarded_at: Some(arrival),
            result: oneshot::channel().0,
        };
        let lead = Leadership { term: 1, leader: Some(1), here: true };
        assert_eq!(group.refusal(1, lead, arrival.after(FORWARD_WAIT_MAX)), None);
        assert!(group.refusal(1, lead, arrival.after(FORWARD_WAIT_MAX * 2)).is_some());
    }
}
