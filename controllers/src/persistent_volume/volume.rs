//! Reconciles one volume: its phase, and its reclaim policy after the claim is gone.
//!
//! Reclaiming takes three entries. This controller names a node in an annotation, the node reports
//! that it has removed the data, and this controller deletes the volume or makes it available
//! again.
use super::report::{normal, report, warning};
use crate::framework::objects::EncodeError;
use crate::framework::writes::{begin_deletion_as, drop_finalizer, replace, without_finalizer};
use api::admission::storage_object_in_use_protection::VOLUME;
use api::kinds::core::persistent_volume::{RECLAIM_NODE, RECLAIMED, bound_claim, source_name};
use api::kinds::storage::storage_class::LOCAL_PATH_PROVISIONER;
use api::unstructured::{annotation, set, text, unset};
use api::volume_binding::local_path::{self, FINALIZER};
use api::volume_binding::objects::{
    BOUND_BY_CONTROLLER, Claim, PROVISIONED_BY, Volume, remove_annotation, set_phase,
};
use model::decision::Decision;
use model::revision::Millis;
use serde_json::Value;
use store::context::Context;
use store::view::View;

pub(super) fn decide(context: Context<'_>, volume: &Volume) -> Result<Decision, EncodeError> {
    let Context { view, now, .. } = context;
    let claim = bound_claim(&volume.value).and_then(|key| view.get_key(&key).cloned());
    let claim = claim.filter(|claim| volume.belongs_to(claim)).map(Claim::new);
    let was_bound = !text(&volume.value, "/spec/claimRef/uid").is_empty();
    let own = |claim: &Claim| ["", &*volume.object.key.name].contains(&claim.volume_name());
    if was_bound && claim.as_ref().is_some_and(own) {
        // The claim's decision binds both.
        return Ok(Decision::idle());
    }
    let deletes = was_bound && policy(volume) == "Delete";
    let node = local_path::node_of(&volume.value).and_then(|node| view.get("nodes", "", node));
    let waits_for_node = deletes && node.is_some() && volume.value["status"]["reason"] != RECLAIMED;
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

fn policy(volume: &Volume) -> &str {
    text(&volume.value, "/spec/persistentVolumeReclaimPolicy")
}

/// Returns the volume without its claim. A reservation that a user wrote stays.
fn available(volume: &Volume, now: Millis) -> Value {
    let mut value = volume.value.clone();
    if !text(&value, "/spec/claimRef/uid").is_empty() {
        unset(&mut value, &["spec", "claimRef", "uid"]);
        if [BOUND_BY_CONTROLLER, PROVISIONED_BY]
            .iter()
            .any(|name| !annotation(&value, name).is_empty())
        {
            unset(&mut value, &["spec", "claimRef"]);
        }
    }
    remove_annotation(&mut value, BOUND_BY_CONTROLLER);
    remove_annotation(&mut value, RECLAIM_NODE);
    set_phase(&mut value, "Available", now);
    value
}

fn reclaim(context: Context<'_>, volume: &Volume) -> Result<Decision, EncodeError> {
    let (Context { view, now, .. }, mut value) = (context, volume.value.clone());
    let external = match annotation(&value, PROVISIONED_BY) {
        "" => source_name(&value) == "csi",
        provisioner => provisioner != LOCAL_PATH_PROVISIONER,
    };
    let reason = match (policy(volume), value["status"]["reason"] == RECLAIMED) {
        ("Delete", true) => {
            let write = begin_deletion_as(
                &volume.object,
                [FINALIZER, VOLUME].into_iter().fold(value, without_finalizer),
                now,
            )?;
            return Ok(Decision::one(write.into_iter().collect(), "the node has deleted the data"));
        }
        ("Recycle", true) => {
            let write = replace(&volume.object, &available(volume, now))?;
            return Ok(report(context, &value, normal("VolumeRecycled", "Volume recycled"), write));
        }
        ("Delete", false) if !external => "VolumeFailedDelete",
        ("Recycle", false) => "VolumeFailedRecycle",
        _ => {
            remove_annotation(&mut value, RECLAIM_NODE);
            set_phase(&mut value, "Released", now);
            return Ok(Decision::one(
                replace(&volume.object, &value)?.into_iter().collect(),
                "released",
            ));
        }
    };
    match node_with_data(view, volume) {
        // The node has reported a failure, and tries again by itself.
        Ok(node)
            if annotation(&value, RECLAIM_NODE) == node && value["status"]["phase"] == "Failed" => {
        }
        Ok(node) => {
            set(&mut value, &["metadata", "annotations", RECLAIM_NODE], node);
            set_phase(&mut value, "Released", now);
            return Ok(Decision::one(
                replace(&volume.object, &value)?.into_iter().collect(),
                "released",
            ));
        }
        Err(message) => {
            remove_annotation(&mut value, RECLAIM_NODE);
            set_phase(&mut value, "Failed", now);
            set(&mut value, &["status", "message"], message);
        }
    }
    Ok(report(
        context,
        &value,
        warning(reason, text(&value, "/status/message")),
        replace(&volume.object, &value)?,
    ))
}

/// Returns the node that can apply the reclaim policy, or a message that tells the user what to do.
fn node_with_data<'a>(view: &'a View, volume: &'a Volume) -> Result<&'a str, String> {
    if let Some(node) = local_path::node_of(&volume.value) {
        return view.get("nodes", "", node).map(|_| node).ok_or_else(|| {
            format!(
                "the data is on node {node}, which was deleted; let the node join again, or \
                delete this volume"
            )
        });
    }
    let mut nodes = view.list("nodes", None).filter(|node| volume.is_reachable_from(node));
    let problem = match (policy(volume), source_name(&volume.value), nodes.next(), nodes.next()) {
        ("Delete", ..) => "Rutter deletes only the volumes that it has provisioned",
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
