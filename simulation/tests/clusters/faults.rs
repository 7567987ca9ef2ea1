//! Each fault kind has an effect: the same seed ends differently with the fault than without it.
use simulation::faults;
use simulation::{Scenario, ScenarioFile, in_fresh_thread};

const SETTINGS: &str = "members 3\nnodes 2\nfor 5s\norder fifo\nnetwork 1ms\ndisk 100us\n\
    client-pause 100ms\nsegment 16384\nkeep all\nruntime pull 50ms call 5ms failing 0 crashing 0\n\
    clocks exact\nclients 3 rollouts\nclients 1 counters\n";

/// The number of tests that share the kinds. Each also needs the runs without a fault.
const SHARES: usize = 4;

/// A short run may not notice these kinds. `src/adapters/host_faults/tests/network.rs` tests the
/// effects of the first three, and the contract test of volume plug-ins that of the fourth. The
/// fifth leaves the cluster alone, and the last needs a running pod. The scenarios of these two
/// count their effects.
const TESTED_SEPARATELY: [&str; 6] = [
    "no-network-updates",
    "flush-rules",
    "port-taken",
    "lost-volume-replies",
    "damaged-backup",
    "shared-disk",
];

/// The targets and the amount to use for a kind.
fn arguments(kind: &str) -> &'static str {
    match kind {
        "stop" | "crash" | "pause" | "suspend" | "isolate" | "disk-stall" | "replace"
        | "misdirected-write" | "ignored-fsync" => "m1",
        "migrate-one" => "m1",
        "migrate-all" | "old-backup" => "",
        "bit-rot" | "damaged-history" => "m1 8",
        "reboot" | "reinstall" | "failing-volumes" | "no-pod-network" | "address-change" => "n2",
        "full-volumes" | "hung-volumes" | "failing-network-plugin" => "n2",
        "lost-majority" => "m2",
        "damaged-survivor" | "deleted-file" => "m2 1",
        "restore" => "n2",
        "cut" | "hold" => "m1 m2",
        "no-send" | "no-receive" => "m1",
        "latency" | "starve" => "m1 100",
        "reboot-isolated" | "shutdown" => "n2",
        "bad-state-file" => "n2 2",
        "flap" => "m1 m2 500",
        "packet-loss" => "200",
        "partition" => "m1 1",
        "slow-network" => "20",
        "crash-at-write" => "m1 5",
        "crash-at-await" => "m1 1000",
        "disk-full" => "m1 100",
        "rolling-upgrade" | "wrong-clocks" => "m1 1",
        "clock-jump" => "m1 60000",
        "power-loss" | "network-outage" | "stalled-watchers" => "",
        "unlisted-machine" | "replaced-machine" => "n2",
        "zone-down" => "1",
        "long-power-off" | "rotate-authority" => "",
        "cloud-throttled" | "cloud-lost-replies" | "cloud-late-calls" | "cloud-stale-lists"
        | "lost-machine" => "",
        "webhook-slow" | "webhook-down" | "webhook-wrong" | "webhook-inconsistent" => "",
        other => panic!("add arguments for the fault `{other}` here"),
    }
}

/// Summarizes the observable result of a run: messages, process events, containers, watches and the
/// final state.
fn outcome(kind: Option<&str>) -> String {
    let sessions =
        if kind.is_some_and(|kind| kind != "address-change") { "simulated" } else { "quic" };
    let fault = kind.map(|kind| format!("at 0s for 4s {kind} {}", arguments(kind)));
    run(sessions, fault.as_deref().unwrap_or("faults none"))
}

fn run(sessions: &str, faults: &str) -> String {
    summary(&format!("{SETTINGS}sessions {sessions}\n{faults}\n"))
}

fn summary(text: &str) -> String {
    let settings = ScenarioFile::read(text).unwrap_or_else(|error| panic!("{text}: {error}"));
    let run = in_fresh_thread(&Scenario::drawn(1, &settings), simulation::Capture::default());
    assert!(run.violations.is_empty(), "{text}: {:?}", run.violations);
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

cases!(each_kind_changes_the_outcome: share_0 = 0, share_1 = 1, share_2 = 2, share_3 = 3);

/// Tests one of the `SHARES` shares of the kinds.
fn each_kind_changes_the_outcome(share: usize) {
    let simulated = run("simulated", "faults none");
    assert_eq!(simulated, run("simulated", "faults none"), "a run repeats itself");
    let has_effect = |kind: &str| {
        let with_fault = outcome(Some(kind));
        if kind == "address-change" { with_fault != outcome(None) } else { with_fault != simulated }
    };
    let kinds = faults::ALL.iter().filter(|fault| fault.workload().is_none());
    let kinds = kinds.map(|fault| fault.name).skip(share).step_by(SHARES);
    let without_effect: Vec<&str> =
        kinds.filter(|kind| !TESTED_SEPARATELY.contains(kind) && !has_effect(kind)).collect();
    assert!(without_effect.is_empty(), "these faults have no effect: {without_effect:?}");
}

cases! { each_kind_of_a_workload_changes_the_outcome:
    cloud = ("cloud", "for 14s\nclient-pause 10ms", "at 6s for 16s"),
    webhooks = ("webhooks", "for 3s\nclient-pause 100ms", "at 1s for 2s"),
}

fn each_kind_of_a_workload_changes_the_outcome((workload, phase, time): (&str, &str, &str)) {
    let run = |faults: &str| {
        let settings = "members 1\nnodes 2\nsessions simulated\n\
            runtime pull 50ms call 5ms failing 0 crashing 0";
        summary(&format!("{settings}\n{phase}\nclients 2 {workload}\n{faults}\n"))
    };
    let without = run("faults none");
    let kinds = faults::ALL.iter().filter(|fault| fault.workload() == Some(workload));
    for kind in kinds.map(|fault| fault.name) {
        assert_ne!(run(&format!("{time} {kind} {}", arguments(kind))), without, "{kind}");
    }
}
