//! A violation as it is reported: the counterexample, its moment, and the faults around it.
use super::Evidence;
use super::counterexample::{Counterexample, Moment, Timeline};
use crate::faults::{Plan, permanent};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A fault that has ended is named for so long. That covers the elections that follow it.
const RECENT_FAULT_MILLIS: u64 = 10_000;

/// An invariant that did not hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    /// The name of the invariant.
    pub invariant: String,
    /// A description of the counterexample.
    pub found: String,
    /// When the counterexample first held. `None` if it is about the whole run, as a total is.
    pub moment: Option<Moment>,
    /// The same moment as the `at` lines of a scenario count it. `None` before the fault phase.
    pub at_millis: Option<u64>,
    /// The faults that were active at that moment, or had ended just before.
    pub faults: Vec<NearbyFault>,
}

/// A fault around the moment of a violation. It need not be the cause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NearbyFault {
    /// Its line in a scenario file.
    pub line: String,
    pub description: String,
    /// `None` if it was still active.
    pub ended_millis_before: Option<u64>,
}

impl Violation {
    /// Resolves the onset of a counterexample. The log must have been folded.
    pub(crate) fn new(invariant: &str, found: Counterexample, evidence: &Evidence) -> Self {
        let moment = Timeline::of(&evidence.members).resolve(found.onset);
        let since_faults = moment.nanos.and_then(|now| now.checked_sub(evidence.faults_began()?));
        Self {
            moment: Some(moment),
            at_millis: since_faults.map(|nanos| nanos / 1_000_000),
            ..Self::of_whole_run(invariant, found.text)
        }
    }

    /// A violation that has no moment.
    pub(crate) fn of_whole_run(invariant: &str, found: String) -> Self {
        let invariant = invariant.to_owned();
        Self { invariant, found, moment: None, at_millis: None, faults: Vec::new() }
    }

    /// Adds the faults of the run's plan that were near the moment.
    pub(crate) fn with_faults(mut self, plan: &Plan) -> Self {
        let Some(now) = self.at_millis else { return self };
        for step in permanent::with_durations(plan).iter().filter(|step| step.at <= now) {
            let ended_millis_before = now.checked_sub(step.at + step.lasts);
            if ended_millis_before.is_none_or(|millis| millis <= RECENT_FAULT_MILLIS) {
                let line = step.to_string();
                let description = step.description();
                self.faults.push(NearbyFault { line, description, ended_millis_before });
            }
        }
        self
    }

    /// Says when the counterexample first held, and which part of that is unknown.
    pub(crate) fn describe_moment(&self) -> String {
        let Some(moment) = self.moment else {
            return "none, because it is about the whole run".into();
        };
        let mut parts = vec![match moment.nanos {
            Some(nanos) => format!("{} of the run", format_seconds(nanos / 1_000_000)),
            None => "an unknown time".into(),
        }];
        if let Some(millis) = self.at_millis {
            parts.push(format!("{} after the fault phase began", format_seconds(millis)));
        }
        parts.push(match moment.revision {
            Some(revision) => format!("revision {revision}"),
            None => "no known revision".into(),
        });
        parts.extend(moment.index.map(|index| format!("entry {index}")));
        parts.join(", ")
    }
}

/// Returns the earliest moment of these violations.
pub(crate) fn first_moment(violations: &[Violation]) -> Option<Moment> {
    violations.iter().filter_map(|violation| violation.moment).min_by_key(Moment::order)
}

fn format_seconds(millis: u64) -> String {
    format!("{}.{:03}s", millis / 1_000, millis % 1_000)
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} (moment: {})", self.invariant, self.found, self.describe_moment())
    }
}

impl fmt::Display for NearbyFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.ended_millis_before {
            Some(millis) => write!(f, "fault that ended {} before", format_seconds(millis))?,
            None => write!(f, "active fault")?,
        }
        write!(f, ": {}: {}", self.line, self.description)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::PlannedFault;

    #[test]
    fn only_active_and_recent_faults_are_named() {
        let plan = [1, 17, 19, 21].map(|second| {
            PlannedFault::read(&format!("at {second}s for 2s packet-loss 50")).expect("it is valid")
        });
        let mut violation = Violation::of_whole_run("durability", "a loss".into());
        violation.at_millis = Some(20_000);
        let faults = violation.with_faults(&plan.into()).faults;

        let effect = "packet-loss 50: all links lose 50 of 1,000 packets";
        assert_eq!(
            faults.iter().map(ToString::to_string).collect::<Vec<_>>(),
            [
                format!("fault that ended 1.000s before: at 17s for 2s {effect}"),
                format!("active fault: at 19s for 2s {effect}"),
            ]
        );
    }
}
