//! Disks that corrupt data. Members detect bit rot and misdirected writes. The cluster survives
//! undetected loss if the member is replaced. Otherwise the invariants report the loss.
use simulation::Capture;
use simulation::faults::{IGNORED_FSYNC_UNREPLACED, PlannedFault};
use simulation::{Run, Scenario, ScenarioFile, in_fresh_thread};
use std::collections::BTreeMap;

/// The settings that all these tests share.
const SETTINGS: &str =
    "members 3\nnodes 1\nfor 18s\nsegment 16384\nclients 2 counters\nclients 1 history\n";

fn run(seed: u64, plan: &str) -> Run {
    let settings = ScenarioFile::read(&format!("{SETTINGS}{plan}")).expect("the input is valid");
    in_fresh_thread(&Scenario::drawn(seed, &settings), Capture::default())
}

/// Runs the seeds, asserts that they pass, and sums their counters.
fn disk_counters(seeds: std::ops::Range<u64>, plan: &str) -> BTreeMap<&'static str, u64> {
    let mut all = BTreeMap::new();
    for seed in seeds {
        let run = run(seed, plan);
        assert!(run.violations.is_empty(), "seed {seed}: {:?}", run.violations);
        for (what, count) in run.coverage {
            *all.entry(what).or_insert(0) += count;
        }
    }
    all
}

#[test]
fn bit_rot_in_needed_entries_is_found_at_a_start() {
    let plan = "at 3s for 6s bit-rot m3 6\nat 4s for 2s isolate m1\n\
        at 10s for 2s bit-rot m3 8\nat 14s for 2s bit-rot m3 8\n";
    let all = disk_counters(1..9, plan);
    assert!(all.get("damage found at a start").is_some_and(|found| *found > 0), "{all:?}");
}

#[test]
fn a_misdirected_write_is_found_or_its_member_is_replaced() {
    let plan = "at 3s for 3s misdirected-write m2\nat 8s for 1s misdirected-write m2\n\
        at 9s for 500ms power-loss\n";
    let all = disk_counters(1..9, plan);
    println!("{all:?}");
    assert!(all.get("damage found at a start").is_some_and(|found| *found > 0), "{all:?}");
}

/// m1 and m2 commit entries while m2's disk ignores syncs. Then m2 and m3, which both lack the
/// entries, form the majority.
const IGNORED_FSYNC: &str =
    "at 1s for 7s isolate m3\nat 2s for 6s ignored-fsync m2\nat 8s for 8s isolate m1\n";

#[test]
fn ignored_fsyncs_lose_nothing_if_the_member_is_replaced() {
    for seed in 1..9 {
        let replaced = run(seed, IGNORED_FSYNC);
        assert!(replaced.violations.is_empty(), "seed {seed}: {:?}", replaced.violations);
    }
}

#[test]
fn the_invariants_report_lost_writes_if_the_member_is_not_replaced() {
    let lost = |broken: &String| {
        ["log_matching", "durability", "api_linearizable", "state_machine_safety"]
            .contains(&broken.as_str())
    };
    let mut seen: Vec<String> = Vec::new();
    // Whether writes are lost without a replacement depends on the leader and on timing.
    for seed in 1..41 {
        let settings =
            ScenarioFile::read(&format!("{SETTINGS}{IGNORED_FSYNC}")).expect("the input is valid");
        let mut scenario = Scenario::drawn(seed, &settings);
        let unreplaced = |step: PlannedFault| {
            if step.fault.name == "ignored-fsync" {
                PlannedFault { fault: &IGNORED_FSYNC_UNREPLACED, ..step }
            } else {
                step
            }
        };
        scenario.plan = scenario.plan.into_iter().map(unreplaced).collect();
        let run = in_fresh_thread(&scenario, Capture::default());
        let broken: Vec<String> = run.violations.iter().map(|one| one.invariant.clone()).collect();
        println!("seed {seed}: {broken:?}");
        seen.extend(broken);
        if seen.iter().any(lost) {
            break;
        }
    }
    assert!(seen.iter().any(lost), "{seen:?}");
}

#[test]
fn a_recovery_that_has_lost_the_first_entries_takes_the_ranges_from_the_flags() {
    let text = "members 1\nnodes 1\nfor 1s\nsessions simulated\nsegment 262144\ncheckpoint 20000\n\
        ranges custom\nclients none\nat 500ms for 100ms damaged-survivor m1 5";
    let settings = ScenarioFile::read(text).expect("the input is valid");
    // This seed flips a bit at the very beginning of the segment.
    let run = in_fresh_thread(&Scenario::drawn(314_133_604, &settings), Capture::default());
    assert_eq!(run.evidence.members.begun.view().count("namespaces", None), 0);
    assert!(run.violations.is_empty(), "{:?}", run.violations);
}
