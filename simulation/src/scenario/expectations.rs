//! The `expect` lines of a scenario file: bounds on the coverage counters. For example, a scenario
//! about drains tests nothing unless evictions occur.
use crate::evidence::violation::Violation;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// The invariant name under which unmet expectations are reported.
pub(crate) const EXPECTED: &str = "expectations";

/// A line of a scenario: `expect at least 20 pods created`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expectation {
    /// Whether `count` is a lower bound. Otherwise it is an upper bound.
    pub at_least: bool,
    pub count: u64,
    pub counter: String,
}

/// The counters that an `expect` line can name.
pub const COUNTERS: [&str; 53] = [
    "revisions",
    "requests answered",
    "requests unanswered",
    "pods created",
    "binds reviewed",
    "namespaces deleted",
    "deployments deleted",
    "jobs complete",
    "jobs failed",
    "jobs suspended",
    "crds created",
    "volumes reused",
    "volumes mounted",
    "volumes deleted",
    "machines added",
    "machines deleted",
    "containers exited",
    "evictions granted",
    "lease changes",
    "scale updates",
    "watches resumed",
    "process starts",
    "elections won",
    "faults injected",
    "virtual seconds",
    "seconds to converge",
    "objects applied",
    "applies refused",
    "dry runs",
    "tokens used",
    "keys rotated",
    "keys forgotten",
    "requests forbidden",
    "log calls",
    "log watches resumed",
    "pods preempted",
    "pod groups bound",
    "bits flipped in history",
    "backups damaged",
    "recoveries",
    "revisions lost",
    "former members removed",
    "copies refused",
    "rotations finished",
    "shared disks freed",
    "pods evicted by nodes",
    "pods stopped by shutdowns",
    "agents given --join",
    "members given --join",
    "transactions applied",
    "undos undone",
    "restores",
    "repairs judged",
];

impl Expectation {
    /// Parses the words after `expect`.
    ///
    /// # Errors
    /// If the syntax is wrong or the counter is unknown.
    pub(crate) fn read(words: &[&str]) -> Result<Self, String> {
        let form =
            || format!("say `expect at least|at most NUMBER COUNTER`, of {}", COUNTERS.join(", "));
        let ["at", bound @ ("least" | "most"), count, counter @ ..] = words else {
            return Err(form());
        };
        let counter = counter.join(" ");
        if !COUNTERS.contains(&counter.as_str()) {
            return Err(format!("`{counter}` is not counted: {}", form()));
        }
        Ok(Self { at_least: *bound == "least", count: count.parse().map_err(|_| form())?, counter })
    }

    /// Whether a run with these counters meets the line.
    pub(crate) fn is_met(&self, counters: &BTreeMap<&'static str, u64>) -> bool {
        let counted = counters.get(self.counter.as_str()).copied().unwrap_or(0);
        if self.at_least { counted >= self.count } else { counted <= self.count }
    }
}

impl fmt::Display for Expectation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bound = if self.at_least { "least" } else { "most" };
        write!(f, "expect at {bound} {} {}", self.count, self.counter)
    }
}

/// Returns one violation that lists all unmet expectations.
pub(crate) fn check(
    expected: &[Expectation],
    counted: &BTreeMap<&'static str, u64>,
) -> Option<Violation> {
    let number = |name: &str| counted.get(name).copied().unwrap_or(0);
    let missed = expected.iter().filter(|line| !line.is_met(counted));
    let messages: Vec<String> =
        missed.map(|line| format!("`{line}`: {} were counted", number(&line.counter))).collect();
    (!messages.is_empty()).then(|| Violation::of_whole_run(EXPECTED, messages.join("; ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unmet_expectations_are_reported() {
        let read = |line: &str| Expectation::read(&line.split(' ').collect::<Vec<_>>());
        let least = read("at least 3 pods created").expect("the input is valid");
        let most = read("at most 2 elections won").expect("the input is valid");
        assert_eq!(
            (least.to_string(), most.to_string().as_str()),
            ("expect at least 3 pods created".into(), "expect at most 2 elections won")
        );
        let both = [least, most];
        assert!(
            check(&both, &BTreeMap::from([("pods created", 3), ("elections won", 2)])).is_none()
        );
        let missed = check(&both, &BTreeMap::from([("pods created", 2), ("elections won", 3)]))
            .expect("both are missed");
        assert_eq!(
            (missed.invariant.as_str(), missed.found.matches("were counted").count()),
            (EXPECTED, 2),
            "{missed:?}"
        );
        for bad in [
            "at least many pods created",
            "at least 3 wonders",
            "3 pods created",
            "at best 3 pods created",
            "at least 3",
        ] {
            assert!(read(bad).is_err(), "{bad}");
        }
    }
}
