//! The PersistentVolumeClaims of a StatefulSet's pods, named `<template>-<set>-<ordinal>`.
//!
//! The retention policy determines their owner references. The garbage collector deletes them.

use crate::framework::fields;
use crate::framework::objects::{EncodeError, admit};
use crate::framework::owner_references::owners_except;
use crate::framework::writes::{create, replace};
use api::typed::AnyObject;
use api::typed::apps_v1::{StatefulSet, StatefulSetSpec};
use api::typed::core_v1::{PersistentVolumeClaim, Pod};
use model::command::Write;
use model::object::Object;
use model::object::key::Key;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use store::view::View;

/// A StatefulSet's claim templates and retention policy.
pub(super) struct ClaimTemplates {
    templates: Vec<Value>,
    /// `whenDeleted: Delete`.
    delete_with_set: bool,
    /// `whenScaled: Delete`.
    delete_with_pod: bool,
}

impl ClaimTemplates {
    pub(super) fn read(spec: StatefulSetSpec<'_>) -> Self {
        let policy = spec.persistent_volume_claim_retention_policy();
        Self {
            templates: spec.volume_claim_templates().as_slice().to_vec(),
            delete_with_set: policy.when_deleted() == "Delete",
            delete_with_pod: policy.when_scaled() == "Delete",
        }
    }

    fn templates(&self) -> impl Iterator<Item = PersistentVolumeClaim<'_>> {
        self.templates.iter().map(PersistentVolumeClaim::new)
    }

    /// Builds the claims for the pod of this ordinal.
    pub(super) fn wanted(&self, owner: &Object, set: StatefulSet<'_>, ordinal: u64) -> Vec<Value> {
        let build = |template: PersistentVolumeClaim<'_>| {
            let labels: BTreeMap<&str, &str> = template
                .metadata()
                .labels()
                .iter()
                .chain(set.spec().selector().match_labels().iter())
                .collect();
            let mut claim = json!({
                "apiVersion": "v1", "kind": "PersistentVolumeClaim",
                "metadata": {
                    "name": name(template, owner, ordinal), "namespace": &*owner.key.namespace,
                    "labels": labels,
                },
                "spec": template.spec().json(),
                "status": {"phase": "Pending"},
            });
            let metadata = PersistentVolumeClaim::FIELD.metadata();
            fields::copy(metadata.annotations(), template.json(), &mut claim);
            if self.delete_with_set {
                metadata.owner_references().push(
                    &mut claim,
                    reference(StatefulSet::API_VERSION, StatefulSet::KIND, owner),
                );
            }
            claim
        };
        self.templates().map(build).collect()
    }

    /// Adds the claims to the pod's volumes, replacing volumes with the same names.
    pub(super) fn mount(&self, pod: &mut Value, owner: &Object, ordinal: u64) {
        if self.templates.is_empty() {
            return;
        }
        let claimed = self.templates().map(|template| {
            json!({
                "name": template.metadata().name(),
                "persistentVolumeClaim": {"claimName": name(template, owner, ordinal)},
            })
        });
        let others = Pod::new(pod).spec().volumes().iter().filter(|volume| {
            self.templates().all(|template| template.metadata().name() != volume.name())
        });
        let volumes: Vec<Value> =
            claimed.chain(others.map(|volume| volume.json().clone())).collect();
        Pod::FIELD.spec().volumes().set(pod, volumes);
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
        let mut owners =
            owners_except(AnyObject::new(&value), |owner| ours.iter().any(|uid| uid == owner));
        if to_set {
            owners.push(reference(StatefulSet::API_VERSION, StatefulSet::KIND, owner));
        }
        if to_pod {
            owners.push(reference(Pod::API_VERSION, Pod::KIND, pod));
        }
        PersistentVolumeClaim::FIELD.metadata().owner_references().set_items(&mut value, owners);
        replace(claim, &value)
    }
}

/// Runs admission on a claim and returns the write that creates it.
///
/// # Errors
/// Admission rejected the claim, or it cannot be encoded.
pub(super) fn admit_and_create(view: &View, mut claim: Value) -> Result<Write, String> {
    let name = name_of(&claim).to_owned();
    admit(view, PersistentVolumeClaim::RESOURCE, &name, &mut claim)?;
    create(PersistentVolumeClaim::RESOURCE, &claim).map_err(|error| error.to_string())
}

pub(super) fn name_of(claim: &Value) -> &str {
    PersistentVolumeClaim::new(claim).metadata().name()
}

fn name(template: PersistentVolumeClaim<'_>, owner: &Object, ordinal: u64) -> String {
    format!("{}-{}-{ordinal}", template.metadata().name(), owner.key.name)
}

/// Returns an owner reference without `controller` and `blockOwnerDeletion`.
fn reference(api_version: &str, kind: &str, owner: &Object) -> Value {
    json!({
        "apiVersion": api_version, "kind": kind, "name": &*owner.key.name,
        "uid": owner.uid.to_string(),
    })
}

/// Whether the claim is being deleted, or is owned by a previous pod named `pod`.
pub(super) fn is_stale(claim: &Object, pod: &str) -> bool {
    let of_pod =
        claim.facet.owners.iter().any(|owner| &*owner.kind == Pod::KIND && &*owner.name == pod);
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
    view.list(StatefulSet::RESOURCE, Some(&claim.key.namespace))
        .filter(named)
        .map(|set| set.key.clone())
        .collect()
}
