//! Waits for a condition, in real or simulated time. Omicron calls this `wait_for_condition`.
use std::fmt::Debug;
use std::time::Duration;

/// The timeout of a wait. It is long, because a busy machine must not fail a test.
pub const TIMEOUT: Duration = Duration::from_secs(120);
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// A blocking check usually starts a program.
const BLOCKING_PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// The result of one check. `true`, `Some` and `Ok` end the wait. A timeout reports the last `Err`.
pub trait Observation {
    /// The result of the wait.
    type Found;

    /// Returns the result, or the state that the check saw instead.
    fn found(self) -> Result<Self::Found, impl Debug>;
}

/// Repeats `check` until it succeeds. After [`TIMEOUT`], panics with `what` and the last state.
#[track_caller]
#[expect(clippy::disallowed_methods, reason = "a test of real processes waits in real time")]
pub fn eventually<O: Observation>(what: &str, mut check: impl FnMut() -> O) -> O::Found {
    let began = rt::now();
    loop {
        let pause = match check().found() {
            Ok(found) => return found,
            Err(state) => next_pause(began, TIMEOUT, what, &state),
        };
        std::thread::sleep(pause.max(BLOCKING_PAUSE_MIN));
    }
}

/// Like [`eventually`], in a task.
pub async fn eventually_async<O: Observation, F: Future<Output = O>>(
    what: &str,
    check: impl FnMut() -> F,
) -> O::Found {
    eventually_within(TIMEOUT, what, check).await
}

/// Like [`eventually_async`], for a test that requires another timeout.
pub async fn eventually_within<O: Observation, F: Future<Output = O>>(
    timeout: Duration,
    what: &str,
    mut check: impl FnMut() -> F,
) -> O::Found {
    let began = rt::now();
    loop {
        let pause = match check().await.found() {
            Ok(found) => return found,
            Err(state) => next_pause(began, timeout, what, &state),
        };
        rt::sleep(pause).await;
    }
}

/// Makes `state` the result of the wait if it is wanted, and else the state that a timeout reports.
pub fn seen<T>(state: T, is_wanted: impl FnOnce(&T) -> bool) -> Result<T, T> {
    if is_wanted(&state) { Ok(state) } else { Err(state) }
}

#[track_caller]
fn next_pause(began: rt::Instant, timeout: Duration, what: &str, state: &dyn Debug) -> Duration {
    let waited = rt::now().since(began);
    assert!(waited < timeout, "{what}: not within {timeout:?}; the last state: {state:?}");
    (waited / 10).clamp(PAUSE_MIN, PAUSE_MAX)
}

impl Observation for bool {
    type Found = ();

    fn found(self) -> Result<(), impl Debug> {
        self.then_some(()).ok_or(false)
    }
}

impl<T> Observation for Option<T> {
    type Found = T;

    fn found(self) -> Result<T, impl Debug> {
        self.ok_or(None::<()>)
    }
}

impl<T, E: Debug> Observation for Result<T, E> {
    type Found = T;

    fn found(self) -> Result<T, impl Debug> {
        self
    }
}
