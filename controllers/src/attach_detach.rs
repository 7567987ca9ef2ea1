//! Attaches CSI and flex volumes to the nodes of their pods, and detaches them (upstream:
//! `attachdetach`).
//!
//! A volume for one writer has at most one VolumeAttachment. A node mounts a volume only while its
//! Node lists it in both `volumesAttached`, which this controller writes, and `volumesInUse`, which
//! the node writes. A detachment is conditional on a Node that does not list it as in use. Unlike
//! Kubernetes, Rutter does not detach by force after a time.
//!
//! Also unlike Kubernetes, a volume for one writer gets a VolumeAttachment even if it needs no
//! attaching: an `nfs` volume, or one whose CSIDriver has `attachRequired: false`.
mod keys;

use crate::framework::controller::Controller;
use crate::framework::events;
use crate::framework::objects::ObjectError;
use crate::framework::writes::{
    begin_deletion_without, create, drop_finalizer, has_finalizer, replace, replace_with_memory,
};
use crate::limits::ATTACH_RETRY_MILLIS;
use crate::pod_gc::out_of_service;
use api::controller_memory::LAST_ATTACHED;
use api::event_recorder::{KubernetesEvent, reference};
use api::format::digest::sha256_hex;
use api::kinds::core::persistent_volume::{bound_claim, is_for_one_node};
use api::kinds::core::pod::references::volume_claims;
use api::kinds::storage::volume_attachment::{Attachable, RESERVATION, VOLUME_FIELD};
use api::typed::PodPhase;
use api::typed::core_v1::{Node, PersistentVolume, Pod};
use api::typed::storage_v1::{CSIDriver, VolumeAttachment};
use api::volume_binding::objects::{Volume, may_use_claims};
use model::command::{Change, Condition, Write};
use model::decision::Decision;
use model::injected_bugs::{Bug, injected};
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use store::context::Context;
use store::view::View;

/// Keeps a VolumeAttachment that a client deletes until its node has unmounted the volume.
const FINALIZER: &str = "rutter.dev/volume-in-use";
/// An annotation of a VolumeAttachment with the unique name of the storage, and a label with the
/// hash of that name. The volume's name would not do: two PersistentVolumes may name one storage.
const STORAGE: &str = "rutter.dev/storage";

/// A key is a PersistentVolume, which may have been deleted.
pub(crate) const CONTROLLER: Controller =
    Controller { name: "attach_detach", keys: keys::of_event, all: keys::all, decide };

/// The pods that need a volume, by node.
type Consumers<'a> = BTreeMap<&'a str, Vec<&'a Object>>;

/// Keeps the volume's attachments that a pod needs, detaches the others, and then attaches the
/// volume to the nodes that still wait for it.
fn decide(context: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let view = context.view;
    let volume = view.get_key(key).cloned().map(Volume::new);
    let storage = volume.as_ref().and_then(|volume| storage_of(view, volume));
    let wanted = volume.as_ref().zip(storage.as_ref());
    let mut waiting = wanted.map(|(volume, _)| consumers(view, volume)).unwrap_or_default();

    let mut decision = Decision::default();
    let attachments = view.list(VolumeAttachment::RESOURCE, None).filter(|attachment| {
        attachment.facet.field(VOLUME_FIELD) == Some(&*key.name)
            && attachment.facet.label(STORAGE).is_some()
    });
    for attachment in attachments {
        let node = node_of(attachment);
        let is_current = storage
            .as_ref()
            .is_some_and(|storage| *attachment.key.name == storage.attachment_name(node));
        let pods = if is_current { waiting.remove(node) } else { None };
        model::mark!(
            "volume-wanted-again-while-detaching",
            if pods.is_some() && attachment.facet.deleting.is_some()
        );
        match pods {
            Some(pods) if attachment.facet.deleting.is_none() => {
                decision.push(report(context, attachment, &pods)?, "attached");
            }
            _ => decision.push(detach(context, attachment)?, "detach"),
        }
    }

    if let Some((volume, storage)) = wanted
        && !waiting.is_empty()
    {
        attach(context, volume, storage, waiting, &mut decision)?;
    }
    Ok(decision)
}

fn node_of(attachment: &Object) -> &str {
    attachment.facet.field("spec.nodeName").unwrap_or_default()
}

/// Returns the storage behind a volume, or `None` if the volume needs no VolumeAttachment.
fn storage_of<'a>(view: &View, volume: &'a Volume) -> Option<Attachable<'a>> {
    let volume = PersistentVolume::new(&volume.value);
    let driver = view.get(CSIDriver::RESOURCE, "", volume.spec().csi().driver());
    Attachable::of(volume, CSIDriver::new(&driver.map(|driver| driver.value()).unwrap_or_default()))
}

/// Returns the pods that need the volume, on nodes that are in service. A terminating pod needs no
/// attachment: `volumesInUse` keeps the one that it has mounted.
fn consumers<'a>(view: &'a View, volume: &Volume) -> Consumers<'a> {
    let mut consumers = Consumers::new();
    let claim = bound_claim(&volume.value).and_then(|key| view.get_key(&key)).filter(|claim| {
        volume.belongs_to(claim)
            && claim.facet.field("spec.volumeName") == Some(&*volume.object.key.name)
    });
    let Some(claim) = claim.map(|claim| &claim.key) else { return consumers };

    for pod in view.list(Pod::RESOURCE, Some(&claim.namespace)) {
        let Some(node) = pod.facet.field("spec.nodeName") else { continue };
        let phase = PodPhase::parse(pod.facet.field("status.phase").unwrap_or_default());
        if pod.facet.deleting.is_some() || phase.is_terminal() {
            continue;
        }

        // Decode only the pods that name the claim, or after which an ephemeral claim is named.
        let may_name_claim = claim.name.starts_with(&*pod.key.name)
            || pod.mentions(&Pod::FIELD.spec().volumes(), &claim.name);
        let uses_claim = may_name_claim
            && may_use_claims(pod)
            && volume_claims(&pod.value()).any(|used| *used.name == *claim.name);
        if uses_claim
            && view.get(Node::RESOURCE, "", node).is_some_and(|node| !out_of_service(node))
        {
            consumers.entry(node).or_default().push(pod);
        }
    }
    consumers
}

/// Creates a VolumeAttachment for each node in `waiting`, or tells the node's pods in an Event why
/// they must wait. A volume for one writer goes only to the node of its oldest pod.
fn attach(
    context: Context<'_>,
    volume: &Volume,
    storage: &Attachable<'_>,
    waiting: Consumers<'_>,
    decision: &mut Decision,
) -> Result<(), ObjectError> {
    let view = context.view;
    let name = &*volume.object.key.name;
    // Two PersistentVolumes may name the same storage, so its attachments are found by this label.
    // The hash is cut, because a label's value has at most 63 characters.
    let label = &sha256_hex(&[&storage.unique_name])[..32];
    let exclusive = is_for_one_node(&volume.value);
    let mut waiting: Vec<_> = waiting.into_iter().collect();
    waiting.sort_by_key(|(_, pods)| pods.iter().map(|pod| pod.created).min());

    for (node, pods) in waiting {
        // A node waits if the name of its attachment is taken, or if another node has storage that
        // only one may write to.
        let same_name = view.get(VolumeAttachment::RESOURCE, "", &storage.attachment_name(node));
        let mut all = view.list(VolumeAttachment::RESOURCE, None);
        let obstacle = match same_name {
            // An attachment to the same node is no obstacle. The node has one under another name
            // after `attachRequired` has changed.
            None if exclusive => all
                .find(|other| other.facet.label(STORAGE) == Some(label) && node_of(other) != node),
            same_name => same_name,
        };
        if let Some(obstacle) = obstacle {
            model::mark!("attach-waits-for-other-attachment");
            let message = multi_attach_error(name, storage, obstacle);
            decision.push(pod_events(context, &pods, Some(&message), name), "attached elsewhere");

            // The deletion of an attachment queues only its own volume. If that is another volume
            // with the same storage, this one needs a timer.
            if obstacle.facet.field(VOLUME_FIELD) != Some(name) {
                decision.wake(Millis(context.now.0.saturating_add(ATTACH_RETRY_MILLIS)));
            }
            continue;
        }

        // Without an external attacher nothing would set `attached`, so it starts as true.
        let attachment = json!({
            "apiVersion": VolumeAttachment::API_VERSION, "kind": VolumeAttachment::KIND,
            "metadata": {
                "name": storage.attachment_name(node), "finalizers": [FINALIZER],
                "labels": {STORAGE: label}, "annotations": {STORAGE: storage.unique_name},
            },
            "spec": {
                "attacher": storage.attacher, "nodeName": node,
                "source": {"persistentVolumeName": name},
            },
            "status": {"attached": !storage.has_external_attacher()},
        });
        let mut writes = vec![create(VolumeAttachment::RESOURCE, &attachment)?];

        // Attachments to two nodes have different names, so their creates do not conflict. Both
        // commands also change the volume's memory, and so at most one of them succeeds.
        if exclusive {
            let mut value = api::controller_memory::load(view, &volume.object);
            let mark = format!("{node}@{}", view.revision());
            let annotations = PersistentVolume::FIELD.metadata().annotations();
            annotations.insert(&mut value, LAST_ATTACHED, mark);
            writes.extend(replace_with_memory(view, &volume.object, value)?);
        }
        decision.push(writes, "attach");
        if exclusive {
            break;
        }
    }
    Ok(())
}

/// Returns Kubernetes' message about a volume that is attached elsewhere, followed by the
/// attachment that the pod waits for.
fn multi_attach_error(volume: &str, storage: &Attachable<'_>, obstacle: &Object) -> String {
    let hint = match storage.attacher {
        RESERVATION => "; if nodes may share the volume, add ReadWriteMany to its accessModes",
        _ => "",
    };
    format!(
        "Multi-Attach error for volume {volume:?} Volume is already exclusively attached to one \
         node and can't be attached to another; it waits for the VolumeAttachment {} of node \
         {}{hint}",
        obstacle.key.name,
        node_of(obstacle),
    )
}

/// Shows the attacher's result in the Node, or its error in Events.
fn report(
    context: Context<'_>,
    attachment: &Object,
    pods: &[&Object],
) -> Result<Vec<Write>, ObjectError> {
    let value = attachment.value();
    let typed = VolumeAttachment::new(&value);
    let name = typed.spec().source().persistent_volume_name();
    if typed.status().attached() != Some(true) {
        let Some(error) = typed.status().attach_error().present() else { return Ok(Vec::new()) };
        let message = format!(
            "AttachVolume.Attach failed for volume {name:?} : driver {}: {}",
            typed.spec().attacher(),
            error.message()
        );
        return Ok(pod_events(context, pods, Some(&message), name));
    }

    let unique_name = typed.metadata().annotations().get(STORAGE).unwrap_or_default();
    let Some(node) = context.view.get(Node::RESOURCE, "", node_of(attachment)) else {
        return Ok(Vec::new());
    };
    let mut new = node.value();
    let attached = Node::FIELD.status().volumes_attached();
    if attached.get(&new).iter().any(|listed| listed.name() == unique_name) {
        return Ok(Vec::new());
    }
    attached.push(&mut new, json!({"name": unique_name, "devicePath": ""}));

    // The node may mount the volume after this command, so the attachment must still be as read.
    let writes = [unchanged(attachment)].into_iter().chain(replace(node, &new)?);
    Ok(writes.chain(pod_events(context, pods, None, name)).collect())
}

/// Deletes the VolumeAttachment, unless its node may have the volume mounted.
fn detach(context: Context<'_>, attachment: &Object) -> Result<Vec<Write>, ObjectError> {
    let mut writes = Vec::new();
    if attachment.facet.deleting.is_some() && !has_finalizer(attachment, FINALIZER) {
        return Ok(writes);
    }

    if let Some(node) = context.view.get(Node::RESOURCE, "", node_of(attachment)) {
        let annotations = VolumeAttachment::FIELD.metadata().annotations().decode(attachment);
        let unique_name = annotations[STORAGE].as_str().unwrap_or_default();
        let mut new = node.value();
        let status = Node::FIELD.status();
        // With the taint `out-of-service`, an operator confirms that the machine is off.
        let may_be_mounted =
            status.volumes_in_use().get(&new).contains(unique_name) && !out_of_service(node);
        if may_be_mounted && !injected(Bug::VolumeDetachedInUse) {
            return Ok(writes);
        }

        let others = status.volumes_attached().get(&new).iter();
        let others = others.filter(|listed| listed.name() != unique_name);
        let others: Vec<Value> = others.map(|listed| listed.json().clone()).collect();
        status.volumes_attached().set_items(&mut new, others);

        // The command always depends on the Node, so it fails if the node reports a use first.
        writes.push(replace(node, &new)?.unwrap_or_else(|| unchanged(node)));
    }
    writes.extend(match attachment.facet.deleting {
        Some(_) => drop_finalizer(attachment, FINALIZER),
        None => begin_deletion_without(attachment, FINALIZER, context.now)?,
    });
    Ok(writes)
}

/// Returns a write that only makes its command conditional on the object's revision.
fn unchanged(object: &Object) -> Write {
    let condition = Condition::Revision(object.revision);
    Write { key: object.key.clone(), condition, change: Change::Put(object.body()) }
}

/// Records one Event for each pod: the failure, or else the success of attaching `volume`.
fn pod_events(
    Context { view, now, .. }: Context<'_>,
    pods: &[&Object],
    failure: Option<&str>,
    volume: &str,
) -> Vec<Write> {
    let success = format!("AttachVolume.Attach succeeded for volume {volume:?}");
    let event = KubernetesEvent {
        component: "attachdetach-controller",
        warning: failure.is_some(),
        reason: if failure.is_some() { "FailedAttachVolume" } else { "SuccessfulAttachVolume" },
        message: failure.unwrap_or(&success),
    };
    let about = pods.iter().map(|pod| reference(Pod::API_VERSION, Pod::KIND, pod));
    about.filter_map(|pod| events::write_once(view, &pod, event, now)).collect()
}
