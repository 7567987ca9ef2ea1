//! Adds the recorded facts to a diagnosis. The rules do not read them, because the rules also judge
//! copies of the cluster, in which nothing is measured.
use crate::why::answer::Repair;
use crate::why::calls;
use crate::why::diagnosis::Diagnosis;
use crate::why::facts::{self, Fact};
use crate::why::problem::Problem;
use api::typed::core_v1::{Node, Service};
use model::object::key::Key;
use reconciler::cluster_model::pods::{node_of, phase};

/// The facts that hold for the examined objects, their pods, the requests to them and their node.
/// It returns one of each kind, and failures first.
pub(super) fn around(diagnosis: &Diagnosis<'_>) -> Vec<Fact> {
    let inquiry = diagnosis.inquiry;
    let mut objects = diagnosis.path.clone();
    for workload in diagnosis.workloads() {
        objects.extend(inquiry.pods_of(&workload));
        objects.push(workload);
    }
    objects.retain(|object| object.facet.deleting.is_none() && !phase(object).is_terminal());

    let mut found = Vec::new();
    if let Some(pod) = diagnosis.failing_pod().cloned().or_else(|| diagnosis.newest_pod()) {
        let node = node_of(&pod).map(|name| Key::new(Node::RESOURCE, "", name));
        objects.extend(node.and_then(|key| inquiry.get(&key)));
        for service in inquiry.past.present.list_selecting(Service::RESOURCE, &pod) {
            if calls::selects(inquiry, service, &pod) {
                found.extend(facts::of_service(inquiry, &service.key));
            }
        }
    }
    found.splice(..0, objects.iter().flat_map(|object| facts::of(inquiry, object)));

    let mut distinct: Vec<Fact> = Vec::new();
    for fact in found.into_iter().filter(|fact| fact.holds) {
        if distinct.iter().all(|known| known.kind != fact.kind) {
            distinct.push(fact);
        }
    }
    distinct.sort_by_key(|fact| !fact.kind.is_failure());
    distinct
}

/// States each fact. If the object has no other problem, the first failure becomes its problem, and
/// is returned.
pub(super) fn state<'f>(diagnosis: &mut Diagnosis<'_>, facts: &'f [Fact]) -> Option<&'f Fact> {
    let mut failure = None;
    for fact in facts {
        // A shortage on a node need not harm each of its pods.
        let is_own = &*fact.about.resource != Node::RESOURCE
            || diagnosis.path.first().is_some_and(|asked| asked.key == fact.about);
        if diagnosis.problem.is_none() && fact.kind.is_failure() && is_own {
            diagnosis.report(&fact.about, Problem::Errors, &fact.predicate);
            failure = Some(fact);
        } else {
            diagnosis.state(&fact.about, &fact.predicate);
        }
    }
    if let Some(fact) = failure.or(facts.first())
        && matches!(diagnosis.problem, None | Some(Problem::Errors))
    {
        diagnosis.advice = Some(Repair::advice(fact.kind.remedy(), Vec::new()));
    }
    failure
}
