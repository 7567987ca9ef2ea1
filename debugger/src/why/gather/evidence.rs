//! Collects what speaks for and against each candidate. docs/internals/why.md lists all kinds.
//!
//! Each kind of evidence is one function. It returns its observation, or `None` if it has not made
//! it. Its weight is fixed in the list at the top of its file. No function here chooses among
//! candidates; `decide` does that.

/// Lists functions with their weights, as `(name, weight, function)`.
macro_rules! kinds {
    ($($weight:ident: $function:ident,)*) => {
        &[$((stringify!($function), crate::why::answer::Weight::$weight, $function)),*]
    };
}

mod cluster;
mod comparisons;
mod errors;
mod kind;
mod outage;
mod outside;
mod timing;

use crate::why::answer::Weight;
use crate::why::gather::candidate::Candidate;
use crate::why::gather::case::Case;
use crate::why::gather::observation::{Observation, WeighedObservation};

/// Weighs candidates, and adds them to the case. A change with several routes keeps its best one.
pub(super) fn add(case: &mut Case<'_>, candidates: Vec<Candidate>) {
    for mut candidate in candidates {
        for (name, weight, observe) in [cluster::KINDS, errors::KINDS, timing::KINDS].concat() {
            let observation = observe(case, &candidate);
            candidate.evidence.extend(item(name, weight, observation));
        }
        let revision = candidate.edit.revision();
        match case.candidates.iter_mut().find(|known| known.edit.revision() == revision) {
            Some(known) if candidate.strength() < known.strength() => *known = candidate,
            Some(_) => {}
            None => case.candidates.push(candidate),
        }
    }
}

/// Adds the evidence that needs all candidates.
pub(super) fn compare(case: &mut Case<'_>) {
    for (name, weight, observe) in comparisons::KINDS {
        let found =
            Vec::from_iter(case.candidates.iter().map(|candidate| observe(case, candidate)));
        for (candidate, observation) in case.candidates.iter_mut().zip(found) {
            candidate.evidence.extend(item(name, *weight, observation));
        }
    }
}

/// The evidence that the cause is no change in the log. The changes must have been added.
pub(super) fn of_outside(case: &Case<'_>) -> Vec<WeighedObservation> {
    let kinds = outside::KINDS.iter();
    kinds.filter_map(|(name, weight, observe)| item(name, *weight, observe(case))).collect()
}

/// The evidence that the problem of a dependency, `outage`, explains that of its client.
pub(super) fn of_outage(client: &Case<'_>, outage: &Case<'_>) -> Vec<WeighedObservation> {
    let kinds = outage::KINDS.iter();
    kinds
        .filter_map(|(name, weight, observe)| item(name, *weight, observe(client, outage)))
        .collect()
}

fn item(
    name: &'static str,
    weight: Weight,
    observation: Option<Observation>,
) -> Option<WeighedObservation> {
    observation.map(|observation| WeighedObservation { name, weight, observation })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_design_page_lists_each_kind_with_its_weight() {
        let changes = [cluster::KINDS, errors::KINDS, timing::KINDS, comparisons::KINDS].concat();
        let kinds = (changes.iter().map(|kind| (kind.0, kind.1)))
            .chain(outside::KINDS.iter().map(|kind| (kind.0, kind.1)))
            .chain(outage::KINDS.iter().map(|kind| (kind.0, kind.1)));
        let kinds: Vec<_> =
            kinds.map(|(name, weight)| format!("| `{name}` | {weight:?}")).collect();

        let page = include_str!("../../../../docs/internals/why.md");
        let rows = page.lines().filter(|line| line.starts_with("| `"));
        let listed: Vec<_> = rows.filter_map(|row| Some(row.rsplit_once(" | ")?.0)).collect();
        assert_eq!(listed, kinds);
    }
}
