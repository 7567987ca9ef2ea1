//! All members of an idle cluster return the same bytes, and a write through one member is visible
//! on all.
use simulation::{Scenario, ScenarioFile, compare_members};

const SETTINGS: &str = "members 3\nnodes 1\nfor 1s\nfaults none\nclocks exact\nkeep all\n\
    sessions simulated\npod-cpu 4m\nruntime pull 50ms call 5ms failing 0 crashing 0\n";

cases!(all_members_return_the_same_responses: seed_1 = 1, seed_2 = 2, seed_3 = 3);

fn all_members_return_the_same_responses(seed: u64) {
    let settings = ScenarioFile::read(SETTINGS).expect("the input is valid");
    let found = compare_members(&Scenario::drawn(seed, &settings), 400, 40);
    println!("{:?}", found.codes);
    assert!(
        found.differs.is_empty(),
        "{} differ:\n{}",
        found.differs.len(),
        found.differs.join("\n")
    );
    assert_eq!(found.read, 40 * 3 * 2);
    let count = |code: u16| found.codes.get(&code).copied().unwrap_or(0);
    assert!(
        count(200) > 100 && count(404) > 10 && count(400) > 3 && count(403) > 3,
        "{:?}",
        found.codes
    );
}
