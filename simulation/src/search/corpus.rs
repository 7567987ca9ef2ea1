//! The scenarios that a search keeps, and its choice of the next one to vary.
//!
//! The search counts how often it has tried each feature since the program started. It chooses the
//! scenario that promises the most seldom tried features for its cost. So with a new build it first
//! goes through all features as cheaply as it can, and later dwells on the rare ones.
use super::coverage::{Coverage, Reached};
use crate::scenario::Scenario;
use std::collections::BTreeMap;

/// The weight of a pair against that of a mark. A run has far more pairs than marks.
const PAIR_WEIGHT: f64 = 0.02;
/// A run that reaches a mark several times is more likely to reach it again when it is varied.
/// Beyond this number, more visits make no difference.
const VISITS_MAX: u64 = 8;
/// This is added to the cost of each run, so that the noise of tiny costs decides nothing.
const OVERHEAD_MILLIS: u64 = 200;

/// What the search knows about one feature.
#[derive(Clone, Default)]
struct FeatureRecord {
    /// The number of runs of this process that have reached it, or were meant to.
    tries: u64,
    /// The most visits for each CPU millisecond among the kept scenarios; 0 if none reaches it.
    best_rate: f64,
}

/// A kept scenario.
struct KeptScenario {
    scenario: Scenario,
    coverage: Coverage,
    /// The numbers of the features of `coverage.reached`, in that order.
    singles: Vec<usize>,
    /// The numbers of its pairs.
    pairs: Vec<usize>,
}

/// What a run has added to the corpus.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Gain {
    pub(super) new_features: u64,
    pub(super) is_kept: bool,
}

/// The kept scenarios, and the features that they reach.
#[derive(Default)]
pub(super) struct Corpus {
    kept: Vec<KeptScenario>,
    /// The records, by the number of their feature.
    features: Vec<FeatureRecord>,
    single_numbers: BTreeMap<String, usize>,
    pair_numbers: BTreeMap<(usize, usize), usize>,
}

impl Corpus {
    /// The number of kept scenarios.
    pub(super) fn len(&self) -> usize {
        self.kept.len()
    }

    /// The number of different pairs that they reach.
    pub(super) fn pairs(&self) -> usize {
        self.pair_numbers.len()
    }

    /// Adds a scenario that an earlier search has kept.
    pub(super) fn restore(&mut self, scenario: Scenario, coverage: Coverage) {
        let candidate = self.number_features(scenario, coverage);
        self.keep(candidate);
    }

    /// Counts a run. Keeps its scenario if it has reached a new feature, or reaches a mark twice as
    /// often for its cost as any other. The second rule makes rare states cheap, step by step.
    pub(super) fn offer(&mut self, scenario: Scenario, coverage: Coverage) -> Gain {
        let known = self.features.len();
        let candidate = self.number_features(scenario, coverage);
        candidate.count_try(&mut self.features);

        let new_features = (self.features.len() - known) as u64;
        let is_kept = new_features > 0
            || candidate.rates().any(|(number, rate)| rate > 2.0 * self.features[number].best_rate);
        if is_kept {
            self.keep(candidate);
        }
        Gain { new_features, is_kept }
    }

    /// Returns the most promising scenario, and the least tried of what it has reached. All its
    /// features count as tried, so that one which no longer reaches them is not chosen for ever.
    pub(super) fn choose(&mut self) -> Option<(Scenario, Reached)> {
        let promises = self.kept.iter().map(|kept| (kept.promise(&self.features), kept));
        let (_, chosen) = promises.max_by(|one, other| one.0.total_cmp(&other.0))?;
        // Of equally rare marks the last is taken, so that a replay up to it passes the others.
        let reached = chosen.coverage.reached.iter().zip(&chosen.singles);
        let rarest = reached.min_by_key(|(one, number)| {
            (one.process == 0, self.features[**number].tries, std::cmp::Reverse(one.millis))
        });
        chosen.count_try(&mut self.features);
        Some((chosen.scenario.clone(), rarest.map(|(one, _)| one.clone()).unwrap_or_default()))
    }

    fn keep(&mut self, candidate: KeptScenario) {
        for (number, rate) in candidate.rates() {
            let record = &mut self.features[number];
            record.best_rate = record.best_rate.max(rate);
        }
        self.kept.push(candidate);
    }

    /// Looks up the numbers of a run's features, and gives the next ones to those that are new.
    fn number_features(&mut self, scenario: Scenario, coverage: Coverage) -> KeptScenario {
        let mut next_number = || {
            self.features.push(FeatureRecord::default());
            self.features.len() - 1
        };
        let mut singles = Vec::new();
        for one in &coverage.reached {
            let number = self.single_numbers.entry(one.name.clone());
            singles.push(*number.or_insert_with(&mut next_number));
        }
        let mut pairs = Vec::new();
        for (one, first) in coverage.reached.iter().zip(&singles) {
            for follower in &one.followers {
                let number = self.pair_numbers.entry((*first, singles[*follower]));
                pairs.push(*number.or_insert_with(&mut next_number));
            }
        }
        KeptScenario { scenario, coverage, singles, pairs }
    }
}

impl KeptScenario {
    /// The cost of a run, in CPU milliseconds.
    fn cost(&self) -> f64 {
        self.coverage.cpu_millis.saturating_add(OVERHEAD_MILLIS) as f64
    }

    /// Returns the number of each single feature, with its visits for each CPU millisecond.
    fn rates(&self) -> impl Iterator<Item = (usize, f64)> {
        let visits = self.coverage.reached.iter().map(|one| one.times.min(VISITS_MAX) as f64);
        self.singles.iter().copied().zip(visits.map(|visits| visits / self.cost()))
    }

    /// Estimates what a run like this one would add for each CPU millisecond. A feature's worth
    /// falls with the square of its tries, so that many common ones do not outweigh a rare one.
    fn promise(&self, features: &[FeatureRecord]) -> f64 {
        let worth = |number: &usize| (features[*number].tries as f64 + 1.0).powi(-2);
        let singles: f64 = self.singles.iter().map(worth).sum();
        let pairs: f64 = self.pairs.iter().map(worth).sum();
        (singles + PAIR_WEIGHT * pairs) / self.cost()
    }

    fn count_try(&self, features: &mut [FeatureRecord]) {
        for number in self.singles.iter().chain(&self.pairs) {
            features[*number].tries += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::marks::Visit;
    use crate::world::trace::Node;

    /// Offers a run that has reached these marks in a row, and returns whether it is kept.
    fn offer(corpus: &mut Corpus, seed: u64, names: &[&'static str], cpu_millis: u64) -> bool {
        let file = crate::ScenarioFile::read("clients 1 jobs\nfaults none").expect("it is valid");
        let scenario = Scenario::drawn(seed, &file);
        let visits: Vec<Visit> =
            names.iter().map(|name| Visit { name, millis: 1, process: Node(1) }).collect();
        let coverage = Coverage::of(&scenario, &visits, cpu_millis);
        corpus.offer(scenario, coverage).is_kept
    }

    #[test]
    fn a_run_is_kept_for_a_new_mark_a_new_pair_or_a_much_lower_cost() {
        let corpus = &mut Corpus::default();
        assert!(offer(corpus, 1, &["a", "b"], 5_000));
        assert!(!offer(corpus, 2, &["a", "b"], 4_000));
        assert!(offer(corpus, 3, &["b", "a"], 5_000));
        assert!(offer(corpus, 4, &["c"], 5_000));
        assert!(offer(corpus, 5, &["a"], 1_000));
    }

    #[test]
    fn the_scenario_with_the_rare_mark_is_chosen_first_but_not_always() {
        let corpus = &mut Corpus::default();
        for _ in 0..5 {
            offer(corpus, 1, &["common"], 500);
        }
        offer(corpus, 2, &["rare"], 1_000);
        let (scenario, target) = corpus.choose().expect("the corpus is not empty");
        assert_eq!((scenario.seed, &*target.name), (2, "rare"));
        assert!((0..10).any(|_| corpus.choose().is_some_and(|(other, _)| other.seed == 1)));
    }
}
