//! A cluster survives each kind of fault alone.
//!
//! `fault_metrics.rs` shows that a fault has its intended effect, by the metric that it moves. Four
//! kinds move none: `address-change` is tested here, `ignored-fsync` in `disks.rs`, and
//! `TESTED_SEPARATELY` has the other two.
use simulation::faults;
use simulation::{Run, Scenario, ScenarioFile, in_fresh_thread};

const SETTINGS: &str = "members 3\nnodes 2\nfor 5s\norder fifo\nnetwork 1ms\ndisk 100us\n\
    client-pause 100ms\nsegment 16384\nkeep all\nruntime pull 50ms call 5ms failing 0 crashing 0\n\
    clocks exact\nclients 3 rollouts\nclients 1 counters\n";

/// The number of tests that share the kinds.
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
        "zone-down" | "drill" => "1",
        "long-power-off" | "rotate-authority" => "",
        "cloud-throttled"
        | "cloud-lost-replies"
        | "cloud-late-calls"
        | "cloud-stale-lists"
        | "lost-machine"
        | "lost-load-balancers" => "",
        "webhook-slow" | "webhook-down" | "webhook-wrong" | "webhook-inconsistent" => "",
        other => panic!("add arguments for the fault `{other}` here"),
    }
}

/// Runs the first seed of a scenario, and asserts that it violates no invariant.
fn run(text: &str) -> Run {
    let settings = ScenarioFile::read(text).unwrap_or_else(|error| panic!("{text}: {error}"));
    let run = in_fresh_thread(&Scenario::drawn(1, &settings), simulation::Capture::default());
    assert!(run.violations.is_empty(), "{text}: {:?}", run.violations);
    run
}

cases!(no_kind_violates_an_invariant: share_0 = 0, share_1 = 1, share_2 = 2, share_3 = 3);

/// Tests one of the `SHARES` shares of the kinds.
fn no_kind_violates_an_invariant(share: usize) {
    let kinds = faults::ALL.iter().filter(|fault| fault.workload().is_none());
    let kinds = kinds.map(|fault| fault.name).skip(share).step_by(SHARES);
    for kind in kinds.filter(|kind| !TESTED_SEPARATELY.contains(kind)) {
        let sessions = if kind == "address-change" { "quic" } else { "simulated" };
        run(&format!("{SETTINGS}sessions {sessions}\nat 0s for 4s {kind} {}\n", arguments(kind)));
    }
}

cases! { no_kind_of_a_workload_violates_an_invariant:
    cloud = ("cloud", "for 14s\nclient-pause 10ms", "at 6s for 16s"),
    webhooks = ("webhooks", "for 3s\nclient-pause 100ms", "at 1s for 2s"),
}

fn no_kind_of_a_workload_violates_an_invariant((workload, phase, time): (&str, &str, &str)) {
    let settings = "members 1\nnodes 2\nsessions simulated\n\
        runtime pull 50ms call 5ms failing 0 crashing 0";
    let kinds = faults::ALL.iter().filter(|fault| fault.workload() == Some(workload));
    for kind in kinds.map(|fault| fault.name) {
        let fault = format!("{time} {kind} {}", arguments(kind));
        run(&format!("{settings}\n{phase}\nclients 2 {workload}\n{fault}\n"));
    }
}

#[test]
fn an_address_change_moves_the_socket_of_a_node_twice_and_keeps_its_session() {
    let text = "members 1\nnodes 1\nfor 15s\nsessions quic\nnetwork 1ms\nclients none\n\
        at 2s for 10s address-change n1";
    let run = run(text);
    assert_eq!(run.coverage.get("socket migrations"), Some(&2));
    assert_eq!(run.evidence.sessions.starts.len(), 1, "{:?}", run.evidence.sessions.starts);
}
