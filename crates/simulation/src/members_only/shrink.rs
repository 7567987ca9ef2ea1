//! Delta debugging (Zeller and Hildebrandt, "Simplifying and isolating failure-inducing input"): the fewest of some things that still
//! fail the same way. It runs nothing itself: whoever asks says whether a candidate fails.
use crate::members_only::faults::Plan;
use crate::members_only::scenario::Scenario;

/// Seeds under which a candidate is tried: with what is left out, everything after it changes as well. One failure of the same kind is
/// enough.
pub(crate) const ROLLS: u64 = 6;
/// Runs after which what has been found is good enough.
pub(crate) const RUNS_MAX: u32 = 120;

/// The seed of a candidate's `roll`-th try.
pub(crate) fn rolled(seed: u64, roll: u64) -> u64 {
    seed.wrapping_add(roll * 1_000_003)
}

/// The fewest of `all` for which `fails` still says so; it is asked again and again, with ever less.
pub(crate) fn fewest<T: Clone>(all: Vec<T>, fails: &mut dyn FnMut(&[T]) -> bool) -> Vec<T> {
    if all.is_empty() || fails(&[]) {
        return Vec::new();
    }
    let (mut best, mut parts) = (all, 2);
    while best.len() > 1 {
        let size = best.len().div_ceil(parts);
        let without = |part: usize| -> Vec<T> {
            let cut = part * size..((part + 1) * size).min(best.len());
            best.iter().enumerate().filter(|(at, _)| !cut.contains(at)).map(|(_, one)| one.clone()).collect()
        };
        let found = (0..best.len().div_ceil(size)).map(without).find(|less| fails(less));
        match found {
            Some(less) => (best, parts) = (less, (parts - 1).max(2)),
            None if size == 1 => break,
            None => parts = (parts * 2).min(best.len()),
        }
    }
    best
}

/// A scenario of members alone that fails the same invariant with as few faults as could be found.
pub(crate) fn shrink(scenario: &Scenario, invariant: &str, fails: &dyn Fn(&Scenario) -> Vec<String>) -> Scenario {
    let (mut best, mut runs) = (scenario.clone(), 0);
    let mut attempt = |plan: &[crate::members_only::faults::Step]| {
        for roll in 0..ROLLS {
            if runs >= RUNS_MAX {
                return false;
            }
            runs += 1;
            let seed = rolled(best.seed, roll);
            let candidate = Scenario { plan: Plan::from(plan), seed, ..best.clone() };
            if fails(&candidate).iter().any(|failed| failed == invariant) {
                best = candidate;
                return true;
            }
        }
        false
    };
    fewest(scenario.plan.clone(), &mut attempt);
    best
}

#[cfg(test)]
mod tests {
    use super::shrink;
    use crate::members_only::faults::{Action, Step};
    use crate::members_only::scenario::Scenario;

    #[test]
    fn two_of_twenty_faults_remain() {
        let mut scenario = Scenario::draw(1);
        let action = |member| Action::Stop { member };
        scenario.plan =
            (0..20).map(|at| Step { at, lasts: 1, action: action(u16::try_from(at).unwrap_or(0)) }).collect();
        let fails = |scenario: &Scenario| {
            let has = |at| scenario.plan.iter().any(|step| step.at == at);
            // It needs both, and only shows under even seeds.
            if has(3) && has(17) && scenario.seed % 2 == 0 {
                vec!["durable".to_owned()]
            } else {
                vec!["calm".to_owned()]
            }
        };
        scenario.seed = 4;
        let least = shrink(&scenario, "durable", &fails);
        assert_eq!(least.plan.iter().map(|step| step.at).collect::<Vec<_>>(), [3, 17]);
    }
}
