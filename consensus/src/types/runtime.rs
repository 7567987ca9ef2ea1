//! Implements openraft's runtime over `rt`, so that the simulator controls all its tasks, timers
//! and random numbers.
mod channel;
mod watch;

use openraft_rt::{AsyncRuntime, OptionalSend};
use std::convert::Infallible;
use std::fmt;
use std::future::Future;
use std::io;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

pub(crate) use watch::{
    Receiver as WatchReceiver, Sender as WatchSender, channel as watch_channel,
};

/// openraft's runtime type. Only openraft's test suite creates a value of it.
pub(crate) struct Runtime(tokio::runtime::Runtime);

impl fmt::Debug for Runtime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Runtime")
    }
}

/// `rt::Instant`, with openraft's arithmetic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Instant(rt::Instant);

impl Add<Duration> for Instant {
    type Output = Self;
    fn add(self, duration: Duration) -> Self {
        Self(self.0.after(duration))
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;
    fn sub(self, duration: Duration) -> Self {
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        Self(rt::Instant(self.0.0.saturating_sub(nanos)))
    }
}

impl Sub for Instant {
    type Output = Duration;
    fn sub(self, earlier: Self) -> Duration {
        self.0.since(earlier.0)
    }
}

impl SubAssign<Duration> for Instant {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

impl openraft_rt::Instant for Instant {
    fn now() -> Self {
        Self(rt::now())
    }

    fn checked_add(&self, duration: Duration) -> Option<Self> {
        Some(Self(rt::Instant(self.0.0.checked_add(duration.as_nanos().try_into().ok()?)?)))
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        Some(Self(rt::Instant(self.0.0.checked_sub(duration.as_nanos().try_into().ok()?)?)))
    }
}

/// A task ended without a result.
#[derive(Debug, thiserror::Error)]
#[error("the task panicked or was stopped")]
pub(crate) struct JoinError;

/// `rt::JoinHandle`, with an error that openraft can print.
pub(crate) struct JoinHandle<T>(rt::JoinHandle<T>);

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, JoinError>;
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(context).map_err(|_| JoinError)
    }
}

type Sleep = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A future with a timeout. The future is polled before the timer.
pub(crate) struct Timeout<T> {
    future: Pin<Box<T>>,
    sleep: Sleep,
}

/// The time limit passed.
#[derive(Debug, thiserror::Error)]
#[error("the time limit passed")]
pub(crate) struct Elapsed;

impl<T: Future> Future for Timeout<T> {
    type Output = Result<T::Output, Elapsed>;
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Poll::Ready(output) = self.future.as_mut().poll(context) {
            return Poll::Ready(Ok(output));
        }
        self.sleep.as_mut().poll(context).map(|()| Err(Elapsed))
    }
}

/// Random numbers from `rt`.
pub(crate) struct Random;

impl rand::TryRng for Random {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok((rt::random() >> 32) as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(rt::random())
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        for part in bytes.chunks_mut(8) {
            part.copy_from_slice(&rt::random().to_le_bytes()[..part.len()]);
        }
        Ok(())
    }
}

impl AsyncRuntime for Runtime {
    type JoinError = JoinError;
    type JoinHandle<T: OptionalSend + 'static> = JoinHandle<T>;
    type Sleep = Sleep;
    type Instant = Instant;
    type TimeoutError = Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = Timeout<T>;
    type ThreadLocalRng = Random;
    type Mpsc = channel::Mpsc;
    type Watch = watch::WatchChannel;
    type Oneshot = channel::Oneshot;
    type Mutex<T: OptionalSend + 'static> = channel::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        JoinHandle(rt::spawn("raft", future))
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Box::pin(rt::sleep_until(rt::now().after(duration)))
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        Box::pin(rt::sleep_until(deadline.0))
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        Timeout { future: Box::pin(future), sleep: Self::sleep(duration) }
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        Timeout { future: Box::pin(future), sleep: Self::sleep_until(deadline) }
    }

    fn is_panic(_: &Self::JoinError) -> bool {
        true
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        Random
    }

    fn new(threads: usize) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(threads.max(1))
            .enable_all()
            .build();
        Self(runtime.expect("the system can start the runtime's threads"))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }

    /// Runs the work inline, because a thread would not be deterministic. openraft's work here is
    /// short.
    async fn spawn_blocking<F, T>(work: F) -> Result<T, io::Error>
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        Ok(work())
    }
}

#[cfg(test)]
mod tests {
    use super::Runtime;

    #[test]
    fn passes_the_suite_of_openraft() {
        openraft_rt::testing::Suite::<Runtime>::test_all();
    }
}
