//! The techniques of a search, and the account of what each has cost and found.
use crate::world::marks::MarkCounts;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A way to make the next scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Technique {
    /// Runs a scenario of an earlier search again, because the code may have changed since.
    Replay,
    /// Replays a kept run to a rare mark, and goes on with other random numbers.
    Branch,
    /// Draws a small scenario.
    Small,
    /// Changes the faults, clients or settings of a kept scenario.
    Vary,
    /// Draws an ordinary seed, because some bugs need many workloads at once.
    Ordinary,
}

impl Technique {
    /// All techniques.
    pub const ALL: [Self; 5] =
        [Self::Replay, Self::Branch, Self::Small, Self::Vary, Self::Ordinary];

    /// The name in flags and reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Replay => "replay",
            Self::Branch => "branch",
            Self::Small => "small",
            Self::Vary => "vary",
            Self::Ordinary => "ordinary",
        }
    }

    /// Its share of the CPU time, in percent. The others divide that of `Replay` when it is done.
    pub(super) fn share(self) -> u64 {
        match self {
            Self::Replay => 65,
            Self::Small => 20,
            Self::Vary => 7,
            Self::Branch => 7,
            Self::Ordinary => 1,
        }
    }

    /// The rough cost of one of its runs, in CPU milliseconds.
    pub(super) fn usual_millis(self) -> u64 {
        if self == Self::Ordinary { 8_000 } else { 1_000 }
    }
}

/// What some runs have cost and found.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Effort {
    pub runs: u64,
    pub cpu_millis: u64,
    /// The features that these runs were the first to reach.
    pub new_features: u64,
    pub failures: u64,
    /// How often the code of an injected bug was reached.
    pub bug_reached: u64,
}

impl Effort {
    pub(super) fn add(&mut self, other: &Self) {
        self.runs += other.runs;
        self.cpu_millis += other.cpu_millis;
        self.new_features += other.new_features;
        self.failures += other.failures;
        self.bug_reached += other.bug_reached;
    }
}

/// The account of one or more searches.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Totals {
    /// The effort of each technique, by its name.
    pub techniques: BTreeMap<String, Effort>,
    pub marks: MarkCounts,
}

impl Totals {
    /// Returns the effort of all techniques together.
    #[must_use]
    pub fn sum(&self) -> Effort {
        let mut sum = Effort::default();
        self.techniques.values().for_each(|effort| sum.add(effort));
        sum
    }

    pub(super) fn add(&mut self, other: &Self) {
        for (name, effort) in &other.techniques {
            self.techniques.entry(name.clone()).or_default().add(effort);
        }
        self.marks.add(&other.marks);
    }
}
