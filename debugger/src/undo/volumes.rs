//! Gives a restored claim its volume again.
//!
//! The volume is reserved for the claim's name in the command that creates the claim, and the
//! volume controller binds the two. A deleted volume of the built-in provisioner is created again,
//! because its node keeps the directory for a while.
//!
//! A StatefulSet makes a deleted claim anew at once, with an empty volume. An undo then reserves
//! the earlier volume, and deletes the new claim and its pod. The StatefulSet makes both once more,
//! and this claim binds the reserved volume. The newer volume is retained, so no data is destroyed.
use super::messages::Topic;
use super::plan::{Plan, Step};
use super::version::Version;
use super::{access, kinds, recorded};
use crate::describe::short_name;
use crate::forecast::effects::VolumeData;
use crate::past::Past;
use crate::reference::last_version;
use crate::scan::{self, Scan};
use api::admission::storage_object_in_use_protection::VOLUME;
use api::format::shell::Command;
use api::kinds::core::persistent_volume::{
    DELETED_DATA_KEPT, RECLAIM_NODE, RECLAIMED, RESTORED, bound_claim,
};
use api::kinds::core::pod::references::volume_claims;
use api::status::Status;
use api::typed::ReclaimPolicy;
use api::typed::apps_v1::StatefulSet;
use api::typed::core_v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod};
use api::volume_binding::local_path;
use api::volume_binding::objects::{
    BIND_COMPLETED, BOUND_BY_CONTROLLER, CLAIMS, Claim, SELECTED_NODE, VOLUMES, Volume,
    remove_annotation,
};
use model::object::Object;
use model::object::key::Key;
use model::revision::{Millis, Revision};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use store::history::query::{Authors, ChangeQuery, RecordedChange, Scope};

/// The annotation of a volume that an undo has retained. It has the policy that the volume had.
const SET_ASIDE: &str = "rutter.dev/set-aside";

enum Fate {
    /// The claim can bind this volume as it is.
    Free(Arc<Object>),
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
    let key = key_of(claim);
    if key.name.is_empty() || !kinds::has_data(source) {
        return Ok(());
    }
    let (topic, message) = match fate(past, source, &key)? {
        Fate::Free(volume) => (Topic::Data, describe_return(past, &source.key, &volume)),
        Fate::Released(volume) => {
            add_reservation(past, &source.key, &volume, plan);
            (Topic::Data, describe_return(past, &source.key, &volume))
        }
        Fate::Lost(reason) => {
            PersistentVolumeClaim::FIELD.spec().volume_name().remove(claim);
            for annotation in [BIND_COMPLETED, BOUND_BY_CONTROLLER, SELECTED_NODE] {
                remove_annotation(claim, annotation);
            }
            let name = short_name(past.kinds, &source.key);
            (Topic::Lost, format!("the data of {name}: {reason}"))
        }
    };
    if !plan.saved_claims.contains(&source.key) {
        plan.status.remark(topic, message);
    }
    Ok(())
}

/// Prepares the deleted volume `source` for its return. If its claim is gone, it is reserved for
/// the claim's name, because its reclaim policy would delete it again, because its node must bring
/// back the data, or because the claim is among the `returning` objects.
pub(super) fn keep_for_claim(
    past: Past<'_>,
    source: &Object,
    volume: &mut Value,
    returning: &BTreeSet<Key>,
    plan: &mut Plan,
) -> Result<(), Status> {
    let spec = PersistentVolume::new(volume).spec();
    let claim = bound_claim(volume).and_then(|key| past.present.get_key(&key));
    let uid = spec.claim_ref().uid();
    if uid.is_empty() || claim.is_some_and(|claim| claim.uid.to_string() == uid) {
        return Ok(());
    }
    let is_retained = spec.persistent_volume_reclaim_policy() == ReclaimPolicy::Retain;
    let has_claim = bound_claim(volume).is_some_and(|claim| returning.contains(&claim));
    let deletion = past.changes(&ChangeQuery::newest(Scope::object(&source.key), 1))?.pop();
    let is_reclaimed = deletion.as_ref().is_some_and(|deletion| {
        PersistentVolume::new(&deletion.event.object.value()).status().reason() == RECLAIMED
    });
    if is_retained && !has_claim && !is_reclaimed {
        return Ok(());
    }

    *volume = reserve(volume.take());
    let name = short_name(past.kinds, &source.key);
    let message = format!("{name}: it is reserved for a new claim with the name of its last one");
    plan.status.remark(Topic::Different, message);
    let Some(deletion) = deletion else { return Ok(()) };
    let last = deletion.event.object.value();
    if is_reclaimed && let Some(reason) = loss_of_deleted(past, &last, deletion.event.time) {
        plan.status.remark(Topic::Lost, format!("the data of {name}: {reason}"));
    } else {
        plan.status.remark(Topic::Data, describe_return(past, &source.key, &deletion.event.object));
    }
    Ok(())
}

/// Adds the steps that give a StatefulSet the volume of the claim `earlier` again, in place of that
/// of the claim that it has made anew. Returns `false`, and adds nothing, if that is not possible.
pub(super) fn exchange(
    past: Past<'_>,
    earlier: &Arc<Object>,
    plan: &mut Plan,
) -> Result<bool, Status> {
    let key = &earlier.key;
    let present = past.present.get_key(key).expect("another claim has the name");
    let fate = fate(past, earlier, &key_of(&earlier.value()))?;
    let (Fate::Free(volume) | Fate::Released(volume)) = fate else { return Ok(false) };
    // A pod that nobody makes anew must not be deleted, and would keep the claim in use.
    let pods = users(past, present);
    let is_replaceable = |pod: &&Arc<Object>| {
        kinds::has_controller_of_kind(pod, StatefulSet::KIND) && past.access.may_read(pod)
    };
    let reserved = Version::open(past, &volume).expect("only Secrets are sealed").value;
    let body = api::kinds::body(VOLUMES, &reserved)
        .map_err(|error| Status::internal(error.to_string()))?;
    let reserved = body.join(volume.key.clone(), volume.uid, volume.created, volume.revision);
    let fits = Claim::new(present.clone()).check_volume(&Volume::new(Arc::new(reserved))).is_ok();
    if !fits || !pods.iter().all(is_replaceable) || !is_made_by_stateful_set(past, present)? {
        return Ok(false);
    }

    let deleted: Vec<&Key> = pods.iter().map(|pod| &pod.key).chain([key]).collect();
    plan.steps.retain(|step| step.key().is_none_or(|key| !deleted.contains(&key)));
    plan.steps.extend(deleted.into_iter().cloned().map(Step::Delete));
    add_reservation(past, key, &volume, plan);

    let name = short_name(past.kinds, key);
    let volume_name = short_name(past.kinds, &volume.key);
    let message = format!("the earlier {volume_name}: {}", describe_return(past, key, &volume));
    plan.status.remark(Topic::Data, message);
    let message =
        format!("{name} is made anew by its StatefulSet, and then has its earlier volume");
    plan.status.remark(Topic::Data, message);
    let newer = past.present.get_key(&key_of(&present.value()));
    if let Some(newer) = newer.filter(|newer| Volume::new((*newer).clone()).belongs_to(present)) {
        let version = Version::open(past, newer).expect("only Secrets are sealed");
        plan.steps.push(Step::PutVolume(newer.key.clone(), set_aside(version.into_creation())));
        // The claim names its volume, so the caller knows that name.
        let message = format!(
            "what was written to {name} since it was replaced stays in {}, until an administrator \
             deletes that",
            short_name(past.kinds, &newer.key)
        );
        plan.status.remark(Topic::Data, message);
    }
    Ok(true)
}

/// Whether the object is a claim that a StatefulSet has made, and would make again.
pub(super) fn is_made_by_stateful_set(past: Past<'_>, claim: &Object) -> Result<bool, Status> {
    if &*claim.key.resource != CLAIMS || !kinds::has_template(past, &claim.key) {
        return Ok(false);
    }
    let query = ChangeQuery::newest(Scope::object(&claim.key), 1);
    let query = ChangeQuery { authors: Authors::Clients, ..query };
    let creates = |change: &RecordedChange| {
        change.event.before.is_none()
            && change.event.object.uid == claim.uid
            && !recorded::is_routine(past, change)
    };
    Ok(matches!(Scan::filtered(past, query, &creates).step()?, scan::ScanStep::End))
}

/// Whether `after` is a volume that has lost the policy `Retain` of `before`.
pub(super) fn ends_retention(before: &Object, after: &Object) -> bool {
    let retains = |volume: &Object| {
        let value = volume.value();
        PersistentVolume::new(&value).spec().persistent_volume_reclaim_policy()
            == ReclaimPolicy::Retain
    };
    &*after.key.resource == VOLUMES && retains(before) && !retains(after)
}

/// Returns the last version of a volume that its policy has deleted, if its node still has the
/// data.
pub(super) fn recoverable(past: Past<'_>, volume: &Object) -> Result<Option<Arc<Object>>, Status> {
    if past.present.get_key(&volume.key).is_some() {
        return Ok(None);
    }
    let deletion = past.changes(&ChangeQuery::newest(Scope::object(&volume.key), 1))?.pop();
    let deletion = deletion.filter(|RecordedChange { event, .. }| {
        event.object.uid == volume.uid
            && loss_of_deleted(past, &event.object.value(), event.time).is_none()
    });
    Ok(deletion.map(|deletion| deletion.event.object.clone()))
}

/// Names the volume in what is said of a claim that `exchange` replaces, because that has two.
pub(super) fn name_newer(past: Past<'_>, plan: &Plan, data: &mut VolumeData) {
    let claim =
        data.claim.as_ref().and_then(|name| past.present.get(CLAIMS, &data.namespace, name));
    let Some(volume) = claim.map(|claim| key_of(&claim.value())) else { return };
    if plan.steps.iter().any(|step| matches!(step, Step::PutVolume(key, _) if *key == volume)) {
        data.message = format!("today's {}: {}", short_name(past.kinds, &volume), data.message);
    }
}

/// The message for the claim `earlier` of `moment`, whose name another claim has taken.
pub(super) fn describe_replaced(
    past: Past<'_>,
    earlier: &Object,
    moment: Revision,
) -> Result<String, Status> {
    let claim = &earlier.key;
    let name = short_name(past.kinds, claim);
    if let Fate::Lost(reason) = fate(past, earlier, &key_of(&earlier.value()))? {
        return Ok(format!("{name} exists again without its earlier volume: {reason}"));
    }
    let restore = Command::new("rutter restore").namespace(&claim.namespace).word(&name);
    let mut restore = restore.flags(&["--at"]).word(moment);
    if access::is_of_other_namespace(past, &claim.namespace, moment)? {
        restore = restore.flags(&["--into-new-namespace"]);
    }
    Ok(format!(
        "{name} exists again without its earlier volume; to get that, scale down its workload, \
         delete the claim, and run `{restore}`"
    ))
}

/// Whether the object is a volume as this module writes it. It follows its claim, so an undo leaves
/// it to the volume controller.
pub(super) fn is_reserved_by_restore(object: &Object) -> bool {
    if &*object.key.resource != VOLUMES {
        return false;
    }
    let value = object.value();
    let volume = PersistentVolume::new(&value);
    let annotations = volume.metadata().annotations();
    annotations.get(SET_ASIDE).is_some()
        || annotations.get(RESTORED).is_some() && volume.spec().claim_ref().uid().is_empty()
}

/// The key of the volume that a claim names.
pub(super) fn key_of(claim: &Value) -> Key {
    Key::new(VOLUMES, "", PersistentVolumeClaim::new(claim).spec().volume_name())
}

/// The pods that refer to a claim.
pub(super) fn users<'v>(past: Past<'v>, claim: &'v Object) -> Vec<&'v Arc<Object>> {
    let name = &claim.key.name;
    let pods = past.present.list(Pod::RESOURCE, Some(&claim.key.namespace));
    let pods = pods.filter(|pod| pod.mentions(&Pod::FIELD.spec().volumes(), name));
    pods.filter(|pod| volume_claims(&pod.value()).any(|used| *used.name == **name)).collect()
}

/// The claims to which a pod refers.
pub(super) fn claims_of(pod: &Object) -> Vec<Key> {
    let value = pod.value();
    volume_claims(&value).map(|used| Key::new(CLAIMS, &pod.key.namespace, &used.name)).collect()
}

fn add_reservation(past: Past<'_>, claim: &Key, volume: &Arc<Object>, plan: &mut Plan) {
    if !past.access.may_read(volume) {
        let name = short_name(past.kinds, claim);
        let message = format!("the volume of {name}, which you may not read, is written too");
        plan.status.remark(Topic::Note, message);
    }
    let version = Version::open(past, volume).expect("only Secrets are sealed");
    plan.steps.push(Step::PutVolume(volume.key.clone(), reserve(version.into_creation())));
}

/// Says that the data of `subject` comes back with `volume`, and what may prevent that.
fn describe_return(past: Past<'_>, subject: &Key, volume: &Object) -> String {
    let value = volume.value();
    let policy = PersistentVolume::new(&value).spec().persistent_volume_reclaim_policy();
    let is_bound_once = !PersistentVolume::new(&value).spec().claim_ref().uid().is_empty();
    let doubt = match local_path::node_of(&value) {
        _ if policy != ReclaimPolicy::Delete || !is_bound_once => "",
        Some(_) => ", unless its node was short of disk space",
        None => ", unless a provisioner has begun to delete it",
    };
    format!("the data of {} comes back{doubt}", short_name(past.kinds, subject))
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
        return Ok(Fate::Free(object));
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

    Ok(match deleted_at {
        None if object.facet.deleting.is_some() => Fate::Lost("its volume is being deleted"),
        None => Fate::Released(object),
        Some(time) => {
            loss_of_deleted(past, &value, time).map_or(Fate::Released(object), Fate::Lost)
        }
    })
}

/// Says why no node has the directory of a volume that was deleted at `time`; `None` if one has.
fn loss_of_deleted(past: Past<'_>, volume: &Value, time: Millis) -> Option<&'static str> {
    let is_reclaimed = PersistentVolume::new(volume).status().reason() == RECLAIMED;
    match local_path::node_of(volume) {
        Some(node) if is_reclaimed => {
            if !local_path::keeps_deleted_data(volume) {
                Some("its volume was set to keep no deleted data")
            } else if past.now.since(time) >= DELETED_DATA_KEPT {
                Some("a node keeps a deleted volume only for a day")
            } else {
                past.present
                    .get(Node::RESOURCE, "", node)
                    .is_none()
                    .then_some("its node was deleted")
            }
        }
        _ => Some("its volume was deleted"),
    }
}

/// Makes the volume outlive its claim.
fn set_aside(mut volume: Value) -> Value {
    let policy = PersistentVolume::new(&volume).spec().persistent_volume_reclaim_policy();
    PersistentVolume::FIELD.metadata().annotations().insert(
        &mut volume,
        SET_ASIDE,
        policy.as_str(),
    );
    volume["spec"]["persistentVolumeReclaimPolicy"] = ReclaimPolicy::Retain.as_str().into();
    volume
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
    if let Some(policy) = volume["metadata"]["annotations"].get(SET_ASIDE).cloned() {
        volume["spec"]["persistentVolumeReclaimPolicy"] = policy;
        remove_annotation(&mut volume, SET_ASIDE);
    }
    let annotations = PersistentVolume::FIELD.metadata().annotations();
    annotations.insert(&mut volume, RESTORED, node.unwrap_or_default());
    volume
}
