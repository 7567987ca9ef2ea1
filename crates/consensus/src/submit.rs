//! Commands on their way into the log: taken in at any member, batched, stamped by the leader or forwarded to it, tried
//! again with the same id while the outcome is in doubt. It never says that nothing happened when something may have.
pub(crate) mod pending;

use crate::limits::{
    BATCH_BYTES_LARGE, BATCH_BYTES_MAX, COMMAND_BYTES_MAX, FORWARD_WAIT_MAX, LARGE_BATCHES_IN_FLIGHT_MAX,
    QUEUE_COMMANDS_MAX, RETRY_PAUSE, SUBMIT_PATIENCE,
};
use crate::raft::network::Peers;
use crate::raft::state_machine::Raft;
use crate::raft::types::{Record, Term, Types};
use crate::rpc::codec::{Answer, Request};
use crate::state::{Leadership, MemberState};
use api::command::{Change, Command, Entry, Outcome};
use api::limits::{COMMAND_WRITES_MAX, ENTRY_COMMANDS_MAX};
use api::record;
use api::revision::Millis;
use futures::future::{BoxFuture, Either, select};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, Stream, StreamExt};
use openraft::impls::ProgressResponder;
use openraft_rt::WatchReceiver;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use tokio::sync::{mpsc, oneshot};

/// Why a command has no outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SubmitError {
    /// It was not accepted: no leader, or the member stops. It did not happen and will not.
    Unavailable(String),
    /// It may have happened, or may happen yet. Submit it again with the same id to learn its outcome.
    Unknown(String),
    /// It is larger than a command may be.
    TooLarge(String),
}

impl std::fmt::Display for SubmitError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Unavailable(why) => write!(f, "not accepted, try again: {why}"),
            Self::Unknown(why) => write!(f, "accepted, but its outcome is unknown; ask again with the same id: {why}"),
            Self::TooLarge(why) => write!(f, "too large, split it: {why}"),
        }
    }
}

impl std::error::Error for SubmitError {}

/// What became of one attempt to get commands into the log.
#[derive(Clone, Debug)]
pub(crate) enum ProposalResult {
    /// They are applied on the leader, in or before the entry at `index`.
    Applied {
        index: u64,
    },
    NotTaken(String),
    Doubt(String),
}

/// Commands that arrived together and share a fate.
struct QueuedCommands {
    commands: Vec<Command>,
    bytes: usize,
    /// Only a leader of this term may take them.
    epoch: Option<u64>,
    /// Another member sent them here as the leader; they are not sent on.
    forwarded: bool,
    verdict: oneshot::Sender<ProposalResult>,
}

impl QueuedCommands {
    /// Why member `me` can neither propose nor forward these commands under `lead`.
    fn refusal(&self, me: u64, lead: Leadership) -> Option<&'static str> {
        if self.epoch.is_some_and(|epoch| !lead.here || lead.term != epoch) {
            return Some("this member no longer leads in that term");
        }
        match lead.leader {
            _ if lead.here => None,
            None => Some("there is no leader"),
            Some(leader) if leader == me => Some("the leader is not ready yet"),
            Some(_) => self.forwarded.then_some("this member does not lead"),
        }
    }
}

/// The way into the log.
#[derive(Clone)]
pub(crate) struct Submitter {
    room: Arc<MemberState>,
    queue: mpsc::Sender<QueuedCommands>,
}

impl Submitter {
    /// Starts the submit task of a member.
    pub(crate) fn start(me: u64, room: Arc<MemberState>, raft: Raft, peers: Peers) -> Self {
        let (queue, receiver) = mpsc::channel(QUEUE_COMMANDS_MAX);
        let desk = Batcher { me, room: room.clone(), raft, peers, queue: receiver, held: None, stamped: Millis(0) };
        rt::spawn("submit", desk.run());
        Self { room, queue }
    }

    /// Puts the command into the log and waits for its outcome in this member's own view.
    pub(crate) async fn submit(&self, command: Command, epoch: Option<u64>) -> Result<Outcome, SubmitError> {
        let bytes = weigh(&command)?;
        let deadline = rt::now().after(SUBMIT_PATIENCE);
        let mut seat = self.room.desk.wait(command.id);
        let mut leaderships = self.room.leaderships();
        let mut doubt = None;
        let mut refusal = "there is no leader".to_owned();
        loop {
            let lead = *leaderships.borrow_and_update();
            if let Some(illness) = self.room.illness() {
                return Err(give_up(doubt, illness));
            }
            if epoch.is_some_and(|epoch| !lead.here || lead.term != epoch) {
                return Err(give_up(doubt, "this member no longer leads in that term".into()));
            }
            if lead.leader.is_some() {
                let verdict = self.offer(vec![command.clone()], bytes, epoch, false);
                let verdict = select(&mut seat.outcome, verdict);
                match rt::timeout(deadline.since(rt::now()), verdict).await {
                    Some(Either::Left((Ok(outcome), _))) => return Ok(outcome),
                    // The entry is in the log of a majority: it comes here as well, unless this member is cut off.
                    Some(Either::Right((ProposalResult::Applied { index }, _))) => {
                        doubt = Some(format!("it is in the log at {index}, which this member has not reached"));
                        if let Some(Ok(outcome)) = rt::timeout(deadline.since(rt::now()), &mut seat.outcome).await {
                            return Ok(outcome);
                        }
                    }
                    Some(Either::Right((ProposalResult::NotTaken(why), _))) => refusal = why,
                    Some(Either::Right((ProposalResult::Doubt(why), _))) => doubt = Some(why),
                    Some(Either::Left((Err(_), _))) => {
                        return Err(SubmitError::Unknown("this member stops".into()));
                    }
                    None => doubt = Some("no answer in time".into()),
                }
            }
            let left = deadline.since(rt::now());
            if left.is_zero() {
                return Err(give_up(doubt, refusal));
            }
            let change = Box::pin(leaderships.changed());
            let pause = rt::timeout(left.min(RETRY_PAUSE), select(&mut seat.outcome, change)).await;
            if let Some(Either::Left((Ok(outcome), _))) = pause {
                return Ok(outcome);
            }
        }
    }

    /// Commands that another member forwarded here.
    pub(crate) async fn forwarded(&self, commands: Vec<Command>, epoch: Option<u64>) -> ProposalResult {
        let mut bytes = 0;
        for command in &commands {
            match weigh(command) {
                Ok(weight) => bytes += weight,
                Err(why) => return ProposalResult::NotTaken(why.to_string()),
            }
        }
        if commands.is_empty() || commands.len() > ENTRY_COMMANDS_MAX {
            return ProposalResult::NotTaken(format!("{} commands at once", commands.len()));
        }
        self.offer(commands, bytes, epoch, true).await
    }

    fn offer(
        &self,
        commands: Vec<Command>,
        bytes: usize,
        epoch: Option<u64>,
        forwarded: bool,
    ) -> BoxFuture<'static, ProposalResult> {
        let (verdict, receiver) = oneshot::channel();
        let group = QueuedCommands { commands, bytes, epoch, forwarded, verdict };
        match self.queue.try_send(group) {
            Err(mpsc::error::TrySendError::Full(_)) => {
                futures::future::ready(ProposalResult::NotTaken(format!("{QUEUE_COMMANDS_MAX} commands wait already")))
                    .boxed()
            }
            Err(mpsc::error::TrySendError::Closed(_)) => {
                futures::future::ready(ProposalResult::NotTaken("this member stops".into())).boxed()
            }
            Ok(()) => receiver
                .map(|verdict| verdict.unwrap_or_else(|_| ProposalResult::Doubt("this member stops".into())))
                .boxed(),
        }
    }
}

fn give_up(doubt: Option<String>, refusal: String) -> SubmitError {
    match doubt {
        Some(why) => SubmitError::Unknown(why),
        None => SubmitError::Unavailable(refusal),
    }
}

/// About how many bytes the command takes in the log.
fn weigh(command: &Command) -> Result<usize, SubmitError> {
    const HEAD: usize = 128;
    let bodies = command.writes.iter().map(|write| {
        let body = match &write.change {
            Change::Put(body) => body.text.len() + HEAD,
            Change::Delete => 0,
        };
        HEAD + write.key.namespace.len() + write.key.name.len() + body
    });
    let bytes = HEAD + command.note.len() + command.actor.len() + bodies.sum::<usize>();
    if bytes > COMMAND_BYTES_MAX {
        return Err(SubmitError::TooLarge(format!("{bytes} bytes, of {COMMAND_BYTES_MAX} allowed")));
    }
    if command.writes.len() > COMMAND_WRITES_MAX {
        let many = command.writes.len();
        return Err(SubmitError::TooLarge(format!("{many} writes, of {COMMAND_WRITES_MAX} allowed")));
    }
    Ok(bytes)
}

type Flight = BoxFuture<'static, ()>;

/// The submit task.
struct Batcher {
    me: u64,
    room: Arc<MemberState>,
    raft: Raft,
    peers: Peers,
    queue: mpsc::Receiver<QueuedCommands>,
    /// Did not fit into the batch before it.
    held: Option<QueuedCommands>,
    /// The stamp of the last entry made here.
    stamped: Millis,
}

impl Batcher {
    async fn run(mut self) {
        let mut flying: FuturesUnordered<Flight> = FuturesUnordered::new();
        loop {
            let first = match self.held.take() {
                Some(group) => Some(group),
                None => self.next(&mut flying).await,
            };
            let Some(first) = first else { break };
            let lead = self.room.leadership();
            let batch = self.gather(lead, first);
            let large = batch.iter().map(|group| group.bytes).sum::<usize>() >= BATCH_BYTES_LARGE;
            flying.extend(self.send(lead, batch).await);
            // An entry costs as much CPU as a dozen commands, so the next one collects commands until this one is applied.
            while flying.len() >= if large { LARGE_BATCHES_IN_FLIGHT_MAX } else { 1 } {
                flying.next().await;
            }
        }
        while flying.next().await.is_some() {}
    }

    /// The next group; drives what is on its way meanwhile.
    async fn next(&mut self, flying: &mut FuturesUnordered<Flight>) -> Option<QueuedCommands> {
        poll_fn(|context| {
            while let Poll::Ready(Some(())) = Pin::new(&mut *flying).poll_next(context) {}
            self.queue.poll_recv(context)
        })
        .await
    }

    /// `first` and the groups that wait behind it, as many as fit into one entry. Groups that cannot go under `lead` are refused.
    fn gather(&mut self, lead: Leadership, first: QueuedCommands) -> Vec<QueuedCommands> {
        let (mut batch, mut bytes, mut commands) = (Vec::new(), 0, 0);
        let waiting = std::iter::from_fn(|| self.queue.try_recv().ok());
        for group in std::iter::once(first).chain(waiting) {
            if let Some(why) = group.refusal(self.me, lead) {
                tell(vec![group.verdict], &ProposalResult::NotTaken(why.into()));
                continue;
            }
            bytes += group.bytes;
            commands += group.commands.len();
            if !batch.is_empty() && (bytes > BATCH_BYTES_MAX || commands > ENTRY_COMMANDS_MAX) {
                self.held = Some(group);
                break;
            }
            batch.push(group);
        }
        batch
    }

    /// Proposes a batch, or forwards it to the leader; `None` if it is empty or was refused at once.
    async fn send(&mut self, lead: Leadership, batch: Vec<QueuedCommands>) -> Option<Flight> {
        let mut commands = Vec::new();
        let mut callers = Vec::with_capacity(batch.len());
        for group in batch {
            commands.extend(group.commands);
            callers.push(group.verdict);
        }
        if callers.is_empty() {
            None
        } else if lead.here {
            self.propose(lead.term, commands, callers).await
        } else {
            self.forward(lead, lead.leader?, commands, callers)
        }
    }

    /// The leader stamps the commands and hands them to Raft.
    async fn propose(
        &mut self,
        term: u64,
        commands: Vec<Command>,
        callers: Vec<oneshot::Sender<ProposalResult>>,
    ) -> Option<Flight> {
        self.stamped = self.stamped.max(self.room.published.view().time()).max(Millis(rt::wall()));
        let entry = Entry { time: self.stamped, epoch: term, commands };
        let bytes = match record::encode(&entry) {
            Ok(bytes) => bytes,
            Err(why) => {
                tell(callers, &ProposalResult::NotTaken(why.to_string()));
                return None;
            }
        };
        let (responder, receiver) = ProgressResponder::<Types, _>::complete_only();
        let write =
            self.raft.write(Record { time: entry.time, bytes }).with_leader(Term::new(term)).responder(responder);
        if let Err(why) = write.await {
            tell(callers, &ProposalResult::Doubt(why.to_string()));
            return None;
        }
        let flight = async move {
            let verdict = match receiver.await {
                Ok(Ok(done)) => ProposalResult::Applied { index: done.log_id.index },
                // Whatever goes wrong after a leader has been given it, it may have reached others.
                Ok(Err(why)) => {
                    tracing::debug!(%why, "an entry was not agreed while this member led");
                    ProposalResult::Doubt("this member ceased to lead before a majority had it".into())
                }
                Err(_) => ProposalResult::Doubt("Raft stopped".into()),
            };
            tell(callers, &verdict);
        };
        Some(flight.boxed())
    }

    /// A follower sends the commands to the leader, as one record.
    fn forward(
        &self,
        lead: Leadership,
        leader: u64,
        commands: Vec<Command>,
        callers: Vec<oneshot::Sender<ProposalResult>>,
    ) -> Option<Flight> {
        let entry = Entry { time: Millis(0), epoch: 0, commands };
        let record = match record::encode(&entry) {
            Ok(record) => record,
            Err(why) => {
                tell(callers, &ProposalResult::NotTaken(why.to_string()));
                return None;
            }
        };
        let answer = self.peers.ask_id(leader, &Request::Forward { epoch: None, record }, FORWARD_WAIT_MAX);
        let room = self.room.clone();
        let flight = async move {
            let answer = room.while_led(lead, answer).await;
            let verdict = match answer.unwrap_or_else(|| Ok(Answer::Doubt("the leader was lost".into()))) {
                Ok(Answer::Forwarded { index }) => ProposalResult::Applied { index },
                Ok(Answer::NotTaken(why)) => ProposalResult::NotTaken(why),
                Ok(Answer::Removed) => ProposalResult::NotTaken("this member was removed".into()),
                Ok(Answer::Doubt(why) | Answer::Refused(why)) => ProposalResult::Doubt(why),
                Ok(_) => ProposalResult::Doubt("the leader answered something else".into()),
                Err(why) if why.delivered() => ProposalResult::Doubt(why.to_string()),
                Err(why) => ProposalResult::NotTaken(why.to_string()),
            };
            tell(callers, &verdict);
        };
        Some(flight.boxed())
    }
}

fn tell(callers: Vec<oneshot::Sender<ProposalResult>>, verdict: &ProposalResult) {
    for caller in callers {
        // It may have had its outcome already, and gone.
        let _ = caller.send(verdict.clone());
    }
}
