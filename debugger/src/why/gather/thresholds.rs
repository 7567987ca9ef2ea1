//! Adds the recorded facts to a diagnosis. The rules do not read them, because the rules also judge
//! copies of the cluster, in which nothing is measured.
use crate::why::gather::diagnosis::Diagnosis;
use crate::why::gather::facts::Fact;
use crate::why::gather::finding::{Advice, ObjectState};
use crate::why::gather::problem::Problem;
use crate::why::gather::{calls, facts, predecessors};
use api::typed::core_v1::{Node, Pod, Service};
use model::object::key::Key;
use reconciler::cluster_model::pods::{node_of, phase};
use std::collections::BTreeSet;

/// The facts that hold for the examined objects, their pods, the requests to them and their node.
/// It returns one of each kind, and failures first.
pub(crate) fn around(diagnosis: &Diagnosis<'_>) -> Vec<Fact> {
    let log = diagnosis.log;
    let mut objects = diagnosis.path.clone();
    for workload in diagnosis.workloads() {
        objects.extend(log.pods_of(&workload));
        objects.push(workload);
    }
    objects.retain(|object| object.facet.deleting.is_none() && !phase(object).is_terminal());

    let mut found = Vec::new();
    if let Some(pod) = diagnosis.failing_pod().cloned().or_else(|| diagnosis.newest_pod()) {
        let node = node_of(&pod).map(|name| Key::new(Node::RESOURCE, "", name));
        objects.extend(node.and_then(|key| log.get(&key)));
        for service in log.past.present.list_selecting(Service::RESOURCE, &pod) {
            if calls::selects(log, service, &pod) {
                found.extend(facts::of_service(log, &service.key));
            }
        }
    }
    found.splice(..0, objects.iter().flat_map(|object| facts::with_hindsight(log, object)));

    let mut distinct = first_of_each_kind(found);
    for fact in &mut distinct {
        let pod = objects.iter().find(|object| object.key == fact.about);
        if let Some(pod) = pod.filter(|pod| &*pod.key.resource == Pod::RESOURCE) {
            predecessors::put_in_context(log, pod, fact);
        }
    }
    let mut distinct = first_of_each_kind(distinct);
    distinct.sort_by_key(|fact| !fact.kind.is_failure());
    distinct
}

/// The facts that hold, by their onset.
fn first_of_each_kind(mut facts: Vec<Fact>) -> Vec<Fact> {
    let mut seen = BTreeSet::new();
    facts.sort_by_key(|fact| fact.since);
    facts.retain(|fact| fact.holds && seen.insert(fact.kind));
    facts
}

/// States each fact. If the object has no other problem, the first failure becomes its problem, and
/// is returned.
pub(crate) fn state<'f>(diagnosis: &mut Diagnosis<'_>, facts: &'f [Fact]) -> Option<&'f Fact> {
    let mut failure = None;
    for fact in facts {
        // A shortage on a node need not harm each of its pods.
        let is_own = &*fact.about.resource != Node::RESOURCE
            || diagnosis.path.first().is_some_and(|asked| asked.key == fact.about);
        if diagnosis.problem.is_none() && fact.kind.is_failure() && is_own {
            diagnosis.report(
                &fact.about,
                Problem::Errors,
                ObjectState::Measured(fact.predicate.clone()),
            );
            failure = Some(fact);
        } else {
            diagnosis.state(&fact.about, ObjectState::Measured(fact.predicate.clone()));
        }
    }
    if let Some(fact) = failure.or(facts.first())
        && matches!(diagnosis.problem, None | Some(Problem::Errors))
    {
        diagnosis.advise(Advice::Remedy(fact.kind));
    }
    failure
}
