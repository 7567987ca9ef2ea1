//! Reconciles one volume: its phase, and its reclaim policy after the claim is gone.
//!
//! Reclaiming takes three entries. This controller names a node in an annotation, the node reports
//! that it has removed the data, and this controller deletes the volume or makes it available
//! again.
//!
//! That annotation is `rutter.dev/reclaim-node`. A node starts to remove data only while it has a
//! session with a member, and only if no pod has the volume.
use super::report::{normal, report, warning};
use crate::framework::objects::ObjectError;
use crate::framework::writes::{begin_deletion_as, drop_finalizer, replace, without_finalizer};
use api::admission::storage_object_in_use_protection::VOLUME;
use api::kinds::core::persistent_volume::{RECLAIM_NODE, RECLAIMED, bound_claim, source_name};
use api::kinds::storage::storage_class::LOCAL_PATH_PROVISIONER;
use api::typed::core_v1::{Node, PersistentVolume, PersistentVolumeStatus};
use api::typed::{ReclaimPolicy, VolumePhase};
use api::unstructured::annotation;
use api::volume_binding::local_path::{self, FINALIZER};
use api::volume_binding::objects::{
    BOUND_BY_CONTROLLER, Claim, PROVISIONED_BY, Volume, remove_annotation, set_phase,
};
use model::decision::Decision;
use model::revision::Millis;
use serde_json::Value;
use store::context::Context;
use store::view::View;

/// Reclaims a volume that has lost its claim, and makes a volume without a binding available.
pub(super) fn decide(context: Context<'_>, volume: &Volume) -> Result<Decision, ObjectError> {
    let Context { view, now, .. } = context;
    let claim = bound_claim(&volume.value).and_then(|key| view.get_key(&key).cloned());
    let claim = claim.filter(|claim| volume.belongs_to(claim)).map(Claim::new);
    let was_bound = has_claim_uid(volume);
    let own = |claim: &Claim| ["", &*volume.object.key.name].contains(&claim.volume_name());
    if was_bound && claim.as_ref().is_some_and(own) {
        // The claim's decision binds both.
        return Ok(Decision::idle());
    }

    // A deleted volume keeps its finalizer only while a node still has to remove its data.
    let deletes = was_bound && policy(volume) == ReclaimPolicy::Delete;
    let node =
        local_path::node_of(&volume.value).and_then(|node| view.get(Node::RESOURCE, "", node));
    let waits_for_node = deletes && node.is_some() && status(volume).reason() != RECLAIMED;
    if volume.object.facet.deleting.is_some()
        && !waits_for_node
        && let Some(write) = drop_finalizer(&volume.object, FINALIZER)
    {
        return Ok(Decision::one(vec![write], "no node has data to delete"));
    }

    // If the claim got another volume, only a volume that was provisioned for it is reclaimed.
    let provisioned = deletes && !annotation(&volume.value, PROVISIONED_BY).is_empty();
    if was_bound && (claim.is_none() || provisioned) {
        return reclaim(context, volume);
    }
    Ok(Decision::one(
        replace(&volume.object, &available(volume, now))?.into_iter().collect(),
        "available",
    ))
}

fn policy(volume: &Volume) -> ReclaimPolicy {
    PersistentVolume::new(&volume.value).spec().persistent_volume_reclaim_policy()
}

fn status(volume: &Volume) -> PersistentVolumeStatus<'_> {
    PersistentVolume::new(&volume.value).status()
}

/// Whether the volume is or was bound. A `claimRef` without a uid is only a reservation.
fn has_claim_uid(volume: &Volume) -> bool {
    !PersistentVolume::new(&volume.value).spec().claim_ref().uid().is_empty()
}

/// Returns the volume without its claim. A reservation that a user wrote stays.
fn available(volume: &Volume, now: Millis) -> Value {
    let mut value = volume.value.clone();
    if has_claim_uid(volume) {
        PersistentVolume::FIELD.spec().claim_ref().uid().remove(&mut value);
        if [BOUND_BY_CONTROLLER, PROVISIONED_BY]
            .iter()
            .any(|name| !annotation(&value, name).is_empty())
        {
            PersistentVolume::FIELD.spec().claim_ref().remove(&mut value);
        }
    }
    remove_annotation(&mut value, BOUND_BY_CONTROLLER);
    remove_annotation(&mut value, RECLAIM_NODE);
    set_phase(&mut value, VolumePhase::Available.as_str(), now);
    value
}

/// Takes the next step of the reclaim policy of a volume that has lost its claim.
///
/// Only a node can remove the data. So the first decision asks a node through the annotation
/// `RECLAIM_NODE`, and the volume is deleted or reused only after the node has set the reason
/// `RECLAIMED`. Otherwise data could be left behind, or reach the next claim.
fn reclaim(context: Context<'_>, volume: &Volume) -> Result<Decision, ObjectError> {
    let Context { view, now, .. } = context;
    let mut value = volume.value.clone();
    // A volume is external if another provisioner has made it, or if it is a CSI volume that names
    // no provisioner.
    let external = match annotation(&value, PROVISIONED_BY) {
        "" => source_name(&value) == "csi",
        provisioner => provisioner != LOCAL_PATH_PROVISIONER,
    };

    // The cases that need no further work of a node end here.
    let failure_reason = match (policy(volume), status(volume).reason() == RECLAIMED) {
        (ReclaimPolicy::Delete, true) => {
            model::mark!("reclaimed-volume-deleted");
            let write = begin_deletion_as(
                &volume.object,
                [FINALIZER, VOLUME].into_iter().fold(value, without_finalizer),
                now,
            )?;
            return Ok(Decision::one(write.into_iter().collect(), "the node has deleted the data"));
        }
        (ReclaimPolicy::Recycle, true) => {
            let write = replace(&volume.object, &available(volume, now))?;
            return Ok(report(context, &value, normal("VolumeRecycled", "Volume recycled"), write));
        }
        (ReclaimPolicy::Delete, false) if !external => "VolumeFailedDelete",
        (ReclaimPolicy::Recycle, false) => "VolumeFailedRecycle",
        // The policy is `Retain`, or an external provisioner deletes the released volume.
        _ => {
            remove_annotation(&mut value, RECLAIM_NODE);
            set_phase(&mut value, VolumePhase::Released.as_str(), now);
            return Ok(Decision::one(
                replace(&volume.object, &value)?.into_iter().collect(),
                "released",
            ));
        }
    };

    // Ask the node that has the data. Only a failure reaches the Warning Event below.
    match node_with_data(view, volume) {
        // The node has reported a failure, and tries again by itself.
        Ok(node)
            if annotation(&value, RECLAIM_NODE) == node
                && status(volume).phase() == VolumePhase::Failed => {}
        Ok(node) => {
            PersistentVolume::FIELD.metadata().annotations().insert(&mut value, RECLAIM_NODE, node);
            set_phase(&mut value, VolumePhase::Released.as_str(), now);
            return Ok(Decision::one(
                replace(&volume.object, &value)?.into_iter().collect(),
                "released",
            ));
        }
        Err(message) => {
            model::mark!("no-node-can-reclaim-volume");
            remove_annotation(&mut value, RECLAIM_NODE);
            set_phase(&mut value, VolumePhase::Failed.as_str(), now);
            PersistentVolume::FIELD.status().message().set(&mut value, message);
        }
    }
    Ok(report(
        context,
        &value,
        warning(failure_reason, PersistentVolume::new(&value).status().message()),
        replace(&volume.object, &value)?,
    ))
}

/// Returns the node that can apply the reclaim policy, or a message that tells the user what to do.
fn node_with_data<'a>(view: &'a View, volume: &'a Volume) -> Result<&'a str, String> {
    if let Some(node) = local_path::node_of(&volume.value) {
        return view.get(Node::RESOURCE, "", node).map(|_| node).ok_or_else(|| {
            format!(
                "the data is on node {node}, which was deleted; let the node join again, or \
                delete this volume"
            )
        });
    }
    let mut nodes = view.list(Node::RESOURCE, None).filter(|node| volume.is_reachable_from(node));
    let problem = match (policy(volume), source_name(&volume.value), nodes.next(), nodes.next()) {
        (ReclaimPolicy::Delete, ..) => "Rutter deletes only the volumes that it has provisioned",
        (_, "hostPath" | "local", Some(node), None) => return Ok(&node.key.name),
        (_, "hostPath" | "local", ..) => {
            "a volume is recycled only if its nodeAffinity selects exactly one node"
        }
        _ => "only hostPath and local volumes can be recycled",
    };
    Err(format!(
        "{problem}; remove the data yourself, then delete this volume or remove its claimRef"
    ))
}
