//! The tests that run whole simulated clusters. Each takes seconds or more, so `make quick` leaves
//! this module out. Loops over seeds, files and bugs are split into tests that run side by side.
use simulation::{Options, Report, ScenarioFile};
use std::path::Path;

/// Defines one test for each `name = argument`, which calls `$check` with the argument.
macro_rules! cases {
    ($check:ident: $($name:ident = $argument:expr),+ $(,)?) => {$(
        #[test]
        fn $name() {
            $check($argument);
        }
    )+};
}

/// Defines one test for each name, which calls `$check` with the name, and lists them in `TESTS`.
macro_rules! file_cases {
    ($check:ident: $($name:ident),+ $(,)?) => {
        pub(crate) const TESTS: &[&str] = &[$(stringify!($name)),+];
        cases!($check: $($name = stringify!($name)),+);
    };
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
pub(crate) mod scenarios;
pub(crate) mod seeds;

/// Runs the seeds and asserts that all pass.
fn sweep(options: &Options) -> Report {
    let report = simulation::run(options, &|line| println!("{line}"));
    println!("{report}\n{:?}", report.coverage);
    assert!(report.passed(), "{report}");
    report
}

/// Returns the text and the settings of the file that a test is named after.
fn read_file(folder: &str, test: &str) -> (String, ScenarioFile) {
    let name = format!("{}.txt", test.replace('_', "-"));
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder).join(&name);
    let text = std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{name}: {error}"));
    let settings = ScenarioFile::read(&text).unwrap_or_else(|error| panic!("{name}: {error}"));
    (text, settings)
}
