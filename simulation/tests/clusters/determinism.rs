//! Fifty seeds give the same traces in two processes.
use simulation::{Capture, Scenario, Size, in_fresh_thread};
use std::process::{Command, Stdio};

/// The number of seeds in one test.
const SEEDS: usize = 10;
/// The environment variable that passes the first seed to the child processes.
const FIRST_SEED: &str = "RUTTER_TEST_FIRST_SEED";

cases! { two_processes_give_the_same_traces:
    seeds_from_1000 = 1_000,
    seeds_from_1010 = 1_010,
    seeds_from_1020 = 1_020,
    seeds_from_1030 = 1_030,
    seeds_from_1040 = 1_040,
}

fn two_processes_give_the_same_traces(first_seed: u64) {
    let this = std::env::current_exe().expect("a test has a path");
    let start = || {
        let mut command = Command::new(&this);
        command.args([
            "--exact",
            "clusters::determinism::print_traces",
            "--ignored",
            "--nocapture",
        ]);
        command.env(FIRST_SEED, first_seed.to_string());
        command.stdout(Stdio::piped()).spawn().expect("the child starts")
    };
    let both = [start(), start()].map(|child| {
        let output = child.wait_with_output().expect("the child exits");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        text.lines().filter(|line| line.starts_with("seed=")).map(str::to_owned).collect::<Vec<_>>()
    });
    assert_eq!(both[0].len(), SEEDS, "{both:?}");
    assert_eq!(both[0], both[1]);
}

#[test]
#[ignore = "the child process of the other tests in this module"]
fn print_traces() {
    let first_seed = std::env::var(FIRST_SEED).ok().and_then(|text| text.parse().ok());
    let size = Size { members: 3, nodes: 1, fault_phase_millis: 3_000 };
    for seed in (first_seed.unwrap_or(1_000)..).take(SEEDS) {
        let run = in_fresh_thread(&Scenario::draw(seed, size), Capture::default());
        println!("\nseed={seed} trace={:016x} steps={}", run.trace.digest(), run.steps);
    }
}
