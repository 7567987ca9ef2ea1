//! All members of an idle cluster return the same bytes, and a write through one member is visible
//! on all.
use simulation::{Scenario, ScenarioFile, compare_members};

const SETTINGS: &str = "members 3\nnodes 1\nfor 1s\nfaults none\nclocks right\nkeep all\nsessions \
    twin\npod 4m\n\
    machine pull 50ms work 5ms failing 0 crashing 0\n";

#[test]
fn any_member_gives_the_same_answer() {
    let settings = ScenarioFile::read(SETTINGS).expect("the input is valid");
    for seed in 1..4 {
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
}
