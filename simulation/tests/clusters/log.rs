//! The workload `log` on clusters without nodes: random faults, each kind of fault alone, and short
//! retention.
use simulation::{Capture, Options, Report, Scenario, ScenarioFile, in_fresh_thread};

fn members_only(settings: &str) -> ScenarioFile {
    ScenarioFile::read(&format!("nodes 0\nfor 10s\n{settings}")).expect("the scenario is valid")
}

/// Runs the seeds and asserts that all pass.
fn sweep(settings: &str, options: Options) -> Report {
    super::sweep(&Options { settings: members_only(settings), threads: 2, ..options })
}

#[test]
fn a_cluster_without_faults_serves() {
    let scenario = Scenario::drawn(1, &members_only("for 2s\nfaults none"));
    let run = in_fresh_thread(&scenario, Capture::default());
    assert_eq!(run.violations, []);
    assert!(
        run.evidence
            .members
            .reference
            .events
            .iter()
            .any(|event| &*event.object.key.name == "probe")
    );
    assert!(run.evidence.members.history.watches.iter().any(|watch| !watch.batches.is_empty()));
}

#[test]
fn sixteen_seeds_pass_and_repeat_their_traces() {
    let report = sweep("", Options { seeds: 16, twice: true, ..Options::default() });
    assert!(report.faults > 50 && report.coverage["log calls"] > 500, "{report}");
}

cases! { the_log_survives_the_fault_alone:
    stop = (100, "stop m1"),
    crash = (101, "crash m1"),
    crash_at_write = (102, "crash-at-write m2 6"),
    power_loss = (103, "power-loss"),
    cut = (104, "cut m1 m2"),
    isolate = (105, "isolate m1"),
    network_outage = (106, "network-outage"),
    pause = (107, "pause m1"),
    suspend = (108, "suspend m1"),
    disk_stall = (109, "disk-stall m1"),
    disk_full = (110, "disk-full m2 2000"),
    packet_loss = (111, "packet-loss 200"),
    slow_network = (112, "slow-network 50"),
    clock_jump = (113, "clock-jump m1 30001"),
}

fn the_log_survives_the_fault_alone((from_seed, fault): (u64, &str)) {
    // The fault repeats, so that it hits elections and writes at different moments.
    let plan =
        [500, 3_500, 6_500, 9_500].map(|at| format!("at {at}ms for 900ms {fault}\n")).concat();
    let report = sweep(&plan, Options { seeds: 1, from_seed, ..Options::default() });
    assert!(report.faults > 0, "{fault} did not happen");
}

#[test]
fn a_member_with_short_retention_loses_nothing() {
    // No member is replaced, so that the watchers always find one that has the complete log.
    let faults = "stop,crash,crash-at-write,power-loss,cut,isolate,network-outage,pause,suspend,\
        disk-stall,disk-full,packet-loss,slow-network,clock-jump";
    let settings = format!("keep 8192\nsegment 2048\nfaults {faults}");
    let report = sweep(&settings, Options { seeds: 12, from_seed: 300, ..Options::default() });
    let shortened = report.coverage["logs shortened by retention"];
    assert!(shortened > 6, "retention shortened only {shortened} logs");
}
