//! Each fault kind has an effect: the same seed ends differently with the fault than without it.
use simulation::faults;
use simulation::{Scenario, ScenarioFile, in_fresh_thread};

const SETTINGS: &str = "members 3\nnodes 2\nfor 5s\norder fifo\nnetwork 1ms\ndisk 100us\npause \
    100ms\nsegment 16384\nkeep all\n\
    machine pull 50ms work 5ms failing 0 crashing 0\nclocks right\nclients 3 rollouts\nclients 1 \
    counters\n";

/// A short run may not notice these kinds. `src/adapters/host_faults/tests/network.rs` tests their
/// effects.
const TESTED_SEPARATELY: [&str; 3] = ["no-network-updates", "flush-rules", "port-taken"];

/// The targets and the amount to use for a kind.
fn arguments(kind: &str) -> &'static str {
    match kind {
        "stop" | "crash" | "pause" | "suspend" | "isolate" | "stall" | "replace" | "misdirect"
        | "lie" => "m1",
        "rot" => "m1 8",
        "reboot" | "reinstall" | "no-volumes" | "no-pod-network" | "migrate" => "n2",
        "full-volumes" | "hung-volumes" => "n2",
        "cut" => "m1 m2",
        "reboot-alone" => "n2",
        "bad-state-file" => "n2 2",
        "flap" => "m1 m2 500",
        "lose" => "200",
        "split" => "m1 1",
        "slow" => "20",
        "crash-at-write" => "m1 5",
        "crash-at-await" => "m1 1000",
        "fill" => "m1 100",
        "jump" => "m1 60000",
        "power-loss" | "blackout" | "dull" => "",
        other => panic!("add arguments for the fault `{other}` here"),
    }
}

/// Summarizes the observable result of a run: messages, process events, containers, watches and the
/// final state.
fn outcome(kind: Option<&str>) -> String {
    let sessions = if kind.is_some_and(|kind| kind != "migrate") { "twin" } else { "quic" };
    let fault = kind.map(|kind| format!("at 0s for 4s {kind} {}", arguments(kind)));
    run(sessions, fault.as_deref().unwrap_or("faults none"))
}

fn run(sessions: &str, faults: &str) -> String {
    let text = format!("{SETTINGS}sessions {sessions}\n{faults}\n");
    let settings = ScenarioFile::read(&text).unwrap_or_else(|error| panic!("{text}: {error}"));
    let run = in_fresh_thread(&Scenario::drawn(1, &settings), simulation::Capture::default());
    assert!(run.violations.is_empty(), "{faults}: {:?}", run.violations);
    let evidence = &run.evidence;
    let connections: Vec<u32> = evidence.watches.iter().map(|watch| watch.connections).collect();
    let state = evidence.members.reference.at(u64::MAX).hash();
    format!(
        "{:?} {} {} {connections:?} {state:?}",
        run.messages,
        evidence.process_events.len(),
        evidence.lives.len()
    )
}

#[test]
fn each_kind_changes_what_happens() {
    let (simulated, quic) = (run("twin", "faults none"), outcome(None));
    assert_eq!(simulated, run("twin", "faults none"), "a run repeats itself");
    let without = |kind: &str| if kind == "migrate" { &quic } else { &simulated };
    let kinds =
        faults::ALL.iter().map(|fault| fault.name).filter(|kind| !TESTED_SEPARATELY.contains(kind));
    let idle: Vec<&str> = kinds.filter(|kind| outcome(Some(kind)) == *without(kind)).collect();
    assert!(idle.is_empty(), "these do nothing: {idle:?}");
}
