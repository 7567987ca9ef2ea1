//! The second stage: turns the gathered evidence into a verdict and a repair. It reads no log, and
//! writes no sentence.
pub(crate) mod repair;
mod verdict;

use crate::why::answer::Verdict;
use crate::why::gather::candidate::Candidate;
use crate::why::gather::case::Case;
use crate::why::gather::subject::{AskedAbout, ChainRepair, Gathered};
use repair::{Alternative, Remedy};

/// The result of the second stage.
pub(crate) struct Conclusion<'g> {
    pub(crate) verdict: Verdict,
    /// The changes that the verdict names. The repair takes back all of them.
    pub(crate) causes: Vec<&'g Candidate>,
    /// All of them were taken back after the last failed run.
    pub(crate) is_undone: bool,
    pub(crate) remedy: Option<Remedy<'g>>,
    /// What else the cause may be.
    pub(crate) alternatives: Vec<Alternative<'g>>,
}

pub(crate) fn conclude<'g>(gathered: &'g Gathered<'_>) -> Conclusion<'g> {
    let plain = |verdict, reversal: Option<&'g ChainRepair>| Conclusion {
        verdict,
        causes: Vec::new(),
        is_undone: false,
        remedy: reversal.map(Remedy::Reverse),
        alternatives: Vec::new(),
    };
    let conclusion = match &gathered.subject {
        AskedAbout::Change(reversal) => return plain(Verdict::Healthy, reversal.as_ref()),
        AskedAbout::Deleted { reversal, .. } => {
            plain(verdict::of_chain(&gathered.chain), Some(reversal))
        }
        AskedAbout::Object { case, .. } => of_case(case),
        AskedAbout::Nothing(_) => plain(Verdict::Healthy, None),
    };
    // A problem may be among the objects that were not examined.
    if gathered.is_partial && conclusion.verdict.is_healthy() {
        return Conclusion { verdict: Verdict::Unknown, ..conclusion };
    }
    conclusion
}

fn of_case<'g>(case: &'g Case<'_>) -> Conclusion<'g> {
    let causes = case.leading();
    let is_undone = !causes.is_empty() && causes.iter().all(|cause| cause.is_undone);
    let verdict = match verdict::of_case(case) {
        // The true source is where that program reads it, such as a Git repository.
        Verdict::Confirmed if causes.iter().any(|cause| cause.rewriter.is_some()) => {
            Verdict::External
        }
        // Its proof is about an earlier run. Only the next run shows what is wrong now.
        Verdict::Confirmed if is_undone => Verdict::Likely,
        verdict => verdict,
    };
    let remedy = repair::choose(case, &causes);
    let alternatives = repair::alternatives(case, verdict, is_undone);
    Conclusion { verdict, causes, is_undone, remedy, alternatives }
}
