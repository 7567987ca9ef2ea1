//! Tests of the writes that a node's reports may cause.
use super::*;
use std::sync::Arc;
use store::testing::ViewBuilder;

fn view(objects: &[(&str, Value)]) -> (View, Vec<Arc<Object>>) {
    let writes = objects.iter().map(|(resource, value)| {
        let text = |field: &str| value["metadata"][field].as_str().unwrap_or_default();
        let key = Key::new(resource, text("namespace"), text("name"));
        let change = Change::Put(api::kinds::body(resource, value).expect("a body"));
        Write { key, condition: Condition::Absent, change }
    });
    let mut builder = ViewBuilder::default();
    let applied = builder.apply(Millis(5_000), writes.collect());
    (builder.view(), applied.events.iter().map(|event| event.object.clone()).collect())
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
        other => panic!("a report puts or deletes, but got {other:?}"),
    }
}

#[test]
fn a_node_writes_the_status_of_its_own_pods_only() {
    let (view, objects) = view(&[("pods", pod("n1"))]);
    let key = objects[0].key.clone();
    let uid = objects[0].uid.to_string();
    let reported = json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]});
    let written = text(update_status(&view, "n1", &key, &uid, reported.clone()).expect("allowed"));
    assert_eq!(written["status"]["phase"], "Running");
    assert_eq!(
        written["status"]["conditions"][1]["type"], "PodScheduled",
        "the conditions of other writers stay"
    );
    assert_eq!(written["spec"]["nodeName"], "n1");
    let other = update_status(&view, "n2", &key, &uid, reported.clone()).expect_err("not its pod");
    assert_eq!(other.to_string(), "pods/ns/p is not on node n2");
    let stale =
        update_status(&view, "n1", &key, "00000000-0000-0000-0000-000000000001", reported.clone())
            .expect_err("the uid differs");
    assert!(stale.to_string().starts_with("pods/ns/p was recreated"));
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
                reported.clone()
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
        "an unchanged status is not written"
    );
}

#[test]
fn a_node_reclaims_only_the_released_volumes_that_name_it() {
    let _marks = model::marks::ExpectedMarks::new(&["reclaim-reported-for-changed-volume"]);
    let volume = |policy: &str| {
        let metadata = json!({"name": policy, "annotations": {"rutter.dev/reclaim-node": "n1"}});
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
    for (node, name, revision) in [("n2", "Delete", 1), ("n1", "Delete", 2), ("n1", "Retain", 2)] {
        assert!(report(node, name, revision, Ok(())).is_err(), "{node} {name} {revision}");
    }
}

#[test]
fn a_pod_never_leaves_a_final_phase() {
    let mut failed = pod("n1");
    failed["status"] = json!({"phase": "Failed", "reason": "DeadlineExceeded"});
    let (view, objects) = view(&[("pods", failed)]);
    let key = objects[0].key.clone();
    let uid = objects[0].uid.to_string();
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
    let (pods, objects) = view(&[("pods", pod)]);
    let reported = json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]});
    let written = text(
        update_status(&pods, "n1", &objects[0].key, &objects[0].uid.to_string(), reported)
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
    let reported = node(json!({"cpu": "8"}), json!({"cpu": "7"}));
    let written = text(register(&nodes, "n1", reported).expect("allowed"));
    assert_eq!(written["status"]["capacity"], json!({"cpu": "8", "example.com/dongle": "4"}));
    assert_eq!(written["status"]["allocatable"], json!({"cpu": "7", "example.com/dongle": "4"}));
    assert_eq!(written["status"]["volumesAttached"][0]["name"], "v");
}

#[test]
fn a_report_through_an_excerpt_equals_that_through_the_whole_pod() {
    let container = |name: &str, state: &str| json!([{"name": name, "state": {state: {}}}]);
    let status = |state| {
        json!({
            "phase": "Running", "podIP": "10.244.0.2", "containerStatuses": container("c", state),
            "initContainerStatuses": container("sidecar", "running"),
        })
    };
    let mut pod = pod("n1");
    pod["metadata"]["managedFields"] = json!([{"manager": "m", "fieldsV1": {"f:spec": {}}}]);
    pod["spec"] = json!({
        "nodeName": "n1", "restartPolicy": "Never", "volumes": [{"name": "v", "emptyDir": {}}],
        "containers": [{"name": "c", "image": "i", "resources": {"requests": {"cpu": "1"}}}],
        "initContainers": [{"name": "sidecar", "image": "i", "restartPolicy": "Always"}],
    });
    pod["status"] = status("terminated");
    pod["status"]["initContainerStatuses"] = container("sidecar", "terminated");
    let (view, objects) = view(&[("pods", pod)]);
    let old = &objects[0];
    let uid = objects[0].uid.to_string();

    let report = |status| update_status(&view, "n1", &old.key, &uid, status);
    assert!(report(status("running")).is_err(), "the container does not restart");
    assert!(report(status("terminated")).is_ok(), "the sidecar restarts");
    for status in mutations(&status("terminated")).into_iter().filter(Value::is_object) {
        let mut checked = json!({"status": status});
        let whole = validation::check_types("pods", &mut checked)
            .and_then(|()| {
                with_status(&view, "n1", &old.key, old.value(), checked["status"].take())
            })
            .and_then(|new| put_if_changed(old, &new));
        assert_eq!(report(status.clone()), whole, "{status}");
    }
}

#[test]
fn a_pod_is_removed_only_when_its_deletion_has_begun() {
    let mut deleting = pod("n1");
    deleting["metadata"]["name"] = "d".into();
    deleting["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
    let mut with_finalizer = deleting.clone();
    with_finalizer["metadata"]["name"] = "f".into();
    with_finalizer["metadata"]["finalizers"] = json!(["a/b"]);
    let (view, objects) =
        view(&[("pods", pod("n1")), ("pods", deleting), ("pods", with_finalizer)]);
    let remove =
        |at: usize, node| remove_pod(&view, node, &objects[at].key, &objects[at].uid.to_string());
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
    let (view, objects) = view(&[("nodes", old)]);
    assert_eq!(register(&view, "n1", node.clone()), Ok(None));
    let mut next = node;
    next["metadata"]["labels"]["os"] = "other".into();
    next["spec"] = json!({"unschedulable": false});
    let written = text(register(&view, "n1", next).expect("allowed"));
    assert_eq!(written["metadata"]["labels"], json!({"mine": "kept", "os": "other"}));
    assert_eq!(written["spec"], json!({"podCIDR": "10.1.0.0/24", "unschedulable": true}));
    let lost = text(mark_unknown(&objects[0], "2026-01-01T00:00:00Z").expect("a write"));
    assert_eq!(lost["status"]["conditions"][0]["status"], "Unknown");
    assert_eq!(lost["metadata"]["annotations"][LINK_ANNOTATION], "true");
}

#[test]
fn a_node_with_a_cloud_controller_reports_only_its_first_addresses() {
    let own = json!([{"type": "InternalIP", "address": "10.0.0.1"}]);
    let of_cloud = json!([{"type": "ExternalIP", "address": "192.0.2.1"}, own[0]]);
    let node = |id: &str, addresses: &Value| {
        json!({
            "apiVersion": "v1", "kind": "Node",
            "metadata": {"name": "n1", "annotations": {PROVIDED_NODE_IP: "10.0.0.1"}},
            "spec": {"providerID": id}, "status": {"addresses": addresses},
        })
    };
    let written = |stored: &[(&str, Value)], reported| {
        text(register(&view(stored).0, "n1", reported).expect("allowed"))
    };
    assert_eq!(written(&[], node("own", &own))["spec"]["providerID"], "own");

    for (stored, expected) in [(&json!([]), &own), (&of_cloud, &of_cloud)] {
        let updated = written(&[("nodes", node("stored", stored))], node("own", &own));
        assert_eq!(updated["status"]["addresses"], *expected);
        assert_eq!(updated["spec"], json!({"providerID": "stored"}));
    }

    let mut without_cloud = node("own", &own);
    without_cloud["metadata"] = json!({"name": "n1"});
    let updated = written(&[("nodes", node("stored", &of_cloud))], without_cloud);
    assert_eq!(updated["status"]["addresses"], own);
    assert_eq!(updated["metadata"]["annotations"], json!({LINK_ANNOTATION: "true"}));
}

#[test]
fn registration_enforces_node_restriction() {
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
    for (view, reported, expected) in [
        (&empty, node(trust.clone(), json!({})), "not allowed to set the following labels"),
        (&view, node(trust, json!({})), "not allowed to modify labels"),
        (&view, node(role, json!({})), "not allowed to modify labels"),
        (
            &empty,
            node(json!({"ownerReferences": [owner]}), json!({})),
            "not allowed to set ownerReferences",
        ),
        (&empty, node(json!({}), json!({"podCIDR": "10.0.0.0/8"})), "not allowed to set podCIDR"),
        (&empty, node(json!({"labels": {"a": "not a value!"}}), json!({})), "metadata.labels"),
    ] {
        let message = register(view, "n1", reported).expect_err(expected).to_string();
        assert!(message.contains(expected), "{message}");
    }
    let taints = json!({"taints": [{"key": "dedicated", "value": "gpu", "effect": "NoSchedule"}]});
    assert!(
        register(&empty, "n1", node(json!({}), taints)).is_ok(),
        "a new node may keep pods away"
    );
}

#[test]
fn a_status_with_invalid_fields_is_rejected() {
    let (view, objects) = view(&[("pods", pod("n1"))]);
    let key = objects[0].key.clone();
    let uid = objects[0].uid.to_string();
    for bad in
        [json!({"podIPs": "10.0.0.1"}), json!({"phase": 7}), json!({"podIPs": [{"ip": "nowhere"}]})]
    {
        assert!(update_status(&view, "n1", &key, &uid, bad.clone()).is_err(), "{bad}");
    }
}

#[test]
fn an_event_needs_an_existing_namespace() {
    let space = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "ns"}});
    let reported = json!({
        "apiVersion": "v1", "kind": "Event",
        "metadata": {"namespace": "ns", "name": "e"},
        "involvedObject": {"kind": "Pod", "namespace": "ns", "name": "p"},
    });
    let (view, _) = view(&[("namespaces", space)]);
    assert!(event(&view, "n1", &reported).expect("allowed").is_some());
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

#[test]
fn removing_a_pod_with_a_finalizer_adds_no_null_fields() {
    let mut pod = pod("n1");
    pod["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
    pod["metadata"]["finalizers"] = json!(["a/b"]);
    pod["status"] = json!({"phase": "Pending"});
    let (view, objects) = view(&[("pods", pod)]);
    let removed = remove_pod(&view, "n1", &objects[0].key, &objects[0].uid.to_string());
    assert_eq!(text(removed.expect("allowed"))["status"], json!({"phase": "Failed"}));
}

/// Copies of `value` in which one part, at any depth, is replaced by a value of another type.
fn mutations(value: &Value) -> Vec<Value> {
    let others =
        json!([null, true, -1, u64::MAX, 1e300, "", "\0/", [], [null], [7], {}, {"a": []}]);
    let mut all = others.as_array().cloned().unwrap_or_default();
    for (name, part) in value.as_object().into_iter().flatten() {
        all.extend(mutations(part).into_iter().map(|part| {
            let mut changed = value.clone();
            changed[name] = part;
            changed
        }));
    }
    all.extend(value.get(0).into_iter().flat_map(mutations).map(|item| json!([item])));
    all
}

#[test]
fn no_report_causes_a_panic() {
    let conditions = json!([{"type": "Ready", "status": "True"}]);
    let node = json!({
        "apiVersion": "v1", "kind": "Node",
        "metadata": {"name": "n1", "labels": {"a": "b"}, "annotations": {"a": "b"}},
        "spec": {"taints": [{"key": "k", "effect": "NoSchedule"}]},
        "status": {
            "capacity": {"cpu": "1"}, "allocatable": {"cpu": "1"}, "conditions": conditions,
            "addresses": [{"type": "InternalIP", "address": "192.0.2.1"}],
        },
    });
    let status = json!({
        "phase": "Running", "conditions": conditions, "podIPs": [{"ip": "10.244.0.2"}],
        "containerStatuses": [{"name": "c", "state": {"terminated": {"exitCode": 0}}}],
        "capacity": {"cpu": "1"}, "allocatable": {},
    });
    let reported = json!({
        "apiVersion": "v1", "kind": "Event", "metadata": {"namespace": "ns", "name": "e"},
        "involvedObject": {"kind": "Pod", "namespace": "ns"}, "source": {"host": "n1"}, "count": 1,
    });
    let space = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "ns"}});
    let (empty, _) = view(&[]);
    let (view, objects) =
        view(&[("nodes", node.clone()), ("pods", pod("n1")), ("namespaces", space)]);

    let mut results = Vec::new();
    for node in mutations(&node) {
        results.extend([register(&empty, "n1", node.clone()), register(&view, "n1", node)]);
    }
    for (object, status) in objects.iter().zip([&node["status"], &status]) {
        let update =
            |status| update_status(&view, "n1", &object.key, &object.uid.to_string(), status);
        results.extend(mutations(status).into_iter().map(update));
    }
    results.extend(mutations(&reported).iter().map(|reported| event(&view, "n1", reported)));
    assert!(results.iter().any(Result::is_ok) && results.iter().any(Result::is_err));
}

#[test]
fn a_new_node_that_is_not_ready_is_tainted_at_once() {
    for (ready, is_tainted) in [("False", true), ("True", false)] {
        let node = json!({
            "apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"},
            "status": {"conditions": [{"type": "Ready", "status": ready}]},
        });
        let written = text(register(&view(&[]).0, "n1", node).expect("allowed"));
        assert_eq!(api::cloud::has_taint(&written, taint_nodes_by_condition::KEY), is_tainted);
    }
}
