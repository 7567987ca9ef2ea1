//! What a run has reached, in the form that the corpus stores and the search compares.
//!
//! A *feature* is a mark, a kind of fault, a workload, or a pair of marks or faults of which the
//! second came shortly after the first. Bugs hide where two rare things overlap, which two marks in
//! one run would not show, since they may be a minute apart.
//!
//! A mark *at the end* is another feature. No fault begins after it, and the clients have almost
//! finished. So nothing covers up what a mistake there has left, before convergence is checked.
//!
//! An *outcome* is a feature too: a kind of answer, of write or of Event. Outcomes tell runs apart
//! also in code that nobody has marked. A run with only one kind of fault has that as an outcome,
//! because there no other fault covers up a mistake in the handling of that kind.
use crate::evidence::Evidence;
use crate::evidence::api_calls::{PathTarget, parse_path};
use crate::faults::{PlannedFault, Process};
use crate::scenario::Scenario;
use crate::workloads::AUDIT_PARAMETER;
use crate::world::marks::Visit;
use api::unstructured::text;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use store::time_jumps::{self, TimeJumps};

/// Two marks are a pair if the second follows within so many virtual milliseconds.
const PAIR_MILLIS: u64 = 200;
/// A fault that lasts this long outlasts the timeouts of requests and sessions.
pub(super) const LONG_FAULT_MILLIS: u64 = 15_000;
/// A fault that lasts this long outlasts the default tolerations of pods.
const OUTAGE_MILLIS: u64 = 300_000;

/// The features of one run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Coverage {
    /// The CPU time of the run.
    pub(super) cpu_millis: u64,
    /// The seed of the scenario from which this one descends through variations, or its own.
    #[serde(default)]
    pub(super) family: u64,
    pub(super) reached: Vec<Reached>,
    /// How often the run has had each outcome.
    #[serde(default)]
    pub(super) outcomes: BTreeMap<String, u64>,
}

/// A mark, a kind of fault or a workload of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Reached {
    pub(super) name: String,
    pub(super) times: u64,
    /// The moment of the first visit, in milliseconds since the beginning of the fault phase.
    pub(super) millis: u64,
    /// The number of the process that made this visit, or 0 for a fault or a workload.
    pub(super) process: u16,
    /// The second halves of its pairs, as positions in [`Coverage::reached`].
    pub(super) followers: BTreeSet<usize>,
}

impl Coverage {
    /// Collects the features of a run of `scenario`.
    pub(super) fn of(scenario: &Scenario, visits: &[Visit], cpu_millis: u64) -> Self {
        let marks = visits.iter().map(|one| (one.millis, one.name.to_owned(), one.process.0));
        let faults = scenario.plan.iter().map(|step| (step.at, feature_of(step), 0));
        let mut timeline: Vec<(u64, String, u16)> = marks.chain(faults).collect();
        timeline.sort_by_key(|(millis, ..)| *millis);

        let mut reached: Vec<Reached> = Vec::new();
        // This has the last moment of each position in `reached`, as long as it can begin a pair.
        let mut recent: BTreeMap<usize, u64> = BTreeMap::new();
        for (millis, name, process) in timeline {
            let position = reached.iter().position(|one| one.name == name).unwrap_or_else(|| {
                reached.push(Reached { name, millis, process, ..Reached::default() });
                reached.len() - 1
            });
            reached[position].times += 1;
            recent.retain(|earlier, last| *earlier != position && millis - *last <= PAIR_MILLIS);
            for earlier in recent.keys() {
                reached[*earlier].followers.insert(position);
            }
            recent.insert(position, millis);
        }

        let last_actions = scenario.size.fault_phase_millis.saturating_sub(scenario.pause);
        let end = scenario.plan.iter().map(|step| step.at).fold(last_actions, u64::max);
        let late = visits.iter().filter(|visit| visit.millis >= end);
        let last_visits: BTreeMap<&str, &Visit> = late.map(|visit| (visit.name, visit)).collect();
        reached.extend(last_visits.into_values().map(|visit| Reached {
            name: format!("{} at the end", visit.name),
            times: 1,
            millis: visit.millis,
            process: visit.process.0,
            followers: BTreeSet::new(),
        }));

        for group in &scenario.client_groups {
            let name = format!("workload {}", group.workload);
            reached.push(Reached { name, times: 1, ..Reached::default() });
        }
        let outcomes = only_fault(scenario).map(|name| (name, 1)).into_iter().collect();
        Self { cpu_millis, family: scenario.seed, reached, outcomes }
    }

    /// Counts the kinds of answers that the clients have got, of writes, and of Events. Also notes
    /// how the log's time has jumped.
    pub(super) fn add_outcomes(&mut self, evidence: &Evidence) {
        let mut count = |outcome: String| *self.outcomes.entry(outcome).or_default() += 1;
        // Any request can fail during a fault, so those answers say nothing.
        for call in evidence.api_calls.iter().filter(|call| call.code < 500) {
            let target = match parse_path(&call.path) {
                PathTarget::One(key) => key.resource.to_string(),
                PathTarget::All { resource, .. } => resource,
                PathTarget::Other if call.method == "GET" => continue,
                // The path of such a write ends with its subresource.
                PathTarget::Other => {
                    let path = call.path.split('?').next().unwrap_or_default();
                    path.rsplit('/').next().unwrap_or_default().to_owned()
                }
            };
            count(format!("{} {target} {}", call.method, call.code));
        }
        for outcome in uncertain_writes(evidence) {
            count(outcome);
        }
        let mut jumps = "the time has jumped".to_owned();
        for event in &evidence.members.reference.events {
            let key = &event.object.key;
            if (&*key.resource, &*key.name) == (model::cluster::RESOURCE, time_jumps::NAME)
                && let Some(jump) = TimeJumps::of(Some(&event.object)).last()
            {
                // The effect of a jump depends on those before it.
                jumps += if jump.to < jump.from { " back" } else { " forward" };
                count(jumps.clone());
            }
            count(match event.object.facet.field("reason") {
                Some(reason) => format!("Event {reason}"),
                None => format!("{:?} {}", event.event_type, event.object.key.resource),
            });
        }
    }

    /// Whether each pair names a position that exists. A damaged file may not.
    pub(super) fn is_consistent(&self) -> bool {
        let mut followers = self.reached.iter().flat_map(|one| &one.followers);
        followers.all(|position| *position < self.reached.len())
    }
}

/// Names each write that took effect although its client got an error. A mark cannot show this,
/// because the member that answers does not know it.
fn uncertain_writes(evidence: &Evidence) -> Vec<String> {
    let has_taken_effect = |id: &str| {
        let note = format!(r#""audit":"{id}""#);
        evidence.commands.iter().any(|command| command.note.contains(&note))
    };
    let failed = evidence.api_calls.iter().filter(|call| call.code >= 500);
    failed
        .filter(|call| call.parameter(AUDIT_PARAMETER).is_some_and(has_taken_effect))
        .map(|call| {
            // Indexes and addresses would make each message a feature of its own.
            let message = text(&call.answer, "/message").replace(char::is_numeric, "");
            format!("a write took effect despite: {message}")
        })
        .collect()
}

/// Names the kind of a fault. One that interrupts a process has other effects the longer it lasts.
fn feature_of(step: &PlannedFault) -> String {
    let duration = match step.lasts {
        _ if step.is_permanent => "permanent ",
        OUTAGE_MILLIS.. => "very long ",
        LONG_FAULT_MILLIS.. if crate::faults::permanent::allows(step) => "long ",
        _ => "",
    };
    format!("{duration}fault {}", step.fault.name)
}

/// Names the faults of a scenario if they are all of one kind, and hit the same role.
fn only_fault(scenario: &Scenario) -> Option<String> {
    let describe = |step: &PlannedFault| {
        let role = match step.targets.first() {
            Some(Process::Member(1)) => " of the first leader",
            Some(Process::Member(_)) => " of a follower",
            Some(Process::Agent(_)) => " of a node",
            None => "",
        };
        format!("only {}{role}", feature_of(step))
    };
    let mut names: BTreeSet<String> = scenario.plan.iter().map(describe).collect();
    names.pop_first().filter(|_| names.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ScenarioFile;
    use crate::world::trace::Node;

    #[test]
    fn a_pair_is_close_in_time_and_has_an_order() {
        let file = ScenarioFile::read("clients 1 jobs\nat 1100ms for 1s stop m1").expect("valid");
        let visits = [("a", 10), ("b", 20), ("c", 900), ("a", 1_000)].map(|(name, millis)| Visit {
            name,
            millis,
            process: Node(1),
        });
        let reached = Coverage::of(&Scenario::drawn(1, &file), &visits, 1).reached;
        let found: Vec<(&str, u64, Vec<usize>)> = reached
            .iter()
            .map(|one| (&*one.name, one.times, one.followers.iter().copied().collect()))
            .collect();
        let expected = [
            ("a", 2, vec![1, 3]),
            ("b", 1, vec![]),
            ("c", 1, vec![0, 3]),
            ("fault stop", 1, vec![]),
            ("workload jobs", 1, vec![]),
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn faults_are_an_outcome_only_if_they_have_one_kind_and_one_role() {
        let outcome = |plan: &str| {
            only_fault(&Scenario::drawn(1, &ScenarioFile::read(plan).expect("it is valid")))
        };
        let followers = outcome("at 1s for 1s stop m2\nat 3s for 2s stop m3");
        assert_eq!(followers.as_deref(), Some("only fault stop of a follower"));
        assert_eq!(outcome("at 1s for 1s stop m1\nat 3s for 1s stop m2"), None);
        assert_eq!(outcome("at 1s for 1s stop m2\nat 3s for 1s pause m2"), None);
    }

    #[test]
    fn a_mark_is_at_the_end_only_after_the_last_fault_has_begun() {
        let file = ScenarioFile::read("for 1s\nat 2s for 1s stop m1").expect("it is valid");
        let visits = [("a", 1_500), ("b", 2_500)].map(|(name, millis)| Visit {
            name,
            millis,
            process: Node(1),
        });
        let reached = Coverage::of(&Scenario::drawn(1, &file), &visits, 1).reached;
        let at_the_end = reached.iter().filter_map(|one| one.name.strip_suffix(" at the end"));
        assert_eq!(at_the_end.collect::<Vec<_>>(), ["b"]);
    }
}
