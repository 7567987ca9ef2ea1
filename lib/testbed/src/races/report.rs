//! What a search tells its caller, while it runs and at its end.
use super::fault::Fault;
use super::findings::FaultFinding;
use super::ignore::IgnoreRule;
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::Duration;

/// A step of a search. The runs without faults come first.
#[derive(Clone, Copy)]
pub enum Progress<'a> {
    /// The runs without faults begin.
    Learning,
    /// The controller makes a pause, so each run must now be quiet for so long.
    Pauses {
        pause: Duration,
        quiet: Duration,
    },
    /// The runs without faults disagree, so this many further ones begin.
    Disagreement {
        further_runs: usize,
    },
    /// The writes do not stop even without faults.
    NeverQuiet,
    /// The rule matches nothing in the runs without faults.
    UnusedRule(&'a IgnoreRule),
    /// The runs without faults have ended. The report has the fields that differ between them.
    Learned(&'a SearchReport),
    /// This comes periodically.
    Tried {
        count: usize,
        of: usize,
    },
    /// The first run with this fault has ended differently.
    Repeating(&'a Fault),
    Found(&'a FaultFinding),
}

/// The result of a search.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SearchReport {
    pub tried: usize,
    pub findings: Vec<FaultFinding>,
    /// The faults after which only some runs have ended differently.
    pub unconfirmed: Vec<String>,
    /// For each of these, the first difference of its first run.
    pub unconfirmed_differences: Vec<String>,
    /// The faults whose request did not come.
    pub not_reached: Vec<String>,
    /// The fields that differ without faults: in each run, and in some.
    pub not_compared: Vec<String>,
    pub unsteady: Vec<String>,
    /// The resources and objects that the controller has written, but that are never compared.
    pub uncompared_writes: BTreeSet<String>,
    /// The values of `--ignore`.
    pub ignored: Vec<String>,
    /// Those of `not_reached` that `--fault` names, or whose request each run without faults has.
    pub left_out: Vec<String>,
}

/// What a report says about the operator. The first variant that applies counts.
pub enum Verdict<'a> {
    /// The request of no fault has come, so the search shows nothing.
    NothingInjected,
    Findings,
    /// This fault has changed the result of only some runs.
    Unconfirmed(&'a str),
    /// These faults should have been tried, but their requests did not come.
    LeftOut(&'a [String]),
    Passed,
}

impl SearchReport {
    #[must_use]
    pub fn verdict(&self) -> Verdict<'_> {
        if self.not_reached.len() == self.tried {
            return Verdict::NothingInjected;
        }
        if !self.findings.is_empty() {
            return Verdict::Findings;
        }
        if let Some(fault) = self.unconfirmed.first() {
            return Verdict::Unconfirmed(fault);
        }
        if !self.left_out.is_empty() {
            return Verdict::LeftOut(&self.left_out);
        }
        Verdict::Passed
    }
}
