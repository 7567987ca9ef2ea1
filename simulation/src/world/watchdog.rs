//! Runs a simulation in its own thread and detects a poll that never returns.
//!
//! The single-threaded run cannot detect this itself. A stuck thread cannot be killed and continues
//! until the process exits.
use crate::world::clock::Nanos;
use crate::world::trace::Node;
use parking_lot::Mutex;
use std::cell::RefCell;
use std::fmt;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

/// The stack size of a run's thread, which executes the whole cluster.
pub(crate) const STACK_BYTES: usize = 64 * 1024 * 1024;
/// The check interval, and how many consecutive checks may find the same poll. The limit is
/// generous because blocking work, such as replaying a large log, runs inside one poll.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const CHECKS_MAX: u32 = 24;

/// A task whose poll did not return.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stuck {
    pub(crate) node: Node,
    pub(crate) task: &'static str,
    pub(crate) time: Nanos,
    after: Duration,
}

impl fmt::Display for Stuck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, task, time, after } = self;
        let after = after.as_secs();
        let seconds = time / 1_000_000_000;
        write!(
            f,
            "task {task:?} of node {} is stuck: at {seconds} virtual s, one poll has not returned \
             for {after} s",
            node.0
        )
    }
}

/// Returns a world's time, and the node and task that it is polling.
pub(crate) type Probe = Box<dyn Fn() -> (Nanos, Option<(Node, &'static str)>) + Send>;
type ProbeSlot = Arc<Mutex<Option<Probe>>>;

thread_local! {
    static PROBE: RefCell<Option<ProbeSlot>> = const { RefCell::new(None) };
}

/// Registers this thread's world with its watchdog, if there is one.
pub(crate) fn register(probe: Probe) {
    PROBE.with_borrow(|slot| {
        if let Some(slot) = slot {
            *slot.lock() = Some(probe);
        }
    });
}

/// Runs `body` in a new thread, so that thread-local state cannot leak between runs.
///
/// # Errors
/// A poll did not return.
pub(crate) fn run_watched<T: Send + 'static>(
    seed: u64,
    body: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Stuck> {
    wait(seed, body, CHECK_INTERVAL, CHECKS_MAX, &|_| ())
}

/// Runs `body` in a new thread, and reports the virtual time every few seconds.
pub(crate) fn run_with_progress<T: Send + 'static>(
    seed: u64,
    body: impl FnOnce() -> T + Send + 'static,
    progress: &dyn Fn(Nanos),
) -> Result<T, Stuck> {
    wait(seed, body, CHECK_INTERVAL, CHECKS_MAX, progress)
}

/// Runs `body` in a new thread, and looks at its world at intervals of `every`. Gives up when
/// `checks_max` checks in a row have found the same poll. A plain timeout would not do, because a
/// large run may take any time as long as it advances.
fn wait<T: Send + 'static>(
    seed: u64,
    body: impl FnOnce() -> T + Send + 'static,
    every: Duration,
    checks_max: u32,
    progress: &dyn Fn(Nanos),
) -> Result<T, Stuck> {
    // `body` creates its world, which then puts a probe into this slot.
    let slot = ProbeSlot::default();
    let (sender, receiver) = channel();
    let inside = slot.clone();
    let thread = std::thread::Builder::new().name(format!("seed {seed}")).stack_size(STACK_BYTES);
    let thread = thread.spawn(move || {
        PROBE.set(Some(inside));
        // The receiver is dropped after a run was reported as stuck.
        let _ = sender.send(body());
    });
    let thread = thread.expect("a thread can be spawned");
    let mut last_time = None;
    let mut checks_in_same_poll = 0;
    loop {
        match receiver.recv_timeout(every) {
            Ok(result) => return Ok(result),
            // A panic outside a task is a bug of the simulator, so it goes on in the caller.
            Err(RecvTimeoutError::Disconnected) => {
                let panicked = thread.join().expect_err("a thread without a result has panicked");
                std::panic::resume_unwind(panicked)
            }
            Err(RecvTimeoutError::Timeout) => {}
        }
        let now = slot.lock().as_ref().map(|probe| probe());
        let (time, polled) = now.unwrap_or_default();
        progress(time);
        // Each poll advances the virtual time, so an unchanged time means the same poll.
        let is_same_poll = polled.is_some() && last_time == Some(time);
        checks_in_same_poll = if is_same_poll { checks_in_same_poll + 1 } else { 0 };
        last_time = Some(time);
        if let Some((node, task)) = polled
            && checks_in_same_poll >= checks_max
        {
            return Err(Stuck { node, task, time, after: every * checks_max });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::{Order, World};
    use std::sync::atomic::{AtomicBool, Ordering};

    #[test]
    fn a_stuck_task_is_named() {
        let over = Arc::new(AtomicBool::new(false));
        let spin = over.clone();
        let run = move || {
            let world = World::new(1, Order::Fifo);
            world.spawn_on(Node(7), "spins", async move {
                while !spin.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
            world.run(1_000_000_000, |_| false);
        };
        let stuck =
            wait(1, run, Duration::from_millis(20), 3, &|_| ()).expect_err("the task is stuck");
        over.store(true, Ordering::Relaxed);
        assert_eq!((stuck.node, stuck.task), (Node(7), "spins"));
        assert!(stuck.to_string().contains("is stuck"), "{stuck}");
    }

    #[test]
    fn a_slow_or_panicking_run_is_not_stuck() {
        let (sender, receiver) = channel::<()>();
        let slow = move || {
            let world = World::new(1, Order::Fifo);
            world.run(1_000, |_| false);
            receiver.recv_timeout(Duration::from_millis(200)).is_err()
        };
        assert_eq!(wait(1, slow, Duration::from_millis(20), 3, &|_| ()), Ok(true));
        drop(sender);
        let panicked =
            std::panic::catch_unwind(|| run_watched(1, || -> u64 { panic!("on purpose") }));
        assert!(panicked.is_err(), "the panic is propagated");
    }
}
