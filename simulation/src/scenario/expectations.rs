//! The `expect` lines of a scenario file: bounds on the coverage counters. For example, a scenario
//! about drains tests nothing unless evictions occur.
use crate::evidence::log::Violation;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// The invariant name under which unmet expectations are reported.
pub(crate) const EXPECTED: &str = "expected";

/// A line of a scenario: `expect at least 20 pods made`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expectation {
    /// Whether `count` is a lower bound. Otherwise it is an upper bound.
    pub least: bool,
    pub count: u64,
    pub what: String,
}

/// The counters that an `expect` line can name.
pub const COUNTED: [&str; 31] = [
    "revisions",
    "answered",
    "unanswered",
    "pods made",
    "namespaces ended",
    "deployments ended",
    "jobs complete",
    "jobs failed",
    "jobs suspended",
    "kinds defined",
    "volumes reused",
    "volumes deleted",
    "containers ended",
    "evictions granted",
    "lease changes",
    "scales written",
    "watches resumed",
    "starts",
    "terms led",
    "faults begun",
    "virtual seconds",
    "seconds to rest",
    "objects applied",
    "applies refused",
    "dry runs",
    "tokens used",
    "requests forbidden",
    "log calls",
    "log watches resumed",
    "pods preempted",
    "groups bound",
];

impl Expectation {
    /// Parses the words after `expect`.
    ///
    /// # Errors
    /// If the syntax is wrong or the counter is unknown.
    pub(crate) fn read(words: &[&str]) -> Result<Self, String> {
        let form =
            || format!("say `expect at least|at most NUMBER WHAT`, of {}", COUNTED.join(", "));
        let ["at", bound @ ("least" | "most"), count, what @ ..] = words else {
            return Err(form());
        };
        let what = what.join(" ");
        if !COUNTED.contains(&what.as_str()) {
            return Err(format!("`{what}` is not counted: {}", form()));
        }
        Ok(Self { least: *bound == "least", count: count.parse().map_err(|_| form())?, what })
    }

    fn met(&self, counted: u64) -> bool {
        if self.least { counted >= self.count } else { counted <= self.count }
    }
}

impl fmt::Display for Expectation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bound = if self.least { "least" } else { "most" };
        write!(f, "expect at {bound} {} {}", self.count, self.what)
    }
}

/// Returns one violation that lists all unmet expectations.
pub(crate) fn check(
    expected: &[Expectation],
    counted: &BTreeMap<&'static str, u64>,
) -> Option<Violation> {
    let number = |what: &str| counted.get(what).copied().unwrap_or(0);
    let missed = expected.iter().filter(|one| !one.met(number(&one.what)));
    let messages: Vec<String> =
        missed.map(|one| format!("`{one}`: {} were counted", number(&one.what))).collect();
    (!messages.is_empty()).then(|| Violation::new(EXPECTED, messages.join("; ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unmet_expectations_are_reported() {
        let read = |line: &str| Expectation::read(&line.split(' ').collect::<Vec<_>>());
        let least = read("at least 3 pods made").expect("the input is valid");
        let most = read("at most 2 terms led").expect("the input is valid");
        assert_eq!(
            (least.to_string(), most.to_string().as_str()),
            ("expect at least 3 pods made".into(), "expect at most 2 terms led")
        );
        let both = [least, most];
        assert!(check(&both, &BTreeMap::from([("pods made", 3), ("terms led", 2)])).is_none());
        let missed = check(&both, &BTreeMap::from([("pods made", 2), ("terms led", 3)]))
            .expect("both are missed");
        assert_eq!(
            (missed.invariant.as_str(), missed.found.matches("were counted").count()),
            (EXPECTED, 2),
            "{missed:?}"
        );
        for bad in [
            "at least many pods made",
            "at least 3 wonders",
            "3 pods made",
            "at best 3 pods made",
            "at least 3",
        ] {
            assert!(read(bad).is_err(), "{bad}");
        }
    }
}
