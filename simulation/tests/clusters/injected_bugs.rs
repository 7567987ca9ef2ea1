//! The simulator finds each injected bug in its recorded scenario.
use simulation::search::find_bug::Detection;

const SEEDS: u64 = 60;
/// The number of tests that share the bugs. Short tests spread evenly over cores and CI's parts.
const SHARES: usize = 12;

cases! { each_bug_is_found:
    share_0 = 0, share_1 = 1, share_2 = 2, share_3 = 3, share_4 = 4, share_5 = 5,
    share_6 = 6, share_7 = 7, share_8 = 8, share_9 = 9, share_10 = 10, share_11 = 11,
}

fn each_bug_is_found(share: usize) {
    let all = Detection::read_all(include_str!("../../injected-bugs.txt")).expect("it is valid");
    let own = all.iter().skip(share).step_by(SHARES);
    let missed: Vec<String> = own.filter_map(|detection| detection.repeat(SEEDS).err()).collect();
    assert!(missed.is_empty(), "{missed:#?}");
}
