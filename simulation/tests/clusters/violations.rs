//! A violation has the moment at which it first held, and a minimization names its causes.
use model::injected_bugs::Bug;
use simulation::evidence::log_calls::LogOperation;
use simulation::{Capture, Mark, Options, Run, Scenario, ScenarioFile, in_fresh_thread};

/// Only a loss of power can take back a write that was acknowledged before its flush.
const NECESSARY: &str = "at 1s for 100ms power-loss";
const NEEDLESS: &str = "at 3900ms for 50ms slow-network 2";

/// Returns the settings, a seed with which they lose a write, and its run.
fn lose_a_write() -> (ScenarioFile, u64, Run) {
    let text = format!(
        "members 3\nnodes 0\nfor 4s\nsessions simulated\nnetwork 200us\ndisk 20ms\n\
         client-pause 50ms\nclients 3 log\n{NECESSARY}\n{NEEDLESS}"
    );
    let mut settings = ScenarioFile::read(&text).expect("the scenario is valid");
    settings.bug = Some(Bug::AcknowledgedBeforeFlush);
    for seed in 1..=100 {
        let run = in_fresh_thread(&Scenario::drawn(seed, &settings), Capture::default());
        if run.violations.iter().any(|violation| violation.invariant == "durability") {
            return (settings, seed, run);
        }
    }
    panic!("no seed loses a write");
}

#[test]
fn a_lost_write_has_the_moment_of_its_acknowledgement() {
    let (settings, from_seed, run) = lose_a_write();
    let violation = run.violations.iter().find(|violation| violation.invariant == "durability");
    let violation = violation.expect("a write is lost");
    let moment = violation.moment.expect("the violation has a moment");

    let members = &run.evidence.members;
    let call = members.history.calls.iter().find(|call| match &call.operation {
        LogOperation::Write(command) => violation.found.contains(&format!("{:032x}", command.id.0)),
        LogOperation::Read(_) => false,
    });
    let acknowledged = call.and_then(|call| call.end).expect("the named command was answered");
    let Some(LogOperation::Write(lost)) = call.map(|call| &call.operation) else { panic!() };
    let entries = members.logs[0].records.iter().filter_map(|record| record.entry.as_ref());
    let mut kept = entries.flat_map(|entry| &entry.commands);
    assert!(kept.all(|command| command.id != lost.id), "the named command was not lost");

    let states = members.history.observed_states.iter().filter(|state| state.time <= acknowledged);
    let index = states.map(|state| state.index).max().expect("an entry was applied");
    assert_eq!(moment.nanos, Some(acknowledged));
    assert_eq!(moment.index, Some(index));
    assert_eq!(moment.revision, Some(members.reference.at(index).revision().0));

    // The report shows no later entry and no later log line. Only these begin with a number.
    let options = Options { seeds: 1, from_seed, settings, ..Options::default() };
    let report = simulation::run(&options, &|_| ());
    let text = &report.failures[&from_seed].text_report;
    let entries = text.lines().filter_map(|line| line.trim().split_once(" (term ")?.0.parse().ok());
    assert!(entries.max().is_some_and(|last: u64| last <= index), "{text}");
    let seconds = text.lines().filter_map(|line| line.trim().split_once('.')?.0.parse().ok());
    assert!(seconds.max().is_some_and(|last: u64| last * 1_000_000_000 <= acknowledged), "{text}");
}

#[test]
fn a_minimization_names_only_the_necessary_fault_and_saves_the_minimal_run() {
    let (settings, from_seed, _) = lose_a_write();
    let options = Options {
        seeds: 1,
        from_seed,
        settings,
        minimize: true,
        save_artifacts: true,
        ..Options::default()
    };
    let report = simulation::run(&options, &|line| println!("{line}"));
    let failure = &report.failures[&from_seed];
    let text = &failure.text_report;
    let minimal = failure.minimal.as_ref().expect("the failure was minimized");
    let [cause] = minimal.causes.as_slice() else { panic!("{text}") };
    assert!(cause.line == NECESSARY && cause.is_necessary, "{text}");
    assert!(text.contains(&format!("kept the invariant):\n    {NECESSARY}: ")), "{text}");
    assert!(text.contains("after the fault phase began, revision "), "{text}");

    let marks = &report.artifacts.as_ref().expect("the run was saved").marks;
    let revisions = minimal.violations.iter().filter_map(|violation| violation.moment?.revision);
    assert_eq!(Mark::first_violated_revision(marks), revisions.min());
    assert!(!serde_json::json!(marks).to_string().contains(NEEDLESS), "{marks:?}");
}
