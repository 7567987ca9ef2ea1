//! The deterministic executor. It runs the tasks of all nodes in one thread, in virtual time and in
//! an order drawn from the seed. In a simulation, `rt` uses it instead of tokio.
//!
//! # How it works
//!
//! A [`Node`] here is any simulated host, such as a member, an agent or a client, and not only a
//! Node of Kubernetes. Each task and each timer belongs to one, so a fault can kill or pause all
//! that a host runs. [`World::step`] polls one ready task. When none is ready, the time jumps to
//! the next timer, so waiting costs no real time.
//!
//! # What must stay true
//!
//! - Only one task runs at a time, and only the seed decides which one.
//! - The executor's lock is not held while a task is polled or dropped, because both call back into
//!   the executor for the time, for timers and for new tasks.
//! - A killed process does nothing more. Its destructors still run, but they can start no task and
//!   set no timer.
pub mod clock;
pub mod log_capture;
pub mod marks;
pub(crate) mod panics;
pub mod poll_hook;
pub(crate) mod polling;
pub mod random;
pub mod trace;
pub(crate) mod watchdog;

use crate::world::clock::{Clock, Nanos};
use crate::world::random::{RandomStream, StreamSource};
use crate::world::trace::{Node, Trace};
use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

type TaskFuture = Pin<Box<dyn Future<Output = ()> + Send>>;
type Callback = Box<dyn FnOnce() + Send>;

/// The virtual duration of a poll, so that busy loops also advance the time.
const POLL_NANOS: Nanos = 100;
/// More polls in one virtual second count as a livelock: a base limit, plus an amount for each
/// node.
const POLLS_A_SECOND_MAX: u64 = 1_000_000;
const POLLS_A_NODE_MAX: u64 = 10_000;
const SECOND: Nanos = 1_000_000_000;

/// Which of the ready tasks runs next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Order {
    /// The task that has been ready longest runs next.
    Fifo,
    /// The seed chooses one of the ready tasks.
    Random,
}

/// The result of one step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// A task of this node ran.
    Ran(Node),
    /// The time advanced.
    Waited,
    /// There is no ready task and no timer.
    Idle,
    /// The poll limit was exceeded. Contains the name of the last task.
    Livelock(&'static str),
}

/// A task that panicked.
#[derive(Clone, Debug)]
pub struct Panicked {
    pub time: Nanos,
    pub node: Node,
    pub task: &'static str,
    pub message: String,
}

/// A shared handle to the executor.
///
/// ```
/// use simulation::world::trace::Node;
/// use simulation::world::{Order, Step, World};
/// use std::time::Duration;
///
/// const HOUR_NANOS: u64 = 3_600 * 1_000_000_000;
///
/// let world = World::new(1, Order::Fifo);
/// world.spawn_on(Node(1), "sleeper", async { rt::sleep(Duration::from_secs(3_600)).await });
///
/// // The hour passes at once, and then nothing is left to do.
/// assert_eq!(world.run(2 * HOUR_NANOS, |_| false), Step::Idle);
/// assert!(world.time() >= HOUR_NANOS);
/// ```
#[derive(Clone)]
pub struct World(Arc<Mutex<Executor>>);

struct Executor {
    now: Nanos,
    /// An offset that is added to all wall clocks.
    wall_offset_millis: u64,
    streams: StreamSource,
    order: Order,
    picks: RandomStream,
    tasks: BTreeMap<u64, Task>,
    tasks_made: u64,
    ready: VecDeque<u64>,
    woken: Arc<Mutex<Vec<u64>>>,
    /// See `World::sort_wakeups`.
    sorts_wakeups: bool,
    /// The timers by their virtual time. Equal times keep the order of their creation.
    timers: BTreeMap<(Nanos, u64), Timer>,
    timers_made: u64,
    nodes: BTreeMap<Node, NodeState>,
    /// The node and incarnation of the running task.
    current: Option<(Node, u32)>,
    /// The name of the running or most recent task.
    task: &'static str,
    /// The present virtual second, and the number of polls in it.
    polls: (u64, u64),
    trace: Trace,
    panics: Vec<Panicked>,
    /// For each node, a callback and the number of polls until it runs.
    poll_callbacks: BTreeMap<Node, (u64, Callback)>,
}

struct Task {
    node: Node,
    name: &'static str,
    /// The task's future. It is absent while it is being polled.
    body: Option<TaskFuture>,
    task_waker: Arc<TaskWaker>,
}

struct Timer {
    node: Node,
    /// The deadline by the node's monotonic clock.
    local: Nanos,
    waker: Waker,
}

struct TaskWaker {
    task: u64,
    queued: AtomicBool,
    woken: Arc<Mutex<Vec<u64>>>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        if !self.queued.swap(true, Ordering::Relaxed) {
            lock(&self.woken).push(self.task);
        }
    }
}

struct NodeState {
    clock: Clock,
    random: RandomStream,
    /// The incarnation: how often the node was killed. An earlier incarnation cannot start tasks or
    /// timers.
    incarnation: u32,
    paused: bool,
    suspended: bool,
    /// The running task has killed its own node, which dies when the poll returns.
    dying: bool,
    /// The tasks that became ready during a pause.
    parked: Vec<u64>,
    /// Timers that became due during a suspension.
    asleep: Vec<(u64, Timer)>,
}

/// Locks a mutex of the standard library. parking_lot's would read the host's clock in a task when
/// the watchdog competes for the lock.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl World {
    /// Creates an empty world at time 0.
    #[must_use]
    pub fn new(seed: u64, order: Order) -> Self {
        // The first call reads the real clock to fix the origin of instants. That must not happen
        // inside a task. No result depends on the value.
        let _ = rt::to_std(rt::Instant(0));
        let streams = StreamSource::new(seed);
        let world = Self(Arc::new(Mutex::new(Executor {
            now: 0,
            wall_offset_millis: 0,
            order,
            picks: streams.stream("order"),
            streams,
            tasks: BTreeMap::new(),
            tasks_made: 0,
            ready: VecDeque::new(),
            sorts_wakeups: false,
            woken: Arc::default(),
            timers: BTreeMap::new(),
            timers_made: 0,
            nodes: BTreeMap::new(),
            current: None,
            task: "",
            polls: (0, 0),
            trace: Trace::default(),
            panics: Vec::new(),
            poll_callbacks: BTreeMap::new(),
        })));
        let here = Arc::downgrade(&world.0);
        watchdog::register(Box::new(move || {
            let Some(core) = here.upgrade() else { return (0, None) };
            let core = lock(&core);
            (core.now, core.current.map(|(node, _)| (node, core.task)))
        }));
        world
    }

    /// Runs `body` with this world as the world of the thread.
    pub fn enter<T>(&self, body: impl FnOnce() -> T) -> T {
        rt::enter(std::rc::Rc::new(self.clone()), body)
    }

    /// Returns the virtual time, which is the same for all nodes.
    #[must_use]
    pub fn time(&self) -> Nanos {
        lock(&self.0).now
    }

    #[must_use]
    pub fn seed(&self) -> u64 {
        lock(&self.0).streams.seed
    }

    /// Returns the random stream with this name.
    #[must_use]
    pub fn stream(&self, name: &str) -> RandomStream {
        lock(&self.0).streams.stream(name)
    }

    /// Changes all random numbers from now on, also those of the streams that are already in use.
    pub(crate) fn reseed(&self, seed: u64) {
        lock(&self.0).streams.reseed(seed);
    }

    /// Starts a task on `node`.
    pub fn spawn_on(
        &self,
        node: Node,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        let mut core = lock(&self.0);
        core.node_state(node);
        core.start(node, name, Box::pin(task));
    }

    /// Shifts all wall clocks forward by `millis`.
    pub fn shift_wall_clocks(&self, millis: u64) {
        lock(&self.0).wall_offset_millis += millis;
    }

    /// Returns what the wall clock of a node shows.
    pub(crate) fn wall_of(&self, node: Node) -> model::revision::Millis {
        let mut core = lock(&self.0);
        let now = core.now;
        let wall = core.node_state(node).clock.wall(now);
        model::revision::Millis(wall + core.wall_offset_millis)
    }

    /// Changes the clocks of a node.
    pub fn set_clock(&self, node: Node, change: impl FnOnce(&mut Clock)) {
        change(&mut lock(&self.0).node_state(node).clock);
    }

    /// Drops all tasks and timers of a node. Called by one of these tasks, it takes effect when
    /// that task yields.
    pub fn kill(&self, node: Node) {
        let mut core = lock(&self.0);
        if core.current.is_some_and(|(current, _)| current == node) {
            core.node_state(node).dying = true;
            return;
        }
        let now = core.now;
        let state = core.node_state(node);
        let incarnation = state.incarnation;
        state.incarnation += 1;
        state.paused = false;
        state.dying = false;
        state.parked.clear();
        let asleep = std::mem::take(&mut state.asleep);
        if std::mem::take(&mut state.suspended) {
            state.clock.resume(now);
        }
        core.note_of(node, "killed", u64::from(incarnation), 0);
        let dropped: Vec<u64> =
            core.tasks.iter().filter(|(_, task)| task.node == node).map(|(id, _)| *id).collect();
        let dropped: Vec<_> = dropped.into_iter().filter_map(|id| core.tasks.remove(&id)).collect();
        let timers: Vec<_> =
            core.timers.iter().filter(|(_, timer)| timer.node == node).map(|(at, _)| *at).collect();
        let timers: Vec<_> = timers.into_iter().filter_map(|at| core.timers.remove(&at)).collect();
        let before = core.current.replace((node, incarnation));
        drop(core);
        // Destructors may call the world, so run them without the lock, and as the killed
        // incarnation.
        drop((timers, asleep));
        for task in dropped {
            drop(task);
        }
        lock(&self.0).current = before;
    }

    /// Kills all nodes, including the harness.
    pub fn clear(&self) {
        let nodes: Vec<Node> = lock(&self.0).nodes.keys().copied().collect();
        for node in nodes {
            self.kill(node);
        }
    }

    /// Returns whether the running task has killed its own node. Its further messages must be
    /// dropped.
    #[must_use]
    pub fn dying(&self, node: Node) -> bool {
        lock(&self.0).nodes.get(&node).is_some_and(|state| state.dying)
    }

    /// Returns whether the node is paused or suspended.
    #[must_use]
    pub fn paused(&self, node: Node) -> bool {
        lock(&self.0).nodes.get(&node).is_some_and(|state| state.paused)
    }

    /// Returns the node's incarnation: how often it was killed.
    #[must_use]
    pub fn incarnation(&self, node: Node) -> u32 {
        lock(&self.0).node_state(node).incarnation
    }

    /// Stops the node's tasks. Its clocks keep running.
    pub fn pause(&self, node: Node) {
        lock(&self.0).node_state(node).paused = true;
    }

    /// Stops the node's tasks and its monotonic clock.
    pub fn suspend(&self, node: Node) {
        let mut core = lock(&self.0);
        let now = core.now;
        let state = core.node_state(node);
        state.paused = true;
        state.suspended = true;
        state.clock.suspend(now);
    }

    /// Ends a pause or a suspension.
    pub fn resume(&self, node: Node) {
        let mut core = lock(&self.0);
        let now = core.now;
        let state = core.node_state(node);
        state.paused = false;
        if std::mem::take(&mut state.suspended) {
            state.clock.resume(now);
        }
        let parked = std::mem::take(&mut state.parked);
        let asleep = std::mem::take(&mut state.asleep);
        let clock = state.clock.clone();
        core.timers.extend(
            asleep
                .into_iter()
                .map(|(number, timer)| ((clock.when(timer.local).max(now), number), timer)),
        );
        core.ready.extend(parked);
    }

    /// Runs the callback after the node's tasks were polled `polls` more times, which is at an
    /// await point.
    pub fn run_after_polls(
        &self,
        node: Node,
        polls: u64,
        callback: impl FnOnce() + Send + 'static,
    ) {
        lock(&self.0).poll_callbacks.insert(node, (polls, Box::new(callback)));
    }

    /// Cancels the node's pending callback.
    pub fn cancel_after_polls(&self, node: Node) {
        let out = lock(&self.0).poll_callbacks.remove(&node);
        drop(out);
    }

    /// Adds an event of the current node to the trace.
    pub fn note(&self, what: &'static str, a: u64, b: u64) {
        let mut core = lock(&self.0);
        let node = core.current.map_or(Node::default(), |(node, _)| node);
        core.note_of(node, what, a, b);
    }

    /// Adds an event of this node to the trace.
    pub fn note_at(&self, node: Node, what: &'static str, a: u64, b: u64) {
        lock(&self.0).note_of(node, what, a, b);
    }

    /// Reads or sets up the trace.
    pub fn with_trace<T>(&self, body: impl FnOnce(&mut Trace) -> T) -> T {
        body(&mut lock(&self.0).trace)
    }

    /// From now on, the tasks that one step wakes become ready in the order of their creation, and
    /// not in the order of the wake-ups. That is for code whose order depends on the processor.
    pub(crate) fn sort_wakeups(&self) {
        lock(&self.0).sorts_wakeups = true;
    }

    /// Returns the tasks that panicked so far.
    #[must_use]
    pub fn panics(&self) -> Vec<Panicked> {
        lock(&self.0).panics.clone()
    }

    /// Returns the node of the running task.
    #[must_use]
    pub fn current(&self) -> Option<Node> {
        lock(&self.0).current.map(|(node, _)| node)
    }

    /// Runs one task once, or moves time to the next timer. The world must have been entered.
    #[must_use]
    pub fn step(&self) -> Step {
        let mut core = lock(&self.0);
        assert!(core.current.is_none(), "a task does not run the executor");

        // The future is taken out of its task, so that it can be polled without the lock. The mark
        // `queued` is cleared first, so that a wake-up during the poll queues the task again.
        let Some(id) = core.pick() else { return core.wait() };
        clock::TASK_TIME.set(core.now);
        let Some(task) = core.tasks.get_mut(&id) else { return Step::Waited };
        let node = task.node;
        let name = task.name;
        let task_waker = task.task_waker.clone();
        let Some(mut body) = task.body.take() else { return Step::Waited };
        task_waker.queued.store(false, Ordering::Relaxed);

        // From now on, `rt` answers with this node's clocks and random numbers. The poll takes some
        // virtual time, and too many polls in one virtual second show a busy loop.
        let incarnation = core.node_state(node).incarnation;
        core.current = Some((node, incarnation));
        core.task = name;
        core.now += POLL_NANOS;
        let second = core.now / SECOND;
        core.polls = if core.polls.0 == second { (second, core.polls.1 + 1) } else { (second, 1) };
        let livelock =
            core.polls.1 > POLLS_A_SECOND_MAX + POLLS_A_NODE_MAX * core.nodes.len() as u64;
        // The poll becomes a part of the run's trace.
        core.note_of(node, name, id, 0);
        drop(core);

        // A panic ends only its task, and is recorded for the invariants. A panic that the
        // production code has caught itself is recorded too, but its task goes on.
        let waker = Waker::from(task_waker);
        let result = poll_hook::within(|| {
            panics::catch(|| body.as_mut().poll(&mut Context::from_waker(&waker)))
        });
        let ended = !matches!(result, Ok(Poll::Pending));
        if let Some(message) = result.err().or_else(panics::take_handled) {
            let time = self.time();
            lock(&self.0).panics.push(Panicked { time, node, task: name, message });
        }
        if ended {
            drop(body);
            lock(&self.0).tasks.remove(&id);
        } else if let Some(task) = lock(&self.0).tasks.get_mut(&id) {
            task.body = Some(body);
        }
        lock(&self.0).current = None;

        // A node cannot be killed while its own task runs, so that has waited until now. A fault
        // that kills a process at its n-th await also acts here.
        if self.dying(node) {
            self.kill(node);
        }
        let callback = lock(&self.0).count_poll(node);
        if let Some(callback) = callback {
            callback();
        }
        if livelock { Step::Livelock(name) } else { Step::Ran(node) }
    }

    /// Runs until `done` returns true, the time passes `until`, or the world is idle or in a
    /// livelock.
    pub fn run(&self, until: Nanos, mut done: impl FnMut(Step) -> bool) -> Step {
        self.enter(|| {
            loop {
                let step = self.step();
                if done(step)
                    || matches!(step, Step::Idle | Step::Livelock(_))
                    || self.time() > until
                {
                    return step;
                }
            }
        })
    }
}

impl Executor {
    fn node_state(&mut self, node: Node) -> &mut NodeState {
        self.nodes.entry(node).or_insert_with(|| NodeState {
            clock: Clock::default(),
            random: self.streams.stream(&format!("node {}", node.0)),
            incarnation: 0,
            paused: false,
            suspended: false,
            dying: false,
            parked: Vec::new(),
            asleep: Vec::new(),
        })
    }

    /// Counts one poll of the node, and returns its callback if that is due.
    fn count_poll(&mut self, node: Node) -> Option<Callback> {
        let (polls, _) = self.poll_callbacks.get_mut(&node)?;
        *polls = polls.saturating_sub(1);
        if *polls > 0 {
            return None;
        }
        Some(self.poll_callbacks.remove(&node)?.1)
    }

    fn note_of(&mut self, node: Node, what: &'static str, a: u64, b: u64) {
        self.trace.note(self.now, node, what, a, b);
    }

    fn start(&mut self, node: Node, name: &'static str, body: TaskFuture) {
        let id = self.tasks_made;
        self.tasks_made += 1;
        let task_waker = Arc::new(TaskWaker {
            task: id,
            queued: AtomicBool::new(true),
            woken: self.woken.clone(),
        });
        self.tasks.insert(id, Task { node, name, body: Some(body), task_waker });
        self.ready.push_back(id);
    }

    /// Returns the next task to run; those of paused nodes are set aside.
    fn pick(&mut self) -> Option<u64> {
        if self.sorts_wakeups {
            lock(&self.woken).sort_unstable();
        }
        self.ready.extend(lock(&self.woken).drain(..));
        while !self.ready.is_empty() {
            let at = match self.order {
                Order::Fifo => 0,
                Order::Random => {
                    usize::try_from(self.picks.below(self.ready.len() as u64)).unwrap_or(0)
                }
            };
            let Some(id) = self.ready.remove(at) else { break };
            // A task may have ended, or died with its node, since it was woken.
            let Some(node) = self.tasks.get(&id).map(|task| task.node) else { continue };
            let state = self.node_state(node);
            if state.paused {
                state.parked.push(id);
                continue;
            }
            return Some(id);
        }
        None
    }

    /// Moves time to the next timer and wakes it.
    fn wait(&mut self) -> Step {
        let Some(((when, number), timer)) = self.timers.pop_first() else { return Step::Idle };
        self.now = self.now.max(when);
        let now = self.now;
        let state = self.node_state(timer.node);
        if state.suspended {
            state.asleep.push((number, timer));
        } else if state.clock.monotonic(now) < timer.local {
            // The node was suspended after the timer was set.
            let again = state.clock.when(timer.local).max(now + 1);
            self.timers.insert((again, number), timer);
        } else {
            timer.waker.wake();
        }
        Step::Waited
    }
}

impl rt::World for World {
    fn now(&self) -> rt::Instant {
        let mut core = lock(&self.0);
        let now = core.now;
        rt::Instant(
            core.current.map_or(now, |(node, _)| core.node_state(node).clock.monotonic(now)),
        )
    }

    fn wall(&self) -> u64 {
        let mut core = lock(&self.0);
        let now = core.now;
        let wall = match core.current {
            Some((node, _)) => core.node_state(node).clock.wall(now),
            None => Clock::default().wall(now),
        };
        wall + core.wall_offset_millis
    }

    fn random(&self) -> u64 {
        let mut core = lock(&self.0);
        match core.current {
            Some((node, _)) => core.node_state(node).random.bits(),
            None => core.picks.bits(),
        }
    }

    fn spawn(&self, name: &'static str, task: TaskFuture) {
        let mut core = lock(&self.0);
        let (node, incarnation) = core.current.unwrap_or_default();
        if core.node_state(node).incarnation == incarnation || node == Node::default() {
            return core.start(node, name, task);
        }
        // A destructor of a killed task called `spawn`. Drop the new task without holding the lock.
        drop(core);
        drop(task);
    }

    fn wake_at(&self, when: rt::Instant, waker: Waker) {
        let mut core = lock(&self.0);
        let (node, incarnation) = core.current.unwrap_or_default();
        if core.node_state(node).incarnation != incarnation && node != Node::default() {
            return;
        }
        let now = core.now;
        let number = core.timers_made;
        core.timers_made += 1;
        let at = core.node_state(node).clock.when(when.0).max(now);
        core.timers.insert((at, number), Timer { node, local: when.0, waker });
    }
}

#[cfg(test)]
mod tests;
