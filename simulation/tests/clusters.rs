//! The tests that run whole simulated clusters. Each takes seconds or more, so `make quick` leaves
//! this module out. Loops over seeds and bugs are split into tests that run side by side.
use simulation::{Options, Report};

/// Defines one test for each `name = argument`, which calls `$check` with the argument.
macro_rules! cases {
    ($check:ident: $($name:ident = $argument:expr),+ $(,)?) => {$(
        #[test]
        fn $name() {
            $check($argument);
        }
    )+};
}

mod backup;
mod determinism;
mod disks;
mod elections;
mod fault_metrics;
mod faults;
mod forecasts;
mod incidents;
mod injected_bugs;
mod log;
mod log_size;
mod member_equivalence;
mod random;
mod rare_states;
mod search;
mod violations;

/// Runs the seeds and asserts that all pass.
fn sweep(options: &Options) -> Report {
    let report = simulation::run(options, &|line| println!("{line}"));
    println!("{report}\n{:?}", report.coverage);
    assert!(report.passed(), "{report}");
    report
}
