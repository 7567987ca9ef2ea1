//! Turns the standings of the candidates into a verdict. docs/internals/why.md has the same table.
use crate::why::answer::Verdict;
use crate::why::candidate::{Candidate, Standing};
use crate::why::case::Case;
use std::collections::BTreeSet;

/// `changes` is the number of separate changes that have the `best` standing.
fn table(best: Standing, changes: usize, outside: Standing) -> Verdict {
    use Standing::{Proved, Supported};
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

pub(super) fn of(case: &Case<'_>) -> Verdict {
    let is_rewritten = blamed(case).iter().any(|candidate| candidate.rewriter.is_some());
    match by_evidence(case) {
        // The true source is where that program reads it, such as a Git repository.
        Verdict::Confirmed if is_rewritten => Verdict::External,
        // Its proof is about an earlier run. Only the next run shows what is wrong now.
        Verdict::Confirmed if is_undone(case) => Verdict::Likely,
        verdict => verdict,
    }
}

/// Whether the verdict names a cause, and all of that has been taken back.
pub(super) fn is_undone(case: &Case<'_>) -> bool {
    let blamed = blamed(case);
    !blamed.is_empty() && blamed.iter().all(|candidate| candidate.is_undone)
}

/// The standing of the changes that the verdict names as the cause, if it names any.
pub(super) fn blamed_standing(case: &Case<'_>) -> Option<Standing> {
    matches!(by_evidence(case), Verdict::Confirmed | Verdict::Likely | Verdict::Tie)
        .then(|| case.best())
}

/// The changes that the verdict names as the cause. The repair takes back all of them.
pub(super) fn blamed<'c>(case: &'c Case<'_>) -> Vec<&'c Candidate> {
    let standing = blamed_standing(case);
    case.candidates.iter().filter(|candidate| Some(candidate.standing()) == standing).collect()
}

/// The number of separate changes that have the best standing.
pub(super) fn best_changes(case: &Case<'_>) -> usize {
    let best = case.best();
    let candidates = case.candidates.iter().filter(|candidate| candidate.standing() == best);
    candidates.map(|candidate| candidate.group).collect::<BTreeSet<_>>().len()
}

fn by_evidence(case: &Case<'_>) -> Verdict {
    match case.diagnosis.problem {
        None => Verdict::Healthy,
        Some(_) if case.is_progressing => Verdict::Progressing,
        Some(_) => table(case.best(), best_changes(case), Standing::of(&case.outside)),
    }
}
