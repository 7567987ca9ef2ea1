//! The rule for an object of any kind whose deletion has begun.
use crate::limits::{WHY_BRANCHES_MAX, WHY_NAMES_MAX};
use crate::why::answer::Repair;
use crate::why::diagnosis::Diagnosis;
use crate::why::problem::Problem;
use crate::why::rules::conditions;
use crate::why::text::{command, enumerate};
use api::format::shell::Command;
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
use serde_json::json;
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
    let inquiry = diagnosis.inquiry;
    let key = &object.key;
    let value = inquiry.decode(object);
    let metadata = AnyObject::new(&value).metadata();
    let grace = metadata.deletion_grace_period_seconds().unwrap_or(0).unsigned_abs();
    let due = object.facet.deleting().unwrap_or_default();
    let began = Millis(due.0.saturating_sub(grace.saturating_mul(1_000)));
    let text = format!("has been terminating for {}", inquiry.since(began));
    diagnosis.report_wait(key, Problem::Deletion, text);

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

    let names = awaited.iter().map(|other| inquiry.name(&other.key));
    match &*key.resource {
        Pod::RESOURCE => {
            let text = "If its node does not come back, remove it without waiting for the node";
            diagnosis.advise(text, "kubectl delete", key, &["--force"]);
        }
        PersistentVolumeClaim::RESOURCE if !awaited.is_empty() => {
            diagnosis.state(key, format!("is still used by {}", enumerate(names)));
            let delete = |pod: &Arc<Object>| {
                command("kubectl delete", &key.namespace, &inquiry.name(&pod.key), &[])
            };
            let mut commands: Vec<_> = awaited.iter().take(WHY_NAMES_MAX).map(delete).collect();
            commands.push(inquiry.command("rutter restore", key).into());
            let text = "A deletion cannot be stopped. To finish it and bring the claim back";
            diagnosis.advice = Some(Repair::advice(text, commands));
        }
        _ if !awaited.is_empty() => diagnosis.state(key, format!("waits for {}", enumerate(names))),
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
    let inquiry = diagnosis.inquiry;
    let key = &object.key;
    match &*key.resource {
        Namespace::RESOURCE => {
            let resources = inquiry.past.present.resources();
            let all = resources.flat_map(|resource| inquiry.list(resource, Some(&key.name)));
            let (terminating, rest): (Vec<_>, Vec<_>) =
                all.cloned().partition(|object| object.facet.deleting.is_some());
            // An aggregated API server must confirm that it has no object in the namespace.
            let servers = inquiry.list(APIService::RESOURCE, None).filter(|server| {
                may_have_content(server) && !is_true(&inquiry.decode(server), "Available")
            });
            servers
                .cloned()
                .chain(if terminating.is_empty() { rest } else { terminating })
                .collect()
        }
        DEFINITIONS => inquiry.list(&key.name, None).cloned().collect(),
        Pod::RESOURCE => {
            let node = object.facet.field("spec.nodeName").unwrap_or_default();
            let node = inquiry.get(&Key::new(Node::RESOURCE, "", node));
            node.into_iter().filter(|node| !inquiry.is_ready(node)).collect()
        }
        PersistentVolumeClaim::RESOURCE => {
            let pods = inquiry.list(Pod::RESOURCE, Some(&key.namespace));
            let uses = |pod: &&Arc<Object>| {
                pod.facet.field("spec.nodeName").is_some_and(|node| !node.is_empty())
                    && pod.mentions(&Pod::FIELD.spec().volumes(), &key.name)
                    && volume_claims(&inquiry.decode(pod)).any(|claim| *claim.name == *key.name)
            };
            pods.filter(uses).cloned().collect()
        }
        PersistentVolume::RESOURCE => {
            let value = inquiry.decode(object);
            let claim = PersistentVolume::new(&value).spec().claim_ref();
            let claim = Key::new(PersistentVolumeClaim::RESOURCE, claim.namespace(), claim.name());
            inquiry.get(&claim).into_iter().collect()
        }
        _ => inquiry.owned_by(object).cloned().collect(),
    }
}

/// Records the first finalizer that only a client removes, and advises to remove all such.
fn add_finalizers(diagnosis: &mut Diagnosis<'_>, object: &Arc<Object>) {
    let inquiry = diagnosis.inquiry;
    let finalizers = inquiry.decode_at(object, &AnyObject::FIELD.metadata().finalizers());
    let finalizers = finalizers.as_array().into_iter().flatten().filter_map(|name| name.as_str());
    let (kept, foreign): (Vec<_>, Vec<_>) = finalizers.partition(|name| BUILT_IN.contains(name));
    let Some(first) = foreign.first() else { return };

    let key = &object.key;
    diagnosis.state(key, format!("is blocked by the finalizer {}", enumerate(&foreign)));
    diagnosis.blocked.push((object.clone(), (*first).into()));

    let patch = Command::new("kubectl patch").namespace(&key.namespace).word(inquiry.name(key));
    let patch =
        patch.flags(&["--type=merge", "-p"]).json(&json!({"metadata": {"finalizers": kept}}));
    let advice = diagnosis.advice.get_or_insert_with(|| Repair {
        requests: Vec::new(),
        text: "To finish the deletion without the finalizer's cleanup".into(),
        commands: Vec::new(),
    });
    advice.commands.push(patch.into());
}
