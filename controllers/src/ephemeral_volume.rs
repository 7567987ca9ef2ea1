//! Creates the claims of generic ephemeral volumes (KEP-1698). The pod owns each claim, so the
//! garbage collector deletes the claim after the pod.
use crate::framework::controller::Controller;
use crate::framework::objects::admit;
use crate::framework::owner_references::{controller_key, controller_reference};
use crate::framework::quota::Created;
use crate::framework::writes::create;
use crate::framework::{events, fields};
use crate::limits::QUOTA_RETRY_MILLIS;
use api::event_recorder::KubernetesEvent;
use api::typed::core_v1::{Namespace, PersistentVolumeClaimTemplate, Pod};
use api::volume_binding::check_owner;
use api::volume_binding::objects::{CLAIMS, may_use_claims};
use model::command::Write;
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use serde_json::json;
use store::context::Context;
use store::view::View;

/// Keys are pods.
pub(crate) const CONTROLLER: Controller = Controller {
    name: "ephemeral_volume",
    keys,
    all,
    decide: |context, key| Ok(decide(context, key)),
};

fn keys(event: &WatchEvent, _view: &View) -> Vec<Key> {
    let object = &event.object;
    match (event.event_type, &*object.key.resource) {
        (EventType::Added, Pod::RESOURCE) if may_use_claims(object) => vec![object.key.clone()],
        (EventType::Deleted, CLAIMS) => {
            controller_key(object, Pod::KIND, Pod::RESOURCE).into_iter().collect()
        }
        _ => Vec::new(),
    }
}

fn all(view: &View) -> Vec<Key> {
    view.list(Pod::RESOURCE, None)
        .filter(|pod| may_use_claims(pod))
        .map(|pod| pod.key.clone())
        .collect()
}

/// Creates the pod's missing claims. A claim that fails gets an Event and a retry, and does not
/// hold back the others.
fn decide(context: Context<'_>, key: &Key) -> Decision {
    let Context { view, now, .. } = context;
    let active = view
        .get(Namespace::RESOURCE, "", &key.namespace)
        .is_some_and(|namespace| namespace.facet.deleting.is_none());
    let Some(pod) = view.get_key(key).filter(|pod| active && pod.facet.deleting.is_none()) else {
        return Decision::idle();
    };
    let value = pod.value();
    let mut decision = Decision::idle();
    let mut writes = Vec::new();
    let mut created = Created::default();
    for volume in Pod::new(&value).spec().volumes() {
        let Some(template) = volume.ephemeral().volume_claim_template().present() else { continue };
        if created.is_exhausted() {
            decision.wake(Millis(now.0.saturating_add(QUOTA_RETRY_MILLIS)));
            break;
        }
        match ensure_claim(
            context,
            pod,
            &format!("{}-{}", key.name, volume.name()),
            template,
            &mut created,
        ) {
            Ok(write) => writes.extend(write),
            Err(error) => {
                decision.wake(Millis(now.0.saturating_add(QUOTA_RETRY_MILLIS)));
                let event = KubernetesEvent {
                    component: CONTROLLER.name,
                    warning: true,
                    reason: "FailedBinding",
                    message: &format!("ephemeral volume {}: {error}", volume.name()),
                };
                writes.extend(events::write_once(view, &value, event, now));
            }
        }
    }
    decision.push(writes, "");
    decision
}

/// Returns the write that creates the claim `name`, or `None` if the pod already has it.
///
/// # Errors
/// A claim of this name does not belong to the pod, or the new claim is refused.
fn ensure_claim(
    context: Context<'_>,
    pod: &Object,
    name: &str,
    template: PersistentVolumeClaimTemplate<'_>,
    created: &mut Created,
) -> Result<Option<Write>, String> {
    if let Some(claim) = context.view.get(CLAIMS, &pod.key.namespace, name) {
        return check_owner(pod, claim).map(|()| None);
    }
    let mut claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "spec": template.spec().json(),
        "metadata": {
            "name": name, "namespace": &*pod.key.namespace,
            "ownerReferences": [controller_reference(Pod::API_VERSION, Pod::KIND, pod)],
        },
    });
    let metadata = PersistentVolumeClaimTemplate::FIELD.metadata();
    fields::copy(metadata.labels(), template.json(), &mut claim);
    fields::copy(metadata.annotations(), template.json(), &mut claim);
    admit(context, CLAIMS, name, &mut claim)
        .and_then(|()| create(CLAIMS, &claim).map_err(|error| error.to_string()))
        .and_then(|write| created.admit(context, write))
        .map(Some)
        .map_err(|error| format!("create PVC {name}: {error}"))
}
