//! The scenarios that a search keeps, and its choice of the next one to vary.
//!
//! The search counts how often it has tried each feature since the program started. It chooses the
//! scenario that promises the most seldom tried features for its cost. So with a new build it first
//! goes through all features as cheaply as it can, and later dwells on the rare ones.
//!
//! Variations of one scenario are a *family*, and the families take turns. The search never sees
//! whether a run has reached the code of an injected bug.
use super::coverage::{Coverage, Reached};
use crate::scenario::Scenario;
use std::collections::{BTreeMap, BTreeSet};

/// The weight of an outcome against that of a mark. Many outcomes come from the same code.
const OUTCOME_WEIGHT: f64 = 0.25;
/// So many untried pairs double the promise of a scenario, and more add nothing. There are always
/// untried pairs, so without a limit they would crowd out the marks of quiet runs.
const PAIRS_MAX: f64 = 50.0;
/// A run that reaches a feature several times is more likely to show a mistake there. Beyond this
/// number, more visits make no difference.
const VISITS_MAX: u64 = 16;
/// This is added to the cost of each run, so that the noise of tiny costs decides nothing.
const OVERHEAD_MILLIS: u64 = 400;
/// A run is kept while fewer kept runs than this have reached one of its features. A mistake at a
/// mark does harm only in some of the runs that reach it, so one of them is not enough to replay.
const KEPT_PER_FEATURE: u32 = 8;
/// The replays end when they have tried each single feature so often, or as often as they can.
const REPLAYS_MAX: f64 = 24.0;

/// What the search knows about one feature.
#[derive(Clone, Default)]
struct FeatureRecord {
    /// How often the runs of this process have reached it, or were meant to.
    tries: f64,
    /// The same for replays alone. A variation often misses what it was meant to reach.
    replays: f64,
    /// The most visits for each CPU millisecond among the kept scenarios; 0 if none reaches it.
    best_rate: f64,
    /// The most visits of a kept scenario.
    most_visits: f64,
    /// The number of kept scenarios that reach it.
    kept: u32,
}

/// A feature of a kept scenario that is not a pair.
struct SingleFeature {
    number: usize,
    weight: f64,
    /// How often the run has reached it, up to `VISITS_MAX`.
    visits: f64,
}

impl SingleFeature {
    /// The number of tries that the run counts as. The visits of one run resemble each other.
    fn tries(&self) -> f64 {
        self.visits.sqrt()
    }
}

/// A kept scenario.
struct KeptScenario {
    scenario: Scenario,
    coverage: Coverage,
    /// The features of `coverage.reached`, in that order, and then its outcomes.
    singles: Vec<SingleFeature>,
    /// The numbers of its pairs.
    pairs: Vec<usize>,
}

/// A scenario to run or to vary.
#[derive(Clone)]
pub(super) struct Descendant {
    pub(super) scenario: Scenario,
    /// See [`Coverage::family`].
    pub(super) family: u64,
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
    /// A replay can add a scenario a second time, with what it reaches in the new code.
    kept: Vec<KeptScenario>,
    /// The seed and the text of each different scenario in `kept`.
    different: BTreeSet<(u64, String)>,
    /// The positions of the scenarios from earlier searches that may still be replayed.
    unreplayed: Vec<usize>,
    /// How often a scenario of each family was chosen.
    family_turns: BTreeMap<u64, u32>,
    /// The records, by the number of their feature.
    features: Vec<FeatureRecord>,
    single_numbers: BTreeMap<String, usize>,
    pair_numbers: BTreeMap<(usize, usize), usize>,
}

impl Corpus {
    /// The number of different kept scenarios.
    pub(super) fn len(&self) -> usize {
        self.different.len()
    }

    /// The number of different pairs that they reach.
    pub(super) fn pairs(&self) -> usize {
        self.pair_numbers.len()
    }

    /// Adds a scenario that an earlier search has kept.
    pub(super) fn restore(&mut self, scenario: Scenario, coverage: Coverage) {
        let candidate = self.number_features(scenario, coverage);
        self.unreplayed.push(self.kept.len());
        self.keep(candidate);
    }

    /// Counts a run. Keeps its scenario if it has reached a new feature or a seldom one, or reaches
    /// one twice as often as any other, in all or for its cost. That makes rare states cheap, step
    /// by step.
    pub(super) fn offer(&mut self, scenario: Scenario, coverage: Coverage) -> Gain {
        let known = self.features.len();
        let candidate = self.number_features(scenario, coverage);
        candidate.count_try(&mut self.features);

        let new_features = (self.features.len() - known) as u64;
        let adds_to = |single: &SingleFeature| {
            let record = &self.features[single.number];
            record.kept < KEPT_PER_FEATURE
                || single.visits >= 2.0 * record.most_visits
                || single.visits / candidate.cost() > 2.0 * record.best_rate
        };
        let is_kept = new_features > 0 || candidate.singles.iter().any(adds_to);
        if is_kept {
            self.keep(candidate);
        }
        Gain { new_features, is_kept }
    }

    /// Returns the most promising scenario, and the least tried of what it has reached. All its
    /// features count as tried, so that one which no longer reaches them is not chosen for ever.
    pub(super) fn choose(&mut self) -> Option<(Descendant, Reached)> {
        let best = self.most_promising(0..self.kept.len(), |number| self.features[number].tries)?;
        let chosen = &self.kept[best];
        *self.family_turns.entry(chosen.coverage.family).or_default() += 1;

        // Of equally rare marks the last is taken, so that a replay up to it passes the others.
        let reached = chosen.coverage.reached.iter().zip(&chosen.singles);
        let rarest = reached.min_by_key(|(one, single)| {
            let tries = self.features[single.number].tries as u64;
            (one.process == 0, tries, std::cmp::Reverse(one.millis))
        });
        chosen.count_try(&mut self.features);
        Some((chosen.descendant(), rarest.map(|(one, _)| one.clone()).unwrap_or_default()))
    }

    /// Returns the scenario of an earlier search that adds most to the replays so far, or `None` if
    /// none adds enough.
    pub(super) fn choose_replay(&mut self) -> Option<Descendant> {
        let replays = |number: usize| self.features[number].replays;
        self.unreplayed.retain(|position| {
            self.kept[*position].singles.iter().any(|single| replays(single.number) < REPLAYS_MAX)
        });
        let best = self.most_promising(self.unreplayed.iter().copied(), replays)?;
        self.unreplayed.retain(|position| *position != best);

        let chosen = &self.kept[best];
        for (number, tries) in chosen.tries() {
            self.features[number].replays += tries;
        }
        *self.family_turns.entry(chosen.coverage.family).or_default() += 1;
        Some(chosen.descendant())
    }

    /// Returns whether no scenario of an earlier search waits for its replay.
    pub(super) fn have_replays_ended(&self) -> bool {
        self.unreplayed.is_empty()
    }

    /// Leaves out all further replays.
    pub(super) fn end_replays(&mut self) {
        self.unreplayed.clear();
    }

    /// Returns the position of the most promising of the `candidates`. Relatives share their blind
    /// spots, such as a late reboot that wipes out what a mistake has left. So each turn of a
    /// family lowers the promise of all its scenarios.
    fn most_promising(
        &self,
        candidates: impl Iterator<Item = usize>,
        tries: impl Fn(usize) -> f64,
    ) -> Option<usize> {
        let promises = candidates.map(|position| {
            let kept = &self.kept[position];
            let turns = self.family_turns.get(&kept.coverage.family).copied().unwrap_or(0);
            (position, kept.promise(&tries) / f64::from(turns + 1))
        });
        promises.max_by(|one, other| one.1.total_cmp(&other.1)).map(|(position, _)| position)
    }

    fn keep(&mut self, candidate: KeptScenario) {
        for single in &candidate.singles {
            let record = &mut self.features[single.number];
            record.best_rate = record.best_rate.max(single.visits / candidate.cost());
            record.most_visits = record.most_visits.max(single.visits);
            record.kept += 1;
        }
        self.different.insert((candidate.scenario.seed, candidate.scenario.to_string()));
        self.kept.push(candidate);
    }

    /// Looks up the numbers of a run's features, and gives the next ones to those that are new.
    fn number_features(&mut self, scenario: Scenario, coverage: Coverage) -> KeptScenario {
        let mut next_number = || {
            self.features.push(FeatureRecord::default());
            self.features.len() - 1
        };
        let mut singles = Vec::new();
        let marks = coverage.reached.iter().map(|one| (&one.name, one.times, 1.0));
        let outcomes = coverage.outcomes.iter().map(|(name, times)| (name, *times, OUTCOME_WEIGHT));
        for (name, times, weight) in marks.chain(outcomes) {
            let number = *self.single_numbers.entry(name.clone()).or_insert_with(&mut next_number);
            singles.push(SingleFeature { number, weight, visits: times.min(VISITS_MAX) as f64 });
        }
        let mut pairs = Vec::new();
        for (one, first) in coverage.reached.iter().zip(&singles) {
            for follower in &one.followers {
                let number = self.pair_numbers.entry((first.number, singles[*follower].number));
                pairs.push(*number.or_insert_with(&mut next_number));
            }
        }
        KeptScenario { scenario, coverage, singles, pairs }
    }
}

impl KeptScenario {
    fn descendant(&self) -> Descendant {
        Descendant { scenario: self.scenario.clone(), family: self.coverage.family }
    }

    /// The cost of a run, in CPU milliseconds.
    fn cost(&self) -> f64 {
        self.coverage.cpu_millis.saturating_add(OVERHEAD_MILLIS) as f64
    }

    /// Estimates what a run like this one would add for each CPU millisecond, given the `tries` of
    /// each feature so far. After n tries, a mistake there is taken to be hidden with a chance of 1
    /// in n + 1. So many common features do not outweigh a rare one.
    fn promise(&self, tries: impl Fn(usize) -> f64) -> f64 {
        let hidden = |tries: f64| 1.0 / (tries + 1.0);
        let gain = |single: &SingleFeature| {
            let before = tries(single.number);
            single.weight * (hidden(before) - hidden(before + single.tries()))
        };
        let singles: f64 = self.singles.iter().map(gain).sum();
        let pairs: f64 = self.pairs.iter().map(|number| hidden(tries(*number)).powi(2)).sum();
        singles * (1.0 + (pairs / PAIRS_MAX).min(1.0)) / self.cost()
    }

    /// Returns the number of each feature, with the tries that a run of this scenario counts as.
    fn tries(&self) -> impl Iterator<Item = (usize, f64)> {
        let singles = self.singles.iter().map(|single| (single.number, single.tries()));
        singles.chain(self.pairs.iter().map(|number| (*number, 1.0)))
    }

    fn count_try(&self, features: &mut [FeatureRecord]) {
        for (number, tries) in self.tries() {
            features[number].tries += tries;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::marks::Visit;
    use crate::world::trace::Node;

    /// Makes up a run that has reached these marks in a row.
    fn run(seed: u64, names: &[&'static str], cpu_millis: u64) -> (Scenario, Coverage) {
        let file = crate::ScenarioFile::read("clients 1 jobs\nfaults none").expect("it is valid");
        let scenario = Scenario::drawn(seed, &file);
        let visits: Vec<Visit> =
            names.iter().map(|name| Visit { name, millis: 1, process: Node(1) }).collect();
        let coverage = Coverage::of(&scenario, &visits, cpu_millis);
        (scenario, coverage)
    }

    /// Offers such a run, and returns whether it is kept.
    fn offer(corpus: &mut Corpus, seed: u64, names: &[&'static str], cpu_millis: u64) -> bool {
        let (scenario, coverage) = run(seed, names, cpu_millis);
        corpus.offer(scenario, coverage).is_kept
    }

    #[test]
    fn replays_reach_each_mark_early_and_end_without_repeating_the_whole_corpus() {
        let corpus = &mut Corpus::default();
        for seed in 1..=30 {
            let (scenario, coverage) = run(seed, &[if seed == 7 { "rare" } else { "usual" }], 500);
            corpus.restore(scenario, coverage);
        }
        assert!(offer(corpus, 99, &["of this search"], 500));

        let seeds: Vec<u64> = std::iter::from_fn(|| Some(corpus.choose_replay()?.family)).collect();
        assert!(seeds[..2].contains(&7) && !seeds.contains(&99), "{seeds:?}");
        assert_eq!(seeds.len(), 25, "{seeds:?}");
    }

    #[test]
    fn a_replayed_scenario_is_counted_once() {
        let corpus = &mut Corpus::default();
        let (scenario, coverage) = run(1, &["a"], 500);
        corpus.restore(scenario, coverage);
        assert!(offer(corpus, 1, &["a"], 500));
        assert_eq!(corpus.len(), 1);
    }

    #[test]
    fn a_costlier_stranger_comes_before_the_relatives_of_a_replayed_scenario() {
        let corpus = &mut Corpus::default();
        for (family, cpu_millis) in [(1, 500), (1, 500), (2, 800)] {
            let (scenario, coverage) = run(family, &["a"], cpu_millis);
            corpus.restore(scenario, coverage);
        }
        let order = std::iter::from_fn(|| Some(corpus.choose_replay()?.family));
        assert_eq!(order.collect::<Vec<_>>(), [1, 2, 1]);
    }

    #[test]
    fn a_run_is_kept_for_a_seldom_mark_a_new_pair_or_a_much_lower_cost() {
        let corpus = &mut Corpus::default();
        for _ in 0..KEPT_PER_FEATURE {
            assert!(offer(corpus, 1, &["a", "b"], 5_000));
        }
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
        let (chosen, target) = corpus.choose().expect("the corpus is not empty");
        assert_eq!((chosen.family, &*target.name), (2, "rare"));
        assert!((0..10).any(|_| corpus.choose().is_some_and(|(other, _)| other.family == 1)));
    }
}
