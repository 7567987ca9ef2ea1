//! Finds the unhealthy objects of a namespace or of the cluster.
use crate::limits::WHY_OTHERS_MAX;
use crate::why::diagnosis::Diagnosis;
use crate::why::inquiry::{Inquiry, WORKLOADS};
use crate::why::problem::Problem;
use crate::why::rules;
use api::selector::LabelSelector;
use api::typed::core_v1::{Namespace, Node, PersistentVolumeClaim, Pod, Service};
use api::typed::networking_v1::Ingress;
use model::object::Object;
use model::object::key::Key;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns one diagnosis for each problem. Problems that somebody may have wanted, such as a
/// workload without pods, come last.
pub(super) fn unhealthy<'a>(
    inquiry: Inquiry<'a>,
    namespace: Option<&str>,
    selector: &LabelSelector,
) -> Vec<Diagnosis<'a>> {
    let others = [Node::RESOURCE, Namespace::RESOURCE].into_iter();
    let objects = applications(inquiry, namespace, |_| true)
        .chain(others.flat_map(|it| inquiry.list(it, namespace)));
    let own = namespace.map(|name| inquiry.past.present.resources().map(move |all| (all, name)));
    let all = own.into_iter().flatten().flat_map(|(all, name)| inquiry.list(all, Some(name)));
    let terminating =
        all.filter(|object| object.facet.deleting.is_some() && object.facet.finalizers);

    let mut explained = BTreeSet::new();
    let mut found = Vec::new();
    for object in objects.chain(terminating) {
        if explained.contains(&object.key) || !selector.matches(&object.facet) {
            continue;
        }
        let diagnosis = rules::diagnose(inquiry, object);
        let is_new = diagnosis.path.last().is_some_and(|last| !explained.contains(&last.key));
        if diagnosis.problem.is_some() && is_new {
            explained.extend(diagnosis.path.iter().map(|object| object.key.clone()));
            found.push(diagnosis);
        }
        if found.len() > WHY_OTHERS_MAX {
            inquiry.omit("More objects may be unhealthy.");
            break;
        }
    }
    found.sort_by_key(|one| {
        matches!(one.problem, Some(Problem::Stopped | Problem::Cordon | Problem::Eviction))
    });
    found
}

/// The objects with which an examination begins. The rule of a workload descends to its objects.
pub(super) fn applications<'a>(
    inquiry: Inquiry<'a>,
    namespace: Option<&str>,
    is_wanted: impl Fn(&Key) -> bool,
) -> impl Iterator<Item = &'a Arc<Object>> {
    let resources = [Ingress::RESOURCE, Service::RESOURCE].into_iter().chain(WORKLOADS);
    let resources = resources.chain([Pod::RESOURCE, PersistentVolumeClaim::RESOURCE]);
    let objects = resources.flat_map(move |resource| inquiry.list(resource, namespace));
    objects.filter(move |object| {
        is_wanted(&object.key) && inquiry.workload_of(object).uid == object.uid
    })
}
