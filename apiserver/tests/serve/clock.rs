//! A real clock that a test can move forward. Tasks run on tokio.
#![expect(clippy::disallowed_methods, reason = "this clock is the system's, moved forward")]
use std::cell::{Cell, RefCell};
use std::io::Read as _;
use std::pin::Pin;
use std::rc::Rc;
use std::task::Waker;
use std::time::{Duration, Instant, SystemTime};

pub struct Clock {
    began: Instant,
    ahead: Cell<Duration>,
    /// Applies only to the wall clock.
    behind: Cell<Duration>,
    waiting: RefCell<Vec<(rt::Instant, Waker)>>,
}

/// Runs a test with this clock.
pub fn with_clock<F: Future<Output = ()>>(test: impl FnOnce(Rc<Clock>) -> F) {
    let clock = Rc::new(Clock {
        began: Instant::now(),
        ahead: Cell::default(),
        behind: Cell::default(),
        waiting: RefCell::default(),
    });
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    rt::enter(clock.clone(), || runtime.block_on(test(clock.clone())));
}

impl Clock {
    /// Moves the clock forward and fires the expired timers.
    pub fn advance(&self, time: Duration) {
        self.ahead.set(self.ahead.get() + time);
        let now = rt::World::now(self);
        let (due, later) = self.waiting.take().into_iter().partition(|(when, _)| *when <= now);
        self.waiting.replace(later);
        let due: Vec<(rt::Instant, Waker)> = due;
        due.into_iter().for_each(|(_, waker)| waker.wake());
    }

    /// Sets the wall clock back. Timers are not affected.
    pub fn set_back(&self, time: Duration) {
        self.behind.set(self.behind.get() + time);
    }

    /// Sleeps briefly in real time, so that the server can make progress.
    pub async fn yield_to_server(&self) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

fn number(time: u128) -> u64 {
    u64::try_from(time).expect("a time that fits")
}

impl rt::World for Clock {
    fn now(&self) -> rt::Instant {
        rt::Instant(number((self.began.elapsed() + self.ahead.get()).as_nanos()))
    }

    fn wall(&self) -> u64 {
        let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("a clock");
        number((since + self.ahead.get()).saturating_sub(self.behind.get()).as_millis())
    }

    fn random(&self) -> u64 {
        let mut bytes = [0; 8];
        std::fs::File::open("/dev/urandom")
            .and_then(|mut file| file.read_exact(&mut bytes))
            .expect("random bytes");
        u64::from_le_bytes(bytes)
    }

    fn spawn(&self, _name: &'static str, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        tokio::spawn(task);
    }

    fn wake_at(&self, when: rt::Instant, waker: Waker) {
        let left = when.since(self.now());
        self.waiting.borrow_mut().push((when, waker.clone()));
        tokio::spawn(async move {
            tokio::time::sleep(left).await;
            waker.wake();
        });
    }
}
