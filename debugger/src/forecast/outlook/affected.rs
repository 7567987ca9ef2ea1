//! Finds the workloads whose next start depends on the changed objects.
use crate::why::gather::log_reader::{LogReader, WORKLOADS, pod_template};
use crate::why::gather::problem::LIMIT_RANGES;
use api::kinds::conditions::is_true;
use api::kinds::core::pod::references::needed_by_node;
use api::typed::batch_v1::Job;
use api::typed::core_v1::{
    ConfigMap, Namespace, Node, PersistentVolumeClaim, Pod, ResourceQuota, Secret, ServiceAccount,
};
use api::typed::node_v1::RuntimeClass;
use api::typed::scheduling_v1::PriorityClass;
use model::object::Object;
use model::object::key::Key;
use reconciler::cluster_model::pods::phase;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns workloads and bare pods that the caller may read.
pub(super) fn workloads(copy: LogReader<'_>, changed: &BTreeSet<Key>) -> BTreeSet<Key> {
    let mut found = BTreeSet::new();
    // The namespaces whose rules for all pods change.
    let mut ruled = BTreeSet::new();
    // The namespaces in which a pod may refer to a changed object. `None` stands for all.
    let mut searched = BTreeSet::new();
    for key in changed {
        match &*key.resource {
            Namespace::RESOURCE => {
                ruled.insert(&*key.name);
            }
            ResourceQuota::RESOURCE | LIMIT_RANGES => {
                ruled.insert(&*key.namespace);
            }
            PriorityClass::RESOURCE | RuntimeClass::RESOURCE => {
                searched.insert(None);
            }
            ConfigMap::RESOURCE
            | Secret::RESOURCE
            | ServiceAccount::RESOURCE
            | PersistentVolumeClaim::RESOURCE => {
                searched.insert(Some(&*key.namespace));
            }
            Node::RESOURCE => {
                let pods = copy.pods_on(&key.name).into_iter().filter(|pod| is_active(pod));
                found.extend(pods.map(|pod| copy.workload_of(&pod).key.clone()));
            }
            resource if WORKLOADS.contains(&resource) => {
                found.extend(copy.get(key).map(|workload| workload.key.clone()));
            }
            _ => {}
        }
    }

    let subjects = ruled.into_iter().flat_map(|namespace| list(copy, Some(namespace)));
    found.extend(subjects.map(|workload| workload.key.clone()));
    for workload in searched.into_iter().flat_map(|namespace| list(copy, namespace)) {
        if !references(copy, workload).is_disjoint(changed) {
            found.insert(workload.key.clone());
        }
    }
    found
}

/// The workloads and bare pods that no other workload owns, except those that have ended.
pub(super) fn list<'a>(log: LogReader<'a>, namespace: Option<&str>) -> Vec<&'a Arc<Object>> {
    let resources = WORKLOADS.into_iter().chain([Pod::RESOURCE]);
    let objects = resources.flat_map(|resource| log.list(resource, namespace));
    let owners = objects.filter(|object| log.workload_of(object).uid == object.uid);
    owners.filter(|workload| is_active(workload)).collect()
}

/// Whether a pod or a workload has neither ended nor been deleted.
pub(super) fn is_active(object: &Object) -> bool {
    match &*object.key.resource {
        _ if object.facet.deleting.is_some() => false,
        Pod::RESOURCE => !phase(object).is_terminal(),
        Job::RESOURCE => {
            let job = object.value();
            !is_true(&job, "Complete") && !is_true(&job, "Failed")
        }
        _ => true,
    }
}

/// The newest active pod of a workload, or the bare pod itself.
pub(super) fn newest_pod(log: LogReader<'_>, workload: &Arc<Object>) -> Option<Arc<Object>> {
    if &*workload.key.resource == Pod::RESOURCE {
        return Some(workload.clone());
    }
    let pods = log.pods_of(workload).into_iter();
    pods.filter(|pod| is_active(pod)).max_by_key(|pod| pod.created)
}

/// The template of a workload as a pod with the workload's name, or the bare pod itself.
pub(super) fn next_pod(log: LogReader<'_>, workload: &Object) -> Value {
    let value = log.decode(workload);
    if &*workload.key.resource == Pod::RESOURCE {
        return value;
    }
    let mut pod = pod_template(log.past.kinds, &workload.key, &value).clone();
    pod["apiVersion"] = "v1".into();
    pod["kind"] = Pod::KIND.into();
    Pod::FIELD.metadata().namespace().set(&mut pod, &*workload.key.namespace);
    Pod::FIELD.metadata().name().set(&mut pod, &*workload.key.name);
    pod
}

/// The name of a pod's ServiceAccount.
pub(super) fn account(pod: &Value) -> &str {
    match Pod::new(pod).spec().service_account_name() {
        "" => "default",
        name => name,
    }
}

/// The objects that the pods of a workload name.
pub(super) fn references(log: LogReader<'_>, workload: &Object) -> BTreeSet<Key> {
    let pod = next_pod(log, workload);
    let spec = Pod::new(&pod).spec();
    let mut keys = needed_by_node(&pod);
    keys.insert(Key::new(ServiceAccount::RESOURCE, &workload.key.namespace, account(&pod)));
    keys.insert(Key::new(PriorityClass::RESOURCE, "", spec.priority_class_name()));
    keys.insert(Key::new(RuntimeClass::RESOURCE, "", spec.runtime_class_name()));
    keys
}
