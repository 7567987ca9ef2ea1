//! `injected-bugs.txt` is complete. `clusters::injected_bugs` runs its scenarios.
use model::injected_bugs::Bug;
use simulation::search::find_bug::Detection;

#[test]
fn every_injected_bug_has_a_scenario() {
    let all = Detection::read_all(include_str!("../injected-bugs.txt")).expect("it is valid");
    let bugs: Vec<_> = all.iter().map(|detection| detection.bug).collect();
    // This bug does lasting harm only if a pod's status changes, returns to exactly its earlier
    // value, and stays so. No workload has such a pod, so a unit test of the agent covers it.
    let wanted = Bug::ALL.iter().copied().filter(|bug| *bug != Bug::LateReportNotCorrected);
    assert_eq!(bugs, wanted.collect::<Vec<_>>());
}
