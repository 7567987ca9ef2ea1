//! Scenarios of StatefulSets: the order of their pods, their names, revisions and claims.

use crate::cluster::{Cluster, pod, stateful_set};
use serde_json::{Value, json};

const SETS: &str = "statefulsets.apps";
const REVISIONS: &str = "controllerrevisions.apps";
const CLAIMS: &str = "persistentvolumeclaims";

fn db(cluster: &Cluster) -> Value {
    cluster.get(SETS, "default", "db").expect("the set")
}

fn change(cluster: &mut Cluster, change: impl FnOnce(&mut Value)) {
    cluster.update(SETS, "default", "db", change);
}

fn set_image(cluster: &mut Cluster, image: &str) {
    change(cluster, |value| {
        value["spec"]["template"]["spec"]["containers"][0]["image"] = image.into()
    });
}

fn converged(change: impl FnOnce(&mut Value)) -> Cluster {
    let mut cluster = Cluster::new(3);
    let mut value = stateful_set("db", 3);
    change(&mut value);
    cluster.create(SETS, value);
    cluster
}

fn names(cluster: &Cluster, resource: &str) -> Vec<String> {
    let name = |object: &Value| object["metadata"]["name"].as_str().unwrap_or("").to_owned();
    cluster.list(resource, "default").iter().map(name).collect()
}

/// Name and image of each pod, those being deleted in brackets.
fn pods(cluster: &Cluster) -> String {
    let one = |pod: &Value| {
        let name = pod["metadata"]["name"].as_str().unwrap_or("");
        let image = pod["spec"]["containers"][0]["image"].as_str().unwrap_or("");
        if pod["metadata"]["deletionTimestamp"].is_null() {
            format!("{name}:{image}")
        } else {
            format!("({name}:{image})")
        }
    };
    cluster.list("pods", "default").iter().map(one).collect::<Vec<_>>().join(" ")
}

fn uid(cluster: &Cluster, name: &str) -> String {
    let pod = cluster.get("pods", "default", name).expect("the pod");
    pod["metadata"]["uid"].as_str().unwrap_or("").to_owned()
}

/// What `kubectl rollout status` waits for.
fn rolled_out(set: &Value) -> bool {
    let status = |field: &str| set["status"][field].as_i64().unwrap_or(0);
    let wanted = set["spec"]["replicas"].as_i64().unwrap_or(0);
    let partition =
        set["spec"]["updateStrategy"]["rollingUpdate"]["partition"].as_i64().unwrap_or(0);
    status("observedGeneration") >= set["metadata"]["generation"].as_i64().unwrap_or(0)
        && status("readyReplicas") >= wanted
        && match partition {
            0 => set["status"]["updateRevision"] == set["status"]["currentRevision"],
            partition => status("updatedReplicas") >= wanted - partition,
        }
}

#[test]
fn pods_are_created_in_order_with_stable_identities() {
    let mut cluster = converged(|value| value["spec"]["ordinals"] = json!({"start": 5}));
    let first = cluster.turns(pods);
    assert_eq!(first, ["db-5:one", "db-5:one db-6:one", "db-5:one db-6:one db-7:one"]);
    let pod = cluster.get("pods", "default", "db-6").expect("the pod");
    let set = db(&cluster);
    let revision = set["status"]["updateRevision"].clone();
    assert_eq!(
        pod["metadata"]["labels"],
        json!({
            "app": "db", "statefulset.kubernetes.io/pod-name": "db-6",
            "apps.kubernetes.io/pod-index": "6", "controller-revision-hash": revision,
        })
    );
    assert_eq!(
        (&pod["spec"]["hostname"], &pod["spec"]["subdomain"]),
        (&json!("db-6"), &json!("peers"))
    );
    assert_eq!(names(&cluster, REVISIONS), [revision.as_str().unwrap_or("")]);
    let status = &set["status"];
    for field in
        ["replicas", "readyReplicas", "availableReplicas", "currentReplicas", "updatedReplicas"]
    {
        assert_eq!(status[field], 3, "{field} of {status}");
    }
    assert!(rolled_out(&set));
    let events = cluster.list("events", "default");
    let recorded = |reason: &str| events.iter().filter(|event| event["reason"] == reason).count();
    assert_eq!((recorded("SuccessfulCreate"), recorded("FailedCreate")), (3, 0));
}

#[test]
fn ordered_ready_waits_for_an_unready_pod() {
    let mut cluster = converged(|_| {});
    cluster.pods_become_ready = false;
    cluster.settle();
    assert_eq!(pods(&cluster), "db-0:one");
    assert_eq!(db(&cluster)["status"]["replicas"], 1);
    assert!(!rolled_out(&db(&cluster)));
}

#[test]
fn parallel_pods_are_created_and_deleted_at_once() {
    let mut cluster = converged(|value| value["spec"]["podManagementPolicy"] = "Parallel".into());
    assert_eq!(cluster.turns(pods), ["db-0:one db-1:one db-2:one"]);
    change(&mut cluster, |value| value["spec"]["replicas"] = 1.into());
    cluster.run_controllers();
    assert_eq!(pods(&cluster), "db-0:one (db-1:one) (db-2:one)");
    cluster.settle();
    assert_eq!(pods(&cluster), "db-0:one");
    // A rolling update still replaces one pod at a time.
    change(&mut cluster, |value| value["spec"]["replicas"] = 2.into());
    cluster.settle();
    set_image(&mut cluster, "two");
    cluster.run_controllers();
    assert_eq!(pods(&cluster), "db-0:one (db-1:one)");
    cluster.settle();
    assert_eq!(pods(&cluster), "db-0:two db-1:two");
}

#[test]
fn a_large_parallel_set_creates_its_pods_in_few_commands() {
    let mut cluster = converged(|value| {
        value["spec"]["podManagementPolicy"] = "Parallel".into();
        value["spec"]["replicas"] = 1_200.into();
    });
    let before = cluster.view().index();
    cluster.run_controllers();
    assert_eq!(cluster.active("default").len(), 1_200);
    assert!(cluster.view().index() - before < 20, "{} entries", cluster.view().index() - before);
}

#[test]
fn scale_down_deletes_the_highest_ordinal_only_while_all_pods_are_healthy() {
    let mut cluster = converged(|_| {});
    cluster.settle();
    let sick = |cluster: &mut Cluster, name: &str, status: &str| {
        cluster.update("pods", "default", name, |value| {
            value["status"]["conditions"][0]["status"] = status.into()
        });
    };
    sick(&mut cluster, "db-0", "False");
    change(&mut cluster, |value| value["spec"]["replicas"] = 1.into());
    cluster.settle();
    assert_eq!(pods(&cluster), "db-0:one db-1:one db-2:one");
    sick(&mut cluster, "db-0", "True");
    assert_eq!(
        cluster.turns(pods),
        ["db-0:one db-1:one (db-2:one)", "db-0:one (db-1:one)", "db-0:one"]
    );
    assert_eq!(db(&cluster)["status"]["replicas"], 1);
}

#[test]
fn failed_surplus_pods_do_not_block_a_scale_down() {
    let mut cluster = converged(|_| {});
    cluster.settle();
    for name in ["db-1", "db-2"] {
        cluster.update("pods", "default", name, |value| value["status"]["phase"] = "Failed".into());
    }
    change(&mut cluster, |value| value["spec"]["replicas"] = 1.into());
    cluster.turns(pods);
    assert_eq!(pods(&cluster), "db-0:one");
}

#[test]
fn only_one_surplus_pod_terminates_at_a_time() {
    let mut cluster = converged(|_| {});
    cluster.settle();
    cluster.delete("pods", "default", "db-1", "");
    change(&mut cluster, |value| value["spec"]["replicas"] = 1.into());
    assert_eq!(
        cluster.turns(pods),
        ["db-0:one (db-1:one) db-2:one", "db-0:one (db-2:one)", "db-0:one"]
    );
}

#[test]
fn a_rolling_update_stops_at_its_partition_and_can_be_rolled_back() {
    let mut cluster =
        converged(|value| value["spec"]["updateStrategy"]["rollingUpdate"]["partition"] = 1.into());
    cluster.settle();
    let first = db(&cluster)["status"]["currentRevision"].clone();
    set_image(&mut cluster, "two");
    assert_eq!(
        cluster.turns(pods),
        [
            "db-0:one db-1:one (db-2:one)",
            "db-0:one db-1:one db-2:two",
            "db-0:one (db-1:one) db-2:two",
            "db-0:one db-1:two db-2:two"
        ]
    );
    let set = db(&cluster);
    assert!(rolled_out(&set));
    assert_eq!(
        (&set["status"]["updatedReplicas"], &set["status"]["currentReplicas"]),
        (&json!(2), &json!(1))
    );
    assert_eq!(set["status"]["currentRevision"], first);
    // A pod below the partition is recreated with the old template, and a pod above it with the new
    // one.
    cluster.delete("pods", "default", "db-0", "");
    cluster.delete("pods", "default", "db-2", "");
    cluster.settle();
    assert_eq!(pods(&cluster), "db-0:one db-1:two db-2:two");
    change(&mut cluster, |value| {
        value["spec"]["updateStrategy"]["rollingUpdate"]["partition"] = 0.into()
    });
    cluster.settle();
    assert_eq!(pods(&cluster), "db-0:two db-1:two db-2:two");
    let set = db(&cluster);
    assert!(rolled_out(&set) && set["status"]["currentRevision"] != first);
    assert_eq!(set["status"]["currentReplicas"], 3);
    // `kubectl rollout undo` patches the template of the first revision back.
    let name = first.as_str().expect("a name");
    let revision = cluster.get(REVISIONS, "default", name).expect("the first revision");
    let mut template = revision["data"]["spec"]["template"].clone();
    assert_eq!(
        template.as_object_mut().expect("a template").remove("$patch"),
        Some("replace".into())
    );
    change(&mut cluster, |value| value["spec"]["template"] = template);
    cluster.settle();
    assert_eq!(pods(&cluster), "db-0:one db-1:one db-2:one");
    assert_eq!(db(&cluster)["status"]["currentRevision"], first);
    assert_eq!(names(&cluster, REVISIONS).len(), 2, "the first revision is used again");
    assert_eq!(cluster.get(REVISIONS, "default", name).expect("the first revision")["revision"], 3);
}

#[test]
fn an_update_waits_for_min_ready_seconds() {
    let mut cluster = converged(|value| value["spec"]["minReadySeconds"] = 10.into());
    cluster.settle();
    assert_eq!(pods(&cluster), "db-0:one");
    cluster.advance(35);
    assert_eq!(
        (pods(&cluster).as_str(), &db(&cluster)["status"]["availableReplicas"]),
        ("db-0:one db-1:one db-2:one", &json!(3))
    );
    set_image(&mut cluster, "two");
    cluster.settle();
    assert_eq!(pods(&cluster), "db-0:one db-1:one db-2:two");
    cluster.advance(11);
    assert_eq!(pods(&cluster), "db-0:one db-1:two db-2:two");
    // A new leader has no timers, but continues the update.
    cluster.new_leader();
    cluster.settle();
    cluster.advance(11);
    assert_eq!(pods(&cluster), "db-0:two db-1:two db-2:two");
}

#[test]
fn on_delete_updates_a_pod_only_when_it_is_deleted() {
    let mut cluster =
        converged(|value| value["spec"]["updateStrategy"] = json!({"type": "OnDelete"}));
    cluster.settle();
    set_image(&mut cluster, "two");
    cluster.settle();
    assert_eq!(pods(&cluster), "db-0:one db-1:one db-2:one");
    cluster.delete("pods", "default", "db-1", "");
    cluster.settle();
    assert_eq!(pods(&cluster), "db-0:one db-1:two db-2:one");
    assert_eq!(db(&cluster)["status"]["updatedReplicas"], 1);
}

#[test]
fn revision_history_limit_bounds_old_revisions() {
    let mut cluster = converged(|value| value["spec"]["revisionHistoryLimit"] = 2.into());
    for version in 0..6 {
        set_image(&mut cluster, &format!("v{version}"));
        cluster.settle();
    }
    let revisions = cluster.list(REVISIONS, "default");
    let mut numbers: Vec<i64> =
        revisions.iter().filter_map(|one| one["revision"].as_i64()).collect();
    numbers.sort_unstable();
    assert_eq!(numbers, [4, 5, 6]);
}

#[test]
fn a_name_collision_gives_the_revision_another_name() {
    let mut cluster = converged(|_| {});
    cluster.settle();
    let name = names(&cluster, REVISIONS).remove(0);
    cluster.delete(SETS, "default", "db", "");
    cluster.settle();
    assert!(
        cluster.list(REVISIONS, "default").is_empty() && cluster.list("pods", "default").is_empty()
    );
    let other = json!({
        "apiVersion": "apps/v1", "kind": "ControllerRevision", "revision": 1,
        "data": {"spec": {}},
        "metadata": {"name": name, "namespace": "default"},
    });
    cluster.create(REVISIONS, other);
    cluster.create(SETS, stateful_set("db", 1));
    cluster.settle();
    let status = &db(&cluster)["status"];
    assert_eq!(status["collisionCount"], 1);
    assert!(status["updateRevision"] != name.as_str() && rolled_out(&db(&cluster)));
}

#[test]
fn a_pod_is_recreated_only_after_the_old_one_is_removed() {
    let mut cluster = converged(|_| {});
    cluster.settle();
    let old = uid(&cluster, "db-1");
    let node = cluster.get("pods", "default", "db-1").expect("the pod");
    let node = node["spec"]["nodeName"].as_str().unwrap_or("").to_owned();
    cluster.lost.insert(node.clone());
    let ready = |cluster: &mut Cluster, status: &str| {
        cluster.update("nodes", "", &node, |value| {
            value["status"]["conditions"][0]["status"] = status.into()
        });
    };
    ready(&mut cluster, "Unknown");
    // Long after its toleration expired the pod is still terminating, because its node may still
    // run it.
    cluster.settle();
    cluster.advance(4_000);
    cluster.new_leader();
    cluster.settle();
    assert_eq!(uid(&cluster, "db-1"), old);
    assert_eq!(pods(&cluster), "db-0:one (db-1:one) db-2:one");
    // The node returns and terminates the pod.
    cluster.lost.clear();
    ready(&mut cluster, "True");
    cluster.settle();
    assert_ne!(uid(&cluster, "db-1"), old);
    assert_eq!(pods(&cluster), "db-0:one db-1:one db-2:one");
}

#[test]
fn the_out_of_service_taint_lets_pods_of_a_lost_node_be_replaced() {
    let mut cluster = converged(|_| {});
    cluster.settle();
    let old = uid(&cluster, "db-1");
    let node = cluster.get("pods", "default", "db-1").expect("the pod")["spec"]["nodeName"].clone();
    let node = node.as_str().expect("a node").to_owned();
    cluster.lost.insert(node.clone());
    let taint = json!([{
        "key": "node.kubernetes.io/out-of-service", "value": "nodeshutdown", "effect": "NoExecute",
    }]);
    cluster.update("nodes", "", &node, |value| value["spec"]["taints"] = taint);
    cluster.settle();
    assert_eq!(uid(&cluster, "db-1"), old, "a ready node terminates its pods itself");
    assert_eq!(pods(&cluster), "db-0:one (db-1:one) db-2:one");
    cluster.update("nodes", "", &node, |value| {
        value["status"]["conditions"][0]["status"] = "Unknown".into()
    });
    cluster.settle();
    assert_ne!(uid(&cluster, "db-1"), old);
    assert_eq!(pods(&cluster), "db-0:one db-1:one db-2:one");
}

#[test]
fn a_pod_with_a_zero_grace_period_still_waits_for_its_node() {
    let mut cluster = converged(|value| {
        value["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] = 0.into()
    });
    cluster.settle();
    set_image(&mut cluster, "two");
    cluster.run_controllers();
    assert_eq!(pods(&cluster), "db-0:one db-1:one (db-2:one)");
}

#[test]
fn a_failed_pod_is_recreated() {
    let _marks = model::marks::ExpectedMarks::new(&["ended-stateful-pod-replaced"]);
    let mut cluster = converged(|_| {});
    cluster.settle();
    let old = uid(&cluster, "db-1");
    cluster.update("pods", "default", "db-1", |value| value["status"]["phase"] = "Failed".into());
    cluster.settle();
    assert_ne!(uid(&cluster, "db-1"), old);
    assert_eq!(pods(&cluster), "db-0:one db-1:one db-2:one");
    assert!(
        cluster.list("events", "default").iter().any(|event| event["reason"] == "SuccessfulDelete")
    );
    // Repeated failures increase the delay.
    for wait in [1, 2] {
        let failed = uid(&cluster, "db-1");
        cluster
            .update("pods", "default", "db-1", |value| value["status"]["phase"] = "Failed".into());
        cluster.settle();
        cluster.advance(wait - 1);
        assert_eq!(uid(&cluster, "db-1"), failed, "{wait} s have not passed");
        cluster.advance(1);
        assert_ne!(uid(&cluster, "db-1"), failed, "after {wait} s");
    }
}

#[test]
fn creation_waits_while_another_pod_has_the_name() {
    let mut cluster = Cluster::new(1);
    cluster.create("pods", pod("db-1", json!({"app": "other"})));
    cluster.create(SETS, stateful_set("db", 2));
    cluster.settle();
    assert_eq!(db(&cluster)["status"]["replicas"], 1);
    let failed = |cluster: &Cluster| {
        cluster
            .list("events", "default")
            .iter()
            .filter(|event| event["reason"] == "FailedCreate")
            .count()
    };
    assert_eq!(failed(&cluster), 1);
    cluster.delete("pods", "default", "db-1", "");
    cluster.settle();
    assert!(rolled_out(&db(&cluster)));
    assert_eq!(db(&cluster)["status"]["replicas"], 2);
}

#[test]
fn a_failed_orphan_is_adopted_and_replaced() {
    let mut cluster = converged(|_| {});
    cluster.settle();
    let failed = uid(&cluster, "db-1");
    cluster.delete(SETS, "default", "db", "orphan");
    cluster.settle();
    cluster.update("pods", "default", "db-1", |value| value["status"]["phase"] = "Failed".into());
    cluster.create(SETS, stateful_set("db", 3));
    cluster.settle();
    assert_ne!(uid(&cluster, "db-1"), failed);
    assert_eq!(pods(&cluster), "db-0:one db-1:one db-2:one");
}

#[test]
fn orphans_with_matching_names_are_adopted_and_mismatched_pods_released() {
    let mut cluster = converged(|_| {});
    cluster.settle();
    let uids = ["db-0", "db-1", "db-2"].map(|name| uid(&cluster, name));
    cluster.delete(SETS, "default", "db", "orphan");
    cluster.settle();
    assert_eq!(pods(&cluster), "db-0:one db-1:one db-2:one");
    cluster.create(SETS, stateful_set("db", 3));
    cluster.settle();
    assert_eq!(["db-0", "db-1", "db-2"].map(|name| uid(&cluster, name)), uids);
    assert!(rolled_out(&db(&cluster)));
    assert_eq!(names(&cluster, REVISIONS).len(), 1, "the revision was adopted too");
    // A pod that loses its label is released, but still occupies the name.
    cluster.update("pods", "default", "db-2", |value| {
        value["metadata"]["labels"] = json!({"app": "mine"})
    });
    cluster.settle();
    assert!(
        cluster.get("pods", "default", "db-2").expect("it stays")["metadata"]["ownerReferences"]
            .is_null()
    );
    assert_eq!(db(&cluster)["status"]["replicas"], 2);
    // The pod is adopted again, and its identity labels are restored.
    cluster.update("pods", "default", "db-2", |value| {
        value["metadata"]["labels"]["app"] = "db".into()
    });
    cluster.settle();
    let back = cluster.get("pods", "default", "db-2").expect("the object exists");
    assert_eq!(back["metadata"]["ownerReferences"][0]["name"], "db");
    assert_eq!(back["metadata"]["labels"]["apps.kubernetes.io/pod-index"], "2");
    assert_eq!(db(&cluster)["status"]["replicas"], 3);
}

fn with_claims(value: &mut Value, deleted: &str, scaled: &str) {
    value["spec"]["replicas"] = 2.into();
    value["spec"]["volumeClaimTemplates"] = json!([{
        "metadata": {"name": "data", "labels": {"tier": "gold"}},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    }]);
    value["spec"]["template"]["spec"]["volumes"] =
        json!([{"name": "data", "emptyDir": {}}, {"name": "tmp", "emptyDir": {}}]);
    value["spec"]["persistentVolumeClaimRetentionPolicy"] =
        json!({"whenDeleted": deleted, "whenScaled": scaled});
}

#[test]
fn claims_are_created_with_their_pods_and_retained() {
    let mut cluster = converged(|value| with_claims(value, "Retain", "Retain"));
    cluster.settle();
    assert_eq!(names(&cluster, CLAIMS), ["data-db-0", "data-db-1"]);
    let claim = cluster.get(CLAIMS, "default", "data-db-1").expect("the claim");
    assert_eq!(claim["metadata"]["labels"], json!({"tier": "gold", "app": "db"}));
    assert_eq!(claim["spec"]["resources"]["requests"]["storage"], "1Gi");
    let pod = cluster.get("pods", "default", "db-1").expect("the pod");
    let volumes = pod["spec"]["volumes"].as_array().expect("volumes");
    assert_eq!(volumes.len(), 3, "one volume is the pod's token");
    assert_eq!(
        volumes[0],
        json!({"name": "data", "persistentVolumeClaim": {"claimName": "data-db-1"}})
    );
    change(&mut cluster, |value| value["spec"]["replicas"] = 0.into());
    cluster.settle();
    cluster.delete(SETS, "default", "db", "");
    cluster.settle();
    assert_eq!(names(&cluster, CLAIMS), ["data-db-0", "data-db-1"]);
    // A new set with the same name reuses the claims.
    let kept = cluster.get(CLAIMS, "default", "data-db-0").expect("the claim");
    cluster.create(SETS, {
        let mut value = stateful_set("db", 1);
        with_claims(&mut value, "Retain", "Retain");
        value
    });
    cluster.settle();
    assert_eq!(
        cluster.get(CLAIMS, "default", "data-db-0").expect("the claim")["metadata"],
        kept["metadata"]
    );
}

#[test]
fn the_retention_policy_deletes_claims_on_scale_down_or_with_the_set() {
    let mut cluster = converged(|value| with_claims(value, "Delete", "Delete"));
    cluster.settle();
    let owner = |cluster: &Cluster| {
        let claim = cluster.get(CLAIMS, "default", "data-db-1").expect("the claim");
        claim["metadata"]["ownerReferences"][0]["kind"].clone()
    };
    assert_eq!(owner(&cluster), "StatefulSet");
    change(&mut cluster, |value| value["spec"]["replicas"] = 1.into());
    cluster.run_controllers();
    assert_eq!(owner(&cluster), "Pod");
    // Scale up while the pod is terminating: the old claim is deleted first, and the new pod gets a
    // new one.
    let old =
        cluster.get(CLAIMS, "default", "data-db-1").expect("the claim")["metadata"]["uid"].clone();
    change(&mut cluster, |value| value["spec"]["replicas"] = 2.into());
    cluster.settle();
    assert_eq!(pods(&cluster), "db-0:one db-1:one");
    let new = cluster.get(CLAIMS, "default", "data-db-1").expect("the claim");
    assert_ne!(new["metadata"]["uid"], old);
    assert_eq!(owner(&cluster), "StatefulSet");
    cluster.delete(SETS, "default", "db", "");
    cluster.settle();
    assert!(names(&cluster, CLAIMS).is_empty() && names(&cluster, "pods").is_empty());
}

#[test]
fn a_deleted_claim_is_recreated_and_follows_a_changed_retention_policy() {
    let mut cluster = converged(|value| with_claims(value, "Retain", "Retain"));
    cluster.settle();
    // A claim in use can be deleted only by removing its finalizer.
    cluster.update(CLAIMS, "default", "data-db-1", |claim| {
        claim["metadata"]["finalizers"] = json!([])
    });
    cluster.delete(CLAIMS, "default", "data-db-1", "");
    cluster.settle();
    assert_eq!(names(&cluster, CLAIMS), ["data-db-0", "data-db-1"]);
    change(&mut cluster, |value| {
        value["spec"]["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] = "Delete".into()
    });
    cluster.settle();
    let owners = |cluster: &Cluster| {
        let claims = cluster.list(CLAIMS, "default");
        claims.iter().filter(|claim| !claim["metadata"]["ownerReferences"].is_null()).count()
    };
    assert_eq!(owners(&cluster), 2);
    change(&mut cluster, |value| {
        value["spec"]["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] = "Retain".into()
    });
    cluster.settle();
    assert_eq!(owners(&cluster), 0);
}

#[test]
fn a_new_leader_continues_after_every_step() {
    let mut cluster = converged(|_| {});
    let mut versions = ["two", "three"].into_iter();
    loop {
        cluster.new_leader();
        cluster.run_controllers();
        let ready = |pod: &&Value| pod["status"]["conditions"][0]["status"] == "True";
        let all = cluster.list("pods", "default");
        let waiting = all
            .iter()
            .filter(|pod| !ready(pod) || !pod["metadata"]["deletionTimestamp"].is_null())
            .count();
        assert!(waiting <= 1, "one at a time: {}", pods(&cluster));
        if !cluster.kubelet() {
            match versions.next() {
                Some(version) => set_image(&mut cluster, version),
                None => break,
            }
        }
    }
    cluster.settle();
    assert_eq!(pods(&cluster), "db-0:three db-1:three db-2:three");
    assert!(rolled_out(&db(&cluster)));
}

fn claim_owners(cluster: &Cluster, name: &str) -> Value {
    cluster.get(CLAIMS, "default", name).expect("the claim")["metadata"]["ownerReferences"].take()
}

#[test]
fn a_set_controls_its_claims_unless_they_have_another_controller() {
    let mut cluster = converged(|value| with_claims(value, "Delete", "Delete"));
    cluster.settle();
    let own = claim_owners(&cluster, "data-db-0");
    assert!(own[0]["controller"] == true && own[0]["blockOwnerDeletion"] == true, "{own}");

    // Earlier versions wrote references without `controller`.
    let mut plain = own[0].clone();
    plain["controller"] = false.into();
    let other = json!({
        "apiVersion": "v1", "kind": "Pod", "name": "db-0", "uid": uid(&cluster, "db-0"),
        "controller": true,
    });
    for (name, owners) in [("data-db-0", json!([plain])), ("data-db-1", json!([plain, other]))] {
        cluster
            .update(CLAIMS, "default", name, |claim| claim["metadata"]["ownerReferences"] = owners);
    }
    cluster.settle();
    assert_eq!(claim_owners(&cluster, "data-db-0"), own);
    assert_eq!(claim_owners(&cluster, "data-db-1"), json!([other]));
    let events = cluster.list("events", "default");
    assert!(events.iter().any(|event| event["reason"] == "ConflictingController"));

    cluster.delete(SETS, "default", "db", "foregroundDeletion");
    cluster.settle();
    assert!(names(&cluster, SETS).is_empty() && names(&cluster, CLAIMS).is_empty());
}

#[test]
fn a_surplus_pod_that_is_already_terminating_takes_its_claim_with_it() {
    let mut cluster = converged(|value| with_claims(value, "Retain", "Delete"));
    cluster.settle();
    cluster.delete("pods", "default", "db-1", "");
    change(&mut cluster, |value| value["spec"]["replicas"] = 1.into());
    cluster.settle();
    assert_eq!(names(&cluster, CLAIMS), ["data-db-0"]);
}
