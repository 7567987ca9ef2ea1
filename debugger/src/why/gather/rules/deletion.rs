//! The rule for an object of any kind whose deletion has begun.
use crate::limits::{WHY_BRANCHES_MAX, WHY_NAMES_MAX};
use crate::why::gather::diagnosis::Diagnosis;
use crate::why::gather::finding::{Advice, ObjectState};
use crate::why::gather::problem::Problem;
use crate::why::gather::rules::conditions;
use api::kinds::apiextensions::custom_resource_definition::outline::DEFINITIONS;
use api::kinds::apiregistration::api_service::may_have_content;
use api::kinds::conditions::is_true;
use api::kinds::core::pod::references::volume_claims;
use api::typed::AnyObject;
use api::typed::apiregistration_v1::APIService;
use api::typed::core_v1::{Namespace, Node, PersistentVolume, PersistentVolumeClaim, Pod};
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use std::sync::Arc;

/// The finalizers that Rutter's controllers remove.
const BUILT_IN: [&str; 7] = [
    "foregroundDeletion",
    "orphan",
    "kubernetes.io/pvc-protection",
    "kubernetes.io/pv-protection",
    "kubernetes.io/vac-protection",
    "batch.kubernetes.io/job-tracking",
    "customresourcecleanup.apiextensions.k8s.io",
];

pub(super) fn examine(diagnosis: &mut Diagnosis<'_>, object: &Arc<Object>) -> Vec<Arc<Object>> {
    let log = diagnosis.log;
    let key = &object.key;
    let value = log.decode(object);
    let metadata = AnyObject::new(&value).metadata();
    let grace = metadata.deletion_grace_period_seconds().unwrap_or(0).unsigned_abs();
    let due = object.facet.deleting().unwrap_or_default();
    let began = Millis(due.0.saturating_sub(grace.saturating_mul(1_000)));
    diagnosis.report_wait(key, Problem::Deletion, ObjectState::Terminating(log.age(began)));

    let mut awaited = awaited(diagnosis, object);
    // Objects that only wait for others come last.
    awaited.sort_by_key(|other| !other.facet.finalizers);
    for blocked in [object].into_iter().chain(&awaited) {
        if diagnosis.blocked.len() < WHY_NAMES_MAX && blocked.facet.deleting.is_some() {
            add_finalizers(diagnosis, blocked);
        }
    }
    if !diagnosis.blocked.is_empty() {
        return Vec::new();
    }

    let keys = Vec::from_iter(awaited.iter().map(|other| other.key.clone()));
    match &*key.resource {
        Pod::RESOURCE => diagnosis.advise(Advice::ForceDeletion(key.clone())),
        PersistentVolumeClaim::RESOURCE if !keys.is_empty() => {
            diagnosis.state(key, ObjectState::UsedBy(keys.clone()));
            diagnosis.advise(Advice::FinishClaimDeletion { claim: key.clone(), pods: keys });
        }
        _ if !keys.is_empty() => diagnosis.state(key, ObjectState::WaitsFor(keys)),
        _ => {}
    }
    if &*key.resource == Namespace::RESOURCE {
        conditions::report_failures(diagnosis, object);
    }
    awaited.truncate(WHY_BRANCHES_MAX);
    awaited
}

/// Returns the objects that must go or act first.
fn awaited(diagnosis: &Diagnosis<'_>, object: &Arc<Object>) -> Vec<Arc<Object>> {
    let log = diagnosis.log;
    let key = &object.key;
    match &*key.resource {
        Namespace::RESOURCE => {
            let resources = log.past.present.resources();
            let all = resources.flat_map(|resource| log.list(resource, Some(&key.name)));
            let (terminating, rest): (Vec<_>, Vec<_>) =
                all.cloned().partition(|object| object.facet.deleting.is_some());
            // An aggregated API server must confirm that it has no object in the namespace.
            let servers = log.list(APIService::RESOURCE, None).filter(|server| {
                may_have_content(server) && !is_true(&log.decode(server), "Available")
            });
            servers
                .cloned()
                .chain(if terminating.is_empty() { rest } else { terminating })
                .collect()
        }
        DEFINITIONS => log.list(&key.name, None).cloned().collect(),
        Pod::RESOURCE => {
            let node = object.facet.field("spec.nodeName").unwrap_or_default();
            let node = log.get(&Key::new(Node::RESOURCE, "", node));
            node.into_iter().filter(|node| !log.is_ready(node)).collect()
        }
        PersistentVolumeClaim::RESOURCE => {
            let pods = log.list(Pod::RESOURCE, Some(&key.namespace));
            let uses = |pod: &&Arc<Object>| {
                pod.facet.field("spec.nodeName").is_some_and(|node| !node.is_empty())
                    && pod.mentions(&Pod::FIELD.spec().volumes(), &key.name)
                    && volume_claims(&log.decode(pod)).any(|claim| *claim.name == *key.name)
            };
            pods.filter(uses).cloned().collect()
        }
        PersistentVolume::RESOURCE => {
            let value = log.decode(object);
            let claim = PersistentVolume::new(&value).spec().claim_ref();
            let claim = Key::new(PersistentVolumeClaim::RESOURCE, claim.namespace(), claim.name());
            log.get(&claim).into_iter().collect()
        }
        _ => log.owned_by(object).cloned().collect(),
    }
}

/// Records the first finalizer that only a client removes, and advises to remove all such.
fn add_finalizers(diagnosis: &mut Diagnosis<'_>, object: &Arc<Object>) {
    let log = diagnosis.log;
    let finalizers = log.decode_at(object, &AnyObject::FIELD.metadata().finalizers());
    let finalizers = finalizers.as_array().into_iter().flatten().filter_map(|name| name.as_str());
    let (kept, foreign): (Vec<_>, Vec<_>) =
        finalizers.map(String::from).partition(|name| BUILT_IN.contains(&&**name));
    let Some(first) = foreign.first() else { return };

    diagnosis.blocked.push((object.clone(), first.clone()));
    diagnosis.state(&object.key, ObjectState::Finalizers(foreign));
    let own = (object.key.clone(), kept);
    match &mut diagnosis.advice {
        Some(Advice::RemoveFinalizers(all)) => all.push(own),
        _ => diagnosis.advise(Advice::RemoveFinalizers(vec![own])),
    }
}
