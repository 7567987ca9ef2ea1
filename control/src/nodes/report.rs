//! Turns a node's reports into writes: its own Node, the status of its pods, the removal of its
//! terminating pods, the volumes that it has reclaimed, and Events. Pure. Other writes are refused
//! (Kubernetes' NodeRestriction), and validation is the same as over HTTP.
use crate::nodes::validation;
use api::kinds::core::persistent_volume::{RECLAIMED, reclaim_node};
use api::kinds::core::pod::conditions::{
    CONTAINERS_READY, POD_READY, POD_RESIZE_IN_PROGRESS, POD_RESIZE_PENDING,
};
use api::volume_binding::objects::{VOLUMES, set_phase};
use apiserver::admission::node_restriction::{check_new_node, check_node_update};
use model::command::{Change, Condition, Write};
use model::object::key::Key;
use model::object::{Object, Uid};
use model::revision::{Millis, Revision};
use serde_json::{Map, Value};
use store::view::View;

/// Marks a Node whose agent connects over link, so that its session is its heartbeat.
pub(crate) const LINK_ANNOTATION: &str = "rutter.dev/link";

/// The reason for rejecting a report, which is sent back to the node.
pub(crate) type Rejection = String;

/// Creates or updates the node's own object. An update keeps the spec, and the labels and
/// annotations of other writers.
pub(crate) fn register(
    view: &View,
    node: &str,
    mut given: Value,
) -> Result<Option<Write>, Rejection> {
    if given["kind"] != "Node" || given["metadata"]["name"] != node {
        return Err(format!("node {node} may only register the Node {node}"));
    }
    let key = Key::new("nodes", "", node);
    let Some(old) = view.get_key(&key) else {
        check_new_node(node, node, &given)
            .or_else(|| forbidden_fields(node, &given))
            .map_or(Ok(()), Err)?;
        merge(&mut given["metadata"], "annotations", &Value::Null);
        given["metadata"]["annotations"][LINK_ANNOTATION] = "true".into();
        validation::created(&key.resource, &mut given)?;
        return put(key, Condition::Absent, &given).map(Some);
    };
    let (before, mut new) = (old.value(), old.value());
    for member in ["labels", "annotations"] {
        let ours = given["metadata"][member].clone();
        merge(&mut new["metadata"], member, &ours);
    }
    new["metadata"]["annotations"][LINK_ANNOTATION] = "true".into();
    if given["status"].is_object() {
        new["status"] = merge_status(&new["status"], given["status"].take());
        validation::complete(&key.resource, &mut new)?;
    }
    check_node_update(node, node, &before, &new).map_or(Ok(()), Err)?;
    validation::updated(&key.resource, &before, &mut new)?;
    put_if_changed(old, &new)
}

/// Rejects fields that a node may not set on a new Node, such as owner references, finalizers and
/// the pod CIDR.
fn forbidden_fields(node: &str, given: &Value) -> Option<Rejection> {
    let members =
        |of: &str| given[of].as_object().into_iter().flatten().map(|(name, _)| name.as_str());
    let metadata =
        members("metadata").filter(|name| !matches!(*name, "name" | "labels" | "annotations"));
    let all = metadata.chain(members("spec").filter(|name| *name != "taints"));
    let foreign: Vec<&str> = all.collect();
    (!foreign.is_empty())
        .then(|| format!("node {node} is not allowed to set {}", foreign.join(", ")))
}

/// Updates the status of the node or of one of its pods.
pub(crate) fn update_status(
    view: &View,
    node: &str,
    key: &Key,
    uid: &str,
    status_given: Value,
) -> Result<Option<Write>, Rejection> {
    let old = owned_object(view, node, key, uid)?;
    if !status_given.is_object() {
        return Err(format!("the status of {key} is not a JSON object"));
    }
    let (before, mut new) = (old.value(), old.value());
    let was = &before["status"];
    new["status"] = merge_status(was, status_given);
    if matches!(was["phase"].as_str(), Some("Succeeded" | "Failed")) {
        // A terminal phase never changes, and neither do its reason and message.
        for member in ["phase", "reason", "message"] {
            match was.get(member) {
                Some(value) => new["status"][member] = value.clone(),
                None => _ = new["status"].as_object_mut().and_then(|status| status.remove(member)),
            }
        }
    }
    validation::updated(&key.resource, &before, &mut new)?;
    put_if_changed(old, &new)
}

/// Deletes a terminating pod whose containers are removed. A pod with finalizers stays until they
/// are removed.
pub(crate) fn remove_pod(
    view: &View,
    node: &str,
    key: &Key,
    uid: &str,
) -> Result<Option<Write>, Rejection> {
    let old = owned_object(view, node, key, uid)?;
    if old.facet.deleting.is_none() {
        return Err(format!("cannot remove {key}: it has no deletionTimestamp"));
    }
    if !old.facet.finalizers {
        let condition = Condition::Revision(old.revision);
        return Ok(Some(Write { key: key.clone(), condition, change: Change::Delete }));
    }
    let mut new = old.value();
    new["metadata"]["deletionGracePeriodSeconds"] = 0.into();
    set_terminal_phase(&mut new["status"]);
    put_if_changed(old, &new)
}

/// Sets a terminal phase if the node reported none, because the finalizer's controller may wait for
/// it. A container without an exit code counts as failed, as in the kubelet
/// (`ContainerStatusUnknown`, 137).
fn set_terminal_phase(status: &mut Value) {
    if !status.is_object() || matches!(status["phase"].as_str(), Some("Succeeded" | "Failed")) {
        return;
    }
    status["phase"] = "Failed".into();
    for list in ["initContainerStatuses", "containerStatuses"] {
        for container in status[list].as_array_mut().into_iter().flatten() {
            container["ready"] = false.into();
            container["started"] = false.into();
            if container["state"]["terminated"].is_null() {
                container["state"] = serde_json::json!({
                    "terminated": {
                        "exitCode": 137, "reason": "ContainerStatusUnknown",
                        "message": "The container could not be located when the pod was deleted",
                    }
                });
            }
        }
    }
    for condition in status["conditions"].as_array_mut().into_iter().flatten() {
        if condition["type"] == POD_READY || condition["type"] == CONTAINERS_READY {
            condition["status"] = "False".into();
            condition["reason"] = "PodFailed".into();
        }
    }
    if let Some(status) = status.as_object_mut() {
        status.retain(|member, _| member != "podIP" && member != "podIPs");
    }
}

/// Records the result of deleting or recycling a volume that the controller has assigned to this
/// node.
pub(crate) fn reclaimed(
    view: &View,
    node: &str,
    name: &str,
    revision: Revision,
    result: &Result<(), String>,
    now: Millis,
) -> Result<Option<Write>, Rejection> {
    // A later revision may have been released by another claim, whose data is still there.
    let old = view.get(VOLUMES, "", name).filter(|volume| volume.revision == revision);
    let old = old.ok_or_else(|| format!("volume {name} has changed since revision {revision}"))?;
    let mut new = old.value();
    if reclaim_node(&new) != Some(node) {
        return Err(format!("node {node} was not asked to reclaim volume {name}"));
    }
    let (phase, field, text) = match result {
        Ok(()) => ("Released", "reason", RECLAIMED),
        Err(error) => ("Failed", "message", error.as_str()),
    };
    set_phase(&mut new, phase, now);
    new["status"][field] = text.into();
    put_if_changed(old, &new)
}

/// Creates an Event, or replaces the one of the same name to update its count.
pub(crate) fn event(view: &View, node: &str, given: &Value) -> Result<Option<Write>, Rejection> {
    let text = |pointer: &str| given.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
    let (namespace, name) = (text("/metadata/namespace"), text("/metadata/name"));
    if text("/kind") != "Event" || namespace.is_empty() || name.is_empty() {
        return Err(format!(
            "the object from node {node} is not an Event with a namespace and a name"
        ));
    }
    if view
        .get("namespaces", "", namespace)
        .is_none_or(|namespace| namespace.facet.deleting.is_some())
    {
        return Err(format!("namespace {namespace} does not exist or is terminating"));
    }
    let key = Key::new("events", namespace, name);
    let condition =
        view.get_key(&key).map_or(Condition::Absent, |old| Condition::Revision(old.revision));
    let mut event = given.clone();
    validation::created(&key.resource, &mut event)?;
    put(key, condition, &event).map(Some)
}

/// The object at `key`, if it is the one with this uid and belongs to the node.
fn owned_object<'a>(
    view: &'a View,
    node: &str,
    key: &Key,
    uid: &str,
) -> Result<&'a Object, Rejection> {
    let pod = &*key.resource == "pods";
    let itself = &*key.resource == "nodes" && &*key.name == node && key.namespace.is_empty();
    if !pod && !itself {
        return Err(format!("node {node} may not write {key}"));
    }
    let old = view.get_key(key).ok_or_else(|| format!("{key} not found"))?;
    if pod && old.facet.field("spec.nodeName") != Some(node) {
        return Err(format!("{key} is not on node {node}"));
    }
    if Uid::parse(uid) != Some(old.uid) {
        return Err(format!("{key} was recreated with uid {}", old.uid));
    }
    Ok(old)
}

/// Pod conditions that only the node writes. They are removed when it stops reporting them.
const NODE_OWNED_CONDITIONS: [&str; 2] = [POD_RESIZE_PENDING, POD_RESIZE_IN_PROGRESS];

/// Status fields of Pods and Nodes that only the scheduler and controllers write.
const CONTROLLER_FIELDS: [&str; 6] = [
    "nominatedNodeName",
    "resourceClaimStatuses",
    "extendedResourceClaimStatus",
    "nodeAllocatableResourceClaimStatuses",
    "volumesAttached",
    "config",
];

/// Merges a reported status with other writers' parts: unreported condition types,
/// `CONTROLLER_FIELDS`, and extended resources (kubelet: `mergePodStatus`,
/// `nodestatus.MachineInfo`).
fn merge_status(old: &Value, mut new: Value) -> Value {
    for member in CONTROLLER_FIELDS {
        if let Some(theirs) = old.get(member) {
            new[member] = theirs.clone();
        } else if let Some(reported) = new.as_object_mut() {
            reported.remove(member);
        }
    }
    let types = |status: &Value| -> Vec<Value> {
        status["conditions"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|condition| condition["type"].clone())
            .collect()
    };
    let reported = types(&new);
    let others = old["conditions"].as_array().into_iter().flatten();
    let own =
        |kind: &Value| kind.as_str().is_some_and(|kind| NODE_OWNED_CONDITIONS.contains(&kind));
    let kept = others
        .filter(|condition| !reported.contains(&condition["type"]) && !own(&condition["type"]));
    let kept: Vec<Value> = kept.cloned().collect();
    if !kept.is_empty() {
        match new["conditions"].as_array_mut() {
            Some(conditions) => conditions.extend(kept),
            None => new["conditions"] = kept.into(),
        }
    }
    if new["capacity"].is_object() {
        add_missing(&mut new["capacity"], &old["capacity"]);
        // Capacity that other writers added is allocatable too.
        let capacity = new["capacity"].clone();
        add_missing(&mut new["allocatable"], &capacity);
    }
    new
}

/// Adds the resources of `from` that `amounts` does not name.
fn add_missing(amounts: &mut Value, from: &Value) {
    for (resource, amount) in from.as_object().into_iter().flatten() {
        if amounts.get(resource).is_none() {
            amounts[resource] = amount.clone();
        }
    }
}

/// Adds the entries of `ours` to the map at `member`, creating the map if necessary.
fn merge(metadata: &mut Value, member: &str, ours: &Value) {
    if !metadata[member].is_object() {
        metadata[member] = Map::new().into();
    }
    for (name, value) in ours.as_object().into_iter().flatten() {
        metadata[member][name] = value.clone();
    }
}

fn put(key: Key, condition: Condition, value: &Value) -> Result<Write, Rejection> {
    let body = api::kinds::body(&key.resource, value).map_err(|error| format!("{key}: {error}"))?;
    Ok(Write { key, condition, change: Change::Put(body) })
}

fn put_if_changed(old: &Object, new: &Value) -> Result<Option<Write>, Rejection> {
    let write = put(old.key.clone(), Condition::Revision(old.revision), new)?;
    let same = matches!(&write.change, Change::Put(body) if body.text == old.body().text);
    Ok((!same).then_some(write))
}

/// Whether this Node's agent connects over link.
pub(crate) fn uses_link(node: &Object) -> bool {
    node.value_at(&["metadata", "annotations", LINK_ANNOTATION]).is_string()
}

/// Sets the Node's standard conditions to Unknown, as Kubernetes' node lifecycle controller does.
/// Returns `None` if they are Unknown already.
pub(crate) fn mark_unknown(old: &Object, now: &str) -> Result<Option<Write>, Rejection> {
    let mut new = old.value();
    if !new["status"].is_object() {
        new["status"] = Map::new().into();
    }
    if !new["status"]["conditions"].is_array() {
        new["status"]["conditions"] = Vec::<Value>::new().into();
    }
    let Some(conditions) = new["status"]["conditions"].as_array_mut() else { return Ok(None) };
    for kind in ["Ready", "MemoryPressure", "DiskPressure", "PIDPressure"] {
        let found = conditions.iter_mut().find(|condition| condition["type"] == kind);
        let condition = match found {
            Some(condition) if condition["status"] == "Unknown" => continue,
            Some(condition) => condition,
            None if kind == "Ready" => {
                conditions.push(serde_json::json!({"type": kind}));
                let Some(last) = conditions.last_mut() else { continue };
                last
            }
            None => continue,
        };
        condition["status"] = "Unknown".into();
        condition["reason"] = "NodeStatusUnknown".into();
        condition["message"] = "The node's agent has no session with the cluster.".into();
        condition["lastTransitionTime"] = now.into();
    }
    put_if_changed(old, &new)
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::command::{Command, CommandId, Entry};
    use serde_json::json;
    use std::sync::Arc;
    use store::state::State;

    fn view(objects: &[(&str, Value)]) -> (View, Vec<Arc<Object>>) {
        let mut state = State::default();
        let writes = objects.iter().map(|(resource, value)| {
            let text = |member: &str| value["metadata"][member].as_str().unwrap_or_default();
            put(Key::new(resource, text("namespace"), text("name")), Condition::Absent, value)
                .expect("a body")
        });
        let writes: Vec<Write> = writes.collect();
        let keys: Vec<Key> = writes.iter().map(|write| write.key.clone()).collect();
        let nobody = || Box::<str>::from("");
        let (cause, read) = (Revision(0), Revision(0));
        let command = Command {
            id: CommandId(1),
            actor: nobody(),
            agent: nobody(),
            cause,
            read,
            note: nobody(),
            writes,
        };
        store::apply::apply(
            &mut state,
            1,
            &Entry { time: Millis(5_000), epoch: 1, commands: vec![command] },
        );
        let view = state.view();
        let held = keys.iter().map(|key| view.get_key(key).expect("written").clone()).collect();
        (view, held)
    }

    fn pod(node: &str) -> Value {
        json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"namespace": "ns", "name": "p"},
            "spec": {"nodeName": node},
            "status": {
                "phase": "Pending",
                "conditions": [{"type": "PodScheduled", "status": "True"}],
            },
        })
    }

    fn text(write: Option<Write>) -> Value {
        match write.expect("a write").change {
            Change::Put(body) => serde_json::from_slice(&body.text).expect("JSON"),
            Change::Delete => json!("deleted"),
        }
    }

    #[test]
    fn a_node_writes_the_status_of_its_own_pods_only() {
        let (view, held) = view(&[("pods", pod("n1"))]);
        let (key, uid) = (held[0].key.clone(), held[0].uid.to_string());
        let given =
            json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]});
        let written = text(update_status(&view, "n1", &key, &uid, given.clone()).expect("allowed"));
        assert_eq!(written["status"]["phase"], "Running");
        assert_eq!(
            written["status"]["conditions"][1]["type"], "PodScheduled",
            "what others said stays"
        );
        assert_eq!(written["spec"]["nodeName"], "n1");
        let other = update_status(&view, "n2", &key, &uid, given.clone()).expect_err("not its pod");
        assert_eq!(other, "pods/ns/p is not on node n2");
        let stale =
            update_status(&view, "n1", &key, "00000000-0000-0000-0000-000000000001", given.clone())
                .expect_err("another");
        assert!(stale.starts_with("pods/ns/p was recreated"));
        assert!(update_status(&view, "n1", &key, &uid, json!("x")).is_err());
        for (resource, namespace, name) in
            [("secrets", "ns", "s"), ("nodes", "", "n2"), ("nodes", "ns", "n1")]
        {
            assert!(
                update_status(
                    &view,
                    "n1",
                    &Key::new(resource, namespace, name),
                    &uid,
                    given.clone()
                )
                .is_err(),
                "{resource}"
            );
        }
        let same =
            json!({"phase": "Pending", "conditions": [{"type": "PodScheduled", "status": "True"}]});
        assert_eq!(
            update_status(&view, "n1", &key, &uid, same),
            Ok(None),
            "what is so already is not written"
        );
    }

    #[test]
    fn a_node_reclaims_only_the_released_volumes_that_name_it() {
        let volume = |policy: &str| {
            let metadata =
                json!({"name": policy, "annotations": {"rutter.dev/reclaim-node": "n1"}});
            let volume = json!({
                "apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata,
                "spec": {"persistentVolumeReclaimPolicy": policy, "claimRef": {"uid": "u"}},
                "status": {"phase": "Released"},
            });
            (VOLUMES, volume)
        };
        let (view, _) = view(&[volume("Delete"), volume("Retain")]);
        let report = |node, name, revision, result| {
            reclaimed(&view, node, name, Revision(revision), &result, Millis(0))
        };
        assert_eq!(
            text(report("n1", "Delete", 1, Ok(())).expect("allowed"))["status"]["reason"],
            RECLAIMED
        );
        assert_eq!(
            text(report("n1", "Delete", 1, Err("busy".into())).expect("allowed"))["status"]["phase"],
            "Failed"
        );
        for (node, name, revision) in
            [("n2", "Delete", 1), ("n1", "Delete", 2), ("n1", "Retain", 2)]
        {
            assert!(report(node, name, revision, Ok(())).is_err(), "{node} {name} {revision}");
        }
    }

    #[test]
    fn a_pod_never_leaves_a_final_phase() {
        let mut failed = pod("n1");
        failed["status"] = json!({"phase": "Failed", "reason": "DeadlineExceeded"});
        let (view, held) = view(&[("pods", failed)]);
        let (key, uid) = (held[0].key.clone(), held[0].uid.to_string());
        let report = json!({"phase": "Pending", "message": "starts", "podIP": "10.0.0.2"});
        let written = text(update_status(&view, "n1", &key, &uid, report).expect("allowed"));
        assert_eq!(
            written["status"],
            json!({"phase": "Failed", "reason": "DeadlineExceeded", "podIP": "10.0.0.2"})
        );
    }

    #[test]
    fn a_report_keeps_what_others_wrote_into_the_status() {
        let mut pod = pod("n1");
        pod["status"] = json!({
            "phase": "Running", "message": "the node's own", "nominatedNodeName": "n2",
            "resourceClaimStatuses": [{"name": "gpu", "resourceClaimName": "c"}],
            "conditions": [
                {"type": "Ready", "status": "False"},
                {"type": "example.com/gate", "status": "True"},
            ],
        });
        let (pods, held) = view(&[("pods", pod)]);
        let given =
            json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]});
        let written = text(
            update_status(&pods, "n1", &held[0].key, &held[0].uid.to_string(), given)
                .expect("allowed"),
        );
        let expected = json!({
            "phase": "Running", "nominatedNodeName": "n2",
            "resourceClaimStatuses": [{"name": "gpu", "resourceClaimName": "c"}],
            "conditions": [
                {"type": "Ready", "status": "True"},
                {"type": "example.com/gate", "status": "True"},
            ],
        });
        assert_eq!(written["status"], expected);

        let node = |capacity: Value, allocatable: Value| {
            json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"},
                "status": {"capacity": capacity, "allocatable": allocatable}})
        };
        let mut old = node(
            json!({"cpu": "1", "example.com/dongle": "4"}),
            json!({"cpu": "1", "example.com/gone": "2"}),
        );
        old["status"]["volumesAttached"] = json!([{"name": "v", "devicePath": ""}]);
        let (nodes, _) = view(&[("nodes", old)]);
        let given = node(json!({"cpu": "8"}), json!({"cpu": "7"}));
        let written = text(register(&nodes, "n1", given).expect("allowed"));
        assert_eq!(written["status"]["capacity"], json!({"cpu": "8", "example.com/dongle": "4"}));
        assert_eq!(
            written["status"]["allocatable"],
            json!({"cpu": "7", "example.com/dongle": "4"})
        );
        assert_eq!(written["status"]["volumesAttached"][0]["name"], "v");
    }

    #[test]
    fn a_pod_is_removed_only_when_its_deletion_has_begun() {
        let mut deleting = pod("n1");
        deleting["metadata"]["name"] = "d".into();
        deleting["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
        let mut held_back = deleting.clone();
        held_back["metadata"]["name"] = "f".into();
        held_back["metadata"]["finalizers"] = json!(["a/b"]);
        let (view, held) = view(&[("pods", pod("n1")), ("pods", deleting), ("pods", held_back)]);
        let remove =
            |at: usize, node| remove_pod(&view, node, &held[at].key, &held[at].uid.to_string());
        assert!(remove(0, "n1").is_err());
        assert_eq!(text(remove(1, "n1").expect("allowed")), "deleted");
        let ended = text(remove(2, "n1").expect("allowed"));
        assert_eq!(ended["metadata"]["deletionGracePeriodSeconds"], 0);
        assert_eq!(
            ended["status"]["phase"], "Failed",
            "the controller of its finalizer sees a terminal phase"
        );
        assert!(remove(1, "n2").is_err());
    }

    #[test]
    fn a_node_registers_itself_and_keeps_what_others_set() {
        let node = json!({
            "apiVersion": "v1", "kind": "Node",
            "metadata": {"name": "n1", "labels": {"os": "linux"}},
            "status": {"conditions": [{"type": "Ready", "status": "True"}]},
        });
        let (empty, _) = view(&[]);
        let created = text(register(&empty, "n1", node.clone()).expect("allowed"));
        assert_eq!(created["metadata"]["annotations"][LINK_ANNOTATION], "true");
        assert!(register(&empty, "n2", node.clone()).is_err());
        assert!(register(&empty, "n1", pod("n1")).is_err());
        let mut old = created.clone();
        old["metadata"]["labels"]["mine"] = "kept".into();
        old["spec"] = json!({"podCIDR": "10.1.0.0/24", "unschedulable": true});
        let (view, held) = view(&[("nodes", old)]);
        assert_eq!(register(&view, "n1", node.clone()), Ok(None));
        let mut next = node;
        next["metadata"]["labels"]["os"] = "other".into();
        next["spec"] = json!({"unschedulable": false});
        let written = text(register(&view, "n1", next).expect("allowed"));
        assert_eq!(written["metadata"]["labels"], json!({"mine": "kept", "os": "other"}));
        assert_eq!(written["spec"], json!({"podCIDR": "10.1.0.0/24", "unschedulable": true}));
        let lost = text(mark_unknown(&held[0], "2026-01-01T00:00:00Z").expect("a write"));
        assert_eq!(lost["status"]["conditions"][0]["status"], "Unknown");
        assert_eq!(lost["metadata"]["annotations"][LINK_ANNOTATION], "true");
    }

    #[test]
    fn a_node_says_of_itself_what_it_may_over_http() {
        let node = |metadata: Value, spec: Value| {
            let mut node =
                json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata, "spec": spec});
            node["metadata"]["name"] = "n1".into();
            node
        };
        let (empty, _) = view(&[]);
        let (view, _) =
            view(&[("nodes", node(json!({"labels": {"kubernetes.io/os": "linux"}}), json!({})))]);
        let trust = json!({"labels": {"node-restriction.kubernetes.io/vault": "yes"}});
        let role = json!({"labels": {"node-role.kubernetes.io/control-plane": ""}});
        let owner = json!({"apiVersion": "v1", "kind": "Node", "name": "n2", "uid": "u"});
        for (view, given, words) in [
            (&empty, node(trust.clone(), json!({})), "not allowed to set the following labels"),
            (&view, node(trust, json!({})), "not allowed to modify labels"),
            (&view, node(role, json!({})), "not allowed to modify labels"),
            (
                &empty,
                node(json!({"ownerReferences": [owner]}), json!({})),
                "not allowed to set ownerReferences",
            ),
            (
                &empty,
                node(json!({}), json!({"podCIDR": "10.0.0.0/8"})),
                "not allowed to set podCIDR",
            ),
            (&empty, node(json!({"labels": {"a": "not a value!"}}), json!({})), "metadata.labels"),
        ] {
            let message = register(view, "n1", given).expect_err(words);
            assert!(message.contains(words), "{message}");
        }
        let taints =
            json!({"taints": [{"key": "dedicated", "value": "gpu", "effect": "NoSchedule"}]});
        assert!(
            register(&empty, "n1", node(json!({}), taints)).is_ok(),
            "a new node may keep pods away"
        );
    }

    #[test]
    fn a_status_is_of_the_right_types() {
        let (view, held) = view(&[("pods", pod("n1"))]);
        let (key, uid) = (held[0].key.clone(), held[0].uid.to_string());
        for bad in [
            json!({"podIPs": "10.0.0.1"}),
            json!({"phase": 7}),
            json!({"podIPs": [{"ip": "nowhere"}]}),
        ] {
            assert!(update_status(&view, "n1", &key, &uid, bad.clone()).is_err(), "{bad}");
        }
    }

    #[test]
    fn an_event_needs_a_namespace_that_takes_it() {
        let space = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "ns"}});
        let event_given = json!({
            "apiVersion": "v1", "kind": "Event",
            "metadata": {"namespace": "ns", "name": "e"},
            "involvedObject": {"kind": "Pod", "namespace": "ns", "name": "p"},
        });
        let (view, _) = view(&[("namespaces", space)]);
        assert!(event(&view, "n1", &event_given).expect("allowed").is_some());
        for bad in [
            json!(null),
            json!({"kind": "Event"}),
            json!({"kind": "Event", "metadata": {"namespace": "no", "name": "e"}}),
        ] {
            assert!(event(&view, "n1", &bad).is_err(), "{bad}");
        }
    }

    /// The node authorizer lets a node read the ResourceClaims in the status of its pods.
    #[test]
    fn a_node_cannot_add_resource_claims_to_a_pod_status() {
        let claim = json!({"name": "c", "resourceClaimName": "other"});
        let reported = json!({
            "phase": "Running",
            "resourceClaimStatuses": [claim],
            "extendedResourceClaimStatus": claim,
        });
        let merged = merge_status(&json!({"phase": "Pending"}), reported);
        assert_eq!(merged["phase"], "Running");
        assert!(
            merged["resourceClaimStatuses"].is_null()
                && merged["extendedResourceClaimStatus"].is_null()
        );
    }
}
