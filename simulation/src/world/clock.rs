//! The clocks of a simulated node: a monotonic clock with offset, drift and suspension, and a wall
//! clock that can jump. A timer never fires early by its node's clock.
use std::cell::Cell;

/// Nanoseconds of virtual time since the simulation began.
pub type Nanos = u64;

/// The wall clock at the start of every simulation: 2026-01-01T00:00:00Z.
pub const WALL_START_MILLIS: i64 = 1_767_225_600_000;

const MILLION: i128 = 1_000_000;

thread_local! {
    /// The executor sets it before it polls a task. Each run has a thread of its own.
    pub(super) static TASK_TIME: Cell<Nanos> = const { Cell::new(0) };
}

/// Returns the virtual time of the running task, to date evidence where no `World` is at hand.
/// `rt::now` cannot do that, because each node's clock has its own offset and drift.
pub(crate) fn task_time() -> Nanos {
    TASK_TIME.get()
}

/// An observation with its virtual time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timed<T> {
    pub time: Nanos,
    pub value: T,
}

impl<T> Timed<T> {
    /// Dates what the running task has just observed.
    pub(crate) fn now(value: T) -> Self {
        Self { time: task_time(), value }
    }
}

/// The clocks of one node.
#[derive(Clone, Debug, Default)]
pub struct Clock {
    /// The initial value of the monotonic clock.
    pub offset: Nanos,
    /// The deviation from the rate of virtual time, in parts per million.
    pub drift_ppm: i32,
    /// How far the wall clock is off.
    pub wall_offset_millis: i64,
    /// Virtual time spent suspended. The monotonic clock stops meanwhile, as in a virtual machine.
    slept: Nanos,
    suspended_since: Option<Nanos>,
}

impl Clock {
    /// Returns the monotonic clock at virtual time `now`.
    #[must_use]
    pub fn monotonic(&self, now: Nanos) -> Nanos {
        let awake = self.suspended_since.unwrap_or(now) - self.slept;
        self.offset + self.drifted(awake)
    }

    /// Returns the wall clock at virtual time `now`, in milliseconds since the Unix epoch.
    /// Suspension does not stop it.
    #[must_use]
    pub fn wall(&self, now: Nanos) -> u64 {
        let millis = i64::try_from(self.drifted(now) / 1_000_000).unwrap_or(i64::MAX);
        u64::try_from(WALL_START_MILLIS + millis + self.wall_offset_millis).unwrap_or(0)
    }

    /// Returns the first virtual time at which the monotonic clock shows at least `local`, if it is
    /// not suspended again.
    #[must_use]
    pub fn when(&self, local: Nanos) -> Nanos {
        let awake = i128::from(local.saturating_sub(self.offset)) * MILLION
            / (MILLION + i128::from(self.drift_ppm));
        let mut awake = u64::try_from(awake).unwrap_or(u64::MAX / 2).min(u64::MAX / 2);
        while self.offset + self.drifted(awake) < local && awake < u64::MAX / 2 {
            awake += 1;
        }
        // Because of rounding, a slow clock may reach `local` a nanosecond earlier.
        while awake > 0 && self.offset + self.drifted(awake - 1) >= local {
            awake -= 1;
        }
        awake + self.slept
    }

    /// Stops the monotonic clock.
    pub fn suspend(&mut self, now: Nanos) {
        self.suspended_since.get_or_insert(now);
    }

    /// Restarts the monotonic clock at the value where it stopped.
    pub fn resume(&mut self, now: Nanos) {
        if let Some(since) = self.suspended_since.take() {
            self.slept += now - since;
        }
    }

    fn drifted(&self, awake: Nanos) -> Nanos {
        let drift = i128::from(awake) * i128::from(self.drift_ppm) / MILLION;
        u64::try_from(i128::from(awake) + drift).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::Clock;
    use proptest::prelude::*;

    #[test]
    fn timers_of_a_slow_clock_do_not_fire_late() {
        let clock = Clock { drift_ppm: -1_188, ..Clock::default() };
        let local = clock.monotonic(1_109_635_664_770) + 66_322_505_092;
        let when = clock.when(local);
        assert!(clock.monotonic(when) >= local && clock.monotonic(when - 1) < local);
    }

    proptest! {
        #[test]
        fn timers_never_fire_early(
            offset in 0u64..1 << 40, drift_ppm in -2_000i32..2_000, start in 0u64..1 << 44,
            wait in 0u64..1 << 36, suspended in 0u64..1 << 36,
        ) {
            let mut clock = Clock { offset, drift_ppm, ..Clock::default() };
            let before = clock.monotonic(start);
            clock.suspend(start);
            prop_assert_eq!(clock.monotonic(start + suspended), before, "the clock is stopped");
            clock.resume(start + suspended);
            prop_assert_eq!(
                clock.monotonic(start + suspended), before, "the clock resumes at the same value"
            );
            let when = clock.when(before + wait);
            prop_assert!(clock.monotonic(when) >= before + wait);
            prop_assert!(
                wait < 2 || when == 0 || clock.monotonic(when - 1) < before + wait,
                "the timer is not late"
            );
        }
    }
}
