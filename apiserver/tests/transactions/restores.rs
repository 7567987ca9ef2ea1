//! Restores. The server runs no controllers, so the tests delete and bind in their place.
use super::{Cluster, MAPS, SECRETS, WEB, assert_has, definition, map, object, secret, workload};
use serde_json::{Value, json};

const CLAIM: &str = "/api/v1/namespaces/a/persistentvolumeclaims/data";
const VOLUME: &str = "/api/v1/persistentvolumes/pvc-1";
const SET: &str = "/apis/apps/v1/namespaces/a/replicasets/web-1";
const SERVICE: &str = "/api/v1/namespaces/a/services/web";
const JOBS: &str = "/apis/batch/v1/namespaces/a/jobs";

impl Cluster {
    /// Deletes objects, whatever their finalizers.
    async fn remove(&self, paths: &[&str]) {
        for path in paths {
            self.ok("root", "DELETE", &format!("{path}?propagationPolicy=Background"), Value::Null)
                .await;
            self.ask("root", "PATCH", path, json!({"metadata": {"finalizers": null}})).await;
        }
    }

    async fn restore(&self, user: &str, object: &str) -> Value {
        self.write(user, "restores", json!({"object": object})).await
    }

    async fn add_owned(&self, owner: &str, mut dependent: Value) {
        let owner = self.get(owner).await;
        dependent["metadata"]["ownerReferences"] = json!([{
            "apiVersion": owner["apiVersion"], "kind": owner["kind"], "controller": true,
            "name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"],
        }]);
        self.apply("root", json!([dependent])).await;
    }

    /// Adds a bound claim and its volume of the built-in provisioner.
    async fn add_claim(&self) {
        let modes = json!(["ReadWriteOnce"]);
        let size = json!({"storage": "1Gi"});
        let spec =
            json!({"accessModes": modes, "resources": {"requests": size}, "volumeName": "pvc-1"});
        self.apply("ann", json!([object("PersistentVolumeClaim", "data", json!({"spec": spec}))]))
            .await;
        self.patch("root", &format!("{CLAIM}/status"), json!({"status": {"phase": "Bound"}})).await;

        let on_node =
            json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n1"]}]});
        let uid = self.get(CLAIM).await["metadata"]["uid"].take();
        let volume = json!({
            "metadata": {"annotations": {
                "pv.kubernetes.io/provisioned-by": "rutter.dev/local-path",
                "volume.kubernetes.io/selected-node": "n1",
            }},
            "spec": {
                "accessModes": modes, "capacity": size, "local": {"path": "/storage/pvc-1"},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [on_node]}},
                "claimRef": {"namespace": "a", "name": "data", "uid": uid},
            },
        });
        let objects =
            [object("PersistentVolume", "pvc-1", volume), object("Node", "n1", json!({}))];
        self.apply("root", json!(objects)).await;
    }
}

fn pod() -> Value {
    json!({"spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "web:1"}]}})
}

#[tokio::test]
async fn a_namespace_comes_back_with_its_owners_tokens_and_free_addresses() {
    let cluster = Cluster::new().await;
    let account = json!({"kubernetes.io/service-account.name": "robot"});
    let token = json!({
        "type": "kubernetes.io/service-account-token", "metadata": {"annotations": account},
    });
    let service = object("Service", "web", json!({"spec": {"ports": [{"port": 80}]}}));
    let objects = json!([
        object("Secret", "token", token),
        object("ServiceAccount", "robot", json!({})),
        service,
        workload("Deployment", "web", &[]),
        object("Job", "done", json!({"spec": {"template": pod()}})),
    ]);
    cluster.apply("ann", objects).await;
    cluster.add_owned(WEB, workload("ReplicaSet", "web-1", &[])).await;
    cluster.add_owned(SET, object("Pod", "web-1-x", pod())).await;
    let time = "2026-01-01T00:00:00Z";
    let conditions =
        ["SuccessCriteriaMet", "Complete"].map(|kind| json!({"type": kind, "status": "True"}));
    let status =
        json!({"status": {"conditions": conditions, "startTime": time, "completionTime": time}});
    cluster.patch("root", &format!("{JOBS}/done/status"), status).await;
    let token = format!("{SECRETS}/token");
    let job = format!("{JOBS}/done");
    let old_token = cluster.get(&token).await["data"]["token"].take();
    let address = cluster.get(SERVICE).await["spec"]["clusterIP"].take();

    let mut namespace = cluster.ok("root", "DELETE", "/api/v1/namespaces/a", Value::Null).await;
    let error = cluster.refused("root", "restores", json!({"object": "ns/a"})).await;
    assert_has(error, &["409 namespace/a is still being deleted"]);
    let robot = "/api/v1/namespaces/a/serviceaccounts/robot";
    let pod = "/api/v1/namespaces/a/pods/web-1-x";
    cluster.remove(&[WEB, SET, SERVICE, robot, pod, &token, &job]).await;
    namespace["spec"]["finalizers"] = json!([]);
    cluster.ok("root", "PUT", "/api/v1/namespaces/a/finalize", namespace).await;
    let mut rival = service.clone();
    rival["spec"]["clusterIP"] = address;
    cluster.ok("root", "POST", "/api/v1/namespaces/default/services", rival).await;
    let error = cluster.refused("root", "restores", json!({"object": "deploy/web"})).await;
    assert_has(error, &["run `rutter restore namespace/a`"]);

    let restored = cluster.restore("root", "ns/a").await;
    assert_has(&restored["summary"], &["Restore namespace/a as it was before root deleted it at"]);
    let remarks =
        ["pods (1)", "left out: jobs (1)", "service/web: another service has its address"];
    assert_has(&restored["remarks"], &remarks);
    assert!(
        !cluster.exists(pod).await && !cluster.exists(&job).await && cluster.exists(SERVICE).await
    );
    let uid = async |path| cluster.get(path).await["metadata"]["uid"].take();
    assert_eq!(cluster.get(SET).await["metadata"]["ownerReferences"][0]["uid"], uid(WEB).await);
    let token = cluster.get(&token).await;
    assert_eq!(
        token["metadata"]["annotations"]["kubernetes.io/service-account.uid"],
        uid(robot).await
    );
    assert!(old_token.is_string() && token["data"]["token"].is_string());
    assert_ne!(token["data"]["token"], old_token);
}

#[tokio::test]
async fn an_admin_of_the_namespace_restores_a_workload_without_its_controller_revisions() {
    let cluster = Cluster::new().await;
    let set = "/apis/apps/v1/namespaces/a/daemonsets/web";
    cluster.apply("ann", json!([workload("DaemonSet", "web", &["A"])])).await;
    let fields = json!({"revision": 1, "data": {"spec": {"paused": true}}});
    cluster.add_owned(set, object("ControllerRevision", "web-1", fields)).await;
    cluster.remove(&[set, "/apis/apps/v1/namespaces/a/controllerrevisions/web-1"]).await;

    let restored = cluster.restore("ann", "daemonset/web").await;
    assert_has(&restored["remarks"], &["controllerrevisions (1)"]);
    assert!(cluster.exists(set).await);
}

#[tokio::test]
async fn a_deployment_that_exists_gets_no_earlier_replica_set() {
    let cluster = Cluster::new().await;
    cluster.apply("ann", json!([workload("Deployment", "web", &["A"])])).await;
    cluster.add_owned(WEB, workload("ReplicaSet", "web-1", &["A"])).await;
    let moment = cluster.revision().await.to_string();
    cluster.remove(&[SET]).await;
    cluster.apply("ann", json!([workload("Deployment", "web", &["B"])])).await;

    let restored = cluster.write("ann", "restores", json!({"object": "ns/a", "at": moment})).await;
    assert_has(&restored["remarks"], &["replicasets (1)"]);
    assert!(!cluster.exists(SET).await);
}

#[tokio::test]
async fn an_object_that_has_a_controller_today_is_not_reverted() {
    let cluster = Cluster::new().await;
    cluster.apply("ann", json!([workload("ReplicaSet", "web-1", &["A"])])).await;
    let moment = cluster.revision().await.to_string();
    cluster.remove(&[SET]).await;
    cluster.apply("ann", json!([workload("Deployment", "web", &["B"])])).await;
    cluster.add_owned(WEB, workload("ReplicaSet", "web-1", &["B"])).await;
    let before = cluster.get(SET).await;

    cluster.write("ann", "restores", json!({"object": "ns/a", "at": moment})).await;
    assert_eq!(cluster.get(SET).await, before);
}

#[tokio::test]
async fn a_moment_reverts_existing_objects_and_deletes_none() {
    let cluster = Cluster::new().await;
    cluster.apply("ann", json!([map("changed", json!({"k": "1"})), secret("deleted", "x")])).await;
    let moment = cluster.revision().await.to_string();
    cluster.apply("bob", json!([map("changed", json!({"k": "2"})), map("new", json!({}))])).await;
    cluster.ok("ann", "DELETE", &format!("{SECRETS}/deleted"), Value::Null).await;

    let error = cluster.refused("ann", "restores", json!({"object": "cm/changed"})).await;
    assert_has(error, &["configmap/changed was not deleted", "--at"]);
    let error = cluster.refused("ann", "restores", json!({"object": "secret/delted"})).await;
    assert_has(error, &["the oldest kept moment", "the nearest name is secret/deleted"]);
    let restored = cluster.write("ann", "restores", json!({"object": "ns/a", "at": moment})).await;
    assert_has(&restored["remarks"], &["created later, and stay: configmaps (1)"]);
    assert_eq!(cluster.get(&format!("{MAPS}/changed")).await["data"]["k"], "1");
    assert_eq!(cluster.get(&format!("{SECRETS}/deleted")).await["data"]["password"], "eA==");
}

#[tokio::test]
async fn a_definition_comes_back_with_its_objects_in_parts_if_they_are_large() {
    let cluster = Cluster::new().await;
    cluster.apply("root", json!([definition()])).await;
    let boats: Vec<_> =
        (0..7).map(|n| format!("/apis/sea.dev/v1/namespaces/a/boats/b{n}")).collect();
    for number in 0..boats.len() {
        let boat = object("Boat", &format!("b{number}"), json!({"cargo": "x".repeat(1_500_000)}));
        cluster.ok("root", "POST", "/apis/sea.dev/v1/namespaces/a/boats", boat).await;
    }
    let path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/boats.sea.dev";
    cluster.ok("root", "DELETE", path, Value::Null).await;
    cluster.remove(&boats.iter().map(String::as_str).collect::<Vec<_>>()).await;
    cluster.patch("root", path, json!({"metadata": {"finalizers": null}})).await;

    let mut spec = json!({"object": "crd/boats.sea.dev"});
    assert_has(cluster.refused("root", "restores", spec.clone()).await, &["413", "--in-parts"]);
    spec["inParts"] = true.into();
    assert_eq!(cluster.write("root", "restores", spec.clone()).await["remaining"], 1);
    assert_eq!(cluster.write("root", "restores", spec).await["remaining"], 0);
    assert!(cluster.exists(&boats[0]).await && cluster.exists(&boats[6]).await);
}

#[tokio::test]
async fn an_admin_of_the_namespace_gets_back_only_the_volume_of_the_claim() {
    let reclaimed = json!({"status": {"phase": "Released", "reason": "Reclaimed"}});
    let taken = json!({"spec": {"claimRef": {"namespace": "other", "uid": "1"}}});
    let earlier = json!({"spec": {"claimRef": {"uid": "of-an-earlier-tenant"}}});
    let not_kept = json!({"metadata": {"annotations": {
        "rutter.dev/keep-deleted-data": "false", "rutter.dev/reclaim-node": "n1",
    }}});
    let node = "/api/v1/nodes/n1";
    for (subresource, patch, removed, loss) in [
        ("", json!({}), &[][..], None),
        ("/status", reclaimed.clone(), &[VOLUME], None),
        ("/status", reclaimed, &[VOLUME, node], Some("its node was deleted")),
        ("", json!({}), &[VOLUME], Some("its volume was deleted")),
        ("", not_kept.clone(), &[], Some("keep no deleted data")),
        ("", not_kept, &[VOLUME], Some("keep no deleted data")),
        ("", taken, &[], Some("its volume was given to another claim")),
        ("", earlier, &[], Some("its volume was given to another claim")),
    ] {
        let cluster = Cluster::new().await;
        cluster.add_claim().await;
        cluster.remove(&[CLAIM]).await;
        cluster.patch("root", &format!("{VOLUME}{subresource}"), patch).await;
        cluster.remove(removed).await;

        let restored = cluster.restore("ann", "pvc/data").await;
        let volume_name = cluster.get(CLAIM).await["spec"]["volumeName"].take();
        if let Some(loss) = loss {
            assert_has(&restored["remarks"], &["lost", loss]);
            assert_eq!(volume_name, Value::Null);
            assert_eq!(restored["revisions"][0], restored["revisions"][1], "no volume is written");
        } else {
            let volume = cluster.get(VOLUME).await;
            assert_eq!(volume_name, "pvc-1");
            assert_eq!(volume["spec"]["claimRef"], json!({"namespace": "a", "name": "data"}));
            assert_eq!(volume["metadata"]["annotations"]["rutter.dev/restored-on"], "n1");
            cluster.undo("ann", json!({})).await;
        }
    }
}

#[tokio::test]
async fn a_node_gets_back_neither_its_pod_range_nor_an_earlier_machine() {
    let cluster = Cluster::new().await;
    let path = "/api/v1/nodes/n1";
    let joined = |join: &str| json!({"metadata": {"annotations": {"rutter.dev/join": join}}});
    let mut node = object("Node", "n1", joined("first@0"));
    node["spec"] = json!({"podCIDR": "10.244.1.0/24"});
    cluster.apply("root", json!([node])).await;
    let moment = cluster.revision().await.to_string();
    cluster.remove(&[path]).await;

    assert_has(&cluster.restore("root", "node/n1").await["remarks"], &["new token"]);
    assert_eq!(cluster.get(path).await["spec"]["podCIDR"], Value::Null);
    cluster.patch("root", path, joined("second@0")).await;
    cluster.write("root", "restores", json!({"object": "node/n1", "at": moment})).await;
    assert_eq!(cluster.get(path).await["metadata"]["annotations"]["rutter.dev/join"], Value::Null);
}

#[tokio::test]
async fn a_claim_that_was_made_anew_is_reported_and_does_not_look_bound() {
    let cluster = Cluster::new().await;
    cluster.add_claim().await;
    let bound = json!({"metadata": {"annotations": {"pv.kubernetes.io/bind-completed": "yes"}}});
    let moment = cluster.patch("root", CLAIM, bound).await.to_string();
    let mut spec = cluster.get(CLAIM).await["spec"].take();
    spec.as_object_mut().expect("a spec").remove("volumeName");
    cluster.remove(&[CLAIM]).await;
    let again = object("PersistentVolumeClaim", "data", json!({"spec": spec}));
    cluster.apply("ann", json!([again])).await;

    let error = cluster.refused("ann", "restores", json!({"object": "pvc/data"})).await;
    assert_has(error, &["without its earlier volume"]);
    let spec = json!({"object": "pvc/data", "at": moment});
    let restored = cluster.write("ann", "restores", spec).await;
    assert_has(&restored["remarks"], &["lost", "without its earlier volume"]);
    let claim = cluster.get(CLAIM).await;
    assert!(claim["metadata"]["annotations"]["pv.kubernetes.io/bind-completed"].is_null());
}

#[tokio::test]
async fn a_headless_service_is_not_taken_for_one_with_an_address() {
    let cluster = Cluster::new().await;
    let service = |spec: Value| json!([object("Service", "web", json!({"spec": spec}))]);
    cluster.apply("ann", service(json!({"clusterIP": "None", "ports": [{"port": 80}]}))).await;
    let moment = cluster.revision().await.to_string();
    cluster.remove(&[SERVICE]).await;
    cluster.apply("ann", service(json!({"ports": [{"port": 80}]}))).await;

    let spec = json!({"object": "svc/web", "at": moment});
    assert_has(cluster.refused("ann", "restores", spec).await, &["service/web is refused"]);
}

#[tokio::test]
async fn the_undo_of_a_creation_reports_the_owned_objects_that_it_would_delete() {
    let cluster = Cluster::new().await;
    cluster.apply("root", json!([definition(), workload("Deployment", "web", &[])])).await;
    cluster.add_owned(WEB, object("Boat", "b", json!({}))).await;
    let resources = json!({"requests": {"storage": "1Gi"}});
    let claim = json!({"spec": {"accessModes": ["ReadWriteOnce"], "resources": resources}});
    cluster.add_owned(WEB, object("PersistentVolumeClaim", "data", claim)).await;

    let undo = json!({"undo": {"object": "crd/boats.sea.dev"}});
    assert_has(cluster.refused("root", "transactions", undo).await, &["boat/b  created by root"]);
    let mut undo = json!({"undo": {"object": "deploy/web"}});
    let conflicts = ["boat/b  created by root", "persistentvolumeclaim/data  created by root"];
    assert_has(cluster.refused("root", "transactions", undo.clone()).await, &conflicts);
    undo["force"] = true.into();
    let undone = cluster.write("root", "transactions", undo).await;
    assert_has(&undone["effects"], &["boat/b", "persistentvolumeclaim/data"]);
}

#[tokio::test]
async fn a_moment_reverts_each_differing_object_or_names_it() {
    for in_parts in [false, true] {
        let cluster = Cluster::new().await;
        let pods = "/api/v1/namespaces/a/pods";
        let objects = [
            map("plain", json!({"k": "good"})),
            object("Pod", "bare", pod()),
            object("Pod", "limited", pod()),
        ];
        cluster.apply("ann", json!(objects)).await;
        cluster.add_owned(&format!("{MAPS}/plain"), map("owned", json!({"k": "good"}))).await;
        let moment = cluster.revision().await.to_string();
        let spec = json!({"object": "ns/a", "at": moment, "inParts": in_parts});
        let same = cluster.write("ann", "restores", spec.clone()).await;
        assert_eq!(same["result"], "Nothing to write: the objects are already like that.");

        for name in ["plain", "owned"] {
            cluster.patch("bob", &format!("{MAPS}/{name}"), json!({"data": {"k": "bad"}})).await;
        }
        let mut bare = cluster.get(&format!("{pods}/bare")).await;
        bare["spec"]["containers"][0]["image"] = "bad".into();
        cluster.ok("bob", "PUT", &format!("{pods}/bare"), bare).await;
        let deadline = json!({"spec": {"activeDeadlineSeconds": 900}});
        cluster.patch("bob", &format!("{pods}/limited"), deadline).await;

        let restored = cluster.write("ann", "restores", spec.clone()).await;
        for name in ["plain", "owned"] {
            assert_eq!(cluster.get(&format!("{MAPS}/{name}")).await["data"]["k"], "good");
        }
        let bare = cluster.get(&format!("{pods}/bare")).await;
        assert_eq!(bare["spec"]["containers"][0]["image"], "web:1");
        let stays = "pod/limited stays different: spec.activeDeadlineSeconds cannot be changed";
        assert_has(&restored["remarks"], &[stays]);
        assert_eq!(restored["partial"], true);
        assert_eq!(cluster.write("ann", "restores", spec).await["result"], "Nothing to write.");
    }
}

#[tokio::test]
async fn owner_references_come_back_in_the_same_command_also_in_a_cycle() {
    let cluster = Cluster::new().await;
    let [x, y, orphan] = ["x", "y", "orphan"].map(|name| format!("{MAPS}/{name}"));
    cluster.apply("ann", json!([map("x", json!({}))])).await;
    for (owner, name) in [(&x, "y"), (&y, "x"), (&x, "orphan")] {
        cluster.add_owned(owner, map(name, json!({}))).await;
    }
    cluster.remove(&[&x, &y]).await;
    cluster.patch("root", &orphan, json!({"metadata": {"ownerReferences": null}})).await;

    let restored = cluster.restore("ann", "cm/x").await;
    assert_eq!(restored["revisions"][1], cluster.revision().await, "no second command follows");
    assert_eq!(restored["objects"].as_array().map(Vec::len), Some(3), "{restored}");
    for (owner, dependent) in [(&x, &y), (&y, &x), (&x, &orphan)] {
        let references = cluster.get(dependent).await["metadata"]["ownerReferences"].take();
        assert_eq!(references.as_array().map(Vec::len), Some(1));
        assert_eq!(references[0]["uid"], cluster.get(owner).await["metadata"]["uid"]);
    }
}

#[tokio::test]
async fn a_volume_that_comes_back_alone_is_not_reclaimed_again() {
    let cluster = Cluster::new().await;
    cluster.add_claim().await;
    let deletes = json!({"spec": {"persistentVolumeReclaimPolicy": "Delete"}});
    cluster.patch("root", VOLUME, deletes).await;
    cluster.remove(&[CLAIM]).await;
    let reclaimed = json!({"status": {"phase": "Released", "reason": "Reclaimed"}});
    cluster.patch("root", &format!("{VOLUME}/status"), reclaimed).await;
    cluster.remove(&[VOLUME]).await;

    let restored = cluster.restore("root", "pv/pvc-1").await;
    assert_has(
        &restored["remarks"],
        &["is reserved", "the data of persistentvolume/pvc-1 comes back"],
    );
    assert_eq!(restored["partial"], false, "{restored}");
    let reservation = json!({"namespace": "a", "name": "data"});
    assert_eq!(cluster.get(VOLUME).await["spec"]["claimRef"], reservation);
}

#[tokio::test]
async fn a_deletion_is_found_behind_many_writes_of_the_status() {
    let cluster = Cluster::new().await;
    let mut web = workload("Deployment", "web", &[]);
    web["metadata"]["finalizers"] = json!(["sea.dev/wait"]);
    cluster.apply("ann", json!([web])).await;
    cluster.ok("ann", "DELETE", WEB, Value::Null).await;
    for replicas in 1..=debugger::limits::LATER_CHANGES_MAX + 1 {
        let status = json!({"status": {"replicas": replicas}});
        cluster.patch("root", &format!("{WEB}/status"), status).await;
    }
    cluster.patch("root", WEB, json!({"metadata": {"finalizers": null}})).await;
    assert_has(&cluster.restore("ann", "deploy/web").await["summary"], &["before ann deleted it"]);
}
