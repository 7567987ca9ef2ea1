//! The controller manager: runs the controllers and the scheduler while this member is the leader.
//!
//! It turns watch events into queued keys, asks for a decision on each key, and submits the
//! resulting commands. The controllers choose all keys, writes and timers.
//!
//! One loop (`run_term`) owns the queue, and does not wait for a decision's commands or for
//! webhooks. Tasks do that, and send the loop a `Completion`. Suppose that a pod of the ReplicaSet
//! `web` is deleted. The event queues the key `web`, the loop calls the controller with the newest
//! view, and a task submits the new pod. Further events only mark the key, until the task reports
//! the outcome.
//!
//! These rules must stay true:
//!
//! - At most one decision for each controller and key is in flight, so a controller sees its own
//!   earlier writes. Otherwise `web` would get two new pods. `WorkQueue::start` asserts this. That
//!   also holds if a command times out, or if the loop starts again.
//! - No change is missed. A term begins with all keys of one view, and watches from exactly that
//!   view's revision. If the watch falls behind, the loop begins again.
//! - A controller's clock is the time of the log, so its decision can be computed again.
pub(crate) mod autoscaler_metrics;
mod lost_node_keys;
mod migration;
mod pacing;
mod ready_keys;
mod reviews;
mod slow_lanes;
mod standby_cache;
#[cfg(test)]
mod tests;
pub mod timings;
mod work_queue;

use crate::leader::{await_earlier_commands, panic_message, submit_decision, tick, while_leading};
use crate::limits::{
    CLOCK_POLL, CONTROLLER_PAUSE_MAX, DECISIONS_BURST, DECISIONS_IN_FLIGHT_MAX,
    EVENTS_BEFORE_TERM_AGE, EVENTS_BEFORE_TERM_MAX, RARE_DELAY, RARE_END_AGE_MIN, SLOW_WORK,
};
use crate::stop::Stop;
use crate::submit::limit_events::Notice;
use apiserver::server::ApiServer;
use consensus::{Freshness, Leader, Member, SubmitError, Watch};
use controllers::framework::admission::OpenQuestion;
use futures::FutureExt;
use migration::MigrationRound;
use model::answers::Answers;
use model::command::{Command, CommandId, Outcome};
use model::decision::{Decision, ProposedCommand};
use model::injected_bugs::{Bug, injected};
use model::object::key::Key;
use model::revision::{Millis, Revision};
use model::watch_event::WatchEvent;
use pacing::Pacing;
use ready_keys::ControllerKey;
use reconciler::Reconciler;
use reviews::{Inputs, Reviews};
use rt::IgnoreError as _;
use slow_lanes::Work;
use standby_cache::StandbyCache;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use store::time_jumps::{CLOCK_TOLERANCE, range_of};
use store::view::View;
use store::watch::{Batch, RevisionTooOld, WatchFilter};
use timings::SchedulerTimings;
use tokio::sync::mpsc;
use tracing::Instrument as _;
use work_queue::{QueueMetrics, SubmitResult, WorkQueue};

/// Runs `reconcilers` whenever this member is the leader, until `stop`. The scheduler's decisions
/// are timed. `api` passes the controllers' writes through admission webhooks and policies.
///
/// The scheduler has its own task and queue, so pending pods and the controllers' keys do not wait
/// for each other.
pub async fn run(
    member: Member,
    api: ApiServer,
    reconcilers: Vec<Reconciler>,
    timings: SchedulerTimings,
    stop: Stop,
) {
    let (scheduler, controllers): (Vec<_>, _) =
        reconcilers.into_iter().partition(Reconciler::is_scheduler);
    let groups = [("controllers", controllers), ("scheduler", scheduler)];
    let tasks = groups.into_iter().filter(|(_, group)| !group.is_empty()).map(|(name, group)| {
        rt::spawn(
            name,
            run_group(name, member.clone(), api.clone(), group, timings.clone(), stop.clone()),
        )
    });
    futures::future::join_all(tasks).await;
}

/// Runs reconcilers that share one queue, in each term of this member. Between its terms, it keeps
/// the scheduler's cache up to date. `name` is for log messages.
async fn run_group(
    name: &str,
    member: Member,
    api: ApiServer,
    reconcilers: Vec<Reconciler>,
    timings: SchedulerTimings,
    stop: Stop,
) {
    let metrics = QueueMetrics::new(member.monitor(), name);
    let standby = StandbyCache::default();
    let lead = async |leader: Leader| {
        let term = leader.term();
        tracing::info!(term, "this member is the leader; starting the {name}");
        let mut reconcilers = reconcilers.clone();
        if let [Reconciler::Scheduler(cache)] = &mut reconcilers[..] {
            **cache = standby.take().await;
        }
        let reason = run_term(&member, &leader, &api, reconcilers, &timings, &metrics).await;
        tracing::info!(term, reason, "stopped the {name} until this member leads again");
        metrics.depth.set(0);
    };
    let following = async {
        if reconcilers.iter().any(Reconciler::is_scheduler) {
            standby.follow(&member).await;
        }
    };
    let lead = &|leader| lead(leader).boxed();
    stop.unless(futures::future::join(while_leading(&member, name, lead), following)).await;
}

/// What a task of the loop reports back.
enum Completion {
    /// The commands of a decision were submitted.
    Submitted {
        item: ControllerKey,
        wake_at: Option<Millis>,
        result: SubmitResult,
    },
    /// The questions of a decision were answered.
    Answered(ControllerKey, Answers),
    Turn(Turn),
}

/// The results of one turn of a slow lane.
struct Turn {
    /// The key of its first piece of work, and how long all of them took.
    first: Key,
    took: Duration,
    decisions: Vec<Decided>,
    /// The keys that its events affect, by event.
    affected: Vec<(Arc<WatchEvent>, Vec<ControllerKey>)>,
    /// The work for which no time was left.
    left: Vec<Work>,
}

/// A decision whose commands are not submitted yet.
struct Decided {
    item: ControllerKey,
    /// The revision that queued the key.
    cause: Revision,
    inputs: Inputs,
    /// `None` if the controller panicked.
    decision: Option<(Decision, Vec<OpenQuestion>)>,
    took: Duration,
    span: tracing::Span,
}

enum LoopEvent {
    Events(Result<Batch, RevisionTooOld>),
    Completed(Completion),
    Timeout,
}

/// The state of the loop during one term.
struct Manager<'a> {
    leader: &'a Leader,
    api: &'a ApiServer,
    reconcilers: Vec<Reconciler>,
    timings: &'a SchedulerTimings,
    queue: WorkQueue,
    pacing: Pacing,
    reviews: Reviews,
    completions: mpsc::UnboundedSender<Completion>,
}

/// Runs the controllers until the term ends. Returns the reason for stopping.
///
/// It also returns when its queue or timers can no longer be trusted. The caller then starts it
/// again, and the first pass over all keys makes up for whatever was lost.
async fn run_term(
    member: &Member,
    leader: &Leader,
    api: &ApiServer,
    reconcilers: Vec<Reconciler>,
    timings: &SchedulerTimings,
    metrics: &QueueMetrics,
) -> &'static str {
    // The timestamp of the newest entry is the controllers' clock, so a new leader first advances
    // it. If this loop has run before in this term, the view then has all of its writes too.
    await_earlier_commands(leader).await;

    // The first pass covers this view and the watch covers all later changes, without a gap.
    let Some(view) = leader.confirm().await else { return "no quorum" };
    let Ok(mut watch) = leader.watch(WatchFilter::default(), view.revision()) else {
        return "the watch fell behind the log";
    };
    let began = view.time();
    let time_range = range_of(&view);
    // The previous leader may not have acted on the last changes. The first pass covers them too,
    // but takes many seconds in a large cluster, so their keys are queued separately.
    let unhandled = events_before_term(leader, &view);
    let (completions, mut completed) = mpsc::unbounded_channel();
    // Reading a large cluster can take longer than an election timeout, so it must not occupy a
    // thread that Raft needs.
    let preparing = rt::blocking("prepare controllers", move || {
        // The scheduler reads nothing that the migration changes.
        let has_controllers = !reconcilers.iter().all(Reconciler::is_scheduler);
        let migration = has_controllers.then(|| MigrationRound::of(&view));
        (migration, prepare(reconcilers, &view))
    });
    let Ok((migration, (reconcilers, mut queue, reviews))) = preparing.await else {
        return "the member is stopping";
    };
    // Each decision reads the newest view, so even the first one sees the migrated objects.
    if let Some(migration) = migration {
        migration.complete(leader).await;
    }
    queue.metrics = metrics.clone();
    let mut manager = Manager {
        leader,
        api,
        reconcilers,
        timings,
        queue,
        pacing: Pacing::default(),
        reviews,
        completions,
    };
    manager.enqueue_affected(unhandled);

    let mut leadership = leader.leadership();
    let mut previous_now = leader.now();
    let mut previous_log_time = began;
    let mut previous_round = rt::now();
    loop {
        if !leader.is_current() {
            model::mark!(
                "leadership-lost-with-decisions-in-flight",
                if manager.queue.in_flight() > 0
            );
            return "leadership was lost";
        }

        // If a clock has gone back, the timers lie too far in the future and must be set again. A
        // jump in either direction also changes which of the objects' timestamps lie in the future.
        let now = leader.now();
        let log_time = leader.view().time();
        if now + CLOCK_TOLERANCE < previous_now || log_time < previous_log_time {
            model::mark!("controllers-restarted-by-clock");
            return "the time was set back";
        }
        if range_of(&leader.view()) != time_range && !injected(Bug::ForwardJumpIgnored) {
            model::mark!("controllers-restarted-by-forward-jump");
            return "the time has jumped";
        }
        if log_time > began + RARE_END_AGE_MIN && model::rare_branch!("controllers-restart-early") {
            return "the simulator chose a restart";
        }
        previous_now = now;
        previous_log_time = log_time;

        // 1. Fire the timers. A controller sees only the log's time, so if that is still before a
        //    due timer, an empty entry advances it first.
        if manager.queue.next_wake().is_some_and(|at| at <= now && at > log_time) {
            tick(leader).await;
        }
        manager.queue.wake(now);

        // A leader can outlast an outage within its term, if it was paused or the others were down.
        // No node could report meanwhile, so it must be as patient with them as a new leader. This
        // follows the tick, which may have waited for the end of the outage.
        let was_paused = rt::now().since(previous_round) > CONTROLLER_PAUSE_MAX;
        if was_paused || matches!(member.freshness(), Freshness::Stale(_)) {
            model::mark!("controllers-resumed-after-pause", if was_paused);
            model::mark!("controllers-run-on-stale-view", if !was_paused);
            manager.reviews.leading_since = leader.now();
        }
        previous_round = rt::now();

        // 2. Decide a limited number of keys, so that new events are read in between.
        manager.decide_batch();
        manager.start_slow_work();
        // Let other tasks run, even if the queue is never empty.
        tokio::task::yield_now().await;

        // 3. Take in events and completions. The loop sleeps only if it can decide nothing.
        let busy = manager.queue.has_ready() && manager.queue.in_flight() < DECISIONS_IN_FLIGHT_MAX;
        let pause = rt::timeout(pause(&manager.queue, now), leadership.changed());
        match wait(&mut watch, &mut completed, busy, pause).await {
            LoopEvent::Events(batch) => {
                if manager.catch_up(batch, &mut watch).is_err() {
                    return "the watch fell behind the log";
                }
            }
            LoopEvent::Completed(completion) => manager.complete(completion),
            LoopEvent::Timeout => {}
        }
        // The only errors are an empty and a closed queue.
        while let Ok(completion) = completed.try_recv() {
            manager.complete(completion);
        }
    }
}

/// The last changes in `view`, on which no leader may have acted. The first pass covers them too,
/// but it takes many seconds in a large cluster.
fn events_before_term(leader: &Leader, view: &View) -> Batch {
    let through = view.revision();
    let mut events = leader.last_events(through, EVENTS_BEFORE_TERM_MAX);
    events.retain(|event| {
        event.time + EVENTS_BEFORE_TERM_AGE > view.time() && !injected(Bug::InitialSyncSkipped)
    });
    Batch { events, through }
}

/// Queues all keys and fills the scheduler's cache.
fn prepare(mut reconcilers: Vec<Reconciler>, view: &View) -> (Vec<Reconciler>, WorkQueue, Reviews) {
    let mut queue = WorkQueue::new(reconcilers.iter().map(Reconciler::name).collect());
    for (number, reconciler) in reconcilers.iter_mut().enumerate() {
        if let Reconciler::Scheduler(cache) = reconciler
            && catch_panic(scheduler::NAME, "all", || cache.follow(view)).is_none()
        {
            **cache = scheduler::Cache::default();
        }
        for key in
            catch_panic(reconciler.name(), "all", || reconciler.all_keys(view)).unwrap_or_default()
        {
            if !injected(Bug::InitialSyncSkipped) {
                queue.enqueue_initial((number, key), view.revision());
            }
        }
    }
    (reconcilers, queue, Reviews::new(view))
}

fn empty_command(actor: Box<str>, agent: Box<str>) -> Command {
    Command { id: CommandId(rt::unique()), actor, agent, ..Command::default() }
}

impl Manager<'_> {
    /// Returns the newest view, and queues the refused keys if its webhooks or policies are new.
    fn view(&mut self) -> Arc<View> {
        let view = self.leader.view();
        for item in self.reviews.update(&view) {
            self.queue.enqueue(item, Revision(0));
        }
        view
    }

    /// Queues the keys of `first` and of the other events up to now. A burst of decisions can cause
    /// more than one batch, and a key that is queued late is decided again without need.
    fn catch_up(
        &mut self,
        first: Result<Batch, RevisionTooOld>,
        watch: &mut Watch,
    ) -> Result<(), RevisionTooOld> {
        let newest = self.leader.view().revision();
        self.enqueue_affected(first?);
        while watch.cursor() < newest
            && let Some(batch) = watch.next().now_or_never()
        {
            self.enqueue_affected(batch?);
        }
        Ok(())
    }

    /// Queues the keys that the events affect. The event of a slow namespace goes to its lane
    /// instead, because even finding its keys may be expensive.
    fn enqueue_affected(&mut self, batch: Batch) {
        // A view is published before its events, so this view includes all of them.
        let view = if self.reviews.has_keys() { self.view() } else { self.leader.view() };
        let now = self.leader.now();
        for event in batch.events {
            let key = &event.object.key;
            if self.queue.slow.takes_event(key, now) {
                self.queue.slow.push(Work::FindKeys(event));
                continue;
            }
            let (keys, took) = timed(|| affected_keys(&self.reconcilers, &event, &view));
            // The scheduler has one key, and its cache cannot move to another thread.
            if !self.reconcilers.iter().any(Reconciler::is_scheduler) {
                self.queue.slow.record(key, took, now);
            }
            self.enqueue_keys(&event, keys);
        }
    }

    /// Queues the keys of one event. Those that a lost node causes get their own queue, so that
    /// other changes do not wait behind them.
    fn enqueue_keys(&mut self, event: &WatchEvent, keys: Vec<ControllerKey>) {
        let is_for_controllers = keys.iter().any(|item| !self.reconcilers[item.0].is_scheduler());
        let is_loss = is_for_controllers && controllers::shows_lost_node(&event.object);
        for item in keys {
            if is_loss {
                self.queue.lost.push(item, event.revision);
            } else {
                self.queue.enqueue(item, event.revision);
            }
        }
    }

    /// Decides up to `DECISIONS_BURST` queued keys and submits their commands in the background.
    fn decide_batch(&mut self) {
        let now = self.leader.now();
        for _ in 0..DECISIONS_BURST {
            if self.queue.in_flight() >= DECISIONS_IN_FLIGHT_MAX {
                return;
            }
            let Some((item, cause)) = self.queue.next(now) else { return };
            let view = self.view();
            let inputs = self.reviews.inputs(&item, &view, now);
            let reconciler = &mut self.reconcilers[item.0];
            let decided = decide(reconciler, item, cause, inputs);
            let took = decided.took;
            if !reconciler.is_scheduler() {
                self.queue.slow.record(&decided.item.1, took, self.leader.now());
            } else if let Some((decision, _)) = &decided.decision {
                self.timings.record(view.revision(), decision.commands.len(), took);
                // All pods share the scheduler's key, so a high rate is not a loop while it makes
                // progress.
                if !decision.commands.is_empty() {
                    self.queue.reset_rate(&decided.item);
                }
            }
            self.submit(decided, now);
        }
    }

    /// Starts turns of slow lanes on other threads.
    fn start_slow_work(&mut self) {
        while let Some(work) = self.queue.slow.next() {
            let reconcilers = self.reconcilers.clone();
            let view = self.view();
            let work = work.into_iter().map(|piece| self.start_piece(piece, &view)).collect();
            let completions = self.completions.clone();
            rt::blocking("slow namespace", move || {
                completions
                    .send(Completion::Turn(run_turn(reconcilers, work, &view)))
                    .ignore_error("the receiving loop may have ended with its term");
            });
        }
    }

    /// Prepares one piece of work for `run_turn`. A key is put in flight and gets its inputs here,
    /// because the other thread cannot reach the queue.
    fn start_piece(&mut self, work: Work, view: &Arc<View>) -> (Option<(Revision, Inputs)>, Work) {
        match &work {
            Work::Decide(item) => {
                let inputs = self.reviews.inputs(item, view, self.leader.now());
                (Some((self.queue.start(item), inputs)), work)
            }
            Work::FindKeys(_) => (None, work),
        }
    }

    /// Applies the result of a background task to the queue.
    fn complete(&mut self, completion: Completion) {
        let now = self.leader.now();
        let turn = match completion {
            Completion::Submitted { item, wake_at, result } => {
                return self.finish(&item, wake_at, result, now);
            }
            Completion::Answered(item, answers) => {
                self.reviews.answered(&item, answers);
                return self.queue.resume(item);
            }
            Completion::Turn(turn) => turn,
        };
        self.queue.slow.finished(&turn.first, turn.took, now);
        for decided in turn.decisions {
            self.submit(decided, now);
        }
        for (event, keys) in turn.affected {
            self.enqueue_keys(&event, keys);
        }
        for work in turn.left {
            match work {
                Work::Decide(item) => self.queue.postpone(item),
                Work::FindKeys(_) => self.queue.slow.push(work),
            }
        }
    }

    /// Ends a key's decision.
    fn finish(
        &mut self,
        item: &ControllerKey,
        wake_at: Option<Millis>,
        result: SubmitResult,
        now: Millis,
    ) {
        let wake_at = wake_at.into_iter().chain(self.reviews.finished(item, result, now)).min();
        self.queue.finished(item, wake_at, result, now);
    }

    /// Gets the answers to the questions of a decision in the background.
    fn ask(&mut self, item: ControllerKey, inputs: Inputs, questions: Vec<OpenQuestion>) {
        let Some(asking) = self.reviews.ask(self.api, &item, inputs, questions) else {
            return self.queue.finished(&item, None, SubmitResult::Failed, self.leader.now());
        };
        self.queue.suspend(&item);
        let completions = self.completions.clone();
        rt::spawn("questions", async move {
            completions
                .send(Completion::Answered(item, asking.await))
                .ignore_error("the receiving loop may have ended with its term");
        });
    }

    /// Submits the commands of a decision in the background, or asks admission webhooks its
    /// questions. The key stays in flight until the task reports back, so the loop goes on with
    /// other keys and never decides this one twice at once.
    ///
    /// `item` is the index of a controller with one of its keys, and `cause` is the revision that
    /// has queued the key.
    fn submit(&mut self, decided: Decided, now: Millis) {
        let Decided { item, cause, inputs, decision, took, span } = decided;
        let Some((Decision { commands, wake_at }, questions)) = decision else {
            return self.finish(&item, None, SubmitResult::Panicked, now);
        };
        // Commands that are ready do not wait for the questions of others.
        if !questions.is_empty() && commands.is_empty() {
            return self.ask(item, inputs, questions);
        }

        // Concurrent charges of one quota would conflict, so their keys take turns. If another key
        // has the turn, this decision is dropped, and made again when the turn comes.
        let writes = || commands.iter().flat_map(|command| &command.writes);
        let charges = writes().any(|write| {
            &*write.key.resource == api::quota::RESOURCE && write.key.namespace == item.1.namespace
        });
        if charges && !self.queue.take_quota_turn(&item) {
            model::mark!("decision-waits-for-quota-turn");
            return;
        }

        // Under load a controller's key rests, so that its next decision covers many changes.
        if !self.reconcilers[item.0].is_scheduler() {
            // Decisions about lost nodes share a limit on their writes in flight, so that other
            // changes do not wait behind them.
            self.queue.lost.count_writes(&item, writes().count());
            let rest = self.pacing.rest(writes().count(), took, now);
            if !rest.is_zero() {
                self.queue.rest(&item, now + rest);
            }
        }

        // A decision on an old view, or with open questions, has left work for another one.
        if inputs.is_behind || !questions.is_empty() {
            self.queue.enqueue(item.clone(), cause);
        }
        if commands.is_empty() {
            return self.finish(&item, wake_at, SubmitResult::Applied, now);
        }

        // Each command records its cause and the view that was read, so the log can explain it.
        let read = inputs.view.revision();
        let read_index = inputs.view.index();
        assert!(read_index <= self.leader.view().index(), "a decision reads only applied entries");
        let reconciler = &self.reconcilers[item.0];
        let agent = format!("{} {}", reconciler.name(), item.1).into();
        let origin =
            Command { cause, read, read_index, ..empty_command(reconciler.actor(), agent) };
        let leader = self.leader.clone();
        let completions = self.completions.clone();
        let submitting = async move {
            if model::rare_branch!("decision-delayed") {
                rt::sleep(RARE_DELAY).await;
            }
            let result = submit_all(&leader, &origin, &item.1, commands).await;
            completions
                .send(Completion::Submitted { item, wake_at, result })
                .ignore_error("the receiving loop may have ended with its term");
        };
        // The next loop decides this key again, so no command may be sent after this one has ended.
        let completions = self.completions.clone();
        let loop_ended = async move {
            if injected(Bug::DecisionOutlivesLoop) {
                return std::future::pending().await;
            }
            completions.closed().await;
            model::mark!("decision-dropped-with-its-loop");
        };
        rt::spawn("decision", rt::race(loop_ended, submitting).instrument(span));
    }
}

/// Does pieces of work until they have taken `SLOW_WORK`. A decision comes with the revision that
/// caused it, and its inputs.
fn run_turn(
    mut reconcilers: Vec<Reconciler>,
    work: Vec<(Option<(Revision, Inputs)>, Work)>,
    view: &View,
) -> Turn {
    let first = work.first().expect("a turn has work").1.key().clone();
    let began = rt::now();
    let mut work = work.into_iter();
    let mut decisions = Vec::new();
    let mut affected = Vec::new();
    for (start, piece) in work.by_ref() {
        match piece {
            Work::Decide(item) => {
                let (cause, inputs) = start.expect("a decision has inputs");
                decisions.push(decide(&mut reconcilers[item.0], item, cause, inputs))
            }
            Work::FindKeys(event) => {
                let keys = affected_keys(&reconcilers, &event, view);
                affected.push((event, keys));
            }
        }
        if rt::now().since(began) >= SLOW_WORK {
            break;
        }
    }
    let left = work.map(|(_, piece)| piece).collect();
    Turn { first, took: rt::now().since(began), decisions, affected, left }
}

/// Asks each reconciler which of its keys the event affects.
fn affected_keys(
    reconcilers: &[Reconciler],
    event: &WatchEvent,
    view: &View,
) -> Vec<ControllerKey> {
    let mut all = Vec::new();
    for (number, reconciler) in reconcilers.iter().enumerate() {
        let keys = catch_panic(reconciler.name(), &event.object.key, || {
            reconciler.affected_keys(event, view)
        });
        if let Some(keys) = keys.filter(|keys| !keys.is_empty()) {
            all.extend(keys.into_iter().map(|key| (number, key)));
        }
    }
    all
}

/// Calls one reconciler for one key, and measures how long it takes.
fn decide(
    reconciler: &mut Reconciler,
    item: ControllerKey,
    cause: Revision,
    inputs: Inputs,
) -> Decided {
    let name = reconciler.name();
    let read = inputs.view.revision();
    let span =
        tracing::debug_span!("decision", controller = name, key = %item.1, revision = read.0);
    let began = rt::now();
    let decision = span.in_scope(|| {
        let deciding = || reconciler.decide_with(&inputs.admission, inputs.context(), &item.1);
        let (decision, questions) = catch_panic(name, &item.1, deciding)?;
        tracing::debug!(commands = decision.commands.len(), cause = cause.0, "decided");
        Some((decision, questions))
    });
    Decided { item, cause, inputs, decision, took: rt::now().since(began), span }
}

fn timed<T>(run: impl FnOnce() -> T) -> (T, Duration) {
    let began = rt::now();
    (run(), rt::now().since(began))
}

/// Logs a panic of `run` and returns `None`, so that a bug in one controller does not stop the
/// others.
fn catch_panic<T>(
    controller: &str,
    key: impl std::fmt::Display,
    run: impl FnOnce() -> T,
) -> Option<T> {
    // Controllers are pure, and a panic empties the scheduler's cache, so no half-changed state
    // remains.
    let panic = match catch_unwind(AssertUnwindSafe(run)) {
        Ok(value) => return Some(value),
        Err(panic) => panic,
    };
    let error = panic_message(&*panic);
    tracing::error!(
        controller, %key, error, "a controller panicked on this key; continuing with the other keys"
    );
    None
}

/// Submits the independent commands of a decision together. They take their author and cause from
/// `origin`. If one is refused for lack of space, the object `about` gets an Event.
///
/// Returns the worst result of the commands, from which the queue chooses when to retry: a failure
/// counts before a conflict, and a conflict before success.
async fn submit_all(
    leader: &Leader,
    origin: &Command,
    about: &Key,
    drafts: Vec<ProposedCommand>,
) -> SubmitResult {
    // Submitting consumes the commands, so what is needed afterwards is noted first. `identified`
    // says of each command whether it has an object whose uid was chosen before the log, as for
    // admission.
    let unused_id = CommandId(origin.id.0.wrapping_add(drafts.len() as u128));
    let mut identified = drafts.iter().map(has_identity).collect::<Vec<_>>().into_iter();
    let mut has_used_identity = false;
    // Consecutive ids need only one random number, and their outcomes are stored side by side.
    let commands = (origin.id.0..).zip(drafts).map(|(id, ProposedCommand { writes, note })| {
        Command { id: CommandId(id), note: note.into(), writes, ..origin.clone() }
    });

    let agent = &origin.agent;
    let mut result = SubmitResult::Applied;
    let mut no_space = None;
    for outcome in submit_decision(leader, commands.collect()).await {
        if let Err(SubmitError::NoSpace(message)) = &outcome {
            no_space.get_or_insert_with(|| message.clone());
        }
        let is_identified = identified.next() == Some(true);
        match outcome {
            Ok(Outcome::Done { .. }) => has_used_identity |= is_identified,
            Ok(Outcome::Refused { refusal, .. }) => {
                tracing::debug!(
                    %agent, ?refusal,
                    "the object changed since the controller read it; deciding again"
                );
                if result != SubmitResult::Failed {
                    result = SubmitResult::Conflict;
                }
            }
            // Only the first failure of a decision is logged.
            Err(_) if result == SubmitResult::Failed => {}
            Err(error) => {
                model::mark!("controller-command-failed");
                tracing::warn!(
                    %agent, ?error, "failed to submit a controller's command; will retry"
                );
                result = SubmitResult::Failed;
            }
        }
    }

    // After a conflict, the next decision uses the webhooks' answers again. They contain the uids
    // of new objects, and no uid may be used twice, so a failure is reported, which drops them.
    if has_used_identity && result == SubmitResult::Conflict {
        model::mark!("reviewed-decision-applied-in-part");
        result = SubmitResult::Failed;
    }

    if let Some(message) = no_space {
        model::mark!("controller-command-found-no-space");
        let notice = Notice { id: unused_id, agent, about, message: &message };
        // Boxed, because few decisions need it.
        let command = notice.command(&leader.view());
        if let Some(command) = command
            && let Err(error) = Box::pin(leader.submit(command)).await
        {
            tracing::debug!(%error, "cannot record the Event about a refused write, will retry");
        }
    }
    result
}

/// Whether the command writes an object whose uid was chosen before the log, as for one that
/// admission has reviewed.
fn has_identity(command: &ProposedCommand) -> bool {
    let mut bodies = command.writes.iter().filter_map(|write| write.change.body());
    bodies.any(|body| body.identity.is_some())
}

/// Returns how long the loop may sleep: until the next timer, end of a rest or look at the clock.
fn pause(queue: &WorkQueue, now: Millis) -> Duration {
    let next = queue.next_wake().into_iter().chain(queue.next_rest_end()).min();
    let timer = next.map_or(u64::MAX, |at| at.0.saturating_sub(now.0));
    CLOCK_POLL.min(Duration::from_millis(timer))
}

/// Waits for events, a completion or the end of `pause`. If the loop is `busy`, it only takes what
/// is ready.
async fn wait(
    watch: &mut Watch,
    completed: &mut mpsc::UnboundedReceiver<Completion>,
    busy: bool,
    pause: impl Future,
) -> LoopEvent {
    let mut events = std::pin::pin!(watch.next());
    let mut pause = std::pin::pin!(pause);
    std::future::poll_fn(|context| {
        // Events come first. Otherwise a steady stream of completions makes the watch fall behind
        // the events in memory.
        if let Poll::Ready(batch) = events.as_mut().poll(context) {
            return Poll::Ready(LoopEvent::Events(batch));
        }
        if let Poll::Ready(Some(completion)) = completed.poll_recv(context) {
            return Poll::Ready(LoopEvent::Completed(completion));
        }
        if busy {
            return Poll::Ready(LoopEvent::Timeout);
        }
        pause.as_mut().poll(context).map(|_| LoopEvent::Timeout)
    })
    .await
}
