//! The simulator finds each injected bug in its recorded scenario.
use simulation::find_bug::Detection;

const SEEDS: u64 = 60;
const SHARES: usize = 4;

cases!(each_bug_is_found: share_0 = 0, share_1 = 1, share_2 = 2, share_3 = 3);

fn each_bug_is_found(share: usize) {
    let all = Detection::read_all(include_str!("../../injected-bugs.txt")).expect("it is valid");
    let own = all.iter().skip(share).step_by(SHARES);
    let missed: Vec<String> = own.filter_map(|detection| detection.repeat(SEEDS).err()).collect();
    assert!(missed.is_empty(), "{missed:#?}");
}
