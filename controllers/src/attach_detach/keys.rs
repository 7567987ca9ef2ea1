//! Finds the PersistentVolumes whose attachments a change may affect.
use crate::pod_gc::out_of_service;
use api::kinds::core::pod::references::volume_claims;
use api::kinds::storage::volume_attachment::VOLUME_FIELD;
use api::typed::core_v1::{Node, PersistentVolume, Pod};
use api::typed::storage_v1::{CSIDriver, VolumeAttachment};
use api::volume_binding::objects::{CLAIMS, VOLUMES, may_use_claims};
use model::object::key::Key;
use model::object::{Object, raw};
use model::watch_event::{EventType, WatchEvent};
use store::view::View;

/// Returns the volumes that the event affects. Pods and Nodes change often, so they count only if a
/// field has changed that the decision reads.
pub(super) fn of_event(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    match &*object.key.resource {
        VolumeAttachment::RESOURCE => of_attachment(object).into_iter().collect(),
        _ if view.count(VOLUMES, None) + view.count(VolumeAttachment::RESOURCE, None) == 0 => {
            Vec::new()
        }
        VOLUMES if is_attachable(object) => vec![object.key.clone()],
        CLAIMS => of_claim(view, object).into_iter().collect(),
        Pod::RESOURCE if may_use_claims(object) && changes_need(event) => of_pod(view, object),
        Node::RESOURCE => of_node(event, view),
        CSIDriver::RESOURCE => all(view),
        _ => Vec::new(),
    }
}

/// Whether the event changes the field at `path`. A creation or a deletion changes all fields.
fn changes(event: &WatchEvent, path: &[&str]) -> bool {
    if event.event_type != EventType::Modified {
        return true;
    }
    let before = event.before.as_ref();
    before.is_none_or(|old| raw::get(&old.bytes, path) != raw::get(&event.object.bytes, path))
}

/// Whether a pod may begin or cease to need its volumes: it is bound, finishes or is deleted.
fn changes_need(event: &WatchEvent) -> bool {
    changes(event, &Pod::FIELD.spec().node_name())
        || changes(event, &Pod::FIELD.status().phase())
        || changes(event, &Pod::FIELD.metadata().deletion_timestamp())
}

/// Returns the volumes that the event of a Node affects.
fn of_node(event: &WatchEvent, view: &View) -> Vec<Key> {
    let node = &event.object;
    let name = &node.key.name;
    let status = Node::FIELD.status();
    let attachments = view.list_by_field(VolumeAttachment::RESOURCE, "spec.nodeName", name);
    let attached = attachments.filter_map(|attachment| of_attachment(attachment));

    // A node that returns to service has lost its attachments, so its pods lead to the volumes.
    let may_change_service = changes(event, &Node::FIELD.spec().taints())
        || event.before.as_ref().is_some_and(|old| out_of_service(old) != out_of_service(node));
    if may_change_service {
        let pods = view.list_by_field(Pod::RESOURCE, "spec.nodeName", name);
        let pods = pods.filter(|pod| may_use_claims(pod));
        return attached.chain(pods.flat_map(|pod| of_pod(view, pod))).collect();
    }

    if changes(event, &status.volumes_in_use()) || changes(event, &status.volumes_attached()) {
        return attached.collect();
    }
    Vec::new()
}

pub(super) fn all(view: &View) -> Vec<Key> {
    let volumes = view.list(VOLUMES, None).filter(|volume| is_attachable(volume));
    let attached = view
        .list(VolumeAttachment::RESOURCE, None)
        .filter_map(|attachment| of_attachment(attachment));
    volumes.map(|volume| volume.key.clone()).chain(attached).collect()
}

fn is_attachable(volume: &Object) -> bool {
    let spec = PersistentVolume::FIELD.spec();
    let has = |source: &[&str]| raw::get(&volume.bytes, source).is_some();
    has(&spec.csi()) || has(&spec.flex_volume()) || has(&spec.nfs())
}

fn of_attachment(attachment: &Object) -> Option<Key> {
    Some(Key::new(VOLUMES, "", attachment.facet.field(VOLUME_FIELD)?))
}

fn of_claim(view: &View, claim: &Object) -> Option<Key> {
    let volume = view.get(VOLUMES, "", claim.facet.field("spec.volumeName")?)?;
    is_attachable(volume).then(|| volume.key.clone())
}

fn of_pod(view: &View, pod: &Object) -> Vec<Key> {
    let value = pod.value();
    let claims =
        volume_claims(&value).filter_map(|claim| view.get(CLAIMS, &pod.key.namespace, &claim.name));
    claims.filter_map(|claim| of_claim(view, claim)).collect()
}
