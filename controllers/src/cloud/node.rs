//! Gives a Node the provider ID, zone and addresses of its machine, taints it while the machine is
//! off, and deletes it when the machine is gone (upstream: `cloud-node`, `cloud-node-lifecycle`).
//!
//! A Node that registered before the provider was set gets them too, but has no taint meanwhile.
use crate::framework::controller::Controller;
use crate::framework::events;
use crate::framework::objects::ObjectError;
use crate::framework::writes::{begin_deletion, replace};
use crate::limits::UNINITIALIZED_WARNING_MILLIS;
use api::cloud::{
    self, GROUP_LABEL, InstanceRecord, InstanceState, PROVIDER_LABEL, SHUTDOWN_TAINT,
    UNINITIALIZED_TAINT,
};
use api::event_recorder::KubernetesEvent;
use api::kinds::conditions::is_true;
use api::typed::core_v1::Node;
use model::decision::Decision;
use model::object::Object;
use model::object::key::Key;
use model::revision::Millis;
use model::watch_event::{EventType, WatchEvent};
use serde_json::Value;
use store::context::Context;
use store::view::View;

const COMPONENT: &str = "cloud-node-controller";

/// A key is a Node.
pub(crate) const CONTROLLER: Controller = Controller { name: "cloud_node", keys, all, decide };

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let key = &event.object.key;
    if &*key.resource == Node::RESOURCE && event.event_type != EventType::Deleted {
        cloud::settings(view).map(|_| key.clone()).into_iter().collect()
    } else if cloud::is_setting(key) && changes_provider(event) {
        all(view)
    } else {
        Vec::new()
    }
}

/// Whether the event of a setting may switch the provider. The ConfigMap of the cloud also changes
/// with each node that is added, but its labels do not.
pub(super) fn changes_provider(event: &WatchEvent) -> bool {
    api::parts::is_key(&event.object.key)
        || event.before.as_ref().is_none_or(|old| old.facet.labels != event.object.facet.labels)
        || event.event_type == EventType::Deleted
}

fn all(view: &View) -> Vec<Key> {
    let nodes = cloud::settings(view).into_iter().flat_map(|_| view.list(Node::RESOURCE, None));
    nodes.map(|node| node.key.clone()).collect()
}

fn decide(context: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let (Some(settings), Some(object)) = (cloud::settings(context.view), context.view.get_key(key))
    else {
        return Ok(Decision::idle());
    };
    let provider = settings.facet.label(PROVIDER_LABEL).unwrap_or_default();
    let node = object.value();
    match InstanceRecord::of(&node) {
        Some(record) if record.state == InstanceState::Deleted => {
            delete(context, object, &node, "its machine was deleted after a drain")
        }
        Some(record) if is_gone(&node, &record) => {
            delete(context, object, &node, "it does not exist in the cloud provider")
        }
        Some(record) if record.is_present() && !provider.is_empty() => {
            let node = initialize(node, provider, &record);
            Ok(Decision::one(replace(object, &node)?.into_iter().collect(), "the node's machine"))
        }
        _ => Ok(explain_wait(context, object, &node)),
    }
}

/// Whether the Node has lost its machine. A node that is Ready still runs, whatever the provider
/// lists. A Node that never had a machine, and whose taint a user has removed, is outside the
/// cloud.
fn is_gone(node: &Value, record: &InstanceRecord) -> bool {
    record.state == InstanceState::Missing
        && !is_true(node, "Ready")
        && (!record.id.is_empty() || cloud::has_taint(node, UNINITIALIZED_TAINT))
}

/// Copies the machine's provider ID, labels and addresses into the Node, and lets it get pods.
///
/// A machine that has replaced another under its name changes the provider ID too. Deleting the
/// Node instead would lock the new machine's agent out.
fn initialize(mut node: Value, provider: &str, record: &InstanceRecord) -> Value {
    Node::FIELD.spec().provider_id().set(&mut node, format!("{provider}://{}", record.id));
    for (label, value) in record.labels() {
        Node::FIELD.metadata().labels().insert(&mut node, label, value);
    }
    cloud::set_external_addresses(&mut node);

    let is_off = record.state == InstanceState::Stopped && !is_true(&node, "Ready");
    cloud::set_taint(&mut node, SHUTDOWN_TAINT, is_off);
    cloud::set_taint(&mut node, UNINITIALIZED_TAINT, false);
    node
}

/// Deletes the Node, and records `reason` in an Event.
fn delete(
    Context { view, now, .. }: Context<'_>,
    object: &Object,
    node: &Value,
    reason: &str,
) -> Result<Decision, ObjectError> {
    let Some(deletion) = begin_deletion(object, "", now)? else { return Ok(Decision::idle()) };
    let message = &format!("Deleting node {} because {reason}", object.key.name);
    let event =
        KubernetesEvent { component: COMPONENT, warning: false, reason: "DeletingNode", message };
    let writes = [deletion].into_iter().chain(events::write(view, node, event, now));
    Ok(Decision::one(writes.collect(), reason))
}

/// Says in an Event why a Node that has joined by itself still gets no pods.
fn explain_wait(Context { view, now, .. }: Context<'_>, object: &Object, node: &Value) -> Decision {
    if !cloud::has_taint(node, UNINITIALIZED_TAINT) || object.facet.label(GROUP_LABEL).is_some() {
        return Decision::idle();
    }
    let due =
        Millis(view.timer_start(object.created).0.saturating_add(UNINITIALIZED_WARNING_MILLIS));
    if now < due {
        return Decision { wake_at: Some(due), ..Decision::default() };
    }
    let message = &format!(
        "The cloud provider has listed no machine with this node's name, so the node gets no \
         pods. Check that every member has --cloud, and see the Events of the ConfigMap \
         kube-system/cloud. If the machine is outside the cloud, remove the taint \
         {UNINITIALIZED_TAINT}."
    );
    let event =
        KubernetesEvent { component: COMPONENT, warning: true, reason: "NoInstance", message };
    Decision::one(events::write_once(view, node, event, now).into_iter().collect(), "no machine")
}
