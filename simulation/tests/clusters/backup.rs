//! Runs that start from a backup, with a complete log and with one that retention has shortened.
//! The invariants also detect errors in such runs.
use model::watch_event::EventType;
use simulation::adapters::disk::Files;
use simulation::invariants;
use simulation::{Backup, Run, Scenario, ScenarioFile, in_fresh_thread};
use std::sync::Arc;
use store::disk::memory::MemoryDisk;

fn run_passing(seed: u64, settings: &ScenarioFile) -> Run {
    let keep = simulation::Capture { disks: true, ..simulation::Capture::default() };
    let run = in_fresh_thread(&Scenario::drawn(seed, settings), keep);
    assert!(run.violations.is_empty(), "{:?}", run.violations);
    run
}

fn without_faults(mut settings: ScenarioFile) -> ScenarioFile {
    settings.draw_from("none").expect("the scenario is valid");
    settings
}

fn backup(files: &Files) -> Result<Backup, String> {
    let disk =
        MemoryDisk::from(files.iter().cloned().collect::<std::collections::BTreeMap<_, _>>());
    let keys = files.iter().find(|(name, _)| name == "encryption.yaml");
    let keys = keys.map(|(_, bytes)| String::from_utf8_lossy(bytes).into_owned());
    Backup::read(&store::replay::open(Arc::new(disk)).map_err(|error| error.to_string())?, keys)
}

#[test]
fn a_run_continues_a_complete_and_a_shortened_log() {
    let text =
        "nodes 2\nfor 20s\nsegment 4096\nkeep 16384\nclients 2 rollouts\nclients 1 counters\n";
    let settings = ScenarioFile::read(text).expect("the scenario is valid");
    let before = run_passing(5, &without_faults(settings.clone()));
    let revision =
        before.evidence.members.reference.events.last().expect("the log has events").revision.0;
    for (member, complete) in [("m1", true), ("m3", false)] {
        let run = run_passing(
            6,
            &settings.clone().from(backup(&before.disks[member]).expect("a backup")),
        );
        let reference = &run.evidence.members.reference;
        let (found, begun) = reference.begun;
        assert_eq!((found == 0, begun == 0), (complete, complete), "{member}");
        assert!(begun <= revision, "the backup starts at revision {begun}, after {revision}");
        let newest = reference.events.last().expect("the run has events").revision.0;
        assert!(
            newest > revision && !run.evidence.commands.is_empty(),
            "{member} continues from {revision} to {newest}"
        );
        assert!(
            run.evidence.members.logs.iter().all(|log| !log.records.is_empty()),
            "every member shows its log"
        );
        let uids: std::collections::BTreeSet<_> = reference
            .events
            .iter()
            .filter(|event| event.event_type == EventType::Added)
            .map(|event| event.object.uid)
            .collect();
        assert!(
            reference
                .views
                .values()
                .last()
                .expect("a view")
                .all()
                .all(|object| uids.contains(&object.uid))
        );

        let mut broken = run.evidence.clone();
        let middle = broken.members.reference.events.len() / 2;
        broken.members.reference.events.remove(middle.max(found + 1));
        assert!(!invariants::check(&broken).is_empty(), "{member}: a lost event is detected");
    }
}

#[test]
fn an_empty_or_damaged_backup_is_rejected() {
    assert!(backup(&Vec::new()).expect_err("the backup is empty").contains("0 nodes"));
    let run = run_passing(
        5,
        &without_faults(
            ScenarioFile::read("nodes 1\nfor 2s\nclients 1 counters\n")
                .expect("the scenario is valid"),
        ),
    );
    let mut files = run.disks["m1"].clone();
    let (_, bytes) = files.iter_mut().max_by_key(|(_, bytes)| bytes.len()).expect("a log");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    assert!(backup(&files).is_err(), "a damaged log is refused");
}
