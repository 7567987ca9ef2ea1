//! Injects a bug, and searches for a seed of its scenario in `injected-bugs.txt` that detects it.
use crate::evidence::violation::Violation;
use crate::run::Capture;
use crate::scenario::Scenario;
use crate::scenario::file::ScenarioFile;
use crate::sweep::in_fresh_thread;
use model::injected_bugs::Bug;

/// The scenario and the seed in which a bug has violated an invariant.
pub struct Detection {
    pub bug: Bug,
    pub seed: u64,
    pub invariant: String,
    settings: ScenarioFile,
}

impl Detection {
    /// Parses the text of `injected-bugs.txt`.
    ///
    /// # Errors
    /// Names the first invalid section.
    pub fn read_all(text: &str) -> Result<Vec<Self>, String> {
        let mut sections = text.split("\nbug ");
        let defaults = sections.next().unwrap_or_default();
        sections.map(|section| Self::read(section, defaults)).collect()
    }

    /// Parses the section of one bug. Its settings follow the `defaults` at the top of the file.
    fn read(section: &str, defaults: &str) -> Result<Self, String> {
        let (heading, lines) = section.split_once('\n').unwrap_or((section, ""));
        let invalid = |error: &str| format!("bug {heading}: {error}");
        let words: Vec<&str> = heading.split(' ').collect();
        let [name, "violates", invariant, "with", "seed", seed] = words[..] else {
            return Err(invalid("say `bug NAME violates INVARIANT with seed N`"));
        };
        let bug = Bug::ALL.iter().find(|bug| bug.name() == name);
        let settings = ScenarioFile::read(&format!("{defaults}\n{lines}"));
        Ok(Self {
            bug: *bug.ok_or_else(|| invalid("there is no such bug"))?,
            seed: seed.parse().map_err(|_| invalid("the seed is not a number"))?,
            invariant: invariant.to_owned(),
            settings: settings.map_err(|error| invalid(&error))?,
        })
    }

    /// Returns the first line of its section.
    #[must_use]
    pub fn heading(&self) -> String {
        format!("bug {} violates {} with seed {}\n", self.bug.name(), self.invariant, self.seed)
    }

    /// Tries `count` seeds from the recorded one on, because a change of the code changes each run.
    /// Returns the first that violates the invariant with the bug.
    ///
    /// # Errors
    /// If there is none, or if it also fails without the bug.
    pub fn repeat(&self, count: u64) -> Result<(u64, Violation), String> {
        let name = self.bug.name();
        let mut others = std::collections::BTreeSet::new();
        for seed in self.seed..self.seed + count {
            for violation in self.run(Some(self.bug), seed) {
                if violation.invariant == self.invariant {
                    return match self.run(None, seed).first() {
                        None => Ok((seed, violation)),
                        Some(other) => Err(format!("seed {seed} fails without {name}: {other}")),
                    };
                }
                others.insert(violation.invariant);
            }
        }
        Err(format!("{name} violates only {others:?} in {count} seeds"))
    }

    fn run(&self, bug: Option<Bug>, seed: u64) -> Vec<Violation> {
        let scenario = Scenario { bug, ..Scenario::drawn(seed, &self.settings) };
        in_fresh_thread(&scenario, Capture::default()).violations
    }
}
