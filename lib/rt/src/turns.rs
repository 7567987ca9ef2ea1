//! Shares CPU time between clients whose requests compute for a long time, such as lists.
//!
//! Such a request calls `Pace::step` often, and waits there for a new turn when its turn is over.
//! Clients get turns in rotation, however many requests they have. A task grants one turn, and then
//! yields until its thread has nothing else to run, and then to the other threads of its core. So
//! other work waits for at most one turn, and a request that is no longer polled, because its
//! client does not read, delays nobody.
//!
//! In a simulation computing takes no time, so nothing waits.
//!
//! A client's first turn begins at once if it has no waiting request and did not have the previous
//! turn. The API server never ends a turn within an object, and a TLS handshake waits for one turn
//! of the client's address.
use crate::IgnoreError as _;
use crate::runtime::{Instant, now, simulated, spawn};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// A thread that keeps a core for this long computes, and does not just serve a request.
const LONG_ABSENCE: Duration = Duration::from_millis(1);

/// The turns of holders of type `K`. Clones share the turns.
#[derive(Clone)]
pub struct Turns<K>(Arc<Shared<K>>);

struct Shared<K> {
    length: Duration,
    threads: usize,
    rotation: Mutex<Rotation<K>>,
}

struct Rotation<K> {
    /// Each holder that has a waiting request, once. The first gets the next turn.
    order: VecDeque<K>,
    waiting: BTreeMap<K, VecDeque<oneshot::Sender<()>>>,
    /// The holder of the latest turn.
    latest: Option<K>,
    /// The number of waiting requests.
    requests: usize,
    /// Each task that grants turns has a clone.
    tasks: Arc<()>,
}

impl<K: Ord + Clone + Send + 'static> Turns<K> {
    /// Turns of this length, on at most half of the cores.
    #[must_use]
    pub fn new(length: Duration) -> Self {
        // A simulation must not read the number of cores of its host.
        let cores = (!simulated()).then(std::thread::available_parallelism).and_then(Result::ok);
        let threads = cores.map_or(1, |cores| cores.get() / 2);
        let rotation = Rotation {
            order: VecDeque::new(),
            waiting: BTreeMap::new(),
            latest: None,
            requests: 0,
            tasks: Arc::default(),
        };
        Self(Arc::new(Shared { length, threads: threads.max(1), rotation: Mutex::new(rotation) }))
    }

    /// The pace of one request. Its first step asks for a turn.
    #[must_use]
    pub fn pace(&self, holder: K) -> Pace<K> {
        Pace { turns: self.clone(), holder, turn_ends: None }
    }

    /// Returns `None` if the turn begins at once.
    fn enqueue(&self, holder: &K, is_first: bool) -> Option<oneshot::Receiver<()>> {
        let mut rotation = self.rotation();
        // An occasional request does not wait for the many requests of another holder.
        if is_first
            && rotation.latest.as_ref() != Some(holder)
            && !rotation.waiting.contains_key(holder)
        {
            rotation.latest = Some(holder.clone());
            return None;
        }

        let (send, receive) = oneshot::channel();
        rotation.push(holder, send);
        let tasks = Arc::strong_count(&rotation.tasks) - 1;
        if tasks < self.0.threads.min(rotation.requests) {
            spawn("turns", self.clone().grant(rotation.tasks.clone()));
        }
        Some(receive)
    }

    /// Grants turns until nobody waits. Tokio runs a task on the thread that has woken it.
    async fn grant(self, running: Arc<()>) {
        let mut next_yield = Instant(0);
        loop {
            tokio::task::yield_now().await;
            {
                let mut rotation = self.rotation();
                if rotation.requests == 0 {
                    // Under the lock, so that the next request starts a new task.
                    return drop(running);
                }
                if let Some(next) = rotation.pop() {
                    next.send(()).ignore_error("the request may have ended");
                }
            }
            next_yield = yield_core(next_yield);
        }
    }

    fn rotation(&self) -> MutexGuard<'_, Rotation<K>> {
        self.0.rotation.lock()
    }
}

/// Lets other threads use this core, unless it is before `not_before`. Linux would make a thread
/// that wakes up here wait for the end of a time slice, which takes milliseconds.
///
/// Returns the next `not_before`. Turns keep the core for as long as they have given it away, so
/// that they go on beside processes that compute all the time.
fn yield_core(not_before: Instant) -> Instant {
    let began = now();
    if began < not_before {
        return not_before;
    }
    std::thread::yield_now();
    let ended = now();
    let absence = ended.since(began);
    if absence < LONG_ABSENCE { ended } else { ended.after(absence) }
}

impl<K: Ord + Clone> Rotation<K> {
    fn push(&mut self, holder: &K, request: oneshot::Sender<()>) {
        let requests = self.waiting.entry(holder.clone()).or_default();
        if requests.is_empty() {
            // A holder that has just had a turn returns here, behind those that have waited.
            self.order.push_back(holder.clone());
        }
        requests.push_back(request);
        self.requests += 1;
    }

    fn pop(&mut self) -> Option<oneshot::Sender<()>> {
        let holder = self.order.pop_front()?;
        let requests = self.waiting.get_mut(&holder)?;
        let next = requests.pop_front();
        self.latest = Some(holder.clone());
        if requests.is_empty() {
            self.waiting.remove(&holder);
        } else {
            self.order.push_back(holder);
        }
        self.requests -= 1;
        next
    }
}

/// Divides the work of one request into turns.
pub struct Pace<K> {
    turns: Turns<K>,
    holder: K,
    /// `None` before the first turn.
    turn_ends: Option<Instant>,
}

impl<K: Ord + Clone + Send + 'static> Pace<K> {
    /// Returns at once during a turn, and otherwise when the next turn begins.
    pub async fn step(&mut self) {
        if self.turn_ends.is_some_and(|end| now() < end) || simulated() {
            return;
        }
        if let Some(granted) = self.turns.enqueue(&self.holder, self.turn_ends.is_none()) {
            granted.await.ignore_error("the sender is only dropped unused when the runtime stops");
        }
        self.turn_ends = Some(now().after(self.turns.0.length));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn holders_alternate_whatever_the_number_of_their_requests() {
        let turns = Turns::new(Duration::ZERO);
        let order = Arc::new(Mutex::new(String::new()));
        let start = |holder: char| {
            let mut pace = turns.pace(holder);
            let order = order.clone();
            spawn("request", async move {
                for _ in 0..4 {
                    pace.step().await;
                    order.lock().push(holder);
                }
            })
        };
        let requests: Vec<_> = "aaaaaaaaaaaaaaaaaaaab".chars().map(start).collect();
        for request in requests {
            request.await.expect("no panic");
        }

        // With one queue for all, the last turn of `b` would be the 84th.
        let order = order.lock();
        let last = order.rfind('b').expect("b has had its turns");
        assert!(order.len() == 84 && last < 12 * turns.0.threads, "{order}");
    }

    #[tokio::test]
    async fn a_request_that_is_not_polled_delays_nobody() {
        let turns = Turns::new(Duration::ZERO);
        let mut stalled = turns.pace('a');
        stalled.step().await;
        let mut stalled = std::pin::pin!(stalled.step());
        crate::race(stalled.as_mut(), std::future::ready(())).await;
        assert_eq!(turns.rotation().requests, 1);

        let mut other = turns.pace('b');
        other.step().await;
        assert_eq!(turns.rotation().requests, 1, "the first turn of `b` begins at once");
        other.step().await;
        assert_eq!(turns.rotation().requests, 0);
    }

    #[tokio::test]
    async fn only_the_first_of_many_short_requests_begins_at_once() {
        let turns = Turns::new(Duration::ZERO);
        let waits = ['a', 'a', 'b', 'a', 'b'].map(|holder| turns.enqueue(&holder, true).is_some());
        assert_eq!(waits, [false, true, false, true, true]);
    }
}
