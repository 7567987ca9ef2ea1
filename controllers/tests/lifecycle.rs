//! Tests of object lifecycles: namespaces, garbage collection, unreachable nodes and expiry.

use crate::cluster::{Cluster, condition, deployment, namespace, node, pod, replica_set};
use model::object::key::Key;
use serde_json::{Value, json};

const DEPLOYMENTS: &str = "deployments.apps";
const SETS: &str = "replicasets.apps";

fn config_map(name: &str, owners: Value) -> Value {
    json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": name, "namespace": "default", "ownerReferences": owners},
    })
}

fn owner(cluster: &Cluster, name: &str, block: bool) -> Value {
    let uid =
        cluster.get("configmaps", "default", name).expect("the owner")["metadata"]["uid"].clone();
    json!({
        "apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": uid,
        "blockOwnerDeletion": block,
    })
}

fn names(objects: &[Value]) -> Vec<&str> {
    objects.iter().filter_map(|object| object["metadata"]["name"].as_str()).collect()
}

#[test]
fn a_new_cluster_has_the_standard_namespaces_and_their_default_objects() {
    let mut cluster = Cluster::new(0);
    assert_eq!(
        names(&cluster.list("namespaces", "")),
        ["default", "kube-node-lease", "kube-public", "kube-system"]
    );
    assert!(cluster.get("priorityclasses.scheduling.k8s.io", "", "system-node-critical").is_some());
    assert!(cluster.get("serviceaccounts", "kube-public", "default").is_some());
    assert!(
        cluster.get("configmaps", "default", "kube-root-ca.crt").is_none(),
        "the cluster CA is not published yet"
    );
    cluster.create(
        "configmaps",
        json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": "cluster-ca", "namespace": "kube-system"},
            "data": {"ca.crt": "A"},
        }),
    );
    cluster.create("namespaces", namespace("team"));
    cluster.settle();
    for name in ["default", "team"] {
        let root_ca =
            cluster.get("configmaps", name, "kube-root-ca.crt").expect("the ConfigMap exists");
        assert_eq!(root_ca["data"]["ca.crt"], "A");
    }
    cluster.update("configmaps", "kube-system", "cluster-ca", |value| {
        value["data"]["ca.crt"] = "B".into()
    });
    cluster.delete("serviceaccounts", "team", "default", "");
    cluster.settle();
    let root_ca =
        cluster.get("configmaps", "team", "kube-root-ca.crt").expect("the ConfigMap exists");
    assert_eq!(root_ca["data"]["ca.crt"], "B");
    assert!(cluster.get("serviceaccounts", "team", "default").is_some());
}

#[test]
fn objects_created_in_a_deleted_namespace_are_deleted() {
    let mut cluster = Cluster::new(1);
    let mut late = config_map("late", json!([]));
    late["metadata"]["namespace"] = "team".into();
    cluster.create("configmaps", late);
    cluster.settle();
    assert!(cluster.get("configmaps", "team", "late").is_some(), "its namespace may still come");
    cluster.advance(59);
    assert!(cluster.get("configmaps", "team", "late").is_some());
    cluster.advance(2);
    assert!(
        cluster.get("configmaps", "team", "late").is_none(),
        "{:?}",
        cluster.list("configmaps", "team")
    );
}

#[test]
fn a_namespace_is_removed_after_its_content() {
    let mut cluster = Cluster::new(1);
    cluster.create("namespaces", namespace("team"));
    let mut value = deployment("web", 3);
    value["metadata"]["namespace"] = "team".into();
    cluster.create(DEPLOYMENTS, value);
    cluster.settle();
    let mut kept = config_map("kept", json!([]));
    kept["metadata"]["namespace"] = "team".into();
    kept["metadata"]["finalizers"] = json!(["example.com/keep"]);
    cluster.create("configmaps", kept);
    cluster.delete("namespaces", "", "team", "");
    cluster.settle();
    let ending = cluster.get("namespaces", "", "team").expect("a finalizer holds it");
    assert_eq!(
        condition(&ending, "NamespaceFinalizersRemaining"),
        ("True", "SomeFinalizersRemain")
    );
    assert_eq!(
        cluster.list("pods", "team").len()
            + cluster.list(SETS, "team").len()
            + cluster.list("events", "team").len(),
        0
    );
    cluster
        .update("configmaps", "team", "kept", |value| value["metadata"]["finalizers"] = json!([]));
    cluster.delete("configmaps", "team", "kept", "");
    cluster.settle();
    assert!(cluster.get("namespaces", "", "team").is_none());
    for resource in cluster.view().resources() {
        assert_eq!(cluster.view().count(resource, Some("team")), 0, "{resource}");
    }
}

#[test]
fn a_terminating_namespace_names_only_the_finalizers_that_remain() {
    let mut cluster = Cluster::new(1);
    cluster.create("namespaces", namespace("team"));
    let mut kept = config_map("kept", json!([]));
    kept["metadata"]["namespace"] = "team".into();
    kept["metadata"]["finalizers"] = json!(["example.com/first", "example.com/second"]);
    cluster.create("configmaps", kept);
    cluster.delete("namespaces", "", "team", "");
    cluster.settle();

    cluster.update("configmaps", "team", "kept", |kept| {
        kept["metadata"]["finalizers"] = json!(["example.com/second"]);
    });
    cluster.settle();
    let ending = cluster.get("namespaces", "", "team").expect("a finalizer blocks it");
    let status = ending["status"].to_string();
    assert!(status.contains("remaining: example.com/second\""), "{status}");
}

#[test]
fn deleting_a_deployment_deletes_its_pods() {
    let mut cluster = Cluster::new(1);
    cluster.create(DEPLOYMENTS, deployment("web", 2));
    cluster.settle();
    cluster.delete(DEPLOYMENTS, "default", "web", "");
    cluster.settle();
    assert_eq!(
        (cluster.list(SETS, "default").len(), cluster.list("pods", "default").len()),
        (0, 0)
    );
}

#[test]
fn foreground_deletion_removes_the_owner_last() {
    let mut cluster = Cluster::new(1);
    cluster.create(DEPLOYMENTS, deployment("web", 2));
    cluster.settle();
    cluster.delete(DEPLOYMENTS, "default", "web", "foregroundDeletion");
    cluster.run_controllers();
    assert!(cluster.get(DEPLOYMENTS, "default", "web").is_some());
    assert_eq!(cluster.list("pods", "default").len(), 2, "the pods are still stopping");
    cluster.settle();
    assert!(cluster.get(DEPLOYMENTS, "default", "web").is_none());
    assert_eq!(
        (cluster.list(SETS, "default").len(), cluster.list("pods", "default").len()),
        (0, 0)
    );
}

#[test]
fn orphan_deletion_keeps_the_dependents() {
    let mut cluster = Cluster::new(1);
    cluster.create(SETS, replica_set("web", 2));
    cluster.settle();
    cluster.delete(SETS, "default", "web", "orphan");
    cluster.settle();
    assert!(cluster.get(SETS, "default", "web").is_none());
    let pods = cluster.active("default");
    assert_eq!(pods.len(), 2);
    assert!(pods.iter().all(|pod| pod["metadata"]["ownerReferences"].is_null()));
}

#[test]
fn a_dependent_stays_while_one_owner_exists() {
    let mut cluster = Cluster::new(0);
    for name in ["a", "b"] {
        cluster.create("configmaps", config_map(name, json!([])));
    }
    let owners = json!([owner(&cluster, "a", false), owner(&cluster, "b", false)]);
    cluster.create("configmaps", config_map("child", owners));
    cluster.delete("configmaps", "default", "a", "");
    cluster.settle();
    let child = cluster.get("configmaps", "default", "child").expect("b still owns it");
    assert_eq!(child["metadata"]["ownerReferences"].as_array().map(Vec::len), Some(1));
    cluster.delete("configmaps", "default", "b", "");
    cluster.settle();
    assert!(cluster.get("configmaps", "default", "child").is_none());
}

#[test]
fn an_object_with_the_owners_name_and_another_uid_is_not_the_owner() {
    let mut cluster = Cluster::new(0);
    cluster.create("configmaps", config_map("a", json!([])));
    let old = owner(&cluster, "a", false);
    cluster.delete("configmaps", "default", "a", "");
    cluster.create("configmaps", config_map("a", json!([])));
    cluster.create("configmaps", config_map("child", json!([old])));
    let mut foreign = old.clone();
    foreign["apiVersion"] = "example.com/v1".into();
    foreign["kind"] = "Unheard".into();
    cluster.create("configmaps", config_map("foreign", json!([foreign])));
    cluster.settle();
    assert!(cluster.get("configmaps", "default", "child").is_none());
    assert!(
        cluster.get("configmaps", "default", "foreign").is_some(),
        "the owner's kind is unknown"
    );
}

#[test]
fn an_owner_in_another_namespace_counts_as_missing_and_a_cluster_scoped_dependent_stays() {
    let mut cluster = Cluster::new(0);
    cluster.create("namespaces", namespace("team"));
    cluster.create("configmaps", config_map("a", json!([])));
    let owners = json!([owner(&cluster, "a", false)]);
    let role = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole",
        "metadata": {"name": "wide", "ownerReferences": owners}});
    cluster.create("clusterroles.rbac.authorization.k8s.io", role);
    let mut copy = config_map("copy", owners);
    copy["metadata"]["namespace"] = "team".into();
    cluster.create("configmaps", copy);
    cluster.settle();
    assert!(
        cluster.get("configmaps", "team", "copy").is_none(),
        "its owner is not in its namespace"
    );
    let invalid = |cluster: &Cluster, namespace: &str| {
        let events = cluster.list("events", namespace);
        events.iter().filter(|event| event["reason"] == "OwnerRefInvalidNamespace").count()
    };
    assert_eq!((invalid(&cluster, "team"), invalid(&cluster, "default")), (1, 1));
    cluster.delete("configmaps", "default", "a", "");
    cluster.settle();
    assert!(cluster.get("clusterroles.rbac.authorization.k8s.io", "", "wide").is_some());
    assert_eq!(
        (invalid(&cluster, "team"), invalid(&cluster, "default")),
        (1, 1),
        "the Event is recorded once"
    );
}

#[test]
fn a_cycle_of_owners_can_be_deleted_in_the_foreground() {
    let mut cluster = Cluster::new(0);
    for name in ["a", "b", "c"] {
        cluster.create("configmaps", config_map(name, json!([])));
    }
    for (name, by) in [("a", "c"), ("b", "a"), ("c", "b")] {
        let owners = json!([owner(&cluster, by, true)]);
        cluster.update("configmaps", "default", name, |value| {
            value["metadata"]["ownerReferences"] = owners
        });
    }
    cluster.settle();
    assert_eq!(cluster.list("configmaps", "default").len(), 3);
    cluster.delete("configmaps", "default", "a", "foregroundDeletion");
    cluster.settle();
    assert_eq!(names(&cluster.list("configmaps", "default")), [""; 0]);
}

pub(crate) fn set_ready(cluster: &mut Cluster, name: &str, status: &str) {
    cluster.update("nodes", "", name, |value| {
        value["status"]["conditions"][0]["status"] = status.into()
    });
}

fn taints(cluster: &Cluster, name: &str) -> Vec<String> {
    let node = cluster.get("nodes", "", name).expect("the node");
    let taints = node["spec"]["taints"].as_array().cloned().unwrap_or_default();
    taints
        .iter()
        .map(|taint| {
            format!(
                "{}:{}",
                taint["key"].as_str().unwrap_or(""),
                taint["effect"].as_str().unwrap_or("")
            )
        })
        .collect()
}

#[test]
fn pods_of_a_lost_node_are_replaced_after_their_toleration() {
    let mut cluster = Cluster::new(2);
    cluster.create(SETS, replica_set("web", 4));
    cluster.settle();
    cluster.lost.insert("n1".into());
    set_ready(&mut cluster, "n1", "Unknown");
    cluster.settle();
    assert_eq!(
        taints(&cluster, "n1"),
        ["node.kubernetes.io/unreachable:NoSchedule", "node.kubernetes.io/unreachable:NoExecute"]
    );
    let ready = |cluster: &Cluster| {
        cluster.get(SETS, "default", "web").expect("the set")["status"]["readyReplicas"].clone()
    };
    assert_eq!(ready(&cluster), 2, "two of its pods do not answer");
    let view = cluster.view();
    assert_eq!(view.list("pods", None).filter(|pod| controllers::shows_lost_node(pod)).count(), 2);
    let events = cluster.list("events", "default");
    let of_pods = |event: &&Value| {
        event["reason"] == "NodeNotReady" && event["involvedObject"]["kind"] == "Pod"
    };
    assert_eq!(events.iter().filter(of_pods).count(), 2, "each of them says why: {events:?}");
    cluster.advance(299);
    assert_eq!(cluster.active("default").len(), 4);
    assert!(
        cluster
            .list("pods", "default")
            .iter()
            .all(|pod| pod["metadata"]["deletionTimestamp"].is_null())
    );
    cluster.advance(2);
    assert_eq!((cluster.list("pods", "default").len(), ready(&cluster)), (6, json!(4)));
    // Deleting the Node deletes its pods.
    cluster.delete("nodes", "", "n1", "");
    cluster.settle();
    assert_eq!(cluster.list("pods", "default").len(), 4);
}

#[test]
fn a_node_that_becomes_ready_again_keeps_its_pods() {
    let mut cluster = Cluster::new(2);
    cluster.create(SETS, replica_set("web", 4));
    cluster.settle();
    set_ready(&mut cluster, "n1", "False");
    cluster.settle();
    assert_eq!(taints(&cluster, "n1")[0], "node.kubernetes.io/not-ready:NoSchedule");
    cluster.advance(100);
    set_ready(&mut cluster, "n1", "True");
    cluster.settle();
    assert!(taints(&cluster, "n1").is_empty());
    assert!(cluster.active("default").iter().all(|pod| condition(pod, "Ready").0 == "True"));
    cluster.advance(1_000);
    assert_eq!(cluster.list("pods", "default").len(), 4);
}

#[test]
fn no_pod_is_evicted_while_no_node_is_ready() {
    let mut cluster = Cluster::new(2);
    cluster.create(SETS, replica_set("web", 2));
    cluster.settle();
    for name in ["n1", "n2"] {
        set_ready(&mut cluster, name, "Unknown");
    }
    cluster.advance(2_000);
    assert_eq!(cluster.active("default").len(), 2);
}

#[test]
fn a_taint_of_the_operator_evicts_pods_that_do_not_tolerate_it() {
    let mut cluster = Cluster::new(1);
    let tolerant = |seconds: Value| {
        json!([{
            "key": "drain", "operator": "Exists", "effect": "NoExecute",
            "tolerationSeconds": seconds,
        }])
    };
    for (name, tolerations) in
        [("a", json!([])), ("b", tolerant(json!(60))), ("c", json!([{"operator": "Exists"}]))]
    {
        let mut value = pod(name, json!({}));
        value["spec"]["tolerations"] = tolerations;
        cluster.create("pods", value);
    }
    cluster.settle();
    cluster.update("nodes", "", "n1", |value| {
        value["spec"]["taints"] = json!([{"key": "drain", "value": "now", "effect": "NoExecute"}])
    });
    cluster.settle();
    assert_eq!(names(&cluster.list("pods", "default")), ["b", "c"]);
    cluster.advance(61);
    assert_eq!(names(&cluster.list("pods", "default")), ["c"]);
}

#[test]
fn each_node_gets_its_own_pod_cidr() {
    let mut cluster = Cluster::new(3);
    let range = |cluster: &Cluster, name: &str| {
        cluster.get("nodes", "", name).expect("the node")["spec"]["podCIDR"].clone()
    };
    let ranges: Vec<Value> = ["n1", "n2", "n3"].iter().map(|name| range(&cluster, name)).collect();
    assert_eq!(ranges, ["10.244.0.0/24", "10.244.1.0/24", "10.244.2.0/24"]);
    cluster.delete("nodes", "", "n2", "");
    cluster.create("nodes", node("n4"));
    cluster.settle();
    assert_eq!(range(&cluster, "n4"), "10.244.1.0/24");
}

#[test]
fn nodes_beyond_the_last_pod_cidr_get_an_event_and_cause_no_scan_of_all_nodes() {
    const RANGES: usize = 3_072;
    const NODES: usize = 5_000;
    let name = |number: usize| format!("n{number:06}");
    let has_range = |cluster: &Cluster, number| {
        cluster.get("nodes", "", &name(number)).expect("the node")["spec"]["podCIDR"].is_string()
    };
    let scans = |cluster: &mut Cluster| {
        cluster
            .run_only(|controller| controller == "node_ipam")
            .iter()
            .filter(|key| key.name.is_empty())
            .count()
    };
    let mut cluster = Cluster::new(0);
    (0..=RANGES).for_each(|number| cluster.create("nodes", node(&name(number))));
    assert_eq!(scans(&mut cluster), 2);
    for number in RANGES + 1..NODES {
        cluster.create("nodes", node(&name(number)));
        assert_eq!(scans(&mut cluster), 0);
    }
    let event = cluster.view().list("events", None).next().cloned().expect("an Event");
    assert!(event.value()["involvedObject"]["name"] == name(0) && !has_range(&cluster, 0));
    assert!(
        event.value()["message"]
            .as_str()
            .is_some_and(|message| message.contains("set spec.podCIDR"))
    );
    cluster.delete("events", "default", &event.key.name, "");
    assert_eq!((scans(&mut cluster), cluster.view().count("events", None)), (0, NODES - RANGES));

    cluster.delete("nodes", "", &name(1), "");
    assert!(
        scans(&mut cluster) == 1 && has_range(&cluster, NODES - 1),
        "a waiting node gets the freed range"
    );
    for number in (RANGES + 1..NODES - 1).chain([0]) {
        cluster.delete("nodes", "", &name(number), "");
        assert_eq!(scans(&mut cluster), 0);
    }
    cluster.delete("nodes", "", &name(2), "");
    scans(&mut cluster);
    cluster.create("nodes", node(&name(NODES)));
    assert!(
        scans(&mut cluster) > 0 && has_range(&cluster, NODES),
        "a later node gets the freed range"
    );
}

#[test]
fn a_cordoned_node_gets_the_unschedulable_taint() {
    let mut cluster = Cluster::new(1);
    cluster.update("nodes", "", "n1", |value| value["spec"]["unschedulable"] = true.into());
    cluster.settle();
    assert_eq!(taints(&cluster, "n1"), ["node.kubernetes.io/unschedulable:NoSchedule"]);
    cluster.update("nodes", "", "n1", |value| value["spec"]["unschedulable"] = false.into());
    cluster.settle();
    assert!(taints(&cluster, "n1").is_empty());
}

#[test]
fn a_terminating_pod_without_a_node_is_removed() {
    let mut cluster = Cluster::new(0);
    cluster.create("pods", pod("a", json!({})));
    cluster.settle();
    cluster.delete("pods", "default", "a", "");
    cluster.settle();
    assert!(cluster.view().get_key(&Key::new("pods", "default", "a")).is_none());
}

#[test]
fn events_are_deleted_after_an_hour() {
    let mut cluster = Cluster::new(1);
    cluster.create(SETS, replica_set("web", 2));
    cluster.settle();
    assert!(!cluster.list("events", "default").is_empty());
    cluster.advance(3_500);
    assert!(!cluster.list("events", "default").is_empty());
    cluster.advance(200);
    assert_eq!(cluster.list("events", "default").len(), 0);
}

#[test]
fn a_custom_resource_definition_is_removed_after_its_objects() {
    const DEFINITIONS: &str = "customresourcedefinitions.apiextensions.k8s.io";
    let mut cluster = Cluster::new(0);
    cluster.create(
        DEFINITIONS,
        json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {
                "name": "boats.rutter.dev",
                "finalizers": ["customresourcecleanup.apiextensions.k8s.io"],
            },
        }),
    );
    for number in 0..100 {
        let mut boat = json!({
            "apiVersion": "rutter.dev/v1", "kind": "Boat",
            "metadata": {"name": format!("b{number}"), "namespace": "default"},
        });
        if number == 7 {
            boat["metadata"]["finalizers"] = json!(["rutter.dev/anchor"]);
        }
        cluster.create("boats.rutter.dev", boat);
    }
    cluster.settle();
    assert_eq!(
        cluster.list("boats.rutter.dev", "").len(),
        100,
        "nothing is deleted while the definition exists"
    );
    cluster.update(DEFINITIONS, "", "boats.rutter.dev", |definition| {
        definition["metadata"]["deletionTimestamp"] = "2027-01-15T08:00:00Z".into();
    });
    cluster.settle();
    assert_eq!(names(&cluster.list("boats.rutter.dev", "")), ["b7"]);
    assert!(cluster.get(DEFINITIONS, "", "boats.rutter.dev").is_some(), "it waits for the last");
    let anchored = cluster
        .view()
        .get("boats.rutter.dev", "default", "b7")
        .cloned()
        .expect("a finalizer blocks the deletion");
    cluster.update("boats.rutter.dev", "default", "b7", |boat| {
        boat["metadata"]["finalizers"] = json!([])
    });
    assert!(anchored.facet.deleting.is_some());
    cluster.delete("boats.rutter.dev", "default", "b7", "");
    cluster.settle();
    assert!(cluster.list(DEFINITIONS, "").is_empty());
}

#[test]
fn a_waiting_definition_gets_its_names_when_they_become_free() {
    const DEFINITIONS: &str = "customresourcedefinitions.apiextensions.k8s.io";
    let mut cluster = Cluster::new(0);
    let definition = |plural: &str, short: &str, status: serde_json::Value| {
        let names = json!({
            "plural": plural, "singular": format!("{plural}-one"), "kind": plural,
            "listKind": format!("{plural}List"),
            "shortNames": [short],
        });
        let accepted = if status == "True" {
            names.clone()
        } else {
            json!({"plural": plural, "kind": plural})
        };
        let conditions = json!([
            {"type": "NamesAccepted", "status": status},
            {"type": "Established", "status": status},
        ]);
        json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": format!("{plural}.rutter.dev")},
            "spec": {"group": "rutter.dev", "names": names},
            "status": {"acceptedNames": accepted, "conditions": conditions},
        })
    };
    cluster.create(DEFINITIONS, definition("boats", "b", json!("True")));
    cluster.create(DEFINITIONS, definition("barges", "b", json!("False")));
    cluster.settle();
    let state = |cluster: &Cluster| {
        let barges = cluster.get(DEFINITIONS, "", "barges.rutter.dev").expect("it is there");
        api::kinds::apiextensions::custom_resource_definition::names::established(&barges)
    };
    assert!(!state(&cluster), "its short name is taken");
    cluster.delete(DEFINITIONS, "", "boats.rutter.dev", "");
    cluster.settle();
    assert!(state(&cluster));
}

#[test]
fn a_bootstrap_token_is_deleted_when_it_expires() {
    let mut cluster = Cluster::new(0);
    for (name, kind, expires) in [
        ("bootstrap-token-early0", "bootstrap.kubernetes.io/token", 60),
        ("bootstrap-token-later0", "bootstrap.kubernetes.io/token", 120),
        ("bootstrap-token-other0", "Opaque", 60),
    ] {
        let at = model::revision::Millis(cluster.now().0 + expires * 1_000).rfc3339();
        cluster.create(
            "secrets",
            json!({
                "apiVersion": "v1", "kind": "Secret", "type": kind,
                "metadata": {"name": name, "namespace": "kube-system"},
                "data": {"expiration": api::format::base64::encode(at.as_bytes())},
            }),
        );
    }
    cluster.settle();
    assert_eq!(names(&cluster.list("secrets", "kube-system")).len(), 3);
    cluster.advance(61);
    assert_eq!(
        names(&cluster.list("secrets", "kube-system")),
        ["bootstrap-token-later0", "bootstrap-token-other0"]
    );
}

#[test]
fn a_backlog_of_expired_events_is_swept_every_second() {
    let mut cluster = Cluster::new(0);
    for number in 0..=controllers::limits::EVENT_SWEEP_WRITES {
        let metadata = json!({"name": format!("e{number}"), "namespace": "default"});
        cluster
            .create("events", json!({"apiVersion": "v1", "kind": "Event", "metadata": metadata}));
    }
    cluster.pass(3_600);
    cluster.new_leader();
    cluster.run_controllers();
    assert_eq!(cluster.view().count("events", None), 1);
    cluster.advance(1);
    assert_eq!(cluster.view().count("events", None), 0);
}
