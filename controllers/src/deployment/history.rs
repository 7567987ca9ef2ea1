//! A Deployment's revision history: template hashes, and the ReplicaSet annotations that
//! `kubectl rollout undo` reads.
use crate::framework::fields;
use crate::framework::pods::{hash_suffix, without_null_timestamp};
use crate::limits::REVISION_HISTORY_BYTES;
use api::typed::apps_v1::{Deployment, ReplicaSet};
use api::typed::core_v1::PodTemplateSpec;
use api::typed::meta_v1;
use api::unstructured::annotation;
use serde_json::{Value, json};

pub(crate) const HASH_LABEL: &str = "pod-template-hash";
pub(crate) const REVISION: &str = "deployment.kubernetes.io/revision";
const HISTORY: &str = "deployment.kubernetes.io/revision-history";
pub(crate) const DESIRED: &str = "deployment.kubernetes.io/desired-replicas";
pub(crate) const MAX: &str = "deployment.kubernetes.io/max-replicas";

/// Annotations that are not copied from a Deployment to its ReplicaSet.
const NOT_COPIED: [&str; 6] = [
    "kubectl.kubernetes.io/last-applied-configuration",
    REVISION,
    HISTORY,
    DESIRED,
    MAX,
    "deprecated.deployment.rollback.to",
];

/// Returns the template without the hash label and without a null `creationTimestamp`.
pub(crate) fn without_hash(template: PodTemplateSpec<'_>) -> Value {
    let mut template = without_null_timestamp(template);
    PodTemplateSpec::FIELD.metadata().labels().remove_key(&mut template, HASH_LABEL);
    template
}

/// Hashes the template to ten characters. A different collision count gives a different hash.
pub(crate) fn hash(template: PodTemplateSpec<'_>, collisions: i64) -> String {
    hash_suffix(&[without_hash(template).to_string().as_bytes(), &collisions.to_le_bytes()], 10)
}

/// Returns the revision of a ReplicaSet, or 0 if its annotation is missing or invalid.
pub(crate) fn revision(set: ReplicaSet<'_>) -> i64 {
    annotation(set.json(), REVISION).parse().unwrap_or(0)
}

/// Sets a ReplicaSet's revision and appends the previous one to its history annotation.
pub(crate) fn set_revision(set: &mut Value, new: i64) {
    let old = revision(ReplicaSet::new(set));
    if old == new {
        return;
    }
    if old > 0 {
        let old = old.to_string();
        let mut bytes = 0;
        let earlier = annotation(set, HISTORY).rsplit(',').filter(|revision| !revision.is_empty());
        let newest = std::iter::once(&*old).chain(earlier).take_while(|revision| {
            bytes += revision.len() + 1;
            bytes <= REVISION_HISTORY_BYTES
        });
        let mut history: Vec<String> = newest.map(str::to_owned).collect();
        history.reverse();
        ReplicaSet::FIELD.metadata().annotations().insert(set, HISTORY, history.join(","));
    }
    ReplicaSet::FIELD.metadata().annotations().insert(set, REVISION, new.to_string());
}

/// Records the revision of the Deployment's newest ReplicaSet on the Deployment.
pub(crate) fn set_revision_of_deployment(deployment: &mut Value, revision: i64) {
    Deployment::FIELD.metadata().annotations().insert(deployment, REVISION, revision.to_string());
}

/// Copies the Deployment's annotations to its ReplicaSet.
pub(crate) fn copy_annotations(deployment: Deployment<'_>, set: &mut Value) {
    for (name, value) in deployment.metadata().annotations().iter() {
        if !NOT_COPIED.contains(&name) {
            ReplicaSet::FIELD.metadata().annotations().insert(set, name, value);
        }
    }
}

/// Records the Deployment's size on the ReplicaSet, for later proportional scaling.
pub(crate) fn record_size(set: &mut Value, desired: i64, max: i64) {
    ReplicaSet::FIELD.metadata().annotations().insert(set, DESIRED, desired.to_string());
    ReplicaSet::FIELD.metadata().annotations().insert(set, MAX, max.to_string());
}

/// Builds a ReplicaSet with zero replicas for the Deployment's template.
pub(crate) fn replica_set(
    deployment: Deployment<'_>,
    name: &str,
    hash: &str,
    owner: Value,
) -> Value {
    let mut selector = deployment.spec().selector().json().clone();
    meta_v1::LabelSelector::FIELD.match_labels().insert(&mut selector, HASH_LABEL, hash);
    let mut template = without_hash(deployment.spec().template());
    PodTemplateSpec::FIELD.metadata().labels().insert(&mut template, HASH_LABEL, hash);
    let mut new = json!({
        "apiVersion": "apps/v1", "kind": "ReplicaSet",
        "metadata": {
            "name": name, "namespace": deployment.metadata().namespace(), "generation": 1,
            "labels": PodTemplateSpec::new(&template).metadata().labels().json(),
            "ownerReferences": [owner],
        },
        "spec": {"replicas": 0, "selector": selector, "template": template},
        "status": {"replicas": 0},
    });
    fields::copy(ReplicaSet::FIELD.spec().min_ready_seconds(), deployment.json(), &mut new);
    copy_annotations(deployment, &mut new);
    new
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_revision_is_appended_to_the_history() {
        let mut value = json!({"metadata": {}});
        for (new, history) in [(1, ""), (1, ""), (3, "1"), (4, "1,3")] {
            set_revision(&mut value, new);
            assert_eq!(
                (revision(ReplicaSet::new(&value)), annotation(&value, HISTORY)),
                (new, history)
            );
        }
    }

    #[test]
    fn the_hash_depends_only_on_the_template_and_the_collision_count() {
        let template = json!({
            "metadata": {"labels": {"a": "b"}, "creationTimestamp": null},
            "spec": {"x": 1},
        });
        let labelled =
            json!({"metadata": {"labels": {"a": "b", HASH_LABEL: "zzz"}}, "spec": {"x": 1}});
        let hash = |template: &Value, collisions| hash(PodTemplateSpec::new(template), collisions);
        assert_eq!(hash(&template, 0), hash(&labelled, 0));
        assert_ne!(hash(&template, 0), hash(&template, 1));
        assert_ne!(hash(&template, 0), hash(&json!({"spec": {"x": 2}}), 0));
    }
}
