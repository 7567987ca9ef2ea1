//! The size of the log of rollouts, in both versions of the record.
use model::command::Change;
use model::record;
use simulation::{Capture, Scenario, ScenarioFile, in_fresh_thread};
use store::apply::apply;
use store::log::frame::{ALIGN, HEAD};
use store::state::State;

const SETTINGS: &str = "members 1\nnodes 3\nfor 15s\nfaults none\nsessions simulated\n\
    runtime pull 50ms call 5ms failing 0 crashing 0\nclient-pause 500ms\nclients 3 rollouts\n";

#[test]
fn the_log_of_rollouts_takes_at_most_half_the_bytes_of_version_1() {
    let settings = ScenarioFile::read(SETTINGS).expect("valid settings");
    let run = in_fresh_thread(&Scenario::drawn(1, &settings), Capture::default());
    assert!(run.violations.is_empty(), "{:?}", run.violations);

    let size = |record: &[u8]| (HEAD + record.len()).next_multiple_of(ALIGN);
    let mut state = State::default();
    let mut spliced = 0;
    let mut whole = 0;
    for record in &run.evidence.members.logs[0].records {
        let Some(mut entry) = record.entry.clone() else { continue };
        let has_begun = state.view().count("deployments.apps", None) > 0 || spliced > 0;
        let outcomes = apply(&mut state, record.index, &entry).outcomes;
        if !has_begun {
            continue;
        }
        spliced += size(&record::encode(&entry));

        // A refused splice cannot be expanded. Leaving it out counts against version 2.
        for (command, outcome) in entry.commands.iter_mut().zip(&outcomes) {
            command.expand_splices(outcome);
            command
                .writes
                .retain(|write| !matches!(write.change, Change::Splice(_) | Change::Check));
        }
        whole += size(&record::encode_version_1(&entry).expect("encodes"));
    }
    println!("{spliced} bytes in version 2, and {whole} in version 1");
    assert!(whole > 500_000 && spliced * 2 <= whole);
}
