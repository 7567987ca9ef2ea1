//! Reduces a failing scenario. Tries fewer faults, rare branches, reseeds and clients, a shorter
//! fault phase, fewer nodes and simpler settings, in that order. Keeps a reduction only if the same
//! invariant still fails. At last it tries the result without each remaining fault and rare branch,
//! to learn which are necessary.
//!
//! Any change of a scenario changes the order of all later events, so a smaller scenario can miss
//! the bug by chance. Each candidate therefore gets several seeds, and the result may have another
//! seed than the original. The best scenario so far has always failed in a real run, so the search
//! can stop at any time. Its result is small, but need not be the smallest.
use super::scenario::expectations::EXPECTED;
use super::scenario::file::ScenarioFile;
use super::scenario::{ClientGroup, Scenario, SessionKind};
use crate::world::marks;

/// The number of seeds to try for each candidate, because removing a fault changes everything after
/// it.
pub(crate) const SEEDS_PER_CANDIDATE: u64 = 6;
/// The reductions stop after this number of runs.
const RUNS_MAX: u32 = 120;
/// The further runs for the test of necessity. They suffice for ten faults.
const NECESSITY_RUNS_MAX: u32 = 60;
/// The shortest fault phase to try, in milliseconds.
const SPAN_MIN: u64 = 1_000;

/// The smallest failing scenario that was found.
pub struct Minimal {
    pub scenario: Scenario,
    /// One line that describes the reduction.
    pub summary: String,
    pub causes: Vec<Cause>,
}

/// A fault or a rare branch that remains in the smallest scenario.
#[derive(Clone, Debug, serde::Serialize)]
pub struct Cause {
    /// Its line in the scenario file.
    pub line: String,
    pub description: String,
    /// The smallest scenario without this line has kept the invariant, with each seed of a
    /// candidate. `false` if the search had no runs left to try that.
    pub is_necessary: bool,
}

/// Reduces `scenario`. `breaks` runs a candidate and returns the names of the violated invariants.
pub fn minimize(
    scenario: &Scenario,
    invariant: &str,
    breaks: &dyn Fn(&Scenario) -> Vec<String>,
    progress: &dyn Fn(&str, &Scenario),
) -> Minimal {
    let mut search = Search {
        best: scenario.clone(),
        invariant,
        breaks,
        progress,
        runs: 0,
        runs_max: RUNS_MAX,
        passed: Vec::new(),
    };
    search.faults();
    search.rare_branches();
    search.reseeds();
    // With fewer clients or less time, an `expect` line would fail for that reason alone.
    if invariant != EXPECTED {
        search.clients();
        search.span();
        search.nodes();
    }
    search.simplify();
    let causes = search.test_necessity();
    let summary =
        format!("{} after {} runs", describe_reduction(scenario, &search.best), search.runs);
    Minimal { summary, causes, scenario: search.best }
}

fn clients(scenario: &Scenario) -> u16 {
    scenario.client_groups.iter().map(|group| group.count).sum()
}

fn describe_reduction(from: &Scenario, to: &Scenario) -> String {
    let still =
        |what: &'static str, before: bool, after: bool| if before && !after { what } else { "" };
    let crashes =
        |scenario: &Scenario| scenario.failure_rates != scenario.failure_rates.without_failures();
    let wrong = |scenario: &Scenario| scenario.clocks.iter().any(|clock| *clock != (0, 0));
    let quic = |scenario: &Scenario| scenario.sessions == SessionKind::Quic;
    let simplify = [
        still(", no rare branches", !from.rare_branches.is_empty(), !to.rare_branches.is_empty()),
        still(", no reseeds", !from.reseeds.is_empty(), !to.reseeds.is_empty()),
        still(", no runtime failures", crashes(from), crashes(to)),
        still(", exact clocks", wrong(from), wrong(to)),
        still(", simulated sessions", quic(from), quic(to)),
        still(", unlimited retention", from.keep_bytes.is_some(), to.keep_bytes.is_some()),
    ];
    let simplify = simplify.concat();
    format!(
        "faults {} -> {}, clients {} -> {}, fault phase {} -> {} ms, nodes {} -> {}{simplify}",
        from.plan.len(),
        to.plan.len(),
        clients(from),
        clients(to),
        from.size.fault_phase_millis,
        to.size.fault_phase_millis,
        from.size.nodes,
        to.size.nodes
    )
}

struct Search<'a> {
    best: Scenario,
    invariant: &'a str,
    breaks: &'a dyn Fn(&Scenario) -> Vec<String>,
    progress: &'a dyn Fn(&str, &Scenario),
    runs: u32,
    runs_max: u32,
    /// The candidates that have kept the invariant with all their seeds.
    passed: Vec<Scenario>,
}

impl Search<'_> {
    /// Runs the candidate under a few seeds, and keeps it if the invariant still fails.
    fn attempt(&mut self, candidate: &Scenario) -> bool {
        if *candidate == self.best || self.passed.contains(candidate) {
            return false;
        }
        // An impossible scenario could fail for that reason, and its file would be refused.
        if ScenarioFile::read(&candidate.to_string()).and_then(ScenarioFile::validate).is_err() {
            return false;
        }
        for roll in 0..SEEDS_PER_CANDIDATE {
            if self.runs >= self.runs_max {
                return false;
            }
            self.runs += 1;
            let candidate = Scenario {
                seed: self.best.seed.wrapping_add(roll * 1_000_003),
                ..candidate.clone()
            };
            if (self.breaks)(&candidate).iter().any(|broken| broken == self.invariant) {
                let summary = format!(
                    "run {}: still fails: {}",
                    self.runs,
                    describe_reduction(&self.best, &candidate)
                );
                (self.progress)(&summary, &candidate);
                self.best = candidate;
                return true;
            }
        }
        self.passed.push(candidate.clone());
        false
    }

    /// Tries the best scenario without each of its causes. If one can go, the earlier trials say
    /// nothing about the new scenario, so all are repeated.
    fn test_necessity(&mut self) -> Vec<Cause> {
        self.runs_max += NECESSITY_RUNS_MAX;
        loop {
            let removals = self.removals();
            if !removals.iter().any(|(_, without)| self.attempt(without)) {
                return self.removals().into_iter().map(|(cause, _)| cause).collect();
            }
        }
    }

    /// Returns each fault and rare branch of the best scenario, with the scenario that lacks it.
    fn removals(&self) -> Vec<(Cause, Scenario)> {
        let mut removals = Vec::new();
        let mut add = |line, description, without| {
            let is_necessary = self.passed.contains(&without);
            removals.push((Cause { line, description, is_necessary }, without));
        };
        for (position, step) in self.best.plan.iter().enumerate() {
            let mut without = self.best.clone();
            without.plan.remove(position);
            add(step.to_string(), step.description(), without);
        }
        for mark in marks::all() {
            let Some(chance) = self.best.rare_branches.get(mark.name) else { continue };
            let mut without = self.best.clone();
            without.rare_branches.remove(mark.name);
            let description = format!("{} takes this branch {chance} of 1,000 times", mark.file);
            add(format!("rare-branch {} {chance}", mark.name), description, without);
        }
        removals
    }

    /// Removes as many faults as possible.
    fn faults(&mut self) {
        delta_debug(self.best.plan.clone(), &mut |plan| {
            let candidate = Scenario { plan: plan.to_vec(), ..self.best.clone() };
            self.attempt(&candidate)
        });
    }

    /// Removes as many rare branches as possible.
    fn rare_branches(&mut self) {
        delta_debug(Vec::from_iter(self.best.rare_branches.clone()), &mut |kept| {
            let rare_branches = kept.iter().cloned().collect();
            self.attempt(&Scenario { rare_branches, ..self.best.clone() })
        });
    }

    /// Removes as many changes of the random numbers as possible.
    fn reseeds(&mut self) {
        delta_debug(Vec::from_iter(self.best.reseeds.clone()), &mut |kept| {
            let reseeds = kept.iter().copied().collect();
            self.attempt(&Scenario { reseeds, ..self.best.clone() })
        });
    }

    /// Removes as many clients as possible. The groups are split, so that single clients can go.
    fn clients(&mut self) {
        let split = |group: &ClientGroup| {
            vec![ClientGroup { count: 1, ..group.clone() }; usize::from(group.count)]
        };
        let all: Vec<ClientGroup> = self.best.client_groups.iter().flat_map(split).collect();
        delta_debug(all, &mut |client_groups| {
            let candidate = Scenario { client_groups: client_groups.to_vec(), ..self.best.clone() };
            self.attempt(&candidate)
        });
    }

    /// Halves the fault phase while the run still fails, and every fault still begins within it.
    fn span(&mut self) {
        loop {
            let mut candidate = self.best.clone();
            candidate.size.fault_phase_millis /= 2;
            let last = candidate.plan.iter().map(|step| step.at).max().unwrap_or(0);
            let short = candidate.size.fault_phase_millis < SPAN_MIN.max(last);
            if short || !self.attempt(&candidate) {
                return;
            }
        }
    }

    /// Finds the fewest nodes with which the run still fails, and every fault still has its target.
    fn nodes(&mut self) {
        // The nodes of a backup are fixed by its log.
        if self.best.from.is_some() {
            return;
        }
        for nodes in 1..self.best.size.nodes {
            let mut candidate = self.best.clone();
            let members = usize::from(candidate.size.members);
            candidate.size.nodes = nodes;
            candidate.clocks.truncate(members + usize::from(nodes));
            // All pods must still fit, or the cluster would not converge for that reason alone.
            let millicores = self.best.pod_millicores * u64::from(nodes);
            candidate.pod_millicores = (millicores / u64::from(self.best.size.nodes)).max(1);
            if self.attempt(&candidate) {
                return;
            }
        }
    }

    /// Switches off one complication after the other: failures of the runtime, wrong clocks, QUIC,
    /// and short retention.
    fn simplify(&mut self) {
        let mut reliable = self.best.clone();
        reliable.failure_rates = reliable.failure_rates.without_failures();
        self.attempt(&reliable);
        let mut exact = self.best.clone();
        exact.clocks.fill((0, 0));
        self.attempt(&exact);
        let simulated = Scenario { sessions: SessionKind::Simulated, ..self.best.clone() };
        self.attempt(&simulated);
        let all = Scenario { keep_bytes: None, ..self.best.clone() };
        self.attempt(&all);
    }
}

/// Returns a small subset of `all` that still fails, by delta debugging (Zeller and Hildebrandt,
/// "Simplifying and isolating failure-inducing input").
fn delta_debug<T: Clone>(all: Vec<T>, fails: &mut dyn FnMut(&[T]) -> bool) -> Vec<T> {
    if all.is_empty() || fails(&[]) {
        return Vec::new();
    }
    let mut best = all;
    let mut parts = 2;

    // Cut the list into parts, and try it without each of them. If every part is needed, cut finer.
    while best.len() > 1 {
        let size = best.len().div_ceil(parts);
        let without = |part: usize| without_range(&best, part * size..(part + 1) * size);
        let found = (0..best.len().div_ceil(size)).map(without).find(|less| fails(less));
        match found {
            Some(less) => {
                best = less;
                parts = (parts - 1).max(2);
            }
            None if size == 1 => break,
            None => parts = (parts * 2).min(best.len()),
        }
    }
    best
}

/// Returns the items whose positions are outside `cut`.
fn without_range<T: Clone>(items: &[T], cut: std::ops::Range<usize>) -> Vec<T> {
    let kept = items.iter().enumerate().filter(|(at, _)| !cut.contains(at));
    kept.map(|(_, item)| item.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::size::Size;

    #[test]
    fn one_fault_and_one_client_remain() {
        let mut scenario =
            Scenario::draw(7, Size { fault_phase_millis: 60_000, ..Size::default() });
        scenario.client_groups = vec![
            ClientGroup { workload: "rollouts".into(), count: 3 },
            ClientGroup { workload: "leases".into(), count: 2 },
        ];
        let line = |at: u64, rest: &str| {
            crate::faults::PlannedFault::read(&format!("at {at}s for 1s {rest}"))
        };
        let kinds =
            ["stop m1", "cut m1 m2", "power-loss", "packet-loss 50", "pause n2", "crash m3"];
        scenario.plan = (0..6).filter_map(|at| line(at as u64, kinds[at]).ok()).collect();
        let breaks = |scenario: &Scenario| {
            let lossy = scenario.plan.iter().any(|step| step.fault.name == "power-loss");
            let led = scenario.client_groups.iter().any(|group| group.workload == "leases");
            if lossy && led { vec!["no_lost_update".to_owned()] } else { Vec::new() }
        };
        let minimal = minimize(&scenario, "no_lost_update", &breaks, &|_, _| ());
        let Scenario { plan, client_groups, size, .. } = &minimal.scenario;
        assert_eq!(
            (plan.len(), clients(&minimal.scenario), size.nodes),
            (1, 1, 1),
            "{}",
            minimal.summary
        );
        assert_eq!(client_groups[0].workload, "leases");
        assert_eq!(minimal.scenario.pod_millicores, scenario.pod_millicores / 3);
        assert!(size.fault_phase_millis < 5_000, "{}", minimal.summary);
    }

    #[test]
    fn needless_rare_branches_and_reseeds_are_removed() {
        let names = marks::branch_names();
        let mut scenario = Scenario::draw(4, Size { nodes: 0, ..Size::default() });
        scenario.rare_branches = names[..2].iter().map(|name| ((*name).to_owned(), 100)).collect();
        scenario.reseeds = [(500, 1)].into();
        let breaks = |candidate: &Scenario| {
            Vec::from_iter(candidate.rare_branches.get(names[1]).map(|_| "durability".to_owned()))
        };
        let minimal = minimize(&scenario, "durability", &breaks, &|_, _| ());
        let [cause] = minimal.causes.as_slice() else { panic!("{:?}", minimal.causes) };
        assert_eq!(cause.line, format!("rare-branch {} 100", names[1]));
        assert!(cause.is_necessary && minimal.scenario.reseeds.is_empty());
    }

    #[test]
    fn a_fault_whose_removal_was_not_tried_is_not_called_necessary() {
        let lines = (0..32).map(|at| format!("at {at}ms for 1ms stop m1"));
        let file = ScenarioFile::read(&lines.collect::<Vec<_>>().join("\n")).expect("it is valid");
        let scenario = Scenario::drawn(4, &file);
        let minimal = minimize(&scenario, "durability", &|_| Vec::new(), &|_, _| ());
        let necessary = minimal.causes.iter().filter(|cause| cause.is_necessary).count();
        assert_eq!((necessary, minimal.causes.len()), (10, 32));
    }

    #[test]
    fn two_of_twenty_faults_remain() {
        let stop = |at| {
            crate::faults::PlannedFault::read(&format!("at {at}ms for 1ms stop m1"))
                .expect("the line is valid")
        };
        let mut scenario = Scenario::draw(4, Size { nodes: 0, ..Size::default() });
        scenario.plan = (0..20).map(stop).collect();
        let breaks = |scenario: &Scenario| {
            let has = |at| scenario.plan.iter().any(|step| step.at == at);
            // The failure needs both faults and an even seed.
            vec![
                if has(3) && has(17) && scenario.seed.is_multiple_of(2) {
                    "durability"
                } else {
                    "availability"
                }
                .to_owned(),
            ]
        };
        let minimal = minimize(&scenario, "durability", &breaks, &|_, _| ());
        assert_eq!(minimal.scenario.plan.iter().map(|step| step.at).collect::<Vec<_>>(), [3, 17]);
    }
}
