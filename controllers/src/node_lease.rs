//! Creates the Lease of each node, for tools that expect it.
//!
//! The Lease has a holder but no timestamps. Liveness comes from the node's session, which is not
//! in the log, and a stale `renewTime` would make the node look dead.
use crate::framework::controller::Controller;
use crate::framework::objects::EncodeError;
use crate::framework::writes::create;
use model::decision::Decision;
use model::object::key::Key;
use model::watch_event::{EventType, WatchEvent};
use serde_json::json;
use store::context::Context;
use store::view::View;

const NODES: &str = "nodes";
const LEASES: &str = "leases.coordination.k8s.io";
const NAMESPACE: &str = "kube-node-lease";

pub(crate) const CONTROLLER: Controller = Controller { name: "node_lease", keys, all, decide };

fn keys(event: &WatchEvent, view: &View) -> Vec<Key> {
    let key = &event.object.key;
    match (&*key.resource, event.event_type) {
        (NODES, EventType::Added) => vec![key.clone()],
        (LEASES, EventType::Deleted) if &*key.namespace == NAMESPACE => {
            vec![Key::new(NODES, "", &key.name)]
        }
        ("namespaces", EventType::Added) if &*key.name == NAMESPACE => all(view),
        _ => Vec::new(),
    }
}

fn all(view: &View) -> Vec<Key> {
    view.list(NODES, None).map(|object| object.key.clone()).collect()
}

fn decide(Context { view, .. }: Context<'_>, key: &Key) -> Result<Decision, EncodeError> {
    let namespace = view
        .get("namespaces", "", NAMESPACE)
        .filter(|namespace| namespace.facet.deleting.is_none());
    let node = view.get_key(key).filter(|node| node.facet.deleting.is_none());
    let (Some(node), Some(_), None) = (node, namespace, view.get(LEASES, NAMESPACE, &key.name))
    else {
        return Ok(Decision::idle());
    };
    let owner = json!({
        "apiVersion": "v1", "kind": "Node", "name": &*key.name, "uid": node.uid.to_string(),
    });
    let lease = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": {"name": &*key.name, "namespace": NAMESPACE, "ownerReferences": [owner]},
        "spec": {"holderIdentity": &*key.name}});
    Ok(Decision::one(vec![create(LEASES, &lease)?], ""))
}
