//! Raising the format of an upgraded cluster starts encryption, and `rutter status` says so.
use simulation::{Capture, Scenario, ScenarioFile, in_fresh_thread};

#[test]
fn an_upgrade_encrypts_the_existing_secrets_and_reports_the_remaining_plain_text() {
    let text = "members 3\nnodes 1\nfor 20s\nclient-pause 200ms\nclients 1 secrets\nkeep all\n\
        sessions simulated\nat 3s for 6s rolling-upgrade m1 1";
    let settings = ScenarioFile::read(text).expect("the scenario is valid");
    let run = in_fresh_thread(&Scenario::drawn(1, &settings), Capture::default());
    // The cluster converges only if each Secret has the active key.
    assert!(run.violations.is_empty(), "{:?}", run.violations);

    let calls = run.evidence.api_calls.iter().filter(|call| call.path.ends_with("v1/status"));
    let notices: Vec<_> = calls.map(|call| call.answer["notices"].to_string()).collect();
    let (first, last) = (&notices[0], notices.last().expect("there is a first one"));
    assert!(first.contains("plain text until `rutter member upgrade`"), "{first}");
    assert!(last.contains("until retention has deleted revision"), "{last}");
    assert!(last.contains("which is due at 20"), "{last}");
}
