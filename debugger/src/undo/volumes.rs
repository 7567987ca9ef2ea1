//! Gives a restored claim its volume again.
//!
//! The volume is reserved for the claim's name in the command that creates the claim, and the
//! volume controller binds the two. A deleted volume of the built-in provisioner is created again,
//! because its node keeps the directory for a while.
use super::messages::Topic;
use super::plan::{Plan, Step};
use super::version::Version;
use crate::describe::short_name;
use crate::past::Past;
use crate::reference::last_version;
use api::admission::storage_object_in_use_protection::VOLUME;
use api::format::shell::Command;
use api::kinds::core::persistent_volume::{
    DELETED_DATA_KEPT, RECLAIM_NODE, RECLAIMED, RESTORED, bound_claim,
};
use api::status::Status;
use api::typed::ReclaimPolicy;
use api::typed::core_v1::{Node, PersistentVolume, PersistentVolumeClaim};
use api::volume_binding::local_path;
use api::volume_binding::objects::{
    BIND_COMPLETED, BOUND_BY_CONTROLLER, SELECTED_NODE, VOLUMES, remove_annotation,
};
use model::object::Object;
use model::object::key::Key;
use model::revision::Revision;
use serde_json::{Value, json};
use std::sync::Arc;
use store::history::query::{ChangeQuery, Scope};

enum Fate {
    /// The claim can bind the volume as it is.
    Free,
    /// This version of the volume is released from the claim.
    Released(Arc<Object>),
    /// The data is gone, for this reason.
    Lost(&'static str),
}

/// Adds the step for the volume of the deleted claim `source`. If its data is lost, `claim` is
/// changed so that it gets a new volume.
pub(super) fn reconnect(
    past: Past<'_>,
    source: &Object,
    claim: &mut Value,
    plan: &mut Plan,
) -> Result<(), Status> {
    let volume_name = PersistentVolumeClaim::new(claim).spec().volume_name();
    if volume_name.is_empty() || source.facet.field("status.phase") != Some("Bound") {
        return Ok(());
    }
    let key = Key::new(VOLUMES, "", volume_name);
    let name = short_name(past.kinds, &source.key);

    match fate(past, source, &key)? {
        Fate::Free => {}
        Fate::Released(volume) => {
            if past.present.get_key(&key).is_none() {
                let message = format!(
                    "the data of {name} comes back, unless its node was short of disk space"
                );
                plan.status.remark(Topic::Note, message);
            }
            let version = Version::open(past, &volume).expect("only Secrets are sealed");
            let spec = PersistentVolume::new(&version.value).spec();
            if spec.persistent_volume_reclaim_policy() == ReclaimPolicy::Delete
                && local_path::node_of(&version.value).is_none()
            {
                let message = format!("a provisioner may have begun to delete the data of {name}");
                plan.status.remark(Topic::Note, message);
            }
            plan.steps.push(Step::PutVolume(key, reserve(version.into_creation())));
        }
        Fate::Lost(reason) => {
            PersistentVolumeClaim::FIELD.spec().volume_name().remove(claim);
            for annotation in [BIND_COMPLETED, BOUND_BY_CONTROLLER, SELECTED_NODE] {
                remove_annotation(claim, annotation);
            }
            plan.status.remark(Topic::Lost, format!("the data of {name}: {reason}"));
        }
    }
    Ok(())
}

/// The message for a claim that was created anew since `moment`, as a StatefulSet does at once.
pub(super) fn describe_replaced(past: Past<'_>, claim: &Key, moment: Revision) -> String {
    let name = short_name(past.kinds, claim);
    let restore = Command::new("rutter restore").namespace(&claim.namespace).word(&name);
    let restore = restore.flags(&["--at"]).word(moment);
    format!(
        "{name} exists again without its earlier volume; to get that, scale down its workload, \
         delete the claim, and run `{restore}`"
    )
}

/// Whether the object is a volume as `reconnect` writes it. It follows its claim, so an undo leaves
/// it to the volume controller.
pub(super) fn is_reserved_by_restore(object: &Object) -> bool {
    if &*object.key.resource != VOLUMES {
        return false;
    }
    let value = object.value();
    let volume = PersistentVolume::new(&value);
    volume.metadata().annotations().get(RESTORED).is_some()
        && volume.spec().claim_ref().uid().is_empty()
}

fn fate(past: Past<'_>, claim: &Object, key: &Key) -> Result<Fate, Status> {
    let present = past.present.get_key(key);
    let (object, deleted_at) = match present {
        Some(present) => (present.clone(), None),
        None => match past.changes(&ChangeQuery::newest(Scope::object(key), 1))?.pop() {
            Some(deletion) => (deletion.event.object.clone(), Some(deletion.event.time)),
            None => return Ok(Fate::Lost("its volume was deleted")),
        },
    };
    let value = object.value();
    let volume = PersistentVolume::new(&value);
    let owner = bound_claim(&value);
    let uid = volume.spec().claim_ref().uid();
    let policy = volume.spec().persistent_volume_reclaim_policy();
    if policy == ReclaimPolicy::Recycle {
        return Ok(Fate::Lost("its volume was recycled"));
    }
    if present.is_some() && uid.is_empty() && owner.as_ref().is_none_or(|owner| *owner == claim.key)
    {
        return Ok(Fate::Free);
    }

    // The step needs no rights to volumes, so the volume must have belonged to the caller's claim.
    // That may be a later one of this name, which an earlier restore has created.
    let has_uid = |claim: &Object| claim.uid.to_string() == uid;
    let is_own =
        has_uid(claim) || last_version(past, &claim.key)?.is_some_and(|last| has_uid(&last));
    if owner.as_ref() != Some(&claim.key) || !is_own {
        return Ok(Fate::Lost("its volume was given to another claim"));
    }

    // The node may have removed a part of the data before it reports anything.
    let is_reclaiming = volume.metadata().annotations().get(RECLAIM_NODE).is_some()
        || volume.status().reason() == RECLAIMED;
    if is_reclaiming && !local_path::keeps_deleted_data(&value) {
        return Ok(Fate::Lost("its volume was set to keep no deleted data"));
    }

    let node = local_path::node_of(&value).filter(|_| volume.status().reason() == RECLAIMED);
    Ok(match (deleted_at, node) {
        (None, _) if object.facet.deleting.is_some() => Fate::Lost("its volume is being deleted"),
        (None, _) => Fate::Released(object),
        (Some(_), None) => Fate::Lost("its volume was deleted"),
        (Some(time), _) if past.now.since(time) >= DELETED_DATA_KEPT => {
            Fate::Lost("a node keeps a deleted volume only for a day")
        }
        (_, Some(node)) if past.present.get(Node::RESOURCE, "", node).is_none() => {
            Fate::Lost("its node was deleted")
        }
        _ => Fate::Released(object),
    })
}

/// Turns the binding into a reservation, which also cancels a request to delete the data.
fn reserve(mut volume: Value) -> Value {
    let node = local_path::node_of(&volume).map(str::to_owned);
    if node.is_some() {
        let mut finalizers =
            PersistentVolume::new(&volume).metadata().finalizers().as_slice().to_vec();
        for finalizer in [json!(VOLUME), json!(local_path::FINALIZER)] {
            if !finalizers.contains(&finalizer) {
                finalizers.push(finalizer);
            }
        }
        PersistentVolume::FIELD.metadata().finalizers().set_items(&mut volume, finalizers);
    }
    PersistentVolume::FIELD.spec().claim_ref().uid().remove(&mut volume);
    PersistentVolume::FIELD.spec().claim_ref().resource_version().remove(&mut volume);
    remove_annotation(&mut volume, RECLAIM_NODE);
    let annotations = PersistentVolume::FIELD.metadata().annotations();
    annotations.insert(&mut volume, RESTORED, node.unwrap_or_default());
    volume
}
