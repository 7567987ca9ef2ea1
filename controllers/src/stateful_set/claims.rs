//! The PersistentVolumeClaims of a StatefulSet's pods, named `<template>-<set>-<ordinal>`.
//!
//! The retention policy determines their owner references. The garbage collector deletes them.
use super::identity::{KIND, RESOURCE as SETS};
use crate::framework::objects::{EncodeError, admit};
use crate::framework::owner_references::controller_reference;
use crate::framework::writes::{create, replace};
use api::unstructured::{at, list, set, text, unset};
use model::command::Write;
use model::object::Object;
use model::object::key::Key;
use serde_json::{Value, json};
use store::view::View;

pub(super) const RESOURCE: &str = "persistentvolumeclaims";

/// A StatefulSet's claim templates and retention policy.
pub(super) struct ClaimTemplates {
    templates: Vec<Value>,
    /// `whenDeleted: Delete`.
    delete_with_set: bool,
    /// `whenScaled: Delete`.
    delete_with_pod: bool,
}

impl ClaimTemplates {
    pub(super) fn read(value: &Value) -> Self {
        let policy = |when: &str| {
            text(at(value, "/spec/persistentVolumeClaimRetentionPolicy"), when) == "Delete"
        };
        Self {
            templates: list(value, "/spec/volumeClaimTemplates").to_vec(),
            delete_with_set: policy("/whenDeleted"),
            delete_with_pod: policy("/whenScaled"),
        }
    }

    /// Builds the claims for the pod of this ordinal.
    pub(super) fn wanted(&self, owner: &Object, value: &Value, ordinal: u64) -> Vec<Value> {
        let one = |template: &Value| {
            let mut labels =
                at(template, "/metadata/labels").as_object().cloned().unwrap_or_default();
            let own =
                at(value, "/spec/selector/matchLabels").as_object().cloned().unwrap_or_default();
            labels.extend(own);
            let mut claim = json!({
                "apiVersion": "v1", "kind": "PersistentVolumeClaim",
                "metadata": {
                    "name": name(template, owner, ordinal), "namespace": &*owner.key.namespace,
                },
                "spec": at(template, "/spec"),
                "status": {"phase": "Pending"},
            });
            set(&mut claim, &["metadata", "labels"], labels);
            let annotations = at(template, "/metadata/annotations");
            if !annotations.is_null() {
                set(&mut claim, &["metadata", "annotations"], annotations.clone());
            }
            if self.delete_with_set {
                set(
                    &mut claim,
                    &["metadata", "ownerReferences"],
                    vec![reference(KIND, "apps/v1", owner)],
                );
            }
            claim
        };
        self.templates.iter().map(one).collect()
    }

    /// Adds the claims to the pod's volumes, replacing volumes with the same names.
    pub(super) fn mount(&self, pod: &mut Value, owner: &Object, ordinal: u64) {
        if self.templates.is_empty() {
            return;
        }
        let mount = |template: &Value| {
            json!({"name": text(template, "/metadata/name"),
                "persistentVolumeClaim": {"claimName": name(template, owner, ordinal)}})
        };
        let mut volumes: Vec<Value> = self.templates.iter().map(mount).collect();
        let taken: Vec<String> =
            volumes.iter().map(|volume| text(volume, "/name").to_owned()).collect();
        let others = list(pod, "/spec/volumes").iter();
        volumes.extend(
            others
                .filter(|volume| !taken.iter().any(|name| name == text(volume, "/name")))
                .cloned(),
        );
        set(pod, &["spec", "volumes"], volumes);
    }

    /// Updates the claim's owners to match the retention policy. Returns `None` if no change is
    /// needed.
    pub(super) fn update_owners(
        &self,
        claim: &Object,
        owner: &Object,
        pod: &Object,
        condemned: bool,
    ) -> Result<Option<Write>, EncodeError> {
        if claim.facet.deleting.is_some() {
            return Ok(None);
        }
        let to_pod = self.delete_with_pod && condemned;
        let to_set = self.delete_with_set && !to_pod;
        let has = |uid: u128| claim.facet.owners.iter().any(|owner| owner.uid == uid);
        if has(owner.uid.0) == to_set && has(pod.uid.0) == to_pod {
            return Ok(None);
        }
        let mut value = claim.value();
        let ours = [owner.uid.to_string(), pod.uid.to_string()];
        let mut owners: Vec<Value> = list(&value, "/metadata/ownerReferences").to_vec();
        owners.retain(|owner| !ours.iter().any(|uid| uid == text(owner, "/uid")));
        if to_set {
            owners.push(reference(KIND, "apps/v1", owner));
        }
        if to_pod {
            owners.push(reference("Pod", "v1", pod));
        }
        if owners.is_empty() {
            unset(&mut value, &["metadata", "ownerReferences"]);
        } else {
            set(&mut value, &["metadata", "ownerReferences"], owners);
        }
        replace(claim, &value)
    }
}

/// Runs admission on a claim and returns the write that creates it.
///
/// # Errors
/// Admission rejected the claim, or it cannot be encoded.
pub(super) fn admit_and_create(view: &View, mut claim: Value) -> Result<Write, String> {
    let name = text(&claim, "/metadata/name").to_owned();
    admit(view, RESOURCE, &name, &mut claim)?;
    create(RESOURCE, &claim).map_err(|error| error.to_string())
}

fn name(template: &Value, owner: &Object, ordinal: u64) -> String {
    format!("{}-{}-{ordinal}", text(template, "/metadata/name"), owner.key.name)
}

/// Returns an owner reference without `controller` and `blockOwnerDeletion`.
fn reference(kind: &str, version: &str, owner: &Object) -> Value {
    let mut reference = controller_reference(version, kind, owner);
    if let Some(members) = reference.as_object_mut() {
        members.retain(|member, _| member != "controller" && member != "blockOwnerDeletion");
    }
    reference
}

/// Whether the claim is being deleted, or is owned by a previous pod named `pod`.
pub(super) fn is_stale(claim: &Object, pod: &str) -> bool {
    let of_pod =
        claim.facet.owners.iter().any(|owner| &*owner.kind == "Pod" && &*owner.name == pod);
    claim.facet.deleting.is_some() || of_pod
}

/// Returns the StatefulSets whose names match the claim's name.
pub(super) fn claimants(view: &View, claim: &Object) -> Vec<Key> {
    let Some((prefix, ordinal)) = claim.key.name.rsplit_once('-') else { return Vec::new() };
    if ordinal.parse::<u64>().is_err() {
        return Vec::new();
    }
    let named = |set: &&std::sync::Arc<Object>| {
        prefix
            .strip_suffix(&*set.key.name)
            .is_some_and(|rest| rest.len() > 1 && rest.ends_with('-'))
    };
    view.list(SETS, Some(&claim.key.namespace)).filter(named).map(|set| set.key.clone()).collect()
}
