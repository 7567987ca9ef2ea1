//! What a search relies on: a run can be replayed to a moment and go on differently, and rare
//! branches are taken only where a scenario asks for them.
use simulation::world::marks::Visit;
use simulation::{Capture, Run, Scenario, ScenarioFile, in_fresh_thread};

const SETTINGS: &str = "members 3\nnodes 0\nfor 4s\norder random\nsessions simulated\n\
    client-pause 50ms\nclients 3 log\nat 500ms for 1s crash m1\nat 3s for 200ms power-loss\n";
const BRANCH: &str = "submit-times-out-early";

fn run(more_lines: &str) -> Run {
    let settings = ScenarioFile::read(&format!("{SETTINGS}{more_lines}")).expect("it is valid");
    let run = in_fresh_thread(&Scenario::drawn(1, &settings), Capture::default());
    assert!(run.violations.is_empty(), "{:?}", run.violations);
    run
}

/// Splits the visits of a run into those of the first two seconds, and the later ones.
fn halves(run: &Run) -> (Vec<Visit>, Vec<Visit>) {
    run.marks.visits.iter().partition(|visit| visit.millis < 2_000)
}

#[test]
fn a_run_stays_the_same_until_it_gets_other_numbers_or_another_fault() {
    let (early, late) = halves(&run(""));
    assert!(!early.is_empty());
    for change in ["reseed at 2s with 7", "at 2s for 100ms stop m2"] {
        let changed = run(change);
        assert_eq!(halves(&changed).0, early, "{change}");
        assert_ne!(halves(&changed).1, late, "{change}");
        assert_eq!(changed.trace.digest(), run(change).trace.digest(), "{change}");
    }
}

#[test]
fn a_rare_branch_is_taken_only_on_request_and_in_the_fault_phase() {
    assert_eq!(run("").marks.counts.get(BRANCH).times, 0);
    let marks = run(&format!("rare-branch {BRANCH} 100")).marks;
    let in_phase = marks.visits.iter().filter(|one| one.name == BRANCH && one.millis <= 4_000);
    assert!(marks.counts.get(BRANCH).times > 0);
    assert_eq!(marks.counts.get(BRANCH).times, in_phase.count() as u64);
}
