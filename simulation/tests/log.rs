//! The workload `log` on clusters without nodes: random faults, each kind of fault alone, and short
//! retention.
use simulation::{Capture, Options, Report, Scenario, ScenarioFile, in_fresh_thread, run};

fn members_only(settings: &str) -> ScenarioFile {
    ScenarioFile::read(&format!("nodes 0\nfor 10s\n{settings}")).expect("the scenario is valid")
}

/// Runs the seeds and asserts that all pass.
fn sweep(settings: &str, options: Options) -> Report {
    let report =
        run(&Options { settings: members_only(settings), threads: 2, ..options }, &|line| {
            println!("{line}")
        });
    assert!(report.passed(), "{settings}: {report}");
    report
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

#[test]
fn each_kind_of_fault_alone() {
    let faults = [
        "stop m1",
        "crash m1",
        "crash-at-write m2 6",
        "power-loss",
        "cut m1 m2",
        "isolate m1",
        "blackout",
        "pause m1",
        "suspend m1",
        "stall m1",
        "fill m2 2000",
        "lose 200",
        "slow 50",
        "jump m1 30001",
    ];
    for (from_seed, fault) in (100..).zip(faults) {
        // The fault repeats, so that it hits elections and writes at different moments.
        let plan =
            [500, 3_500, 6_500, 9_500].map(|at| format!("at {at}ms for 900ms {fault}\n")).concat();
        let report = sweep(&plan, Options { seeds: 1, from_seed, ..Options::default() });
        assert!(report.faults > 0, "{fault} did not happen");
    }
}

#[test]
fn a_member_with_short_retention_loses_nothing() {
    // No member is replaced, so that the watchers always find one that has the complete log.
    let faults = "stop,crash,crash-at-write,power-loss,cut,isolate,blackout,pause,suspend,stall,fill,lose,slow,jump";
    let settings = format!("keep 8192\nsegment 2048\nfaults {faults}");
    let report = sweep(&settings, Options { seeds: 12, from_seed: 300, ..Options::default() });
    let shortened = report.coverage["logs that begin later"];
    assert!(shortened > 6, "retention shortened only {shortened} logs");
}
