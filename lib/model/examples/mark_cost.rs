//! Measures what a mark costs, by timing the same loop with and without one:
//!
//! ```text
//! cargo run --release -p rutter-model --example mark_cost
//! ```
//!
//! The last line of its output has an observer, as in the simulator. It shows that the compiler has
//! not removed the mark from the loop.
use model::marks::{Mark, Observer, set_observer};
use std::hint::black_box;
use std::rc::Rc;
use std::time::Duration;

/// The steps of one timed loop.
const STEPS: u32 = 20_000_000;
/// Each loop is timed so often. The fastest round is the one that was disturbed least.
const ROUNDS: u32 = 25;

/// An observer that does nothing.
struct IdleObserver;

impl Observer for IdleObserver {
    fn reached(&self, _: &'static Mark) {}

    fn takes_branch(&self, _: &'static Mark) -> bool {
        false
    }
}

fn main() {
    let marked_step = || model::mark!("example-step");
    println!("a step without a mark:        {:.2} ns", nanos_per_step(|| ()));
    println!("with a mark:                  {:.2} ns", nanos_per_step(marked_step));
    set_observer(Some(Rc::new(IdleObserver)));
    println!("with a mark and an observer:  {:.2} ns", nanos_per_step(marked_step));
}

#[expect(clippy::disallowed_methods, reason = "a benchmark reads the real clock")]
fn nanos_per_step(step: impl Fn()) -> f64 {
    let mut fastest = Duration::MAX;
    for _ in 0..ROUNDS {
        let began = std::time::Instant::now();
        for number in 0..STEPS {
            // The compiler must assume that this changes the flag, and so test it in each step.
            black_box(number);
            step();
        }
        fastest = fastest.min(began.elapsed());
    }
    fastest.as_secs_f64() * 1e9 / f64::from(STEPS)
}
