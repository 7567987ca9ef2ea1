//! Binds claims to volumes, expands and reclaims volumes, and keeps the default class `local-path`
//! (upstream: `persistentvolume-binder`, `persistentvolume-expander`).
//!
//! The scheduler binds the claims that wait for their first pod (`api::volume_binding`). With
//! `storage: off`, this controller only reclaims the volumes that the built-in provisioner has
//! created.
//!
//! A claim's decision binds the claim and its volume in one command, so two claims cannot both win
//! a volume. A volume's decision handles the time before and after its claim.
mod claim;
mod report;
mod volume;

use crate::framework::controller::Controller;
use crate::framework::objects::ObjectError;
use crate::framework::writes::{begin_deletion, create};
use api::admission::default_storage_class::default_class;
use api::kinds::core::persistent_volume::CLAIM_FIELD;
use api::kinds::core::pod::references::volume_claims;
use api::kinds::storage::storage_class::{
    IS_DEFAULT, LOCAL_PATH_PROVISIONER, MANAGED_BY, is_builtin,
};
use api::typed::ClaimPhase;
use api::typed::apps_v1::Deployment;
use api::typed::core_v1::{Node, Pod};
use api::volume_binding::local_path;
use api::volume_binding::objects::{
    CLAIMS, CLASSES, Claim, RANCHER_DEPLOYMENT, VOLUMES, Volume, is_enabled, may_use_claims,
};
use model::command::Write;
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::watch_event::{EventType, WatchEvent};
use serde_json::json;
use store::context::Context;
use store::view::View;

/// The name under which charts written for k3s ask for local storage.
const CLASS: &str = "local-path";

/// A key is a claim, a volume, or the class `local-path`.
pub(crate) const CONTROLLER: Controller =
    Controller { name: "persistent_volume", keys, all, decide };

/// Returns the claims and volumes that the event affects. Claims can wait for a pod, a volume, a
/// class or a node, so each of these queues the unbound claims that it may help.
fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let object = &event.object;
    let own = || event.object.key.clone();
    let changed = |path| changes_field(event, path);
    match &*object.key.resource {
        // A pod that has got its node without Rutter's scheduler may still have unbound claims.
        Pod::RESOURCE
            if view.count(CLAIMS, None) > 0
                && changed("spec.nodeName")
                && may_use_claims(object) =>
        {
            let pod = object.value();
            let claims = volume_claims(&pod)
                .filter_map(|claim| view.get(CLAIMS, &object.key.namespace, &claim.name));
            claims.filter(|claim| !is_bound(claim)).map(|claim| claim.key.clone()).collect()
        }
        // A volume that names this claim may now be released.
        CLAIMS if event.event_type == EventType::Deleted || changed("spec.volumeName") => {
            let claim = Some((&*object.key.namespace, &*object.key.name));
            let volumes = view.list(VOLUMES, None).filter(|volume| claim_of(volume) == claim);
            volumes.map(|volume| volume.key.clone()).chain([own()]).collect()
        }
        CLAIMS => vec![own()],
        // A volume affects the claim that it names or named, and a free one may suit any claim.
        VOLUMES => {
            let named = event.before.iter().chain([object]).filter_map(|volume| claim_of(volume));
            let waiting =
                claim_of(object).is_none().then(|| unbound_claims(view)).into_iter().flatten();
            named
                .map(|(namespace, name)| Key::new(CLAIMS, namespace, name))
                .chain(waiting)
                .chain([own()])
                .collect()
        }
        CLASSES => unbound_claims(view).chain([Key::new(CLASSES, "", CLASS)]).collect(),
        // Local volumes are provisioned and reclaimed on a node, which must exist.
        Node::RESOURCE if event.event_type != EventType::Modified => {
            released_volumes(view).chain(unbound_claims(view)).collect()
        }
        // While local-path-provisioner is not installed, the built-in provisioner serves its
        // classes.
        Deployment::RESOURCE
            if event.event_type != EventType::Modified
                && &*object.key.name == RANCHER_DEPLOYMENT =>
        {
            unbound_claims(view).collect()
        }
        // This ConfigMap switches the controller on and off.
        _ if api::parts::is_key(&object.key) => all(view),
        _ => Vec::new(),
    }
}

/// Whether the event changes the facet's field `path`.
fn changes_field(event: &WatchEvent, path: &str) -> bool {
    event.before.as_ref().and_then(|old| old.facet.field(path)) != event.object.facet.field(path)
}

fn is_bound(claim: &Object) -> bool {
    claim.facet.field("status.phase") == Some(ClaimPhase::Bound.as_str())
}

/// Returns the namespace and the name in the volume's `claimRef`.
fn claim_of(volume: &Object) -> Option<(&str, &str)> {
    volume.facet.field(CLAIM_FIELD)?.split_once('/')
}

fn unbound_claims(view: &View) -> impl Iterator<Item = Key> {
    view.list(CLAIMS, None).filter(|claim| !is_bound(claim)).map(|claim| claim.key.clone())
}

/// Returns the volumes that name a claim which is missing or is not bound to them.
fn released_volumes(view: &View) -> impl Iterator<Item = Key> {
    view.list(VOLUMES, None).filter_map(|volume| {
        let (namespace, name) = claim_of(volume)?;
        let claim = view.get(CLAIMS, namespace, name).filter(|claim| is_bound(claim));
        let bound =
            claim.and_then(|claim| claim.facet.field("spec.volumeName")) == Some(&*volume.key.name);
        (!bound).then(|| volume.key.clone())
    })
}

fn all(view: &View) -> Vec<Key> {
    let objects = view.list(VOLUMES, None).chain(view.list(CLAIMS, None));
    [Key::new(CLASSES, "", CLASS)]
        .into_iter()
        .chain(objects.map(|object| object.key.clone()))
        .collect()
}

fn decide(context: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let enabled = is_enabled(context.view);
    Ok(match (&*key.resource, context.view.get_key(key).cloned()) {
        (CLASSES, class) => Decision::one(
            reconcile_class(context, class.as_deref(), enabled)?.into_iter().collect(),
            "",
        ),
        (CLAIMS, Some(object)) if enabled => claim::decide(context, &Claim::new(object))?,
        (VOLUMES, Some(object)) => {
            let volume = Volume::new(object);
            if enabled || local_path::node_of(&volume.value).is_some() {
                volume::decide(context, &volume)?
            } else {
                Decision::idle()
            }
        }
        _ => Decision::idle(),
    })
}

/// Creates or deletes the class. It never changes an existing class, and never replaces the user's
/// default.
fn reconcile_class(
    Context { view, now, .. }: Context<'_>,
    class: Option<&Object>,
    enabled: bool,
) -> Result<Option<Write>, ObjectError> {
    let (label, manager) = MANAGED_BY;
    Ok(match class {
        Some(class) if !enabled && is_builtin(&class.value()) => begin_deletion(class, "", now)?,
        None if enabled => {
            let class = json!({
                "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass",
                "metadata": {
                    "name": CLASS,
                    "labels": {label: manager},
                    "annotations": {IS_DEFAULT: default_class(view).is_none().to_string()},
                },
                "provisioner": LOCAL_PATH_PROVISIONER, "reclaimPolicy": "Delete",
                "allowVolumeExpansion": true, "volumeBindingMode": "WaitForFirstConsumer",
            });
            Some(create(CLASSES, &class)?)
        }
        _ => None,
    })
}
