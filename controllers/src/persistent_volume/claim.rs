//! Reconciles one claim: finds or provisions its volume, notices a lost volume, and expands the
//! volume.
//!
//! A claim gets the smallest static volume that fits its class, access modes, size and selector.
//! One that waits for its first pod is also bound if it has the annotation
//! `volume.kubernetes.io/selected-node`, or if its pod already has a node. In Kubernetes, such a
//! pod waits for ever.
use super::report::{normal, report, warning};
use crate::framework::objects::ObjectError;
use crate::framework::writes::replace;
use crate::limits::PROVISION_RETRY_MILLIS;
use api::admission::default_storage_class::default_class;
use api::kinds::conditions;
use api::kinds::core::persistent_volume::source_name;
use api::kinds::core::pod::references::volume_claims;
use api::typed::ClaimPhase;
use api::typed::core_v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod};
use api::typed::{Amount, Map};
use api::unstructured::annotation;
use api::volume_binding::objects::{
    BIND_COMPLETED, Claim, Class, SELECTED_NODE, VOLUMES, Volume, may_use_claims,
    remove_annotation, wants_default_class,
};
use api::volume_binding::{check_owner, local_path};
use model::decision::Decision;
use model::object::Object;
use model::revision::Millis;
use serde_json::Value;
use std::sync::Arc;
use store::context::Context;
use store::view::View;

const TOO_LARGE: &str = "the claim or the volume would be too large to store";

/// The annotations by which an external provisioner recognizes its claims.
const PROVISIONER: [&str; 2] =
    ["volume.kubernetes.io/storage-provisioner", "volume.beta.kubernetes.io/storage-provisioner"];

/// Decides by the volume that the claim names, or looks for one if it names none.
///
/// If the named volume is missing or taken, a new claim waits for it. A claim that was bound
/// becomes `Lost`, and gets no other volume, because that would not have its data.
pub(super) fn decide(context: Context<'_>, claim: &Claim) -> Result<Decision, ObjectError> {
    let name = claim.volume_name();
    let was_bound = !annotation(&claim.value, BIND_COMPLETED).is_empty();
    let refuse =
        |reason, message: String| report(context, &claim.value, warning(reason, &message), None);
    let lose = |reason, message| mark_lost(context, claim, reason, message);

    Ok(match context.view.get(VOLUMES, "", name).cloned().map(Volume::new) {
        Some(volume) if volume.belongs_to(&claim.object) => bind(context, claim, &volume)?,
        Some(volume) if !volume.is_claimed() => match claim.check_volume(&volume) {
            // A bound claim keeps its volume when somebody removes the `claimRef`.
            Err(error) if claim.phase() != ClaimPhase::Bound.as_str() => refuse(
                "VolumeMismatch",
                format!("Cannot bind to requested volume {name:?}: {error}"),
            ),
            _ => bind(context, claim, &volume)?,
        },
        Some(_) if was_bound => lose(
            "ClaimMisbound",
            "Two claims are bound to the same volume, this one is bound incorrectly",
        )?,
        Some(_) => {
            refuse("FailedBinding", format!("volume {name:?} already bound to a different claim."))
        }
        None if was_bound => lose(
            "ClaimLost",
            "Bound claim has lost its PersistentVolume. Data on the volume is lost!",
        )?,
        None if !name.is_empty() => {
            refuse("FailedBinding", format!("volume {name:?} does not exist yet"))
        }
        None if claim.object.facet.deleting.is_some() => Decision::idle(),
        None => find_volume(context, claim)?,
    })
}

/// Gives the claim the phase `Lost`, and records a Warning Event.
fn mark_lost(
    context: Context<'_>,
    claim: &Claim,
    reason: &str,
    message: &str,
) -> Result<Decision, ObjectError> {
    model::mark!("claim-lost-its-volume");
    let mut value = claim.value.clone();
    PersistentVolumeClaim::FIELD.status().set(&mut value, serde_json::json!({"phase": "Lost"}));
    Ok(report(context, &value, warning(reason, message), replace(&claim.object, &value)?))
}

/// Returns the decision that replaces the claim with `value`.
fn update(claim: &Claim, value: &Value, note: &str) -> Result<Decision, ObjectError> {
    Ok(Decision::one(replace(&claim.object, value)?.into_iter().collect(), note))
}

/// Binds the claim and the volume to each other. If they are bound, it checks for an expansion.
fn bind(context: Context<'_>, claim: &Claim, volume: &Volume) -> Result<Decision, ObjectError> {
    Ok(match claim.bind(Some(&volume.object), volume.value.clone(), context.now) {
        Some(writes) if writes.is_empty() => expand(context, claim, volume)?,
        Some(writes) => Decision::one(writes, format!("bound to {}", volume.object.key.name)),
        None => report(context, &claim.value, warning("FailedBinding", TOO_LARGE), None),
    })
}

/// Raises the capacity of a volume and its claim to the claim's request. A directory has no size of
/// its own, so its expansion is one command. Other volumes have external resizers.
fn expand(context: Context<'_>, claim: &Claim, volume: &Volume) -> Result<Decision, ObjectError> {
    let mut new_claim = claim.value.clone();
    let mut new_volume = volume.value.clone();
    if claim.request().exceeds(&volume.capacity()) {
        if local_path::node_of(&volume.value).is_none() {
            let message = "waiting for an external controller to expand this PVC; for a static \
                volume, raise its capacity";
            return Ok(report(context, &claim.value, normal("ExternalExpanding", message), None));
        }
        let requests = PersistentVolumeClaim::new(&claim.value).spec().resources().requests();
        PersistentVolume::FIELD.spec().capacity().insert(
            &mut new_volume,
            "storage",
            storage(requests),
        );
    }
    let capacity = PersistentVolume::new(&new_volume).spec().capacity();
    PersistentVolumeClaim::FIELD.status().capacity().set(&mut new_claim, capacity.json().clone());
    if new_claim == claim.value || !matches!(source_name(&volume.value), "hostPath" | "local") {
        return Ok(Decision::idle());
    }
    let message = format!("volume {} now has {}", volume.object.key.name, storage(capacity));
    let writes = replace(&volume.object, &new_volume)?
        .into_iter()
        .chain(replace(&claim.object, &new_claim)?);
    Ok(report(context, &claim.value, normal("VolumeResizeSuccessful", &message), writes))
}

/// Returns the amount of storage as it is written.
fn storage<'a>(amounts: Map<'a, Amount<'a>>) -> &'a str {
    amounts.get("storage").and_then(Amount::as_str).unwrap_or("")
}

/// Binds a claim that names no volume to an existing one, or else has one provisioned.
fn find_volume(context: Context<'_>, claim: &Claim) -> Result<Decision, ObjectError> {
    let view = context.view;
    let mut value = claim.value.clone();

    // With `WaitForFirstConsumer`, the volume must suit the node of the claim's first pod.
    let class = Class::read(view, claim.class_name());
    let waits = class.as_ref().is_some_and(Class::waits_for_consumer);
    let node = claim
        .selected_node()
        .or_else(|| waits.then(|| node_of_consumer(view, &claim.object)).flatten());
    let node = node.and_then(|name| view.get(Node::RESOURCE, "", name)).map(Arc::as_ref);

    // A candidate that is claimed is reserved for this claim, and is bound at once. Any other must
    // be reachable from the node, so a class that waits takes none while the node is unknown.
    let usable = |volume: &&Volume| {
        volume.is_claimed() || node.map_or(!waits, |node| volume.is_reachable_from(node))
    };
    if let Some(volume) = claim.candidates(view).iter().find(usable) {
        return bind(context, claim, volume);
    }

    // Correct the claim before provisioning. Each of these writes queues the claim again.
    if claim.selected_node().is_some() && node.is_none() {
        model::mark!("selected-node-of-claim-deleted");
        remove_annotation(&mut value, SELECTED_NODE);
        return update(claim, &value, "the selected node does not exist");
    }
    if let Some(name) = wants_default_class(&value).then(|| default_class(view)).flatten() {
        PersistentVolumeClaim::FIELD.spec().storage_class_name().set(&mut value, name);
        return update(claim, &value, "the default class");
    }

    Ok(match class {
        Some(class) => provision(context, claim, &class, node)?,
        None if claim.class_name().is_empty() => {
            let message =
                "no persistent volumes available for this claim and no storage class is set";
            report(context, &value, normal("FailedBinding", message), None)
        }
        None => {
            let message = format!("storageclass.storage.k8s.io {:?} not found", claim.class_name());
            report(context, &value, warning("ProvisioningFailed", &message), None)
        }
    })
}

/// Returns the node of a pod that uses the claim, but got its node without the claim being bound.
fn node_of_consumer<'a>(view: &'a View, claim: &Object) -> Option<&'a str> {
    view.list(Pod::RESOURCE, Some(&claim.key.namespace)).find_map(|pod| {
        let node = pod.facet.field("spec.nodeName")?;
        if pod.facet.deleting.is_some() || !may_use_claims(pod) {
            return None;
        }
        // Decode only the pods that can refer to this claim.
        let named =
            std::str::from_utf8(&pod.bytes).is_ok_and(|json| json.contains(&*claim.key.name));
        let value = (named || claim.key.name.starts_with(&*pod.key.name)).then(|| pod.value())?;
        let used = volume_claims(&value).find(|used| *used.name == *claim.key.name)?;
        (!used.ephemeral || check_owner(pod, claim).is_ok()).then_some(node)
    })
}

/// Creates a volume for the claim, asks an external provisioner for one, or says in an Event why
/// neither is possible. `node` is the node of the claim's first pod, if it is known.
fn provision(
    context: Context<'_>,
    claim: &Claim,
    class: &Class,
    node: Option<&Object>,
) -> Result<Decision, ObjectError> {
    let mut value = claim.value.clone();
    let provisioner = class.provisioner();
    let fail = |error: &str| provisioning_failure(context, claim, error);

    // A claim that the built-in provisioner cannot serve is reported before it waits for a pod.
    if class.builtin
        && let Err(error) = local_path::check(claim)
    {
        return Ok(fail(error));
    }
    if class.waits_for_consumer() && node.is_none() {
        let message = "waiting for first consumer to be created before binding";
        return Ok(report(context, &value, normal("WaitForFirstConsumer", message), None));
    }
    if !class.has_provisioner() {
        return Ok(fail(
            "the class has no provisioner; create a PersistentVolume that fits the claim",
        ));
    }

    // An external provisioner watches for claims whose annotations name it.
    if !class.builtin {
        let annotations = PROVISIONER.map(|name| (name, provisioner)).into_iter();
        for (name, text) in annotations.chain(node.map(|node| (SELECTED_NODE, &*node.key.name))) {
            PersistentVolumeClaim::FIELD.metadata().annotations().insert(&mut value, name, text);
        }
        let message = format!(
            "Waiting for a volume to be created either by the external provisioner \
             '{provisioner}' or manually by the system administrator. If volume creation is \
             delayed, please verify that the provisioner is running and correctly registered."
        );
        return Ok(report(
            context,
            &value,
            normal("ExternalProvisioning", &message),
            replace(&claim.object, &value)?,
        ));
    }

    // A built-in volume is a directory on one node. An update of a Node queues no claim, so waiting
    // for a suitable node needs a timer.
    let Some(node) =
        node.or_else(|| any_node(context.view, claim, class)).filter(|node| class.allows(node))
    else {
        let wake_at = Some(Millis(context.now.0.saturating_add(PROVISION_RETRY_MILLIS)));
        return Ok(Decision {
            wake_at,
            ..fail("no node is available that the allowedTopologies of the class permit")
        });
    };

    // One command creates the volume and binds it. If an existing volume of this name suited the
    // claim, `find_volume` would have taken it.
    let name = local_path::volume_name(claim);
    if context.view.get(VOLUMES, "", &name).is_some() {
        return Ok(fail(&format!("a volume named {name} exists and does not fit; delete it")));
    }
    let message = format!("Successfully provisioned volume {name} on node {}", node.key.name);
    // The argument `None` says that the volume is new.
    let writes = claim.bind(None, local_path::new_volume(claim, class, node), context.now);
    Ok(match writes {
        Some(writes) => report(context, &value, normal("ProvisioningSucceeded", &message), writes),
        None => fail(TOO_LARGE),
    })
}

/// Returns the decision that records the Event `ProvisioningFailed`.
fn provisioning_failure(context: Context<'_>, claim: &Claim, error: &str) -> Decision {
    let message =
        format!("Failed to provision volume with StorageClass {:?}: {error}", claim.class_name());
    report(context, &claim.value, warning("ProvisioningFailed", &message), None)
}

/// Chooses a ready node without taints for a class that does not wait for a pod. A hash spreads the
/// claims.
fn any_node<'a>(view: &'a View, claim: &Claim, class: &Class) -> Option<&'a Object> {
    let mut nodes: Vec<&Object> = view
        .list(Node::RESOURCE, None)
        .map(Arc::as_ref)
        .filter(|node| class.allows(node))
        .collect();
    nodes.sort_by_cached_key(|node| {
        model::object::hash(&claim.object.key, node.key.name.as_bytes())
    });
    nodes.into_iter().find(|node| {
        let node = node.value();
        conditions::is_true(&node, "Ready") && Node::new(&node).spec().taints().is_empty()
    })
}
