//! Names the running pods that do not notice a repaired ConfigMap or Secret, because a container
//! gets its variables only when it starts, and most programs read their files only then.
use super::messages::Topic;
use super::plan::{Plan, Step};
use crate::advice;
use crate::describe::short_name;
use crate::forecast::effects::Effects;
use crate::past::Past;
use api::format::shell::Command;
use api::kinds::core::pod::references;
use api::typed::apps_v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet};
use api::typed::core_v1::{ConfigMap, Pod, Secret};
use api::unstructured::{items, unset};
use model::object::Object;
use model::object::key::Key;
use std::collections::{BTreeMap, BTreeSet};

/// Adds a remark for each workload that reads data which the plan changes, and keeps its pods.
pub(super) fn remark(past: Past<'_>, found: &Effects, plan: &mut Plan) {
    let mut by_namespace: BTreeMap<&str, BTreeSet<&Key>> = BTreeMap::new();
    for key in plan.steps.iter().filter_map(|step| changed_input(past, step)) {
        by_namespace.entry(&key.namespace).or_default().insert(key);
    }
    let going = found.objects.iter().filter(|effect| effect.goes);
    let going: BTreeSet<&Key> = going.map(|effect| &effect.key).collect();

    let mut messages = BTreeSet::new();
    for (namespace, inputs) in by_namespace {
        for pod in past.present.list(Pod::RESOURCE, Some(namespace)) {
            let stays = pod.facet.deleting.is_none() && !going.contains(&pod.key);
            if !stays || !past.access.may_read(pod) {
                continue;
            }
            let mut excerpt = references::excerpt(pod);
            unset(&mut excerpt, &["spec", "imagePullSecrets"]);
            let needed = references::needed_by_node(&excerpt);
            for input in needed.iter().filter(|key| inputs.contains(key) && is_running(pod)) {
                messages.insert(describe(past, pod, input));
            }
        }
    }
    for message in messages {
        plan.status.remark(Topic::Restart, message);
    }
}

/// Returns the key of the ConfigMap or the Secret whose data the step changes.
fn changed_input<'s>(past: Past<'_>, step: &'s Step) -> Option<&'s Key> {
    let Step::Put(key, new) = step else { return None };
    if !matches!(&*key.resource, ConfigMap::RESOURCE | Secret::RESOURCE) {
        return None;
    }
    let old = past.access.open(past.present.get_key(key)?)?.value();
    ["data", "binaryData"].iter().any(|field| old[field] != new[field]).then_some(key)
}

/// A container that crashes reads its input again by itself.
fn is_running(pod: &Object) -> bool {
    let statuses = pod.value_at(&["status", "containerStatuses"]);
    items(&statuses, "").iter().any(|status| status["state"]["running"].is_object())
}

fn describe(past: Past<'_>, pod: &Object, input: &Key) -> String {
    let input = short_name(past.kinds, input);
    let Some(workload) = workload_of(past, pod) else {
        let pod = short_name(past.kinds, &pod.key);
        return format!("{pod} keeps what it has read of {input}, until you create it anew");
    };
    let name = short_name(past.kinds, &workload);
    let restart = Command::new("kubectl rollout restart").namespace(&workload.namespace);
    let mut restart = String::from(restart.word(&name));
    if let Some(recording) = past.present.recording() {
        restart = advice::for_recording(&restart, &recording, None);
    }
    format!("the pods of {name} keep what they have read of {input}; `{restart}` replaces them")
}

/// Returns the readable owner that `kubectl rollout restart` accepts.
fn workload_of(past: Past<'_>, dependent: &Object) -> Option<Key> {
    let owner = dependent.facet.controller()?;
    let resource = match &*owner.kind {
        ReplicaSet::KIND if &*dependent.key.resource == Pod::RESOURCE => ReplicaSet::RESOURCE,
        Deployment::KIND => Deployment::RESOURCE,
        StatefulSet::KIND => StatefulSet::RESOURCE,
        DaemonSet::KIND => DaemonSet::RESOURCE,
        _ => return None,
    };
    let owner = past.present.get(resource, &dependent.key.namespace, &owner.name)?;
    match resource {
        _ if !past.access.may_read(owner) => None,
        ReplicaSet::RESOURCE => workload_of(past, owner),
        _ => Some(owner.key.clone()),
    }
}
