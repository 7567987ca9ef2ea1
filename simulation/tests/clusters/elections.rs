//! How often members elect a leader, and how long that takes in virtual time.
use simulation::evidence::{FAULT_PHASE, Transition};
use simulation::{Capture, Scenario, ScenarioFile, in_fresh_thread};

const REGIONS: &str = "at 0s for 20s latency m1 150\nat 0s for 20s latency m2 150\n\
    at 0s for 20s latency m3 150";

/// The milliseconds of the fault phase at which new leaders had committed their first entries.
fn elections(seed: u64, faults: &str) -> Vec<u64> {
    let text = format!(
        "nodes 0\nfor 4s\nnetwork 200us\ndisk 500us\nelection-timeouts 100ms\n\
         client-pause 100ms\n{faults}"
    );
    let settings = ScenarioFile::read(&text).expect("the scenario is valid");
    let run = in_fresh_thread(&Scenario::drawn(seed, &settings), Capture::default());
    assert!(run.violations.is_empty(), "seed {seed}: {:?}", run.violations);

    let mut events = run.evidence.process_events.iter();
    let start = events.find(|event| event.process == FAULT_PHASE).expect("faults begin").time;
    let leaders = events.filter(|event| matches!(event.what, Transition::Leads(_)));
    leaders.map(|event| (event.time - start) / 1_000_000).collect()
}

/// The pauses of five seeds after a fault that begins at 1 s, in ascending order.
fn pauses_ms(faults: &str) -> [u64; 5] {
    let mut pauses = [1, 2, 3, 4, 5].map(|seed| elections(seed, faults)[0] - 1_000);
    pauses.sort_unstable();
    println!("{faults}: {pauses:?}");
    pauses
}

#[test]
fn a_killed_leader_is_replaced_within_half_a_second() {
    assert!(pauses_ms("at 1s for 3s stop m1")[2] < 500);
}

#[test]
fn a_leader_that_cannot_receive_is_replaced_within_two_seconds() {
    assert!(pauses_ms("at 1s for 9s no-receive m1")[4] < 2_000);
}

#[test]
fn distant_members_elect_a_leader() {
    assert!(pauses_ms(&format!("{REGIONS}\nat 1s for 19s stop m1"))[4] < 10_000);
}

#[test]
fn distance_causes_no_election() {
    for sessions in ["simulated", "quic"] {
        assert_eq!(elections(1, &format!("{REGIONS}\nsessions {sessions}")), [0; 0], "{sessions}");
    }
}

/// The power fails ever later, until it does so between the two entries that exchange the voters.
/// The new member stays away, because it would repeat its join and so complete the change itself.
#[test]
fn a_new_leader_completes_an_interrupted_replacement() {
    let is_completed = |millis: u64| {
        let text = format!(
            "nodes 0\nfor 2s\nsessions simulated\nnetwork 200us\ndisk 20ms\nclients none\n\
             at 0s for 500ms replace m3\nat {millis}ms for 100ms power-loss\n\
             at {millis}ms for 15s partition m3 1"
        );
        let settings = simulation::ScenarioFile::read(&text).expect("the scenario is valid");
        let options = simulation::Options { seeds: 1, settings, ..Default::default() };
        super::sweep(&options).marks.get("interrupted-membership-change-finished").runs > 0
    };
    assert!((550..2_000).step_by(15).any(is_completed));
}

/// Each move changes the membership just when the tasks that follow it start. None may spin.
#[test]
fn a_member_can_start_at_a_new_address_many_times() {
    let mut text = "members 1\nnodes 1\nfor 20s\norder random\nsessions simulated\ndisk 100us\n\
        clients none\n"
        .to_owned();
    text.extend((0..50).map(|turn| format!("at {}ms for 50ms migrate-all\n", turn * 400)));
    let settings = simulation::ScenarioFile::read(&text).expect("the scenario is valid");
    super::sweep(&simulation::Options { seeds: 3, settings, ..Default::default() });
}

/// The only address that m1 still knows is that of m2, which is lost while m1 waits for a copy of
/// itself. Only an operator can then tell m1 where m3 is.
#[test]
fn members_that_have_lost_each_other_recover_with_join() {
    let text = "members 3\nnodes 0\nfor 10s\nsessions simulated\nclients 2 log\n\
        at 1s for 4s migrate-one m1\nat 2s for 50ms migrate-one m3\nat 6s for 1s replace m2\n\
        expect at least 1 members given --join\n";
    let settings = simulation::ScenarioFile::read(text).expect("the scenario is valid");
    super::sweep(&simulation::Options { seeds: 3, settings, ..Default::default() });
}

/// All members move while m1 is cut off. The other two find each other, and then search no longer.
#[test]
fn a_member_that_has_missed_all_moves_recovers_with_join() {
    let text = "members 3\nnodes 0\nfor 30s\nsessions simulated\nclients none\n\
        at 1s for 28s isolate m1\nat 2s for 400ms migrate-one m3\n\
        at 3s for 600ms migrate-one m1\nat 8s for 1s migrate-one m2\n\
        expect at least 1 members given --join\n";
    let settings = simulation::ScenarioFile::read(text).expect("the scenario is valid");
    super::sweep(&simulation::Options { seeds: 3, settings, ..Default::default() });
}

/// Without the copy of m1, each write needs m3, and succeeds only when that link stays up for long
/// enough. So writes are slow but never stuck, and m2 and m3 could serve without m1.
#[test]
fn a_leader_with_a_stalled_disk_steps_down_although_some_writes_succeed() {
    let text = "members 3\nnodes 1\nfor 2s\nsessions simulated\nclients none\n\
        at 400ms for ever flap m1 m3 476\nat 1500ms for ever disk-stall m1\n\
        at 1700ms for ever latency m1 144\n";
    let settings = simulation::ScenarioFile::read(text).expect("the scenario is valid");
    super::sweep(&simulation::Options { seeds: 3, settings, ..Default::default() });
}
