//! Creates the Lease of each node, for tools that expect it, and with it the Event
//! `RegisteredNode`.
//!
//! The Lease has a holder but no timestamps. Liveness comes from the node's session, which is not
//! in the log, and a stale `renewTime` would make the node look dead.
use crate::framework::controller::Controller;
use crate::framework::events;
use crate::framework::objects::ObjectError;
use crate::framework::writes::create;
use api::event_recorder::{KubernetesEvent, reference};
use api::typed::coordination_v1::Lease;
use api::typed::core_v1::{Namespace, Node};
use model::decision::Decision;
use model::object::key::Key;
use model::watch_event::{EventType, WatchEvent};
use serde_json::json;
use store::context::Context;
use store::view::View;

const NAMESPACE: &str = "kube-node-lease";

pub(crate) const CONTROLLER: Controller = Controller { name: "node_lease", keys, all, decide };

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let key = &event.object.key;
    match (&*key.resource, event.event_type) {
        (Node::RESOURCE, EventType::Added) => vec![key.clone()],
        (Lease::RESOURCE, EventType::Deleted) if &*key.namespace == NAMESPACE => {
            vec![Key::new(Node::RESOURCE, "", &key.name)]
        }
        (Namespace::RESOURCE, EventType::Added) if &*key.name == NAMESPACE => all(view),
        _ => Vec::new(),
    }
}

fn all(view: &View) -> Vec<Key> {
    view.list(Node::RESOURCE, None).map(|object| object.key.clone()).collect()
}

fn decide(Context { view, now, .. }: Context<'_>, key: &Key) -> Result<Decision, ObjectError> {
    let namespace = view
        .get(Namespace::RESOURCE, "", NAMESPACE)
        .filter(|namespace| namespace.facet.deleting.is_none());
    let node = view.get_key(key).filter(|node| node.facet.deleting.is_none());
    let (Some(node), Some(_), None) =
        (node, namespace, view.get(Lease::RESOURCE, NAMESPACE, &key.name))
    else {
        return Ok(Decision::idle());
    };
    let owner = json!({
        "apiVersion": "v1", "kind": "Node", "name": &*key.name, "uid": node.uid.to_string(),
    });
    let lease = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": {"name": &*key.name, "namespace": NAMESPACE, "ownerReferences": [owner]},
        "spec": {"holderIdentity": &*key.name}});
    let mut writes = vec![create(Lease::RESOURCE, &lease)?];

    let message = &format!("Node {0} event: Registered Node {0} in Controller", key.name);
    let event = KubernetesEvent {
        component: "node-controller",
        warning: false,
        reason: "RegisteredNode",
        message,
    };
    let about = reference(Node::API_VERSION, Node::KIND, node);
    writes.extend(events::write_once(view, &about, event, now));
    Ok(Decision::one(writes, ""))
}
