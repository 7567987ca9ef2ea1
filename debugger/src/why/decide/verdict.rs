//! Turns the strengths of the candidates into a verdict. docs/internals/why.md has the same table.
use crate::why::answer::{Certainty, Verdict};
use crate::why::gather::case::Case;
use crate::why::gather::chain::Chain;
use crate::why::gather::observation::Strength;

pub(super) fn of_case(case: &Case<'_>) -> Verdict {
    match case.diagnosis.problem {
        None => Verdict::Healthy,
        Some(_) if case.is_progressing => Verdict::Progressing,
        Some(_) => table(case.best(), case.leading_changes(), Strength::of(&case.outside)),
    }
}

/// A chain is no stronger than its weakest link.
pub(super) fn of_chain(chain: &Chain) -> Verdict {
    if chain.is_empty() {
        Verdict::Unknown
    } else if chain.iter().any(|(_, certainty)| *certainty == Certainty::Probable) {
        Verdict::Likely
    } else {
        Verdict::Confirmed
    }
}

/// `changes` is the number of separate changes that have the `best` strength.
fn table(best: Strength, changes: usize, outside: Strength) -> Verdict {
    use Strength::{Proved, Supported};
    match (best, changes, outside) {
        (Proved, 1, Proved) => Verdict::Likely,
        (Proved, 1, _) => Verdict::Confirmed,
        (Proved, _, _) => Verdict::Tie,
        (_, _, Proved) => Verdict::External,
        (Supported, 1, _) => Verdict::Likely,
        (Supported, _, _) => Verdict::Tie,
        _ => Verdict::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Strength::{Doubted, Excluded, Proved, Supported};

    #[test]
    fn only_one_proved_change_is_confirmed_and_a_doubted_one_is_never_named() {
        let all = [Proved, Supported, Doubted, Excluded];
        for (best, outside) in all.into_iter().flat_map(|best| all.map(|outside| (best, outside))) {
            for changes in 1..4 {
                let verdict = table(best, changes, outside);
                let is_sure = best == Proved && changes == 1 && outside != Proved;
                assert_eq!(verdict == Verdict::Confirmed, is_sure);
                assert!(
                    best <= Supported || matches!(verdict, Verdict::Unknown | Verdict::External)
                );
                assert!(changes == 1 || verdict != Verdict::Likely);
            }
        }
    }
}
