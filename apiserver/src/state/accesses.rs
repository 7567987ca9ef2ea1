//! Writes the member's *accesses* to the log: execs, reads of Secrets and issued tokens, which
//! `rutter log --by` lists. `debugger::changes::accesses::stored` has their form.
//!
//! A request only adds its access to a queue, and a task writes the queue in batches. So a read
//! never waits for the log, and works without a quorum or on a full disk. An exec or a token waits
//! briefly for its record, because the client may then be able to stop the member.
//!
//! The queue is in memory, so a crash loses it. That must not look as if nothing had happened: a
//! member writes a batch when it starts and marks the last one when it stops, and a start that
//! finds no such mark records a gap.
mod limits;
mod repetitions;

use api::typed::core_v1::Endpoints;
use api::user::UserInfo;
use consensus::{Member, SubmitError};
use debugger::changes::accesses::stored::{self, AccessBatch, Gap, StoredAccess, Subject};
use limits::{BATCH_ACCESSES_MAX, FLUSH_WAIT_MAX, WAITING_MAX, WRITE_PAUSE_MAX, WRITE_PAUSE_MIN};
use model::command::{Command, CommandId, Outcome};
use model::object::Object;
use parking_lot::Mutex;
use repetitions::Repetitions;
use serde_json::json;
use std::collections::{BTreeSet, VecDeque};
use store::view::View;
use tokio::sync::Notify;

/// The agent of the commands that write the batches.
pub const AGENT: &str = "accesses";
/// The annotation of the Endpoints `kubernetes` with the ids of the members that serve.
pub const SERVING_MEMBERS: &str = "rutter.dev/serving-members";

/// The accesses that one member has served, on their way to the log.
#[derive(Default)]
pub struct AccessRecorder {
    queue: Mutex<Queue>,
    /// Wakes the task when it has something to write.
    added: Notify,
    /// Ends the task's pause.
    hurry: Notify,
    /// The task has tried to write a batch.
    tried: Notify,
}

/// Whether a member has served clients before this start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    First,
    Restart,
}

#[derive(Default)]
struct Queue {
    repetitions: Repetitions,
    waiting: VecDeque<StoredAccess>,
    /// The accesses that were dropped, and whose gap is not in the log yet.
    dropped: usize,
    /// Counts the reasons to write: accesses, the start and the stop.
    added: u64,
    /// The value of `added` up to which the log has them.
    written: u64,
    is_stopping: bool,
    task: WriterState,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum WriterState {
    /// The server is that of a stopped log or of a test, or its member has not begun yet.
    #[default]
    Absent,
    Running,
    /// The log has not accepted the last batch.
    Failing,
}

impl AccessRecorder {
    /// Writes batches for ever. `name` is the member's.
    pub async fn run(&self, member: &Member, name: &str, start: Start) {
        let run = u32::try_from(rt::random() >> 32).expect("32 bits are left");
        let writer = Writer { member, object: stored::object_name(name), run, start };
        {
            let mut queue = self.queue.lock();
            queue.task = WriterState::Running;
            queue.added += 1;
        }

        let mut pause = WRITE_PAUSE_MIN;
        loop {
            if rt::timeout(pause, self.has_work()).await.is_none() {
                pause = WRITE_PAUSE_MIN;
                self.has_work().await;
            }
            self.write_batch(&writer).await;
            self.tried.notify_waiters();
            if !self.queue.lock().is_stopping_in_order() {
                rt::timeout(pause, self.hurry.notified()).await;
            }
            pause = (pause * 2).min(WRITE_PAUSE_MAX);
        }
    }

    /// Writes the last batch of a member that is about to stop, if the log takes it soon.
    pub async fn stop(&self) {
        {
            let mut queue = self.queue.lock();
            queue.is_stopping = true;
            queue.added += 1;
        }
        self.added.notify_one();
        self.flush().await;
    }

    /// Queues the access, unless a record covers it already. It never waits.
    pub(crate) fn note(&self, member: &Member, subject: Subject) {
        let time = member.now();
        let revision = member.view().revision();
        let mut queue = self.queue.lock();
        let Some(access) = queue.repetitions.admit(subject, time, revision) else { return };
        if queue.waiting.len() < WAITING_MAX {
            queue.waiting.push_back(access);
        } else {
            // A window must not cover later requests if its record is lost.
            queue.repetitions = Repetitions::default();
            queue.dropped += 1;
        }
        queue.added += 1;
        self.added.notify_one();
    }

    /// Waits briefly until the log has the accesses so far, unless it is known to refuse them.
    pub(crate) async fn flush(&self) {
        let wanted = self.queue.lock().added;
        let is_settled = || {
            let queue = self.queue.lock();
            queue.written >= wanted || queue.task != WriterState::Running
        };
        let settled = async {
            loop {
                let tried = self.tried.notified();
                if is_settled() {
                    return;
                }
                self.hurry.notify_one();
                tried.await;
            }
        };
        rt::timeout(FLUSH_WAIT_MAX, settled).await;
    }

    /// Says which members may have served accesses that the log does not have.
    pub(crate) fn unrecorded(&self, member: &Member) -> Vec<String> {
        let view = member.view();
        let serving = serving_members(&view);
        let is_failing = self.queue.lock().task == WriterState::Failing;
        let mut sentences = Vec::new();
        for entry in member.members() {
            let name = &entry.info.name;
            let newest = view.cluster_object(&stored::object_name(name));
            let has_stopped =
                newest.is_some_and(|one| AccessBatch::read(one).is_ok_and(|it| it.is_last));
            let is_own = entry.info.id == member.id();
            let is_down = !is_own && !serving.is_empty() && !serving.contains(&entry.info.id);
            let problem = if is_own && is_failing {
                "cannot write its newest accesses to the log"
            } else if newest.is_none() {
                "does not record accesses yet"
            } else if is_down && !has_stopped {
                "is down or cut off, and may not have written the accesses that it served last"
            } else {
                continue;
            };
            sentences.push(format!("the member {name} {problem}"));
        }
        sentences
    }

    async fn has_work(&self) {
        while self.queue.lock().is_written() {
            self.added.notified().await;
        }
    }

    /// Accesses leave the queue only when the log has them, so a failed write is simply repeated.
    async fn write_batch(&self, writer: &Writer<'_>) {
        let (batch, added, dropped) = {
            let queue = self.queue.lock();
            (queue.next_batch(), queue.added, queue.dropped)
        };
        let count = batch.accesses.len();
        let is_all = count < BATCH_ACCESSES_MAX;
        let outcome = writer.write(batch).await;

        let mut queue = self.queue.lock();
        match outcome {
            Ok(Outcome::Done { .. }) => {
                queue.task = WriterState::Running;
                queue.waiting.drain(..count);
                queue.dropped -= dropped;
                if is_all {
                    queue.written = added;
                }
            }
            // The member's view was old. It now has the entry that has refused this command.
            Ok(Outcome::Refused { .. }) => {}
            Err(error) => {
                if queue.task != WriterState::Failing && count > 0 {
                    tracing::warn!(%error, "cannot record execs and reads of Secrets, will retry");
                }
                queue.task = WriterState::Failing;
            }
        }
    }
}

/// Whether an object of the reserved resource is a member's batch.
#[must_use]
pub fn is_batch(object: &Object) -> bool {
    stored::member_of(object).is_some()
}

/// Returns the ids of the members that the Service `kubernetes` lists as ready.
#[must_use]
pub fn serving_members(view: &View) -> BTreeSet<u64> {
    let endpoints = view.get(Endpoints::RESOURCE, "default", "kubernetes");
    let endpoints = endpoints.map(|object| object.value()).unwrap_or_default();
    let ids = Endpoints::new(&endpoints).metadata().annotations().get(SERVING_MEMBERS);
    // An empty annotation has one empty item, which is no id.
    ids.unwrap_or_default().split(',').filter_map(|id| id.parse().ok()).collect()
}

impl Queue {
    fn is_written(&self) -> bool {
        self.written == self.added
    }

    /// The process ends soon, so what the member still serves is written without a pause.
    fn is_stopping_in_order(&self) -> bool {
        self.is_stopping && self.task == WriterState::Running && self.is_written()
    }

    fn next_batch(&self) -> AccessBatch {
        AccessBatch {
            accesses: self.waiting.iter().take(BATCH_ACCESSES_MAX).cloned().collect(),
            gaps: Vec::from_iter((self.dropped > 0).then_some(Gap::Overflow)),
            is_last: self.is_stopping && self.waiting.len() <= BATCH_ACCESSES_MAX,
            ..AccessBatch::default()
        }
    }
}

/// Writes the batches of one run of a member.
struct Writer<'a> {
    member: &'a Member,
    object: String,
    run: u32,
    start: Start,
}

impl Writer<'_> {
    /// The command holds only if the previous batch, from which a gap follows, is still the newest.
    async fn write(&self, mut batch: AccessBatch) -> Result<Outcome, SubmitError> {
        let view = self.member.view();
        let previous = view.cluster_object(&self.object);
        batch.run = self.run;
        batch.gaps.extend(match previous.map(AccessBatch::read) {
            None => (self.start == Start::Restart).then_some(Gap::Upgrade),
            Some(Ok(previous)) if previous.run == self.run || previous.is_last => None,
            Some(_) => Some(Gap::Crash),
        });

        let write = model::cluster::write(&self.object, json!(batch), previous);
        let command = Command {
            id: CommandId(rt::unique()),
            // Clients cause these writes, so they must not use a disk's reserve, as a member may.
            actor: UserInfo::cluster().name,
            agent: AGENT.into(),
            read: view.revision(),
            writes: vec![write.expect("a batch is far smaller than the largest object")],
            ..Command::default()
        };
        drop(view);
        self.member.submit(command).await
    }
}
