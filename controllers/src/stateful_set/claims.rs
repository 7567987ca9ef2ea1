//! The PersistentVolumeClaims of a StatefulSet's pods, named `<template>-<set>-<ordinal>`.
//!
//! The retention policy determines their owner references. The garbage collector deletes them.

use super::identity;
use crate::framework::fields;
use crate::framework::objects::{ObjectError, admit};
use crate::framework::owner_references::{controller_reference, owners_except};
use crate::framework::writes::{create, replace};
use api::typed::apps_v1::{StatefulSet, StatefulSetSpec};
use api::typed::core_v1::{PersistentVolumeClaim, Pod};
use api::typed::{AnyObject, FromJson, Map};
use model::command::Write;
use model::object::Object;
use model::object::facet::Owner;
use model::object::key::Key;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use store::context::Context;
use store::view::View;

/// A StatefulSet's claim templates and retention policy.
pub(super) struct ClaimTemplates {
    templates: Vec<Value>,
    /// The labels that the set selects, which each claim gets.
    match_labels: Value,
    /// Whether the claims are deleted with the set (`whenDeleted: Delete`).
    delete_with_set: bool,
    /// Whether a scale-down deletes the claims with their pod (`whenScaled: Delete`).
    delete_with_pod: bool,
}

impl ClaimTemplates {
    pub(super) fn read(spec: StatefulSetSpec<'_>) -> Self {
        let policy = spec.persistent_volume_claim_retention_policy();
        Self {
            templates: spec.volume_claim_templates().as_slice().to_vec(),
            match_labels: spec.selector().match_labels().json().clone(),
            delete_with_set: policy.when_deleted() == "Delete",
            delete_with_pod: policy.when_scaled() == "Delete",
        }
    }

    fn templates(&self) -> impl Iterator<Item = PersistentVolumeClaim<'_>> {
        self.templates.iter().map(PersistentVolumeClaim::new)
    }

    /// Returns the names of the claims for the pod of this ordinal, in the order of the templates.
    pub(super) fn names(&self, owner: &Object, ordinal: u64) -> Vec<String> {
        self.templates().map(|template| name(template, owner, ordinal)).collect()
    }

    /// Runs admission on the claim `name` from the template `at`, and returns the write that
    /// creates it.
    ///
    /// # Errors
    /// Admission rejected the claim, or it cannot be encoded.
    pub(super) fn create(
        &self,
        context: Context<'_>,
        owner: &Object,
        at: usize,
        name: &str,
    ) -> Result<Write, String> {
        let template = PersistentVolumeClaim::new(&self.templates[at]);
        let selected = Map::<&str>::from_json(&self.match_labels);
        let labels: BTreeMap<&str, &str> =
            template.metadata().labels().iter().chain(selected.iter()).collect();
        let mut claim = json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim",
            "metadata": {"name": name, "namespace": &*owner.key.namespace, "labels": labels},
            "spec": template.spec().json(),
            "status": {"phase": "Pending"},
        });
        let metadata = PersistentVolumeClaim::FIELD.metadata();
        fields::copy(metadata.annotations(), template.json(), &mut claim);
        if self.delete_with_set {
            metadata.owner_references().push(&mut claim, identity::owner_reference(owner));
        }

        admit(context, PersistentVolumeClaim::RESOURCE, name, &mut claim)?;
        create(PersistentVolumeClaim::RESOURCE, &claim).map_err(|error| error.to_string())
    }

    /// Adds the claims to the volumes of a pod's template, replacing volumes with the same names.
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
        let names: BTreeSet<&str> = self.templates().map(|claim| claim.metadata().name()).collect();
        let others =
            Pod::new(pod).spec().volumes().iter().filter(|volume| !names.contains(volume.name()));
        let volumes: Vec<Value> =
            claimed.chain(others.map(|volume| volume.json().clone())).collect();
        Pod::FIELD.spec().volumes().set(pod, volumes);
    }

    /// Whether the retention policy would delete the claim, but something else controls it.
    pub(super) fn has_other_controller(
        &self,
        claim: &Object,
        owner: &Object,
        pod: &Object,
    ) -> bool {
        let is_other = |controller: &Owner| ![owner.uid.0, pod.uid.0].contains(&controller.uid);
        (self.delete_with_set || self.delete_with_pod)
            && claim.facet.controller().is_some_and(is_other)
    }

    /// Makes the set or the pod the claim's controller, as the retention policy says. Returns
    /// `None` if no change is needed.
    ///
    /// This controller deletes no claim. It chooses the owner, and the garbage collector deletes
    /// the claim after that owner. `condemned` says that a scale-down removes the pod.
    pub(super) fn update_owners(
        &self,
        claim: &Object,
        owner: &Object,
        pod: &Object,
        condemned: bool,
    ) -> Result<Option<Write>, ObjectError> {
        let owners = &claim.facet.owners;
        // The garbage collector deletes the claim of an earlier set or pod with the same name.
        let is_leaving = claim.facet.deleting.is_some()
            || has_earlier_owner(claim, StatefulSet::KIND, owner)
            || has_earlier_owner(claim, Pod::KIND, pod);
        if is_leaving {
            return Ok(None);
        }

        // Only a condemned pod owns its claims, so a pod that is merely replaced keeps its data.
        let wanted = if self.has_other_controller(claim, owner, pod) {
            None
        } else if self.delete_with_pod && condemned {
            Some((Pod::API_VERSION, Pod::KIND, pod))
        } else {
            self.delete_with_set.then_some((StatefulSet::API_VERSION, StatefulSet::KIND, owner))
        };

        // This runs for each claim in each decision, so the comparison uses only the facet.
        let ours = owners.iter().filter(|known| [owner.uid.0, pod.uid.0].contains(&known.uid));
        let ours = ours.map(|known| (known.uid, known.controller));
        if ours.eq(wanted.map(|(_, _, object)| (object.uid.0, true))) {
            return Ok(None);
        }

        // Replace the references to the set and the pod, and keep those of other owners.
        let mut value = claim.value();
        let ours = [owner.uid.to_string(), pod.uid.to_string()];
        let mut owners =
            owners_except(AnyObject::new(&value), |owner| ours.iter().any(|uid| uid == owner));
        owners.extend(
            wanted.map(|(version, kind, object)| controller_reference(version, kind, object)),
        );
        PersistentVolumeClaim::FIELD.metadata().owner_references().set_items(&mut value, owners);
        replace(claim, &value)
    }
}

/// Whether an owner of the claim has the kind and name of `object`, but another uid.
fn has_earlier_owner(claim: &Object, kind: &str, object: &Object) -> bool {
    claim.facet.owners.iter().any(|known| {
        (&*known.kind, &*known.name) == (kind, &*object.key.name) && known.uid != object.uid.0
    })
}

fn name(template: PersistentVolumeClaim<'_>, owner: &Object, ordinal: u64) -> String {
    format!("{}-{}-{ordinal}", template.metadata().name(), owner.key.name)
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
    view.list(StatefulSet::RESOURCE, Some(&claim.key.namespace))
        .filter(|set| is_prefix_for(prefix, &set.key.name))
        .map(|set| set.key.clone())
        .collect()
}

/// Whether `prefix` has the form `<template>-<set>`.
fn is_prefix_for(prefix: &str, set: &str) -> bool {
    prefix.strip_suffix(set).is_some_and(|rest| rest.len() > 1 && rest.ends_with('-'))
}
