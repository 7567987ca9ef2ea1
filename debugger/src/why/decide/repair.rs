//! Chooses the steps with which an explanation ends: the repair, and the ways to test a verdict.
use crate::limits::WHY_NAMES_MAX;
use crate::why::answer::{Container, Verdict};
use crate::why::gather::candidate::Candidate;
use crate::why::gather::case::Case;
use crate::why::gather::finding::Advice;
use crate::why::gather::observation::Strength;
use crate::why::gather::problem::Problem;
use crate::why::gather::repair_step::{EditWay, WayBack};
use crate::why::gather::subject::ChainRepair;
use std::cmp::Reverse;
use std::collections::BTreeSet;

pub(crate) enum Remedy<'g> {
    TakeBack(RepairPlan),
    /// An undo of this change would not help.
    Rewritten(&'g Candidate),
    /// For the change with which a chain ends.
    Reverse(&'g ChainRepair),
    Advise(Advice),
}

/// The steps that take back some changes, in the order in which they must run.
#[derive(Debug, Default)]
pub(crate) struct RepairPlan {
    pub(crate) way: WayBack,
    pub(crate) changes_security: bool,
}

/// What else the cause may be.
pub(crate) enum Alternative<'g> {
    /// It fits, but the verdict does not name it.
    Change(&'g Candidate),
    /// The program in this namespace may need more by itself.
    MoreMemory(&'g str),
    Outside(&'g Container),
    /// Or a mistake that an object of this namespace has always had.
    OutsideOrOld(&'g str),
}

pub(super) fn choose<'g>(case: &'g Case<'_>, causes: &[&'g Candidate]) -> Option<Remedy<'g>> {
    if let Some(rewritten) = causes.iter().find(|cause| cause.rewriter.is_some()) {
        return Some(Remedy::Rewritten(rewritten));
    }
    let mut plan = RepairPlan::default();
    // Admission refuses the other steps until the obstacle is gone.
    plan.add(case.obstacle.iter().flat_map(|obstacle| &obstacle.ways));
    plan.add(causes.iter().flat_map(|cause| &cause.ways));
    for step in causes.iter().filter_map(|cause| cause.follow_up.as_ref()) {
        if !plan.way.steps.contains(step) {
            plan.way.steps.push(step.clone());
        }
    }
    if plan.way.steps.is_empty() {
        return next_step(case).map(Remedy::Advise);
    }
    Some(Remedy::TakeBack(plan))
}

/// Under a weaker verdict, says what else the cause may be.
pub(super) fn alternatives<'g>(
    case: &'g Case<'_>,
    verdict: Verdict,
    is_undone: bool,
) -> Vec<Alternative<'g>> {
    let mut found = Vec::from_iter(case.alternatives.iter().map(Alternative::Change));
    match verdict {
        Verdict::Healthy | Verdict::Progressing | Verdict::Confirmed => return Vec::new(),
        Verdict::External if case.leading().is_empty() => {
            let fitting =
                case.candidates.iter().filter(|own| own.strength() == Strength::Supported);
            found.extend(fitting.take(WHY_NAMES_MAX).map(Alternative::Change));
        }
        Verdict::External => {}
        // The next run tells more than any command.
        _ if is_undone => {}
        // Only a client stops a workload or cordons a node.
        _ if matches!(case.diagnosis.problem, Some(Problem::Stopped | Problem::Cordon)) => {}
        Verdict::Likely | Verdict::Tie | Verdict::Unknown => {
            let namespace = case.diagnosis.path.last().map_or("", |object| &object.key.namespace);
            found.push(match (case.diagnosis.problem, case.containers.last()) {
                (Some(Problem::Memory), _) => Alternative::MoreMemory(namespace),
                (_, Some(container)) => Alternative::Outside(container),
                (_, None) => Alternative::OutsideOrOld(namespace),
            });
        }
    }
    found
}

fn next_step(case: &Case<'_>) -> Option<Advice> {
    let diagnosis = &case.diagnosis;
    // The advice for a wait, such as a forced deletion, would only do harm this early.
    if case.is_progressing {
        return None;
    }
    if diagnosis.advice.is_some() {
        return diagnosis.advice.clone();
    }
    let owner = case.owner.clone()?;
    Some(match diagnosis.problem? {
        _ if diagnosis.missing.is_some() => Advice::CreateMissing(owner),
        Problem::Scheduling | Problem::Creation | Problem::Image if case.outside.is_empty() => {
            Advice::Adapt(owner)
        }
        _ => Advice::Describe(diagnosis.path.last()?.key.clone()),
    })
}

impl RepairPlan {
    /// The plan that takes back one candidate.
    pub(crate) fn of(candidate: &Candidate) -> Self {
        let mut plan = Self::default();
        plan.add(&candidate.ways);
        plan
    }

    /// Appends one way for each unit.
    fn add<'w>(&mut self, ways: impl IntoIterator<Item = &'w EditWay>) {
        let mut ways = Vec::from_iter(ways);
        self.changes_security |= ways.iter().any(|way| way.changes_security);
        // The way back from the oldest edit of a unit passes its later ones.
        ways.sort_by_key(|way| way.revision);
        let mut units = BTreeSet::new();
        ways.retain(|way| units.insert(&way.unit));
        // The pods that a workload then starts must find the other objects repaired.
        ways.sort_by_key(|way| (way.is_of_workload, Reverse(way.revision)));
        for EditWay { way, .. } in ways {
            self.way.steps.extend(way.steps.iter().cloned());
            self.way.side_effects.extend(way.side_effects.iter().cloned());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::why::gather::repair_step::{RepairStep, UnitId};
    use model::object::key::Key;
    use model::revision::Revision;

    #[test]
    fn each_unit_is_taken_back_once_and_workloads_come_last() {
        let step = |revision| RepairStep::Restore {
            key: Key::new("", "", ""),
            at: Some(Revision(revision)),
        };
        let way = |(revision, unit, is_of_workload)| EditWay {
            revision: Revision(revision),
            unit: UnitId::Writes(Revision(unit)),
            is_of_workload,
            changes_security: revision == 4,
            way: step(revision).into(),
        };
        let ways = [(9, 9, true), (4, 3, false), (3, 3, false), (7, 7, false)].map(way);
        let mut plan = RepairPlan::default();
        plan.add(&ways);
        assert_eq!(plan.way.steps, [7, 3, 9].map(step));
        assert!(plan.changes_security);
    }
}
