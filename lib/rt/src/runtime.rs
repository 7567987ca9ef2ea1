//! The runtime functions, and the `World` interface through which a simulation replaces them.
#![expect(
    clippy::disallowed_methods,
    reason = "this is the one place that takes clock, random and spawn from the system"
)]
use crate::IgnoreError as _;
use model::revision::Millis;
use std::cell::RefCell;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::OnceLock;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// Monotonic time, nanoseconds since an arbitrary start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(pub u64);

impl Instant {
    /// Adds `duration`, and saturates instead of overflowing.
    #[must_use]
    pub fn after(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }

    /// Returns the time from `earlier` to this instant; zero if `earlier` is later.
    #[must_use]
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

/// A simulated runtime. Each method refers to the simulated machine whose task is running.
pub trait World {
    /// The machine's monotonic clock.
    fn now(&self) -> Instant;
    /// Milliseconds since the Unix epoch, by the machine's own clock.
    fn wall(&self) -> u64;
    /// The next 64 bits of the stream that the seed determines.
    fn random(&self) -> u64;
    /// Starts a task that is paused and killed together with the machine.
    fn spawn(&self, name: &'static str, task: Pin<Box<dyn Future<Output = ()> + Send>>);
    /// Calls the waker once the machine's clock reaches `when`.
    fn wake_at(&self, when: Instant, waker: Waker);
}

thread_local! {
    static WORLD: RefCell<Option<Rc<dyn World>>> = const { RefCell::new(None) };
}

/// Runs `body` with `world` as the world of this thread.
pub fn enter<T>(world: Rc<dyn World>, body: impl FnOnce() -> T) -> T {
    let before = WORLD.replace(Some(world));
    let result = body();
    WORLD.set(before);
    result
}

fn world() -> Option<Rc<dyn World>> {
    WORLD.with_borrow(Clone::clone)
}

/// Whether this thread runs a simulation.
pub(crate) fn simulated() -> bool {
    WORLD.with_borrow(Option::is_some)
}

/// The zero point of `Instant` in this process.
fn start() -> std::time::Instant {
    static START: OnceLock<std::time::Instant> = OnceLock::new();
    *START.get_or_init(std::time::Instant::now)
}

/// Returns the monotonic time.
#[must_use]
pub fn now() -> Instant {
    match world() {
        Some(world) => world.now(),
        None => Instant(u64::try_from(start().elapsed().as_nanos()).unwrap_or(u64::MAX)),
    }
}

/// Converts to `std::time::Instant`, for libraries that need it.
#[must_use]
pub fn to_std(when: Instant) -> std::time::Instant {
    start() + Duration::from_nanos(when.0)
}

/// The inverse of [`to_std`].
#[must_use]
pub fn from_std(when: std::time::Instant) -> Instant {
    Instant(u64::try_from(when.saturating_duration_since(start()).as_nanos()).unwrap_or(u64::MAX))
}

/// The time by the wall clock, which may jump.
#[must_use]
pub fn wall() -> Millis {
    match world() {
        Some(world) => Millis(world.wall()),
        None => {
            let since = std::time::SystemTime::now()
                .duration_since(std::time::UNIX_EPOCH)
                .unwrap_or_default();
            Millis::EPOCH + since
        }
    }
}

/// Sixty-four unpredictable bits (in a simulation: from the seed).
#[must_use]
pub fn random() -> u64 {
    match world() {
        Some(world) => world.random(),
        None => {
            let mut bytes = [0; 8];
            // This fails only if the kernel has no generator. Continuing without one would make
            // secrets predictable.
            getrandom::fill(&mut bytes).expect("the kernel provides random numbers");
            u64::from_le_bytes(bytes)
        }
    }
}

/// Returns a unique id: wall clock milliseconds, then 64 random bits. Recent ids sort together, so
/// inserts touch few leaves of an ordered map.
#[must_use]
pub fn unique() -> u128 {
    let bits = world().map_or_else(prefetched_random, |world| world.random());
    (u128::from(wall().0) << 64) | u128::from(bits)
}

/// Each request needs several ids, so one system call serves many. Secrets use [`random`], which
/// keeps nothing in memory.
fn prefetched_random() -> u64 {
    thread_local! {
        static UNUSED: RefCell<Vec<u64>> = const { RefCell::new(Vec::new()) };
    }
    UNUSED.with_borrow_mut(|unused| {
        if unused.is_empty() {
            let mut words = [[0; 8]; 64];
            getrandom::fill(words.as_flattened_mut()).expect("the kernel provides random numbers");
            unused.extend(words.map(u64::from_le_bytes));
        }
        unused.pop().expect("it was just filled")
    })
}

/// A task's result. Dropping the handle does not cancel the task.
pub struct JoinHandle<T>(tokio::sync::oneshot::Receiver<T>);

/// The task ended without a result: it panicked, or its node was killed.
#[derive(Debug)]
pub struct JoinError;

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(context).map_err(|_| JoinError)
    }
}

/// Starts a task.
pub fn spawn<T: Send + 'static>(
    name: &'static str,
    future: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    let (task, handle) = with_handle(Box::pin(future));
    start_task(name, task);
    handle
}

/// tokio's code for tasks is large, and is compiled for each type of future. So it sees only this.
type BoxedFuture<T = ()> = Pin<Box<dyn Future<Output = T> + Send>>;

fn with_handle<T: Send + 'static>(future: BoxedFuture<T>) -> (BoxedFuture, JoinHandle<T>) {
    let (send, receive) = tokio::sync::oneshot::channel();
    let task = Box::pin(async move {
        send.send(future.await).ignore_error("the handle may have been dropped");
    });
    (task, JoinHandle(receive))
}

fn start_task(name: &'static str, task: BoxedFuture) {
    match world() {
        Some(world) => world.spawn(name, task),
        None => {
            tokio::spawn(task);
        }
    }
}

/// Runs blocking work, such as a disk sync, on a thread pool. In a simulation it runs as a normal
/// task.
pub fn blocking<T: Send + 'static>(
    name: &'static str,
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let (send, receive) = tokio::sync::oneshot::channel();
    let work = move || send.send(work()).ignore_error("the handle may have been dropped");
    start_blocking(name, Box::new(work));
    JoinHandle(receive)
}

fn start_blocking(name: &'static str, work: Box<dyn FnOnce() + Send>) {
    match world() {
        Some(world) => world.spawn(name, Box::pin(async move { work() })),
        None => {
            tokio::task::spawn_blocking(work);
        }
    }
}

/// Starts a task whose future may make blocking system calls. Each poll runs on the blocking pool,
/// so the task delays no other task, and it holds no thread while it waits. In a simulation it is
/// an ordinary task.
pub fn spawn_may_block<T: Send + 'static>(
    name: &'static str,
    future: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    let (task, handle) = with_handle(Box::pin(future));
    start_may_block(name, task);
    handle
}

fn start_may_block(name: &'static str, task: BoxedFuture) {
    match world() {
        Some(world) => world.spawn(name, task),
        None => {
            tokio::spawn(crate::may_block::run(task));
        }
    }
}

/// Runs a future that blocks often, such as the log writer, on its own thread. In a simulation it
/// is a normal task.
///
/// # Panics
/// If the operating system cannot create a thread.
pub fn spawn_thread(name: &'static str, future: impl Future<Output = ()> + Send + 'static) {
    start_thread(name, Box::pin(future));
}

fn start_thread(name: &'static str, future: BoxedFuture) {
    if let Some(world) = world() {
        return world.spawn(name, future);
    }
    let thread = std::thread::Builder::new().name(name.to_owned());
    thread.spawn(move || block_on(future)).expect("the operating system can create a thread");
}

/// Polls the future on this thread, which sleeps while there is nothing to do.
fn block_on(future: impl Future<Output = ()>) {
    struct Unpark(std::thread::Thread);
    impl std::task::Wake for Unpark {
        fn wake(self: std::sync::Arc<Self>) {
            self.0.unpark();
        }
    }
    let waker = Waker::from(std::sync::Arc::new(Unpark(std::thread::current())));
    let mut future = std::pin::pin!(future);
    while future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
        std::thread::park();
    }
}

/// Waits for a duration.
#[must_use]
pub fn sleep(duration: Duration) -> Sleep {
    sleep_until(now().after(duration))
}

/// Waits until an instant.
#[must_use]
pub fn sleep_until(when: Instant) -> Sleep {
    Sleep(match world() {
        Some(_) => Timer::World { when, registered: None },
        None => Timer::Tokio(Box::pin(tokio::time::sleep(when.since(now())))),
    })
}

/// A timer. It belongs to the runtime it was made in.
#[derive(Debug)]
pub struct Sleep(Timer);

#[derive(Debug)]
enum Timer {
    /// `registered` is the wake-up that the world already has. It avoids a new registration on each
    /// poll, and each time the deadline is extended.
    World {
        when: Instant,
        registered: Option<(Instant, Waker)>,
    },
    Tokio(Pin<Box<tokio::time::Sleep>>),
}

impl Sleep {
    /// Changes the deadline.
    pub fn reset(&mut self, when: Instant) {
        match &mut self.0 {
            Timer::Tokio(sleep) => {
                sleep.as_mut().reset(tokio::time::Instant::from_std(to_std(when)))
            }
            Timer::World { when: wanted, .. } => *wanted = when,
        }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        match &mut self.0 {
            Timer::Tokio(sleep) => sleep.as_mut().poll(context),
            Timer::World { when, registered } => {
                let Some(world) = world() else { return Poll::Ready(()) };
                let now = world.now();
                if now >= *when {
                    return Poll::Ready(());
                }
                let still = |(at, waker): &(Instant, Waker)| {
                    now < *at && *at <= *when && waker.will_wake(context.waker())
                };
                if !registered.as_ref().is_some_and(still) {
                    world.wake_at(*when, context.waker().clone());
                    *registered = Some((*when, context.waker().clone()));
                }
                Poll::Pending
            }
        }
    }
}

pin_project_lite::pin_project! {
    /// An `async fn` would hold the future twice: as its argument, and pinned.
    struct Timeout<F> {
        #[pin]
        future: F,
        duration: Duration,
        timer: Option<Sleep>,
    }
}

/// The future's output, or `None` if it is still pending `duration` after it first had to wait.
pub fn timeout<T>(
    duration: Duration,
    future: impl Future<Output = T>,
) -> impl Future<Output = Option<T>> {
    Timeout { future, duration, timer: None }
}

impl<F: Future> Future for Timeout<F> {
    type Output = Option<F::Output>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        if let Poll::Ready(output) = this.future.poll(context) {
            return Poll::Ready(Some(output));
        }
        let timer = this.timer.get_or_insert_with(|| sleep(*this.duration));
        Pin::new(timer).poll(context).map(|()| None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    /// A world whose clock changes only when the test sets it.
    #[derive(Default)]
    struct ManualWorld {
        now: Cell<u64>,
        registered: Cell<u32>,
    }

    impl World for ManualWorld {
        fn now(&self) -> Instant {
            Instant(self.now.get())
        }
        fn wall(&self) -> u64 {
            7
        }
        fn random(&self) -> u64 {
            3
        }
        fn spawn(&self, _: &'static str, _: Pin<Box<dyn Future<Output = ()> + Send>>) {}
        fn wake_at(&self, _: Instant, _: Waker) {
            self.registered.set(self.registered.get() + 1);
        }
    }

    #[test]
    fn a_simulation_provides_clock_random_numbers_and_timers() {
        let still = Rc::new(ManualWorld::default());
        enter(still.clone(), || {
            assert_eq!((now(), wall(), unique()), (Instant(0), Millis(7), (7 << 64) | 3));
            let mut sleep = Box::pin(sleep(Duration::from_nanos(5)));
            let mut context = Context::from_waker(Waker::noop());
            assert!(
                sleep.as_mut().poll(&mut context).is_pending()
                    && sleep.as_mut().poll(&mut context).is_pending()
            );
            assert_eq!(still.registered.get(), 1, "the timer registers once");
            sleep.reset(Instant(9));
            assert!(sleep.as_mut().poll(&mut context).is_pending());
            assert_eq!(still.registered.get(), 1, "a later deadline reuses the registration");
            sleep.reset(Instant(4));
            assert!(sleep.as_mut().poll(&mut context).is_pending());
            assert_eq!(still.registered.get(), 2, "an earlier deadline registers again");
            still.now.set(5);
            assert!(sleep.as_mut().poll(&mut context).is_ready());
        });
        assert!(world().is_none());
    }

    #[tokio::test]
    async fn without_a_simulation_tasks_and_timers_run_on_tokio() {
        let before = now();
        assert_eq!(from_std(to_std(before)), before);
        let mut sooner = sleep(Duration::from_secs(3_600));
        sooner.reset(before);
        sooner.await;
        assert_eq!(spawn("one", async { 1 }).await.ok(), Some(1));
        let (send, receive) = tokio::sync::oneshot::channel();
        spawn_thread("thread", async move { assert!(send.send(9).is_ok()) });
        assert_eq!(receive.await, Ok(9));
        assert_eq!(blocking("two", || 2).await.ok(), Some(2));
        assert_eq!(timeout(Duration::from_millis(5), std::future::pending::<()>()).await, None);
        assert_eq!(timeout(Duration::from_secs(5), async { 3 }).await, Some(3));
        assert!(
            now().since(before) >= Duration::from_millis(5) && wall() > Millis(1_700_000_000_000)
        );
        assert_ne!(unique(), unique());
        assert!(spawn("dies", async { panic!("on purpose") }).await.is_err());
    }

    #[tokio::test]
    async fn a_task_that_blocks_does_not_delay_a_runtime_with_one_thread() {
        let (started, has_started) = tokio::sync::oneshot::channel();
        let (release, released) = std::sync::mpsc::channel();
        let task = spawn_may_block("blocks", async move {
            sleep(Duration::from_millis(5)).await;
            started.send(()).expect("the test waits");
            released.recv_timeout(Duration::from_secs(20))
        });
        has_started.await.expect("the task continues after its sleep");
        release.send(7).expect("the task is still blocked");
        assert_eq!(task.await.ok(), Some(Ok(7)));
    }
}
