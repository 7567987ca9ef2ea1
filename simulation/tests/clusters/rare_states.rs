//! Runs whose faults are timed to reach a mark that the search has not reached. The invariants
//! judge what the cluster does in that state.
use simulation::{Options, ScenarioFile};

const SETTINGS: &str =
    "sessions simulated\nnetwork 1ms\ndisk 100us\nclocks exact\nelection-timeouts 100ms";

/// Asserts that two seeds of the scenario pass, and that at least one reaches the mark.
fn assert_reached(mark: &str, scenario: &str) {
    let settings =
        ScenarioFile::read(&format!("{SETTINGS}\n{scenario}")).expect("the scenario is valid");
    let report = super::sweep(&Options { seeds: 2, settings, ..Options::default() });
    assert!(report.marks.get(mark).runs > 0, "not reached: {mark}");
}

/// The followers confirm the leader, but their disks hold up its write about the silent node.
#[test]
fn a_leader_can_lose_its_term_while_it_marks_a_silent_node() {
    assert_reached(
        "leadership-lost-while-marking-nodes",
        "nodes 1\nfor 20s\nclients none\nat 0s for 25s stop n1\n\
         at 8s for 14s disk-stall m2\nat 8s for 14s disk-stall m3\nat 19s for 3s isolate m1",
    );
}

/// The cloud's refusals give the leader something to write, and the followers' disks hold that up.
#[test]
fn a_leader_can_lose_its_term_while_it_records_the_clouds_answers() {
    assert_reached(
        "leadership-lost-during-cloud-writes",
        "members 3\nnodes 1\nfor 12s\nclient-pause 10ms\nclients 2 cloud\n\
         at 0s for 8s cloud-throttled\n\
         at 2s for 6s disk-stall m2\nat 2s for 6s disk-stall m3\nat 5s for 3s isolate m1",
    );
}

/// Only the last member has short retention, so m3 must lead when m2 returns.
#[test]
fn a_follower_installs_a_snapshot_that_arrives_in_tiny_parts() {
    assert_reached(
        "snapshot-part-of-one-byte",
        "nodes 0\nfor 6s\nsegment 4096\nkeep 4096\ncheckpoint 20\nclient-pause 20ms\n\
         clients 2 log\nrare-branch snapshot-part-of-one-byte 900\n\
         at 0s for 3s stop m2\nat 3s for 3s stop m1",
    );
}
