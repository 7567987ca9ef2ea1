//! Creates the claims of generic ephemeral volumes (KEP-1698). The pod owns each claim, so the
//! garbage collector deletes the claim after the pod.
use crate::framework::controller::Controller;
use crate::framework::events;
use crate::framework::objects::admit;
use crate::framework::owner_references::{controller_key, controller_reference};
use crate::framework::writes::create;
use crate::limits::ADMISSION_RETRY_MILLIS;
use api::event_recorder::KubernetesEvent;
use api::unstructured::{list, text};
use api::volume_binding::check_owner;
use api::volume_binding::objects::{CLAIMS, may_use_claims};
use model::command::Write;
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use serde_json::{Value, json};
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
        (EventType::Added, "pods") if may_use_claims(object) => vec![object.key.clone()],
        (EventType::Deleted, CLAIMS) => controller_key(object, "Pod", "pods").into_iter().collect(),
        _ => Vec::new(),
    }
}

fn all(view: &View) -> Vec<Key> {
    view.list("pods", None).filter(|pod| may_use_claims(pod)).map(|pod| pod.key.clone()).collect()
}

fn decide(Context { view, now, .. }: Context<'_>, key: &Key) -> Decision {
    let active = view
        .get("namespaces", "", &key.namespace)
        .is_some_and(|namespace| namespace.facet.deleting.is_none());
    let Some(pod) = view.get_key(key).filter(|pod| active && pod.facet.deleting.is_none()) else {
        return Decision::idle();
    };
    let (value, mut decision, mut writes) = (pod.value(), Decision::idle(), Vec::new());
    for volume in list(&value, "/spec/volumes") {
        let Some(template) = volume["ephemeral"].get("volumeClaimTemplate") else { continue };
        let volume = text(volume, "/name");
        writes.extend(
            ensure_claim(view, pod, &format!("{}-{volume}", key.name), template).unwrap_or_else(
                |error| {
                    decision.wake(Millis(now.0.saturating_add(ADMISSION_RETRY_MILLIS)));
                    let message = &format!("ephemeral volume {volume}: {error}");
                    let event = KubernetesEvent {
                        component: CONTROLLER.name,
                        warning: true,
                        reason: "FailedBinding",
                        message,
                    };
                    events::write_once(view, &value, event, now)
                },
            ),
        );
    }
    decision.push(writes, "");
    decision
}

fn ensure_claim(
    view: &View,
    pod: &Object,
    name: &str,
    template: &Value,
) -> Result<Option<Write>, String> {
    if let Some(claim) = view.get(CLAIMS, &pod.key.namespace, name) {
        return check_owner(pod, claim).map(|()| None);
    }
    let mut claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "spec": template["spec"],
        "metadata": {
            "name": name, "namespace": &*pod.key.namespace,
            "ownerReferences": [controller_reference("v1", "Pod", pod)],
        },
    });
    for field in ["labels", "annotations"] {
        if let Some(map) = template["metadata"].get(field) {
            claim["metadata"][field] = map.clone();
        }
    }
    admit(view, CLAIMS, name, &mut claim)?;
    create(CLAIMS, &claim).map(Some).map_err(|error| error.to_string())
}
