//! Scenarios that the seed alone decides.
use super::sweep;
use simulation::{Options, Scenario, Size};

cases! { the_seed_passes:
    seed_1 = 1, seed_2 = 2, seed_3 = 3, seed_4 = 4, seed_5 = 5, seed_6 = 6,
    seed_7 = 7, seed_8 = 8, seed_9 = 9, seed_10 = 10, seed_11 = 11, seed_12 = 12,
}

fn the_seed_passes(from_seed: u64) {
    sweep(&Options { seeds: 1, from_seed, ..Options::default() });
}

#[test]
fn these_seeds_have_faults() {
    let faults: usize = (1..=12).map(|seed| Scenario::draw(seed, Size::default()).plan.len()).sum();
    assert!(faults > 20, "only {faults} faults");
}
