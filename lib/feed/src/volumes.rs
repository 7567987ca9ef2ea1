//! Turns a node's reports about CSI drivers and expanded volumes into writes (kubelet:
//! `nodeinfomanager`, `MarkNodeExpansionFinishedWithRecovery`).
//!
//! A driver is left out if one of its topology labels is forbidden to nodes, or differs from the
//! Node's.
use crate::limits::{CSI_DRIVERS_MAX, CSI_TOPOLOGY_KEYS_MAX};
use crate::rejection::Rejection;
use crate::report::{put, put_if_changed};
use crate::validation;
use api::admission::node_restriction::check_node_update;
use api::kinds::core::pod::references::needed_by_node;
use api::kinds::storage::csi_node::NODE_IDS;
use api::typed::core_v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod};
use api::typed::storage_v1::{CSINode, CSINodeDriver};
use api::volume_binding::expansion;
use api::volume_binding::objects::may_use_claims;
use messages::CsiNodeDriver;
use model::command::Write;
use model::object::Uid;
use model::object::key::Key;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use store::view::View;

/// Gives the Node the drivers' ids and topology labels. A label with another value is kept.
pub fn label_node(
    view: &View,
    node: &str,
    drivers: &[CsiNodeDriver],
) -> Result<Option<Write>, Rejection> {
    check_size(drivers)?;
    let old = view.get(Node::RESOURCE, "", node).ok_or(Rejection::NodeNotFound)?;
    let before = old.value();
    let mut new = old.value();
    let metadata = Node::FIELD.metadata();
    for driver in drivers {
        let mut labelled = new.clone();
        for (key, value) in &driver.topology {
            if metadata.labels().get(&new).get(key).is_none() {
                metadata.labels().insert(&mut labelled, key, value.as_str());
            }
        }
        // One driver's invalid or forbidden label must not keep those of the others from the Node.
        if check_node_update(node, node, &before, &labelled).is_ok()
            && validation::updated(Node::RESOURCE, &before, &mut labelled.clone()).is_ok()
        {
            new = labelled;
        }
    }

    let ids: BTreeMap<_, _> = drivers.iter().map(|one| (&one.name, &one.node_id)).collect();
    if ids.is_empty() {
        metadata.annotations().remove_key(&mut new, NODE_IDS);
    } else {
        metadata.annotations().insert(&mut new, NODE_IDS, json!(ids).to_string());
    }
    validation::updated(Node::RESOURCE, &before, &mut new)?;
    put_if_changed(old, &new)
}

/// Creates or updates the node's CSINode, which the Node owns. It leaves out a driver whose entry
/// is invalid, or whose topology differs from the Node's labels.
pub fn csi_node(
    view: &View,
    node: &str,
    drivers: &[CsiNodeDriver],
) -> Result<Option<Write>, Rejection> {
    check_size(drivers)?;
    let owner = view.get(Node::RESOURCE, "", node).ok_or(Rejection::NodeNotFound)?;
    let key = Key::new(CSINode::RESOURCE, "", node);
    let empty = json!({
        "apiVersion": CSINode::API_VERSION, "kind": CSINode::KIND,
        "metadata": {"name": node}, "spec": {},
    });
    let entry = |driver: &CsiNodeDriver| {
        let keys: Vec<&String> = driver.topology.keys().collect();
        let mut entry =
            json!({"name": driver.name, "nodeID": driver.node_id, "topologyKeys": keys});
        if let Some(count) = driver.volumes_max {
            CSINodeDriver::FIELD.allocatable().count().set(&mut entry, count);
        }
        let mut alone = empty.clone();
        CSINode::FIELD.spec().drivers().push(&mut alone, entry.clone());
        let labelled =
            driver.topology.iter().all(|(key, value)| owner.facet.label(key) == Some(value));
        (labelled && validation::created(&key.resource, &mut alone).is_ok()).then_some(entry)
    };
    let entries: Vec<Value> = drivers.iter().filter_map(entry).collect();

    let old = view.get_key(&key);
    let mut new = old.map_or_else(|| empty.clone(), |old| old.value());
    let reference = json!({
        "apiVersion": Node::API_VERSION, "kind": Node::KIND, "name": node,
        "uid": owner.uid.to_string(),
    });
    CSINode::FIELD.metadata().owner_references().set_items(&mut new, vec![reference]);
    CSINode::FIELD.spec().drivers().set(&mut new, entries);
    validation::created(&key.resource, &mut new)?;
    match old {
        Some(old) => put_if_changed(old, &new),
        None => put(&key.resource, None, &new).map(Some),
    }
}

/// Records the new size of a claim that a pod of the node uses, if the claim waits for that size.
pub fn expanded(
    view: &View,
    node: &str,
    key: &Key,
    uid: &str,
    capacity: &str,
) -> Result<Option<Write>, Rejection> {
    let mut pods = view.list_by_field(Pod::RESOURCE, "spec.nodeName", node);
    let used = pods.any(|pod| may_use_claims(pod) && needed_by_node(&pod.value()).contains(key));
    let old = view.get_key(key).filter(|claim| used && Uid::parse(uid) == Some(claim.uid));
    let old = old.ok_or_else(|| Rejection::ForeignClaim { node: node.into(), key: key.clone() })?;

    let mut new = old.value();
    let claim = PersistentVolumeClaim::new(&new);
    let volume = view.get(PersistentVolume::RESOURCE, "", claim.spec().volume_name());
    let volume = volume.map(|volume| volume.value()).unwrap_or_default();
    if expansion::pending(claim, PersistentVolume::new(&volume)) != Some(capacity) {
        return Ok(None);
    }
    expansion::finish(&mut new, capacity);
    put_if_changed(old, &new)
}

/// The whole Node is validated again for each driver.
fn check_size(drivers: &[CsiNodeDriver]) -> Result<(), Rejection> {
    let is_large = |driver: &CsiNodeDriver| driver.topology.len() > CSI_TOPOLOGY_KEYS_MAX;
    if drivers.len() > CSI_DRIVERS_MAX || drivers.iter().any(is_large) {
        return Err(Rejection::CsiLimitExceeded);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::command::{Change, Condition};
    use model::revision::Millis;
    use store::testing::ViewBuilder;

    fn create(state: &mut ViewBuilder, resource: &str, kind: &str, mut object: Value) -> Key {
        let namespace = if resource == "pods" || resource.ends_with("claims") { "d" } else { "" };
        object["apiVersion"] = "v1".into();
        object["kind"] = kind.into();
        object["metadata"]["name"] = "x".into();
        if !namespace.is_empty() {
            object["metadata"]["namespace"] = namespace.into();
        }
        let key = Key::new(resource, namespace, "x");
        let change = Change::Put(api::kinds::body(resource, &object).expect("a body"));
        let write = Write { key: key.clone(), condition: Condition::Absent, change };
        state.apply(Millis(0), vec![write]);
        key
    }

    #[test]
    fn a_driver_with_a_forbidden_or_conflicting_label_is_left_out() {
        let mut state = ViewBuilder::default();
        create(&mut state, "nodes", "Node", json!({"metadata": {"labels": {"rack": "1"}}}));
        let drivers = [
            ("good", "example.com/zone"),
            ("forbidden", "node-role.kubernetes.io/control-plane"),
            ("conflicting", "rack"),
            ("invalid", "a b"),
        ];
        let drivers = drivers.map(|(name, key)| CsiNodeDriver {
            name: name.into(),
            node_id: "id".into(),
            volumes_max: Some(3),
            topology: [(key.into(), "a".into())].into(),
        });
        for write in [label_node, csi_node] {
            let first = write(&state.view(), "x", &drivers).expect("accepted");
            state.apply(Millis(0), first.into_iter().collect());
            assert_eq!(
                write(&state.view(), "x", &drivers),
                Ok(None),
                "a repetition writes nothing"
            );
        }

        let get = |resource| state.view().get(resource, "", "x").expect("it exists").value();
        assert_eq!(
            get("nodes")["metadata"]["labels"],
            json!({"example.com/zone": "a", "rack": "1"})
        );
        let entry = json!({
            "name": "good", "nodeID": "id", "topologyKeys": ["example.com/zone"],
            "allocatable": {"count": 3},
        });
        assert_eq!(get(CSINode::RESOURCE)["spec"]["drivers"], json!([entry]));
    }

    #[test]
    fn only_a_node_with_the_claim_can_expand_it_and_only_to_the_size_of_its_volume() {
        let mut state = ViewBuilder::default();
        let volume = json!({"spec": {"capacity": {"storage": "2Gi"}}});
        create(&mut state, "persistentvolumes", "PersistentVolume", volume);
        let claim =
            json!({"spec": {"volumeName": "x"}, "status": {"capacity": {"storage": "1Gi"}}});
        let key = create(&mut state, "persistentvolumeclaims", "PersistentVolumeClaim", claim);
        let volumes = json!([{"name": "v", "persistentVolumeClaim": {"claimName": "x"}}]);
        create(&mut state, "pods", "Pod", json!({"spec": {"nodeName": "n1", "volumes": volumes}}));

        let view = state.view();
        let uid = view.get_key(&key).expect("it exists").uid.to_string();
        assert!(expanded(&view, "n2", &key, &uid, "2Gi").is_err());
        assert_eq!(expanded(&view, "n1", &key, &uid, "3Gi"), Ok(None));
        assert!(expanded(&view, "n1", &key, &uid, "2Gi").is_ok_and(|write| write.is_some()));
    }

    #[test]
    fn a_node_reports_few_drivers_with_few_topology_keys() {
        let mut driver = CsiNodeDriver::default();
        check_size(&vec![driver.clone(); CSI_DRIVERS_MAX]).expect("at the limit");
        check_size(&vec![driver.clone(); CSI_DRIVERS_MAX + 1]).expect_err("too many drivers");
        driver
            .topology
            .extend((0..=CSI_TOPOLOGY_KEYS_MAX).map(|key| (key.to_string(), "a".into())));
        check_size(&[driver]).expect_err("too many keys");
    }
}
