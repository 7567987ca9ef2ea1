//! Reduces a failing scenario. Tries fewer faults, fewer clients, a shorter fault phase, fewer
//! nodes and simpler settings, in that order. Keeps a reduction only if the same invariant still
//! fails.
//!
//! Any change of a scenario changes the order of all later events, so a smaller scenario can miss
//! the bug by chance. Each candidate therefore gets several seeds, and the result may have another
//! seed than the original. The best scenario so far has always failed in a real run, so the search
//! can stop at any time. Its result is small, but need not be the smallest.
use super::faults::Process;
use super::scenario::expectations::EXPECTED;
use super::scenario::{ClientGroup, Scenario, SessionKind};

/// The number of seeds to try for each candidate, because removing a fault changes everything after
/// it.
const SEEDS_PER_CANDIDATE: u64 = 6;
/// The search stops after this number of runs.
const RUNS_MAX: u32 = 120;
/// The shortest fault phase to try, in milliseconds.
const SPAN_MIN: u64 = 1_000;

/// The smallest failing scenario that was found.
pub struct Minimal {
    pub scenario: Scenario,
    /// One line that describes the reduction.
    pub summary: String,
}

/// Reduces `scenario`. `breaks` runs a candidate and returns the names of the violated invariants.
pub fn minimize(
    scenario: &Scenario,
    invariant: &str,
    breaks: &dyn Fn(&Scenario) -> Vec<String>,
    progress: &dyn Fn(&str, &Scenario),
) -> Minimal {
    let mut search = Search { best: scenario.clone(), invariant, breaks, progress, runs: 0 };
    search.faults();
    // With fewer clients or less time, an `expect` line would fail for that reason alone.
    if invariant != EXPECTED {
        search.clients();
        search.span();
        search.nodes();
    }
    search.simplify();
    let summary =
        format!("{} after {} runs", describe_reduction(scenario, &search.best), search.runs);
    Minimal { summary, scenario: search.best }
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
}

impl Search<'_> {
    /// Runs the candidate under a few seeds, and keeps it if the invariant still fails.
    fn attempt(&mut self, candidate: &Scenario) -> bool {
        for roll in 0..SEEDS_PER_CANDIDATE {
            if self.runs >= RUNS_MAX {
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
        false
    }

    /// Removes as many faults as possible.
    fn faults(&mut self) {
        delta_debug(self.best.plan.clone(), &mut |plan| {
            let candidate = Scenario { plan: plan.to_vec(), ..self.best.clone() };
            self.attempt(&candidate)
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
            let within = |process: &Process| process.within(candidate.size);
            if candidate.plan.iter().all(|step| step.targets.iter().all(within))
                && self.attempt(&candidate)
            {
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
        assert!(size.fault_phase_millis < 5_000, "{}", minimal.summary);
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
